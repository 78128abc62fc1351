//! Plans check that their end state fits into the memory of each node.

use std::time::Duration;

use shoal_lifecycle::{Force, Frame, Goal, Shards, Slot};
use shoal_observer::Info;
use shoal_sim::HostId;

use crate::harness::*;

const CONF: &str = "maxmemory-policy allkeys-lru\nrepl-backlog-size 16kb\n";

fn limit(harness: &mut Harness, host: HostId, limit: &str) {
    harness.command(host, &format!("CONFIG SET maxmemory {limit}"));
}

/// Returns a cluster in which one slot of `C` has 3 MB, and the goal to move that slot to `B`.
fn with_large_slot(seed: u64) -> (Harness, Goal) {
    let mut harness = Harness::with_conf(seed, CONF);
    harness.command(C, "SETRANGE {a}large 3000000 x");
    let slots = Box::new([Slot::of_key(b"a")].into_iter().collect());
    let to = member(B);
    (harness, Goal::MoveSlots { slots, to })
}

#[test]
fn large_slot_is_refused_if_the_target_or_its_replica_would_evict_keys() {
    let (mut harness, goal) = with_large_slot(1);
    for host in [B, E] {
        limit(&mut harness, host, "2mb");
        harness.assert_refused(&goal, &format!("{} will need about", address(host)));
        limit(&mut harness, host, "16mb");
    }
    harness.reach(&goal);
}

#[test]
fn replica_that_would_refuse_writes_does_not_hide_the_evictions_of_its_primary() {
    let (mut harness, goal) = with_large_slot(6);
    harness.command(E, "CONFIG SET maxmemory-policy noeviction maxmemory 2mb");
    limit(&mut harness, B, "3mb");
    harness.assert_refused(&goal, "would evict keys");
}

#[test]
fn overestimate_of_a_slot_that_stays_does_not_hide_a_large_slot() {
    let (mut harness, goal) = with_large_slot(7);
    limit(&mut harness, B, "2mb");
    harness.command(C, "SET {d}small x");
    let count = format!("COUNTKEYSINSLOT\r\n$5\r\n{}\r\n", Slot::of_key(b"d"));
    harness.intercept = Some(Box::new(move |_, request| {
        let counts = String::from_utf8_lossy(request.bytes()).contains(&count);
        counts.then(|| Ok(vec![Frame::Integer(100_000_000); request.command_count()]))
    }));
    harness.assert_refused(&goal, "would evict keys");
}

#[test]
fn replica_whose_larger_backlog_would_displace_keys_is_not_promoted() {
    let (mut harness, _) = with_large_slot(8);
    limit(&mut harness, C, "5mb");
    harness.command(F, "CONFIG SET maxmemory 5mb repl-backlog-size 3mb");
    harness.assert_refused(&Goal::Promote(member(F)), "would evict keys");
}

#[test]
fn nodes_count_as_full_caches_only_while_they_evict_keys() {
    let mut harness = Harness::with_conf(9, CONF);
    harness.writer.is_paused = true;
    for (host, tag, maximum) in [(C, "a", "4mb"), (B, "c", "4500kb")] {
        limit(&mut harness, host, maximum);
        for key in 0..120 {
            harness.command(host, &format!("SETRANGE {{{tag}}}{key} 40000 x"));
        }
    }
    for key in 0..8 {
        harness.command(C, &format!("SETRANGE {{d}}{key} 40000 x"));
    }
    let slots = Box::new([Slot::of_key(b"d")].into_iter().collect());
    let to = member(B);
    let goal = Goal::MoveSlots { slots, to };
    assert_eq!(harness.plan(&goal).steps.len(), 1);
    harness.world.run_for(Duration::from_secs(61)).unwrap();
    harness.assert_refused(&goal, "would evict keys");
}

#[test]
fn target_needs_headroom_unless_the_source_has_less() {
    let (mut harness, goal) = with_large_slot(5);
    // The statistics of a command use memory from its first call on.
    harness.command(C, "CONFIG SET maxmemory-policy noeviction");
    limit(&mut harness, B, "3mb");
    harness.assert_refused(&goal, "would evict keys");
    let [source, target] = [C, B].map(|host| {
        let info = Info::new(harness.command(host, "INFO memory"));
        info.number::<u64>("used_memory").unwrap()
    });
    limit(
        &mut harness,
        B,
        &((source + target) * 106 / 100).to_string(),
    );
    harness.assert_refused(&goal, "after a few writes");
    limit(&mut harness, C, &(source * 102 / 100).to_string());
    assert_eq!(harness.plan(&goal).steps.len(), 1);
}

#[test]
fn plan_is_checked_again_if_a_limit_has_changed_since_its_confirmation() {
    let (mut harness, goal) = with_large_slot(2);
    harness.before_confirmation = Some(|harness| limit(harness, B, "2mb"));
    harness.assert_refused(&goal, "would evict keys");
}

#[test]
fn operation_stops_if_the_target_evicts_keys_despite_the_measurement() {
    let (mut harness, goal) = with_large_slot(4);
    limit(&mut harness, B, "2mb");
    harness.writer.is_paused = true;
    harness.intercept = Some(Box::new(|_, request| {
        let counts = String::from_utf8_lossy(request.bytes()).contains("COUNTKEYSINSLOT");
        counts.then(|| Ok(vec![Frame::Integer(0); request.command_count()]))
    }));
    let (error, _) = harness.fail(&goal);
    assert!(error.contains("has evicted"), "{error}");
}

#[test]
fn failover_avoids_a_replica_that_would_evict_keys() {
    let (mut harness, _) = with_large_slot(3);
    let (new, of) = (address(X), Some(member(C)));
    harness.reach(&Goal::AddReplica { new, of });
    for (small, large) in [(X, F), (X, C)] {
        limit(&mut harness, small, "2mb");
        harness.assert_refused(&Goal::Promote(member(small)), "would evict keys");
        let primary = harness.world.owner_of(b"a").unwrap();
        harness.reach(&Goal::Failover {
            shards: Shards::From(member(primary)),
            force: Force::None,
            unclean: false,
        });
        assert_eq!(harness.world.owner_of(b"a"), Some(large));
        harness.wait_until(|it| it.world.is_in_sync(primary));
    }
}
