//! Pseudorandom choices with a bias to boundaries, for targets that generate their own values.
//!
//! The choices come from a seed, so that even a short input reaches deep states. A target whose
//! input has no other meaning also lets single bytes of it change single choices, so that the fuzzer
//! can refine a scenario that has found new code.
#![allow(dead_code, reason = "each target uses only some of the methods")]

/// The number of bytes at the start of an input that [`Draw::guided`] uses as the seed.
const SEED_LEN: usize = 32;

/// A SplitMix64 generator.
pub struct Draw {
    state: u64,
    /// The numbers to add to the next words.
    changes: std::vec::IntoIter<u8>,
}

impl Draw {
    /// Uses a hash of the whole input as the seed. The input thus keeps its meaning as raw bytes for
    /// a decoder, and every mutation also yields a new generated value.
    pub fn new(input: &[u8]) -> Self {
        let mut draw = Self {
            state: input.len() as u64,
            changes: Default::default(),
        };
        for chunk in input.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            draw.state = draw.word() ^ u64::from_le_bytes(word);
        }
        draw
    }

    /// Uses the start of the input as the seed. Each further byte changes one choice, in their order,
    /// unless it is zero.
    pub fn guided(input: &[u8]) -> Self {
        let (seed, changes) = input.split_at(input.len().min(SEED_LEN));
        Self {
            changes: Vec::from(changes).into_iter(),
            ..Self::new(seed)
        }
    }

    pub fn word(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let word = (self.state ^ (self.state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (word ^ (word >> 31)).wrapping_add(self.changes.next().unwrap_or(0).into())
    }

    pub fn below(&mut self, bound: usize) -> usize {
        (self.word() % bound as u64) as usize
    }

    pub fn one_in(&mut self, times: usize) -> bool {
        self.below(times) == 0
    }

    pub fn flag(&mut self) -> bool {
        self.one_in(2)
    }

    pub fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in 1..items.len() {
            items.swap(last, self.below(last + 1));
        }
    }

    /// Returns a number up to `max`. Most are next to 0, to `max`, or to a power of 2 or 10.
    pub fn number(&mut self, max: u64) -> u64 {
        let boundary = match self.below(8) {
            0 => 0,
            1 => max,
            2..=4 => 1 << self.below(max.max(1).ilog2() as usize + 1),
            5 => 10_u64.pow(self.below(max.max(1).ilog10() as usize + 1) as u32),
            _ => (u128::from(self.word()) % (u128::from(max) + 1)) as u64,
        };
        let step = self.pick(&[-2, -1, -1, 0, 0, 1]);
        boundary.saturating_add_signed(step).min(max)
    }

    pub fn short(&mut self) -> u16 {
        self.number(u16::MAX.into()) as u16
    }

    pub fn signed(&mut self) -> i64 {
        let number = self.number(i64::MAX as u64) as i64;
        if self.flag() { number } else { !number }
    }

    /// Returns any double except NaN.
    pub fn double(&mut self) -> f64 {
        let magnitude = match self.below(4) {
            0 => self.pick(&[0.0, 5e-324, 1e-5, 1e17, 1e21, f64::MAX, f64::INFINITY]),
            1 => self.signed() as f64,
            2 => self.signed() as f64 / 1000.0,
            _ => f64::from_bits(self.word() % f64::INFINITY.to_bits()),
        };
        if self.flag() { magnitude } else { -magnitude }
    }

    /// Returns a length up to `max`. Most are short, because long values slow a campaign.
    pub fn size(&mut self, max: usize) -> usize {
        match self.below(8) {
            0 => self.number(max as u64) as usize,
            1 => self.number(max.min(300) as u64) as usize,
            _ => self.below(max.min(11) + 1),
        }
    }

    /// Returns up to `max` bytes, many of which delimit something in a text protocol.
    pub fn bytes(&mut self, max: usize) -> Vec<u8> {
        let len = self.size(max);
        // A long string repeats a pattern, which is cheap to generate and can be compressed.
        let pattern = self.list(len.clamp(1, 37), |draw| match draw.below(3) {
            0 => draw.pick(b"\r\n\t\0\x07\x08\xff \"'\\$*#-0"),
            1 => draw.pick(b"abnrtx19"),
            _ => draw.word() as u8,
        });
        let mut bytes = pattern.repeat(len.div_ceil(pattern.len()));
        bytes.truncate(len);
        bytes
    }

    /// Returns from 1 to `max` characters of `alphabet`, which must be ASCII.
    pub fn text(&mut self, alphabet: &str, max: usize) -> String {
        let len = self.size(max).max(1);
        (0..len)
            .map(|_| char::from(self.pick(alphabet.as_bytes())))
            .collect()
    }

    /// Returns a node ID or a shard ID.
    pub fn id(&mut self) -> String {
        let (first, second, third) = (self.word(), self.word(), self.word() as u32);
        format!("{first:016x}{second:016x}{third:08x}")
    }

    /// Returns an IP address or a host name of at most 45 bytes.
    pub fn host(&mut self) -> String {
        match self.below(3) {
            0 => format!("10.0.0.{}", self.number(255)),
            1 => format!("fe80::{:x}", self.short()),
            _ => self.text("azAZ09-._", 45),
        }
    }

    /// Returns disjoint ranges of slots in ascending order, as their first and last slot.
    pub fn slot_ranges(&mut self) -> Vec<(u16, u16)> {
        let mut edges = self.up_to(12, |draw| draw.number(16384) as u16);
        edges.sort_unstable();
        edges.dedup();
        let ranges = edges.windows(2).map(|pair| (pair[0], pair[1] - 1));
        ranges.filter(|_| !self.one_in(5)).collect()
    }

    pub fn maybe<T>(&mut self, make: impl FnOnce(&mut Self) -> T) -> Option<T> {
        self.flag().then(|| make(self))
    }

    pub fn list<T>(&mut self, len: usize, mut make: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..len).map(|_| make(self)).collect()
    }

    pub fn up_to<T>(&mut self, max: usize, make: impl FnMut(&mut Self) -> T) -> Vec<T> {
        let len = self.below(max + 1);
        self.list(len, make)
    }

    /// Returns a read size that splits `len` bytes into at most a few hundred reads.
    pub fn read_size(&mut self, len: usize) -> usize {
        self.number(len as u64) as usize + len / 256 + 1
    }
}
