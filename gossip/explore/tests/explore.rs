//! Checks the protocol's invariants under every order of events. The patches in `fuzz/mutants`
//! remove safety rules and expect these tests to fail.

#![allow(
    clippy::print_stderr,
    reason = "the tests print the size of each search"
)]

use shoal_explore::{ManualKind, Report, Scenario};

/// The default number of states after which a search stops. This is enough to detect every bug that
/// the patches in `fuzz/mutants` introduce. `SHOAL_EXPLORE_STATES` overrides it.
const DEFAULT_STATE_LIMIT: usize = 20_000;

/// Searches up to the default state limit, or `SHOAL_EXPLORE_STATES` if set.
fn search(mut scenario: Scenario) -> Report {
    let wanted = std::env::var("SHOAL_EXPLORE_STATES").ok();
    scenario.limits.states = wanted
        .and_then(|number| number.parse().ok())
        .unwrap_or(DEFAULT_STATE_LIMIT);
    let report = scenario.search();
    eprint!("{report}");
    report
}

fn assert_holds_exhaustively(scenario: Scenario, states: usize) {
    let report = scenario.search();
    eprint!("{report}");
    assert!(report.fault.is_none() && report.complete, "{report}");
    assert_eq!(report.states, states, "number of states");
}

fn assert_holds(scenario: Scenario) {
    let report = search(scenario);
    assert!(report.fault.is_none(), "{report}");
}

#[test]
#[ignore = "slow"]
fn only_one_replica_wins_the_election_after_a_primary_crashes() {
    assert_holds_exhaustively(Scenario::election(1), 1_377_683);
}

#[test]
fn each_epoch_has_at_most_one_winner_when_replicas_retry_an_election() {
    assert_holds(Scenario::election(2));
}

#[test]
fn partitioned_primary_gives_up_its_slots_once_its_replica_is_elected() {
    assert_holds(Scenario::partition(1));
}

#[test]
#[ignore = "slow"]
fn restarted_primary_becomes_replica_after_failover() {
    assert_holds(Scenario::primary_restart(1));
}

#[test]
#[ignore = "slow"]
fn restarted_voter_votes_once_per_epoch() {
    assert_holds(Scenario::voter_restart(2, 1));
}

#[test]
#[ignore = "slow"]
fn manual_failover_has_one_winner_per_epoch_in_any_event_order() {
    assert_holds(Scenario::manual_failover(ManualKind::Plain, None));
    assert_holds(Scenario::manual_failover(
        ManualKind::Plain,
        Some(ManualKind::Force),
    ));
}

#[test]
#[ignore = "slow"]
fn shard_ends_up_with_one_primary_when_two_replicas_force_a_takeover_at_once() {
    assert_holds(Scenario::epoch_collision());
}

#[test]
fn slot_migration_completes_despite_crashes() {
    assert_holds(Scenario::slot_migration_with_crashes(1));
    assert_holds_exhaustively(Scenario::slot_migration(), 10_920);
}

#[test]
#[ignore = "slow"]
fn slot_can_be_moved_to_another_primary_even_if_its_owner_fails() {
    assert_holds(Scenario::reassign_failed_primary_slot(1));
    assert_holds(Scenario::slot_migration_with_failure(1));
}

#[test]
fn slot_migration_is_not_undone_by_a_concurrent_failover_or_another_migration() {
    assert_holds(Scenario::slot_migration_with_failover());
    assert_holds(Scenario::two_slot_migrations());
}
