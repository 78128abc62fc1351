//! Fuzzes the readers of a continuous archive with arbitrary objects, and the writer with values.
//!
//! A listing, a restore and a promotion must end. A restore must change nothing before its plan,
//! and must then write no more keys than it has planned.
//!
//! The input is a series of objects, each starting with its magic. The target appends the correct
//! checksums, so that a mutation reaches the content.
//!
//! An input that starts with `W` has a piece length, a memory limit and `DUMP` payloads instead, each
//! after its length and without its footer. The writer must produce the same data as `RESTORE`, or
//! report a lack of memory.
//!
//! An input that starts with `F` is a [script](standby) for an archiver and a follower.

#![no_main]

#[path = "../../shared/fake_stacks.rs"]
mod fake_stacks;
#[path = "../../../../node/tools/archive/tests/archive/support.rs"]
#[allow(dead_code, reason = "the target uses only some of the helpers")]
mod rig;
#[path = "../../shared/script.rs"]
mod script;
mod standby;

use std::time::Duration;

use libfuzzer_sys::fuzz_target;
use shoal_archive::shoal_capture::shoal_rdb::{Crc64, VERSION_MAX, dump};
use shoal_archive::writer::{Entry, Outcome, WriteConfig};
use shoal_archive::{Error, Event, MemoryStore, RestoreConfig, StandbyConfig, Task};
use shoal_sim::{ArchiveProcess, HostId, Options, World};

const MAGIC: &[u8] = b"SHOALARC";
const HOST: HostId = HostId(0);

fn store_of(data: &[u8]) -> MemoryStore {
    let starts = (0..data.len()).filter(|at| data[*at..].starts_with(MAGIC));
    let mut store = MemoryStore::default();
    for pair in Vec::from_iter(starts.chain([data.len()])).windows(2) {
        let body = &data[pair[0]..pair[1]];
        if let [_version, len, rest @ ..] = &body[MAGIC.len()..]
            && let Some(name) = rest.get(..usize::from(*len))
        {
            let object = [body, &Crc64::of(body).to_le_bytes()].concat();
            store
                .objects
                .insert(String::from_utf8_lossy(name).into(), object.into());
        }
    }
    store
}

fn run(task: Task, world: &mut World, store: &mut MemoryStore) -> ArchiveProcess {
    let mut process = ArchiveProcess::new(task, 0);
    while process.result.is_none() {
        assert!(
            world.elapsed() < Duration::from_secs(300),
            "a task does not end"
        );
        world.run_for(Duration::from_millis(100)).unwrap();
        process.step(world, store);
    }
    process
}

fn write(world: &mut World, piece_len: u8, limit: u8, mut input: &[u8]) {
    world
        .run_until(Duration::from_secs(10), World::is_healthy)
        .unwrap();
    // Import mode keeps expired fields.
    world.command(HOST, &["CONFIG", "SET", "import-mode", "yes"]);
    let (client, mut entries) = (world.connect(HOST).unwrap(), Vec::new());
    while let [len, rest @ ..] = input
        && let Some((body, rest)) = rest.split_at_checked(usize::from(*len))
    {
        let (key, payload) = (
            entries.len().to_string(),
            dump::append_footer(body.into(), VERSION_MAX),
        );
        if world.request(client, &[b"RESTORE", key.as_bytes(), b"0", &payload]) == b"+OK\r\n" {
            entries.push(Entry {
                database: 0,
                key: key.into(),
                payload: payload.into(),
                expires: None,
            });
        }
        input = rest;
    }
    let expected = world.digest_of(HOST);
    world.command(HOST, &["FLUSHALL"]);
    let bytes = (u32::from(limit) << 13).to_string();
    world.command(HOST, &["CONFIG", "SET", "maxmemory", &bytes]);

    let mut config = WriteConfig::new(ArchiveProcess::address(HOST));
    config.piece_len = usize::from(piece_len) + 1;
    let task = Task::write(config, 0, async move |mut writer| {
        for outcome in writer.put(&entries, false).await? {
            assert_eq!(outcome, Outcome::Written);
        }
        writer.confirm().await
    });
    match run(task, world, &mut MemoryStore::default())
        .result
        .unwrap()
    {
        Ok(()) => assert_eq!(world.digest_of(HOST), expected),
        Err(error) => assert!(limit > 0 && matches!(error, Error::Full(..)), "{error}"),
    }
}

fuzz_target!(|data: &[u8]| {
    if let [b'F', script @ ..] = data {
        return standby::run(script);
    }
    let conf = "save \"\"\ncluster-databases 3\n".into();
    let options = Options {
        nodes: 1,
        conf,
        ..Options::default()
    };
    let (world, store) = (
        &mut World::preconfigured(0, options, 1).unwrap(),
        &mut store_of(data),
    );
    if let [b'W', piece_len, limit, payloads @ ..] = data {
        return write(world, *piece_len, *limit, payloads);
    }
    let Some(Event::Listing(listing)) = run(Task::list(), world, store).events.pop() else {
        return;
    };
    let node = ArchiveProcess::address(HOST);
    let mut config = RestoreConfig::new(node.clone());
    config.until = listing.flushes.first().map(|it| it.time);
    config.piece_len = 16 << (data.len() % 8);
    let events = run(Task::restore(config, 1), world, store).events;
    let planned = events.iter().find_map(|event| match event {
        Event::Plan(plan) => Some(plan.keys),
        _ => None,
    });
    let keys = world.data(HOST).unwrap().keyspace().total_keys();
    assert!(keys as u64 <= planned.unwrap_or(0));

    world.command(HOST, &["FLUSHALL"]);
    world.command(HOST, &["CONFIG", "SET", "standby", "yes"]);
    run(Task::promote(StandbyConfig::new(node), 2), world, store);
});
