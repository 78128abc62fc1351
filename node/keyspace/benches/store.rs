//! Benchmarks a `Store` as a cache: the cost of a memory limit, of eviction and of events.

use criterion::{Criterion, criterion_group, criterion_main};
use shoal_keyspace::{EvictionPolicy, Store};

mod server;

use server::{NOW, million, scattered};

fn cache(criterion: &mut Criterion) {
    let keys: Vec<String> = (0..million() / 10).map(|n| format!("key:{n}")).collect();
    // A key takes about 50 bytes, so this limit makes most writes evict a key.
    let small = Some(keys.len() * 10);
    let mut group = criterion.benchmark_group("store");
    for (name, limit, policy, events) in [
        ("unlimited", None, EvictionPolicy::NoEviction, None),
        (
            "within_limit",
            Some(usize::MAX),
            EvictionPolicy::AllKeysLru,
            None,
        ),
        ("evicting_lru", small, EvictionPolicy::AllKeysLru, None),
        ("evicting_lfu", small, EvictionPolicy::AllKeysLfu, None),
        ("events", None, EvictionPolicy::NoEviction, Some(4096)),
    ] {
        let mut store = Store::new(1);
        store.set_memory_limit(NOW, limit, policy);
        store.set_event_limit(events);
        let mut calls = 0;
        let mut set = || {
            calls += 1;
            let key = &keys[scattered(calls, keys.len())];
            let reply = store.call(NOW, &["SET", key, "a 16-byte string"]);
            (reply, store.poll_event())
        };
        for _ in 0..keys.len() {
            assert!(set().0.is_ok());
        }
        group.bench_function(format!("set/{name}"), |bencher| bencher.iter(&mut set));
    }
    group.finish();
}

criterion_group!(benches, cache);
criterion_main!(benches);
