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

fn assert_holds_exhaustively(scenario: Scenario) {
    let report = scenario.search();
    eprint!("{report}");
    assert!(report.fault.is_none() && report.complete, "{report}");
}

fn assert_holds(scenario: Scenario) {
    let report = search(scenario);
    assert!(report.fault.is_none(), "{report}");
}

#[test]
fn election_has_one_winner() {
    assert_holds_exhaustively(Scenario::election(1));
}

#[test]
fn two_elections_have_one_winner_per_epoch() {
    assert_holds(Scenario::election(2));
}

#[test]
fn partitioned_primary_yields_to_elected_replica() {
    assert_holds(Scenario::partition(1));
}

#[test]
fn restarted_primary_becomes_replica_after_failover() {
    assert_holds(Scenario::primary_restart(1));
}

#[test]
fn restarted_voter_votes_once_per_epoch() {
    assert_holds(Scenario::voter_restart(2, 1));
}

#[test]
fn manual_failover_has_one_winner_per_epoch_in_any_event_order() {
    assert_holds(Scenario::manual_failover(ManualKind::Plain, None));
    assert_holds(Scenario::manual_failover(
        ManualKind::Plain,
        Some(ManualKind::Force),
    ));
}

#[test]
fn epoch_collision_leaves_one_primary() {
    assert_holds(Scenario::epoch_collision());
}

#[test]
fn slot_migration_completes_despite_crashes() {
    assert_holds_exhaustively(Scenario::slot_migration());
    assert_holds(Scenario::slot_migration_with_crashes(1));
}

#[test]
fn slot_migration_completes_when_source_fails() {
    assert_holds(Scenario::reassign_failed_primary_slot(1));
    assert_holds(Scenario::slot_migration_with_failure(1));
}

#[test]
fn migrated_slot_survives_concurrent_epoch_bumps() {
    assert_holds(Scenario::slot_migration_with_failover());
    assert_holds(Scenario::two_slot_migrations());
}
