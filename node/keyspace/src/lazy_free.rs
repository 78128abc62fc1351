//! The lazy-free queue, which holds removed hash tables and large values until they are freed.
//!
//! Freeing ten million entries takes seconds, so large objects are not freed when they are deleted.
//! The caller either frees the queue incrementally or hands it to another thread. In both cases,
//! shared counters track the objects and bytes that remain to be freed.

use core::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::compaction::bytes_of;
use crate::entry::Entry;
use crate::table::{Cells, Table};
use crate::tracking::TrackingTable;
use crate::value::Value;

/// A queue of deleted tables and values that are freed lazily. Dropping the queue frees them all.
#[derive(Debug, Default)]
pub struct LazyFreeQueue {
    jobs: Vec<Job>,
    counters: Arc<Counters>,
}

/// A large value that can be freed incrementally.
pub(crate) trait LazyFree: Debug + Send {
    /// Frees about `budget` elements. Returns the unused budget, which is nonzero only if the value
    /// is completely freed.
    fn free_some(&mut self, budget: usize) -> usize;

    /// Returns the number of elements that remain to be freed.
    fn free_cost(&self) -> usize;
}

impl LazyFreeQueue {
    /// Returns `true` if the queue is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    /// Frees about `budget` keys or elements. Returns `true` if more remain.
    pub fn free_some(&mut self, budget: usize) -> bool {
        let mut left = budget;
        while left > 0
            && let Some(mut job) = self.jobs.pop()
        {
            let mut large = Vec::new();
            left = job.free_some(left, &self.counters, &mut large);
            if left == 0 {
                self.jobs.push(job);
            }
            for value in large {
                self.lazy_free_value(value);
            }
        }
        !self.is_empty()
    }

    /// Returns the number of keys and values that are not yet freed, including those in queues that
    /// were split off with [`take`](Self::take).
    #[must_use]
    pub fn pending_objects(&self) -> u64 {
        self.counters.objects.load(ORDER)
    }

    /// Returns the memory usage of the [pending objects](Self::pending_objects) in bytes.
    #[must_use]
    pub fn pending_bytes(&self) -> u64 {
        self.counters.bytes.load(ORDER)
    }

    /// Returns the number of keys and values freed so far.
    #[must_use]
    pub fn freed_objects(&self) -> u64 {
        self.counters.freed_objects.load(ORDER)
    }

    /// Resets the counter of freed objects (`CONFIG RESETSTAT`).
    pub fn reset_freed(&self) {
        self.counters.freed_objects.store(0, ORDER);
    }

    /// Moves all objects to a new queue, for example to free them on another thread. Both queues
    /// share their counters.
    #[must_use]
    pub fn take(&mut self) -> Self {
        Self {
            jobs: core::mem::take(&mut self.jobs),
            counters: self.counters.clone(),
        }
    }

    /// Moves all objects of `other` into this queue.
    pub fn adopt(&mut self, mut other: Self) {
        for job in other.jobs.drain(..) {
            other.counters.remove_pending(job.amount);
            self.enqueue(job.object, job.amount);
        }
    }

    pub(crate) fn lazy_free_table(&mut self, table: Table) {
        if !table.is_empty() {
            let amount = Amount {
                objects: table.len() as u64,
                bytes: table.memory() as u64,
            };
            self.enqueue(Object::Keys(table), amount);
        }
    }

    /// Frees a small value immediately, and queues a large one.
    pub(crate) fn lazy_free_value(&mut self, value: Value) {
        value.free_lazily(self);
    }

    /// Queues the old bucket arrays of hash tables for freeing, after defragmentation has moved
    /// their contents to new arrays.
    pub(crate) fn lazy_free_cells(&mut self, cells: Vec<Cells>) {
        if !cells.is_empty() {
            let amount = Amount {
                objects: 0,
                bytes: bytes_of(&cells) as u64,
            };
            self.enqueue(Object::Value(Box::new(cells)), amount);
        }
    }

    /// Frees the table of keys for `CLIENT TRACKING`: immediately if it is small, and lazily if it
    /// is large. The table is not part of the dataset, so it is excluded from the lazy-free
    /// statistics.
    pub(crate) fn lazy_free_tracking(&mut self, table: TrackingTable) {
        if table.free_cost() > LARGE {
            self.enqueue(Object::Value(Box::new(table)), Amount::default());
        }
    }

    /// Frees an entry, and queues its value if the value is large.
    pub(crate) fn lazy_free_entry(&mut self, mut entry: Entry) {
        if let Some(value) = entry.take_boxed() {
            self.lazy_free_value(*value);
        }
    }

    /// Queues a value if it has more than [`LARGE`] elements, and otherwise frees it immediately.
    pub(crate) fn enqueue_if_large(&mut self, value: impl LazyFree + 'static, bytes: usize) {
        if value.free_cost() > LARGE {
            let amount = Amount {
                objects: 1,
                bytes: bytes as u64,
            };
            self.enqueue(Object::Value(Box::new(value)), amount);
        }
    }

    fn enqueue(&mut self, object: Object, amount: Amount) {
        self.counters.add_pending(amount);
        self.jobs.push(Job { object, amount });
    }
}

impl Drop for LazyFreeQueue {
    fn drop(&mut self) {
        const BUDGET: usize = 4096;
        while self.free_some(BUDGET) {}
    }
}

/// A value with more elements than this is freed incrementally.
const LARGE: usize = 64;

/// One object in the lazy-free queue.
#[derive(Debug)]
struct Job {
    object: Object,
    /// The amount that remains to be freed.
    amount: Amount,
}

#[derive(Debug)]
enum Object {
    /// A table of keys, whose values may themselves be large.
    Keys(Table),
    Value(Box<dyn LazyFree>),
}

impl Job {
    /// Frees about `budget` keys or elements. Returns the unused budget, which is nonzero only if
    /// the job is complete.
    ///
    /// When freeing a table of keys, any large value is moved to `large`, so that the caller can
    /// free it incrementally.
    fn free_some(&mut self, budget: usize, counters: &Counters, large: &mut Vec<Value>) -> usize {
        let mut freed = Amount::default();
        let left = match &mut self.object {
            Object::Keys(table) => table.free_some(budget, |mut entry| {
                freed.objects += 1;
                freed.bytes += entry.memory() as u64;
                large.extend(take_large(&mut entry));
                1
            }),
            Object::Value(value) => {
                let before = value.free_cost().max(1) as u64;
                let left = value.free_some(budget);
                freed.bytes = self.amount.bytes / before * (budget - left) as u64;
                left
            }
        };
        let freed = if left > 0 {
            self.amount
        } else {
            freed.min(self.amount)
        };
        self.amount.objects -= freed.objects;
        self.amount.bytes -= freed.bytes;
        counters.record_freed(freed);
        left
    }
}

fn take_large(entry: &mut Entry) -> Option<Value> {
    let value = entry.take_boxed().filter(|value| value.is_large())?;
    Some(*value)
}

#[derive(Clone, Copy, Debug, Default)]
struct Amount {
    objects: u64,
    bytes: u64,
}

impl Amount {
    fn min(self, other: Self) -> Self {
        Self {
            objects: self.objects.min(other.objects),
            bytes: self.bytes.min(other.bytes),
        }
    }
}

/// The numbers of pending and freed objects. Queues created by [`LazyFreeQueue::take`] share them
/// with the original queue.
#[derive(Debug, Default)]
struct Counters {
    objects: AtomicU64,
    bytes: AtomicU64,
    freed_objects: AtomicU64,
}

// Relaxed ordering suffices, because the counters are only reported and compared with limits. They
// do not synchronize other memory.
const ORDER: Ordering = Ordering::Relaxed;

impl Counters {
    fn add_pending(&self, amount: Amount) {
        self.objects.fetch_add(amount.objects, ORDER);
        self.bytes.fetch_add(amount.bytes, ORDER);
    }

    fn remove_pending(&self, amount: Amount) {
        self.objects.fetch_sub(amount.objects, ORDER);
        self.bytes.fetch_sub(amount.bytes, ORDER);
    }

    /// Records that objects were freed. Subtracts them from the pending object and byte counts, and
    /// adds them to the count of freed objects.
    fn record_freed(&self, freed: Amount) {
        self.remove_pending(freed);
        self.freed_objects.fetch_add(freed.objects, ORDER);
    }
}

/// Frees the hash table of a large hash or set. One unit of the budget frees one element.
impl LazyFree for Table {
    fn free_some(&mut self, budget: usize) -> usize {
        Self::free_some(self, budget, |entry| {
            drop(entry);
            1
        })
    }

    fn free_cost(&self) -> usize {
        self.len()
    }
}

/// Frees the old hash table allocations that remain after defragmentation. One unit of the budget
/// frees one allocation.
impl LazyFree for Vec<Cells> {
    fn free_some(&mut self, budget: usize) -> usize {
        let freed = budget.min(self.len());
        self.truncate(self.len() - freed);
        budget - freed
    }

    fn free_cost(&self) -> usize {
        self.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encodings::list::{End, Limits, List};
    use crate::entry::Payload;
    use crate::hashing::KeyHasher;
    use crate::options::Options;

    fn table(keys: usize) -> Table {
        let hasher = KeyHasher::new(1);
        let mut table = Table::default();
        for n in 0..keys {
            let key = n.to_string();
            let entry = Entry::new(key.as_bytes(), Payload::Int(1), None);
            table.insert(hasher.hash(key.as_bytes()), entry, &hasher);
        }
        table
    }

    fn long_list() -> Value {
        let (mut list, limits) = (List::default(), Limits::of(&Options::default()));
        for _ in 0..2000 {
            list.push(End::Right, &[b'x'; 1000], &limits);
        }
        Value::List(list)
    }

    #[test]
    fn long_list_is_freed_incrementally() {
        let mut lazy_free_queue = LazyFreeQueue::default();
        lazy_free_queue.lazy_free_value(long_list());
        let mut calls = 1;
        while lazy_free_queue.free_some(10) {
            calls += 1;
        }
        assert!((20..=40).contains(&calls), "{calls}");
        assert!(lazy_free_queue.is_empty());
        assert_eq!(lazy_free_queue.pending_bytes(), 0);
    }

    #[test]
    fn pending_counters_decrease_to_zero_while_freeing() {
        let mut lazy_free_queue = LazyFreeQueue::default();
        lazy_free_queue.lazy_free_table(table(1000));
        lazy_free_queue.lazy_free_value(long_list());
        assert_eq!(lazy_free_queue.pending_objects(), 1001);
        let mut before = lazy_free_queue.pending_bytes();
        assert!(before > 2_000_000);
        while lazy_free_queue.free_some(100) {
            assert!(lazy_free_queue.pending_bytes() < before);
            before = lazy_free_queue.pending_bytes();
        }
        assert_eq!(
            (
                lazy_free_queue.pending_objects(),
                lazy_free_queue.pending_bytes()
            ),
            (0, 0)
        );
        assert_eq!(lazy_free_queue.freed_objects(), 1001);
    }

    #[test]
    fn large_value_in_table_is_freed_incrementally() {
        let hasher = KeyHasher::new(1);
        let mut keys = table(10);
        let entry = Entry::new(b"list", Payload::Boxed(Box::new(long_list())), None);
        keys.insert(hasher.hash(b"list"), entry, &hasher);
        let mut lazy_free_queue = LazyFreeQueue::default();
        lazy_free_queue.lazy_free_table(keys);
        assert!(lazy_free_queue.free_some(11), "the list is not freed yet");
        assert_eq!(lazy_free_queue.pending_objects(), 1);
        while lazy_free_queue.free_some(10) {}
        assert_eq!(lazy_free_queue.pending_bytes(), 0);
    }

    /// Taking them from the queue does not change the count.
    #[test]
    fn lazily_freed_objects_count_as_pending_until_they_are_actually_dropped() {
        let mut lazy_free_queue = LazyFreeQueue::default();
        lazy_free_queue.lazy_free_table(table(300));
        let taken = lazy_free_queue.take();
        assert!(lazy_free_queue.is_empty());
        assert_eq!(lazy_free_queue.pending_objects(), 300);
        let mut other = LazyFreeQueue::default();
        other.lazy_free_table(table(5));
        lazy_free_queue.adopt(other);
        assert_eq!(lazy_free_queue.pending_objects(), 305);
        drop(taken);
        assert_eq!(lazy_free_queue.pending_objects(), 5);
        assert_eq!(lazy_free_queue.freed_objects(), 300);
    }
}
