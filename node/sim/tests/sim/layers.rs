//! Checks that the imports of the simulator point down.

use std::fs;
use std::path::Path;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src");

/// Returns the names in each row of the drawing at the top of a module, from the top.
fn layers(module: &Path) -> Vec<Vec<String>> {
    let text = fs::read_to_string(module).unwrap();
    let rows = text
        .lines()
        .map(|row| row.trim_start_matches(['/', '!', ' ']));
    let rows = rows.skip_while(|row| *row != "```text").skip(1);
    let names = |row: &str| {
        row.split("  ")
            .take(1)
            .flat_map(|it| it.split(' '))
            .map(String::from)
            .collect()
    };
    rows.take_while(|row| *row != "```").map(names).collect()
}

/// Returns the code of a module and of its submodules, without comments and unit tests.
fn code(path: &Path) -> String {
    if let Ok(entries) = fs::read_dir(path) {
        let paths = entries.map(|it| it.unwrap().path());
        return paths
            .filter(|it| !it.ends_with("tests.rs"))
            .map(|it| code(&it))
            .collect();
    }
    let text = fs::read_to_string(path).unwrap();
    let lines = text.lines().take_while(|line| *line != "mod tests {");
    lines
        .filter(|line| !line.trim_start().starts_with("//"))
        .collect()
}

/// Returns the first word of each path that starts with `prefix`.
fn imports<'a>(code: &'a str, prefix: &str) -> Vec<&'a str> {
    let paths = code
        .split(prefix)
        .skip(1)
        .flat_map(|rest| match rest.strip_prefix('{') {
            Some(list) => list
                .split(';')
                .take(1)
                .flat_map(|it| it.split(','))
                .collect(),
            None => vec![rest],
        });
    let is_separator = |c: char| !c.is_alphanumeric() && c != '_';
    paths
        .filter_map(|it| it.trim_start().split(is_separator).next())
        .collect()
}

fn check(directory: &Path, root_file: &str, prefix: &str) {
    let layers = layers(&directory.join(root_file));
    let rank = |name: &str| {
        layers
            .iter()
            .position(|row| row.iter().any(|it| it == name))
    };
    let mut checked = 0;
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.ends_with(root_file) {
            continue;
        }
        let name = path.file_stem().unwrap().to_str().unwrap();
        let own = rank(name).unwrap_or_else(|| panic!("{name} is not in the drawing"));
        let code = code(&path);
        let siblings = imports(&code, "super::")
            .into_iter()
            .filter(|_| path.is_file());
        for import in imports(&code, prefix).into_iter().chain(siblings) {
            let is_lower = import == name || rank(import).is_none_or(|it| it > own);
            assert!(is_lower, "{name} imports {import}, which is not below it");
            checked += 1;
        }
    }
    assert!(checked > 50, "only {checked} imports were found");
}

#[test]
fn modules_of_the_simulator_import_only_lower_ones() {
    check(Path::new(ROOT), "lib.rs", "crate::");
}

#[test]
fn modules_of_the_world_import_only_lower_ones() {
    check(&Path::new(ROOT).join("../world/src"), "lib.rs", "crate::");
}

#[test]
fn modules_of_the_harness_import_only_lower_ones() {
    check(
        &Path::new(ROOT).join("harness"),
        "mod.rs",
        "crate::harness::",
    );
}
