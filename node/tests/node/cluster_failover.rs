//! Automatic and manual failover while clients write.
//!
//! `SHOAL_FAILOVER_RUNS=10` increases the number of runs, for measurements.

#![allow(clippy::print_stdout, reason = "prints measurements")]

use std::ops::RangeInclusive;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::harness::cluster::{Cluster, Node, View, wait_for_agreement, wait_long};
use crate::harness::load::{Kept, Load, Report, keys_in};
use crate::harness::netns::Host;
use crate::harness::{peers, shoal};

const CONF: [&str; 2] = ["cluster-node-timeout 2000", "appendonly no"];
/// Limit on the median failover time: the goal of 3.5 seconds, plus a margin for a busy machine.
const MEDIAN_MAX: Duration = Duration::from_secs(8);
const KEYS: usize = 200;
/// Time before a manual failover is retried. An attempt times out after five seconds.
const ATTEMPT_MAX: Duration = Duration::from_secs(6);

/// Returns the initial slots of one of the three shards.
fn slots_of(shard: usize) -> RangeInclusive<u16> {
    let edge = |n: usize| u16::try_from(16_384 * n / 3).unwrap();
    edge(shard)..=edge(shard + 1) - 1
}

/// Starts a load on one shard and waits until its writes are acknowledged.
fn start_load(cluster: &Cluster, shard: usize, prefix: &str, kept: Kept) -> Load {
    let keys = keys_in(prefix, slots_of(shard), KEYS);
    let load = Load::start(cluster.addresses(), keys, kept);
    let primary = cluster.nodes[cluster.shard_of(shard).0].address();
    wait_long("writes to be acknowledged", || {
        load.acknowledged_by(&primary) > 1000
    });
    load
}

/// Waits until a node acknowledges writes, and returns how long that took.
fn time_until_acknowledged(load: &Load, node: &Node, since: Instant) -> Duration {
    let before = load.acknowledged_by(&node.address());
    wait_long("writes to succeed again", || {
        (load.acknowledged_by(&node.address()) > before).then(|| since.elapsed())
    })
}

/// Returns this node's value of every key that the load wrote.
fn contents(node: &Node, report: &Report) -> Vec<String> {
    let mut client = node.client();
    client.ok(&["READONLY"]);
    report
        .keys
        .keys()
        .map(|key| client.text(&["GET", key]))
        .collect()
}

fn wait_for_equal_contents(primary: &Node, replica: &Node, report: &Report) {
    wait_long("the replica to match its primary", || {
        contents(primary, report) == contents(replica, report)
    });
}

/// Kills a shard's primary under load, and returns how long writes to its slots failed.
fn kill_and_measure(cluster: &mut Cluster, shard: usize, run: usize) -> Duration {
    let (primary, replica) = cluster.shard_of(shard);
    let slots = cluster.nodes[primary].view().unwrap();
    let slots = slots.of(&cluster.nodes[primary]).unwrap().slots.clone();
    let load = start_load(cluster, shard, &format!("run {run}"), Kept::Most);

    cluster.nodes[primary].kill();
    let killed = Instant::now();
    let took = time_until_acknowledged(&load, &cluster.nodes[replica], killed);

    let survivors = cluster.all_except(primary);
    let view = agreement_after_failover(&survivors, &cluster.nodes[replica]);
    let promoted = view.of(&cluster.nodes[replica]).unwrap();
    assert!(
        promoted.is_primary() && promoted.slots == slots,
        "{view:#?}"
    );
    let dead = view.of(&cluster.nodes[primary]).unwrap();
    assert!(dead.is_failed() && dead.slots.is_empty(), "{view:#?}");

    cluster.nodes[primary].restart();
    let returned = &cluster.nodes[primary];
    returned.wait_until_synced();
    let report = load.stop();
    report.assert_only_expected_errors();
    wait_for_equal_contents(&cluster.nodes[replica], returned, &report);
    cluster.wait_until_healthy();
    took
}

/// Waits until the surviving nodes agree that `promoted` is a primary.
fn agreement_after_failover(survivors: &[&Node], promoted: &Node) -> View {
    for node in survivors {
        wait_long("the survivors to see the new primary", || {
            node.view()?.of(promoted)?.is_primary().then_some(())
        });
    }
    wait_for_agreement(survivors, crate::harness::cluster::AGREEMENT_TIMEOUT)
}

#[test]
#[ignore = "slow"]
fn killed_primary_under_load_fails_over_within_time_limit() {
    let runs = std::env::var("SHOAL_FAILOVER_RUNS");
    let runs: usize = runs.map_or(3, |runs| runs.parse().unwrap());
    let mut cluster = Cluster::start(&CONF);
    let mut times: Vec<Duration> = (0..runs)
        .map(|run| {
            let took = kill_and_measure(&mut cluster, run % 3, run);
            println!("run {run}: writes succeed again after {took:?}");
            took
        })
        .collect();
    times.sort();
    let median = times[times.len() / 2];
    println!(
        "median of {runs}: {median:?}, longest {:?}",
        times[times.len() - 1]
    );
    assert!(median < MEDIAN_MAX, "{times:?}");
}

/// Runs a manual failover in the first shard, and waits until the old primary is a synced replica.
fn swap_roles(cluster: &Cluster, load: &Load) {
    let (primary, replica) = cluster.shard_of(0);
    let (primary, replica) = (&cluster.nodes[primary], &cluster.nodes[replica]);
    let before = load.acknowledged_by(&replica.address());
    let (started, mut asked) = (Instant::now(), None);
    wait_long("writes at the new primary", || {
        // A failed attempt times out. Retry it, as an operator would.
        if asked.is_none_or(|asked: Instant| asked.elapsed() > ATTEMPT_MAX) {
            replica.ok(&["CLUSTER", "FAILOVER"]);
            asked = Some(Instant::now());
        }
        load.acknowledged_by(&replica.address()) > before
    });
    println!("writes at the new primary after {:?}", started.elapsed());
    primary.wait_until_synced();
}

fn assert_acknowledged_writes_are_kept(cluster: &Cluster, report: &Report) {
    let mut client = cluster.client();
    for (key, written) in &report.keys {
        let read: u64 = client.text(&["GET", key]).parse().unwrap_or(0);
        assert!(read >= written.acknowledged, "{key}: {read} {written:?}");
    }
}

#[test]
#[ignore = "slow"]
fn manual_failover_loses_no_acknowledged_write() {
    let cluster = Cluster::start(&CONF);
    let load = start_load(&cluster, 0, "key", Kept::All);
    for _ in 0..5 {
        swap_roles(&cluster, &load);
        wait_for_agreement(&cluster.all(), crate::harness::cluster::AGREEMENT_TIMEOUT);
    }
    let report = load.stop();
    report.assert_only_expected_errors();
    assert_eq!(report.lost, 0);

    assert_acknowledged_writes_are_kept(&cluster, &report);
    let (primary, replica) = cluster.shard_of(0);
    wait_for_equal_contents(&cluster.nodes[primary], &cluster.nodes[replica], &report);
    cluster.wait_until_healthy();
}

/// Sends SIGTERM to the first shard's primary, and returns how long writes to its slots failed.
fn terminate_and_measure(cluster: &mut Cluster, load: &Load) -> Duration {
    let (primary, replica) = cluster.shard_of(0);
    cluster.nodes[primary].signal("TERM");
    let asked = Instant::now();
    let took = time_until_acknowledged(load, &cluster.nodes[replica], asked);
    let log = cluster.nodes[replica].log();
    assert_contains!(log, "Manual failover user request accepted");
    cluster.nodes[primary].wait_for_exit();
    cluster.nodes[primary].restart();
    cluster.nodes[primary].wait_until_synced();
    took
}

#[test]
fn failover_on_sigterm_loses_no_acknowledged_write() {
    let lines = [CONF[0], CONF[1], "shutdown-on-sigterm failover"];
    let mut cluster = Cluster::start(&lines);
    let load = start_load(&cluster, 0, "key", Kept::All);
    for run in 0..4 {
        let took = terminate_and_measure(&mut cluster, &load);
        println!("run {run}: writes at the new primary {took:?} after SIGTERM");
        cluster.wait_until_healthy();
    }
    let report = load.stop();
    report.assert_only_expected_errors();
    assert_acknowledged_writes_are_kept(&cluster, &report);
}

#[test]
#[ignore = "slow"]
fn sigterm_with_safe_stops_primary_only_after_failover() {
    let mut cluster = Cluster::start(&[CONF[0], CONF[1], "shutdown-on-sigterm safe"]);
    let (primary, replica) = cluster.shard_of(0);
    let node = &mut cluster.nodes[primary];
    node.signal("TERM");
    wait_long("the refusal", || node.log().contains("Can't exit"));
    node.ok(&["CONFIG", "SET", "shutdown-on-sigterm", "safe failover"]);
    node.signal("TERM");
    node.wait_for_exit();
    assert_contains!(node.log(), "A replica has taken over");
    cluster.nodes[replica].wait_until_promoted();
}

/// Checks `CLUSTER FAILOVER` with `FORCE` or `TAKEOVER`, which do not coordinate with the primary.
fn take_over_with(option: &str) {
    let cluster = Cluster::start(&CONF);
    let (primary, replica) = cluster.shard_of(1);
    let node = &cluster.nodes[replica];
    node.ok(&["CLUSTER", "FAILOVER", option]);
    node.wait_until_promoted();
    cluster.nodes[primary].wait_until_synced();
    let view = cluster.wait_until_healthy();
    let promoted = view.of(node).unwrap();
    assert_eq!(promoted.slots, ["5461-10921"]);
    let highest = view.0.values().map(|line| line.epoch).max();
    assert_eq!(Some(promoted.epoch), highest, "{view:#?}");
}

#[test]
#[ignore = "slow"]
fn cluster_failover_force_promotes_the_replica_and_gives_it_the_highest_epoch() {
    take_over_with("FORCE");
}

#[test]
#[ignore = "slow"]
fn cluster_failover_takeover_promotes_the_replica_and_gives_it_the_highest_epoch() {
    take_over_with("TAKEOVER");
}

#[test]
#[ignore = "slow"]
fn failover_takeover_works_without_majority_of_primaries() {
    let mut cluster = Cluster::start(&CONF);
    let [failed @ .., (survivor, _)] = [0, 1, 2].map(|shard| cluster.shard_of(shard));
    // A query between the kills could leave the second primary the time to vote.
    for (primary, _) in failed {
        cluster.nodes[primary].kill();
    }
    cluster.nodes[survivor].wait_for_state("fail");
    for (_, replica) in failed {
        let node = &cluster.nodes[replica];
        node.ok(&["CLUSTER", "FAILOVER", "TAKEOVER"]);
    }
    for node in &cluster.nodes {
        if node.try_client().is_some() {
            node.wait_for_state("ok");
        }
    }
}

/// Replaces the first primary by a server without files, started with `extra_line`, and checks
/// that its replica takes over with the data. The primaries run `program`; the replicas run Shoal.
fn assert_replaced_primary_fails_over(program: &Path, lines: &[&str], extra_line: &str) {
    let lines = [&CONF, lines, &["repl-diskless-sync-delay 0"]].concat();
    let programs = [program.to_owned(), shoal()];
    let nodes = (0..6).map(|n| Node::start(programs[n / 3].clone(), &lines));
    let mut nodes = Cluster::form(nodes.collect()).nodes;
    // The key is in slot 0.
    nodes[0].ok(&["SET", "{06S}", "kept"]);
    wait_long("the key to be replicated", || {
        nodes[3].text(&["DBSIZE"]) == "1"
    });

    nodes[0].kill();
    let lines = [&lines[..], &[extra_line]].concat();
    let _replacement = Node::start_at(program.to_owned(), Host::local(), nodes[0].port, &lines);
    let redirection = format!("MOVED 0 {}", nodes[3].address());
    wait_long("the replica to take over", || {
        // Check that no redirection names port 0. Ask a Shoal node, because Redis does send such
        // redirections.
        let reply = nodes[4].text(&["GET", "{06S}"]);
        assert!(!reply.ends_with(":0"), "{reply}");
        reply.ends_with(&redirection)
    });
    let value = wait_long("the new primary to serve", || {
        Some(nodes[3].text(&["GET", "{06S}"])).filter(|reply| !reply.contains("CLUSTERDOWN"))
    });
    assert_eq!(value, "kept");
}

#[test]
#[ignore = "slow"]
fn replica_takes_over_with_its_data_when_a_standalone_server_replaces_its_primary() {
    assert_replaced_primary_fails_over(&shoal(), &[], "cluster-enabled no");
}

/// The configuration of a replication user who may run only `PSYNC`, `REPLCONF` and `PING`.
const MINIMAL_USER: [&str; 3] = [
    "user repl on >secret +psync +replconf +ping",
    "masteruser repl",
    "masterauth secret",
];

#[test]
#[ignore = "slow"]
fn replica_with_minimal_acl_permissions_takes_over_when_its_primary_restarts_empty() {
    assert_replaced_primary_fails_over(&shoal(), &MINIMAL_USER, "");
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn replica_with_minimal_acl_permissions_takes_over_when_redis_or_valkey_restarts_empty() {
    for peer in peers() {
        assert_replaced_primary_fails_over(&peer.program, &MINIMAL_USER, "");
    }
}
