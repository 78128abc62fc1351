//! Elections and role changes.

use core::time::Duration;

use shoal_core::{PrimaryLinkStatus, ReplicationStatus, ToControl};
use shoal_gossip::wire::{Body, Packet};
use shoal_sim::{HostId, SimError, World};
use shoal_slots::{Epoch, ReplOffset, Role};

use crate::support::*;

fn state(world: &mut World, n: HostId) -> String {
    let info = world.cmd(n, "CLUSTER INFO");
    info_field(&info, "cluster_state").to_owned()
}

/// Returns the epochs of the votes that a node has sent.
fn votes(world: &World, n: HostId) -> Vec<Epoch> {
    let sent = world.packets(n).into_iter();
    sent.filter(|packet| matches!(packet.body, Body::AuthAck))
        .map(|packet| packet.header.current_epoch)
        .collect()
}

/// A replica that has not synced since it started has an unknown lag, and may have no data at all.
#[test]
fn replica_never_synced_since_start_is_not_promoted() {
    let mut world = cluster(&[A]);
    world.cmd(A, "SET la2 1");
    world.advance_ms(1000);
    world.kill(A);
    world.kill(D);
    world.restart_empty(D);
    let promoted = world.run_until(Duration::from_secs(15), |world| world.is_primary(D));
    assert_eq!(promoted, Err(SimError::TimedOut));
    assert!(world.logged(D, "this replica never finished a synchronisation"));
}

/// After `CLUSTER REPLICATE`, a replica is flagged as holding another shard's data until it syncs
/// with its new primary. A late status report about the link to the old primary must not clear that
/// flag.
#[test]
fn replica_does_not_count_as_synced_until_its_link_to_the_new_primary_is_up() {
    let mut world = cluster(&[A]);
    world.cmd(A, "SET la2 1");
    world.advance_ms(1000);
    world.kill(B);
    world.cmd(D, &format!("CLUSTER REPLICATE {}", id(B)));
    let checked = world.with_planes(D, |control, _, now| {
        let status = |primary| {
            ToControl::Replication(ReplicationStatus {
                offset: ReplOffset(1000),
                role: Role::Replica,
                primary: id(primary).parse().ok(),
                link: PrimaryLinkStatus::Up {
                    last_io: now.instant,
                },
                loading: false,
                replicas_online: 0,
            })
        };
        assert!(control.gossip().has_foreign_data());
        control.handle_data(now, status(A));
        assert!(control.gossip().has_foreign_data());
        control.handle_data(now, status(B));
        assert!(!control.gossip().has_foreign_data());
    });
    checked.expect("the node is running");
}

#[test]
fn replica_is_promoted_if_its_new_primary_dies_right_after_the_sync() {
    let mut world = cluster(&[A]);
    world.cmd(D, &format!("CLUSTER REPLICATE {}", id(B)));
    world.wait_for(15_000, |world| {
        let status = world.data(D).map(|it| it.replication_status());
        status.is_some_and(|it| it.primary == id(B).parse().ok()) && world.is_in_sync(D)
    });
    assert!(!world.view(D).has_foreign_data());
    world.advance_ms(5);
    world.kill_and_await_promotion(B, D);
}

#[test]
fn failover_promotes_one_replica_and_other_follows() {
    // Prevent the spare replica from migrating to a primary without replicas.
    let mut world = cluster_with(&[A, A], "cluster-migration-barrier 2\n");
    world.cmd(A, "SET la2 1");
    world.advance_ms(1000);
    world.kill(A);
    let took = world.wait_for(15_000, |world| world.is_primary(D) || world.is_primary(E));
    assert!(took < NODE_TIMEOUT * 3, "{took:?}");
    world.advance_ms(3000);
    let (winner, other) = if world.is_primary(D) { (D, E) } else { (E, D) };
    assert!(!world.is_primary(other));
    assert!(world.follows(other, winner));
    for n in [B, C, D, E] {
        assert_eq!(owner_of_slot_0(&world, n), id(winner), "node {n}");
        assert_eq!(state(&mut world, n), "ok", "node {n}");
        let denied = world.logged(n, "Failover auth denied");
        assert!(!denied, "node {n}: {}", world.log());
        let epochs = votes(&world, n);
        assert!(
            epochs.windows(2).all(|pair| pair[0] < pair[1]),
            "node {n}: {epochs:?}"
        );
    }
    assert_eq!(world.cmd(winner, "GET la2"), "$1\r\n1\r\n");
    // The old primary rejoins as a replica.
    world.restart_empty(A);
    world.wait_for(5000, |world| !world.is_primary(A));
}

#[test]
fn primary_that_denies_a_vote_request_can_still_grant_the_next_one() {
    let mut world = cluster_with(&[A], "cluster-replica-no-failover yes\n");
    // The primary is alive, so all voters deny a request that is not forced.
    world.advance_ms(2000);
    let packet = auth_request(&world);
    for n in [B, C] {
        world.clear_steps(n);
        let sender = world.view(n).node(&id(D).parse().unwrap());
        let link = sender.and_then(|node| node.inbound).expect("connected");
        let result = world.with_planes(n, |control, _, now| {
            control.handle_packet(now, link, &packet)
        });
        result.unwrap().expect("a valid packet");
        // Let the voter finish saving the new epoch. A vote, if granted, would be sent after that
        // save.
        world.advance_ms(0);
        assert_eq!(world.count_steps(n, "auth ack"), 0);
        assert!(world.logged(n, "Failover auth denied"), "{}", world.log());
        let gossip = world.view(n);
        assert_eq!(gossip.last_vote_epoch(), Epoch(0));
        // The voter adopted the epoch, but did not vote.
        assert_eq!(gossip.current_epoch(), Epoch(9));
        let disk = world.nodes_conf(n).unwrap();
        assert!(disk.trim_end().ends_with("lastVoteEpoch 0"), "{disk}");
    }
    world.advance_ms(2000);
    // A voter waits before it votes again for the same shard. The denied request must not have
    // started that wait, so a valid request succeeds now.
    assert_eq!(world.cmd(D, "CLUSTER FAILOVER FORCE"), OK);
    world.wait_for(3000, |world| world.is_primary(D));
}

/// Forges a vote request from node D.
fn auth_request(world: &World) -> Vec<u8> {
    let mut header = world.packets(D).pop().expect("D has sent a packet").header;
    header.current_epoch = Epoch(9);
    let packet = Packet {
        header,
        body: Body::AuthRequest,
    };
    packet.encode().to_vec()
}

#[test]
fn manual_failover_loses_no_writes() {
    let mut world = cluster(&[A]);
    for n in 0..50 {
        world.cmd(A, &format!("SET {{la2}}{n} {n}"));
    }
    assert_eq!(world.cmd(D, "CLUSTER FAILOVER"), OK);
    let took = world.wait_for(5000, |world| world.is_primary(D) && !world.is_primary(A));
    assert!(took < Duration::from_millis(1500), "{took:?}");
    world.advance_ms(1500);
    assert_eq!(world.cmd(D, "DBSIZE"), ":50\r\n");
    assert_eq!(state(&mut world, A), "ok");
    assert_eq!(world.cmd(A, "GET la2"), "-MOVED 0 10.0.0.4:7000\r\n");
    assert!(world.cmd(A, "ROLE").contains("connected"));
    // Fail back to the original primary.
    assert_eq!(world.cmd(A, "CLUSTER FAILOVER"), OK);
    world.wait_for(5000, |world| world.is_primary(A) && !world.is_primary(D));
}

#[test]
fn running_manual_failover_times_out_if_the_replica_turns_out_to_differ() {
    let mut world = cluster(&[A]);
    world.cmd(A, "SET la2 1");
    world.suspend_data_plane(A);
    assert_eq!(world.cmd(D, "CLUSTER FAILOVER"), OK);
    let refused = world.with_planes(D, |control, _, now| {
        control.handle_data(now, ToControl::RefuseFailover(true));
    });
    refused.expect("the node is running");
    world.resume_data_plane(A).expect("the node is running");
    world.wait_for(10_000, |world| world.logged(D, "Manual failover timed out"));
    assert!(world.is_primary(A));
    world.kill_and_await_promotion(A, D);
}

#[test]
fn forced_failover_needs_votes_but_not_primary() {
    let mut world = cluster(&[A]);
    world.kill(A);
    assert_eq!(world.cmd(D, "CLUSTER FAILOVER FORCE"), OK);
    let took = world.wait_for(5000, |world| world.is_primary(D));
    assert!(took < Duration::from_millis(500), "{took:?}");
    assert_eq!(votes(&world, B).len() + votes(&world, C).len(), 2);
}

#[test]
fn cluster_failover_takeover_promotes_the_replica_without_an_election() {
    let mut world = cluster(&[A]);
    world.kill(A);
    world.kill(B);
    world.kill(C);
    assert_eq!(world.cmd(D, "CLUSTER FAILOVER TAKEOVER"), OK);
    assert!(world.is_primary(D), "promoted before the reply");
    assert_eq!(world.count_steps(D, "auth request"), 0);
    assert!(world.view(D).config_epoch() > Epoch(4));
}

#[test]
fn primary_resumes_writes_after_manual_failover_times_out() {
    let mut world = cluster(&[A]);
    let client = world.client(A);
    // The replica crashes after its request, so the primary must resume writes by itself.
    assert_eq!(world.cmd(D, "CLUSTER FAILOVER"), OK);
    world.suspend_disk(D);
    world.advance_ms(100);
    world.kill(D);
    assert_eq!(world.ask(client, "SET la2 1"), "");
    world.wait_for(12_000, |world| world.steps(A).contains(&"resume"));
    assert_eq!(world.read(client), OK);
    assert!(world.logged(A, "Manual failover timed out"));
    assert!(world.is_primary(A));
}

#[test]
fn cluster_failover_without_force_is_refused_if_the_primary_is_down() {
    let mut world = cluster_with(&[A], "cluster-replica-no-failover yes\n");
    world.kill(A);
    world.advance_ms(6000);
    let reply = world.cmd(D, "CLUSTER FAILOVER");
    assert_eq!(
        reply,
        "-ERR Master is down or failed, please use CLUSTER FAILOVER FORCE\r\n"
    );
}

#[test]
fn starting_node_sends_no_cluster_bus_packets_until_its_data_is_loaded() {
    let mut world = cluster(&[A]);
    world.with_planes(A, |control, _, now| {
        control.handle_data(now, ToControl::Starting)
    });
    world.clear_steps(A);
    world.advance_ms(1000);
    assert_eq!(world.packets(A).len(), 0);
    let slots = Box::default();
    world.with_planes(A, |control, _, now| {
        control.handle_data(now, ToControl::Loaded { slots })
    });
    world.advance_ms(1000);
    assert!(!world.packets(A).is_empty());
}

#[test]
fn primary_whose_data_thread_hangs_is_replaced_and_rejoins_as_replica() {
    let mut world = cluster(&[A]);
    world.cmd(A, "SET la2 1");
    world.advance_ms(500);
    world.suspend_data_plane(A);
    let took = world.wait_for(20_000, |world| world.is_primary(D));
    assert!(
        took > NODE_TIMEOUT,
        "failed over before the node timeout: {took:?}"
    );
    world.clear_steps(A);
    world.advance_ms(1000);
    assert_eq!(world.packets(A).len(), 0, "a hung node sent packets");
    world.resume_data_plane(A).unwrap();
    world.wait_for(10_000, |world| !world.is_primary(A));
    world.advance_ms(5000);
    for n in [A, B, C, D] {
        assert_eq!(state(&mut world, n), "ok", "node {n}");
        let nodes = world.cmd(n, "CLUSTER NODES");
        assert!(!nodes.contains("fail"), "node {n}: {nodes}{}", world.log());
    }
}

/// A hung primary cannot pause writes for a manual failover. Its replica must take over anyway,
/// within two node timeouts.
#[test]
fn manual_failover_of_hung_primary_completes_within_two_node_timeouts() {
    let mut world = cluster(&[A]);
    world.suspend_data_plane(A);
    assert_eq!(world.cmd(D, "CLUSTER FAILOVER"), OK);
    let took = world.wait_for(20_000, |world| world.is_primary(D));
    assert!(took < 2 * NODE_TIMEOUT, "{took:?}");
}

#[test]
fn node_whose_data_thread_hangs_neither_votes_nor_starts_an_election() {
    let mut world = cluster_with(&[A, A], "cluster-migration-barrier 2\n");
    world.suspend_data_plane(B);
    world.suspend_data_plane(D);
    world.advance(NODE_TIMEOUT + Duration::from_millis(200));
    world.kill(A);
    world.advance_ms(10_000);
    assert!(!world.logged(D, "Starting a failover election"));
    assert_eq!(votes(&world, B), []);
    assert_eq!(world.view(B).last_vote_epoch(), Epoch(0));
    // Only C can vote, and one of three primaries is not a majority.
    assert!(!world.is_primary(E));
    world.resume_data_plane(B).unwrap();
    world.resume_data_plane(D).unwrap();
    world.wait_for(60_000, |world| world.is_primary(D) || world.is_primary(E));
}

#[test]
fn hang_shorter_than_node_timeout_causes_no_failure() {
    let mut world = cluster(&[A]);
    for _ in 0..5 {
        world.suspend_data_plane(A);
        world.advance_ms(1800);
        world.resume_data_plane(A).unwrap();
        world.advance_ms(200);
    }
    for n in [A, B, C, D] {
        assert!(!world.logged(n, "failing"), "{}", world.log());
    }
    assert!(world.is_primary(A));
}

/// The slow cron must not be mistaken for a hung data plane.
#[test]
fn node_with_hz_1_keeps_sending_bus_packets_despite_a_short_node_timeout() {
    let mut world = cluster(&[A]);
    assert_eq!(world.cmd(A, "CONFIG SET hz 1"), OK);
    for n in [A, B, C, D] {
        let client = world.client(n);
        let command = "CONFIG SET cluster-node-timeout 400";
        assert_eq!(world.ask(client, command), OK);
    }
    world.advance_ms(2000);
    for _ in 0..20 {
        world.clear_steps(A);
        world.advance_ms(400);
        assert!(!world.packets(A).is_empty(), "the node sent no packets");
    }
}

#[test]
fn node_timeout_change_applies_immediately() {
    let mut slow = cluster(&[A]);
    let mut fast = cluster(&[A]);
    for n in [A, B, C, D] {
        assert_eq!(fast.cmd(n, "CONFIG SET cluster-node-timeout 500"), OK);
        assert_eq!(slow.cmd(n, "CONFIG SET cluster-node-timeout 6000"), OK);
    }
    let took = |world: &mut World| {
        world.kill(A);
        let failed = |world: &World| world.logged(B, &format!("{} is failing now", id(A)));
        world.wait_for(20_000, failed)
    };
    let (fast, slow) = (took(&mut fast), took(&mut slow));
    assert!(fast < Duration::from_millis(1500), "{fast:?}");
    assert!(slow > Duration::from_millis(5000), "{slow:?}");
}

#[test]
fn spare_replica_migrates_to_orphaned_primary_after_five_seconds() {
    // D and E replicate A, F replicates B, and G replicates C.
    let mut world = cluster(&[A, A, B, C]);
    world.kill(F);
    let failed = |world: &World| world.logged(A, &format!("{} is failing now", id(F)));
    world.wait_for(10_000, failed);
    let moved = |world: &World| world.follows(D, B) || world.follows(E, B);
    let took = world.wait_for(20_000, moved);
    assert!(
        took > Duration::from_millis(4500) && took < Duration::from_millis(7000),
        "{took:?}"
    );
    // The replica with the smaller ID migrates.
    assert!(world.logged(D, "Migrating to orphaned master"));
    world.advance_ms(5000);
    assert!(world.cmd(D, "ROLE").contains("connected"));
}

#[test]
fn replicas_do_not_move_to_orphaned_primary_when_replica_migration_is_disabled() {
    let mut world = cluster_with(&[A, A, B, C], "cluster-allow-replica-migration no\n");
    world.kill(F);
    world.advance_ms(20_000);
    for n in [D, E] {
        assert!(!world.logged(n, "Migrating"), "{}", world.log());
    }
}

#[test]
fn replica_with_an_outdated_config_epoch_is_elected_after_it_learns_the_current_one() {
    // The primary bumped its epoch and crashed. Only the other primaries know the new epoch.
    let mut texts = nodes_confs(&[A]);
    for text in texts.iter_mut().take(3).skip(1).flatten() {
        *text = text.replace(" 0 0 1 connected", " 0 0 7 connected");
        *text = text.replace("currentEpoch 4", "currentEpoch 7");
    }
    let mut world = start(texts, "");
    // Let the replica sync.
    world.advance_ms(500);
    world.kill(A);
    let took = world.wait_for(40_000, |world| world.is_primary(D));
    assert!(took < Duration::from_secs(20), "{took:?}");
    assert!(world.count_steps(B, "update") + world.count_steps(C, "update") > 0);
}

#[test]
fn former_primary_that_learns_of_a_moved_slot_last_rejoins_its_own_shard() {
    let mut world = cluster(&[A]);
    world.kill_and_await_promotion(A, D);
    world.advance_ms(500);
    assert_eq!(
        world.cmd(B, &format!("CLUSTER SETSLOT 5460 NODE {}", id(B))),
        OK
    );
    world.advance_ms(3000);
    world.network_mut().isolate(A, [B]);
    world.restart(A).unwrap();
    world.wait_for(10_000, |world| !world.is_primary(A));
    assert!(world.follows(A, D));
}

#[test]
fn former_primary_follows_a_successor_that_has_gained_a_slot() {
    let mut world = cluster(&[A]);
    world.kill_and_await_promotion(A, D);
    world.advance_ms(500);
    assert_eq!(
        world.cmd(D, &format!("CLUSTER SETSLOT 6000 NODE {}", id(D))),
        OK
    );
    world.advance_ms(3000);
    world.append_conf(A, "\ncluster-allow-replica-migration no\n");
    world.restart(A).unwrap();
    world.wait_for(10_000, |world| world.follows(A, D));
}

/// The world reports a timer that fires endlessly at one instant.
#[test]
fn replica_whose_data_plane_hangs_during_an_election_does_not_spin() {
    let mut world = cluster(&[A]);
    world.network_mut().isolate(D, [A, B, C]);
    world.cmd(D, "CLUSTER FAILOVER FORCE");
    world.advance_ms(10);
    assert!(world.logged(D, "Starting a failover election"));
    world.suspend_data_plane(D);
    assert_eq!(world.run_for(Duration::from_secs(30)), Ok(()));
}
