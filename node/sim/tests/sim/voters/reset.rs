//! `CLUSTER RESETVOTERS` while the target of a slot migration has an undecided takeover.

use core::time::Duration;

use shoal_gossip::wire::kind;
use shoal_sim::{HostId, Slot, World};

use super::{A, B, C, D, call, id, ok};
use crate::support::{E, F, WorldExt, migrate_slot, preconfigured};

const SOURCE: HostId = A;
const TARGET: HostId = B;
const TARGET_REPLICA: HostId = D;
const VOTERS: [HostId; 3] = [C, E, HostId(6)];
const LOST: [HostId; 2] = [VOTERS[1], VOTERS[2]];

fn slot() -> Slot {
    Slot::of_key(b"b")
}

/// Returns two shards with one key. The voters are the source's replicas.
fn cluster() -> World {
    let conf = "appendonly yes\nappendfsync always\ncluster-node-timeout 1000\n";
    let mut world = preconfigured(1, 7, 2, conf);
    assert!(follows(&world, TARGET_REPLICA, TARGET));
    assert!(VOTERS.iter().all(|it| follows(&world, *it, SOURCE)));
    world.add_voters(&VOTERS).unwrap();
    ok(&mut world, SOURCE, "SET b value");
    world
}

fn migrate(world: &mut World) {
    let command = migrate_slot(slot(), &id(world, TARGET));
    ok(world, SOURCE, &command);
}

fn follows(world: &World, replica: HostId, primary: HostId) -> bool {
    world.view(replica).myself().primary == world.id_of(primary)
}

fn sees_move(world: &World, host: HostId) -> bool {
    world.view(host).slot_owner(slot()) != world.id_of(SOURCE)
}

/// Returns a cluster that has committed the takeover. The target's shard and the nodes in
/// `unaware` are partitioned from the others, and have missed the commit.
fn cluster_with_missed_commit(unaware: &[HostId]) -> World {
    let mut world = cluster();
    migrate(&mut world);
    let deadline = world.elapsed() + Duration::from_secs(5);
    while !VOTERS.iter().any(|it| sees_move(&world, *it)) {
        assert!(world.elapsed() < deadline);
        world.advance(Duration::from_micros(20));
    }
    let unaware = [&[TARGET, TARGET_REPLICA, F], unaware].concat();
    let mut aware = world.hosts();
    aware.retain(|it| !unaware.contains(it));
    world.network_mut().partition(&[&unaware, &aware]);
    world.advance_ms(200);
    for host in world.hosts() {
        assert_eq!(sees_move(&world, host), aware.contains(&host), "{host}");
    }
    world
}

fn running(world: &World) -> Vec<HostId> {
    let mut hosts = world.hosts();
    hosts.retain(|it| world.is_running(*it));
    hosts
}

/// Kills the nodes in `lost` and resets the others. Returns the IDs of the former.
fn lose_and_reset(world: &mut World, lost: &[HostId]) -> Vec<String> {
    let ids = lost.iter().map(|it| id(world, *it)).collect();
    lost.iter().for_each(|it| world.kill(*it));
    // The links time out, which discards the packets that the partition has delayed.
    world.advance_ms(3000);
    for host in running(world) {
        ok(world, host, "CLUSTER RESETVOTERS");
    }
    ids
}

#[track_caller]
fn assert_serves_key(world: &mut World, owner: HostId) {
    let hosts = running(world);
    let has_key = |host| call(world, host, "DBSIZE") == ":1\r\n";
    assert!(hosts.into_iter().any(has_key), "no node has the key");
    assert_eq!(call(world, owner, "GET b"), "$5\r\nvalue\r\n");
}

/// Completes the documented recovery, and checks that `owner` serves the key.
fn finish_recovery(world: &mut World, lost: &[String], owner: HostId) {
    world.network_mut().heal();
    world.advance_ms(3000);
    for host in running(world) {
        for node in lost {
            ok(world, host, &format!("CLUSTER FORGET {node}"));
        }
    }
    world.advance_ms(3000);
    assert_serves_key(world, owner);
    for host in running(world) {
        assert_eq!(world.view(host).slot_owner(slot()), world.id_of(owner));
        let keys = u8::from(host == owner || follows(world, host, owner));
        assert_eq!(call(world, host, "DBSIZE"), format!(":{keys}\r\n"));
    }
    ok(world, owner, "SET b new");
    world.add_voters(&[owner]).unwrap();
}

#[test]
fn reset_target_that_missed_the_commit_takes_the_slots() {
    let mut world = cluster_with_missed_commit(&[]);
    assert_eq!(call(&mut world, SOURCE, "DBSIZE"), ":0\r\n");
    let lost = lose_and_reset(&mut world, &LOST);
    finish_recovery(&mut world, &lost, TARGET);
}

#[test]
fn reset_target_keeps_its_copies_across_restarts() {
    let mut world = cluster_with_missed_commit(&[]);
    world.reboot(TARGET);
    let lost = lose_and_reset(&mut world, &LOST);
    world.advance_ms(500);
    world.reboot(TARGET);
    world.advance_ms(500);
    finish_recovery(&mut world, &lost, TARGET);
}

#[test]
fn reset_replica_of_a_lost_target_takes_the_slots() {
    for is_promoted_first in [true, false] {
        let mut world = cluster_with_missed_commit(&[]);
        let lost = lose_and_reset(&mut world, &[LOST[0], LOST[1], TARGET]);
        if !is_promoted_first {
            world.network_mut().heal();
            world.advance_ms(3000);
        }
        ok(&mut world, TARGET_REPLICA, "CLUSTER FAILOVER TAKEOVER");
        world.advance_ms(500);
        finish_recovery(&mut world, &lost, TARGET_REPLICA);
    }
}

#[test]
fn reset_with_a_commit_that_only_a_third_node_knows_keeps_the_key() {
    let mut world = cluster_with_missed_commit(&[SOURCE]);
    let lost = lose_and_reset(&mut world, &LOST);
    finish_recovery(&mut world, &lost, TARGET);
}

#[test]
fn reset_without_a_commit_leaves_the_slots_with_the_source() {
    let mut world = cluster();
    let lost = LOST.map(|it| id(&world, it));
    LOST.iter().for_each(|it| world.kill(*it));
    migrate(&mut world);
    lose_and_reset(&mut world, &[]);
    finish_recovery(&mut world, &lost, SOURCE);
    migrate(&mut world);
    world.wait_for(5000, |world| sees_move(world, SOURCE));
    world.advance_ms(200);
    assert_eq!(call(&mut world, TARGET, "GET b"), "$3\r\nnew\r\n");
}

#[test]
fn reset_of_one_side_alone_after_the_commit_keeps_the_key() {
    for (host, unaware) in [(TARGET, &[][..]), (SOURCE, &[SOURCE])] {
        let mut world = cluster_with_missed_commit(unaware);
        ok(&mut world, host, "CLUSTER RESETVOTERS");
        world.network_mut().heal();
        world.advance_ms(4000);
        assert_serves_key(&mut world, TARGET);
    }
}

#[test]
fn reset_of_the_target_alone_cancels_a_proposal_that_was_lost() {
    let mut world = cluster();
    VOTERS.iter().for_each(|it| world.kill(*it));
    migrate(&mut world);
    world.advance_ms(200);
    ok(&mut world, TARGET, "CLUSTER RESETVOTERS");
    world.restart_all(&VOTERS);
    world.advance_ms(5000);
    let migrations = call(&mut world, TARGET, "CLUSTER GETSLOTMIGRATIONS");
    assert!(migrations.contains("failed"), "{migrations}");
    assert_serves_key(&mut world, SOURCE);
}

#[test]
fn restarted_target_waits_for_the_heartbeat_of_a_source_with_a_greater_epoch() {
    let mut world = cluster_with_missed_commit(&[]);
    let lost = lose_and_reset(&mut world, &LOST);
    assert!(call(&mut world, SOURCE, "CLUSTER BUMPEPOCH").starts_with("+BUMPED"));
    // The target's shard stores the source's new epoch, but receives no record.
    let shard = [TARGET, TARGET_REPLICA, F];
    let filter = format!("DEBUG DROP-CLUSTER-PACKET-FILTER {}", kind::RECORD);
    shard.iter().for_each(|it| ok(&mut world, *it, &filter));
    world.network_mut().heal();
    world.advance_ms(3000);
    assert!(!sees_move(&world, TARGET));
    world.suspend_process(SOURCE);
    shard.iter().for_each(|it| world.reboot(*it));
    world.advance_ms(800);
    world.resume_process(SOURCE).unwrap();
    finish_recovery(&mut world, &lost, TARGET);
}
