//! Compares the memory estimate of a store with the bytes that it has allocated.

use core::cell::Cell;
use std::alloc::{GlobalAlloc, Layout, System};

use shoal_keyspace::{EvictionPolicy, Store};

use crate::store::{NOW, add_large_set, call};

/// The bytes of the buffers that the estimate omits.
const BUFFERS: usize = 4096;

/// Counts the bytes of each thread separately, so that tests can run in parallel.
struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

thread_local! {
    static USED: Cell<isize> = const { Cell::new(0) };
    static PEAK: Cell<isize> = const { Cell::new(0) };
}

fn count(freed: usize, allocated: usize) {
    USED.set(USED.get() - freed as isize + allocated as isize);
    PEAK.set(PEAK.get().max(USED.get()));
}

// SAFETY: every call is forwarded unchanged to the system allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(0, layout.size());
        // SAFETY: the caller upholds the contract of `alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        count(layout.size(), 0);
        // SAFETY: the caller upholds the contract of `dealloc`.
        unsafe { System.dealloc(block, layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(layout.size(), size);
        // SAFETY: the caller upholds the contract of `realloc`.
        unsafe { System.realloc(block, layout, size) }
    }
}

/// Returns the estimate of `store`, and the bytes that dropping it frees.
fn measure(store: Store) -> (usize, usize) {
    let (estimate, before) = (store.memory_used(), USED.get());
    drop(store);
    (estimate, (before - USED.get()) as usize)
}

/// Runs each of `phases` for many numbers `#`, and asserts that the estimate is within `percent` of
/// the allocated bytes. The commands of a phase are separated by `;`, `%` is one of a few numbers,
/// and `~` is a long string.
fn assert_estimate(percent: usize, phases: &[&str]) {
    let mut store = Store::new(1);
    for phase in phases {
        let phase = phase.replace('~', &"x".repeat(100));
        let repeats = if phase.contains('#') { 2000 } else { 1 };
        for n in 1..=repeats {
            let lines = phase.replace('#', &n.to_string());
            for line in lines.replace('%', &(n % 200).to_string()).split(';') {
                call(&mut store, NOW, line).unwrap();
            }
        }
    }
    let (estimate, allocated) = measure(store);
    assert!(allocated > 10 * BUFFERS, "{phases:?}: only {allocated}");
    assert!(
        estimate.abs_diff(allocated) <= allocated * percent / 100 + BUFFERS,
        "{phases:?}: the estimate is {estimate}, but {allocated} bytes are allocated"
    );
}

#[test]
fn estimate_of_small_values_is_within_1_percent() {
    assert_estimate(1, &["SET k# # EX 10;SET l# ~"]);
    assert_estimate(1, &["HSET h% f# v#;RPUSH l% e#"]);
    assert_estimate(1, &["SADD s% m#;SADD i% #;ZADD z% # m#"]);
}

#[test]
fn estimate_of_large_values_and_their_copies_is_within_1_percent() {
    for write in [
        "APPEND k ~#",
        "HSET k f# ~",
        "HSETEX k EX 10 FIELDS 1 f# ~",
        "RPUSH k ~#",
        "SADD k ~#",
        "ZADD k # ~#",
    ] {
        assert_estimate(1, &[write, "COPY k copy"]);
    }
}

#[test]
fn estimate_after_deletions_is_within_1_percent() {
    assert_estimate(1, &["SET k# ~;SET l# v", "DEL k#"]);
    assert_estimate(1, &["ZADD k # ~# # m#", "ZREM k ~#"]);
    assert_estimate(1, &["RPUSH k ~#", "LTRIM k 500 1500"]);
    // The deleted set waits to be freed.
    assert_estimate(1, &["SADD k ~#", "UNLINK k"]);
}

#[test]
fn estimate_of_streams_is_within_25_percent() {
    assert_estimate(25, &["XADD k * f ~#", "COPY k copy"]);
    assert_estimate(25, &["XADD k# * f v"]);
    assert_estimate(25, &["XADD k IDMP p% i# * f v"]);
    assert_estimate(25, &["XADD k# IDMP p i * f v"]);
    let read = "XADD k * f #;XREADGROUP GROUP g c% STREAMS k >";
    assert_estimate(25, &["XGROUP CREATE k g 0 MKSTREAM", read]);
    let read = "XADD k# * f v;XGROUP CREATE k# g 0;XREADGROUP GROUP g c STREAMS k# >";
    assert_estimate(25, &[read]);
    assert_estimate(25, &[read, "XTRIM k# MAXLEN 0;XAUTOCLAIM k# g c 0 0"]);
}

#[test]
fn allocated_bytes_of_evicting_store_stay_within_limit() {
    const LIMIT: usize = 1 << 20;
    let mut store = Store::new(1);
    store.set_memory_limit(NOW, Some(LIMIT), EvictionPolicy::AllKeysLru);
    add_large_set(&mut store, "set");
    for n in 0..2000 {
        call(&mut store, NOW, &format!("SETRANGE k{n} 1000 v")).unwrap();
    }
    let (_, allocated) = measure(store);
    assert!(
        (LIMIT / 2..LIMIT + BUFFERS).contains(&allocated),
        "{allocated}"
    );
}

#[test]
fn load_of_large_file_evicts_before_it_has_allocated_all_keys() {
    let mut source = Store::new(1);
    let value = "x".repeat(2000);
    for n in 0..2000 {
        source.call(NOW, &["SET", &n.to_string(), &value]).unwrap();
    }
    let (rdb, mut store) = (source.to_rdb(NOW), Store::new(1));
    store.set_memory_limit(NOW, Some(100_000), EvictionPolicy::AllKeysLru);
    let before = USED.get();
    PEAK.set(before);
    store.load_rdb(NOW, &rdb).unwrap();
    let growth = (PEAK.get() - before) as usize;
    assert!(growth < source.memory_used() / 8, "{growth}");
}
