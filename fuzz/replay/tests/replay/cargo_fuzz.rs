//! Runs the `cargo fuzz` commands of the README on a copy of the targets with a planted crash.
#![cfg(all(unix, feature = "cargo-fuzz"))]

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use crate::layout::{README, fuzz_dir, targets};

#[test]
#[ignore = "needs cargo-fuzz and a C++ compiler"]
fn documented_commands_handle_a_crash_and_build_only_one_layer() {
    let probe = Command::new("cargo").args(["fuzz", "--version"]).output();
    assert!(
        probe.unwrap().status.success(),
        "this test needs cargo-fuzz: run `cargo install --locked cargo-fuzz`"
    );
    // The paths are the same in every run, so that the build is reused.
    let root = Path::new(env!("CARGO_TARGET_TMPDIR")).join("cargo-fuzz/repository");
    copy_repository(&root);

    let mut names = Vec::from_iter(targets().iter().map(|target| target.name));
    names.sort_unstable();
    let listed = run(&root, "cargo fuzz list", true);
    assert_eq!(Vec::from_iter(listed.lines()), names);

    let source = root.join("fuzz/fuzz_targets/resp/resp_request.rs");
    let entry = "fuzz_target!(|data: &[u8]| {";
    let planted = format!(r#"{entry} assert!(!data.starts_with(b"planted crash"), "planted");"#);
    let text = fs::read_to_string(&source).unwrap();
    fs::write(&source, text.replace(entry, &planted)).unwrap();

    let quick_start = format!("{} -- -runs=200 -seed=1", commands(README)[0]);
    let output = run(&root, &quick_start, true);
    assert!(output.contains("Done 200 runs"), "{output}");

    let artifacts = root.join("fuzz/artifacts/resp_request");
    fs::write(artifacts.join("crash-…"), "planted crash and padding").unwrap();
    let (_, section) = README.split_once("\n## Handling a crash\n").unwrap();
    let [reproduce, minimize, print] = commands(section.split("\n## ").next().unwrap())[..] else {
        panic!("the README has other commands for a crash");
    };
    assert!(run(&root, reproduce, false).contains("\nplanted\n"));
    assert!(run(&root, minimize, true).contains("Minimized artifact"));
    assert!(run(&root, print, true).contains("[112, 108, 97,"));

    let built = root.with_file_name("target").join("*/release");
    let list = format!(
        "ls -R {} | grep -o '^libshoal_[a-z_]*' | sort -u",
        built.display()
    );
    assert_eq!(run(&root, &list, true), "libshoal_resp\n");
}

/// Replaces `root` with a copy of the fuzz targets, and with links to the crates that they test.
fn copy_repository(root: &Path) {
    if root.exists() {
        fs::remove_dir_all(root).unwrap();
    }
    fs::create_dir_all(root.join("fuzz")).unwrap();
    for name in [
        "Cargo.toml",
        "resp",
        "slots",
        "gossip",
        "replication",
        "node",
    ] {
        symlink(fuzz_dir().join("..").join(name), root.join(name)).unwrap();
    }
    let sources = ["Cargo.toml", "Cargo.lock", "fuzz_targets"].map(|name| fuzz_dir().join(name));
    let mut copy = Command::new("cp");
    copy.arg("-R").args(sources).arg(root.join("fuzz"));
    assert!(copy.status().unwrap().success());
}

/// Returns the lines of `page` that are `cargo fuzz` commands, without their comments.
fn commands(page: &str) -> Vec<&str> {
    let lines = page.lines().filter(|line| line.starts_with("cargo fuzz "));
    lines.filter_map(|line| line.split('#').next()).collect()
}

/// Runs a shell command, checks whether it succeeds, and returns both of its outputs.
fn run(root: &Path, command: &str, succeeds: bool) -> String {
    let output = Command::new("sh")
        .args(["-c", command])
        .current_dir(root)
        .env("CARGO_TARGET_DIR", root.with_file_name("target"))
        .env_remove("RUSTC_BOOTSTRAP")
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.success(), succeeds, "{command}\n{text}");
    text
}
