//! Slots, roles and disks change while a node decides about its data, or sets it aside.

use core::time::Duration;

use super::*;
use crate::newest::{allow_resync, block_resync};
use crate::support::{C, migrate_slot};

/// Makes `host` the owner of slot 3300, without its keys.
fn claim(world: &mut World, host: HostId) {
    for name in ["DELSLOTS", "ADDSLOTS"] {
        assert_eq!(world.run(host, &[&format!("CLUSTER {name} 3300")]), OK);
    }
    world.run(host, &["CLUSTER BUMPEPOCH"]);
    let slot = shoal_slots::Slot::new(3300).unwrap();
    let owner = |it: &World, host| it.view(host).slot_owner(slot);
    world.wait_for(5000, |it| {
        [A, B, C].iter().all(|n| owner(it, *n) == owner(it, host))
    });
    world.advance_ms(10);
}

/// Starts `command` on `A`, and stops the migration before the write pause.
fn hold_export(world: &mut World, command: &str) {
    assert_eq!(world.run(A, &["DEBUG SLOTMIGRATION PREVENT-PAUSE 1"]), OK);
    assert_eq!(world.run(A, &[command]), OK);
    world.wait_for(1000, |it| keys(it, B) == 10);
}

#[test]
fn keys_of_a_slot_lost_before_the_grant_of_its_export_are_set_aside() {
    for owner in [B, C] {
        let mut world = filled(1, "");
        hold_export(&mut world, &migrate_slot(3300, id(B)));
        claim(&mut world, owner);
        world.wait_for(5000, |it| keys(it, A) + keys(it, B) + keys(it, D) == 0);
        assert_set_aside(&mut world, A, 10);
    }
}

#[test]
fn claim_of_the_target_is_no_takeover_without_a_grant() {
    let mut world = filled(0, "");
    hold_export(&mut world, &migrate_slot(3300, id(B)));
    // The import does not learn of the claim, so no `ABORT` precedes that claim.
    world.suspend_data_inbox(B);
    for command in ["DELSLOTS 3300", "ADDSLOTS 3300", "BUMPEPOCH"] {
        let client = world.client(B);
        world.ask_and_advance(client, &format!("CLUSTER {command}"), 10);
    }
    world.wait_for(5000, |it| keys(it, A) == 0);
    assert_set_aside(&mut world, A, 10);
}

#[test]
fn primary_that_loses_all_slots_before_the_grant_of_their_export_sets_its_data_aside() {
    let mut world = filled(0, "");
    assert_eq!(world.run(C, &["DEBUG POPULATE 10 {a}"]), OK);
    let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 5460 NODE {}", id(B));
    hold_export(&mut world, &command);
    for name in ["DELSLOTSRANGE", "ADDSLOTSRANGE"] {
        assert_eq!(world.run(C, &[&format!("CLUSTER {name} 0 5460")]), OK);
    }
    world.run(C, &["CLUSTER BUMPEPOCH"]);
    await_copy(&mut world, A, C);
    assert_set_aside(&mut world, A, 10);
}

#[test]
fn keys_of_a_slot_that_a_third_node_takes_after_the_grant_are_set_aside() {
    for first in [3299, 3300] {
        let mut world = filled(0, "");
        assert_eq!(
            world.run(B, &["DEBUG SLOTMIGRATION PREVENT-FAILOVER 1"]),
            OK
        );
        let command = format!(
            "CLUSTER MIGRATESLOTS SLOTSRANGE {first} 3300 NODE {}",
            id(B)
        );
        assert_eq!(world.run(A, &[&command]), OK);
        world.advance_ms(100);
        assert!(
            world
                .cmd(A, "CLUSTER GETSLOTMIGRATIONS")
                .contains("failover-granted")
        );
        claim(&mut world, C);
        world.wait_for(10_000, |it| keys(it, A) + keys(it, B) == 0);
        assert_set_aside(&mut world, A, 10);
    }
}

#[test]
fn export_of_all_slots_is_no_evidence_for_a_node_that_has_not_seen_its_outcome() {
    for survivor in [A, D] {
        let mut world = filled(1, &format!("{AOF}cluster-replica-no-failover yes\n"));
        assert_eq!(world.run(C, &["DEBUG POPULATE 10 {a}"]), OK);
        let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 5460 NODE {}", id(B));
        hold_export(&mut world, &command);
        world.advance_ms(100);
        world.kill(A);
        for name in ["DELSLOTSRANGE", "ADDSLOTSRANGE"] {
            assert_eq!(world.run(C, &[&format!("CLUSTER {name} 0 5460")]), OK);
        }
        world.run(C, &["CLUSTER BUMPEPOCH"]);
        if survivor == A {
            world.restart_slowly(A, Duration::from_millis(100)).unwrap();
        }
        await_copy(&mut world, survivor, C);
        assert_set_aside(&mut world, survivor, 10);
    }
}

#[test]
fn export_that_a_failover_has_interrupted_is_no_evidence_for_its_source() {
    let mut world = filled(1, "");
    assert_eq!(world.run(C, &["DEBUG POPULATE 10 {a}"]), OK);
    let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 5460 NODE {}", id(B));
    hold_export(&mut world, &command);
    // The export fails while a manual failover keeps `A` from ending its journal record, and `A`
    // never receives that end from `D`.
    block_resync(&mut world, A);
    world.suspend_replication(D);
    assert_eq!(world.run(A, &["SET {b}0 other"]), OK);
    assert_eq!(world.run(D, &["CLUSTER FAILOVER"]), OK);
    world.advance_ms(100);
    world.kill(B);
    world.advance_ms(100);
    assert!(world.cmd(A, "CLUSTER GETSLOTMIGRATIONS").contains("failed"));
    world.suspend_data_inbox(A);
    assert_eq!(world.run(D, &["CLUSTER FAILOVER TAKEOVER"]), OK);
    world.wait_for(5000, |it| it.follows(A, D));
    world.kill(D);
    world.resume_data_inbox(A).unwrap();
    world.advance_ms(100);
    for name in ["DELSLOTSRANGE", "ADDSLOTSRANGE"] {
        assert_eq!(world.run(C, &[&format!("CLUSTER {name} 0 5460")]), OK);
    }
    world.run(C, &["CLUSTER BUMPEPOCH"]);
    allow_resync(&mut world, A);
    await_copy(&mut world, A, C);
    assert_set_aside(&mut world, A, 10);
}

#[test]
fn file_for_a_lost_slot_does_not_delete_the_keys_that_the_emptied_slot_gets_later() {
    let mut world = filled(0, "save \"\"\nrdb-key-save-delay 1000000\n");
    claim(&mut world, B);
    assert_eq!(world.run(A, &["CLUSTER FLUSHSLOT 3300"]), OK);
    world.advance_ms(1500);
    claim(&mut world, A);
    write(&mut world, A, 10..12);
    claim(&mut world, B);
    assert_eq!(files(&world, A), [""; 0]);
    assert_eq!(world.run(A, &["CONFIG SET rdb-key-save-delay 0"]), OK);
    world.wait_for(20_000, |it| keys(it, A) == 0);
    let files = files(&world, A);
    assert_eq!(files.len(), 2);
    assert_eq!(keys_in(&mut world, A, &files[1]), 2);
}

#[test]
fn slot_that_is_lost_twice_during_one_file_gets_another_file() {
    let mut world = filled(0, "rdb-key-save-delay 1000000\n");
    claim(&mut world, B);
    claim(&mut world, A);
    write(&mut world, A, 10..12);
    claim(&mut world, B);
    assert_eq!(files(&world, A), [""; 0]);
    assert_eq!(world.run(A, &["CONFIG SET rdb-key-save-delay 0"]), OK);
    world.wait_for(20_000, |it| keys(it, A) == 0);
    let files = files(&world, A);
    assert_eq!(files.len(), 2);
    assert_eq!(keys_in(&mut world, A, &files[1]), 12);
}

#[test]
fn file_for_a_lost_slot_does_not_delete_the_keys_of_a_later_import() {
    let mut world = filled(0, "save \"\"\n");
    assert_eq!(world.run(A, &["CONFIG SET rdb-key-save-delay 1000000"]), OK);
    claim(&mut world, B);
    write(&mut world, B, 20..25);
    assert_eq!(world.run(A, &["CLUSTER FLUSHSLOT 3300"]), OK);
    assert_eq!(world.run(B, &["DEBUG SLOTMIGRATION PREVENT-PAUSE 1"]), OK);
    assert_eq!(world.run(B, &[&migrate_slot(3300, id(A))]), OK);
    world.wait_for(1000, |it| keys(it, A) == 5);
    assert_eq!(world.run(A, &["CONFIG SET rdb-key-save-delay 0"]), OK);
    world.wait_for(20_000, |it| !files(it, A).is_empty());
    assert_eq!(world.run(B, &["DEBUG SLOTMIGRATION PREVENT-PAUSE 0"]), OK);
    world.wait_for(5000, |it| keys(it, B) == 0);
    assert_eq!(keys(&world, A), 5);
}

#[test]
fn primary_does_not_keep_filling_its_disk_with_the_keys_of_a_lost_slot() {
    let mut world = filled(0, "");
    assert_eq!(world.run(A, &["CONFIG SET rdb-key-save-delay 1000000"]), OK);
    claim(&mut world, B);
    // The disk fills only after nodes.conf has been saved, because the node would otherwise exit.
    world.advance_ms(3000);
    world.set_disk_fault(A, Some(DiskFault::Full { room: 0 }));
    assert_eq!(world.run(A, &["CONFIG SET rdb-key-save-delay 0"]), OK);
    await_error(&mut world, A, "No space left on device");
    clear_log(&mut world, A);
    world.advance_ms(10_000);
    assert!(!world.logged(A, "No space left on device"));
    world.set_disk_fault(A, None);
    world.wait_for(60_000, |it| keys(it, A) == 0);
    assert_set_aside(&mut world, A, 10);
}

#[test]
fn snapshot_that_a_replica_has_not_loaded_survives_a_save_command() {
    for command in ["SAVE", "BGSAVE"] {
        let mut world = with_interrupted_load("", unreachable_primary());
        let reply = world.run(D, &[command]);
        world.advance_ms(100);
        world.reboot(D);
        world.wait_for(1000, |it| keys(it, D) == 10);
        assert!(reply.contains("may be the last copy"), "{reply}");
    }
}

#[test]
fn snapshot_that_a_replica_has_not_loaded_survives_a_forced_final_save() {
    let mut world = with_interrupted_load("", unreachable_primary());
    world.cmd(D, "SHUTDOWN SAVE");
    world.wait_for(1000, |it| !it.is_running(D));
    world.restart(D).unwrap();
    world.wait_for(1000, |it| keys(it, D) == 10);
}

#[test]
fn lost_keys_of_an_interrupted_export_are_set_aside() {
    for owner in [A, D] {
        let mut world = filled(usize::from(owner == D), AOF);
        hold_export(&mut world, &migrate_slot(3300, id(B)));
        world.advance_ms(100);
        // Only the nodes.conf of `A` records the loss.
        world.suspend_data_plane(A);
        seize(&mut world, 3300..=3300);
        world.advance_ms(500);
        world.kill(A);
        match owner == A {
            true => world.restart(A).unwrap(),
            false => assert_eq!(world.run(D, &["CLUSTER FAILOVER TAKEOVER"]), OK),
        }
        world.advance_ms(100);
        world.wait_for(5000, |it| keys(it, owner) + keys(it, B) == 0);
        assert_set_aside(&mut world, owner, 10);
    }
}

#[test]
fn promoted_replica_at_the_file_limit_keeps_its_unloaded_snapshot() {
    let mut world = filled(1, "repl-diskless-load disabled\nset-aside-max-files 1\n");
    lose_data(&mut world, A);
    await_copy(&mut world, D, A);
    world.advance_ms(3000);
    write(&mut world, A, 0..12);
    world.wait_for(1000, World::replicas_caught_up);
    assert_eq!(world.run(D, &["CONFIG SET key-load-delay 1000000"]), OK);
    assert_eq!(world.run(A, &["DEBUG CHANGE-REPL-ID"]), OK);
    world.reset_replication_link(D).unwrap();
    world.wait_for(5000, |it| keys(it, D) < 12);
    world.kill(A);
    world.with_planes(D, |_, data, now| {
        data.handle_control(now, ToData::BecomePrimary);
    });
    world.advance_ms(1800);
    assert_eq!(world.run(D, &["SAVE"]), OK);
    let files = files(&world, D);
    assert_eq!(files.len(), 2);
    assert_eq!(keys_in(&mut world, D, &files[1]), 12);
}

#[test]
fn promoted_replica_does_not_save_until_it_has_set_its_unloaded_snapshot_aside() {
    let mut world = with_interrupted_load("", unreachable_primary());
    world.suspend_control_inbox(D);
    world.set_disk_fault(D, Some(DiskFault::Broken));
    world.with_planes(D, |_, data, now| {
        data.handle_control(now, ToData::BecomePrimary);
    });
    await_error(&mut world, D, "cannot be renamed");
    world.set_disk_fault(D, None);
    let reply = world.run(D, &["SAVE"]);
    world.run(D, &["BGSAVE"]);
    assert!(world.run(D, &["PING"]).starts_with("-MISCONF"));
    assert!(world.run(D, &["SHUTDOWN"]).starts_with("-ERR"));
    world.advance_ms(1500);
    assert_eq!(world.run(D, &["SAVE"]), OK);
    assert_set_aside(&mut world, D, 10);
    assert_eq!(reply, "-ERR\r\n");
}

#[test]
fn reset_replica_keeps_the_unloaded_snapshot_that_it_cannot_rename() {
    for conf in ["", "save \"\"\n"] {
        let mut world = with_interrupted_load(conf, unreachable_primary());
        world.suspend_control_inbox(D);
        world.set_disk_fault(D, Some(DiskFault::Broken));
        world.with_planes(D, |_, data, now| data.handle_control(now, ToData::FlushAll));
        await_error(&mut world, D, "cannot be renamed");
        // The first retry fails too, and the next one follows only after the second reset.
        world.advance_ms(150);
        world.set_disk_fault(D, None);
        world.with_planes(D, |_, data, now| data.handle_control(now, ToData::FlushAll));
        world.advance_ms(1500);
        assert_set_aside(&mut world, D, 10);
    }
}

#[test]
fn unloaded_snapshot_with_only_libraries_survives_a_save_command() {
    let conf =
        "repl-diskless-sync-delay 0\nrepl-diskless-load flush-before-load\nkey-load-delay 100\n";
    let mut world = cluster_with(&[A], conf);
    load_library(&mut world, A);
    world.wait_for(1000, World::replicas_caught_up);
    assert_eq!(world.run(D, &["SAVE"]), OK);
    block_resync(&mut world, D);
    world.reset_replication_link(D).unwrap();
    for key in 0..50 {
        let command = format!("SET {{b}}{key} {}", "x".repeat(10_000));
        assert_eq!(world.run(A, &[&command]), OK);
    }
    let slow = "CONFIG SET rdb-key-save-delay 100000 rdbcompression no";
    assert_eq!(world.run(A, &[slow, "DEBUG CHANGE-REPL-ID"]), OK);
    assert_eq!(world.run(D, &["CONFIG SET set-aside-max-files 0"]), OK);
    clear_log(&mut world, D);
    allow_resync(&mut world, D);
    world.wait_for(10_000, |it| it.logged(D, "Flushing old data"));
    world.kill(A);
    world.advance_ms(100);
    assert!(!world.logged(D, "Finished with success"));
    world.run(D, &["SAVE"]);
    world.reboot(D);
    world.advance_ms(100);
    assert!(world.cmd(D, "FUNCTION LIST").contains("LUA"));
}

fn load_library(world: &mut World, host: HostId) {
    let source = "#!lua name=library\nredis.register_function('f', function() return 1 end)";
    let reply = world.command(host, &["FUNCTION", "LOAD", source]);
    assert_eq!(reply.unwrap(), b"$7\r\nlibrary\r\n");
}

#[test]
fn replica_with_only_libraries_sets_them_aside() {
    for conf in LOAD_MODES {
        let mut world = cluster_with(&[A], &format!("repl-diskless-sync-delay 0\n{conf}"));
        load_library(&mut world, A);
        world.wait_for(1000, World::replicas_caught_up);
        clear_log(&mut world, D);
        lose_data(&mut world, A);
        world.wait_for(60_000, |it| it.logged(D, "Finished with success"));
        assert_set_aside(&mut world, D, 0);
        assert!(world.cmd(D, "FUNCTION LIST").contains("LUA"));
    }
}

#[test]
fn primary_with_only_libraries_joins_a_shard_without_a_file() {
    let mut world = filled(0, "");
    load_library(&mut world, A);
    load_library(&mut world, B);
    assert_eq!(world.run(B, &["CLUSTER FLUSHSLOTS"]), OK);
    assert_eq!(world.run(B, &[&format!("CLUSTER REPLICATE {}", id(A))]), OK);
    assert_ordinary_resync(&mut world, B, A);
}

#[test]
fn reset_of_a_primary_spares_a_file_that_it_has_ignored() {
    for conf in ["", "save \"\"\n"] {
        let mut world = filled(0, conf);
        assert_eq!(world.run(A, &["SAVE"]), OK);
        let mut names = world.files(A).into_iter().map(|it| it.0);
        let file = names.find(|it| it.ends_with("dump.rdb")).unwrap();
        world.kill(A);
        // The node creates an empty AOF while it does not find the file.
        world.append_conf(A, "\nappendonly yes\ndbfilename other.rdb\n");
        world.restart(A).unwrap();
        world.advance_ms(100);
        world.kill(A);
        world.append_conf(A, "dbfilename dump.rdb\n");
        world.restart(A).unwrap();
        world.advance_ms(100);
        assert_eq!(world.run(A, &["CLUSTER RESET SOFT"]), OK);
        world.advance_ms(100);
        assert_eq!(keys_in(&mut world, A, &file), 10);
    }
}
