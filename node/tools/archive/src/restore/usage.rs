//! A summary of the writes after a snapshot, which determines how their keys can be partitioned.

use core::hash::BuildHasher;

use foldhash::quality::FixedState;
use shoal_slots::{SLOT_COUNT, Slot};

use crate::command::{Effect, is, number};
use crate::format::Record;

/// The size limit of a [`KeyFilter`], in bytes.
const FILTER_LEN_MAX: u64 = 16 << 20;

pub(super) struct Usage {
    /// The keys whose value can differ from that in the snapshot.
    pub(super) written: KeyFilter,
    /// The keys that a command has used together with others.
    pub(super) combined: KeyFilter,
    /// Whether a command has combined keys of several slots.
    pub(super) spans_slots: bool,
    /// The offset of the last write that concerns several slots, such as a flush, or 0.
    pub(super) last_wide_write: u64,
    /// The greatest database number in an argument.
    pub(super) db_max: u32,
    /// For each slot, the number of the last write that has emptied it. The first write is 1.
    cleared: Vec<u64>,
}

impl Usage {
    /// Creates the summary for about `len` bytes of writes.
    pub(super) fn new(len: u64) -> Self {
        let filter = || KeyFilter {
            bits: vec![0; (len / 32).clamp(64, FILTER_LEN_MAX) as usize],
            has_all: false,
        };
        Self {
            written: filter(),
            combined: filter(),
            spans_slots: false,
            last_wide_write: 0,
            db_max: 0,
            cleared: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, write: u64, record: Record<'_>, effect: Effect<'_>) {
        let args = record.args;
        let mut databases = 0..0;
        match effect {
            Effect::Keys(first, command) => {
                self.written.insert(first);
                for other in command.keys(args).filter(|it| it.key != first) {
                    self.written.insert(other.key);
                    self.combined.insert(other.key);
                    self.combined.insert(first);
                }
                let has = |word| (2..args.len()).any(|at| is(args, at, word));
                match command.name {
                    "move" => databases = 2..3,
                    "copy" => databases = 3..args.len(),
                    // The patterns can read any key.
                    "sort" if has("BY") || has("GET") => {
                        (self.written.has_all, self.combined.has_all) = (true, true)
                    }
                    _ => {}
                }
            }
            Effect::Clear(slots) => {
                self.cleared.resize(SLOT_COUNT.into(), 0);
                slots
                    .iter()
                    .for_each(|slot| self.cleared[slot.index()] = write);
            }
            Effect::FlushDb => self.written.has_all = true,
            Effect::SwapDb => (self.written.has_all, databases) = (true, 1..3),
        }
        self.db_max = databases
            .filter_map(|at| number(args, at))
            .fold(self.db_max, u32::max);
    }

    /// Returns whether a slot is emptied after the write with this number, or 0 for the snapshot.
    pub(super) fn is_cleared_after(&self, slot: Slot, write: u64) -> bool {
        self.cleared.get(slot.index()).is_some_and(|it| *it > write)
    }
}

/// A set of key names that can have further members. Those only cost time and memory.
pub(super) struct KeyFilter {
    bits: Vec<u8>,
    has_all: bool,
}

impl KeyFilter {
    fn insert(&mut self, key: &[u8]) {
        let (byte, bit) = self.locate(key);
        self.bits[byte] |= bit;
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        let (byte, bit) = self.locate(key);
        self.has_all || self.bits[byte] & bit != 0
    }

    fn locate(&self, key: &[u8]) -> (usize, u8) {
        let hash = hash(key);
        (hash / 8 % self.bits.len(), 1 << (hash % 8))
    }
}

pub(super) fn hash(key: &[u8]) -> usize {
    FixedState::default().hash_one(key) as usize
}
