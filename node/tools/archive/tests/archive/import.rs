//! The import between two servers.

use std::ops::ControlFlow;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use shoal_archive::import::{
    Answer, FollowConfig, ImportConfig, ImportEvent, Input, MemoryStorage, Start, Storage,
};
use shoal_archive::writer::WriteConfig;
use shoal_archive::{Action, Event, Instant, MemoryStore, Now, Task};
use shoal_sim::{ArchiveProcess, HostId, World};

use crate::support::start;

const TARGET: HostId = HostId(0);
const SOURCE: HostId = HostId(1);
const TICK: Duration = Duration::from_millis(10);

fn import(storage: &Rc<MemoryStorage>, replace: bool) -> ArchiveProcess {
    let mut config = ImportConfig::new(ArchiveProcess::address(TARGET));
    config.replace = replace;
    config.keep = !replace;
    spawn(config, storage, replace.into())
}

/// Returns an import with `--follow`.
fn follow() -> ArchiveProcess {
    follow_with(FollowConfig::default())
}

fn follow_with(mut follow: FollowConfig) -> ArchiveProcess {
    follow.quiet_period = Duration::from_millis(200);
    let mut config = ImportConfig::new(ArchiveProcess::address(TARGET));
    config.follow = Some(follow);
    spawn(config, &Rc::default(), 0)
}

/// Starts nodes that do not know each other, each with a range of slots.
fn clusters(owners: &[(HostId, &str, &str)]) -> World {
    let conf = "cluster-enabled yes\nrepl-diskless-sync-delay 0\n";
    let mut world = start(owners.len() as u32, 0, conf);
    world.allow_epoch_conflicts();
    for (host, first, last) in owners {
        world.command(*host, &["CLUSTER", "ADDSLOTSRANGE", first, last]);
    }
    world.run_for(Duration::from_secs(4)).unwrap();
    world
}

fn two_clusters() -> World {
    clusters(&[(TARGET, "0", "16383"), (SOURCE, "0", "16383")])
}

fn run(process: &mut ArchiveProcess, world: &mut World, ticks: u32) {
    for _ in 0..ticks {
        process.step(world, &mut MemoryStore::default());
        world.run_for(TICK).unwrap();
    }
}

fn spawn(config: ImportConfig, storage: &Rc<MemoryStorage>, seed: u64) -> ArchiveProcess {
    let input = Input::Node(ArchiveProcess::address(SOURCE));
    let mut task = Task::import(config, seed);
    task.answer(Answer::Source(Start::new(input, storage.clone())));
    ArchiveProcess::new(task, seed)
}

/// Runs an import, which must succeed.
fn finish(mut process: ArchiveProcess, world: &mut World) {
    run(&mut process, world, 1000);
    assert_eq!(process.result, Some(Ok(())));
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
    finish(import(&storage, true), &mut world);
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

#[test]
fn deletion_that_the_target_loses_during_the_comparison_is_repeated() {
    let mut world = start(2, 0, "");
    let mut store = MemoryStore::default();
    let storage = Rc::new(MemoryStorage::default());
    world.command(SOURCE, &["MSET", "deleted", "1", "stays", "1"]);
    finish(import(&storage, false), &mut world);
    world.command(TARGET, &["SAVE"]);
    world.command(SOURCE, &["DEL", "deleted"]);

    let mut second = import(&storage, true);
    let mut is_comparing = false;
    while !is_comparing {
        assert_eq!(second.result, None);
        // Only the comparison reads a TTL and a value from the target.
        second.step_until_applied(&mut world, &mut store, &mut |_, host, bytes| {
            is_comparing |= host == TARGET && bytes.starts_with(b":-1\r\n$");
            !is_comparing || host == SOURCE
        });
        world.run_for(TICK).unwrap();
    }
    assert_eq!(target_keys(&world), 1);
    world.lose_power(TARGET);
    world.restart(TARGET).unwrap();
    world.run_for(TICK).unwrap();
    assert_eq!(target_keys(&world), 2);

    finish(second, &mut world);
    assert_eq!(target_keys(&world), 1);
}

#[test]
fn key_that_a_client_creates_after_an_interrupted_removal_is_kept() {
    let mut world = start(2, 0, "");
    let mut store = MemoryStore::default();
    let storage = Rc::new(MemoryStorage::default());
    world.command(SOURCE, &["MSET", "reused", "copy", "stays", "1"]);
    finish(import(&storage, false), &mut world);
    world.command(SOURCE, &["DEL", "reused"]);

    let mut second = import(&storage, true);
    while target_keys(&world) == 2 {
        assert_eq!(second.result, None);
        second.step_until_applied(&mut world, &mut store, &mut |world, _, _| {
            target_keys(world) == 2
        });
        world.run_for(TICK).unwrap();
    }
    second.kill(&mut world, &mut store);

    world.command(TARGET, &["SET", "reused", "client"]);
    finish(import(&storage, true), &mut world);
    assert_eq!(target_keys(&world), 2);
}

/// Resumes an import at its comparison, which must succeed. `fault` follows the reads of that pass.
fn finish_despite(world: &mut World, fault: impl FnOnce(&mut World)) {
    let storage = Rc::new(MemoryStorage::default());
    storage.create("", b"same true\n1\nend\n").unwrap();
    // The pass waits at its attempt to write this key, which the target then keeps.
    world.command(SOURCE, &["SET", "{b}taken", "source"]);
    world.command(TARGET, &["SET", "{b}taken", "target"]);
    world.command(TARGET, &["CLIENT", "PAUSE", "60000", "WRITE"]);
    let mut process = import(&storage, false);
    run(&mut process, world, 20);
    world.command(TARGET, &["CLIENT", "UNPAUSE"]);
    world.run_for(TICK).unwrap();
    fault(world);
    finish(process, world);
}

#[test]
fn flush_after_which_clients_create_the_sampled_key_again_is_repaired() {
    let mut world = start(2, 0, "");
    for host in [SOURCE, TARGET] {
        world.command(host, &["SET", "{a}sampled", "1"]);
        world.command(host, &["SET", "{a}other", "1", "EX", "100000"]);
    }
    finish_despite(&mut world, |world| {
        world.command(TARGET, &["FLUSHALL"]);
        world.command(TARGET, &["SET", "{a}sampled", "1"]);
    });
    assert_eq!(target_keys(&world), 3);
}

#[test]
fn comparison_is_repeated_if_a_slot_has_left_and_returned() {
    const OTHER: HostId = HostId(2);
    let mut world = clusters(&[
        (TARGET, "0", "16383"),
        (SOURCE, "0", "8191"),
        (OTHER, "8192", "16383"),
    ]);
    let peer = ArchiveProcess::address(OTHER);
    let port = peer.port.to_string();
    world.command(SOURCE, &["CLUSTER", "MEET", &peer.host, &port]);
    world.run_for(Duration::from_secs(10)).unwrap();
    finish_despite(&mut world, |world| {
        // The new key stands for one that the scan has missed.
        world.command(SOURCE, &["SET", "{b}missed", "1"]);
        for (from, to) in [(SOURCE, OTHER), (OTHER, SOURCE)] {
            let id = world.id_of(to).unwrap();
            let migrate = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {id}");
            world.command(from, &Vec::from_iter(migrate.split(' ')));
            world.run_for(Duration::from_secs(1)).unwrap();
        }
    });
    assert_eq!(target_keys(&world), 2);
}

#[test]
fn writer_that_resumes_while_the_target_stalls_postpones_the_cut_over() {
    let mut world = two_clusters();
    // The second round of a cut-over with a pause would find the write too.
    let mut options = FollowConfig::default();
    options.keep_source_writable = true;
    let mut process = follow_with(options);
    // The stall begins between two polls of the target, so that it hits the cut-over.
    run(&mut process, &mut world, 350);
    world.command(TARGET, &["CLIENT", "PAUSE", "800", "ALL"]);
    process.task.answer(Answer::CutOver);
    run(&mut process, &mut world, 50);
    world.command(SOURCE, &["SET", "late", "1"]);
    finish(process, &mut world);
    assert_eq!(target_keys(&world), 1);
}

#[test]
fn write_at_any_moment_of_a_cut_over_is_copied_or_never_executed() {
    for steps in (0..60).step_by(4) {
        let mut world = two_clusters();
        let mut process = follow();
        run(&mut process, &mut world, 100);
        process.task.answer(Answer::CutOver);
        run(&mut process, &mut world, steps);
        world.command(SOURCE, &["SET", "late", "1"]);
        finish(process, &mut world);
        world.command(SOURCE, &["SET", "later", "1"]);
        let source_keys = world.data(SOURCE).unwrap().keyspace().total_keys();
        assert_eq!(target_keys(&world), source_keys, "after {steps} steps");
    }
}

#[test]
fn slots_that_an_emptied_shard_has_handed_over_unseen_keep_their_copy() {
    assert_unseen_handover_keeps_the_copy(false);
}

#[test]
fn slots_that_a_refilled_shard_has_handed_over_unseen_keep_their_copy() {
    assert_unseen_handover_keeps_the_copy(true);
}

fn assert_unseen_handover_keeps_the_copy(is_refilled: bool) {
    const EMPTIED: HostId = HostId(2);
    const INTACT: HostId = HostId(3);
    let mut world = clusters(&[
        (TARGET, "0", "16383"),
        (SOURCE, "0", "5460"),
        (INTACT, "5461", "10922"),
        (EMPTIED, "10923", "16383"),
    ]);
    for peer in [EMPTIED, INTACT].map(ArchiveProcess::address) {
        world.command(
            SOURCE,
            &["CLUSTER", "MEET", &peer.host, &peer.port.to_string()],
        );
    }
    world.run_for(Duration::from_secs(10)).unwrap();
    world.command(INTACT, &["MSET", "{c}1", "1", "{c}2", "2"]);
    if !is_refilled {
        // A start from an outdated file leaves no record, so only the missing key shows the loss.
        world.command(EMPTIED, &["SAVE"]);
    }
    world.command(EMPTIED, &["SET", "a", "1"]);
    let mut process = follow();
    run(&mut process, &mut world, 350);
    assert_eq!(target_keys(&world), 3);

    // The import does not run meanwhile.
    world.lose_power(EMPTIED);
    world.restart(EMPTIED).unwrap();
    world.run_for(Duration::from_secs(4)).unwrap();
    if is_refilled {
        world.command(EMPTIED, &["SET", "a", "2"]);
    }
    let id = world.id_of(SOURCE).unwrap();
    // The keys of the second shard must not hide the loss, although it is out of contact too.
    for (host, range) in [(EMPTIED, "10923 16383"), (INTACT, "5461 10922")] {
        let migrate = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {range} NODE {id}");
        world.command(host, &Vec::from_iter(migrate.split(' ')));
        world.run_for(Duration::from_secs(2)).unwrap();
    }
    // Only the new owner can show the loss now.
    world.lose_power(EMPTIED);

    run(&mut process, &mut world, 800);
    let error = process.result.unwrap().unwrap_err().to_string();
    let reason = match is_refilled {
        true => "has started without its data",
        false => "slots without their data",
    };
    assert!(error.contains(reason), "{error}");
    assert_eq!(target_keys(&world), 3);
}

#[test]
fn new_owner_of_slots_without_keys_does_not_hide_the_loss_of_other_slots() {
    const OTHER: HostId = HostId(2);
    const EMPTIED: HostId = HostId(3);
    for new_owners in [[SOURCE, OTHER], [OTHER, SOURCE]] {
        let mut world = clusters(&[
            (TARGET, "0", "16383"),
            (SOURCE, "0", "5460"),
            (OTHER, "5461", "10922"),
            (EMPTIED, "10923", "16383"),
        ]);
        for peer in [OTHER, EMPTIED].map(ArchiveProcess::address) {
            let port = peer.port.to_string();
            world.command(SOURCE, &["CLUSTER", "MEET", &peer.host, &port]);
        }
        world.run_for(Duration::from_secs(10)).unwrap();
        world.command(EMPTIED, &["SET", "a", "1"]);
        let mut process = follow();
        run(&mut process, &mut world, 350);
        assert_eq!(target_keys(&world), 1);

        world.lose_power(EMPTIED);
        world.restart(EMPTIED).unwrap();
        world.run_for(Duration::from_secs(4)).unwrap();
        world.command(EMPTIED, &["SET", "a", "2"]);
        for (new_owner, range) in new_owners.into_iter().zip(["10923 15000", "15001 16383"]) {
            let id = world.id_of(new_owner).unwrap();
            let migrate = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {range} NODE {id}");
            world.command(EMPTIED, &Vec::from_iter(migrate.split(' ')));
            world.run_for(Duration::from_secs(2)).unwrap();
        }
        world.lose_power(EMPTIED);

        run(&mut process, &mut world, 800);
        let error = process.result.unwrap().unwrap_err().to_string();
        assert!(error.contains("has started without its data"), "{error}");
    }
}

#[test]
fn unseen_handover_from_a_restarted_shard_without_keys_is_no_loss() {
    const RESTARTED: HostId = HostId(2);
    let mut world = clusters(&[
        (TARGET, "0", "16383"),
        (SOURCE, "0", "8191"),
        (RESTARTED, "8192", "16383"),
    ]);
    let peer = ArchiveProcess::address(RESTARTED);
    let port = peer.port.to_string();
    world.command(SOURCE, &["CLUSTER", "MEET", &peer.host, &port]);
    world.run_for(Duration::from_secs(10)).unwrap();
    world.command(SOURCE, &["SET", "b", "1"]);
    let mut process = follow();
    run(&mut process, &mut world, 350);

    world.lose_power(RESTARTED);
    world.restart(RESTARTED).unwrap();
    world.run_for(Duration::from_secs(4)).unwrap();
    world.command(RESTARTED, &["SET", "a", "1"]);
    let id = world.id_of(SOURCE).unwrap();
    let migrate = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 8192 16383 NODE {id}");
    world.command(RESTARTED, &Vec::from_iter(migrate.split(' ')));
    world.run_for(Duration::from_secs(2)).unwrap();

    run(&mut process, &mut world, 500);
    assert_eq!(process.result, None);
    assert_eq!(target_keys(&world), 2);

    // The imported empty start must not stop the next session either.
    world.command(TARGET, &["CLIENT", "IMPORT-LEASE", "ACQUIRE", "other", "0"]);
    run(&mut process, &mut world, 500);
    process.task.answer(Answer::CutOver);
    finish(process, &mut world);
    assert_eq!(target_keys(&world), 2);
}

#[test]
fn deletions_that_a_drained_owner_has_not_delivered_are_no_loss() {
    const DRAINED: HostId = HostId(2);
    let mut world = clusters(&[
        (TARGET, "0", "16383"),
        (SOURCE, "0", "8191"),
        (DRAINED, "8192", "16383"),
    ]);
    let peer = ArchiveProcess::address(DRAINED);
    let port = peer.port.to_string();
    world.command(SOURCE, &["CLUSTER", "MEET", &peer.host, &port]);
    world.run_for(Duration::from_secs(10)).unwrap();
    world.command(DRAINED, &["MSET", "{a}1", "1", "{a}2", "1", "{a}3", "1"]);
    let mut process = follow();
    run(&mut process, &mut world, 350);

    world.command(DRAINED, &["CLIENT", "KILL", "TYPE", "replica"]);
    world.command(DRAINED, &["DEL", "{a}1", "{a}2"]);
    let id = world.id_of(SOURCE).unwrap();
    let migrate = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 8192 16383 NODE {id}");
    world.command(DRAINED, &Vec::from_iter(migrate.split(' ')));
    world.run_for(Duration::from_secs(2)).unwrap();

    run(&mut process, &mut world, 500);
    assert_eq!(process.result, None);
    assert_eq!(target_keys(&world), 1);
}

#[test]
fn late_write_is_reported_although_the_target_stalls_during_the_watch() {
    let mut world = two_clusters();
    let mut process = follow();
    run(&mut process, &mut world, 350);
    world.command(SOURCE, &["SET", "expiring", "1", "PX", "1900"]);
    run(&mut process, &mut world, 5);
    process.task.answer(Answer::CutOver);
    let is_switch = |event: &Event| matches!(event, Event::Import(ImportEvent::Switched { .. }));
    while !process.events.iter().any(is_switch) {
        assert_eq!(process.result, None);
        run(&mut process, &mut world, 1);
    }
    // The import asks the target whether this deletion was an expiry, and waits for the reply.
    world.command(TARGET, &["CLIENT", "PAUSE", "1500", "ALL"]);
    world.command(SOURCE, &["CLIENT", "UNPAUSE"]);
    world.command(SOURCE, &["DEL", "expiring"]);
    world.command(SOURCE, &["SET", "late", "1"]);
    run(&mut process, &mut world, 500);
    let error = process.result.unwrap().unwrap_err().to_string();
    assert!(error.contains("lacks 1 write"), "{error}");
}

#[test]
#[expect(deprecated, reason = "released items must keep working")]
fn writer_without_a_procedure_passes_its_actions_and_output_to_the_driver() {
    let node = ArchiveProcess::address(TARGET);
    let (mut task, mut writer) = Task::with_writer(WriteConfig::new(node), 0);
    let mut call = pin!(writer.broadcast(&[b"PING"]));
    let now = Now {
        instant: Instant::ORIGIN,
        unix_micros: 0,
    };
    let ControlFlow::Continue(Action::Connect(id, _)) = task.poll_call(now, call.as_mut()) else {
        panic!("the writer does not connect");
    };
    task.handle_closed(id, "refused");
    let output = (0..10).find_map(|_| task.poll_call(now, call.as_mut()).break_value());
    assert!(output.unwrap().unwrap_err().to_string().contains("refused"));
}
