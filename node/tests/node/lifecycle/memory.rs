//! Nodes whose `maxmemory` is too small for the data that they would receive.

use super::*;
use crate::harness::words;

/// Stores 10 MB in `slots`.
fn fill(node: &Node, slots: std::ops::RangeInclusive<u16>) {
    let (mut client, value) = (node.client(), "v".repeat(100_000));
    for key in keys_in("key", slots, 100) {
        client.ok(&["SET", &key, &value]);
    }
}

/// Makes `node` evict keys once it has `headroom` bytes more than now.
fn limit(node: &Node, headroom: u64) {
    let used = node.info_field(&["INFO", "memory"], "used_memory").unwrap();
    let limit = (used.parse::<u64>().unwrap() + headroom).to_string();
    let line = format!("CONFIG SET maxmemory {limit} maxmemory-policy allkeys-lru");
    node.ok(&words(&line));
}

#[test]
fn plan_that_would_evict_keys_is_refused_unless_eviction_is_allowed() {
    let nodes = start(&shoal(), 3);
    create(&nodes[..2]);
    fill(&nodes[1], 8192..=16383);
    limit(&nodes[0], 4_000_000);
    limit(&nodes[2], 4_000_000);
    let [member, old, new] = [0, 1, 2].map(|index| nodes[index].address());
    assert_fails(&["replace", &member, &old, &new, "-y"], "would evict keys");
    assert_fails(&["remove-shard", &member, &old, "-y"], "would evict keys");
    assert_eq!(nodes[1].text(&["DBSIZE"]), "100");

    let output = execute(&["replace", &member, &old, &new, "--allow-eviction"]);
    assert_contains!(output, "would evict keys");
}

#[test]
fn rebalance_is_refused_if_the_moving_slots_have_more_than_their_share_of_the_data() {
    let nodes = start(&shoal(), 2);
    for (node, first, last) in [(&nodes[0], "0", "12287"), (&nodes[1], "12288", "16383")] {
        node.ok(&["CLUSTER", "ADDSLOTSRANGE", first, last]);
    }
    nodes[0].ok(&["CLUSTER", "MEET", "127.0.0.1", &nodes[1].port.to_string()]);
    nodes.iter().for_each(|node| node.wait_for_state("ok"));
    // A third of the source's slots move, but they hold all its data.
    fill(&nodes[0], 8192..=12287);
    fill(&nodes[1], 12288..=16383);
    limit(&nodes[1], 7_000_000);
    assert_fails(&["rebalance", &nodes[0].address(), "-y"], "would evict");
    assert_eq!(nodes[1].text(&["DBSIZE"]), "100");
}
