//! Checks that every row of `fuzz/bad-input.md` has a test or a fuzz corpus entry with its number.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

#[test]
fn every_bad_input_row_has_a_test_or_corpus_entry() {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..");
    let list = std::fs::read_to_string(root.join("fuzz/bad-input.md")).unwrap();
    let rows: BTreeSet<u32> = list
        .lines()
        .filter_map(|line| line.strip_prefix("| ")?.get(..2)?.parse().ok())
        .collect();
    assert!(rows.len() >= 36, "The list has rows: {rows:?}");
    let mut tested = BTreeSet::new();
    for dir in ["resp", "slots", "gossip", "replication", "node", "examples"] {
        collect_tested_rows(&root.join(dir), &mut tested);
    }
    collect_tested_rows(&root.join("fuzz/corpus"), &mut tested);
    let missing: Vec<_> = rows.difference(&tested).collect();
    assert!(missing.is_empty(), "Rows without a test: {missing:?}");
}

fn collect_tested_rows(folder: &Path, tested: &mut BTreeSet<u32>) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if path.is_dir() {
            collect_tested_rows(&path, tested);
        } else if let Some(rest) = name.strip_prefix("row-") {
            tested.extend(number(rest));
        } else if name.ends_with(".rs") {
            let text = std::fs::read_to_string(&path).unwrap();
            tested.extend(text.split("fn row_").skip(1).filter_map(number));
        }
    }
}

fn number(text: &str) -> Option<u32> {
    text.get(..2)?.parse().ok()
}
