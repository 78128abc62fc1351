//! What happened, in order: a fingerprint of everything, and the end of it in words.

use core::time::Duration;
use std::collections::VecDeque;
use std::fmt;

use shoal_simnet::HostId;
use shoal_slots::Instant;

use crate::scenario::{Happening, Moment};

/// How many lines are kept.
const KEPT: usize = 400;

/// The event log of a run.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct EventLog {
    events: u64,
    fingerprint: u64,
    tail: VecDeque<Entry>,
    /// What was added since it was last taken, if any caller takes it.
    recorded: Option<Vec<Moment>>,
}

/// An event in words.
#[derive(Clone, Debug, Eq, PartialEq)]
struct Entry {
    /// When, since the world began.
    at: Duration,
    host: HostId,
    text: String,
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (at, host, text) = (self.at.as_secs_f64(), self.host, &self.text);
        write!(f, "{at:>10.6} {host} {text}")
    }
}

impl EventLog {
    pub(crate) fn add(&mut self, now: Instant, host: HostId, event: fmt::Arguments<'_>) {
        let entry = Entry {
            at: now - Instant::ORIGIN,
            host,
            text: event.to_string(),
        };
        self.fingerprint = mix(mix(self.fingerprint, now.as_micros()), host.0.into());
        self.digest(entry.text.as_bytes());
        if self.tail.len() == KEPT {
            self.tail.pop_front();
        }
        self.tell(now, || Happening::Noted(host, entry.text.clone()));
        self.tail.push_back(entry);
    }

    /// Something that is worth telling, and is a part of events that are counted anyway.
    pub(crate) fn tell(&mut self, now: Instant, what: impl FnOnce() -> Happening) {
        if let Some(recorded) = &mut self.recorded {
            recorded.push(Moment {
                at: now - Instant::ORIGIN,
                what: what(),
            });
        }
    }

    /// From now on everything that is told is kept until it is taken.
    pub(crate) fn record(&mut self) {
        self.recorded.get_or_insert_default();
    }

    /// What was recorded since it was last taken.
    pub(crate) fn take_recorded(&mut self) -> Vec<Moment> {
        let recorded = self.recorded.as_mut();
        recorded.map(core::mem::take).unwrap_or_default()
    }

    /// Counts an event without words: a packet, a chunk of a stream.
    pub(crate) fn digest(&mut self, bytes: &[u8]) {
        self.events += 1;
        // Each step waits for the one before, so there are four lines of them side by side.
        let mut lanes = [bytes.len() as u64; 4];
        let (words, rest) = bytes.as_chunks::<8>();
        let (eights, words) = words.as_chunks::<8>();
        for eight in eights {
            for (lane, [one, other]) in lanes.iter_mut().zip(eight.as_chunks().0) {
                *lane = mix_two(*lane, u64::from_le_bytes(*one), u64::from_le_bytes(*other));
            }
        }
        let words = words.iter().map(|word| u64::from_le_bytes(*word));
        let rest = rest.iter().map(|byte| u64::from(*byte));
        let all = lanes.into_iter().chain(words).chain(rest);
        self.fingerprint = all.fold(self.fingerprint, mix);
    }

    /// How many events there were.
    #[must_use]
    pub const fn events(&self) -> u64 {
        self.events
    }

    /// A number that two runs share only if all their events are the same.
    #[must_use]
    pub const fn fingerprint(&self) -> u64 {
        self.fingerprint
    }
}

impl fmt::Display for EventLog {
    /// The last events, one a line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.tail.iter().try_for_each(|line| writeln!(f, "{line}"))
    }
}

/// Not cryptographic, but every bit and its place count: bits wander down as well as up.
const fn mix(state: u64, word: u64) -> u64 {
    let mixed = (state ^ word).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    mixed ^ (mixed >> 32)
}

/// The same for two words with one multiplication. The constants keep common words from making a factor zero.
const fn mix_two(state: u64, one: u64, other: u64) -> u64 {
    let product =
        (state ^ one ^ 0x9E37_79B9_7F4A_7C15) as u128 * (other ^ 0xBF58_476D_1CE4_E5B9) as u128;
    product as u64 ^ (product >> 64) as u64
}

/// What went over the bus.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Traffic {
    /// How many packets.
    pub packets: u64,
    /// How many bytes in all of them.
    pub bytes: u64,
    /// How many connections a node tried to make.
    pub dials: u64,
}

impl Traffic {
    pub(crate) const fn add(&mut self, len: usize) {
        self.packets += 1;
        self.bytes += len as u64;
    }

    /// What has come since then.
    #[must_use]
    pub const fn since(self, before: Self) -> Self {
        Self {
            packets: self.packets.saturating_sub(before.packets),
            bytes: self.bytes.saturating_sub(before.bytes),
            dials: self.dials.saturating_sub(before.dials),
        }
    }
}
