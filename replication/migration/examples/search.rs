//! Searches every combination of faults for a violation of the migration's invariants.
//!
//! `cargo run --release -p shoal-migration --example search -- [FAULTS [WRITES]]`
//!
//! The defaults are two faults and one client write. The program prints each counterexample, and
//! fails if a counterexample is not one of the documented windows.

#![allow(clippy::print_stdout, reason = "the output is the result")]
#![allow(clippy::unwrap_used, reason = "the model is test code")]
#![allow(unused_imports, reason = "the model is shared with the tests")]

#[path = "../tests/migration/model/mod.rs"]
mod model;

use std::error::Error;

use model::{Fault, is_window, search};

fn main() -> Result<(), Box<dyn Error>> {
    let argument = |index, default| {
        std::env::args()
            .nth(index)
            .map_or(Ok(default), |it| it.parse())
    };
    let (count, writes): (u8, u8) = (argument(1, 2)?, argument(2, 1)?);
    let (mut states, mut unexpected) = (0, 0);
    for faults in combinations(&Fault::ALL, count) {
        let report = search(&faults, writes);
        states += report.states;
        println!("{faults:?}: {} states", report.states);
        if let Some((violation, trace)) = report.counterexample {
            let is_known = faults
                .iter()
                .any(|a| faults.iter().any(|b| is_window(*a, *b, violation)));
            let label = if is_known { "known" } else { "UNEXPECTED" };
            println!("    {label} {violation:?}: {trace:?}");
            unexpected += usize::from(!is_known);
        }
    }
    println!("{states} states in total");
    match unexpected {
        0 => Ok(()),
        _ => Err(format!("{unexpected} combinations violate an invariant unexpectedly").into()),
    }
}

/// Returns all combinations of `count` faults, with repetition.
fn combinations(faults: &[Fault], count: u8) -> Vec<Vec<Fault>> {
    let Some(remaining) = count.checked_sub(1) else {
        return vec![Vec::new()];
    };
    let starting_at = |index: usize| {
        let tails = combinations(&faults[index..], remaining).into_iter();
        tails.map(move |tail| [&faults[index..=index], &tail].concat())
    };
    (0..faults.len()).flat_map(starting_at).collect()
}
