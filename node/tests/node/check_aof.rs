//! `shoal check-aof`, run on AOFs captured from Redis and compared with `redis-check-aof`.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::harness::{
    copy_of, expect_failure, expect_success, run_with_input, shoal_command, tool,
};
use tempfile::TempDir;

fn capture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../replication/aof/tests/data/redis-7.0.15")
        .join(name)
}

/// Copies a captured AOF directory to a temporary one.
fn copy(name: &str) -> TempDir {
    copy_of(&capture(name))
}

fn manifest(home: &Path) -> PathBuf {
    home.join("appendonly.aof.manifest")
}

/// Runs `shoal check-aof` with `answer` as its input. Returns whether it succeeded, and its output.
fn check(args: &[&str], path: &Path, answer: &str) -> (bool, String) {
    let output = run_with_input(shoal_command(&["check-aof"]).args(args).arg(path), answer);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    (output.status.success(), text)
}

#[test]
fn aofs_written_by_redis_are_valid() {
    for name in [
        "02-writes",
        "05-no-rdb-preamble",
        "08-history",
        "09-rewrite-in-progress",
    ] {
        let text = expect_success(check(&[], &manifest(&capture(name)), ""));
        for part in [
            "Start checking Multi Part AOF",
            "All AOF files and manifest are valid",
        ] {
            assert_contains!(text, part);
        }
    }
}

#[test]
fn fix_flag_truncates_incomplete_aof_only_after_confirmation() {
    for (before, after) in [
        ("10-truncated-before", "11-truncated-after"),
        ("12-incomplete-multi-before", "13-incomplete-multi-after"),
    ] {
        let home = copy(before);
        let path = manifest(home.path());
        expect_failure(check(&[], &path, ""), "is not valid. Use the --fix option");
        expect_failure(check(&["--fix"], &path, "n\n"), "Aborting...");
        let text = expect_success(check(&["--fix"], &path, "y\n"));
        assert_contains!(text, "Successfully truncated AOF");
        let file = "appendonly.aof.1.incr.aof";
        let (ours, theirs) = (home.path().join(file), capture(after).join(file));
        assert_eq!(std::fs::read(ours).unwrap(), std::fs::read(theirs).unwrap());
        assert!(check(&[], &path, "").0);
    }
}

#[test]
fn truncate_to_timestamp_removes_later_commands() {
    let home = copy("06-timestamps");
    let path = manifest(home.path());
    let text = expect_success(check(&["--truncate-to-timestamp", "1795158589"], &path, ""));
    assert_contains!(text, "to timestamp 1795158589");
    assert_contains!(text, "stop all other nodes of its shard");
    let file = std::fs::read(home.path().join("appendonly.aof.1.incr.aof")).unwrap();
    let text = String::from_utf8(file).unwrap();
    assert!(text.contains("#TS:1795158589") && !text.contains("#TS:1795158590"));
    let result = check(&["--truncate-to-timestamp", "1"], &path, "");
    expect_failure(result, "nothing before timestamp 1");
}

/// Returns a node's directory with a captured AOF and an incarnation file for each of `nodes`, and
/// the path of the manifest.
fn node_directory(name: &str, nodes: &[&str]) -> (TempDir, PathBuf) {
    let home = tempfile::tempdir().unwrap();
    let aof = home.path().join("appendonlydir");
    std::fs::rename(copy(name).path(), &aof).unwrap();
    for node in nodes {
        for suffix in ["conf", "conf.incarnation"] {
            std::fs::write(home.path().join(format!("{node}.{suffix}")), "text").unwrap();
        }
    }
    (home, manifest(&aof))
}

#[test]
fn incarnation_file_is_removed_only_with_a_truncation() {
    for (name, args) in [
        ("10-truncated-before", &["--fix"][..]),
        (
            "06-timestamps",
            &["--truncate-to-timestamp", "1795158589"][..],
        ),
    ] {
        let (home, path) = node_directory(name, &["nodes"]);
        let claim = home.path().join("nodes.conf.incarnation");
        check(&[], &path, "");
        check(&["--fix"], &path, "n\n");
        assert!(claim.exists());
        assert_contains!(expect_success(check(args, &path, "y\n")), "Removed ");
        assert!(!claim.exists() && home.path().join("nodes.conf").exists());
    }
}

#[test]
fn incarnation_files_of_a_shared_directory_are_only_named() {
    let (home, path) = node_directory("10-truncated-before", &["a", "b"]);
    let text = expect_success(check(&["--fix"], &path, "y\n"));
    for name in ["a.conf.incarnation", "b.conf.incarnation"] {
        assert_contains!(text, name);
        assert!(home.path().join(name).exists());
    }
}

#[test]
fn aof_is_not_truncated_if_its_incarnation_file_cannot_be_removed() {
    let (home, path) = node_directory("10-truncated-before", &["nodes"]);
    let claim = home.path().join("nodes.conf.incarnation");
    std::fs::remove_file(&claim).unwrap();
    std::fs::create_dir(&claim).unwrap();
    expect_failure(check(&["--fix"], &path, "y\n"), "cannot remove");
    expect_failure(check(&[], &path, ""), "is not valid");
}

#[test]
fn fix_flag_refuses_to_truncate_any_aof_file_but_the_last() {
    let home = copy("09-rewrite-in-progress");
    let path = manifest(home.path());
    let file = home.path().join("appendonly.aof.1.incr.aof");
    let mut bytes = std::fs::read(&file).unwrap();
    bytes.extend_from_slice(b"*1\r\n$4\r\nPI");
    std::fs::write(&file, bytes).unwrap();
    let result = check(&["--fix"], &path, "y\n");
    expect_failure(result, "because it is not the last file");
}

#[test]
fn invalid_manifest_is_reported_with_line_number() {
    let home = copy("02-writes");
    let path = manifest(home.path());
    std::fs::write(&path, "file appendonly.aof.1.base.rdb seq 1 type x\n").unwrap();
    let (valid, text) = check(&[], &path, "");
    assert!(!valid, "{text}");
    assert!(
        text.contains("Unknown AOF file type") && text.contains("at line 1"),
        "{text}"
    );
}

#[test]
#[ignore = "needs redis-check-aof"]
fn check_aof_finds_damage_at_the_same_offset_as_redis_check_aof() {
    let theirs = tool("redis-check-aof");
    let valid = std::fs::read(capture("02-writes").join("appendonly.aof.1.incr.aof")).unwrap();
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("appendonly.aof");
    // The tools count lines differently, so `ok_up_to_line` is not compared.
    let length = |text: &str| {
        let line = text
            .lines()
            .find(|line| line.starts_with("AOF analyzed:"))?;
        line.split(", ok_up_to_line").next().map(str::to_owned)
    };
    for tail in [
        &b"!!!"[..],
        b"*1\r\n$4\r\nPI",
        b"*1\r\n$5\r\nMULTI\r\n",
        b"*2\r\n$1\r\nxyz",
        b"",
    ] {
        for cut in [0, 1, 9, 60] {
            let mut bytes = valid[..valid.len() - cut].to_vec();
            bytes.extend_from_slice(tail);
            std::fs::write(&path, &bytes).unwrap();
            let real = run_with_input(Command::new(&theirs).arg(&path), "");
            let real_text = String::from_utf8_lossy(&real.stdout).into_owned();
            let (ours, text) = check(&[], &path, "");
            assert_eq!(ours, real.status.success(), "{text}\n{real_text}");
            assert_eq!(length(&text), length(&real_text), "{text}\n{real_text}");
        }
    }
}

/// Newer snapshots, compressed files and unrelated files must not be mistaken for a corrupt AOF.
#[test]
fn fix_flag_never_truncates_file_that_is_not_an_aof() {
    let home = tempfile::tempdir().unwrap();
    let (file, path) = (home.path().join("a.base.rdb"), manifest(home.path()));
    std::fs::write(&path, "file a.base.rdb seq 1 type b\n").unwrap();
    for bytes in [
        &b"VALKEY099\xfa\x0avalkey-ver\x059.9.9\xff\0\0\0\0\0\0\0\0"[..],
        b"REDIS0099\xfe\0\xff\0\0\0\0\0\0\0\0",
        b"VCS\x01\x01\0\x01packed",
        b"\x1f\x8b\x08packed",
        b"# Example configuration\nport 6379\n",
        b"\0\0\0\0*1\r\n$4\r\nPING\r\n",
    ] {
        std::fs::write(&file, bytes).unwrap();
        for path in [&path, &file] {
            let (valid, text) = check(&["--fix"], path, "y\n");
            assert!(!valid, "{text}");
            assert!(!text.contains("valid\n"), "{text}");
            assert_eq!(std::fs::read(&file).unwrap(), bytes, "{text}");
        }
    }
}

#[test]
fn fix_flag_empties_an_incremental_file_without_a_command_only_through_its_manifest() {
    let home = copy("02-writes");
    let (file, path) = (
        home.path().join("appendonly.aof.1.incr.aof"),
        manifest(home.path()),
    );
    for text in ["not a command\r\n", "\0\0\0\0"] {
        std::fs::write(&file, text).unwrap();
        expect_failure(check(&["--fix"], &file, "y\n"), "it is not an AOF");
        expect_failure(check(&[], &path, ""), "Use the --fix option");
        expect_success(check(&["--fix"], &path, "y\n"));
        assert_eq!(std::fs::read(&file).unwrap(), b"");
    }
}

#[test]
fn fix_flag_removes_a_transaction_whose_start_is_damaged() {
    let mut server = crate::harness::Server::start(&["--appendonly", "yes"]);
    let mut client = server.client();
    for line in ["SET kept 1", "MULTI", "INCR a", "INCR b", "EXEC"] {
        client.text(&crate::harness::words(line));
    }
    server.signal("TERM");
    server.wait_for_exit();
    let home = server.home.path().join("appendonlydir");
    let file = home.join("appendonly.aof.1.incr.aof");
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, text.replace("MULTI", "MULTH")).unwrap();
    expect_success(check(&["--fix"], &manifest(&home), "y\n"));
    let fixed = std::fs::read_to_string(&file).unwrap();
    assert!(
        fixed.contains("kept") && !fixed.contains("MULTH"),
        "{fixed}"
    );
}
