//! Restores and imports keep the idempotent IDs, settings and released entries of streams.

use std::path::Path;
use std::process::{Command, Output};

use serde_json::{Value, json};
use tempfile::{TempDir, tempdir};

use super::follower::Follower;
use super::{Cluster, succeeded};
use crate::harness::{Server, output_text, shoal, tool, valkey, words};

const OPTIONS: [&str; 4] = ["--save", "", "--repl-diskless-sync-delay", "0"];

/// Commands that give the stream `KEY` three entries and every kind of extended state.
const FIXTURE: [&str; 8] = [
    "XADD KEY 1-0 f v",
    "XCFGSET KEY IDMP-DURATION 900",
    "XADD KEY IDMP p i * f v",
    "XADD KEY IDMP p i * f duplicate",
    "XADD KEY MAXLEN 10 IDMPAUTO p * f auto",
    "XGROUP CREATE KEY g 0",
    "XREADGROUP GROUP g c COUNT 1 STREAMS KEY >",
    "XNACK KEY g FAIL IDS 1 1-0",
];

fn create_stream(key: &str, mut send: impl FnMut(&[&str]) -> String) {
    for command in FIXTURE {
        let reply = send(&words(&command.replace("KEY", key)));
        assert!(!reply.starts_with('-'), "{command}: {reply}");
    }
}

/// Asserts that `cluster` has the stream of [`FIXTURE`] as `key`.
#[track_caller]
fn assert_stream_is_intact(cluster: &Cluster, key: &str) {
    let send = |command: &str| cluster.text(&words(&command.replace("KEY", key)));
    assert_contains!(send("XINFO STREAM KEY"), "idmp-duration 900");
    assert_contains!(send("XINFO STREAM KEY FULL"), "nacked-count 1");
    assert!(!send("XINFO CONSUMERS KEY g").contains("XNACK"));
    let id = send("XADD KEY IDMP p i * f retry");
    assert_eq!(send(&format!("XRANGE KEY {id} {id}")), format!("{id} f v"));
    assert_eq!(send("XLEN KEY"), "3");
}

/// Runs `shoal` with `home` as its working directory and its state directory.
fn shoal_in(home: &TempDir, args: &[&str]) -> Output {
    let mut command = Command::new(shoal());
    command.args(args).current_dir(home);
    command.env("XDG_STATE_HOME", home.path()).output().unwrap()
}

fn source_with_stream(program: &Path) -> Server {
    let source = Server::start_program(program, &OPTIONS);
    let mut client = source.client();
    create_stream("s", |args| client.text(args));
    source
}

#[test]
#[ignore = "slow"]
fn backup_and_restore_keep_extended_stream_state() {
    let (source, target, home) = (Cluster::start(), Cluster::start(), tempdir().unwrap());
    create_stream("s", |args| source.text(args));
    succeeded(&shoal_in(&home, &["backup", &source.address(), "b", "-y"]));
    succeeded(&shoal_in(&home, &["restore", "b", &target.address(), "-y"]));
    assert_stream_is_intact(&target, "s");
}

#[test]
#[ignore = "needs Redis 8.8"]
fn import_from_redis_8_8_keeps_extended_stream_state() {
    let redis = tool("redis-server-8.8");
    let (source, cluster) = (source_with_stream(&redis), Cluster::start());
    let (mut client, home) = (source.client(), tempdir().unwrap());
    client.ok(&["SAVE"]);
    let (file, port) = (source.file("dump.rdb"), source.port.to_string());
    for from in [file.to_str().unwrap(), &port] {
        cluster.text(&["DEL", "s"]);
        succeeded(&shoal_in(&home, &["import", from, &cluster.address()]));
        assert_stream_is_intact(&cluster, "s");
    }

    let mut follower = Follower::start_until_ready(source.port, cluster.0[0].port, &["--flush"]);
    create_stream("later", |args| client.text(args));
    follower.cut_over();
    assert_stream_is_intact(&cluster, "s");
    assert_stream_is_intact(&cluster, "later");
    // The cluster recognizes this retry only if the add was replayed, and not copied from Redis.
    cluster.text(&words("XADD later IDMPAUTO p * f auto"));
    assert_eq!(cluster.text(&["XLEN", "later"]), "3");
}

#[test]
#[ignore = "needs Valkey 9"]
fn import_into_valkey_reports_an_extended_stream_instead_of_changing_it() {
    let valkey = valkey();
    let (source, home) = (source_with_stream(&shoal()), tempdir().unwrap());
    let cluster = Cluster::start_program(valkey, &[]);
    let (port, target) = (source.port.to_string(), cluster.address());
    let assert_reported = |output: &str| {
        assert_contains!(output, "key 's' in database 0");
        assert_contains!(output, "needs Redis 8.8 or Shoal");
        assert_eq!(cluster.size(), 0);
    };
    for options in [&["--check"][..], &[]] {
        let output = shoal_in(&home, &[&["import", &port, &target], options].concat());
        assert!(!output.status.success());
        assert_reported(&output_text(&output));
    }
    let mut follower = Follower::start(source.port, cluster.0[0].port, &["--auto-cut-over"]);
    assert_reported(&follower.expect_exit(3));

    source.ok(&["CLIENT", "UNPAUSE"]);
    source.ok(&["ACL", "SETUSER", "app"]);
    source.ok(&["SET", "plain", "1"]);
    cluster.text(&["SET", "existing", "1"]);
    let output = shoal_in(&home, &["import", &port, &target, "--check", "--json"]);
    let events = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
    let mut events = events.map(Result::unwrap);
    let reason = "a stream with IDMP, XCFGSET or XNACK state needs Redis 8.8 or Shoal";
    let expected = json!({
        "event": "check",
        "keys": 1,
        "refused_count": 1,
        "refused_keys": [{"database": 0, "key": "s", "reason": reason}],
        "libraries": 0,
        "users": ["app"],
        "blockers": ["The cluster already has 1 key. Add --replace or --keep"],
    });
    assert_eq!(events.find(|it| it["event"] == "check"), Some(expected));
}

#[test]
fn import_from_a_port_ignores_a_directory_of_the_same_name() {
    let (source, cluster) = (source_with_stream(&shoal()), Cluster::start());
    let (port, home) = (source.port.to_string(), tempdir().unwrap());
    std::fs::create_dir(home.path().join(&port)).unwrap();
    succeeded(&shoal_in(&home, &["import", &port, &cluster.address()]));
    assert_stream_is_intact(&cluster, "s");
}

#[test]
#[ignore = "needs Redis 8.8"]
fn array_of_redis_8_is_reported_with_its_type_and_key() {
    let program = tool("redis-server-8.8");
    let source = Server::start_program(&program, &["--save", ""]);
    let cluster = Cluster::start();
    assert_eq!(source.client().text(&["ARSET", "arr", "0", "x"]), "1");
    source.ok(&["SAVE"]);
    for from in [
        source.port.to_string(),
        source.file("dump.rdb").display().to_string(),
    ] {
        assert_contains!(
            output_text(&cluster.import(&from, &[])),
            "key 'arr' in database 0: unsupported value type: Redis 8 array"
        );
    }
}
