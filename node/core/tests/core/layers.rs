//! Checks the source of the data plane against the layers that `data_plane/mod.rs` draws.

use std::fs;
use std::path::Path;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/data_plane");

fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(Path::new(ROOT).join(path)).expect("the source is readable")
}

/// Returns the first word of each row of the drawing, from the top. The line is named `DataPlane`.
fn layers() -> Vec<String> {
    let text = read("mod.rs");
    let rows = text.lines().skip_while(|row| *row != "//! ```text").skip(1);
    let rows = rows.take_while(|row| *row != "//! ```");
    let names = rows.filter_map(|row| row.split_whitespace().nth(1));
    let rename = |name: &str| {
        if name.starts_with('-') {
            "DataPlane"
        } else {
            name
        }
        .to_owned()
    };
    names.map(rename).collect()
}

/// Returns the path and the code, without comment lines, of each file below `directory`.
fn sources(directory: &Path) -> Vec<(String, String)> {
    let mut all = Vec::new();
    for entry in fs::read_dir(Path::new(ROOT).join(directory)).expect("the directory exists") {
        let path = directory.join(entry.expect("the entry is readable").file_name());
        if path.extension().is_none() {
            all.extend(sources(&path));
        } else if path != Path::new("mod.rs") {
            let text = read(&path);
            let code = text.lines().filter(|it| !it.trim_start().starts_with("//"));
            all.push((path.display().to_string(), Vec::from_iter(code).join("\n")));
        }
    }
    all
}

fn first_word(text: &str) -> &str {
    let mut words = text
        .trim_start()
        .split(|c: char| !c.is_alphanumeric() && c != '_');
    words.next().unwrap_or_default()
}

/// Returns the items of `data_plane` through which the paths in the file at `path` lead.
fn imports<'a>(path: &str, code: &'a str) -> Vec<&'a str> {
    let depth = path.trim_end_matches("/mod.rs").split('/').count();
    let tests = code.find("\nmod tests {").unwrap_or(code.len());
    let mut rests = Vec::from_iter(code.split("data_plane::").skip(1));
    for (at, _) in code.match_indices("super::") {
        let prefix = "super::".repeat(depth + usize::from(at > tests));
        rests.extend(code[at..].strip_prefix(&prefix));
    }
    let names = rests
        .into_iter()
        .flat_map(|rest| match rest.strip_prefix('{') {
            Some(list) => Vec::from_iter(list.split(';').take(1).flat_map(|it| it.split(','))),
            None => vec![rest],
        });
    names.map(first_word).filter(|it| !it.is_empty()).collect()
}

/// Returns the modules, items and fields that a file uses although they are in a higher layer.
fn violations<'a>(layers: &[String], path: &str, code: &'a str) -> Vec<&'a str> {
    let rank = |name: &str| layers.iter().position(|layer| layer == name);
    let own = rank(first_word(path)).expect("every module is in the drawing");
    // The other items of `data_plane` are re-exports, which would hide their layer.
    let line = rank("DataPlane").expect("the drawing has a line");
    let mut found = imports(path, code);
    found.retain(|name| rank(name).unwrap_or(line) < own);
    for (word, layer) in [
        ("DataPlane", "DataPlane"),
        (".executor", "execution"),
        (".schedule.", "workflows"),
    ] {
        if code.contains(word) && rank(layer) < Some(own) {
            found.push(word);
        }
    }
    found
}

#[test]
fn every_module_imports_only_lower_layers() {
    let (layers, sources) = (layers(), sources(Path::new("")));
    for (path, code) in &sources {
        let found = violations(&layers, path, code);
        assert!(
            found.is_empty(),
            "{path} uses {found:?} from a higher layer"
        );
    }
    for layer in layers.iter().filter(|it| *it != "DataPlane") {
        assert!(
            sources.iter().any(|(path, _)| first_word(path) == layer),
            "{layer} does not exist"
        );
    }
}

#[test]
fn upward_import_is_found_in_any_spelling() {
    for (path, code, expected) in [
        ("clients/a.rs", "use crate::data_plane::gate::Gate;", "gate"),
        (
            "clients/a.rs",
            "use crate::data_plane::{base::Flow, gate};",
            "gate",
        ),
        ("clients/mod.rs", "use super::gate::Gate;", "gate"),
        (
            "clients/a/b.rs",
            "let x = super::super::super::gate::X;",
            "gate",
        ),
        (
            "clients/a.rs",
            "use crate::data_plane::Stopwatch;",
            "Stopwatch",
        ),
        ("gate/a.rs", "use crate::DataPlane;", "DataPlane"),
        ("services/a.rs", "plane.executor.inline", ".executor"),
    ] {
        assert_eq!(violations(&layers(), path, code), [expected], "{code}");
    }
}

/// A call to a method needs no import, so it would escape the check of the layers.
#[test]
fn only_the_api_defines_or_calls_methods_of_the_data_plane() {
    let (api, others): (Vec<_>, Vec<_>) = sources(Path::new(""))
        .into_iter()
        .partition(|(path, _)| first_word(path) == "api");
    let methods = api.iter().flat_map(|(_, code)| code.split(" fn ").skip(1));
    let calls = Vec::from_iter(methods.map(|it| format!("plane.{}(", first_word(it))));
    for (path, code) in others {
        for text in calls.iter().map(String::as_str).chain(["impl DataPlane"]) {
            assert!(
                !code.contains(text),
                "{path} must use a function instead of `{text}`"
            );
        }
    }
}

#[test]
fn commands_are_not_recognized_by_name_outside_the_sentinel_port() {
    for (path, code) in sources(Path::new("")) {
        let code: String = code.split_whitespace().collect();
        let comparisons = ["spec.name==", "matches!(spec.name", "matchspec.name"];
        let compares = comparisons.iter().any(|it| code.contains(it));
        assert!(
            !compares || path.contains("sentinel"),
            "{path} needs an attribute"
        );
    }
}
