//! The scenarios of the search. `SHOAL_SYNC_BUDGET=writes+1,losses+1` raises their bounds.

use super::Witness::*;
use super::world::Action;
use super::{A, B, Budget, C, Scenario, Start};

const fn join(replica: usize) -> Action {
    Action::Connect {
        replica,
        primary: A,
        is_full_resync: false,
    }
}

const WITH_B: &[Action] = &[join(B)];
const WITH_B_AND_C: &[Action] = &[join(B), join(C)];
const WRITTEN_WITH_B: &[Action] = &[join(B), Action::Write(A)];
const WRITTEN_WITH_B_AND_C: &[Action] = &[join(B), join(C), Action::Write(A)];

/// Returns the budget for one write, and one failover after which a replica reconnects.
fn one_failover() -> Budget {
    Budget {
        writes: 1,
        changes: 2,
        elections: 1,
        timeouts: 1,
        connects: 1,
        ..Budget::default()
    }
}

/// Returns a scenario in which acknowledgments, proposals and records are delayed.
fn shard(nodes: usize, min_replicas: u8, setup: &'static [Action]) -> Scenario {
    Scenario {
        nodes,
        min_replicas,
        setup,
        slow_acks: true,
        ..Scenario::default()
    }
}

#[test]
fn failover_of_two_nodes_returns_no_stale_read() {
    let budget = Budget {
        writes: 2,
        reads: 1,
        changes: 3,
        ..one_failover()
    };
    let scenario = Scenario {
        budget,
        slow_planes: true,
        ..shard(2, 0, WITH_B)
    };
    scenario.check(124_866, &[WriteAfterFailover, StaleRead, Removed]);
}

#[test]
fn failover_of_three_nodes_returns_no_stale_read() {
    let budget = Budget {
        reads: 1,
        ..one_failover()
    };
    let scenario = Scenario {
        budget,
        ..shard(3, 1, WITH_B_AND_C)
    };
    scenario.check(366_285, &[WriteAfterFailover, StaleRead, Removed]);
}

#[test]
fn resync_after_failover_loses_no_write() {
    let budget = Budget {
        connects: 2,
        ..one_failover()
    };
    let scenario = Scenario {
        budget,
        short_backlog: true,
        slow_acks: false,
        ..shard(3, 1, WITH_B_AND_C)
    };
    scenario.check(107_054, &[WriteAfterFailover, Removed]);
}

#[test]
fn joining_replica_has_every_write() {
    let budget = Budget {
        writes: 2,
        changes: 3,
        closes: 1,
        restarts: 1,
        ..one_failover()
    };
    let scenario = Scenario {
        budget,
        slow_planes: true,
        ..shard(2, 0, &[])
    };
    scenario.check(120_693, &[Joined, WriteAfterFailover, WriteAfterReelection]);
}

#[test]
fn joining_replica_has_the_writes_of_earlier_epochs() {
    let budget = Budget {
        connects: 2,
        ..one_failover()
    };
    let scenario = Scenario {
        budget,
        ..shard(3, 1, WRITTEN_WITH_B)
    };
    scenario.check(66_925, &[Joined, WriteAfterFailover]);
}

#[test]
fn lossy_restarts_of_two_nodes_lose_no_write() {
    let budget = Budget {
        changes: 4,
        connects: 2,
        losses: 2,
        ..one_failover()
    };
    let scenario = Scenario {
        budget,
        ..shard(2, 1, WRITTEN_WITH_B)
    };
    scenario.check(185_833, &[Resigned, Rejoined, WriteAfterFailover]);
}

#[test]
fn lossy_restart_of_three_nodes_loses_no_write() {
    let budget = Budget {
        losses: 1,
        ..one_failover()
    };
    let scenario = Scenario {
        budget,
        slow_acks: false,
        ..shard(3, 0, WRITTEN_WITH_B_AND_C)
    };
    scenario.check(212_325, &[Resigned, Rejoined, Removed, WriteAfterFailover]);
}

#[test]
fn durable_restarts_lose_no_write() {
    let budget = Budget {
        writes: 2,
        connects: 2,
        restarts: 2,
        timeouts: 0,
        ..one_failover()
    };
    let scenario = Scenario {
        budget,
        slow_disks: true,
        short_backlog: true,
        ..shard(2, 1, WITH_B)
    };
    scenario.check(198_404, &[WriteAfterReelection, WriteAfterFailover]);
}

#[test]
fn interrupted_resync_loses_no_write() {
    let budget = Budget {
        writes: 1,
        changes: 3,
        elections: 2,
        connects: 2,
        losses: 1,
        ..Budget::default()
    };
    let scenario = Scenario {
        budget,
        short_backlog: true,
        slow_planes: true,
        ..shard(2, 1, WRITTEN_WITH_B)
    };
    scenario.check(
        355_951,
        &[PromotedDuringResync, Resigned, WriteAfterReelection],
    );
}

#[test]
fn first_sync_set_has_every_write() {
    let budget = Budget {
        cancels: 1,
        connects: 2,
        losses: 1,
        timeouts: 0,
        ..one_failover()
    };
    let scenario = Scenario {
        budget,
        ..shard(2, 1, &[])
    };
    scenario.check(58_145, &[Joined, Resigned, WriteAfterFailover]);
}

#[test]
fn import_into_empty_shard_loses_no_write() {
    let budget = Budget {
        changes: 3,
        cancels: 1,
        connects: 2,
        losses: 1,
        timeouts: 0,
        ..one_failover()
    };
    let scenario = Scenario {
        budget,
        start: Start::NoSlots,
        ..shard(2, 1, &[])
    };
    scenario.check(176_289, &[FailoverAfterImport, Resigned]);
}

#[test]
fn import_while_staged_set_changes_loses_no_write() {
    let budget = Budget {
        writes: 2,
        changes: 3,
        closes: 1,
        ..one_failover()
    };
    let scenario = Scenario {
        budget,
        start: Start::NoSlots,
        slow_planes: true,
        ..shard(2, 0, WITH_B)
    };
    scenario.check(537_729, &[FailoverAfterImport]);
}

#[test]
fn import_while_last_slot_leaves_loses_no_write() {
    let budget = Budget {
        changes: 3,
        elections: 1,
        connects: 1,
        losses: 1,
        ..Budget::default()
    };
    let scenario = Scenario {
        budget,
        start: Start::OtherSlot,
        slow_planes: true,
        ..shard(2, 1, WRITTEN_WITH_B)
    };
    scenario.check(44_488, &[FailoverAfterImport]);
}
