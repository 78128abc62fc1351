//! Rule 12: a command for all shards is checked against the slot map.

use crate::harness::{Driver, Fault, State};
use crate::{on_both, redis};

#[test]
fn read_of_all_shards_is_repeated_if_a_slot_has_moved() {
    on_both(|mut net| {
        let client = net.client();
        assert_eq!(net.call(client, "DBSIZE"), "3");
        net.cluster.nodes.push(Default::default());
        net.cluster.assign("b", 3);
        net.send(client, "DBSIZE");
        assert_eq!(net.wait(client, 100), "4");
    });
}

#[test]
fn flush_starts_from_a_fresh_map() {
    on_both(|mut net| {
        let client = net.client();
        net.cluster.nodes.push(Default::default());
        net.cluster.assign("b", 3);
        assert_eq!(net.call(client, "FLUSHALL"), "OK");
        assert_eq!(net.cluster.executed.len(), 4);
    });
}

#[test]
fn flush_during_which_a_slot_moves_returns_partial() {
    on_both(|mut net| {
        let client = net.client();
        net.cluster.nodes[1].state = State::Frozen;
        assert_eq!(net.call(client, "FLUSHALL"), "");
        net.cluster.assign("b", 2);
        net.cluster.nodes[1].state = State::Up;
        assert_eq!(net.wait(client, 100), "-PARTIAL");
        assert_eq!(net.cluster.executed.len(), 3);
    });
}

#[test]
fn write_of_which_only_some_parts_fail_returns_partial() {
    on_both(|mut net| {
        let client = net.client();
        for node in &mut net.cluster.nodes[1..] {
            node.always("MSET", Fault::reject("OOM"));
            node.always("FLUSHALL", Fault::reject("NOPERM"));
        }
        assert_eq!(
            net.call(client, "MSET a 1 b 2; MSET b 1 c 2; FLUSHALL"),
            "-PARTIAL; -OOM; -PARTIAL"
        );
    });
}

#[test]
fn command_for_all_shards_fails_if_no_node_confirms_the_map() {
    on_both(|mut net| {
        let client = net.client();
        for node in &mut net.cluster.nodes {
            node.always("CLUSTER SHARDS", Fault::reject("LOADING now"));
        }
        net.send(client, "DBSIZE; FLUSHALL");
        assert_eq!(net.wait(client, 7000), "-CLUSTERDOWN; -CLUSTERDOWN");
        assert_eq!(net.cluster.count_received("FLUSHALL"), 0);
    });
}

#[test]
fn replies_of_the_wrong_type_are_merged_into_one_reply() {
    let commands = "MGET a b; DEL a b; KEYS *; DBSIZE; RANDOMKEY; INFO; SCAN 0; SCRIPT EXISTS x; \
        PUBSUB NUMSUB x; PUBSUB CHANNELS; CLIENT INFO; WAIT 0 1; ECHO end";
    for reply in ["+\r\n", ":-1\r\n", "*0\r\n", "*-1\r\n", "*1\r\n$1\r\n0\r\n"] {
        on_both(|mut net| {
            let client = net.client();
            for command in commands.split("; ").take(12).chain(["CLUSTERSCAN"]) {
                for node in &mut net.cluster.nodes {
                    node.always(command.split(' ').next().unwrap(), Fault::Reply(reply));
                }
            }
            net.send(client, commands);
            net.advance(100);
            let replies = net.take_replies(client);
            assert_eq!((replies.len(), &*replies[12]), (13, "end"), "{replies:?}");
        });
    }
}

/// Runs a whole scan, and calls `disturb` before its fourth step. Returns the keys.
fn scan(net: &mut Driver, disturb: fn(&mut Driver)) -> String {
    let client = net.client();
    let (mut cursor, mut keys) = ("0".to_owned(), Vec::new());
    while keys.is_empty() || cursor != "0" {
        if keys.len() == 3 {
            disturb(net);
        }
        net.send(client, &format!("SCAN {cursor}"));
        let reply = net.wait(client, 300).replace(['[', ']'], "");
        let (next, key) = reply.split_once(' ').unwrap();
        cursor = next.to_owned();
        keys.push(key.to_owned());
    }
    keys.join(" ")
}

const ALL_KEYS: &str = "0/0 0/1 1/0 1/1 2/0 2/1";

#[test]
fn scan_by_shard_starts_again_if_its_node_restarts_or_a_slot_moves() {
    let again = format!("0/0 0/1 1/0 {ALL_KEYS}");
    assert_eq!(scan(&mut redis(), |net| net.restart(1)), again);
    assert_eq!(scan(&mut redis(), |net| net.restart(2)), ALL_KEYS);
    let move_slot = |net: &mut Driver| {
        net.cluster.assign("c", 0);
        net.advance(1500);
    };
    assert_eq!(scan(&mut redis(), move_slot), again);
}

#[test]
fn scan_by_shard_does_not_pair_a_position_with_the_run_id_of_another_link() {
    let mut net = redis();
    net.cluster.nodes[1].once("INFO", Fault::Crash(""));
    assert_eq!(scan(&mut net, |_| {}), ALL_KEYS);
    assert_eq!(net.cluster.count_received("1: SCAN 0"), 2);
}

#[test]
fn scan_by_shard_of_a_user_without_info_asks_each_node_once() {
    let mut net = redis();
    for node in &mut net.cluster.nodes {
        node.always("INFO", Fault::reject("NOPERM"));
    }
    assert_eq!(scan(&mut net, |_| {}), ALL_KEYS);
    assert_eq!(net.cluster.count_received("INFO server"), 3);
}
