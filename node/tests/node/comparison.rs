//! Real processes compare their copies for `shoal doctor --compare`, and before a backup.

use std::collections::BTreeSet;
use std::process::Command;

use crate::harness::{
    Server, expect_failure, expect_success, path_of, run_shoal, shoal, shoal_command, wait_for,
    with_each_peer,
};

const OPTIONS: &[&str] = &[
    "--enable-debug-command",
    "yes",
    "--repl-diskless-sync-delay",
    "0",
];

/// Asserts that a subcommand exits with the code of an unverified result, and prints `reason`.
#[track_caller]
pub(crate) fn expect_unverified(mut command: Command, reason: &str) {
    let state = tempfile::tempdir().unwrap();
    let output = command
        .env("XDG_STATE_HOME", state.path())
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(5), "{output:?}");
    assert_contains!(String::from_utf8_lossy(&output.stdout), reason);
}

/// Returns a primary with keys that need several checks.
fn primary() -> Server {
    let primary = Server::start(OPTIONS);
    let script =
        "for n = 1, 3000 do redis.call('SET', n, n) redis.call('SADD', 'set', n .. 'x') end";
    primary.text(&["EVAL", script, "0"]);
    primary
}

fn replica_of(primary: &Server, program: &std::path::Path) -> Server {
    let replica = Server::start_program(program, OPTIONS);
    replica.ok(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()]);
    (replica.client()).wait_for_text(&["INFO", "replication"], "master_link_status:up");
    replica
}

fn await_replicas(primary: &Server, count: &str) {
    let mut client = primary.client();
    client.ok(&["SET", "marker", "1"]);
    client.wait_for_reply(&["WAIT", count, "1000"], count);
}

fn compare(primary: &Server) -> (bool, String) {
    run_shoal(&[
        "doctor",
        "--compare",
        "--fail-on",
        "error",
        &primary.address(),
    ])
}

#[test]
fn doctor_reports_equal_copies_and_a_replica_that_is_then_repaired() {
    let primary = primary();
    expect_failure(compare(&primary), "No connected replica can compare");
    let replicas = [(); 2].map(|()| replica_of(&primary, &shoal()));
    await_replicas(&primary, "2");
    assert_contains!(expect_success(compare(&primary)), "3 copies of the data");
    let (_, report) = run_shoal(&["doctor", &primary.address()]);
    assert_contains!(report, "last found equal 0 minutes ago");

    replicas[0].ok(&["DEBUG", "POPULATE", "1"]);
    expect_failure(compare(&primary), "has had other data than the majority");
    let report = wait_for("the repair", || {
        Some(compare(&primary)).filter(|run| run.0 && run.1.contains("3 copies of the data"))
    });
    assert_contains!(report.1, "has set data aside");
    assert_eq!(replicas[0].text(&["EXISTS", "key:0"]), "0");
}

#[test]
fn backup_of_copies_that_differ_is_marked_and_replaces_no_earlier_one() {
    let primary = primary();
    let replica = replica_of(&primary, &shoal());
    await_replicas(&primary, "1");
    let home = tempfile::tempdir().unwrap();
    let back_up = |keep| {
        run_shoal(&[
            "backup",
            &primary.address(),
            path_of(&home),
            "--keep",
            keep,
            "--yes",
        ])
    };
    let backups = || {
        let entries = home.path().read_dir().unwrap();
        BTreeSet::from_iter(entries.map(|entry| entry.unwrap().path()))
    };
    expect_success(back_up("1"));
    let good = backups();

    replica.ok(&["DEBUG", "POPULATE", "1"]);
    expect_failure(back_up("1"), "may have wrong values");
    let disputed = backups().pop_last().unwrap();
    assert_eq!(backups().len(), 2);
    let verify = shoal_command(&["backup", "--verify", path_of(&home)]);
    expect_unverified(verify, "may have wrong values");
    let target = Server::start(&[]);
    let restore = [
        "restore",
        disputed.to_str().unwrap(),
        &target.address(),
        "--yes",
    ];
    expect_unverified(shoal_command(&restore), "may have wrong values");

    primary.ok(&["CONFIG", "SET", "repl-compare-interval", "0"]);
    expect_success(back_up("2"));
    assert!(backups().is_superset(&good));
}

#[test]
fn doctor_counts_a_disconnected_replica_of_a_standalone_primary() {
    let primary = primary();
    let [_staying, mut leaving] = [(); 2].map(|()| replica_of(&primary, &shoal()));
    await_replicas(&primary, "2");
    expect_success(compare(&primary));
    leaving.kill();
    (primary.client()).wait_for_text(&["INFO", "replication"], "connected_slaves:1");
    expect_failure(compare(&primary), "only 2 of the 3 have taken part");
}

#[test]
fn backup_without_a_comparison_is_unverified_and_replaces_no_earlier_one() {
    let primary = primary();
    let mut replica = replica_of(&primary, &shoal());
    await_replicas(&primary, "1");
    let (home, address) = (tempfile::tempdir().unwrap(), primary.address());
    let args = ["backup", &address, path_of(&home), "--keep", "1", "--yes"];
    let count = || home.path().read_dir().unwrap().count();
    expect_success(run_shoal(&args));
    replica.kill();
    expect_unverified(shoal_command(&args), "were not compared");
    assert_eq!(count(), 2);
    let list = expect_success(run_shoal(&["backup", "--list", path_of(&home)]));
    assert_eq!(list.matches("not verified").count(), 1, "{list}");
    expect_success(run_shoal(&[&args[..], &["--accept-unverified"]].concat()));
    assert_eq!(count(), 1);
}

#[test]
#[ignore = "slow"]
fn backup_whose_comparison_times_out_is_unverified() {
    let primary = primary();
    let replica = replica_of(&primary, &shoal());
    await_replicas(&primary, "1");
    replica.signal("STOP");
    let home = tempfile::tempdir().unwrap();
    let backup = shoal_command(&["backup", &primary.address(), path_of(&home), "--yes"]);
    expect_unverified(backup, "were not compared");
}

#[test]
fn backup_saves_the_primary_if_a_replica_is_outvoted() {
    let primary = primary();
    let replicas = [(); 2].map(|()| replica_of(&primary, &shoal()));
    await_replicas(&primary, "2");
    // Until the copies have been equal, a later copy does not count against an earlier one.
    expect_success(compare(&primary));
    replicas[0].ok(&["DEBUG", "POPULATE", "1"]);
    let home = tempfile::tempdir().unwrap();
    let output = run_shoal(&["backup", &primary.address(), path_of(&home), "--yes"]);
    let output = expect_success(output);
    assert_contains!(output, "so the primary's is saved");
}

#[test]
#[ignore = "needs redis-server and valkey-server"]
fn replica_of_another_server_gets_no_check_and_is_not_reported_as_equal() {
    with_each_peer(|peer| {
        let primary = primary();
        let _own = replica_of(&primary, &shoal());
        let other = replica_of(&primary, peer);
        await_replicas(&primary, "2");
        expect_failure(compare(&primary), "only 2 of the 3 have taken part");
        await_replicas(&primary, "2");
        assert_contains!(other.text(&["INFO", "stats"]), "unexpected_error_replies:0");
    });
}
