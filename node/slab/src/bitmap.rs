//! A set of small integers that finds its lowest members quickly.

const BITS: usize = u64::BITS as usize;

pub(crate) struct Bitmap {
    words: Vec<u64>,
    /// One bit for each word, which is set if the word is not zero.
    summary: Vec<u64>,
}

impl Bitmap {
    pub(crate) const fn new() -> Self {
        Self {
            words: Vec::new(),
            summary: Vec::new(),
        }
    }

    /// Creates the set of all integers below `len`.
    pub(crate) fn full(len: usize) -> Self {
        let ones = |len: usize| {
            let word = |first: usize| u64::MAX >> (first + BITS).saturating_sub(len);
            (0..len).step_by(BITS).map(word).collect()
        };
        Self {
            words: ones(len),
            summary: ones(len.div_ceil(BITS)),
        }
    }

    /// Makes room for the integers below `len`, which must not be less than before.
    pub(crate) fn grow(&mut self, len: usize) {
        self.words.resize(len.div_ceil(BITS), 0);
        self.summary.resize(self.words.len().div_ceil(BITS), 0);
    }

    #[inline]
    pub(crate) fn insert(&mut self, member: usize) {
        let (index, bit) = (member / BITS, 1 << (member % BITS));
        let word = &mut self.words[index];
        debug_assert_eq!(*word & bit, 0, "{member} is already in the set");
        if *word == 0 {
            self.summary[index / BITS] |= 1 << (index % BITS);
        }
        *word |= bit;
    }

    pub(crate) fn remove(&mut self, member: usize) {
        self.clear(member / BITS, 1 << (member % BITS));
    }

    pub(crate) fn first(&self) -> Option<usize> {
        let index = self.first_word()?;
        Some(index * BITS + self.words[index].trailing_zeros() as usize)
    }

    /// Removes up to `limit` of the lowest members, all from one word. Returns the integer that the
    /// word's lowest bit stands for, and the removed bits.
    pub(crate) fn take_first(&mut self, limit: usize) -> Option<(usize, u64)> {
        let index = self.first_word()?;
        let mut rest = self.words[index];
        for _ in 0..limit {
            rest &= rest.wrapping_sub(1);
            if rest == 0 {
                break;
            }
        }
        let taken = self.words[index] ^ rest;
        self.clear(index, taken);
        Some((index * BITS, taken))
    }

    fn first_word(&self) -> Option<usize> {
        let group = self.summary.iter().position(|&bits| bits != 0)?;
        Some(group * BITS + self.summary[group].trailing_zeros() as usize)
    }

    fn clear(&mut self, index: usize, bits: u64) {
        self.words[index] &= !bits;
        if self.words[index] == 0 {
            self.summary[index / BITS] &= !(1 << (index % BITS));
        }
    }
}
