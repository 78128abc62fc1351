//! A node's data files go only after the nodes that keep the data have written it.

use std::time::Duration;

use shoal_lifecycle::{Error, Goal, Slot};
use shoal_sim::{DiskFault, HostId, Loss};

use crate::harness::*;

fn has_saved(harness: &mut Harness, host: HostId) -> bool {
    let files = harness.world.files(host);
    files.iter().any(|(path, _)| path.ends_with("dump.rdb"))
}

#[test]
fn replica_is_reset_only_after_its_primary_has_saved() {
    let mut harness = Harness::new(1);
    let goal = Goal::RemoveReplica(member(E));
    (harness.world).set_disk_fault(B, Some(DiskFault::Full { room: 0 }));
    harness.assert_refused(&goal, "cannot write a snapshot");
    harness.world.set_disk_fault(B, None);
    harness.reach(&goal);
    assert!(has_saved(&mut harness, B));
    harness.assert_layout("A:5461+D B:5461 C:5462+F");
}

#[test]
fn dead_replica_is_not_removed_while_its_restarted_primary_waits_for_it() {
    let mut harness = Harness::new(11);
    harness.writer.is_paused = true;
    harness.kill(E);
    harness.advance(Duration::from_secs(5));
    harness.world.crash(B, Loss::Nothing);
    harness.world.restart(B).unwrap();
    harness.assert_refused(&Goal::RemoveReplica(member(E)), "does not serve");
}

#[test]
fn last_node_with_persistence_is_removed_only_with_consent() {
    let mut harness = Harness::with_conf(2, "save \"\"\n");
    harness.command(E, "CONFIG SET appendonly yes");
    let goal = Goal::RemoveReplica(member(E));
    let result = harness.run(&goal, |_, _| true).result;
    assert!(matches!(result, Some(Err(Error::Unfit(_)))), "{result:?}");
    harness.config.allow_differences = true;
    harness.reach(&goal);
}

#[test]
fn unreachable_member_does_not_hide_that_another_cannot_save_moved_keys() {
    for (unreachable, full) in [(B, E), (E, B)] {
        let mut harness = Harness::new(12);
        harness.disable_atomic_migration();
        let mut others = harness.intercept.take();
        harness.intercept = Some(Box::new(move |harness, request| {
            if !request.bytes().ends_with(b"\r\nSAVE\r\n") {
                return others.as_mut()?(harness, request);
            }
            if *request.address() == address(unreachable) {
                return Some(Err("no route".into()));
            }
            (harness.world).set_disk_fault(full, Some(DiskFault::Full { room: 0 }));
            None
        }));
        let slots = Box::new([Slot::of_key(b"a")].into_iter().collect());
        let to = member(B);
        let (error, _) = harness.fail(&Goal::MoveSlots { slots, to });
        assert!(error.contains("their keys are not saved"), "{error}");
    }
}

#[test]
fn target_of_a_key_by_key_migration_saves_afterward() {
    let mut harness = Harness::new(3);
    harness.disable_atomic_migration();
    let slots = Box::new([Slot::of_key(b"a")].into_iter().collect());
    let to = member(B);
    harness.reach(&Goal::MoveSlots { slots, to });
    assert!(has_saved(&mut harness, B) && has_saved(&mut harness, E));
}

#[test]
fn emptied_shard_is_reset_only_after_the_new_owners_have_saved() {
    let mut harness = Harness::new(4);
    let goal = Goal::RemoveShard(member(C));
    // The first run ends when it has started its last migration.
    let is_emptied = |harness: &mut Harness, _| {
        harness.advance(core::time::Duration::from_millis(300));
        harness.layout().contains("C:0")
    };
    harness.run(&goal, |harness, count| !is_emptied(harness, count));
    (harness.world).set_disk_fault(B, Some(DiskFault::Full { room: 0 }));
    harness.assert_refused(&goal, "cannot write a snapshot");
}

#[test]
fn replica_is_reset_only_after_its_primary_has_synced_its_aof() {
    let mut harness = Harness::with_conf(5, "appendonly yes\nappendfsync everysec\n");
    harness.advance(core::time::Duration::from_secs(2));
    let goal = Goal::RemoveReplica(member(E));
    harness.world.suspend_disk(B);
    harness.advance(core::time::Duration::from_millis(200));
    harness.config.timeout = core::time::Duration::from_secs(3);
    // A change to the cluster would wait forever for nodes.conf.
    harness.intercept = Some(Box::new(|harness, request| {
        let text = String::from_utf8_lossy(request.bytes());
        if ["FORGET", "REPLICATE", "RESET"]
            .iter()
            .any(|it| text.contains(it))
        {
            harness.world.resume_disk(B).unwrap();
        }
        None
    }));
    harness.assert_refused(&goal, "to sync its AOF");
    harness.intercept = None;
    harness.world.resume_disk(B).unwrap();
    harness.reach(&goal);
}
