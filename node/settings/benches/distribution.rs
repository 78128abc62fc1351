//! The CPU cost of one edit on all nodes of a modeled cluster, and of the largest document.

#[path = "../tests/distribution/world.rs"]
mod world;

use std::hint::black_box;

use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};
use shoal_settings::distribution::{Edition, Electorate, Store};
use world::{Action, Edit, World};

fn edit(criterion: &mut Criterion) {
    for nodes in [3, 24] {
        let settled = World::settled(nodes);
        let edit = |mut world: World| {
            world.apply(&Action::Begin(0, Edit::Add('a')));
            while world.node(0).edit.is_some() {
                // Retries come last, as in a real cluster.
                let steps = world.steps().into_iter();
                let step = steps.min_by_key(|it| matches!(it, Action::Retry(_)));
                world.apply(&step.expect("an edit has a next step"));
            }
            world
        };
        criterion.bench_function(&format!("edit/{nodes} nodes"), |bencher| {
            bencher.iter_batched(|| settled.clone(), edit, BatchSize::SmallInput);
        });
    }
}

fn file(criterion: &mut Criterion) {
    let mut world = World::new(3, Electorate::Undecided);
    for index in 0..3 {
        world.change(index, |node| {
            node.users.1 = vec![0; Edition::MAX_LEN].into()
        });
    }
    world.commit(|it| it.electorate = Electorate::Members);
    world.run();
    let store = &world.node(0).disk;
    let bytes = store.encode();
    assert!(bytes.len() > Edition::MAX_LEN);
    let mut group = criterion.benchmark_group("file");
    group.throughput(Throughput::Bytes(bytes.len() as u64));
    group.bench_function("encode", |it| it.iter(|| black_box(store).encode()));
    group.bench_function("decode", |it| it.iter(|| Store::decode(black_box(&bytes))));
}

criterion_group!(benches, edit, file);
criterion_main!(benches);
