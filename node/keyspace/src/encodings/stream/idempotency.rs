//! The deduplication state of `XADD IDMP`.
//!
//! A *record* maps a producer ID (pid) and an idempotent ID (iid) to the ID of the entry that the
//! pair added. A record expires a fixed time after the time part of that entry ID, so a primary and
//! its replicas agree on the expiry time. Lookups ignore expired records, and each `XADD` removes a
//! few of them. Records outlive the deletion of their entries.

use core::ops::RangeInclusive;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_rdb::{Bytes, StreamIdempotency};

use super::btree::btree_bytes;
use super::id::StreamId;

/// Maximum number of expired records that one `XADD` removes. An `XADD` adds at most one record, so
/// expired records cannot accumulate.
const EXPIRED_PER_ADD: usize = 16;

type Name = Arc<[u8]>;

/// The settings of `XCFGSET`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Retention {
    /// The lifetime of a record in seconds.
    pub(crate) duration_secs: u64,
    /// The maximum number of records per producer.
    pub(crate) max_size: u64,
}

impl Retention {
    pub(crate) const DURATIONS: RangeInclusive<u64> = 1..=86_400;
    pub(crate) const SIZES: RangeInclusive<u64> = 1..=10_000;

    /// Returns the given settings, or the defaults if a setting is out of range.
    pub(crate) fn or_default(duration_secs: u64, max_size: u64) -> Self {
        if !Self::DURATIONS.contains(&duration_secs) || !Self::SIZES.contains(&max_size) {
            return Self::default();
        }
        Self {
            duration_secs,
            max_size,
        }
    }
}

impl Default for Retention {
    fn default() -> Self {
        let saved = StreamIdempotency::default();
        Self {
            duration_secs: saved.duration_secs,
            max_size: saved.max_size,
        }
    }
}

/// The deduplication settings, records and counters of one stream.
#[derive(Clone, Debug, Default)]
pub(crate) struct Idempotency {
    retention: Retention,
    /// The producers that have at least one record.
    producers: BTreeMap<Name, Producer>,
    /// All records as `(entry ID, pid, iid)`, oldest first.
    records: BTreeSet<(StreamId, Name, Name)>,
    /// Total length of all pids and iids in bytes.
    name_bytes: usize,
    /// Number of records ever added.
    pub(crate) added: u64,
    /// Number of duplicates ever detected.
    pub(crate) duplicates: u64,
}

#[derive(Clone, Debug, Default)]
struct Producer {
    by_iid: BTreeMap<Name, StreamId>,
    by_age: BTreeSet<(StreamId, Name)>,
}

impl Idempotency {
    pub(crate) const fn retention(&self) -> Retention {
        self.retention
    }

    /// Replaces the settings and removes all records. Returns the previous state, so that the
    /// caller can free it lazily.
    pub(crate) fn reset(&mut self, retention: Retention) -> Self {
        let empty = Self {
            retention,
            added: self.added,
            duplicates: self.duplicates,
            ..Self::default()
        };
        core::mem::replace(self, empty)
    }

    /// Returns `true` if the state affects later commands. The counters do not.
    pub(crate) fn is_in_use(&self) -> bool {
        !self.records.is_empty() || self.retention != Retention::default()
    }

    /// Returns the number of records, including expired ones.
    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    /// Returns the entry ID that is recorded for `pid` and `iid`, even if the record has expired.
    pub(crate) fn get(&self, pid: &[u8], iid: &[u8]) -> Option<StreamId> {
        self.producers.get(pid)?.by_iid.get(iid).copied()
    }

    /// Like [`Self::get`], but ignores a record that has expired by `now_ms`.
    pub(crate) fn get_live(&self, pid: &[u8], iid: &[u8], now_ms: u64) -> Option<StreamId> {
        self.get(pid, iid).filter(|id| self.is_live(*id, now_ms))
    }

    const fn is_live(&self, id: StreamId, now_ms: u64) -> bool {
        id.ms.saturating_add(self.retention.duration_secs * 1000) > now_ms
    }

    /// Returns the numbers of producers and of records, excluding those expired by `now_ms`.
    pub(crate) fn count_live(&self, now_ms: u64) -> (usize, usize) {
        let records = self.records.iter();
        let expired = records.take_while(|(id, ..)| !self.is_live(*id, now_ms));
        let (mut producers, mut live) = (self.producers.len(), self.records.len());
        for (id, pid, iid) in expired {
            let newest = self.producers.get(pid).and_then(|it| it.by_age.last());
            producers -=
                usize::from(newest.is_some_and(|newest| (&newest.0, &newest.1) == (id, iid)));
            live -= 1;
        }
        (producers, live)
    }

    /// Returns the records whose entry ID is at least `start` as `(entry ID, pid, iid)`, oldest
    /// first.
    pub(crate) fn records_from(
        &self,
        start: StreamId,
    ) -> impl Iterator<Item = (StreamId, &[u8], &[u8])> {
        let records = self
            .records
            .range((start, Name::default(), Name::default())..);
        records.map(|(id, pid, iid)| (*id, &**pid, &**iid))
    }

    /// Adds or replaces a record. If the producer then has too many, removes its oldest.
    pub(crate) fn insert(&mut self, pid: &[u8], iid: &[u8], id: StreamId) {
        if let Some((pid, producer)) = self.producers.get_key_value(pid)
            && let Some((iid, previous)) = producer.by_iid.get_key_value(iid)
        {
            self.remove((*previous, pid.clone(), iid.clone()));
        }
        let known = self
            .producers
            .get_key_value(pid)
            .map(|(pid, _)| pid.clone());
        self.name_bytes += iid.len() + if known.is_some() { 0 } else { pid.len() };
        let (pid, iid) = (known.unwrap_or_else(|| pid.into()), Name::from(iid));
        let producer = self.producers.entry(pid.clone()).or_default();
        producer.by_iid.insert(iid.clone(), id);
        producer.by_age.insert((id, iid.clone()));
        self.records.insert((id, pid.clone(), iid));
        self.added = self.added.wrapping_add(1);
        if producer.by_age.len() as u64 > self.retention.max_size
            && let Some((id, iid)) = producer.by_age.first().cloned()
        {
            self.remove((id, pid, iid));
        }
    }

    fn remove(&mut self, record: (StreamId, Name, Name)) {
        self.records.remove(&record);
        let (id, pid, iid) = record;
        let Some(producer) = self.producers.get_mut(&pid) else {
            return;
        };
        self.name_bytes -= iid.len();
        producer.by_iid.remove(&iid);
        producer.by_age.remove(&(id, iid));
        if producer.by_iid.is_empty() {
            self.producers.remove(&pid);
            self.name_bytes -= pid.len();
        }
    }

    /// Removes up to [`EXPIRED_PER_ADD`] records that have expired by `now_ms`.
    pub(crate) fn remove_expired(&mut self, now_ms: u64) {
        for _ in 0..EXPIRED_PER_ADD {
            match self.records.first() {
                Some(oldest) if !self.is_live(oldest.0, now_ms) => self.remove(oldest.clone()),
                _ => break,
            }
        }
    }

    /// Frees up to `budget` records. Returns the unused budget.
    pub(crate) fn free_some(&mut self, budget: usize) -> usize {
        let mut left = budget;
        while left > 0
            && let Some(oldest) = self.records.first()
        {
            self.remove(oldest.clone());
            left -= 1;
        }
        left
    }

    /// Returns the estimated memory usage in bytes, including this struct.
    pub(crate) fn heap_bytes(&self) -> usize {
        /// The reference counts of an `Arc`.
        const NAME: usize = 2 * size_of::<usize>();
        let (records, producers) = (self.records.len(), self.producers.len());
        size_of::<Self>()
            + btree_bytes::<(StreamId, Name, Name)>(records.min(1), records)
            + btree_bytes::<(Name, Producer)>(producers.min(1), producers)
            + 2 * btree_bytes::<(StreamId, Name)>(producers, records)
            + (records + producers) * NAME
            + self.name_bytes
    }

    /// Builds the state from its RDB form. Skips records with an empty pid or iid, which no command
    /// can create.
    pub(crate) fn load(saved: &StreamIdempotency) -> Self {
        let mut state = Self {
            retention: Retention::or_default(saved.duration_secs, saved.max_size),
            ..Self::default()
        };
        for (pid, records) in saved.producers.iter().filter(|(pid, _)| !pid.is_empty()) {
            for (iid, id) in records.iter().filter(|(iid, _)| !iid.is_empty()) {
                state.insert(pid, iid, *id);
            }
        }
        (state.added, state.duplicates) = (saved.added, saved.duplicates);
        state
    }

    /// Returns the RDB form of the state. The result shares the pids and iids with `self`.
    pub(crate) fn save(&self) -> StreamIdempotency {
        let shared = |name: &Name| Bytes::from_owner(name.clone());
        let mut saved = StreamIdempotency::default();
        saved.duration_secs = self.retention.duration_secs;
        saved.max_size = self.retention.max_size;
        (saved.added, saved.duplicates) = (self.added, self.duplicates);
        for (pid, producer) in &self.producers {
            let records = producer.by_age.iter().map(|(id, iid)| (shared(iid), *id));
            saved.producers.push((shared(pid), records.collect()));
        }
        saved
    }
}
