//! `shoal restore --follow` and `--promote`.

use super::*;
use crate::harness::{json_lines, path_of};
use crate::managed::founded;

const STANDBY: &str = "standby yes";

#[test]
#[ignore = "slow"]
fn standby_applies_each_write_once_through_kills_failovers_and_rebalances_on_both_sides() {
    let (mut source, archive) = (start_cluster(&shoal(), 2, ""), Archive::in_directory());
    let mut standby = start_cluster(&shoal(), 1, STANDBY);
    let (from, to) = (source.nodes[1].address(), standby.nodes[1].address());
    let (writer, mut archiver) = (writer::start(source.client()), archive.record(&from, &[]));
    archiver.catch_up();
    let mut follower = archive.follow(&to, &[]);
    follower.catch_up();
    fail_over(&source);
    fail_over(&standby);
    follower.catch_up();
    drop((archiver, follower));

    let (mut archiver, mut follower) = (archive.record(&from, &[]), archive.follow(&to, &[]));
    follower.catch_up();
    add_shard(&mut source, "");
    add_shard(&mut standby, STANDBY);
    follower.catch_up();
    writer.stop();
    archiver.catch_up();
    let expected = writer::numbers(&from);
    drop((archiver, source));

    let output = expect_success(archive.restore(&to, &["--promote"]));
    assert_contains!(output, "The last time applied is 2");
    assert_eq!(follower.process.wait_for_exit().code(), Some(3));
    assert_eq!(writer::numbers(&to), expected);
    assert_eq!(standby.client().text(&["SET", "new", "1"]), "OK");
    for node in &standby.nodes {
        node.client().wait_for_reply(&["KEYS", "shoal:*"], "");
        let conf = std::fs::read_to_string(node.file("redis.conf")).unwrap();
        assert!(!conf.contains(STANDBY), "{conf}");
    }
}

#[test]
fn standby_serves_reads_and_refuses_writes_until_it_is_promoted() {
    let (source, archive, port) = (start_server(), Archive::in_directory(), free_port());
    let standby = Server::start(&["--standby", "yes"]);
    for mode in ["--follow", "--promote"] {
        let (is_ok, output) = archive.restore(&standby.address(), &[mode, "--dry-run"]);
        assert!(!is_ok && output.contains("no archive"), "{output}");
    }
    source.ok(&["SET", "n", "1"]);
    let mut archiver = archive.record(&source.address(), &[]);
    archiver.wait_for_position(Timestamp::UNIX_EPOCH);
    let mut follower = archive.follow(&standby.address(), &["--metrics-port", &port.to_string()]);
    follower.wait_for_position(Timestamp::UNIX_EPOCH);
    assert_eq!(standby.text(&["GET", "n"]), "1");
    assert_contains!(standby.text(&["INCR", "n"]), "-STANDBY");
    assert!(metric(port, "shoal_standby_lag_seconds") > 0.0);

    expect_success(archive.restore(&standby.address(), &["--promote"]));
    assert_eq!(standby.text(&["INCR", "n"]), "2");
    let mut restarted = archive.follow(&standby.address(), &[]);
    assert_eq!(restarted.process.wait_for_exit().code(), Some(3));
    assert_eq!(standby.text(&["KEYS", "*"]), "n");
}

#[test]
fn doctor_reports_the_position_of_a_standby_and_a_missing_follower() {
    let (cluster, archive) = (start_cluster(&shoal(), 1, ""), Archive::in_directory());
    let source = &cluster.nodes[0];
    let standby = start_cluster(&shoal(), 1, STANDBY);
    let address = standby.nodes[1].address();
    let doctor = |more: &[&str]| run_shoal(&[&["doctor", &address], more].concat());
    let output = expect_failure(doctor(&[]), "warning  No follower is connected");
    assert_contains!(output, "This is a standby. Its data is incomplete.");
    assert_contains!(
        run_shoal(&["top", &address, "--once"]).1,
        "standby, 2 nodes"
    );

    source.client().ok(&["SET", "n", "1"]);
    let mut archiver = archive.record(&source.address(), &[]);
    archiver.wait_for_position(Timestamp::UNIX_EPOCH);
    let mut follower = archive.follow(&address, &[]);
    follower.wait_for_position(Timestamp::UNIX_EPOCH);
    let grant = |rules: &str| {
        for node in &standby.nodes {
            node.client()
                .ok(&words(&format!("ACL SETUSER doctor {rules}")));
        }
    };
    let restricted = || doctor(&words("--user doctor -a secret --json")).1;
    grant(&format!("on >secret {}", documented_rules("+info")));
    assert_contains!(restricted(), r#""check":"standby""#);
    grant(documented_rules("+client|list"));
    let events = json_lines(&restricted());
    let position = events.iter().find(|event| event["event"] == "standby");
    let position = position.unwrap_or_else(|| panic!("{events:?}"));
    assert!(position["lag_seconds"].is_u64() && position["follower"] == true);
    assert!(!doctor(&[]).1.contains("follower"));

    drop(follower);
    wait_long("the missing follower", || {
        doctor(&[]).1.contains("No follower")
    });
    assert_contains!(doctor(&[]).1, " old, as of 2");
    expect_success(archive.restore(&address, &["--promote"]));
    assert!(!doctor(&[]).1.contains("standby"));
}

#[test]
fn follower_and_promotion_repair_a_planted_difference() {
    let source = start_server();
    let archive = Archive::in_directory();
    let port = free_port();
    let standby = Server::start(&["--standby", "yes"]);
    let address = standby.address();
    let plant = |command: &str| {
        let mut client = standby.client();
        client.ok(&words("CLIENT IMPORT-SOURCE ON"));
        client.ok(&words(command));
    };
    dataset::fill(&mut source.client());
    source.ok(&["SET", "n", "1"]);
    source.ok(&["JSON.SET", "document", "$", r#"{"a":[1,2.5]}"#]);
    let mut archiver = archive.record(&source.address(), &[]);
    archiver.wait_for_position(Timestamp::UNIX_EPOCH);
    let options = format!("--compare-interval 1s --metrics-port {port}");
    let mut follower = archive.follow(&address, &words(&options));
    follower.wait_for_position(Timestamp::UNIX_EPOCH);
    let doctor = || run_shoal(&["doctor", &address]).1;
    wait_long("a comparison", || doctor().contains("Its last comparison"));
    assert_eq!(metric(port, "shoal_standby_differing_slots_total"), 0.0);
    assert!(metric(port, "shoal_standby_comparison_age_seconds") >= 0.0);

    plant("JSON.SET document $.a[0] 2");
    wait_long("the repair", || {
        standby.text(&["JSON.GET", "document"]) == r#"{"a":[1,2.5]}"#
    });
    assert!(metric(port, "shoal_standby_differing_slots_total") > 0.0);

    drop(follower);
    plant("SET n 2");
    let output = expect_success(archive.restore(&address, &["--promote", "--compare"]));
    assert_contains!(output, "All keys have been compared with the archive");
    assert_eq!(standby.text(&["GET", "n"]), "1");
}

/// Returns the line of ACL rules for `shoal doctor` that starts with `first`.
fn documented_rules(first: &str) -> &'static str {
    let mut lines = include_str!("../../../docs/monitoring.md").lines();
    lines.find(|line| line.starts_with(first)).unwrap()
}

#[test]
fn follower_and_promotion_accept_further_nodes() {
    let (source, archive) = (start_server(), Archive::in_directory());
    let standby = Server::start(&["--standby", "yes"]);
    let (down, up) = (format!("127.0.0.1:{}", free_port()), standby.address());
    source.ok(&["SET", "n", "1"]);
    let mut archiver = archive.record(&source.address(), &[]);
    archiver.wait_for_position(Timestamp::UNIX_EPOCH);
    expect_failure(archive.restore(&down, &["--follow"]), &down);
    let mut follower = archive.follow(&down, &[&up]);
    follower.wait_for_position(Timestamp::UNIX_EPOCH);
    let until = archive.restore(&down, &[&up, "--until", "latest"]);
    expect_failure(until, "--follow|--promote");
    expect_success(archive.restore(&down, &[&up, "--promote"]));
    assert_eq!(standby.text(&["INCR", "n"]), "2");
}

#[test]
#[ignore = "slow"]
fn users_that_are_applied_to_a_standby_log_in_after_its_promotion() {
    let (cluster, archive) = (start_cluster(&shoal(), 1, ""), Archive::in_directory());
    let source = &cluster.nodes[0];
    let (standby, home) = (founded(3, &[STANDBY]), tempfile::tempdir().unwrap());
    let address = standby[0].address();
    source.client().ok(&["SET", "n", "1"]);
    let mut archiver = archive.record(&source.address(), &[]);
    archiver.wait_for_position(Timestamp::UNIX_EPOCH);
    let mut follower = archive.follow(&address, &[]);
    follower.wait_for_position(Timestamp::UNIX_EPOCH);

    let (file, backup) = (
        format!("{}/users.conf", path_of(&home)),
        format!("{}/backup", path_of(&home)),
    );
    std::fs::write(&file, "user applied on >secret ~* +@all\n").unwrap();
    expect_success(run_shoal(&["apply", &file, &address, "--partial", "--yes"]));
    source
        .client()
        .ok(&words("ACL SETUSER restored on >secret ~* +@all"));
    expect_success(run_shoal(&["backup", &source.address(), &backup, "--yes"]));
    let restore = [
        "restore",
        &backup,
        &address,
        "--users",
        "--skip-data",
        "--yes",
    ];
    expect_success(run_shoal(&restore));
    follower.catch_up();

    expect_success(archive.restore(&address, &["--promote"]));
    for node in &standby {
        for user in ["applied", "restored"] {
            (node.client()).wait_for_reply(&["AUTH", user, "secret"], "OK");
        }
    }
}

#[test]
#[ignore = "slow"]
fn former_source_becomes_a_standby_only_when_empty_and_is_promoted_without_the_store() {
    let (former, current, archive) = (start_server(), start_server(), Archive::in_directory());
    former.ok(&["SET", "stale", "1"]);
    dataset::fill(&mut current.client());
    let mut archiver = archive.record(&current.address(), &[]);
    archiver.catch_up();
    former.ok(&words("CONFIG SET standby yes"));
    let mut refused = archive.follow(&former.address(), &[]);
    assert!(!refused.process.wait_for_exit().success());
    assert_eq!(former.text(&["KEYS", "*"]), "stale");

    for line in [
        "CONFIG SET standby no",
        "FLUSHALL",
        "CONFIG SET standby yes",
    ] {
        former.ok(&words(line));
    }
    let mut follower = archive.follow(&former.address(), &[]);
    dataset::change(&mut current.client(), "later");
    follower.catch_up();
    let lost = Archive::in_directory();
    let args = ["restore", &lost.location, &former.address()];
    expect_unverified(
        lost.command(&args, &["--promote", "--force"]),
        "not compared",
    );
    let [restored, expected] = [former, current].map(|it| dataset::contents(&mut it.client()));
    assert_eq!(restored, expected);
}
