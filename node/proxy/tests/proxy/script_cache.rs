//! A script that was loaded through one proxy works through the others.

use crate::harness::{Fault, State};
use crate::{on_both, shoal};

/// The digest of the script `x`.
const SHA: &str = "11f6ad8ec52a2984abaafd7c3b516503785c2072";
const SOURCE: Fault = Fault::Reply("$1\r\nx\r\n");

#[test]
fn script_that_a_client_has_seen_survives_the_loss_of_its_node() {
    for command in [format!("SCRIPT EXISTS {SHA}"), format!("EVALSHA {SHA} 1 a")] {
        let mut net = shoal();
        let client = net.client();
        net.cluster.nodes[0].once("SCRIPT SHOW", SOURCE);
        net.call(client, &command);
        net.cluster.nodes[0].state = State::Down;
        net.cluster.replace(0);
        net.advance(1500);
        assert_eq!(net.call(client, &format!("EVALSHA {SHA} 1 a")), "a");
        assert_eq!(net.cluster.count_received("3: SCRIPT LOAD x"), 1);
        assert_eq!(net.cluster.count_received("SCRIPT SHOW"), 1);
    }
}

#[test]
fn unknown_script_is_fetched_from_another_node_and_keeps_its_place() {
    for (before, after, replies) in [
        ("GET b", "SET b 1", "b; b; OK"),
        ("MULTI", "SET b 1; EXEC", "OK; QUEUED; QUEUED; [b OK]"),
        ("CLIENT REPLY SKIP", "SET b 1", "OK"),
    ] {
        let mut net = shoal();
        let (client, call) = (net.client(), format!("EVALSHA {SHA} 1 b"));
        net.cluster.nodes[2].once("SCRIPT SHOW", SOURCE);
        assert_eq!(
            net.call(client, &format!("{before}; {call}; {after}")),
            replies
        );
        let expected = ["SCRIPT LOAD x", &call, "SET b 1"].map(|it| format!("1: {it}"));
        assert_eq!(net.cluster.executed.last_chunk(), Some(&expected));
    }
}

#[test]
fn search_ends_if_no_node_has_the_script_and_is_not_repeated_after_a_denial() {
    let mut net = shoal();
    let (client, call) = (net.client(), format!("EVALSHA {SHA} 1 b"));
    assert_eq!(net.call(client, &call), "b");
    assert_eq!(net.cluster.count_received("SCRIPT SHOW"), 4);
    net.cluster.nodes[1].always("SCRIPT SHOW", Fault::reject("NOPERM"));
    assert_eq!(net.call(client, &format!("{call}; {call}")), "b; b");
    assert_eq!(net.cluster.count_received("SCRIPT SHOW"), 5);
}

#[test]
fn load_and_flush_reach_the_replicas_but_do_not_need_them() {
    on_both(|mut net| {
        let client = net.client();
        (0..3).for_each(|primary| net.cluster.add_replica(primary));
        net.advance(1500);
        net.cluster.nodes[3].state = State::Down;
        net.cluster.nodes[4].always("HELLO", Fault::reject("NOAUTH"));
        assert_eq!(net.call(client, "SCRIPT LOAD x; SCRIPT FLUSH"), "x; FLUSH");
        assert_eq!(net.cluster.count_received("5: SCRIPT"), 2);
    });
}
