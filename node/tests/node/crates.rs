//! Checks the section "Crates" of `node/docs/architecture.md` against Cargo's metadata.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use serde_json::Value;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/architecture.md");
const UPDATE: &str = "SHOAL_UPDATE_DOCS=1 cargo test --test node reference";

struct Crate {
    name: String,
    is_sans_io: bool,
    /// The directories of the workspace crates that this crate uses outside its tests.
    dependencies: Vec<String>,
}

/// The crates of the workspace, by directory.
type Crates = BTreeMap<String, Crate>;

fn crates() -> Crates {
    let args = ["metadata", "--no-deps", "--offline", "--format-version=1"];
    let output = Command::new(env!("CARGO")).args(args).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    let root = metadata["workspace_root"].as_str().unwrap();
    let relative = |path: &Path| path.strip_prefix(root).unwrap().display().to_string();
    let mut crates = Crates::new();
    for package in metadata["packages"].as_array().unwrap() {
        let manifest = Path::new(package["manifest_path"].as_str().unwrap());
        let directory = manifest.parent().unwrap();
        // A crate is sans-IO if it lacks `std`, or if the nearest clippy.toml forbids sockets.
        let read_lints = |it: &Path| fs::read_to_string(it.join("clippy.toml")).ok();
        let lints = directory.ancestors().find_map(read_lints).unwrap();
        let categories = package["categories"].as_array().unwrap();
        let dependencies = package["dependencies"].as_array().unwrap().iter();
        let dependencies = dependencies.filter(|it| it["kind"] != "dev");
        let paths = dependencies.filter_map(|it| it["path"].as_str());
        let member = Crate {
            name: package["name"].as_str().unwrap().to_owned(),
            is_sans_io: categories.contains(&"no-std".into()) || lints.contains("TcpStream"),
            dependencies: paths.map(|path| relative(Path::new(path))).collect(),
        };
        crates.insert(relative(directory), member);
    }
    crates
}

/// Returns the length of a crate's longest dependency chain on its side of the sans-IO line.
fn height(crates: &Crates, member: &Crate) -> usize {
    let below = member.dependencies.iter().map(|it| &crates[it]);
    let below = below.filter(|it| it.is_sans_io == member.is_sans_io);
    below.map(|it| height(crates, it) + 1).max().unwrap_or(0)
}

fn diagram(crates: &Crates) -> String {
    let mut layers = BTreeMap::<_, Vec<&str>>::new();
    for (directory, member) in crates {
        let layer = (!member.is_sans_io, height(crates, member));
        layers.entry(layer).or_default().push(directory);
    }
    let mut text = String::new();
    for (number, (layer, directories)) in layers.iter().enumerate().rev() {
        let rows: Vec<_> = directories.chunks(5).map(|row| row.join("   ")).collect();
        text += &format!("{:<4}{}\n", number + 1, rows.join("\n    "));
        if *layer == (true, 0) {
            text += &format!("{:-^90}\n", " sans-IO below this line ");
        }
    }
    text
}

#[test]
fn crate_reference_matches_cargo_metadata() {
    let (crates, page) = (crates(), fs::read_to_string(PAGE).unwrap());
    let (before, rest) = page.split_once("```text\n").unwrap();
    let (_, after) = rest.split_once("```").unwrap();
    let expected = format!("{before}```text\n{}```{after}", diagram(&crates));
    if env::var_os("SHOAL_UPDATE_DOCS").is_some() {
        fs::write(PAGE, expected).unwrap();
    } else {
        assert!(page == expected, "{PAGE} is out of date; run `{UPDATE}`");
    }
    for Crate { name, .. } in crates.values() {
        let row = format!("\n| [`{name}`]");
        assert!(page.contains(&row), "add {name} to the table in {PAGE}");
    }
}

#[test]
fn crates_depend_only_on_their_own_group_and_lower_ones() {
    let (crates, page) = (crates(), fs::read_to_string(PAGE).unwrap());
    // The page has one section for each group, starting with the lowest.
    let group = |member: &Crate| {
        let row = format!("\n| [`{}`]", member.name);
        page.split("\n### ").position(|it| it.contains(&row))
    };
    for (directory, member) in &crates {
        let is_driver = group(member) == group(&crates["node"]);
        assert_ne!(is_driver, member.is_sans_io, "{directory}");
        for used in &member.dependencies {
            let is_lower = group(&crates[used]) <= group(member);
            assert!(is_lower, "{directory} uses {used}, of a higher group");
        }
    }
}

#[test]
fn dependencies_follow_the_layering_rules() {
    let crates = crates();
    for (directory, member) in &crates {
        let mut pending = member.dependencies.clone();
        while let Some(used) = pending.pop() {
            let is_allowed = match (directory.as_str(), used.as_str()) {
                ("gossip", "replication") | ("replication", "gossip") => false,
                // The linker would discard these crates, after they have lengthened the first build.
                ("node", "node/sim" | "node/client" | "slots/client") => false,
                ("node/acl", used) if used.starts_with("node") => used == "node/commands",
                _ => !member.is_sans_io || crates[&used].is_sans_io,
            };
            assert!(is_allowed, "{directory} must not depend on {used}");
            pending.extend_from_slice(&crates[&used].dependencies);
        }
    }
}

#[test]
fn core_and_keyspace_do_not_name_the_bundled_extensions() {
    let words = [
        "-e",
        "bloom",
        "-e",
        "rejson",
        "-e",
        "shoal.json",
        "-e",
        r"json\.[a-z]* key",
    ];
    let mut grep = Command::new("grep");
    grep.current_dir(env!("CARGO_MANIFEST_DIR"))
        .arg("-rni")
        .args(words);
    let paths = [
        "core/src",
        "core/Cargo.toml",
        "keyspace/src",
        "keyspace/Cargo.toml",
    ];
    let output = grep.args(paths).output().unwrap();
    // grep exits with 1 if it has read all files and found nothing.
    assert_eq!(output.status.code(), Some(1), "{output:?}");
}
