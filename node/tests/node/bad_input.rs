//! Checks that the tests listed in `fuzz/bad-input.md` exist, and that they cover its table.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

#[test]
fn every_documented_bad_input_has_a_test_or_corpus_entry() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let page = fs::read_to_string(root.join("fuzz/bad-input.md")).unwrap();
    let (inputs, tests) = page.split_once("\n## Tests\n").unwrap();
    let mut untested: BTreeSet<u32> = numbered_rows(inputs).map(|(number, _)| number).collect();
    assert!(untested.len() >= 36, "too few rows: {untested:?}");

    for (number, row) in numbered_rows(tests) {
        let mut code_spans = row.split('`').skip(1).step_by(2);
        let path = code_spans.next().unwrap();
        let source = fs::read_to_string(root.join(path)).unwrap();
        for name in code_spans {
            let exists = source.contains(&format!("fn {name}("));
            assert!(exists, "{path} has no test named {name}");
            untested.remove(&number);
        }
    }
    for corpus in fs::read_dir(root.join("fuzz/corpus")).unwrap() {
        for entry in fs::read_dir(corpus.unwrap().path()).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            if let Some(number) = name.strip_prefix("row-").and_then(leading_number) {
                untested.remove(&number);
            }
        }
    }
    assert!(untested.is_empty(), "rows without a test: {untested:?}");
}

/// Returns the Markdown table rows whose first cell is a number, each with that number.
fn numbered_rows(text: &str) -> impl Iterator<Item = (u32, &str)> {
    let rows = text.lines().filter_map(|line| line.strip_prefix("| "));
    rows.filter_map(|row| Some((leading_number(row)?, row)))
}

fn leading_number(text: &str) -> Option<u32> {
    text.get(..2)?.parse().ok()
}
