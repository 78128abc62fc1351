//! Commands and subscriptions for all shards, while the slot map changes.

use super::driver::lone_node;
use super::{Proxied, check, connect, expect_closed, send, without_replicas};
use crate::harness::cluster::{Node, wait_long};
use crate::harness::{shoal, text_of, words};

/// The slot of the key `a`.
const SLOT: &str = "15495";

#[test]
#[ignore = "slow"]
fn flush_during_which_a_slot_moves_returns_partial() {
    let proxied = Proxied::in_front_of(without_replicas(&[]), &[]);
    let (mut client, nodes) = (proxied.client(), &proxied.cluster.nodes);
    check(&mut client, &[("MSET a 1 b 1 c 1", "OK")]);
    let mut paused = nodes[0].client();
    paused.ok(&words("CLIENT PAUSE 600000 WRITE"));
    send(&mut client, &["FLUSHALL"]);
    // A flush that arrived later would cancel the migration.
    for node in &nodes[1..] {
        node.client().wait_for_reply(&["DBSIZE"], "0");
    }

    assert_eq!(nodes[2].migrate_slots(SLOT, SLOT, &nodes[1]), "OK");
    nodes[2].wait_for_migration();
    proxied.cluster.wait_until_healthy();
    paused.ok(&["CLIENT", "UNPAUSE"]);
    assert_contains!(text_of(&client.receive()), "-PARTIAL Slots may have moved");
    check(&mut client, &[("DBSIZE", "0"), ("FLUSHALL", "OK")]);
}

#[test]
#[ignore = "slow"]
fn new_primary_closes_only_the_subscribers_of_notifications() {
    let notifications = "notify-keyspace-events E$";
    let (old, port) = lone_node(&[notifications]);
    let new = Node::start(shoal(), &[notifications]);
    old.ok(&["CLUSTER", "MEET", "127.0.0.1", &new.port.to_string()]);
    new.wait_for_state("ok");
    let subscribe = |channel: &str| {
        let mut client = connect(port);
        let reply = client.text(&["SUBSCRIBE", channel]);
        assert_eq!(reply, format!("subscribe {channel} 1"));
        client
    };
    let (mut notified, mut other) = (subscribe("__keyevent@0__:set"), subscribe("news"));

    // The source refuses until its handshake with the target is complete.
    wait_long("a migration", || {
        old.migrate_slots(SLOT, SLOT, &new) == "OK"
    });
    old.wait_for_migration();
    expect_closed(&mut notified);

    let mut notified = subscribe("__keyevent@0__:set");
    check(
        &mut connect(port),
        &[("SET a 1", "OK"), ("PUBLISH news 1", "1")],
    );
    assert_eq!(new.text(&["KEYS", "*"]), "a");
    assert_eq!(text_of(&notified.receive()), "message __keyevent@0__:set a");
    assert_eq!(text_of(&other.receive()), "message news 1");
}
