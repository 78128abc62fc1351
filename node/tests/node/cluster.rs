//! Whole clusters of real processes.

use crate::harness::{Client, NODE_OPTIONS, Server, free_ports, redis_cli, shoal, tool};

const NO_SYNC_DELAY: [&str; 2] = ["--repl-diskless-sync-delay", "0"];

/// Three primaries with all slots between them, met and serving.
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
        let fits = |info: &str| info.contains("cluster_state:ok") && info.contains(&known);
        node.client().wait_until(&["CLUSTER", "INFO"], fits);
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
fn clients_are_sent_to_the_owner() {
    let nodes = three_primaries();
    // user:1 hashes to slot 10778, which the second node owns.
    let moved = format!("-MOVED 10778 127.0.0.1:{}", nodes[1].port);
    assert_eq!(nodes[0].client().text(&["SET", "user:1", "Alice"]), moved);
    nodes[1].client().ok(&["SET", "user:1", "Alice"]);
    assert_eq!(nodes[2].client().text(&["GET", "user:1"]), moved);
    if let Some(answer) = redis_cli(nodes[0].port, &["-c", "GET", "user:1"]) {
        assert_eq!(answer, "Alice");
    }
    if let Some(answer) = redis_cli(
        nodes[0].port,
        &[
            "--cluster",
            "check",
            &format!("127.0.0.1:{}", nodes[0].port),
        ],
    ) {
        assert_contains!(answer, "[OK] All 16384 slots covered.");
    }
}

#[test]
fn a_replica_has_the_data_and_takes_over_when_its_primary_dies() {
    let mut nodes = three_primaries();
    // key2 is in slot 4998, the first node's.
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
fn a_planned_failover_loses_nothing() {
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
fn a_local_cluster_serves_stops_and_comes_back() {
    let directory = tempfile::tempdir().unwrap();
    let base = free_ports(6);
    let start = || {
        let (local, lines) = crate::local::start(base, directory.path());
        let mut said = String::new();
        for line in lines {
            said += &(line.unwrap() + "\n");
            if said.contains("Ctrl-C stops") {
                return (local, said);
            }
        }
        panic!("the cluster did not start: {said}");
    };
    let (local, said) = start();
    assert_eq!(said.matches("  replica  ").count(), 3, "{said}");
    assert_eq!(said.matches("  primary  ").count(), 3, "{said}");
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
    assert!(Client::try_connect(base).is_none(), "a node stayed behind");
    let (local, said) = start();
    assert_contains!(said, "was here before");
    assert_eq!(first_id(), id);
    local.interrupt();
}

#[test]
fn a_local_cluster_does_not_take_a_foreign_port() {
    let directory = tempfile::tempdir().unwrap();
    // It tries six ports, of which somebody has the first.
    let port = free_ports(6);
    let _foreign = std::net::TcpListener::bind(("127.0.0.1", port)).unwrap();
    let port = port.to_string();
    let words = [
        "local",
        "--base-port",
        &port,
        "--dir",
        directory.path().to_str().unwrap(),
    ];
    let output = crate::harness::run(&shoal(), &words);
    assert!(!output.status.success());
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_contains!(said, "Address already in use");
}

#[test]
fn redis_cli_creates_a_cluster() {
    let Some(cli) = tool("redis-cli") else { return };
    let nodes: Vec<Server> = (0..6).map(|_| Server::start_node(&NO_SYNC_DELAY)).collect();
    let addresses: Vec<String> = nodes
        .iter()
        .map(|node| format!("127.0.0.1:{}", node.port))
        .collect();
    let mut words = vec!["--cluster", "create"];
    words.extend(addresses.iter().map(String::as_str));
    words.extend(["--cluster-replicas", "1", "--cluster-yes"]);
    let output = crate::harness::run(&cli, &words);
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_contains!(said, "[OK] All 16384 slots covered.");
    wait_until_ok(&nodes, 6);
}

#[test]
fn a_mixed_cluster_with_redis_server_serves() {
    let Some(real) = tool("redis-server") else {
        return;
    };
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

/// How often a thread has gone to sleep, and how often it has read something.
#[derive(Clone, Copy)]
#[cfg(target_os = "linux")]
struct Habits {
    sleeps: u64,
    reads: u64,
}

#[cfg(target_os = "linux")]
impl Habits {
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

/// Hosts run many nodes. What is done again and again though nothing happens is counted here: threads sleep until their crons turn,
/// ten times a second, and the memory is not looked at with every turn. A slow machine makes all of it rarer.
#[test]
#[cfg(target_os = "linux")]
fn an_idle_node_does_little() {
    use std::time::Instant;

    use crate::harness::wait_for;

    const TURNS: u64 = 60;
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
    let habits = |thread: u32| Habits::of(pid, thread).expect("it runs");
    let (data, control) = (pid, control.unwrap());
    let (before, began) = ((habits(data), habits(control)), Instant::now());
    wait_for("turns of the cron", || {
        let sleeps = habits(data).sleeps - before.0.sleeps;
        sleeps >= TURNS
    });
    let after = (habits(data), habits(control));
    let seconds = began.elapsed().as_secs_f64();
    let a_second = |before: u64, after: u64| (after - before) as f64 / seconds;
    let sleeps = [
        a_second(before.0.sleeps, after.0.sleeps),
        a_second(before.1.sleeps, after.1.sleeps),
    ];
    let reads = a_second(before.0.reads, after.0.reads);
    assert!(reads < 20.0, "{reads} reads a second");
    assert!(sleeps[0] < 20.0 && sleeps[1] < 6.0, "{sleeps:?} a second");
}
