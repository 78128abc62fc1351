//! Consumer groups, which track the entries that were delivered but not yet acknowledged.
//!
//! The group's pending entries list (PEL) is authoritative and records at most one owner per entry.
//! Each consumer also keeps the IDs of its own pending entries, as an index into the group's PEL.
//! The functions here update both together, so two consumers never own the same entry.

use core::num::NonZeroU32;
use core::ops::Bound;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::btree::btree_bytes;
use super::id::StreamId;
use super::idle_index::{IdleIndex, Position};
use super::metadata::Metadata;
use super::original::OriginalPending;
use super::range::Entries;
use crate::lazy_free::LazyFree;

/// The index of a consumer in its group, plus one. Indexes of deleted consumers are reused.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct ConsumerKey(NonZeroU32);

impl ConsumerKey {
    const fn index(self) -> usize {
        self.0.get() as usize - 1
    }
}

/// The delivery state of an unacknowledged entry.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Pending {
    /// The consumer that the entry was delivered to, or `None` if `XNACK` has released the entry.
    pub(crate) owner: Option<ConsumerKey>,
    /// The time of the last delivery, in milliseconds since the Unix epoch.
    pub(crate) time: i64,
    /// Number of deliveries.
    pub(crate) count: u64,
}

impl Pending {
    /// The delivery count that `XNACK FATAL` sets. Further deliveries do not change it.
    pub(crate) const FATAL: u64 = i64::MAX.cast_unsigned();

    /// Returns the state of an entry that has no owner.
    pub(crate) const fn unowned(count: u64) -> Self {
        Self {
            owner: None,
            time: 0,
            count,
        }
    }

    /// Returns the delivery count after one more delivery.
    pub(crate) const fn next_count(self) -> u64 {
        match self.count {
            Self::FATAL => Self::FATAL,
            count => count.wrapping_add(1),
        }
    }

    /// Returns `true` if the entry has no owner, or was delivered at least `min_idle` milliseconds
    /// before `now`.
    pub(crate) const fn is_idle(self, min_idle: i64, now: i64) -> bool {
        self.owner.is_none() || now.wrapping_sub(self.time) >= min_idle
    }
}

/// A [`Pending`] with its sequence number. The fields are not nested, which saves 8 bytes of
/// padding.
#[derive(Clone, Copy, Debug)]
struct Stored {
    owner: Option<ConsumerKey>,
    sequence: u32,
    time: i64,
    count: u64,
}

impl Stored {
    const fn pending(self) -> Pending {
        Pending {
            owner: self.owner,
            time: self.time,
            count: self.count,
        }
    }

    const fn position(self, id: StreamId) -> Position {
        Position {
            time: self.time,
            is_owned: self.owner.is_some(),
            sequence: self.sequence,
            id,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Consumer {
    pub(crate) name: Arc<[u8]>,
    /// The time of the last attempted read or claim, in milliseconds since the Unix epoch.
    pub(crate) seen: i64,
    /// The time of the last successful read or claim.
    pub(crate) active: Option<i64>,
    /// The IDs of this consumer's pending entries.
    pending: BTreeSet<StreamId>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Group {
    /// The ID of the last delivered entry.
    pub(crate) last_id: StreamId,
    /// The `entries-read` counter of `XINFO GROUPS`: the number of entries ever added to the stream
    /// up to the group's last delivered ID. `None` if that number is unknown.
    pub(crate) entries_read: Option<u64>,
    pending: BTreeMap<StreamId, Stored>,
    idle: IdleIndex,
    /// The sequence number of the last delivery or release. A wraparound only changes the order in
    /// which the deliveries of one millisecond are claimed.
    sequence: u32,
    /// Number of pending entries without an owner.
    unowned: u32,
    names: BTreeMap<Arc<[u8]>, ConsumerKey>,
    consumers: Vec<Option<Consumer>>,
    /// Indexes in `consumers` that deleted consumers have freed, and that new consumers reuse.
    vacant: Vec<ConsumerKey>,
    /// Total length of the consumer names in bytes.
    name_bytes: usize,
    /// Present during a write to a group whose pending entries a snapshot has yet to write.
    pub(super) original: Option<Box<OriginalPending>>,
}

impl Consumer {
    pub(super) fn without_pending(&self) -> Self {
        Self {
            name: self.name.clone(),
            pending: BTreeSet::new(),
            ..*self
        }
    }

    pub(crate) fn pending_len(&self) -> usize {
        self.pending.len()
    }

    /// Returns the IDs of this consumer's pending entries, starting at `start`.
    pub(crate) fn pending_from(&self, start: StreamId) -> impl Iterator<Item = StreamId> {
        self.pending.range(start..).copied()
    }
}

impl Group {
    pub(crate) fn new(last_id: StreamId, entries_read: Option<u64>) -> Self {
        Self {
            last_id,
            entries_read,
            ..Self::default()
        }
    }

    pub(crate) fn pending_len(&self) -> usize {
        self.pending.len()
    }

    /// Returns the number of pending entries that have no owner.
    pub(crate) const fn unowned_len(&self) -> usize {
        self.unowned as usize
    }

    /// Returns the consumer that owns a pending entry.
    pub(crate) fn owner(&self, pending: Pending) -> Option<&Consumer> {
        self.consumer(pending.owner?)
    }

    /// Returns the lowest and the highest pending ID.
    pub(crate) fn pending_ends(&self) -> Option<(StreamId, StreamId)> {
        let (first, _) = self.pending.first_key_value()?;
        let (last, _) = self.pending.last_key_value()?;
        Some((*first, *last))
    }

    /// Returns the delivery state of an entry, or `None` if the entry is not pending.
    pub(crate) fn pending(&self, id: StreamId) -> Option<Pending> {
        self.pending.get(&id).map(|stored| stored.pending())
    }

    /// Returns the pending entries, starting at `start`.
    pub(crate) fn pending_from(
        &self,
        start: StreamId,
    ) -> impl Iterator<Item = (StreamId, Pending)> {
        self.pending
            .range(start..)
            .map(|(id, stored)| (*id, stored.pending()))
    }

    /// Returns up to `limit` pending entries that were last delivered at or before `latest`,
    /// longest idle first. Omits those that `entries` no longer contains.
    pub(crate) fn longest_idle(
        &mut self,
        entries: Entries<'_>,
        latest: i64,
        limit: usize,
    ) -> Vec<(StreamId, Pending)> {
        let all = self.pending.iter().map(|(id, stored)| stored.position(*id));
        let ids = self
            .idle
            .oldest(all, latest, limit, |id| entries.get(id).is_some());
        ids.into_iter()
            .filter_map(|id| Some((id, self.pending(id)?)))
            .collect()
    }

    /// Discards the index of [`Self::longest_idle`], because deleted IDs may be used again.
    pub(super) fn discard_idle_index(&mut self) {
        self.idle = IdleIndex::default();
    }

    /// Makes entry `id` pending for the consumer `delivery.owner`, if any. If the entry was pending
    /// for another consumer, that consumer loses it.
    pub(crate) fn assign(&mut self, id: StreamId, delivery: Pending) {
        self.sequence = self.sequence.wrapping_add(1);
        let stored = Stored {
            owner: delivery.owner,
            sequence: self.sequence,
            time: delivery.time,
            count: delivery.count,
        };
        let before = self.pending.insert(id, stored);
        self.record_change(id, before);
        if let Some(before) = before {
            self.idle.remove(before.position(id));
        }
        self.idle.insert(stored.position(id));
        let before = before.map(|before| before.owner);
        if before == Some(delivery.owner) {
            return;
        }
        if let Some(previous) = before {
            self.disown(id, previous);
        }
        match delivery.owner.and_then(|owner| self.consumer_mut(owner)) {
            Some(owner) => _ = owner.pending.insert(id),
            None => self.unowned += 1,
        }
    }

    /// Records another delivery of a pending entry to the same consumer.
    pub(crate) fn redeliver(&mut self, id: StreamId, time: i64) {
        if let Some(pending) = self.pending(id) {
            let count = pending.next_count();
            self.assign(
                id,
                Pending {
                    time,
                    count,
                    ..pending
                },
            );
        }
    }

    /// Advances the last delivered ID to `id`. Returns `false` if it is already at or beyond `id`.
    pub(crate) fn advance(&mut self, id: StreamId, metadata: &Metadata) -> bool {
        let further = id > self.last_id;
        if further {
            self.entries_read = metadata.count_read(self, id);
            self.last_id = id;
        }
        further
    }

    /// Removes an entry from the pending entries lists of the group and of its owner, as `XACK`
    /// does. Returns `true` if the entry was pending.
    pub(crate) fn release(&mut self, id: StreamId) -> bool {
        let Some(pending) = self.pending.remove(&id) else {
            return false;
        };
        self.record_change(id, Some(pending));
        self.idle.remove(pending.position(id));
        self.disown(id, pending.owner);
        true
    }

    #[inline]
    fn record_change(&mut self, id: StreamId, before: Option<Stored>) {
        if let Some(original) = &mut self.original {
            original.record(id, before.map(Stored::pending));
        }
    }

    /// Removes `id` from the index of `owner`, or from the count of unowned entries.
    fn disown(&mut self, id: StreamId, owner: Option<ConsumerKey>) {
        match owner.and_then(|owner| self.consumer_mut(owner)) {
            Some(owner) => _ = owner.pending.remove(&id),
            None => self.unowned = self.unowned.saturating_sub(1),
        }
    }

    pub(crate) fn consumer_len(&self) -> usize {
        self.names.len()
    }

    /// Returns the consumers, sorted by name.
    pub(crate) fn consumers(&self) -> impl Iterator<Item = &Consumer> {
        self.names.values().filter_map(|key| self.consumer(*key))
    }

    /// Returns the keys of the consumers, sorted by name.
    pub(super) fn consumer_keys(&self) -> impl Iterator<Item = ConsumerKey> {
        self.names.values().copied()
    }

    /// Returns the consumers whose names are at least `start`, sorted by name.
    pub(crate) fn consumers_from(&self, start: &[u8]) -> impl Iterator<Item = &Consumer> + use<'_> {
        let names = self
            .names
            .range::<[u8], _>((Bound::Included(start), Bound::Unbounded));
        names.filter_map(|(_, key)| self.consumer(*key))
    }

    pub(crate) fn find_consumer(&self, name: &[u8]) -> Option<ConsumerKey> {
        self.names.get(name).copied()
    }

    pub(crate) fn consumer(&self, key: ConsumerKey) -> Option<&Consumer> {
        self.consumers.get(key.index())?.as_ref()
    }

    pub(crate) fn consumer_mut(&mut self, key: ConsumerKey) -> Option<&mut Consumer> {
        self.consumers.get_mut(key.index())?.as_mut()
    }

    /// Adds a consumer. Returns `None` if the name is taken.
    pub(crate) fn add_consumer(&mut self, name: &[u8], seen: i64) -> Option<ConsumerKey> {
        if self.names.contains_key(name) {
            return None;
        }
        let consumer = Consumer {
            name: name.into(),
            seen,
            active: None,
            pending: BTreeSet::new(),
        };
        let name = consumer.name.clone();
        let key = match self.vacant.pop() {
            Some(key) => key,
            None => {
                let number = u32::try_from(self.consumers.len() + 1).ok()?;
                let key = ConsumerKey(NonZeroU32::new(number)?);
                self.consumers.push(None);
                key
            }
        };
        if let Some(slot) = self.consumers.get_mut(key.index()) {
            *slot = Some(consumer);
        }
        self.name_bytes += name.len();
        self.names.insert(name, key);
        Some(key)
    }

    /// Removes a consumer and its pending entries, and returns the number of those entries.
    pub(crate) fn remove_consumer(&mut self, name: &[u8]) -> Option<usize> {
        let key = self.names.remove(name)?;
        let consumer = self.consumers.get_mut(key.index())?.take()?;
        self.vacant.push(key);
        self.name_bytes = self.name_bytes.saturating_sub(name.len());
        for id in &consumer.pending {
            if let Some(stored) = self.pending.remove(id) {
                self.record_change(*id, Some(stored));
                self.idle.remove(stored.position(*id));
            }
        }
        Some(consumer.pending.len())
    }

    /// Returns the estimated memory usage in bytes, including this struct.
    pub(crate) fn heap_bytes(&self) -> usize {
        /// The reference counts of an `Arc`.
        const NAME: usize = 2 * size_of::<usize>();
        let (pending, consumers, idle) = (self.pending.len(), self.names.len(), self.idle.len());
        // A tree keeps its root after its last entry is acknowledged, so the roots are counted as
        // long as there are consumers.
        size_of::<Self>()
            + btree_bytes::<(StreamId, Stored)>((pending + consumers).min(1), pending)
            + btree_bytes::<StreamId>(consumers, pending)
            + btree_bytes::<Position>(idle.min(1), idle)
            + btree_bytes::<(Arc<[u8]>, ConsumerKey)>(consumers.min(1), consumers)
            + self.consumers.len() * size_of::<Option<Consumer>>()
            + consumers * NAME
            + self.name_bytes
    }

    /// Asserts that the group's pending list and the consumers' indexes agree.
    #[cfg(test)]
    pub(super) fn check(&self) {
        let indexed: usize = self.consumers().map(Consumer::pending_len).sum();
        assert_eq!(indexed + self.unowned_len(), self.pending.len());
        for (id, pending) in &self.pending {
            if let Some(owner) = pending.owner {
                assert!(self.consumer(owner).unwrap().pending.contains(id));
            }
        }
        for (name, key) in &self.names {
            assert_eq!(&self.consumer(*key).unwrap().name, name);
        }
    }
}

impl LazyFree for Group {
    /// Frees up to `budget` pending entries and consumers. Returns the unused budget, which is
    /// nonzero only if the group is completely freed.
    fn free_some(&mut self, budget: usize) -> usize {
        let mut left = budget;
        while left > 0 && (self.pending.pop_first().is_some() || self.idle.free_one()) {
            left -= 1;
        }
        while left > 0
            && let Some(last) = self.consumers.last_mut()
        {
            left -= 1;
            let pending = last
                .as_mut()
                .and_then(|consumer| consumer.pending.pop_first());
            if pending.is_none() {
                self.consumers.pop();
            }
        }
        left
    }

    /// Estimates the work of freeing the group, for incremental freeing. Each consumer counts as
    /// one unit, and each pending entry as one for every index that lists it.
    fn free_cost(&self) -> usize {
        let indexed = self.consumers.iter().flatten().map(Consumer::pending_len);
        self.pending.len() + self.idle.len() + indexed.sum::<usize>() + self.consumers.len() + 1
    }
}
