//! Runs a copy of `campaign.sh` with a mock `cargo` that records its arguments.
#![cfg(unix)]

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use crate::layout::{fuzz_dir, targets};

struct Outcome {
    status: Option<i32>,
    stdout: String,
    stderr: String,
    /// The arguments of each `cargo fuzz build`.
    builds: Vec<String>,
    /// The arguments of each `cargo fuzz run`.
    runs: Vec<String>,
}

/// Runs a campaign. The mock of `cargo fuzz <subcommand>` fails if `failing` names the subcommand.
fn campaign(args: &str, failing: &str) -> Outcome {
    let root = tempfile::tempdir().unwrap();
    let copy = root.path().join("fuzz");
    fs::create_dir(&copy).unwrap();
    for file in ["campaign.sh", "Cargo.toml"] {
        fs::copy(fuzz_dir().join(file), copy.join(file)).unwrap();
    }
    let record = r#"echo "$*" >>calls; echo "output of $2" >&2"#;
    let mock = format!(r#"cargo() {{ {record}; [ "$2" != "{failing}" ]; }}"#);
    let script = format!("{mock}; export -f cargo; bash fuzz/campaign.sh {args}");
    let mut command = Command::new("bash");
    let output = command
        .args(["-c", &script])
        .env_remove("SHOAL_FUZZ_SANITIZER")
        .current_dir(&root)
        .output()
        .unwrap();
    let calls = fs::read_to_string(root.path().join("calls")).unwrap_or_default();
    let calls_of = |prefix| {
        let calls = calls.lines().filter_map(|call| call.strip_prefix(prefix));
        calls.map(String::from).collect()
    };
    Outcome {
        status: output.status.code(),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
        builds: calls_of("fuzz build "),
        runs: calls_of("fuzz run "),
    }
}

#[test]
fn campaign_builds_the_selected_targets_with_one_set_of_their_features() {
    for (args, layer) in [("", ""), ("60 gossip", "gossip")] {
        let (outcome, mut targets) = (campaign(args, ""), targets());
        targets.retain(|it| it.layer.starts_with(layer));
        assert_eq!(
            (outcome.status, outcome.runs.len()),
            (Some(0), targets.len())
        );
        let features = BTreeSet::from_iter(targets.iter().flat_map(|it| it.features.clone()));
        let features = Vec::from_iter(features).join(",");
        for (run, target) in outcome.runs.iter().zip(&targets) {
            let name = target.name;
            let expected = format!(" address --no-default-features --features {features} {name} ");
            assert!(
                run.contains(&expected) && run.contains(" -max_total_time=60 "),
                "{run}"
            );
        }
    }
}

#[test]
fn campaign_with_layer_and_targets_runs_each_target_once() {
    let runs = campaign("5 resp psync resp_reply", "").runs;
    let names = ["resp_reply", "resp_request", "resp_values", "psync"];
    assert_eq!(runs.len(), names.len(), "{runs:?}");
    for (run, name) in runs.iter().zip(names) {
        assert!(
            run.contains(&format!("fuzz/corpus/{name} -- -max_total_time=5 ")),
            "{run}"
        );
    }
}

#[test]
fn campaign_with_failing_target_continues_and_exits_with_1() {
    let outcome = campaign("5 resp", "run");
    assert_eq!((outcome.status, outcome.runs.len()), (Some(1), 3));
    let row = "FAILED: fuzz/artifacts/resp_request.log\n";
    assert!(outcome.stdout.contains(row), "{}", outcome.stdout);
}

#[test]
fn campaign_shows_each_build_and_runs_with_the_same_options() {
    let outcome = campaign("5 resp", "");
    assert_eq!(outcome.builds.len(), 3);
    for (build, run) in outcome.builds.iter().zip(&outcome.runs) {
        assert!(run.starts_with(&format!("{build} ")), "{build}\n{run}");
    }
    let progress = "Building resp_request (2 of 3)\noutput of build\n";
    assert!(outcome.stderr.contains(progress), "{}", outcome.stderr);
    // Standard output has only the table, which scripts read.
    assert!(outcome.stdout.starts_with("target "), "{}", outcome.stdout);
    assert_eq!(outcome.stdout.lines().count(), 4);
}

#[test]
fn campaign_prints_its_duration_before_the_build() {
    for (args, duration) in [
        ("1234 resp", "fuzzing takes 1:01:42 (3 x 1234 s).\nBuilding"),
        ("08 psync", "fuzzing takes 0:00:08 (1 x 8 s).\nBuilding"),
        ("0 resp", "each target runs until it fails.\nBuilding"),
        (
            "5 proxy",
            "fuzzing takes 0:00:05 (1 x 5 s).\nThe first build",
        ),
    ] {
        let stderr = campaign(args, "").stderr;
        let expected = format!("After the build, {duration}");
        assert!(stderr.starts_with(&expected), "{stderr}");
    }
}

#[test]
fn campaign_with_build_error_runs_nothing_and_exits_with_2() {
    let outcome = campaign("5 resp", "build");
    assert_eq!((outcome.status, outcome.runs.len()), (Some(2), 0));
    assert_eq!(outcome.stdout, "");
    let error = "output of build\nerror: cannot build resp_reply";
    assert!(outcome.stderr.contains(error), "{}", outcome.stderr);
}

#[test]
fn campaign_that_cannot_start_explains_why_and_lists_the_names() {
    for (args, failing, reason) in [
        ("5 resp rsep", "", "'rsep' is neither a layer nor a target"),
        ("resp", "", "the duration 'resp' is not a whole number"),
        ("-5 resp", "", "the duration '-5' is not a whole number"),
        ("5 resp", "--version", "cargo install --locked cargo-fuzz"),
    ] {
        let Outcome {
            status,
            stderr,
            runs,
            ..
        } = campaign(args, failing);
        assert_eq!((status, runs.len()), (Some(2), 0), "{args}");
        assert!(stderr.contains(reason), "{stderr}");
        assert!(
            stderr.contains("  resp: resp_reply resp_request resp_values\n"),
            "{stderr}"
        );
    }
}
