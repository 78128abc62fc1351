//! Basic cluster behavior with real processes.

use crate::harness::local::Local;
use crate::harness::{Client, NODE_OPTIONS, Server, free_ports, path_of, redis_cli, shoal, tool};

const NO_SYNC_DELAY: [&str; 2] = ["--repl-diskless-sync-delay", "0"];

/// Starts three primaries that cover all slots, and waits for `cluster_state:ok`.
fn three_primaries() -> Vec<Server> {
    let nodes: Vec<Server> = (0..3).map(|_| Server::start_node(&[])).collect();
    let ranges = [("0", "5460"), ("5461", "10922"), ("10923", "16383")];
    for ((index, node), (first, last)) in nodes.iter().enumerate().zip(ranges) {
        let mut client = node.client();
        client.ok(&["CLUSTER", "SET-CONFIG-EPOCH", &(index + 1).to_string()]);
        client.ok(&["CLUSTER", "ADDSLOTSRANGE", first, last]);
    }
    let mut first = nodes[0].client();
    for node in &nodes[1..] {
        first.ok(&["CLUSTER", "MEET", "127.0.0.1", &node.port.to_string()]);
    }
    wait_until_ok(&nodes, 3);
    nodes
}

fn wait_until_ok(nodes: &[Server], known: usize) {
    let known = format!("cluster_known_nodes:{known}\r\n");
    for node in nodes {
        let is_ok = |info: &str| info.contains("cluster_state:ok") && info.contains(&known);
        node.client().wait_until(&["CLUSTER", "INFO"], is_ok);
    }
}

fn add_replica(of: &Server, known: usize) -> Server {
    let replica = Server::start_node(&NO_SYNC_DELAY);
    let mut client = replica.client();
    let id = of.client().text(&["CLUSTER", "MYID"]);
    client.ok(&["CLUSTER", "MEET", "127.0.0.1", &of.port.to_string()]);
    let known = format!("cluster_known_nodes:{known}\r\n");
    client.wait_for_text(&["CLUSTER", "INFO"], &known);
    client.wait_for_reply(&["CLUSTER", "REPLICATE", &id], "OK");
    client.wait_for_text(&["INFO", "replication"], "master_link_status:up");
    replica
}

#[test]
fn key_of_another_node_gets_moved_redirection() {
    let nodes = three_primaries();
    // user:1 hashes to slot 10778, which the second node owns.
    let moved = format!("-MOVED 10778 127.0.0.1:{}", nodes[1].port);
    assert_eq!(nodes[0].client().text(&["SET", "user:1", "Alice"]), moved);
    nodes[1].client().ok(&["SET", "user:1", "Alice"]);
    assert_eq!(nodes[2].client().text(&["GET", "user:1"]), moved);
}

#[test]
#[ignore = "needs redis-cli"]
fn redis_cli_follows_a_redirection_and_finds_all_slots_covered() {
    let nodes = three_primaries();
    nodes[1].ok(&["SET", "user:1", "Alice"]);
    assert_eq!(redis_cli(nodes[0].port, &["-c", "GET", "user:1"]), "Alice");
    let report = redis_cli(nodes[0].port, &["--cluster", "check", &nodes[0].address()]);
    assert_contains!(report, "[OK] All 16384 slots covered.");
}

#[test]
fn killed_primary_fails_over_and_rejoins_as_replica() {
    let mut nodes = three_primaries();
    // key2 hashes to slot 4998, which the first node owns.
    nodes[0].client().ok(&["SET", "key2", "kept"]);
    let replica = add_replica(&nodes[0], 4);
    let mut client = replica.client();
    client.ok(&["READONLY"]);
    client.wait_for_reply(&["GET", "key2"], "kept");
    nodes[0].client().ok(&["SET", "key3", "streamed"]);
    client.wait_until(&["GET", "key3"], |answer| {
        answer == "streamed" || answer.starts_with("-MOVED")
    });
    nodes[0].kill();
    client.wait_until(&["ROLE"], |role| role.starts_with("master"));
    client.wait_for_text(&["CLUSTER", "INFO"], "cluster_state:ok");
    client.ok(&["SET", "key2", "again"]);
    // The old primary comes back as a replica of the new one.
    nodes[0].restart();
    let mut old = nodes[0].client();
    old.wait_until(&["ROLE"], |role| role.starts_with("slave"));
    old.text(&["READONLY"]);
    old.wait_for_reply(&["GET", "key2"], "again");
}

#[test]
fn manual_failover_swaps_roles_and_keeps_keys() {
    let nodes = three_primaries();
    let replica = add_replica(&nodes[0], 4);
    let mut primary = nodes[0].client();
    for number in 0..100 {
        primary.ok(&["SET", &format!("{{key2}}{number}"), "v"]);
    }
    let mut client = replica.client();
    client.ok(&["CLUSTER", "FAILOVER"]);
    client.wait_until(&["ROLE"], |role| role.starts_with("master"));
    for number in 0..100 {
        client.wait_for_reply(&["GET", &format!("{{key2}}{number}")], "v");
    }
    primary.wait_until(&["ROLE"], |role| role.starts_with("slave"));
}

#[test]
fn local_cluster_keeps_node_id_across_restart() {
    let directory = tempfile::tempdir().unwrap();
    let base = free_ports(6);
    let start = || {
        let local = Local::start(base, directory.path(), &[]);
        let printed = local.lines_until("Ctrl-C stops").join("\n");
        (local, printed)
    };
    let (local, printed) = start();
    assert_eq!(printed.matches("  replica  ").count(), 3, "{printed}");
    assert_eq!(printed.matches("  primary  ").count(), 3, "{printed}");
    for offset in 0..6 {
        let mut client = Client::try_connect(base + offset).unwrap();
        let info = client.text(&["CLUSTER", "INFO"]);
        assert_contains!(info, "cluster_state:ok");
    }
    let first_id = || {
        let mut client = Client::try_connect(base).unwrap();
        client.text(&["CLUSTER", "MYID"])
    };
    let id = first_id();
    local.interrupt();
    assert!(
        Client::try_connect(base).is_none(),
        "a node is still running"
    );
    let (local, printed) = start();
    assert_contains!(printed, "Restarting the existing cluster");
    assert_eq!(first_id(), id);
    local.interrupt();
}

#[test]
fn local_cluster_fails_if_port_is_in_use() {
    let directory = tempfile::tempdir().unwrap();
    // Occupy the first of the six ports that the cluster needs.
    let port = free_ports(6);
    let _foreign = std::net::TcpListener::bind(("127.0.0.1", port)).unwrap();
    let port = port.to_string();
    let args = ["local", "--base-port", &port, "--dir", path_of(&directory)];
    let output = crate::harness::run(&shoal(), &args);
    assert!(!output.status.success());
    let printed = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_contains!(printed, "Address already in use");
}

#[test]
#[ignore = "needs redis-cli"]
fn redis_cli_creates_a_cluster() {
    let cli = tool("redis-cli");
    let nodes: Vec<Server> = (0..6).map(|_| Server::start_node(&NO_SYNC_DELAY)).collect();
    let addresses: Vec<String> = nodes.iter().map(Server::address).collect();
    let mut args = vec!["--cluster", "create"];
    args.extend(addresses.iter().map(String::as_str));
    args.extend(["--cluster-replicas", "1", "--cluster-yes"]);
    let output = crate::harness::run(&cli, &args);
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_contains!(printed, "[OK] All 16384 slots covered.");
    wait_until_ok(&nodes, 6);
}

#[test]
#[ignore = "needs redis-server"]
fn shoal_and_redis_nodes_redirect_to_each_other() {
    let real = tool("redis-server");
    let ours = Server::start_node(&NO_SYNC_DELAY);
    let theirs = Server::start_program(&real, &[&NODE_OPTIONS[..], &NO_SYNC_DELAY].concat());
    let (mut our_client, mut their_client) = (ours.client(), theirs.client());
    our_client.ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "8191"]);
    their_client.ok(&["CLUSTER", "ADDSLOTSRANGE", "8192", "16383"]);
    our_client.ok(&["CLUSTER", "MEET", "127.0.0.1", &theirs.port.to_string()]);
    let nodes = [ours, theirs];
    wait_until_ok(&nodes, 2);
    // user:1 is in slot 10778, key2 in slot 4998.
    assert_eq!(
        our_client.text(&["SET", "user:1", "x"]),
        format!("-MOVED 10778 127.0.0.1:{}", nodes[1].port)
    );
    assert_eq!(
        their_client.text(&["SET", "key2", "x"]),
        format!("-MOVED 4998 127.0.0.1:{}", nodes[0].port)
    );
}

/// The number of voluntary context switches and read system calls of a thread.
#[derive(Clone, Copy)]
#[cfg(target_os = "linux")]
struct ThreadCounters {
    sleeps: u64,
    reads: u64,
}

#[cfg(target_os = "linux")]
impl ThreadCounters {
    fn of(pid: u32, thread: u32) -> Option<Self> {
        let number = |file: &str, name: &str| {
            let text = std::fs::read_to_string(format!("/proc/{pid}/task/{thread}/{file}")).ok()?;
            let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
            rest.trim().parse().ok()
        };
        Some(Self {
            sleeps: number("status", "voluntary_ctxt_switches:")?,
            reads: number("io", "syscr:")?,
        })
    }
}

/// A host may run many nodes, so an idle one must be cheap: threads wake only for cron ticks (ten
/// per second), and memory usage is not read on every tick. A slow machine only lowers these rates.
#[test]
#[cfg(target_os = "linux")]
#[ignore = "slow"]
fn idle_node_makes_few_wakeups_and_read_system_calls() {
    use std::time::Instant;

    use crate::harness::wait_for;

    const TICKS: u64 = 60;
    let node = Server::start_node(&[]);
    let mut client = node.client();
    client.text(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    drop(client);
    wait_until_ok(std::slice::from_ref(&node), 1);
    let pid = node.pid();
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).unwrap();
    let control = threads.flatten().find(|thread| {
        let name = std::fs::read_to_string(thread.path().join("comm"));
        name.is_ok_and(|name| name.trim_end() == "shoal-control")
    });
    let control = control.unwrap().file_name().to_str().unwrap().parse();
    let counters = |thread: u32| ThreadCounters::of(pid, thread).expect("it runs");
    let (data, control) = (pid, control.unwrap());
    let (before, began) = ((counters(data), counters(control)), Instant::now());
    wait_for("several cron ticks", || {
        let sleeps = counters(data).sleeps - before.0.sleeps;
        sleeps >= TICKS
    });
    let after = (counters(data), counters(control));
    let seconds = began.elapsed().as_secs_f64();
    let per_second = |before: u64, after: u64| (after - before) as f64 / seconds;
    let sleeps = [
        per_second(before.0.sleeps, after.0.sleeps),
        per_second(before.1.sleeps, after.1.sleeps),
    ];
    let reads = per_second(before.0.reads, after.0.reads);
    assert!(reads < 20.0, "{reads} reads a second");
    assert!(sleeps[0] < 20.0 && sleeps[1] < 6.0, "{sleeps:?} a second");
}
