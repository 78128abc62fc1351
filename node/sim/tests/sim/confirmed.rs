//! What a replica has confirmed survives the failover to it.

use shoal_sim::{Sabotage, Scenario};

use crate::seeds::{caught, survive};

/// How many days are tried without being asked for more.
const DAYS: u64 = 60;

#[test]
fn even_days_keep_what_the_promoted_had_confirmed() {
    let sum = survive(0, DAYS, Scenario::failovers);
    assert!(sum.confirmed > 20 * sum.days, "they wait: {sum:?}");
    assert!(
        sum.days == 1 || sum.promoted > 0,
        "somebody takes over: {sum:?}"
    );
}

#[test]
fn odd_days_keep_what_the_promoted_had_confirmed() {
    survive(1, DAYS, Scenario::failovers);
}

#[test]
fn a_replica_that_confirms_too_much_is_caught() {
    let text = caught(50, |seed| {
        let day = Scenario::failovers(seed).sabotaged(Sabotage::ConfirmTooMuch);
        day.run(&mut |_| {}).outcome
    });
    let text = text.expect("it is noticed");
    assert!(text.contains("and had"), "{text}");
}

#[test]
fn the_same_day_is_the_same_twice() {
    let log = || Scenario::failovers(3).run(&mut |_| {}).outcome.log;
    assert_eq!(log(), log());
}
