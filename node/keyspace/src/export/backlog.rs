//! The keys that the target lacks, and the order in which they are sent.

use shoal_slots::{Slot, SlotSet};

use super::ExportProgress;
use super::encoder::{Encoder, Output};
use super::key_set::KeySet;
use super::scan::SlotScan;
use crate::encodings::transfer::Source;
use crate::entry::Entry;
use crate::hashing::KeyHasher;
use crate::keyspace::Keyspace;
use crate::value::Transfer;

/// Memory usage in bytes above which a key is sent in pieces.
const LARGE: usize = 16 * 1024;

/// The state of a key on the target. A key has a state even if it does not exist.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum KeyState {
    /// The scan has not reached the key, or its slot is not exported. The target has no copy.
    Unsent,
    /// The key waits in a queue. The target may have an outdated copy.
    Queued,
    /// The key is the large value in transit.
    Partial,
    /// The target's copy equals the source's, or neither has the key.
    Sent,
}

/// The work that remains in an export.
#[derive(Debug)]
pub(super) struct Backlog {
    scan: SlotScan,
    /// Large keys that the last scan step found. The scan continues after they are sent.
    found: KeySet,
    /// Keys that must be sent again, until [`Self::flush`] sends or defers them.
    changed: KeySet,
    /// Large keys that must be sent again after the scan.
    deferred: KeySet,
    /// Keys that have left `deferred`. They stay locked until all deferred keys are sent, because
    /// otherwise commands such as `SUNIONSTORE a b` and `SUNIONSTORE b a` could queue two keys in
    /// turn forever.
    resent: KeySet,
    partial: Option<Partial>,
}

/// The large value in transit.
#[derive(Debug)]
struct Partial {
    db: usize,
    key: Box<[u8]>,
    transfer: Transfer,
    /// Number of bytes that were written for the pieces so far.
    written: usize,
}

impl Backlog {
    pub(super) fn new(slots: SlotSet) -> Self {
        Self {
            scan: SlotScan::new(slots),
            found: KeySet::default(),
            changed: KeySet::default(),
            deferred: KeySet::default(),
            resent: KeySet::default(),
            partial: None,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.scan.is_finished() && self.changed.is_empty() && !self.has_large_keys()
    }

    /// Returns the state of `key`, whose slot is `slot`.
    #[inline]
    pub(super) fn state(&self, slot: Slot, db: usize, key: &[u8], hasher: &KeyHasher) -> KeyState {
        if !self.scan.has_passed(slot, db, key, hasher) {
            KeyState::Unsent
        } else if self
            .partial
            .as_ref()
            .is_some_and(|partial| partial.is(db, key))
        {
            KeyState::Partial
        } else if self.queues().iter().any(|queue| queue.contains(db, key)) {
            KeyState::Queued
        } else {
            KeyState::Sent
        }
    }

    /// Returns the transfer of the [partial](KeyState::Partial) key.
    pub(super) fn transfer(&mut self) -> Option<&mut Transfer> {
        self.partial.as_mut().map(|partial| &mut partial.transfer)
    }

    /// Queues a sent or partial key for resending.
    pub(super) fn invalidate(&mut self, db: usize, key: &[u8]) {
        self.partial.take_if(|partial| partial.is(db, key));
        self.changed.insert(db, key.into());
    }

    /// Marks a queued or partial key as sent, after a command has replaced it on the target.
    pub(super) fn mark_sent(&mut self, db: usize, key: &[u8]) {
        self.partial.take_if(|partial| partial.is(db, key));
        for queue in [&mut self.found, &mut self.changed, &mut self.deferred] {
            queue.remove(db, key);
        }
    }

    /// Resends the changed keys that are small, and defers the others.
    pub(super) fn flush(&mut self, keyspace: &Keyspace, encoder: &mut Encoder, out: &mut Vec<u8>) {
        while let Some((db, key)) = self.changed.pop() {
            let entry = keyspace.tables.get(db, &key);
            if entry.is_some_and(is_large) {
                self.deferred.insert(db, key);
                continue;
            }
            let mut out = encoder.output(db, out);
            out.command(&[b"UNLINK", &key]);
            if let Some(entry) = entry {
                out.small_key(entry, keyspace.hasher());
                out.end_batch();
            }
        }
        if !self.resent.is_empty() && !self.has_large_keys() {
            self.resent = KeySet::default();
        }
    }

    /// Writes about `size` bytes: small keys of one slot, or one piece of a large value.
    pub(super) fn step(
        &mut self,
        keyspace: &Keyspace,
        size: StepSize,
        encoder: &mut Encoder,
        out: &mut Vec<u8>,
    ) {
        if let Some(partial) = self.partial.take() {
            let mut out = encoder.output(partial.db, out);
            self.send_piece(partial, keyspace, size.piece, &mut out);
        } else if let Some((db, key)) = self.found.pop() {
            self.begin(keyspace, db, key, size.piece, &mut encoder.output(db, out));
        } else if let Some((db, table)) = self.scan.seek(keyspace) {
            let mut out = encoder.output(db, out);
            let end = out.size().saturating_add(size.scan);
            self.scan.visit(table, keyspace.hasher(), |entry| {
                if is_large(entry) {
                    self.found.insert(db, entry.key().into());
                    return false;
                }
                out.small_key(entry, keyspace.hasher());
                out.size() < end
            });
            out.end_batch();
        } else if let Some((db, key)) = self.deferred.pop() {
            let mut out = encoder.output(db, out);
            out.command(&[b"UNLINK", &key]);
            self.resent.insert(db, key.clone());
            self.begin(keyspace, db, key, size.piece, &mut out);
        }
    }

    pub(super) fn locked_keys(&self) -> impl Iterator<Item = &[u8]> {
        let is_resending = self.scan.is_finished() && self.has_large_keys();
        let keys = is_resending.then(|| self.deferred.iter().chain(self.resent.iter()));
        keys.into_iter().flatten().map(|(_, key)| key)
    }

    pub(super) fn progress(&self, keyspace: &Keyspace) -> ExportProgress {
        let memory = |db, key| keyspace.tables.get(db, key).map_or(0, Entry::memory);
        let (mut keys, mut bytes) = self.scan.remaining(keyspace);
        for (db, key) in self.queues().into_iter().flat_map(KeySet::iter) {
            keys += 1;
            bytes += memory(db, key);
        }
        let mut unfinished = self.found.len();
        if let Some(partial) = &self.partial {
            keys += 1;
            bytes += memory(partial.db, &partial.key).saturating_sub(partial.written);
            unfinished += usize::from(!self.scan.is_finished());
        }
        ExportProgress {
            keys_done: self.scan.visited().saturating_sub(unfinished as u64),
            keys_remaining: keys as u64,
            bytes_remaining: bytes as u64,
        }
    }

    const fn queues(&self) -> [&KeySet; 3] {
        [&self.found, &self.changed, &self.deferred]
    }

    fn has_large_keys(&self) -> bool {
        self.partial.is_some() || !self.found.is_empty() || !self.deferred.is_empty()
    }

    /// Sends the first piece of a key that the target does not have.
    fn begin(
        &mut self,
        keyspace: &Keyspace,
        db: usize,
        key: Box<[u8]>,
        size: usize,
        out: &mut Output<'_>,
    ) {
        if let Some(entry) = keyspace.tables.get(db, &key) {
            let partial = Partial {
                db,
                key,
                transfer: Transfer::new(entry),
                written: 0,
            };
            self.send_piece(partial, keyspace, size, out);
        }
    }

    fn send_piece(
        &mut self,
        mut partial: Partial,
        keyspace: &Keyspace,
        size: usize,
        out: &mut Output<'_>,
    ) {
        let before = out.size();
        let source = source(keyspace, partial.db, &partial.key);
        if partial
            .transfer
            .send_piece(source, size, &mut out.commands(&partial.key))
        {
            partial.written += out.size() - before;
            self.partial = Some(partial);
        }
    }
}

/// The number of bytes after which a step stops.
#[derive(Clone, Copy, Debug)]
pub(super) struct StepSize {
    /// The limit for a step that sends small keys.
    pub(super) scan: usize,
    /// The limit for a step that sends a piece of a large value.
    pub(super) piece: usize,
}

impl Partial {
    fn is(&self, db: usize, key: &[u8]) -> bool {
        self.db == db && *self.key == *key
    }
}

pub(super) fn source<'k>(keyspace: &'k Keyspace, db: usize, key: &[u8]) -> Source<'k> {
    Source {
        entry: keyspace.tables.get(db, key),
        hasher: keyspace.hasher(),
    }
}

#[inline]
fn is_large(entry: &Entry) -> bool {
    entry.memory() > LARGE
}
