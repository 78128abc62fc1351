//! Slots move while clients write and things fail: nothing that was promised is lost, and everything has its place.

use shoal_sim::OperatorDay;

use crate::seeds::live;

/// How many days are tried without being asked for more.
const DAYS: u64 = 40;

#[test]
fn even_days_leave_everything_in_its_place() {
    let sum = live(0, DAYS, |seed| OperatorDay::from_seed(seed).run());
    assert!(sum.acknowledged > 100 * sum.days, "they write: {sum:?}");
}

#[test]
fn odd_days_leave_everything_in_its_place() {
    live(1, DAYS, |seed| OperatorDay::from_seed(seed).run());
}
