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
    assert!(harness.command(E, "BGSAVE").starts_with('+'));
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

/// Returns whether the RDB file of `host` is large enough for the value of `{c}late`.
fn has_saved_late_key(harness: &Harness, host: HostId) -> bool {
    let mut files = harness.world.files(host).into_iter();
    files.any(|(path, len)| path.ends_with("dump.rdb") && len > 500_000)
}

#[test]
fn reset_deletes_no_file_that_is_newer_than_that_of_the_primary() {
    for (command, saves) in [("BGSAVE", false), ("PING", false), ("SAVE", true)] {
        let mut harness = Harness::with_conf(6, "rdbcompression no\n");
        let save_point = ["CONFIG", "SET", "save", "1 1"];
        harness.world.command(E, &save_point).unwrap();
        let mut command = Some(command);
        harness.intercept = Some(Box::new(move |harness, request| {
            let is_reset = request.bytes().ends_with(b"\r\nSOFT\r\n");
            let command = command.take_if(|_| is_reset)?;
            harness.command(B, "SETRANGE {c}late 500000 x");
            harness.advance(Duration::from_millis(100));
            harness.command(E, command);
            harness.advance(Duration::from_secs(3));
            assert_eq!(has_saved_late_key(harness, E), saves, "{command}");
            None
        }));
        harness.reach(&Goal::RemoveReplica(member(E)));
        assert_eq!(harness.command(B, "EXISTS {c}late"), ":1\r\n");
        assert_eq!(has_saved_late_key(&harness, B), saves);
        assert_eq!(harness.command(E, "SAVE"), "+OK\r\n");
    }
}

#[test]
fn paused_replica_that_has_saved_refuses_once_to_leave() {
    let mut harness = Harness::new(7);
    let other = harness.world.id_of(A).unwrap();
    for target in [other.as_str(), "NO ONE"] {
        assert!(harness.command(E, "BGSAVE PAUSE").starts_with(':'));
        assert_eq!(harness.command(E, "SAVE"), "+OK\r\n");
        let reply = harness.command(E, &format!("CLUSTER REPLICATE {target}"));
        assert!(reply.contains("has saved since"), "{reply}");
    }
    assert_eq!(harness.command(E, "CLUSTER REPLICATE NO ONE"), "+OK\r\n");
    assert!(harness.command(E, "BGSAVE PAUSE").starts_with("-ERR Only"));
}

#[test]
fn paused_replica_that_changes_shards_saves_only_once_it_has_the_new_data() {
    let mut harness = Harness::new(8);
    harness.command(E, "BGSAVE PAUSE");
    assert!(harness.command(E, "CLUSTER REPLICATE x").starts_with('-'));
    assert_eq!(harness.command(E, "SAVE"), "+OK\r\n");
    harness.command(E, "BGSAVE PAUSE");
    harness.command(A, "ACL SETUSER default -psync -sync");
    let command = format!("CLUSTER REPLICATE {}", harness.world.id_of(A).unwrap());
    assert_eq!(harness.command(E, &command), "+OK\r\n");
    assert!(harness.command(E, "SAVE").contains("paused"));
    harness.command(A, "ACL SETUSER default +@all");
    harness.wait_until(|it| it.world.is_in_sync(E));
    assert_eq!(harness.command(E, "SAVE"), "+OK\r\n");
}

#[test]
#[ignore = "slow"]
fn pause_of_saves_ends_after_ten_minutes() {
    let mut harness = Harness::new(9);
    harness.command(E, "BGSAVE PAUSE");
    assert!(harness.command(E, "BGSAVE").contains("paused"));
    harness.world.run_for(Duration::from_secs(600)).unwrap();
    assert!(harness.command(E, "BGSAVE").starts_with('+'));
}

#[test]
fn replica_that_cannot_pause_its_saves_is_removed() {
    let mut harness = Harness::with_conf(10, "rename-command BGSAVE \"\"\n");
    harness.reach(&Goal::RemoveReplica(member(E)));
    assert!(has_saved(&mut harness, B));
}

#[test]
fn replica_resumes_its_saves_after_a_failed_reset_unless_that_can_still_arrive() {
    for has_reply in [true, false] {
        let mut harness = Harness::new(13);
        harness.command(E, "ACL SETUSER default -cluster|reset");
        harness.intercept = Some(Box::new(move |_, request| {
            let is_reset = request.bytes().ends_with(b"\r\nSOFT\r\n");
            (is_reset && !has_reply).then(|| Err("timed out".into()))
        }));
        harness.fail(&Goal::RemoveReplica(member(E)));
        assert_eq!(harness.command(E, "BGSAVE").starts_with('+'), has_reply);
    }
}
