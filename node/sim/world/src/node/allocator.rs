//! A model of the allocator, which gives a node resident memory beyond its own account.
//!
//! A part of all freed bytes becomes *fragmentation*, which only new allocations and
//! defragmentation reduce. The rest becomes free pages, which stay resident until they are reused,
//! decay or are released.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use shoal_core::shoal_keyspace::{Allocation, DefragHint, Keyspace};
use shoal_core::{MemoryGauge, MemoryStats};

/// The share of a small budget that the program and its threads take.
const PROGRAM_PERCENT: u64 = 20;
/// The most fragmentation in bytes that one key can cause.
const PINNED_PER_KEY: u64 = 32 * 1024;

/// A handle to the allocator of one process.
#[derive(Clone)]
pub(crate) struct Allocator(Arc<Mutex<Heap>>);

/// Sizes in bytes.
#[derive(Default)]
struct Heap {
    program: u64,
    keys: u64,
    buffers: u64,
    fragmentation: u64,
    free_pages: u64,
    /// The share of the freed bytes that becomes fragmentation.
    percent: u64,
}

impl Allocator {
    pub(super) fn new(budget: u64, seed: u64) -> Self {
        Self(Arc::new(Mutex::new(Heap {
            program: budget * PROGRAM_PERCENT / 100,
            percent: seed % 80,
            ..Heap::default()
        })))
    }

    /// Follows a change in the size of the keyspace.
    pub(super) fn follow(&self, keyspace: &Keyspace) {
        let (heap, bytes) = (&mut *self.heap(), keyspace.memory_used() as u64);
        let (freed, taken) = (
            heap.keys.saturating_sub(bytes),
            bytes.saturating_sub(heap.keys),
        );
        let scattered = freed * heap.percent / 100;
        // Only some of the new values fit into the gaps.
        let refilled = heap.fragmentation.min(taken / 2);
        heap.fragmentation = heap.fragmentation + scattered - refilled;
        heap.free_pages = (heap.free_pages + freed - scattered).saturating_sub(taken - refilled);
        heap.keys = bytes;
        // Only a live key keeps a page from becoming free.
        let unpinned = heap
            .fragmentation
            .saturating_sub(keyspace.total_keys() as u64 * PINNED_PER_KEY);
        heap.fragmentation -= unpinned;
        heap.free_pages += unpinned;
    }

    /// Takes a periodic sample, given the node's account of its buffers.
    pub(crate) fn sample(&self, buffers: u64) -> MemoryStats {
        let heap = &mut *self.heap();
        heap.buffers = buffers;
        heap.free_pages -= heap.free_pages / 16;
        heap.stats()
    }

    fn heap(&self) -> MutexGuard<'_, Heap> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Heap {
    const fn stats(&self) -> MemoryStats {
        let active = self.keys + self.fragmentation;
        MemoryStats {
            rss: self.program + self.buffers + active + self.free_pages,
            // With buffers that have shrunk since the sample, this would raise `used_memory`.
            allocated: self.keys,
            active,
            resident: active + self.free_pages,
        }
    }
}

impl MemoryGauge for Allocator {
    fn resident(&mut self) -> u64 {
        self.heap().stats().rss
    }

    fn release(&mut self) -> MemoryStats {
        let mut heap = self.heap();
        heap.free_pages = 0;
        heap.stats()
    }
}

impl DefragHint for Allocator {
    fn should_move(&mut self, allocation: Allocation<'_>) -> bool {
        let mut heap = self.heap();
        let gain = heap.fragmentation.min(allocation.size() as u64);
        heap.fragmentation -= gain;
        heap.free_pages += gain;
        gain > 0
    }
}
