//! Checks that writes that `WAIT` confirmed on a replica survive a failover to that replica.

use shoal_sim::{InjectedBug, Scenario};

use crate::seeds::{first_detection, run_scenarios};

/// The number of seeds in the full tier.
const SEEDS: u64 = 60;

#[test]
fn writes_confirmed_by_wait_survive_failover_with_even_seeds() {
    let totals = run_scenarios(0, SEEDS, Scenario::failovers);
    assert!(
        totals.confirmed > 20 * totals.runs,
        "too few writes were confirmed: {totals:?}"
    );
    assert!(
        totals.runs == 1 || totals.promoted > 0,
        "no replica was promoted: {totals:?}"
    );
}

#[test]
fn writes_confirmed_by_wait_survive_failover_with_odd_seeds() {
    run_scenarios(1, SEEDS, Scenario::failovers);
}

#[test]
fn simulator_detects_injected_bug_where_replica_acknowledges_data_it_lacks() {
    let text = first_detection(50, |seed| {
        let scenario = Scenario::failovers(seed).with_bug(InjectedBug::ConfirmTooMuch);
        scenario.run(&mut |_| {}).outcome
    });
    let text = text.expect("a check detects the injected bug");
    assert!(text.contains("lost a confirmed write"), "{text}");
}

#[test]
fn failover_scenario_is_deterministic() {
    let log = || Scenario::failovers(3).run(&mut |_| {}).outcome.log;
    assert_eq!(log(), log());
}
