//! `shoal local --recommended`.

use std::path::Path;

use crate::harness::local::Local;
use crate::harness::{
    Client, expect_failure, expect_success, free_ports, mode_of, path_of, run_shoal, wait_for,
    words,
};
use crate::metrics::get;

const FILE: &str = include_str!("../../../packaging/recommended.conf");
/// The distances from a node's client port to its other ports.
const PROXY: u16 = 20;
const METRICS: u16 = 40;

/// Returns a base port with room for all ports of four nodes.
pub(super) fn free_base_port() -> u16 {
    free_ports(METRICS + 4)
}

/// Returns a client of the URL in `output`.
pub(super) fn connect(output: &[String]) -> Client {
    let url = output.iter().find_map(|line| line.strip_prefix("URL:"));
    let port = url.unwrap().trim().strip_prefix("redis://127.0.0.1:");
    let client = Client::try_connect(port.unwrap().parse().unwrap());
    client.unwrap().long_timeout()
}

/// Starts the cluster, and returns it with a client of its URL.
fn start(first: u16, home: &Path, args: &str) -> (Local, Client) {
    let local = Local::start(first, home, &words(format!("--recommended {args}").trim()));
    let client = connect(&local.lines_until("Ctrl-C"));
    (local, client)
}

fn option(port: u16, name: &str) -> String {
    let mut node = Client::try_connect(port).unwrap();
    let reply = node.text(&["CONFIG", "GET", name]);
    reply.strip_prefix(name).unwrap().trim().into()
}

#[test]
fn nodes_run_the_shipped_file_and_act_as_one_server_across_a_restart() {
    let (first, home) = (free_base_port(), tempfile::tempdir().unwrap());
    let (mut local, mut client) = start(first, home.path(), "");
    let shared = home.path().join("shared.conf");
    assert!(std::fs::read_to_string(&shared).unwrap().starts_with(FILE));
    assert_eq!(mode_of(&shared) & 0o77, 0);
    for line in FILE.lines().filter(|line| !line.starts_with('#')) {
        if let Some((name, value)) = line.split_once(' ')
            && !name.ends_with("-port")
        {
            assert_eq!(option(first, name), value, "{name}");
        }
    }

    // In a sharded database, these keys would have different slots.
    for command in ["SELECT 15", "SET a 1", "RENAME a b"] {
        client.ok(&words(command));
    }
    assert_contains!(client.text(&["INFO", "proxy"]), "proxy_path:relayed");
    for port in first..first + 3 {
        let mut proxied = Client::try_connect(port + PROXY).unwrap();
        proxied.ok(&["SELECT", "15"]);
        assert_eq!(proxied.text(&["GET", "b"]), "1");
        wait_for("/ready", || get(port + METRICS, "/ready").0 == 200);
    }
    local.process.enter("set user:1 'Alice B'\nget user:1");
    assert_eq!(local.wait_for("Alice"), "\"Alice B\"");
    local.interrupt();
    for port in first..first + 3 {
        assert!(Client::try_connect(port).is_none(), "{port} still accepts");
        let log = std::fs::read_to_string(home.path().join(format!("{port}/node.log")));
        assert_contains!(log.as_ref().unwrap(), "ready to exit");
    }

    let other = first + 1;
    for (base, args, reason) in [
        (first, "--primaries 3", "with --recommended"),
        (first, "--autopilot", "with --recommended"),
        (
            first,
            "--recommended --sync-replication",
            "without --sync-replication",
        ),
        (other, "--recommended", &format!("with --base-port {first}")),
    ] {
        let command = format!("local --base-port {base} --dir {} {args}", path_of(&home));
        expect_failure(
            run_shoal(&words(&command)),
            &format!("was started {reason}"),
        );
    }
    let (_local, mut client) = start(first, home.path(), "");
    assert_eq!(client.text(&["GET", "user:1"]), "Alice B");
}

#[test]
fn interrupted_start_leaves_other_servers_on_its_ports_running() {
    let (first, home) = (free_base_port(), tempfile::tempdir().unwrap());
    let (_running, _) = start(first, home.path(), "");
    let other_home = tempfile::tempdir().unwrap();
    let mut second = Local::start(first, other_home.path(), &["--recommended"]);
    second.wait_for("Starting 3 nodes");
    second.process.signal("INT");
    second.process.wait_for_exit();
    for port in first..first + 3 {
        assert_eq!(Client::try_connect(port).unwrap().text(&["PING"]), "PONG");
    }
}

#[test]
fn flags_that_contradict_the_setup_are_refused() {
    let home = tempfile::tempdir().unwrap();
    for args in [
        "--primaries 3",
        "--replicas 1",
        "--voters 3",
        "--autopilot",
        "--sentinel-port 26379",
        "--proxy-port 0",
    ] {
        let command = format!("local --dir {} --recommended {args}", path_of(&home));
        let output = expect_failure(run_shoal(&words(&command)), "cannot be used with");
        assert_contains!(output, words(args)[0]);
    }
    assert_eq!(home.path().read_dir().unwrap().count(), 0);
}

#[test]
#[ignore = "slow"]
fn cluster_that_was_interrupted_while_it_formed_starts_again() {
    let (first, home) = (free_base_port(), tempfile::tempdir().unwrap());
    let has_logged = |part| {
        let log = |port| std::fs::read_to_string(home.path().join(format!("{port}/node.log")));
        (first..first + 3).any(|port| log(port).unwrap_or_default().contains(part))
    };
    for stage in ["", "Server initialized", "Founding the cluster"] {
        let local = Local::start(first, home.path(), &["--recommended"]);
        local.wait_for("Starting 3 nodes");
        wait_for(stage, || has_logged(stage));
        local.interrupt();
        assert!((first..first + 3).all(|port| Client::try_connect(port).is_none()));
    }
    let (_local, mut client) = start(first, home.path(), "");
    client.ok(&["SET", "user:1", "Alice"]);
}

#[test]
#[ignore = "slow"]
fn synchronous_cluster_keeps_a_write_and_a_connection_through_a_kill_and_takes_a_new_node() {
    let (first, home) = (free_base_port(), tempfile::tempdir().unwrap());
    let (mut local, mut client) = start(first, home.path(), "--sync-replication --node-timeout 2s");
    assert_eq!(option(first, "appendfsync"), "always");
    assert_eq!(option(first, "cluster-node-timeout"), "2000");
    client.ok(&["SET", "user:1", "Alice"]);
    local.process.enter("k");
    local.wait_for(" exited: ");
    assert_eq!(client.text(&["GET", "user:1"]), "Alice");

    let fourth = first + 3;
    local.process.enter("r\na");
    local.wait_for(&format!("{fourth} is a replica of"));
    let mut proxied = Client::try_connect(fourth + PROXY).unwrap();
    proxied.wait_for_reply(&["GET", "user:1"], "Alice");
    let file = home.path().join("shared.conf");
    let apply = format!("apply {} {fourth} --partial --yes", file.display());
    expect_success(run_shoal(&words(&apply)));
}
