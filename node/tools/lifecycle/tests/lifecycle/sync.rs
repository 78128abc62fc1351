//! Operations on clusters with synchronous replication.

use core::time::Duration;

use shoal_lifecycle::{Goal, Measure};
use shoal_sim::HostId;

use crate::harness::*;
use crate::writer::Writer;

impl Harness {
    /// Returns a cluster in which each shard has a sync set of two nodes.
    pub fn with_sync(min_replicas: u8) -> Self {
        let mut harness = Self::with_voters(1, [A, B, C]);
        harness.enable_sync(min_replicas);
        harness
    }

    pub fn enable_sync(&mut self, min_replicas: u8) {
        let min = format!("min-sync-replicas {min_replicas}");
        for setting in [&min, "sync-replication yes"] {
            self.command(A, &format!("CLUSTER CONFIG-SET {setting}"));
            self.advance(Duration::from_millis(500));
        }
        for replica in [D, E, F] {
            self.await_sync_state(replica, "member");
        }
    }

    fn has_sync_state(&mut self, host: HostId, state: &str) -> bool {
        let info = self.command(host, "INFO replication");
        info.contains(&format!("sync_state:{state}\r\n"))
    }

    pub fn await_sync_state(&mut self, host: HostId, state: &str) {
        for _ in 0..200 {
            if self.has_sync_state(host, state) {
                return;
            }
            self.advance(Duration::from_millis(50));
        }
        panic!("{}", self.command(host, "INFO replication"));
    }
}

#[test]
fn shard_is_added_filled_and_removed_without_losing_writes() {
    let mut harness = Harness::with_sync(1);
    harness.reach(&add_shard());
    harness.reach(&Goal::Rebalance(Measure::Slots));
    harness.assert_layout("A:4096+D B:4096+E C:4096+F X:4096+Y");
    assert!(harness.has_sync_state(X, "ok") && harness.has_sync_state(Y, "member"));
    harness.reach(&Goal::RemoveShard(member(X)));
    harness.assert_layout("A:5462+D B:5461+E C:5461+F");
}

#[test]
fn added_replica_is_a_member_when_the_operation_ends() {
    let mut harness = Harness::with_sync(1);
    let (new, of) = (address(X), Some(member(B)));
    harness.reach(&Goal::AddReplica { new, of });
    assert!(harness.has_sync_state(X, "member"));
    assert_eq!(harness.reach(&Goal::Promote(member(X))).kinds(), "promote");
    harness.await_sync_state(B, "member");
    harness.assert_layout("A:5461+D C:5462+F X:5461+B+E");
}

#[test]
fn replacement_of_a_running_or_dead_node_restores_the_sync_set() {
    for (old, is_dead, primary, layout) in [
        (B, false, X, "A:5461+D C:5462+F X:5461+E"),
        (B, true, E, "A:5461+D C:5462+F E:5461+X"),
        (E, false, B, "A:5461+D B:5461+X C:5462+F"),
        (E, true, B, "A:5461+D B:5461+X C:5462+F"),
    ] {
        let mut harness = Harness::with_sync(1);
        if is_dead {
            harness.kill(old);
        }
        harness.reach(&replace(old, false));
        harness.await_sync_state(primary, "ok");
        harness.assert_layout(layout);
    }
}

#[test]
fn forced_replacement_of_a_lost_shard_serves_once_it_has_a_replica() {
    let mut harness = Harness::with_sync(1);
    harness.kill(E);
    harness.kill(B);
    // The new shard starts without the counters.
    harness.writer = Writer::new();
    harness.reach(&replace(B, true));
    let (new, of) = (address(Y), Some(member(X)));
    harness.reach(&Goal::AddReplica { new, of });
    harness.await_sync_state(X, "ok");
    assert!(harness.layout().contains("X:5461"), "{}", harness.layout());
}

#[test]
fn migration_to_a_shard_without_replicas_or_key_by_key_is_refused_before_any_change() {
    let mut harness = Harness::with_sync(1);
    let (primary, replicas) = (address(X), Vec::new());
    harness.reach(&Goal::AddShard { primary, replicas });
    let (error, mutations) = harness.fail(&Goal::Rebalance(Measure::Slots));
    assert!(error.contains("Add a replica") && mutations == 0, "{error}");
    harness.disable_atomic_migration();
    let (error, mutations) = harness.fail(&Goal::Rebalance(Measure::Slots));
    assert!(error.contains("key by key") && mutations == 0, "{error}");
}

#[test]
fn replica_outside_the_sync_set_is_not_promoted_even_by_force() {
    let mut harness = Harness::with_sync(0);
    harness.command(E, "CONFIG SET sync-eligible no");
    harness.await_sync_state(E, "not-member");
    let (error, mutations) = harness.fail(&Goal::Promote(member(E)));
    assert!(error.contains("sync-eligible") && mutations == 0, "{error}");
    harness.advance(Duration::from_secs(2));
    harness.kill(B);
    for goal in [replace(B, true), Goal::ForceFailover(member(E))] {
        let (error, mutations) = harness.fail(&goal);
        assert!(error.contains("UNCLEAN") && mutations == 0, "{error}");
    }
}
