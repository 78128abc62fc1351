//! The linker script that puts the functions of frequent wake-ups next to each other.

use std::collections::BTreeSet;
use std::fs;

use crate::harness::shoal;

const SCRIPT: &str = include_str!("../../hot_functions.ld");

/// This build inlines other functions than the release build, so some names are always missing.
#[test]
fn most_functions_in_the_linker_script_still_exist() {
    let executable = fs::read(shoal()).unwrap();
    let strings = executable.split(|byte| *byte == 0);
    let symbols = strings.filter_map(|bytes| str::from_utf8(bytes).ok()?.rsplit_once("17h"));
    let paths = BTreeSet::from_iter(symbols.map(|(path, _hash)| path));
    let listed = SCRIPT.lines().filter(|line| line.contains("shoal_"));
    let listed = listed.filter_map(|line| line.strip_prefix("*(.text.")?.strip_suffix("17h*)"));
    let (found, missing): (Vec<_>, Vec<_>) = listed.partition(|path| paths.contains(path));
    assert!(
        found.len() > 2 * missing.len(),
        "write node/hot_functions.ld again, as internals/threading.md describes. Missing: {missing:#?}"
    );
}
