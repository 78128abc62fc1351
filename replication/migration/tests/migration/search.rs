//! Exhaustive searches with small bounds. The example `search` has larger bounds.

use crate::model::Fault::{Cancel, Crash, Disconnect, Isolate, Stall};
use crate::model::Node::{Source, Target};
use crate::model::{Fault, Violation, is_window, search};

/// Searches with each set of faults, and checks the total number of states.
#[track_caller]
fn assert_safe<const N: usize>(sets: &[[Fault; N]], writes: u8, states: usize) {
    let mut total = 0;
    for faults in sets {
        let report = search(faults, writes);
        assert_eq!(report.counterexample, None, "{faults:?}");
        assert!(report.states > 100, "the migration made no progress");
        total += report.states;
    }
    assert_eq!(total, states, "number of states");
}

#[test]
fn search_without_faults_finds_no_violation() {
    assert_safe(&[[]], 3, 1_281);
}

#[test]
fn search_with_any_single_fault_finds_no_violation() {
    assert_safe(&Fault::ALL.map(|fault| [fault]), 1, 82_874);
}

#[test]
fn search_with_a_crash_and_a_second_fault_finds_no_violation() {
    let pairs = [[Crash(Target), Cancel], [Crash(Source), Disconnect]];
    assert_safe(&pairs, 1, 12_460);
}

#[test]
fn search_in_each_documented_window_finds_the_violation() {
    let cases = [
        ([Stall, Crash(Source)], 1, Violation::DeletedTooEarly),
        ([Crash(Target), Isolate(Source)], 0, Violation::TwoWriters),
        ([Crash(Target), Isolate(Target)], 0, Violation::CopyRemains),
    ];
    for (faults, writes, expected) in cases {
        assert!(is_window(faults[0], faults[1], expected));
        let (violation, trace) = search(&faults, writes).counterexample.unwrap();
        assert_eq!(violation, expected, "{trace:?}");
    }
}
