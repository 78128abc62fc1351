//! Slots, roles and disks change while a node decides about its data, or sets it aside.

use super::*;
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
