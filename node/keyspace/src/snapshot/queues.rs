//! The huge lists and streams, here called *queues*, that a snapshot has yet to write.
//!
//! Each has an [`Original`], so writes to it need not wait. Queues are normally written last: while
//! one is partly written, the old values of all other keys pile up behind it.

use std::collections::{BTreeMap, VecDeque};

use super::Output;
use crate::encodings::commands::Batch;
use crate::encodings::original::Original;
use crate::entry::{Entry, Payload, View};
use crate::lazy_free::LazyFreeQueue;
use crate::table::Table;

#[derive(Debug, Default)]
pub(super) struct Queues {
    live: BTreeMap<Place, Queue>,
    /// Queues whose keys were deleted, with their last values. The first may be partly written.
    deleted: VecDeque<(Queue, Entry)>,
    /// Queues on their way to another key or table, with the addresses of their values.
    moving: Vec<(Queue, usize)>,
    /// The live queue that is partly written.
    open: Option<Place>,
    /// Memory usage of the originals and the deleted values, in bytes.
    bytes: usize,
}

/// The current place of a key. `db` is the index that its database had when the snapshot began.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Place {
    pub(super) db: usize,
    pub(super) table: usize,
    pub(super) hash: u64,
    pub(super) key: Box<[u8]>,
}

/// A key as it was when the snapshot began.
#[derive(Debug)]
pub(super) struct Queue {
    pub(super) db: usize,
    /// The name, expiry time and clock, without a value.
    pub(super) head: Entry,
    /// `None` while it is lent.
    pub(super) original: Option<Original>,
    /// The command in progress. Present once the header is written.
    pub(super) open: Option<Batch>,
}

impl Queue {
    fn memory(&self) -> usize {
        self.original.as_ref().map_or(0, Original::memory)
    }

    fn free_lazily(self, queue: &mut LazyFreeQueue) {
        if let Some(original) = self.original {
            original.free_lazily(queue);
        }
    }
}

impl Queues {
    pub(super) const fn memory(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.live.is_empty() && self.deleted.is_empty() && self.moving.is_empty()
    }

    /// Returns `true` if a queue is partly written.
    pub(super) fn is_open(&self) -> bool {
        self.open.is_some() || self.deleted.front().is_some_and(|it| it.0.open.is_some())
    }

    pub(super) fn contains(&self, place: &Place) -> bool {
        self.live.contains_key(place)
    }

    /// Adds a key that has not changed since the snapshot began.
    pub(super) fn add(&mut self, place: Place, entry: &Entry) {
        let queue = Queue {
            db: place.db,
            head: Entry::new(entry.key(), Payload::Bytes(&[]), entry.expiry()),
            original: Original::of(entry),
            open: None,
        };
        queue.head.set_clock(entry.clock());
        self.bytes += queue.memory();
        self.live.insert(place, queue);
    }

    /// Takes or replaces the original of a live queue, and returns the previous one.
    pub(super) fn swap_original(
        &mut self,
        place: &Place,
        new: Option<Original>,
    ) -> Option<Original> {
        let queue = self.live.get_mut(place)?;
        self.bytes -= queue.memory();
        let old = core::mem::replace(&mut queue.original, new);
        self.bytes += queue.memory();
        old
    }

    fn take(&mut self, place: &Place) -> Option<Queue> {
        self.open.take_if(|open| open == place);
        self.live.remove(place)
    }

    /// Takes over the entry of a live queue that was deleted from `place`.
    pub(super) fn keep_deleted(&mut self, place: &Place, entry: Entry) {
        if let Some(queue) = self.take(place) {
            self.bytes += entry.memory();
            match queue.open {
                Some(_) => self.deleted.push_front((queue, entry)),
                None => self.deleted.push_back((queue, entry)),
            }
        }
    }

    /// Moves the queues out of a table that was removed from its database.
    pub(super) fn keep_flushed(&mut self, db: usize, index: usize, table: &mut Table) {
        let [start, end] = [index, index + 1].map(|table| Place {
            db,
            table,
            hash: 0,
            key: Box::default(),
        });
        for place in Vec::from_iter(self.live.range(start..end).map(|(it, _)| it.clone())) {
            if let Some(entry) = table.remove(place.hash, &place.key) {
                self.keep_deleted(&place, entry);
            }
        }
    }

    /// Records that a queue leaves `place`, to be inserted elsewhere before the next step.
    pub(super) fn depart(&mut self, place: &Place, entry: &Entry) {
        let queue = self.take(place);
        self.moving.extend(queue.zip(address(entry)));
    }

    pub(super) const fn has_departures(&self) -> bool {
        !self.moving.is_empty()
    }

    /// Records the new place of `entry`, if it has the value of a queue that has departed.
    pub(super) fn arrive(&mut self, place: Place, entry: &Entry) {
        let mut moving = self.moving.iter();
        if let Some(index) = moving.position(|(_, value)| Some(*value) == address(entry)) {
            let (queue, _) = self.moving.swap_remove(index);
            if queue.open.is_some() {
                self.open = Some(place.clone());
            }
            self.live.insert(place, queue);
        }
    }

    /// Writes a part of a queue. With `is_urgent`, the next queue is the one that holds the most
    /// memory. Returns `None` if there is no queue, or its live value is missing.
    pub(super) fn step<'a>(
        &mut self,
        is_urgent: bool,
        find: impl FnOnce(&Place) -> Option<&'a Entry>,
        output: &mut Output,
        lazy_free_queue: &mut LazyFreeQueue,
    ) -> Option<()> {
        if self.open.is_none() && self.deleted.is_empty() {
            let (place, _) = match is_urgent {
                true => self.live.iter().max_by_key(|(_, queue)| queue.memory())?,
                false => self.live.first_key_value()?,
            };
            self.open = Some(place.clone());
        }
        let (queue, entry) = match &self.open {
            Some(place) => (self.live.get_mut(place)?, find(place)?),
            None => self.deleted.front_mut().map(|(queue, it)| (queue, &*it))?,
        };
        self.bytes -= queue.memory();
        if output.write_queue_part(queue, entry)? {
            self.bytes += queue.memory();
        } else if let Some(place) = self.open.take() {
            self.live.remove(&place)?.free_lazily(lazy_free_queue);
        } else if let Some((queue, entry)) = self.deleted.pop_front() {
            self.bytes -= entry.memory();
            queue.free_lazily(lazy_free_queue);
            lazy_free_queue.lazy_free_entry(entry);
        }
        Some(())
    }

    pub(super) fn free_lazily(self, lazy_free_queue: &mut LazyFreeQueue) {
        for queue in self.live.into_values() {
            queue.free_lazily(lazy_free_queue);
        }
        for (queue, entry) in self.deleted {
            queue.free_lazily(lazy_free_queue);
            lazy_free_queue.lazy_free_entry(entry);
        }
    }
}

/// Returns the address of a boxed value, which stays the same when its key is renamed.
fn address(entry: &Entry) -> Option<usize> {
    match entry.view() {
        View::Boxed(value) => Some(core::ptr::from_ref(value).addr()),
        _ => None,
    }
}
