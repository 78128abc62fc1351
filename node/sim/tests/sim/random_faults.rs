//! Two hundred bad days: every invariant holds on every step, and every cluster finds itself again.

use shoal_sim::{Sabotage, Scenario, Stuck, Violation};

use crate::seeds::survive;

/// How many days are tried without being asked for more.
const DAYS: u64 = 200;

#[test]
fn even_days_hold_every_invariant() {
    survive(0, DAYS, Scenario::from_seed);
}

#[test]
fn odd_days_hold_every_invariant() {
    survive(1, DAYS, Scenario::from_seed);
}

#[test]
fn the_same_seed_gives_the_same_event_log() {
    let log = |seed| Scenario::from_seed(seed).run(&mut |_| {}).outcome.log;
    for seed in 0..4 {
        assert!(log(seed).events() > 100, "something happened");
        assert_eq!(log(seed), log(seed), "seed {seed}");
    }
    assert_ne!(log(1).fingerprint(), log(2).fingerprint());
}

/// Days on which votes are sent before they are on disk.
fn careless(seed: u64) -> Scenario {
    Scenario::from_seed(seed).sabotaged(Sabotage::ForgetToWaitForTheDisk)
}

fn is_caught(scenario: &Scenario) -> bool {
    let result = scenario.run(&mut |_| {}).outcome.result;
    matches!(
        result,
        Err(Stuck::Violated(
            Violation::VoteNotOnDisk { .. } | Violation::TwoVotes { .. }
        ))
    )
}

#[test]
fn what_goes_wrong_is_told_as_a_short_file() {
    let days = (0..50).map(careless);
    let day = days
        .into_iter()
        .find(is_caught)
        .expect("the checker sleeps");
    let shrunk = day.shrink(200).expect("it goes wrong");
    let text = shrunk.scenario.to_string();
    // Somebody has to die for an election.
    assert!(shrunk.scenario.steps.len() <= 3, "{text}");
    let again: Scenario = text.parse().expect("it is a scenario");
    assert!(
        is_caught(&again.sabotaged(Sabotage::ForgetToWaitForTheDisk)),
        "{text}"
    );
}
