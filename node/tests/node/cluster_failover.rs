//! A primary dies, or is asked to step down, while clients write.
//!
//! `SHOAL_FAILOVER_RUNS=10` measures with more runs than an ordinary test needs.

#![allow(clippy::print_stdout, reason = "prints measurements")]

use std::ops::RangeInclusive;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::harness::cluster::{Cluster, Node, View, wait_for_agreement, wait_long};
use crate::harness::load::{Kept, Load, Seen, keys_in};
use crate::harness::netns::Place;
use crate::harness::peers::peers;
use crate::harness::shoal;

const LINES: [&str; 2] = ["cluster-node-timeout 2000", "appendonly no"];
/// The aim is a median of 3.5 seconds on a quiet machine; a test among others must not fail for a busy one.
const MEDIAN_MAX: Duration = Duration::from_secs(8);
const KEYS: usize = 200;
/// A manual failover takes at most five seconds.
const ATTEMPT_MAX: Duration = Duration::from_secs(6);

/// The slots that the n-th of three primaries starts with.
fn slots_of(shard: usize) -> RangeInclusive<u16> {
    let edge = |n: usize| u16::try_from(16_384 * n / 3).unwrap();
    edge(shard)..=edge(shard + 1) - 1
}

fn assert_only_expected_errors(seen: &Seen) {
    assert_eq!(seen.wrong, Vec::<String>::new());
    assert_eq!(seen.strange, Vec::<String>::new());
}

/// Starts a load on one shard and waits until it flows.
fn flowing_load(cluster: &Cluster, shard: usize, prefix: &str, kept: Kept) -> Load {
    let keys = keys_in(prefix, slots_of(shard), KEYS);
    let load = Load::start(cluster.addresses(), keys, kept);
    let primary = cluster.nodes[cluster.shard_of(shard).0].address();
    wait_long("the load to flow", || load.acknowledged_by(&primary) > 1000);
    load
}

/// Waits until a node acknowledges writes, and returns how long that took.
fn time_until_acknowledged(load: &Load, node: &Node, since: Instant) -> Duration {
    let before = load.acknowledged_by(&node.address());
    wait_long("writes to succeed again", || {
        (load.acknowledged_by(&node.address()) > before).then(|| since.elapsed())
    })
}

/// Every key that the load wrote, as this node holds it.
fn contents(node: &Node, seen: &Seen) -> Vec<String> {
    let mut client = node.client();
    client.ok(&["READONLY"]);
    seen.keys
        .keys()
        .map(|key| client.text(&["GET", key]))
        .collect()
}

fn wait_for_equal_contents(primary: &Node, replica: &Node, seen: &Seen) {
    wait_long("the replica to hold what its primary holds", || {
        contents(primary, seen) == contents(replica, seen)
    });
}

/// Kills a shard's primary under load; returns how long its slots could not be written.
fn kill_and_measure(cluster: &mut Cluster, shard: usize, run: usize) -> Duration {
    let (primary, replica) = cluster.shard_of(shard);
    let slots = cluster.nodes[primary].view().unwrap();
    let slots = slots.of(&cluster.nodes[primary]).unwrap().slots.clone();
    let load = flowing_load(cluster, shard, &format!("run {run}"), Kept::Most);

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
    let seen = load.stop();
    assert_only_expected_errors(&seen);
    wait_for_equal_contents(&cluster.nodes[replica], returned, &seen);
    cluster.wait_until_healthy();
    took
}

/// Waits until the survivors agree that this node has taken over.
fn agreement_after_failover(survivors: &[&Node], promoted: &Node) -> View {
    for node in survivors {
        wait_long("the survivors to see the new primary", || {
            node.view()?.of(promoted)?.is_primary().then_some(())
        });
    }
    wait_for_agreement(survivors, crate::harness::cluster::AGREEMENT)
}

#[test]
fn a_replica_takes_over_from_a_killed_primary() {
    let runs = std::env::var("SHOAL_FAILOVER_RUNS");
    let runs: usize = runs.map_or(3, |runs| runs.parse().unwrap());
    let mut cluster = Cluster::start(&LINES);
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

/// Asks the replica of the first shard to take over, and waits until the shard is whole again.
fn swap_roles(cluster: &Cluster, load: &Load) {
    let (primary, replica) = cluster.shard_of(0);
    let (primary, replica) = (&cluster.nodes[primary], &cluster.nodes[replica]);
    let before = load.acknowledged_by(&replica.address());
    let (started, mut asked) = (Instant::now(), None);
    wait_long("writes at the new primary", || {
        // An attempt that fails for whatever reason ends by itself, and the operator tries again.
        if asked.is_none_or(|asked: Instant| asked.elapsed() > ATTEMPT_MAX) {
            replica.ok(&["CLUSTER", "FAILOVER"]);
            asked = Some(Instant::now());
        }
        load.acknowledged_by(&replica.address()) > before
    });
    println!("writes at the new primary after {:?}", started.elapsed());
    primary.wait_until_synced();
}

fn assert_acknowledged_writes_are_kept(cluster: &Cluster, seen: &Seen) {
    let mut client = cluster.client();
    for (key, written) in &seen.keys {
        let read: u64 = client.text(&["GET", key]).parse().unwrap_or(0);
        assert!(read >= written.acknowledged, "{key}: {read} {written:?}");
    }
}

#[test]
fn a_manual_failover_loses_no_acknowledged_write() {
    let cluster = Cluster::start(&LINES);
    let load = flowing_load(&cluster, 0, "key", Kept::All);
    for _ in 0..5 {
        swap_roles(&cluster, &load);
        wait_for_agreement(&cluster.all(), crate::harness::cluster::AGREEMENT);
    }
    let seen = load.stop();
    assert_only_expected_errors(&seen);
    assert_eq!(seen.lost, 0);

    assert_acknowledged_writes_are_kept(&cluster, &seen);
    let (primary, replica) = cluster.shard_of(0);
    wait_for_equal_contents(&cluster.nodes[primary], &cluster.nodes[replica], &seen);
    cluster.wait_until_healthy();
}

/// SIGTERM to the primary of the first shard under load; returns how long its slots could not be written.
fn end_and_measure(cluster: &mut Cluster, load: &Load) -> Duration {
    let (primary, replica) = cluster.shard_of(0);
    cluster.nodes[primary].signal("-TERM");
    let asked = Instant::now();
    let took = time_until_acknowledged(load, &cluster.nodes[replica], asked);
    let log = cluster.nodes[replica].log();
    assert_contains!(log, "Forced failover primary request accepted");
    cluster.nodes[primary].wait_for_end();
    cluster.nodes[primary].restart();
    cluster.nodes[primary].wait_until_synced();
    took
}

#[test]
fn a_primary_that_is_asked_to_end_hands_over_first_and_loses_nothing() {
    let lines = [LINES[0], LINES[1], "shutdown-on-sigterm failover"];
    let mut cluster = Cluster::start(&lines);
    let load = flowing_load(&cluster, 0, "key", Kept::All);
    for run in 0..4 {
        let took = end_and_measure(&mut cluster, &load);
        println!("run {run}: writes at the new primary {took:?} after SIGTERM");
        cluster.wait_until_healthy();
    }
    let seen = load.stop();
    assert_only_expected_errors(&seen);
    assert_acknowledged_writes_are_kept(&cluster, &seen);
}

/// A failover that does not ask the primary.
fn take_over_with(word: &str) {
    let cluster = Cluster::start(&LINES);
    let (primary, replica) = cluster.shard_of(1);
    let node = &cluster.nodes[replica];
    node.ok(&["CLUSTER", "FAILOVER", word]);
    node.wait_until_promoted();
    cluster.nodes[primary].wait_until_synced();
    let view = cluster.wait_until_healthy();
    let promoted = view.of(node).unwrap();
    assert_eq!(promoted.slots, ["5461-10921"]);
    let highest = view.0.values().map(|line| line.epoch).max();
    assert_eq!(Some(promoted.epoch), highest, "{view:#?}");
}

#[test]
fn a_forced_failover_needs_no_primary() {
    take_over_with("FORCE");
}

#[test]
fn a_takeover_needs_nobody() {
    take_over_with("TAKEOVER");
}

#[test]
fn a_takeover_works_when_most_primaries_are_gone() {
    let mut cluster = Cluster::start(&LINES);
    let replicas: Vec<usize> = (0..2).map(|shard| cluster.shard_of(shard).1).collect();
    for shard in 0..2 {
        let primary = cluster.shard_of(shard).0;
        cluster.nodes[primary].kill();
    }
    let survivor = &cluster.nodes[cluster.shard_of(2).0];
    survivor.wait_for_state("fail");
    for replica in replicas {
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
    let lines = [&LINES, lines, &["repl-diskless-sync-delay 0"]].concat();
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
    let _replacement = Node::start_at(program.to_owned(), Place::here(), nodes[0].port, &lines);
    let redirection = format!("MOVED 0 {}", nodes[3].address());
    wait_long("the replica to take over", || {
        // Ask a Shoal node, because Redis does redirect to `:0`.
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
fn primary_replaced_by_standalone_server_fails_over_with_data() {
    assert_replaced_primary_fails_over(&shoal(), &[], "cluster-enabled no");
}

#[test]
fn primary_replaced_by_empty_node_fails_over_with_minimal_masteruser() {
    let lines = [
        "user repl on >secret +psync +replconf +ping",
        "masteruser repl",
        "masterauth secret",
    ];
    let others = peers().iter().map(|peer| peer.program.clone());
    for program in others.chain([shoal()]) {
        assert_replaced_primary_fails_over(&program, &lines, "");
    }
}
