//! The record of a start without data moves with the slots.

use super::*;
use crate::set_aside::lose_data;

fn info(world: &mut World, host: HostId, field: &str) -> String {
    let info = world.cmd(host, "INFO replication");
    info_field(&info, field).to_owned()
}

fn imported(world: &mut World, host: HostId) -> String {
    info(world, host, "imported_empty_start_ms")
}

/// Returns a cluster whose source has started empty and has been refilled, and the time of that start.
/// The target has a replica.
fn refilled(conf: &str) -> (World, String) {
    let mut world = filled(&[TARGET], conf);
    lose_data(&mut world, SOURCE);
    world.advance_ms(6000);
    fill(&mut world, KEYS);
    let time = info(&mut world, SOURCE, "empty_start_ms");
    assert_ne!(time, "0");
    (world, time)
}

#[test]
fn target_and_its_replica_keep_the_empty_start_of_the_source_through_restarts() {
    for (conf, save) in [
        ("", "PING"),
        ("appendonly yes\nsave \"\"\n", "PING"),
        ("appendonly yes\nsave \"\"\n", "BGREWRITEAOF"),
    ] {
        let (mut world, time) = refilled(conf);
        let own = info(&mut world, TARGET, "empty_start_ms");
        assert_eq!(begin(&mut world), OK);
        assert_succeeds(&mut world);
        assert_eq!(info(&mut world, TARGET, "empty_start_ms"), own);
        for host in [TARGET, D] {
            assert_eq!(imported(&mut world, host), time);
            world.cmd(host, save);
        }
        world.advance_ms(2000);
        world.kill(D);
        world.kill(TARGET);
        for host in [D, TARGET] {
            world.restart(host).expect("the node starts");
            world.advance_ms(100);
            assert_eq!(imported(&mut world, host), time, "{conf} {save}");
        }
        world.advance_ms(6000);
        lose_data(&mut world, D);
        world.advance_ms(10_000);
        assert_eq!(imported(&mut world, D), time, "after a full resync");
    }
}

#[test]
fn empty_start_moves_on_with_a_second_migration_and_ends_with_the_reset_of_a_replica() {
    let (mut world, time) = refilled("");
    assert_eq!(begin(&mut world), OK);
    assert_succeeds(&mut world);
    let onward = format!(
        "CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {}",
        id(B)
    );
    assert_eq!(world.run(TARGET, &[&onward]), OK);
    world.advance_ms(500);
    assert_eq!(imported(&mut world, B), time);
    assert_eq!(world.run(D, &["CLUSTER RESET"]), OK);
    assert_eq!(imported(&mut world, D), "0");
}

#[test]
fn migration_that_fails_during_its_snapshot_brings_no_empty_start() {
    let (mut world, _) = refilled("rdb-key-save-delay 100000\n");
    assert_eq!(begin(&mut world), OK);
    world.advance_ms(500);
    assert_eq!(world.cmd(SOURCE, "CLUSTER CANCELSLOTMIGRATIONS"), OK);
    world.advance_ms(500);
    assert_clean(&mut world, TARGET);
    assert_eq!(imported(&mut world, TARGET), "0");
}
