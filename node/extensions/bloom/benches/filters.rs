//! Benchmarks of adding and checking items, in a filter of one sub-filter and of ten.

use std::hint::black_box;

use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};
use shoal_bloom::BLOOM;
use shoal_keyspace::extension::Extensions;
use shoal_keyspace::{KeyspaceConfig, Store, UnixMillis};

const NOW: UnixMillis = UnixMillis(0);
const ITEMS: u64 = 10_000;

fn reserved(capacity: &str) -> Store {
    let extensions = Extensions::new([&BLOOM]).expect("the names are unique");
    let mut store =
        Store::with_config(KeyspaceConfig::standalone(1).with_extensions(extensions), 1);
    let reply = store.call(NOW, &["BF.RESERVE", "k", "0.01", capacity]);
    reply.expect("the parameters are valid");
    store
}

fn batch(command: &str, prefix: &str) -> Vec<String> {
    let items = (0..ITEMS).map(|n| format!("{prefix}:{n}"));
    [command.into(), "k".into()]
        .into_iter()
        .chain(items)
        .collect()
}

fn filters(criterion: &mut Criterion) {
    let add = batch("BF.MADD", "user");
    for (name, capacity) in [("one sub-filter", "10000"), ("ten sub-filters", "10")] {
        let mut group = criterion.benchmark_group(name);
        group.throughput(Throughput::Elements(ITEMS));
        group.bench_function("add", |bencher| {
            let run = |store: &mut Store| store.call(NOW, &add);
            bencher.iter_batched_ref(|| reserved(capacity), run, BatchSize::SmallInput);
        });
        let mut store = reserved(capacity);
        store.call(NOW, &add).expect("the filter exists");
        for (name, prefix) in [("check present", "user"), ("check absent", "other")] {
            let check = batch("BF.MEXISTS", prefix);
            group.bench_function(name, |it| it.iter(|| store.call(NOW, black_box(&check))));
        }
        group.finish();
    }
}

criterion_group!(benches, filters);
criterion_main!(benches);
