//! Exhaustive searches with small bounds. The example `search` has larger bounds.

use crate::model::Fault::{Cancel, Crash, Disconnect, Isolate, Stall};
use crate::model::Node::{Source, Target};
use crate::model::{Fault, Violation, is_window, search};

#[track_caller]
fn assert_safe(faults: &[Fault], writes: u8) {
    let report = search(faults, writes);
    assert_eq!(report.counterexample, None, "{faults:?}");
    assert!(report.states > 100, "the migration made no progress");
}

#[test]
fn search_without_faults_finds_no_violation() {
    assert_safe(&[], 3);
}

#[test]
fn search_with_any_single_fault_finds_no_violation() {
    for fault in Fault::ALL {
        assert_safe(&[fault], 1);
    }
}

#[test]
fn search_with_a_crash_and_a_second_fault_finds_no_violation() {
    assert_safe(&[Crash(Target), Cancel], 1);
    assert_safe(&[Crash(Source), Disconnect], 1);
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
