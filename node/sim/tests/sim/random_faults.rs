//! Random scenarios: every invariant holds at every step, and every cluster recovers.

use shoal_sim::{InjectedBug, Scenario, SimError, Violation};

use crate::seeds::run_scenarios;

/// The number of seeds in the full tier.
const SEEDS: u64 = 200;

#[test]
fn cluster_recovers_from_random_faults_with_even_seeds() {
    run_scenarios(0, SEEDS, Scenario::from_seed);
}

#[test]
fn cluster_recovers_from_random_faults_with_odd_seeds() {
    run_scenarios(1, SEEDS, Scenario::from_seed);
}

#[test]
fn same_seed_gives_same_event_log() {
    let log = |seed| Scenario::from_seed(seed).run(&mut |_| {}).outcome.log;
    for seed in 0..4 {
        assert!(log(seed).events() > 100, "too few events");
        assert_eq!(log(seed), log(seed), "seed {seed}");
    }
    assert_ne!(log(1).fingerprint(), log(2).fingerprint());
}

/// Returns a scenario in which votes are sent before they are durable.
fn with_early_votes(seed: u64) -> Scenario {
    Scenario::from_seed(seed).with_bug(InjectedBug::ForgetToWaitForTheDisk)
}

fn is_caught(scenario: &Scenario) -> bool {
    let result = scenario.run(&mut |_| {}).outcome.result;
    matches!(
        result,
        Err(SimError::Violated(
            Violation::VoteNotOnDisk { .. } | Violation::TwoVotes { .. }
        ))
    )
}

#[test]
fn failing_scenario_shrinks_to_short_reproducer() {
    let scenarios = (0..50).map(with_early_votes);
    let scenario = scenarios
        .into_iter()
        .find(is_caught)
        .expect("a check detects the injected bug");
    let shrunk = scenario.shrink(200).expect("the scenario fails");
    let text = shrunk.scenario.to_string();
    // The injected bug needs only an election, so a crash and a few other steps must suffice to
    // reproduce it.
    assert!(shrunk.scenario.steps.len() <= 3, "{text}");
    let again: Scenario = text.parse().expect("the scenario parses");
    assert!(
        is_caught(&again.with_bug(InjectedBug::ForgetToWaitForTheDisk)),
        "{text}"
    );
}
