//! The commands that manage voters, and other `CLUSTER` commands in voter mode.

use shoal_gossip::Authority;
use shoal_gossip::wire::{Body, Extension};
use shoal_sim::{SimError, Slot, World};

use super::{A, B, C, D, call, cluster, cluster_with_voters, detach, fails, id, make_arbiter};
use super::{ok, voter_counts};
use crate::support::{WorldExt, migrate_slot};

fn slot(number: u16) -> Slot {
    Slot::new(number).unwrap()
}

fn all_see_owner(world: &World, number: u16, owner: Option<shoal_sim::HostId>) -> bool {
    let owner = owner.and_then(|host| world.id_of(host));
    let mut hosts = world.hosts().into_iter();
    hosts.all(|host| world.view(host).slot_owner(slot(number)) == owner)
}

#[test]
fn addvoter_and_delvoter_turn_the_mode_on_and_off_and_can_be_repeated() {
    let mut world = cluster(4, 1);
    let ids = [A, B, C].map(|host| id(&world, host));
    for _ in 0..2 {
        for _ in 0..2 {
            ok(
                &mut world,
                D,
                &format!("CLUSTER ADDVOTER {}", ids.join(" ")),
            );
        }
        world.wait_for(100, |world| voter_counts(world) == [3; 4]);
        let list = call(&mut world, B, "CLUSTER VOTERS");
        assert!(
            list.starts_with("*12\r\n$4\r\nmode\r\n$2\r\non\r\n"),
            "{list}"
        );
        assert_eq!(list.matches("online").count(), 3, "{list}");
        assert!(call(&mut world, B, "CLUSTER INFO").contains("cluster_voters_reachable:3\r\n"));
        for id in ids.iter().chain(&ids) {
            ok(&mut world, A, &format!("CLUSTER DELVOTER {id}"));
        }
        world.wait_for(100, |world| voter_counts(world) == [0; 4]);
        assert!(call(&mut world, B, "CLUSTER VOTERS").contains("mode\r\n$3\r\noff\r\n"));
        assert!(!call(&mut world, B, "CLUSTER INFO").contains("cluster_voters"));
    }
}

#[test]
fn cluster_without_voters_sends_and_stores_nothing_about_them() {
    let mut world = cluster(6, 3);
    world.kill_and_await_promotion(A, D);
    for host in [B, C, D] {
        assert!(!world.nodes_conf(host).unwrap().contains("clusterRecord"));
        for packet in world.packets(host) {
            let extensions = packet
                .body
                .heartbeat()
                .into_iter()
                .flat_map(|it| &it.extensions);
            let is_new = |it: &&Extension| {
                matches!(
                    it,
                    Extension::RecordStatus(_) | Extension::ReplicaPriority(_)
                )
            };
            assert_eq!(extensions.filter(is_new).count(), 0);
            assert!(!matches!(packet.body, Body::Record(_)));
        }
    }
}

#[test]
fn concurrent_addvoter_on_different_nodes_adds_all_voters() {
    let mut world = cluster(3, 1);
    let clients = [A, B, C].map(|host| {
        let (client, id) = (world.client(host), id(&world, host));
        assert_eq!(world.ask(client, &format!("CLUSTER ADDVOTER {id}")), "");
        client
    });
    world.wait_for(4000, |world| voter_counts(world) == [3; 3]);
    world.advance_ms(100);
    assert_eq!(clients.map(|client| world.read(client)), ["+OK\r\n"; 3]);
}

#[test]
fn addvoter_is_refused_while_a_member_is_down_or_a_slot_is_open() {
    let mut world = cluster(4, 2);
    let (a, b) = (id(&world, A), id(&world, B));
    let command = format!("CLUSTER ADDVOTER {a}");
    fails(&mut world, A, "CLUSTER ADDVOTER nobody", "Unknown node");
    ok(&mut world, B, &format!("CLUSTER SETSLOT 0 IMPORTING {a}"));
    fails(&mut world, B, &command, "ERR Slot 0 is being migrated");
    fails(&mut world, A, &command, "TRYAGAIN The members do not agree");
    ok(&mut world, B, "CLUSTER SETSLOT 0 STABLE");
    world.kill(D);
    fails(&mut world, A, &command, "TRYAGAIN");
    fails(
        &mut world,
        A,
        &format!("CLUSTER ADDVOTER {b}"),
        "is not reachable",
    );
    assert_eq!(voter_counts(&world), [0; 3]);
}

#[test]
fn members_abort_enabling_when_the_founder_dies() {
    let mut world = cluster(6, 3);
    let ids = [A, B, C].map(|host| id(&world, host)).join(" ");
    world.cmd(A, &format!("CLUSTER ADDVOTER {ids}"));
    let is_frozen = |world: &World| *world.view(B).authority() == Authority::Frozen;
    world
        .run_until(core::time::Duration::from_secs(1), is_frozen)
        .unwrap();
    world.kill_and_await_promotion(A, D);
    assert_eq!(*world.view(B).authority(), Authority::Gossip);
}

#[test]
fn slot_commands_take_effect_on_all_nodes() {
    let mut world = cluster_with_voters(4, 2);
    ok(&mut world, B, "CLUSTER DELSLOTS 0 16383");
    world.wait_for(100, |it| {
        all_see_owner(it, 0, None) && all_see_owner(it, 16383, None)
    });
    fails(&mut world, B, "CLUSTER DELSLOTS 0", "already unassigned");
    fails(&mut world, C, "CLUSTER ADDSLOTS 0", "ERR");
    ok(&mut world, B, "CLUSTER ADDSLOTS 0 16383");
    fails(&mut world, B, "CLUSTER ADDSLOTS 0", "already busy");
    world.wait_for(100, |world| all_see_owner(world, 0, Some(B)));
    ok(&mut world, A, "CLUSTER FLUSHSLOTS");
    world.wait_for(100, |world| all_see_owner(world, 1, None));
}

#[test]
fn key_by_key_migration_completes_in_either_order_of_setslot_node() {
    let mut world = cluster_with_voters(4, 2);
    let (a, b) = (id(&world, A), id(&world, B));
    for (number, order) in [(0, [B, A]), (1, [A, B])] {
        ok(
            &mut world,
            B,
            &format!("CLUSTER SETSLOT {number} IMPORTING {a}"),
        );
        ok(
            &mut world,
            A,
            &format!("CLUSTER SETSLOT {number} MIGRATING {b}"),
        );
        for host in order {
            ok(
                &mut world,
                host,
                &format!("CLUSTER SETSLOT {number} NODE {b}"),
            );
        }
        world.wait_for(100, |world| all_see_owner(world, number, Some(B)));
        for gossip in [A, B, C, D].map(|host| world.view(host)) {
            assert_eq!(gossip.migrating().chain(gossip.importing()).count(), 0);
        }
    }
}

#[test]
fn first_slot_of_a_primary_must_be_set_on_that_primary() {
    let mut world = cluster_with_voters(4, 1);
    detach(&mut world, D);
    let command = format!("CLUSTER SETSLOT 0 NODE {}", id(&world, D));
    fails(
        &mut world,
        A,
        &command,
        "Run this command on that node first",
    );
    ok(&mut world, D, &command);
    ok(&mut world, A, &command);
}

#[test]
fn commands_that_would_bypass_the_voters_are_refused() {
    let mut world = cluster_with_voters(8, 4);
    fails(
        &mut world,
        A,
        "CLUSTER BUMPEPOCH",
        "The voters assign all config epochs",
    );
    for (host, reason) in [(B, "is a voter"), (D, "owns slots")] {
        let command = format!("CLUSTER FORGET {}", id(&world, host));
        fails(&mut world, A, &command, reason);
    }
}

#[test]
fn change_without_a_majority_times_out_and_never_applies_once_cancelled() {
    let mut world = cluster_with_voters(4, 2);
    world.isolate(D);
    fails(&mut world, D, "CLUSTER DELSLOTS 0", "TRYAGAIN A majority");
    world.network_mut().heal();
    world.advance_ms(10_000);
    assert!(all_see_owner(&world, 0, Some(A)));
}

#[test]
fn arbiter_refuses_slots_and_replication() {
    let mut world = cluster(3, 1);
    make_arbiter(&mut world, C);
    let (a, c) = (id(&world, A), id(&world, C));
    for (host, command) in [
        (C, "CLUSTER ADDSLOTS 0".into()),
        (C, format!("CLUSTER REPLICATE {a}")),
        (C, format!("CLUSTER SETSLOT 0 IMPORTING {a}")),
        (A, format!("CLUSTER SETSLOT 0 NODE {c}")),
        (B, format!("CLUSTER REPLICATE {c}")),
    ] {
        fails(&mut world, host, &command, "is an arbiter");
    }
    let list = call(&mut world, A, "CLUSTER VOTERS");
    assert!(
        list.ends_with(&format!("arbiters\r\n*1\r\n$40\r\n{c}\r\n")),
        "{list}"
    );
}

#[test]
fn node_with_data_does_not_start_as_an_arbiter() {
    let mut world = cluster(2, 1);
    for host in [A, B] {
        world.kill(host);
        world.append_conf(host, "cluster-arbiter yes\n");
        let error = world.restart(host).unwrap_err();
        assert!(
            error.to_string().contains("cluster-arbiter is set"),
            "{error}"
        );
    }
}

#[test]
fn damaged_record_prevents_the_start() {
    let mut world = cluster_with_voters(3, 1);
    world.kill(B);
    let text = world.nodes_conf(B).unwrap();
    let record_end = text.find(" checksum").unwrap();
    for len in [text.len() - 3, record_end - 2, record_end - 3] {
        let damaged = &text[..len];
        world.replace_disk(B, Some(format!("{damaged}\n")));
        let error: SimError = world.restart(B).unwrap_err();
        assert!(error.to_string().contains("clusterRecord"), "{error}");
    }
}

#[test]
fn voter_that_lost_its_record_is_reported_and_restored_by_addvoter() {
    let mut world = cluster_with_voters(3, 1);
    let c = id(&world, C);
    world.kill(C);
    let text = world.nodes_conf(C).unwrap();
    let (rest, _) = text.split_once(" clusterRecord ").unwrap();
    world.replace_disk(C, Some(format!("{rest}\n")));
    world.restart(C).unwrap();
    world.advance_ms(3000);
    assert!(call(&mut world, A, "CLUSTER VOTERS").contains("lost"));
    ok(&mut world, A, &format!("CLUSTER ADDVOTER {c}"));
    assert_eq!(
        call(&mut world, A, "CLUSTER VOTERS")
            .matches("online")
            .count(),
        3
    );
}

#[test]
fn new_node_joins_unless_it_has_slots_of_its_own() {
    for (has_slots, expected) in [(false, 3), (true, 0)] {
        let mut world = cluster_with_voters(4, 1);
        ok(&mut world, D, "CLUSTER RESET HARD");
        if has_slots {
            ok(&mut world, D, "CLUSTER SET-CONFIG-EPOCH 100");
            ok(&mut world, D, "CLUSTER ADDSLOTS 0");
        }
        ok(&mut world, D, &format!("CLUSTER MEET {A} 7000"));
        world.advance_ms(5000);
        assert_eq!(voter_counts(&world), [3, 3, 3, expected]);
        assert_eq!(
            world.logged(D, "Not joining a cluster with voters"),
            has_slots
        );
        assert_eq!(world.view(A).slot_owner(slot(0)), world.id_of(A));
    }
}

#[test]
fn delvoter_that_would_leave_no_majority_changes_nothing() {
    let mut world = cluster_with_voters(3, 1);
    let [b, c] = [B, C].map(|host| format!("CLUSTER DELVOTER {}", id(&world, host)));
    world.kill(C);
    world.advance_ms(50);
    // C is flagged PFAIL only while the first command waits.
    for _ in 0..2 {
        fails(
            &mut world,
            A,
            &b,
            "no majority of the voters would be reachable",
        );
    }
    ok(&mut world, A, &c);
}

#[test]
fn addvoter_of_an_existing_voter_needs_a_majority() {
    let mut world = cluster_with_voters(3, 1);
    let command = format!("CLUSTER ADDVOTER {}", id(&world, B));
    world.isolate(A);
    fails(&mut world, A, &command, "TRYAGAIN A majority");
}

#[test]
fn setslot_node_on_an_uninvolved_primary_does_not_move_the_slot() {
    let mut world = cluster_with_voters(3, 3);
    ok(&mut world, A, "SET b value");
    let command = format!(
        "CLUSTER SETSLOT {} NODE {}",
        Slot::of_key(b"b"),
        id(&world, B)
    );
    fails(
        &mut world,
        C,
        &command,
        "Run this command on that node first",
    );
    assert_eq!(call(&mut world, A, "GET b"), "$5\r\nvalue\r\n");
}

#[test]
fn voter_that_was_reset_alone_is_reported_until_it_rejoins() {
    let mut world = cluster_with_voters(3, 1);
    let command = format!("CLUSTER ADDVOTER {}", id(&world, C));
    ok(&mut world, C, "CLUSTER RESETVOTERS");
    for _ in 0..10 {
        world.advance_ms(700);
        assert!(call(&mut world, A, "CLUSTER INFO").contains("cluster_voters_reachable:2"));
    }
    fails(&mut world, A, &command, "has run CLUSTER RESETVOTERS");
    ok(&mut world, C, "CLUSTER RESET");
    ok(&mut world, C, &format!("CLUSTER MEET {A} 7000"));
    world.advance_ms(3000);
    ok(&mut world, A, &command);
    assert!(call(&mut world, A, "CLUSTER INFO").contains("cluster_voters_reachable:3"));
}

#[test]
fn migration_to_an_arbiter_is_refused_before_any_key_moves() {
    let mut world = cluster(3, 1);
    make_arbiter(&mut world, C);
    let command = migrate_slot(0, &id(&world, C));
    fails(&mut world, A, &command, "arbiter");
}

#[test]
fn delvoter_interrupted_by_a_failure_reports_the_pending_removal() {
    let mut world = cluster_with_voters(3, 1);
    world.advance_ms(500);
    let record = world.with_planes(A, |control, _, _| {
        control.voters()?.agreement().record().cloned()
    });
    let leader = record.flatten().unwrap().leader();
    let mut hosts = [A, B, C];
    hosts.sort_by_key(|host| world.id_of(*host) != leader);
    let [leader, stalled, removed] = hosts;
    let removed = id(&world, removed);
    world.suspend_disk(stalled);
    for _ in 0..2 {
        fails(
            &mut world,
            leader,
            &format!("CLUSTER DELVOTER {removed}"),
            "may block failovers",
        );
    }
    let info = call(&mut world, leader, "CLUSTER INFO");
    assert!(
        info.contains(&format!("cluster_voter_removal_pending:{removed}")),
        "{info}"
    );
    assert!(info.contains("cluster_voters_reachable:1"), "{info}");
    world.resume_disk(stalled).unwrap();
    world.wait_for(20_000, |world| voter_counts(world) == [2; 3]);
}
