//! The scripts that clients have sent, so that `EVALSHA` works on every node.

use std::collections::{BTreeMap, VecDeque};

use sha1::{Digest, Sha1};

use crate::wire;

/// The SHA1 of a script.
pub(crate) type Sha = [u8; 20];

/// The memory that a cached script needs in addition to its command.
const OVERHEAD: usize = 96;
/// The most scripts for which debug builds recompute the memory.
const CHECKED_MAX: usize = 64;

#[derive(Default)]
pub(crate) struct Scripts {
    /// The `SCRIPT LOAD` command of each script.
    commands: BTreeMap<Sha, Vec<u8>>,
    /// The order of eviction.
    oldest_first: VecDeque<Sha>,
    memory: usize,
    /// The number of flushes. After each, links forget which scripts they have loaded.
    generation: u64,
}

impl Scripts {
    /// Adds a script, and evicts the oldest ones beyond `limit` bytes.
    pub(crate) fn insert(&mut self, body: &[u8], limit: usize) {
        let sha = Sha::from(Sha1::digest(body));
        if body.len() > limit / 4 || self.commands.contains_key(&sha) {
            return;
        }
        let command = wire::command(&[b"SCRIPT", b"LOAD", body]);
        self.memory += command.capacity() + OVERHEAD;
        self.commands.insert(sha, command);
        self.oldest_first.push_back(sha);
        self.shrink_to(limit);
    }

    pub(crate) fn shrink_to(&mut self, limit: usize) {
        while self.memory > limit
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            let command = self.commands.remove(&oldest).unwrap_or_default();
            self.memory -= command.capacity() + OVERHEAD;
        }
    }

    /// Returns the command that loads a script, if the script is known.
    pub(crate) fn load_command(&self, sha: &Sha) -> Option<&[u8]> {
        self.commands.get(sha).map(Vec::as_slice)
    }

    pub(crate) fn flush(&mut self) {
        *self = Self {
            generation: self.generation + 1,
            ..Self::default()
        };
    }

    pub(crate) const fn generation(&self) -> u64 {
        self.generation
    }

    pub(crate) const fn memory(&self) -> usize {
        self.memory
    }

    pub(crate) fn check_invariants(&self) {
        assert_eq!(self.commands.len(), self.oldest_first.len());
        if self.commands.len() <= CHECKED_MAX {
            let sizes = self.commands.values().map(|it| it.capacity() + OVERHEAD);
            assert_eq!(sizes.sum::<usize>(), self.memory);
        }
    }
}

/// Parses the first argument of `EVALSHA`.
pub(crate) fn parse_sha(text: &[u8]) -> Option<Sha> {
    let digits: &[u8; 40] = text.try_into().ok()?;
    let mut sha = Sha::default();
    for (index, digit) in digits.iter().enumerate() {
        sha[index / 2] = sha[index / 2] << 4 | char::from(*digit).to_digit(16)? as u8;
    }
    Some(sha)
}
