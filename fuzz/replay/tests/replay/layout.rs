//! Checks that the manifest, the README, the corpora and the replay tests agree on the targets and
//! their layers, and generates the manifest of each layer.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const MANIFEST: &str = include_str!("../../../Cargo.toml");
pub(crate) const README: &str = include_str!("../../../README.md");
const LAYERS: [&str; 5] = ["resp", "slots", "gossip", "replication", "node"];
const UPDATE: &str =
    "SHOAL_UPDATE_DOCS=1 cargo test -p shoal-replay --no-default-features --features resp layout";

/// A `[[bin]]` of the fuzz manifest.
pub(crate) struct Target {
    pub(crate) name: &'static str,
    pub(crate) layer: &'static str,
    /// The source file, relative to the layer's directory.
    path: &'static str,
    pub(crate) features: Vec<&'static str>,
}

pub(crate) fn targets() -> Vec<Target> {
    let target = |section| {
        let path = strings(section, "path")[0].trim_start_matches("fuzz_targets/");
        let (layer, path) = path.split_once('/').unwrap();
        Target {
            name: strings(section, "name")[0],
            layer,
            path,
            features: strings(section, "required-features"),
        }
    };
    MANIFEST.split("\n[[bin]]").skip(1).map(target).collect()
}

/// Returns the quoted strings in the value of `key`, which may be an array of several lines.
fn strings(toml: &'static str, key: &str) -> Vec<&'static str> {
    let Some((_, rest)) = toml.split_once(&format!("\n{key} = ")) else {
        panic!("no `{key}` in {toml}");
    };
    let end = if rest.starts_with('[') { ']' } else { '\n' };
    let value = rest.split(end).next().unwrap();
    value.split('"').skip(1).step_by(2).collect()
}

pub(crate) fn fuzz_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns the inputs of a target below `directory`, sorted by name.
pub(crate) fn inputs(directory: &Path, target: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory.join(target));
    let entries = entries.into_iter().flatten();
    let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

/// Returns the committed inputs of a target, sorted by name.
pub(crate) fn corpus(target: &str) -> Vec<PathBuf> {
    let paths = inputs(&fuzz_dir().join("corpus"), target);
    assert!(
        !paths.is_empty(),
        "{target} has no corpus; add an input to fuzz/corpus/{target}"
    );
    paths
}

/// Returns the name of each Shoal crate that the fuzz manifest depends on, and its directory.
fn dependencies() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = MANIFEST.lines().filter(|line| line.starts_with("shoal-"));
    lines.map(|line| {
        assert!(
            line.contains("optional = true"),
            "every target builds {line}"
        );
        let path = line.split('"').nth(1).unwrap();
        (
            line.split(' ').next().unwrap(),
            path.trim_start_matches("../"),
        )
    })
}

/// Returns the manifest of a layer's package: the fuzz manifest without the targets of the other
/// layers, and without the features and optional dependencies that only those need.
fn layer_manifest(layer: &str) -> String {
    let mut lines = vec![
        "# Generated from fuzz/Cargo.toml by".to_owned(),
        format!("# `{UPDATE}`."),
        "bin = [".to_owned(),
    ];
    let mut required = BTreeSet::new();
    for target in targets().iter().filter(|target| target.layer == layer) {
        lines.push(format!(
            "    {{ name = {:?}, path = {:?}, required-features = {:?}, {} }},",
            target.name, target.path, target.features, "test = false, doc = false, bench = false"
        ));
        required.extend(target.features.iter().copied());
    }
    lines.push("]".to_owned());

    let mut optional = required.clone();
    let (_, tables) = MANIFEST.split_once("\n[package]\n").unwrap();
    let (package, _) = tables.split_once("\n\n").unwrap();
    let package = package.replace("shoal-fuzz", &format!("shoal-fuzz-{layer}"));
    lines.push(format!("\n[package]\n{package}\n\n[features]"));
    lines.push(format!("default = {:?}", Vec::from_iter(&required)));
    for &feature in required.iter().filter(|name| !name.starts_with("shoal-")) {
        let enabled = strings(MANIFEST, feature);
        lines.push(format!("{feature} = {enabled:?}"));
        optional.extend(enabled.iter().filter_map(|name| name.strip_prefix("dep:")));
    }

    let (_, dependencies) = tables.split_once("\n[dependencies]\n").unwrap();
    let (dependencies, _) = dependencies.split_once("\n[[bin]]").unwrap();
    lines.push("\n[dependencies]".to_owned());
    for line in dependencies.lines().filter(|line| !line.starts_with('#')) {
        let name = line.split(' ').next().unwrap();
        if optional.contains(name) || !line.contains("optional = true") {
            lines.push(line.replace("path = \"", "path = \"../../"));
        }
    }
    lines.join("\n") + "\n"
}

#[test]
fn layer_manifests_match_the_fuzz_manifest() {
    for layer in LAYERS {
        let path = fuzz_dir().join(format!("fuzz_targets/{layer}/Cargo.toml"));
        let expected = layer_manifest(layer);
        if std::env::var_os("SHOAL_UPDATE_DOCS").is_some() {
            std::fs::write(&path, &expected).unwrap();
        }
        let found = std::fs::read_to_string(&path).unwrap();
        assert!(
            found == expected,
            "the manifest of the layer {layer} is outdated; run `{UPDATE}`"
        );
    }
}

#[test]
fn plain_cargo_fuzz_builds_no_node_crate_for_the_other_layers() {
    // As a default member, the root package would build every crate for each target.
    let packages = LAYERS.map(|layer| format!("fuzz_targets/{layer}"));
    assert_eq!(strings(MANIFEST, "default-members"), packages);
    for layer in LAYERS {
        let has_node_crate = layer_manifest(layer).contains("../node/");
        assert_eq!(has_node_crate, layer == "node", "{layer}");
    }
}

#[test]
fn every_target_has_replay_test_in_its_layer() {
    let targets = targets();
    let listed: Vec<_> = targets.iter().map(|it| (it.layer, it.name)).collect();
    assert_eq!(listed, crate::REPLAYED);
}

#[test]
fn every_target_has_corpus_and_every_corpus_has_target() {
    let names: BTreeSet<_> = targets().into_iter().map(|it| it.name).collect();
    for name in &names {
        corpus(name);
    }
    let directories = std::fs::read_dir(fuzz_dir().join("corpus")).unwrap();
    let directories = directories.map(|it| it.unwrap().file_name().into_string().unwrap());
    let listed = [&crate::STRUCTURED[..], crate::GENERATING, crate::SEEDED].concat();
    for name in directories.chain(listed.into_iter().map(String::from)) {
        assert!(names.contains(name.as_str()), "{name} is not a target");
    }
}

#[test]
fn every_target_is_in_readme_table_of_its_layer() {
    for Target { name, layer, .. } in targets() {
        let (_, section) = README.split_once(&format!("\n### `{layer}`\n")).unwrap();
        let rows = section.lines().take_while(|line| !line.starts_with('#'));
        let mut first_cells = rows.filter_map(|row| row.split('|').nth(1));
        let is_listed = first_cells.any(|cell| cell.contains(&format!("`{name}`")));
        assert!(is_listed, "the README lacks {name} in layer {layer}");
    }
}

#[test]
fn default_features_enable_every_target() {
    let required: BTreeSet<_> = targets().into_iter().flat_map(|it| it.features).collect();
    assert_eq!(BTreeSet::from_iter(strings(MANIFEST, "default")), required);
    let crates = dependencies().map(|(name, _)| name);
    assert_eq!(
        required,
        crates.chain(["included-tools", "jemalloc"]).collect()
    );
}

#[test]
fn targets_require_no_crate_of_a_higher_layer() {
    for target in targets() {
        let allowed: &[&str] = match target.layer {
            "resp" => &["resp"],
            "slots" => &["resp", "slots"],
            "gossip" => &["resp", "slots", "gossip"],
            "replication" => &["resp", "slots", "replication"],
            "node" => &["resp", "slots", "gossip", "replication", "node"],
            other => panic!("{} is in the unknown layer {other}", target.name),
        };
        for (name, path) in dependencies().filter(|(name, _)| target.features.contains(name)) {
            let layer = path.split('/').next().unwrap();
            assert!(allowed.contains(&layer), "{} requires {name}", target.name);
        }
    }
}

#[test]
fn resp_request_builds_only_shoal_resp() {
    let target = targets().into_iter().find(|it| it.name == "resp_request");
    assert_eq!(target.unwrap().features, ["shoal-resp"]);
    let manifest = std::fs::read_to_string(fuzz_dir().join("../resp/Cargo.toml")).unwrap();
    // The crate is its own dev-dependency, which enables its optional features in tests.
    let ours = manifest
        .lines()
        .find(|line| line.starts_with("shoal-") && !line.starts_with("shoal-resp "));
    assert_eq!(ours, None, "shoal-resp depends on another Shoal crate");
}
