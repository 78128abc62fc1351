//! A script that propagates many MiB, on nodes with the recommended file and a small budget.

use super::recommended::Recommended;
use crate::harness::cluster::{Node, wait_long};
use crate::harness::{Client, request};

/// A full node may rest at 96% of its budget. The other 4% of this one hold a copy of 10 MB.
const BUDGET: usize = 320 << 20;
const JOB_LEN: usize = 1000;
const MOVE_JOBS: &str = "local moved = 0 \
                         while true do \
                             local job = redis.call('LPOP', KEYS[1]) \
                             if not job then return moved end \
                             redis.call('RPUSH', KEYS[2], job) \
                             moved = moved + 1 \
                         end";

/// Returns a size from the status of a node's process, in bytes.
fn status(node: &Node, field: &str) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap();
    let (_, rest) = status.split_once(field).unwrap();
    let kibibytes: usize = rest.split_whitespace().next().unwrap().parse().unwrap();
    kibibytes << 10
}

/// Sends 100 commands from number `first` on. Returns whether all have succeeded.
fn send_batch(client: &mut Client, first: usize, command: impl Fn(usize) -> Vec<u8>) -> bool {
    client.send(&Vec::from_iter((first..first + 100).map(command)).concat());
    let replies = Vec::from_iter((0..100).map(|_| client.receive()));
    replies.iter().all(|reply| reply.as_error().is_none())
}

fn wait_until_stored(cluster: &Recommended, primary: &mut Client) {
    let offset = primary.info_number("master_repl_offset");
    for node in &cluster.nodes {
        let mut client = node.client().long_timeout();
        wait_long("the node to store all writes", || {
            client.info_number("master_repl_offset") >= offset
                && client.info("aof_buffer_length") == "0"
                && client.info("aof_rewrite_in_progress") == "0"
        });
    }
}

/// Moves `jobs` jobs with one script. Checks that each node stays within the budget, and never holds
/// two copies of the script's writes.
fn check_move(jobs: usize, is_full: bool) {
    // A replica that is writing a snapshot needs 4 MiB more, so no save point may start one by chance.
    let cluster = Recommended::found_with("", "save ''");
    for node in &cluster.nodes {
        node.ok(&["CONFIG", "SET", "maxmemory-rss", &BUDGET.to_string()]);
    }
    let primary = cluster.nodes.iter().find(|node| !node.is_replica());
    let mut client = primary.unwrap().client().long_timeout();
    let value = "v".repeat(JOB_LEN);
    let push = |_| request(&["RPUSH", "{q}a", &value]);
    let set = |n| request(&["SET", &format!("key:{n}"), &value]);
    for first in (0..jobs).step_by(100) {
        assert!(send_batch(&mut client, first, push));
    }
    let mut keys = 0;
    while is_full && send_batch(&mut client, keys, set) {
        keys += 100;
    }
    wait_until_stored(&cluster, &mut client);

    let reset_peak = |node: &Node| {
        std::fs::write(format!("/proc/{}/clear_refs", node.pid()), "5").unwrap();
        status(node, "VmHWM:")
    };
    let before = Vec::from_iter(cluster.nodes.iter().map(reset_peak));
    let moved = client.number(&["EVAL", MOVE_JOBS, "2", "{q}a", "{q}b"]);
    assert_eq!(moved, jobs as u64);
    wait_until_stored(&cluster, &mut client);
    for (node, before) in cluster.nodes.iter().zip(before) {
        let (mut client, peak) = (node.client(), status(node, "VmHWM:"));
        client.ok(&["READONLY"]);
        assert_eq!(client.number(&["LLEN", "{q}a"]), 0);
        assert_eq!(client.number(&["LLEN", "{q}b"]), jobs as u64);
        assert!(
            peak <= BUDGET && peak - before < 2 * jobs * JOB_LEN,
            "the peak has grown from {before} to {peak} bytes"
        );
    }
}

#[test]
#[ignore = "slow"]
fn script_moves_all_jobs_on_a_full_cluster_within_the_budget() {
    check_move(10_000, true);
}

#[test]
#[ignore = "slow"]
fn script_moves_a_queue_of_60_mb_within_the_budget() {
    check_move(60_000, false);
}
