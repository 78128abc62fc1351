//! The ways in which `shoal local` and its nodes stop.

use std::path::Path;

use crate::harness::local::Local;
use crate::harness::{Client, free_ports, words};

const ONE_NODE: &str = "--primaries 1 --replicas 0";

fn start(port: u16, home: &Path) -> (Local, Client) {
    let local = Local::start(port, home, &words(ONE_NODE));
    local.wait_for("Ctrl-C");
    (local, Client::try_connect(port).unwrap())
}

/// Starts one node from a process whose disposition of SIGHUP is set by `option` of `env`.
#[cfg(target_os = "linux")]
fn start_with_sighup(option: &str, port: u16, home: &Path) -> Local {
    use crate::harness::{Process, shoal, tool};

    let mut command = std::process::Command::new(tool("env"));
    command.arg(format!("{option}=HUP")).arg(shoal());
    command.args(words(&format!("local --base-port {port} {ONE_NODE} --dir")));
    let mut process = Process::piped(command.arg(home));
    let output = process.lines();
    let local = Local { process, output };
    local.wait_for("Ctrl-C");
    local
}

#[test]
fn node_stops_as_its_option_for_sigterm_says() {
    let (port, home) = (free_ports(1), tempfile::tempdir().unwrap());
    let (local, mut client) = start(port, home.path());
    client.ok(&["CONFIG", "SET", "save", "", "shutdown-on-sigterm", "save"]);
    client.ok(&["SET", "key", "value"]);
    local.interrupt();
    let (_local, mut client) = start(port, home.path());
    assert_eq!(client.text(&["GET", "key"]), "value");
}

#[test]
fn pasted_commands_finish_before_the_next_one_stops_the_nodes() {
    let (port, home) = (free_ports(1), tempfile::tempdir().unwrap());
    let (mut local, mut client) = start(port, home.path());
    // The reply stays outstanding until the test ends the pause.
    client.ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    local.process.enter("set key value\nq");
    local.wait_for("Waiting for a primary");
    client.ok(&["CLIENT", "UNPAUSE"]);
    assert!(local.lines_until("Stopping").contains(&"OK".into()));
}

#[test]
fn requests_to_a_paused_node_do_not_keep_it_from_resuming() {
    let (port, home) = (free_ports(1), tempfile::tempdir().unwrap());
    let (mut local, _) = start(port, home.path());
    local.process.enter("p\nget key\nget other");
    local.wait_for("Waiting for a primary");
    local.process.enter("r");
    let output = local.lines_until("is running again");
    assert!(
        !output.iter().any(|line| line.contains("(error)")),
        "{output:#?}"
    );
    local.wait_for("(nil)");
}

#[test]
#[ignore = "slow"]
fn resumption_does_not_overtake_the_pause_that_it_undoes() {
    let (port, home) = (free_ports(1), tempfile::tempdir().unwrap());
    let (mut local, _) = start(port, home.path());
    local
        .process
        .enter("p\nget a\nr\np\nget b\nr\nset c done\nget c");
    let output = local.lines_until("\"done\"");
    assert!(
        !output.iter().any(|line| line.contains("No stopped")),
        "{output:#?}"
    );
}

#[test]
fn node_that_refuses_to_stop_is_named_and_killed_by_another_interrupt() {
    let (port, home) = (free_ports(1), tempfile::tempdir().unwrap());
    let (mut local, _) = start(port, home.path());
    // The final save cannot replace a directory.
    std::fs::create_dir(home.path().join(format!("{port}/dump.rdb"))).unwrap();
    local.process.enter("q");
    local.wait_for(&format!("Waiting for {port}"));
    local.process.signal("INT");
    assert!(!local.process.wait_for_exit().success());
    assert!(Client::try_connect(port).is_none());
}

#[test]
#[ignore = "slow"]
fn primary_that_waits_for_a_paused_replica_still_saves() {
    let (first, home) = (free_ports(2), tempfile::tempdir().unwrap());
    let mut local = Local::start(first, home.path(), &words("--primaries 1 --replicas 1"));
    local.wait_for("Ctrl-C");
    // Each key delays the save, so that a kill would interrupt it.
    let mut primary = Client::try_connect(first).unwrap();
    primary.ok(&["CONFIG", "SET", "rdb-key-save-delay", "1000000"]);
    let replica = first + 1;
    local
        .process
        .enter(&format!("p {replica}\nset key value\ne {first}\nq"));
    assert!(local.process.wait_for_exit().success());
    let log = std::fs::read_to_string(home.path().join(format!("{first}/node.log")));
    assert_contains!(log.as_ref().unwrap(), "ready to exit");
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "needs GNU env"]
fn closed_terminal_stops_the_nodes() {
    let (port, home) = (free_ports(1), tempfile::tempdir().unwrap());
    let mut local = start_with_sighup("--default-signal", port, home.path());
    local.process.signal("HUP");
    assert!(local.process.wait_for_exit().success());
    assert!(Client::try_connect(port).is_none());
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "needs GNU env"]
fn closed_terminal_stops_nothing_under_nohup() {
    let (port, home) = (free_ports(1), tempfile::tempdir().unwrap());
    let mut local = start_with_sighup("--ignore-signal", port, home.path());
    local.process.signal("HUP");
    local.process.enter("set key value\nget key");
    local.wait_for("\"value\"");
}
