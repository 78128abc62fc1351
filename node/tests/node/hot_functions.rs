//! The linker script that puts the functions of frequent wake-ups next to each other.

use std::collections::BTreeSet;
use std::fs;

use shoal_testkit::symbol_patterns;

use crate::harness::shoal;

const SCRIPT: &str = include_str!("../../hot_functions.ld");

/// A symbol names the crate that defines the function first, and any crate that instantiates it last.
fn is_defined_by_shoal(pattern: &str) -> bool {
    pattern.split_once("Cs*_").is_some_and(|(_, rest)| {
        let name = rest.trim_start_matches(|it: char| it.is_ascii_digit());
        name.starts_with("shoal_")
    })
}

/// This build inlines other functions than the release build, so some names are always missing.
#[test]
fn most_functions_in_the_linker_script_still_exist() {
    let executable = fs::read(shoal()).unwrap();
    let patterns = BTreeSet::from_iter(symbol_patterns(&executable));
    let listed = SCRIPT.lines().filter(|line| is_defined_by_shoal(line));
    let listed = listed.filter_map(|line| line.strip_prefix("*(.text.")?.strip_suffix(')'));
    let (found, missing): (Vec<_>, Vec<_>) = listed.partition(|it| patterns.contains(*it));
    assert!(
        found.len() > 2 * missing.len(),
        "write node/hot_functions.ld again, as internals/threading.md describes. Missing: {missing:#?}"
    );
}
