//! Rule 3 without `CLIENT ORDERED`: a transaction separates a script's errors from the node's.

use crate::harness::Fault;
use crate::redis;

const MOVED: &str = "-MOVED 3300 127.0.0.1:7002\r\n";

#[test]
fn script_is_repeated_whatever_the_node_would_answer_next() {
    for rejected in ["EVAL", "EXEC"] {
        for next in [None, Some(Fault::reject("CLUSTERDOWN now"))] {
            let mut net = redis();
            let client = net.client();
            assert_eq!(net.call(client, "EVAL first 1 b"), "b");
            let node = &mut net.cluster.nodes[1];
            node.once(rejected, Fault::redirect("MOVED", "b", 1));
            next.into_iter().for_each(|it| node.once("EVAL", it));
            net.send(client, "EVAL x 1 b");
            assert_eq!(net.wait(client, 100), "b");
            assert_eq!(net.cluster.executed[1..], ["1: EVAL x 1 b"]);
        }
    }
}

#[test]
fn script_that_makes_up_the_next_real_rejection_is_not_repeated() {
    let mut net = redis();
    let client = net.client();
    net.cluster.nodes[1].once("EVAL", Fault::Reply("-LOADING now\r\n"));
    net.cluster.nodes[1].once("EVAL", Fault::reject("LOADING now"));
    net.send(client, "EVAL x 1 b");
    assert_eq!(net.wait(client, 100), "-LOADING");
    assert_eq!(net.cluster.executed, ["1: EVAL x 1 b"]);
}

#[test]
fn reply_of_a_script_is_unwrapped_wherever_it_is_split() {
    for (reply, text) in [("*1\r\n:7\r\n", "[7]"), (MOVED, "-MOVED")] {
        for size in 1..20 {
            let mut net = redis();
            let client = net.client();
            net.cluster.nodes[1].once("EVAL", Fault::Reply(reply));
            net.send(client, "EVAL x 1 b; GET b");
            while net.round(size) {}
            assert_eq!(net.wait(client, 0), format!("{text}; b"));
        }
    }
}

#[test]
fn reply_of_a_script_can_exceed_the_memory_limit() {
    let mut net = redis();
    let mut config = net.proxy.config().clone();
    config.max_memory = 1 << 20;
    net.proxy.set_config(config);
    let client = net.client();
    net.peer(client).discards = true;
    net.cluster.nodes[1].once("EVAL", Fault::Large(4 << 20));
    assert_eq!(net.call(client, "EVAL x 1 b"), "");
    assert!(net.peer(client).bytes_read > 4 << 20);
}

#[test]
fn refusal_of_a_script_does_not_mention_the_transaction() {
    let mut net = redis();
    let client = net.client();
    net.cluster.nodes[1].once("EVAL", Fault::reject("NOPERM"));
    assert_eq!(net.call(client, "EVAL x 1 b"), "-NOPERM");
    let busy = "EXECABORT Transaction discarded because of: BUSY now";
    net.cluster.nodes[1].always("EXEC", Fault::reject(busy));
    net.send(client, "EVAL x 1 b");
    assert_eq!(net.wait(client, 2500), "-BUSY");
    assert_eq!(net.cluster.executed, [""; 0]);
}

#[test]
fn script_that_cannot_be_queued_for_lack_of_memory_is_sent_alone() {
    let mut net = redis();
    let client = net.client();
    net.cluster.nodes[1].once("EVAL", Fault::reject("OOM"));
    assert_eq!(net.call(client, "EVAL x 1 b"), "b");
    assert_eq!(net.cluster.received.last().unwrap(), "1: EVAL x 1 b");
    net.cluster.nodes[1].always("EVAL", Fault::reject("OOM"));
    assert_eq!(net.call(client, "EVAL x 1 b"), "-OOM");
    assert_eq!(net.cluster.executed, ["1: EVAL x 1 b"]);
}

#[test]
fn script_of_a_user_without_multi_closes_the_client_only_at_an_apparent_rejection() {
    let mut net = redis();
    let client = net.client();
    net.cluster.nodes[1].always("MULTI", Fault::reject("NOPERM"));
    net.cluster.nodes[1].once("EVAL y", Fault::Reply("-ERR own\r\n"));
    net.cluster.nodes[1].once("EVAL z", Fault::Reply(MOVED));
    let scripts = "EVAL x 1 b; EVAL y 1 b; EVAL z 1 b";
    assert_eq!(net.call(client, scripts), "b; -ERR; closed");
    assert_eq!(net.cluster.count_received("EVAL"), 3);
}

#[test]
fn user_that_loses_multi_can_run_scripts_after_one_closed_connection() {
    let mut net = redis();
    let [one, other] = [(); 2].map(|()| net.client());
    assert_eq!(net.call(one, "EVAL x 1 b"), "b");
    net.cluster.nodes[1].always("MULTI", Fault::reject("NOPERM"));
    assert_eq!(net.call(one, "EVAL y 1 b"), "closed");
    assert_eq!(net.call(other, "EVAL z 1 b"), "b");
    assert_eq!(net.cluster.executed.len(), 3);
}

#[test]
fn user_that_loses_exec_can_still_run_scripts() {
    let mut net = redis();
    let client = net.client();
    assert_eq!(net.call(client, "EVAL x 1 b"), "b");
    let denied = "EXECABORT Transaction discarded because of: NOPERM exec";
    net.cluster.nodes[1].always("EXEC", Fault::reject(denied));
    assert_eq!(net.call(client, "EVAL y 1 b"), "b");
    net.cluster.received.clear();
    assert_eq!(net.call(client, "EVAL z 1 b"), "b");
    assert_eq!(net.cluster.received, ["1: EVAL z 1 b"]);
    assert_eq!(net.cluster.executed.len(), 3);
}

#[test]
fn script_does_not_end_a_watch_on_its_link() {
    let mut net = redis();
    let client = net.client();
    // After WAIT, all commands use the private link.
    assert_eq!(net.call(client, "WAIT 0 1; WATCH b"), "0; OK");
    net.cluster.received.clear();
    assert_eq!(net.call(client, "EVAL x 1 b"), "b");
    assert_eq!(net.cluster.received, ["1: EVAL x 1 b"]);
}
