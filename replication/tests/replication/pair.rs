//! Primaries and replicas connected by pipes that split the bytes at random positions.

use std::time::Duration;

use crate::support::{World, offset, quick_config};
use shoal_replication::{
    CloseReason, DisconnectReason, LagLimit, LinkState, PrimaryEvent, ReplicaEvent, ReplicaStage,
};
use shoal_resp::write_command;
use shoal_slots::ReplId;

const SEEDS: u64 = 40;

fn worlds(nodes: usize) -> impl Iterator<Item = World> {
    (0..SEEDS).map(move |seed| {
        let mut world = World::new(seed, nodes, quick_config());
        world.chunk = [1, 7, 64, 4096][seed as usize % 4];
        world
    })
}

fn close_reason(event: &PrimaryEvent) -> Option<CloseReason> {
    match event {
        PrimaryEvent::Close { reason, .. } => Some(*reason),
        _ => None,
    }
}

#[test]
fn replica_follows_stream_after_full_resync() {
    for mut world in worlds(2) {
        world.write(0, 0, "before", "1");
        assert_eq!(
            world.nodes[0].primary.offset(),
            offset(0),
            "the offset must not advance without a backlog"
        );
        world.follow(1, 0);
        for i in 0..20 {
            world.write(0, i % 3, &format!("key{i}"), "value");
            world.run(7);
        }
        world.catch_up(1);
        world.assert_same(0, 1);
        assert_eq!(world.full_syncs(1), 1);
        world.run(12_000);
        world.catch_up(1);
        let replica = world.nodes[0].primary.replicas().next().unwrap();
        assert_eq!((replica.stage, replica.port), (ReplicaStage::Online, 7001));
        assert_eq!(
            replica.acked,
            world.nodes[0].primary.offset(),
            "the acknowledged offset must include the PINGs in the stream"
        );
    }
}

#[test]
fn disk_based_sync_sends_length_prefixed_snapshot() {
    for seed in 0..SEEDS {
        let mut config = quick_config();
        config.diskless_sync = false;
        let mut world = World::new(seed, 2, config);
        world.write(0, 0, "before", "1");
        world.follow(1, 0);
        world.run(20);
        world.write(0, 0, "during", "2");
        world.catch_up(1);
        world.assert_same(0, 1);
        assert!(
            world.nodes[1]
                .replica_events
                .iter()
                .any(|e| matches!(e, ReplicaEvent::SnapshotStart { len: Some(_), .. }))
        );
    }
}

#[test]
fn broken_link_resumes_with_partial_resync() {
    for mut world in worlds(2) {
        world.sync(1, 0);
        for i in 0..30 {
            world.write(0, 0, &format!("key{i}"), "value");
            if i % 10 == 5 {
                world.run(3);
                world.cut(1);
            }
        }
        world.catch_up(1);
        world.assert_same(0, 1);
        assert_eq!(world.full_syncs(1), 1);
        assert!(
            world.nodes[0].primary.stats().partial >= 1,
            "expected at least one partial resync; other cuts may interrupt a handshake"
        );
    }
}

#[test]
fn transaction_interrupted_by_disconnect_is_applied_once_after_exec_arrives() {
    for mut world in worlds(2) {
        world.sync(1, 0);
        let before = world.nodes[1].primary.offset();
        let mut transaction = Vec::new();
        write_command(&mut transaction, &[b"MULTI"]);
        write_command(&mut transaction, &[b"INCR", b"a"]);
        write_command(&mut transaction, &[b"INCR", b"b"]);
        world.nodes[0].primary.feed(0, &transaction);
        world.run(2_000);
        assert!(
            world.nodes[1].data.is_empty(),
            "nothing may be applied before EXEC arrives"
        );
        assert!(
            world.nodes[1].replica.as_ref().unwrap().offset() <= before.advance(23),
            "the offset may cover the SELECT but not the open transaction"
        );
        world.cut(1);
        world.run(2_000);
        let mut exec = Vec::new();
        write_command(&mut exec, &[b"EXEC"]);
        world.nodes[0].primary.feed(0, &exec);
        world.catch_up(1);
        assert_eq!(
            world.nodes[1].data.len(),
            2,
            "each INCR must be applied once, although it was sent twice"
        );
        assert_eq!(world.full_syncs(1), 1);
    }
}

#[test]
fn sub_replica_receives_identical_stream() {
    for mut world in worlds(3) {
        world.follow(1, 0);
        world.follow(2, 1);
        world.catch_up(1);
        world.catch_up(2);
        for i in 0..10 {
            world.write(0, i % 2, &format!("key{i}"), "value");
        }
        world.catch_up(1);
        world.catch_up(2);
        world.assert_same(0, 2);
        // In the chain 0 -> 1 -> 2, cut the link of node 1. Neither replica may need another full
        // resync.
        let full = (world.full_syncs(1), world.full_syncs(2));
        world.cut(1);
        world.write(0, 0, "late", "1");
        world.catch_up(1);
        world.catch_up(2);
        world.assert_same(0, 2);
        assert_eq!((world.full_syncs(1), world.full_syncs(2)), full);
    }
}

#[test]
fn old_primary_and_other_replicas_need_only_a_partial_resync_after_a_promotion() {
    for mut world in worlds(4) {
        for node in 1..4 {
            world.follow(node, 0);
        }
        world.write(0, 0, "a", "1");
        for node in 1..4 {
            world.catch_up(node);
        }
        let old = world.nodes[0].primary.replid();
        world.promote(1);
        assert_eq!(world.nodes[1].primary.replid2(), old);
        world.write(1, 0, "b", "2");
        world.sync(2, 1);
        // The old primary rejoins as a replica. It accepted no writes after the promotion, so a
        // partial resync is enough.
        world.sync(0, 1);
        // Node 3 still replicates the old primary and has the old replication ID. It also needs
        // only a partial resync.
        world.catch_up(3);
        for node in [0, 2, 3] {
            world.assert_same(1, node);
        }
        assert_eq!(
            world.full_syncs(0),
            0,
            "the old primary must resume from its own replication ID"
        );
        assert_eq!(
            world.full_syncs(2) + world.full_syncs(3),
            2,
            "each replica needs only its initial full resync"
        );
        assert_ne!(world.nodes[3].primary.replid(), old);
    }
}

#[test]
fn old_primary_with_unreplicated_writes_needs_full_resync_to_rejoin() {
    for mut world in worlds(2) {
        world.follow(1, 0);
        world.write(0, 0, "a", "1");
        world.catch_up(1);
        world.promote(1);
        world.write(0, 0, "lost", "x");
        world.write(1, 0, "kept", "y");
        world.sync(0, 1);
        world.assert_same(1, 0);
        assert_eq!(world.full_syncs(0), 1);
        assert_eq!(world.nodes[1].primary.stats().partial_refused, 1);
    }
}

#[test]
fn waiting_replicas_share_one_snapshot() {
    for seed in 0..SEEDS {
        let mut config = quick_config();
        config.diskless_sync_delay = Duration::from_secs(2);
        let mut world = World::new(seed, 3, config);
        world.write(0, 0, "a", "1");
        world.follow(1, 0);
        world.run(1_000);
        world.follow(2, 0);
        world.catch_up(1);
        world.catch_up(2);
        world.assert_same(0, 1);
        world.assert_same(0, 2);
        let snapshots = world.nodes[0]
            .events
            .iter()
            .filter(|e| **e == PrimaryEvent::SnapshotWanted)
            .count();
        assert_eq!(snapshots, 1);
    }
}

#[test]
fn replica_without_link_to_primary_rejects_psync_with_nomasterlink() {
    let mut world = World::new(1, 3, quick_config());
    world.sync(1, 0);
    // Make nodes 0 and 2 replicas of each other. Neither has a working link to a primary, so each
    // rejects the other's PSYNC.
    world.follow(0, 2);
    world.follow(2, 0);
    world.run(20_000);
    let refused = world.nodes[2].replica_events.iter().any(|event| {
        matches!(event, ReplicaEvent::Disconnect(DisconnectReason::Refused(line)) if line.starts_with(b"-NOMASTERLINK"))
    });
    assert!(refused, "{:?}", world.nodes[2].replica_events);
    assert_eq!(
        world.nodes[2].replica.as_ref().unwrap().link(),
        LinkState::Down
    );
}

#[test]
fn value_larger_than_backlog_and_output_buffer_limit_causes_no_resync_loop() {
    let mut config = quick_config();
    config.backlog_size = 16 * 1024;
    config.lag_limit = LagLimit {
        hard_len: 32 * 1024,
        soft_len: 32 * 1024,
        soft_for: Duration::from_secs(1),
    };
    let mut world = World::new(3, 2, config);
    world.chunk = 4096;
    world.window = 4096;
    world.sync(1, 0);
    let value = "x".repeat(1_000_000);
    world.write(0, 0, "big", &value);
    for i in 0..50 {
        world.write(0, 0, &format!("small{i}"), "1");
        world.step();
    }
    world.run(5_000);
    world.catch_up(1);
    world.assert_same(0, 1);
    assert_eq!(
        world.full_syncs(1),
        1,
        "only the initial full resync is expected"
    );
    assert_eq!(world.nodes[0].primary.stats().lag_cuts, 0);
    // Further writes push the large value out of the backlog.
    for i in 0..2000 {
        world.write(0, 0, &format!("more{i}"), "0123456789");
    }
    world.catch_up(1);
    world.write(0, 0, "end", &"y".repeat(40_000));
    world.catch_up(1);
    world.run(2_000);
    assert!(world.nodes[0].primary.backlog().unwrap().memory() < 200_000);
}

#[test]
fn replica_over_lag_limit_is_disconnected_and_resyncs() {
    let mut config = quick_config();
    config.backlog_size = 16 * 1024;
    config.lag_limit = LagLimit {
        hard_len: 64 * 1024,
        soft_len: 0,
        soft_for: Duration::ZERO,
    };
    let mut world = World::new(4, 2, config);
    world.sync(1, 0);
    for i in 0..2000 {
        world.write(0, 0, &format!("key{i}"), &"v".repeat(100));
    }
    let stats = world.nodes[0].primary.stats();
    assert_eq!(stats.lag_cuts, 1);
    world.chunk = 1 << 16;
    world.catch_up(1);
    world.assert_same(0, 1);
    assert_eq!(world.full_syncs(1), 2);
    let mut reasons = world.nodes[0].events.iter().filter_map(close_reason);
    assert!(reasons.any(|reason| matches!(reason, CloseReason::LagLimit { .. })));
}

/// Also checks that a paused primary sends neither PING nor GETACK, so its offset stays constant.
#[test]
fn replica_acknowledges_immediately_when_the_primary_sends_getack() {
    let mut world = World::new(5, 2, quick_config());
    world.sync(1, 0);
    world.write(0, 0, "a", "1");
    let target = world.nodes[0].primary.offset();
    assert_eq!(world.nodes[0].primary.count_acked(target), 0);
    assert!(world.nodes[0].primary.request_acks());
    world.chunk = 4096;
    world.run(100);
    assert_eq!(
        world.nodes[0].primary.count_acked(target),
        1,
        "GETACK must trigger an ACK before the periodic one"
    );
    world.nodes[0].primary.set_paused(true);
    let before = world.nodes[0].primary.offset();
    assert!(!world.nodes[0].primary.request_acks());
    world.run(60_000);
    assert_eq!(
        world.nodes[0].primary.offset(),
        before,
        "a paused primary must send neither PING nor GETACK"
    );
    assert_eq!(world.nodes[1].replica.as_ref().unwrap().offset(), before);
}

#[test]
fn backlog_is_freed_after_ttl_without_replicas() {
    let mut config = quick_config();
    config.backlog_ttl = Duration::from_secs(10);
    let mut world = World::new(6, 2, config);
    world.follow(1, 0);
    world.write(0, 0, "a", "1");
    world.catch_up(1);
    let history = world.nodes[0].primary.history();
    world.promote(1);
    world.run(15_000);
    let forgotten = world.nodes[0].primary.history();
    assert_eq!(forgotten.offset, history.offset);
    assert_ne!(forgotten.replid, history.replid);
    assert_eq!(world.nodes[0].primary.replid2(), ReplId::NONE);
    assert!(!world.nodes[0].primary.has_backlog());
    world.write(0, 0, "b", "2");
    assert_eq!(
        world.nodes[0].primary.offset(),
        history.offset,
        "the offset must not advance once the backlog is freed"
    );
}

#[test]
fn stalled_link_times_out_on_both_sides() {
    let mut world = World::new(7, 2, quick_config());
    world.sync(1, 0);
    world.chunk = 0;
    world.window = 0;
    // With no bytes delivered, both sides disconnect after `repl-timeout`.
    let end = world.now + 70_000_000;
    while world.now < end {
        world.now += 500_000;
        let now = world.now();
        world.nodes[0].primary.handle_timeout(now);
        world.nodes[1].replica.as_mut().unwrap().handle_timeout(now);
    }
    let closed = std::iter::from_fn(|| world.nodes[0].primary.poll_event())
        .any(|event| close_reason(&event) == Some(CloseReason::Timeout));
    let replica = world.nodes[1].replica.as_mut().unwrap();
    let left = std::iter::from_fn(|| replica.poll_event())
        .any(|e| e == ReplicaEvent::Disconnect(DisconnectReason::Timeout));
    assert!(closed && left);
}

#[test]
fn replication_simulation_with_same_seed_is_deterministic() {
    let run = || {
        let mut world = World::new(11, 3, quick_config());
        world.follow(1, 0);
        world.follow(2, 1);
        world.write(0, 0, "a", "1");
        world.catch_up(2);
        (
            world.now,
            world.nodes[0].primary.history(),
            format!("{:?}", world.nodes[2].replica_events),
        )
    };
    assert_eq!(run(), run());
}
