//! The scenarios of the search. `SHOAL_SYNC_BUDGET=writes+1,losses+1` raises their bounds.

use super::Witness::*;
use super::data::LEASE_MS;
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
    scenario.check(394_181, &[WriteAfterFailover, StaleRead, Removed]);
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
    scenario.check(111_806, &[WriteAfterFailover, Removed]);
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
    scenario.check(138_129, &[Joined, WriteAfterFailover, WriteAfterReelection]);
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
    scenario.check(68_101, &[Joined, WriteAfterFailover]);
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
    scenario.check(186_028, &[Resigned, Rejoined, WriteAfterFailover]);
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
    scenario.check(231_365, &[Resigned, Rejoined, Removed, WriteAfterFailover]);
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
    scenario.check(230_147, &[WriteAfterReelection, WriteAfterFailover]);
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
        356_284,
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
    scenario.check(61_244, &[Joined, Resigned, WriteAfterFailover]);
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
    scenario.check(185_237, &[FailoverAfterImport, Resigned]);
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
    scenario.check(44_603, &[FailoverAfterImport]);
}

/// Returns a scenario in which node A has a read lease, and the replicas have made no promise that a
/// release would leave.
fn leased(nodes: usize, budget: Budget) -> Scenario {
    const TWO: &[Action] = &[join(B), Action::Elapse, Action::Read(A)];
    const THREE: &[Action] = &[join(B), join(C), Action::Elapse, Action::Read(A)];
    Scenario {
        budget,
        lease_ms: LEASE_MS,
        ..shard(nodes, 0, if nodes == 2 { TWO } else { THREE })
    }
}

/// Returns the budget for one write after a failover, which waits for one lease.
fn one_lease() -> Budget {
    Budget {
        ticks: 1,
        connects: 0,
        ..one_failover()
    }
}

#[test]
fn renewed_or_released_lease_returns_no_stale_read() {
    let budget = Budget {
        reads: 1,
        releases: 1,
        ticks: 2,
        ..one_lease()
    };
    leased(2, budget).check(
        117_172,
        &[LeaseAfterFailover, WriteAfterFailover, WriteWithoutWait],
    );
}

#[test]
fn restarted_member_keeps_its_promise() {
    let budget = Budget {
        restarts: 1,
        changes: 3,
        ..one_lease()
    };
    leased(2, budget).check(5_675, &[LeaseAfterFailover, WriteAfterFailover]);
}

#[test]
fn shortened_lease_returns_no_stale_read() {
    let budget = Budget {
        options: 1,
        changes: 4,
        restarts: 1,
        ticks: 0,
        ..one_lease()
    };
    let scenario = Scenario {
        slow_planes: true,
        slow_acks: false,
        ..leased(2, budget)
    };
    scenario.check(
        83_918,
        &[LeaseAfterFailover, WriteAfterFailover, LeaseEnded],
    );
}

#[test]
fn new_lease_returns_no_stale_read() {
    let budget = Budget {
        options: 1,
        changes: 3,
        reads: 1,
        ..one_lease()
    };
    let scenario = Scenario {
        lease_ms: 0,
        ..leased(2, budget)
    };
    scenario.check(67_251, &[LeaseAfterFailover, WriteAfterFailover]);
}

#[test]
fn second_successor_awaits_the_first_lease() {
    let budget = Budget {
        elections: 2,
        changes: 3,
        connects: 1,
        releases: 1,
        ticks: 0,
        ..one_lease()
    };
    let scenario = Scenario {
        slow_acks: false,
        ..leased(3, budget)
    };
    scenario.check(717_508, &[LeaseAfterFailover, WriteWithoutWait]);
}
