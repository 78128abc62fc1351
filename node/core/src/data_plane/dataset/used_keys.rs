//! The keys that the running script or transaction has used or declared.
//!
//! Evicting any other key in the middle of it has the same result as evicting that key beforehand.

use shoal_keyspace::Keyspace;
use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes};
use shoal_resp::Args;

/// The bytes of the budget for each mark.
const BYTES_PER_MARK: u64 = 512;
const MARKS_MAX: u64 = 4 << 20;

/// A set of key names with false positives. It ignores databases.
#[derive(Debug, Default)]
pub(crate) struct UsedKeys {
    /// The number of the last run that has used a key, by the key's hash. No run has to clear it.
    marks: Vec<u8>,
    run: u8,
    /// Whether every key of the current run is marked.
    is_complete: bool,
}

impl UsedKeys {
    /// Starts a run on a node with a budget of `size` bytes.
    pub(crate) fn begin(&mut self, size: u64) {
        let len = (size / BYTES_PER_MARK).min(MARKS_MAX).next_power_of_two();
        self.marks.resize(len as usize, 0);
        (self.run, self.is_complete) = (self.run % u8::MAX + 1, true);
    }

    /// Stops the marking until the next run.
    #[inline]
    pub(crate) const fn end(&mut self) {
        self.is_complete = false;
    }

    #[inline]
    pub(crate) const fn is_complete(&self) -> bool {
        self.is_complete
    }

    #[inline]
    pub(crate) fn add<'k>(&mut self, keyspace: &Keyspace, keys: impl Iterator<Item = &'k [u8]>) {
        if self.is_complete {
            for hash in keys.map(keyspace.hash_function()) {
                let index = self.index(hash);
                self.marks[index] = self.run;
            }
        }
    }

    #[inline]
    pub(crate) fn add_command(&mut self, keyspace: &Keyspace, spec: &CommandSpec, args: Args<'_>) {
        if self.is_complete {
            self.add(keyspace, spec.keys(args).map(|it| it.key));
            let uses_all = spec.key_specs.is_empty()
                && spec
                    .flags
                    .intersects(CommandFlags::READONLY | CommandFlags::WRITE);
            self.is_complete =
                !uses_all && !attributes(spec).contains(Attributes::READS_UNNAMED_KEYS);
        }
    }

    /// Returns whether the key with this hash may have been used.
    pub(crate) fn contains(&self, hash: u64) -> bool {
        !self.is_complete || self.marks[self.index(hash)] == self.run
    }

    const fn index(&self, hash: u64) -> usize {
        hash as usize & (self.marks.len() - 1)
    }
}
