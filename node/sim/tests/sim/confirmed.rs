//! Checks that writes that `WAIT` confirmed on a replica survive a failover to that replica.

use shoal_sim::{Sabotage, Scenario};

use crate::seeds::{first_detection, run_scenarios};

/// The default number of seeds.
const SEEDS: u64 = 60;

#[test]
fn confirmed_writes_survive_failover_even_seeds() {
    let sum = run_scenarios(0, SEEDS, Scenario::failovers);
    assert!(sum.confirmed > 20 * sum.days, "they wait: {sum:?}");
    assert!(
        sum.days == 1 || sum.promoted > 0,
        "somebody takes over: {sum:?}"
    );
}

#[test]
fn confirmed_writes_survive_failover_odd_seeds() {
    run_scenarios(1, SEEDS, Scenario::failovers);
}

#[test]
fn checker_detects_replica_that_acknowledges_data_it_lacks() {
    let text = first_detection(50, |seed| {
        let day = Scenario::failovers(seed).sabotaged(Sabotage::ConfirmTooMuch);
        day.run(&mut |_| {}).outcome
    });
    let text = text.expect("it is noticed");
    assert!(text.contains("and had"), "{text}");
}

#[test]
fn failover_scenario_is_deterministic() {
    let log = || Scenario::failovers(3).run(&mut |_| {}).outcome.log;
    assert_eq!(log(), log());
}
