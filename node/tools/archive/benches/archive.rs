//! The cost per write of archiving, restoring and following, and that of the writer per key and per
//! element of a large set. All but the first include the work of a simulated target.

#![allow(missing_docs, clippy::unwrap_used, reason = "a benchmark")]

use std::cell::RefCell;
use std::time::Duration;

use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};
use shoal_archive::shoal_capture::shoal_rdb::{VERSION_MAX, Value, dump};
use shoal_archive::writer::{Entry, WriteConfig};
use shoal_archive::{ArchiveConfig, Bytes, MemoryStore, RestoreConfig, StandbyConfig, Task};
use shoal_sim::{ArchiveProcess, HostId, Options, World};

const HOST: HostId = HostId(0);
const WRITES: u64 = 50_000;
const TICK: Duration = Duration::from_millis(100);

fn cluster(conf: &str) -> World {
    let options = Options {
        nodes: 1,
        conf: format!("save \"\"\n{conf}"),
        ..Options::default()
    };
    let mut world = World::preconfigured(1, options, 1).unwrap();
    world.run_until(TICK * 100, World::is_healthy).unwrap();
    world
}

fn write(world: &mut World) {
    let client = world.connect(HOST).unwrap();
    for number in 0..WRITES {
        let value = format!("{:x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15)).repeat(4);
        world.request(client, &["SET", &format!("key:{number}"), &value]);
    }
    world.disconnect(client);
}

/// Runs a process for longer than the interval between two commits.
fn run(process: &mut ArchiveProcess, world: &mut World, store: &mut MemoryStore) {
    for _ in 0..30 {
        process.step(world, store);
        world.run_for(TICK).unwrap();
    }
    assert!(!matches!(process.result, Some(Err(_))) && process.events.drain(..).count() > 0);
}

fn archive(criterion: &mut Criterion) {
    let (mut source, mut store, node) = (
        cluster(""),
        MemoryStore::default(),
        ArchiveProcess::address(HOST),
    );
    let mut archiver = ArchiveProcess::new(Task::archive(ArchiveConfig::new(node.clone()), 1), 1);
    run(&mut archiver, &mut source, &mut store);
    write(&mut source);
    run(&mut archiver, &mut source, &mut store);

    let (mut group, source) = (criterion.benchmark_group("archive"), RefCell::new(source));
    group
        .throughput(Throughput::Elements(WRITES))
        .sample_size(10);
    group.bench_function("write", |bencher| {
        let archive = |()| {
            run(
                &mut archiver,
                &mut source.borrow_mut(),
                &mut MemoryStore::default(),
            )
        };
        bencher.iter_batched(
            || write(&mut source.borrow_mut()),
            archive,
            BatchSize::PerIteration,
        );
    });
    let mut read = |name, conf, task: &dyn Fn() -> Task| {
        group.bench_function(name, |bencher| {
            let apply =
                |target: &mut World| run(&mut ArchiveProcess::new(task(), 2), target, &mut store);
            bencher.iter_batched_ref(|| cluster(conf), apply, BatchSize::PerIteration);
        });
    };
    read("restore", "", &|| {
        Task::restore(RestoreConfig::new(node.clone()), 2)
    });
    read("follow", "standby yes", &|| {
        Task::follow(StandbyConfig::new(node.clone()), 2)
    });
    group.finish();
}

fn writer(criterion: &mut Criterion) {
    let entry = |key: String, value: Value| Entry {
        database: 0,
        key: key.into(),
        payload: dump::write(VERSION_MAX, false, |it| it.value(&value)).into(),
        expires: None,
    };
    let text = |number| Bytes::from(format!("{number:x<64}"));
    let keys = (0..WRITES).map(|it| entry(format!("key:{it}"), Value::String(text(it))));
    let set = entry("set".into(), Value::Set((0..WRITES).map(text).collect()));

    let mut group = criterion.benchmark_group("writer");
    group
        .throughput(Throughput::Elements(WRITES))
        .sample_size(10);
    for (name, entries) in [("keys", keys.collect()), ("pieces", vec![set])] {
        let copy = |target: &mut World| {
            let (config, entries) = (
                WriteConfig::new(ArchiveProcess::address(HOST)),
                entries.clone(),
            );
            let task = Task::write(config, 1, async move |mut writer| {
                for batch in entries.chunks(1000) {
                    writer.put(batch, false).await?;
                }
                writer.confirm().await
            });
            let mut process = ArchiveProcess::new(task, 1);
            while process.result.is_none() {
                process.step(target, &mut MemoryStore::default());
                target.run_for(TICK).unwrap();
            }
            assert_eq!(process.result, Some(Ok(())));
        };
        group.bench_function(name, |bencher| {
            bencher.iter_batched_ref(|| cluster(""), copy, BatchSize::PerIteration);
        });
    }
    group.finish();
}

criterion_group!(benches, archive, writer);
criterion_main!(benches);
