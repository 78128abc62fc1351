//! The import between two standalone servers.

use std::rc::Rc;
use std::time::Duration;

use shoal_archive::import::{Answer, ImportConfig, Input, MemoryStorage, Start};
use shoal_archive::{MemoryStore, Task};
use shoal_sim::{ArchiveProcess, HostId, World};

use crate::support::start;

const TARGET: HostId = HostId(0);
const SOURCE: HostId = HostId(1);
const TICK: Duration = Duration::from_millis(10);

fn import(storage: &Rc<MemoryStorage>, replace: bool) -> ArchiveProcess {
    let mut config = ImportConfig::new(ArchiveProcess::address(TARGET));
    config.replace = replace;
    config.keep = !replace;
    let input = Input::Node(ArchiveProcess::address(SOURCE));
    let seed = replace.into();
    let mut task = Task::import(config, seed);
    task.answer(Answer::Source(Start::new(input, storage.clone())));
    ArchiveProcess::new(task, seed)
}

fn target_keys(world: &World) -> usize {
    world.data(TARGET).unwrap().keyspace().total_keys()
}

#[test]
fn import_killed_before_the_reply_to_a_write_later_removes_that_key() {
    let mut world = start(2, 0, "");
    let mut store = MemoryStore::default();
    let storage = Rc::new(MemoryStorage::default());
    world.command(SOURCE, &["MSET", "deleted", "1", "stays", "1", "own", "1"]);
    world.command(TARGET, &["SET", "own", "target"]);

    let mut first = import(&storage, false);
    while target_keys(&world) == 1 {
        assert_eq!(first.result, None);
        // No reply arrives once the target has executed a write.
        first.step_until_applied(&mut world, &mut store, &mut |world, _, _| {
            target_keys(world) == 1
        });
        world.run_for(TICK).unwrap();
    }
    first.kill(&mut world, &mut store);
    assert_eq!(target_keys(&world), 3);

    world.command(SOURCE, &["DEL", "deleted", "own"]);
    let mut second = import(&storage, true);
    while second.result.is_none() {
        second.step(&mut world, &mut store);
        world.run_for(TICK).unwrap();
    }
    assert_eq!(second.result, Some(Ok(())));
    for (key, exists) in [
        ("deleted", b":0\r\n"),
        ("stays", b":1\r\n"),
        ("own", b":1\r\n"),
    ] {
        assert_eq!(
            world.command(TARGET, &["EXISTS", key]).unwrap(),
            exists,
            "{key}"
        );
    }
}
