//! Checks the protocol's invariants under every order of events. The patches in `fuzz/mutants`
//! remove safety rules and expect these tests to fail.

#![allow(clippy::print_stderr, reason = "what was visited is worth reading")]

use shoal_explore::{ManualKind, Report, Scenario};

/// Default state limit. Every known mutation is detected within it; longer runs can raise it.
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

fn holds_everywhere(scenario: Scenario) {
    let report = scenario.search();
    eprint!("{report}");
    assert!(report.fault.is_none() && report.complete, "{report}");
}

fn holds(scenario: Scenario) {
    let report = search(scenario);
    assert!(report.fault.is_none(), "{report}");
}

#[test]
fn election_has_one_winner() {
    holds_everywhere(Scenario::election(1));
}

#[test]
fn two_elections_have_one_winner_per_epoch() {
    holds(Scenario::election(2));
}

#[test]
fn partitioned_primary_yields_to_elected_replica() {
    holds(Scenario::partition(1));
}

#[test]
fn restarted_primary_becomes_replica_after_failover() {
    holds(Scenario::return_of_the_primary(1));
}

#[test]
fn restarted_voter_votes_once_per_epoch() {
    holds(Scenario::forgetful_voter(2, 1));
}

#[test]
fn manual_failover_preserves_invariants() {
    holds(Scenario::manual_failover(ManualKind::Plain, None));
    holds(Scenario::manual_failover(
        ManualKind::Plain,
        Some(ManualKind::Force),
    ));
}

#[test]
fn epoch_collision_leaves_one_primary() {
    holds(Scenario::epoch_collision());
}

#[test]
fn slot_migration_completes_despite_crashes() {
    holds_everywhere(Scenario::slot_migration());
    holds(Scenario::slot_migration_with_crashes(1));
}

#[test]
fn slot_migration_completes_when_source_fails() {
    holds(Scenario::slot_of_the_dead(1));
    holds(Scenario::slot_migration_with_failure(1));
}

#[test]
fn migrated_slot_survives_concurrent_epoch_bumps() {
    holds(Scenario::slot_migration_with_failover());
    holds(Scenario::two_slot_migrations());
}
