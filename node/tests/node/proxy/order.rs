//! The options `proxy-order` and `proxy-multi-key`.

use super::{ProxyProcess, check, connect, send, without_replicas};
use crate::harness::cluster::Node;
use crate::harness::{free_port, text_of, words};

#[test]
fn write_overtakes_one_for_another_shard_only_with_order_by_slot() {
    let port = free_port();
    let cluster = without_replicas(&[&format!("proxy-port {port}")]);
    let (first, last) = (&cluster.nodes[0], &cluster.nodes[2]);
    assert!(!second_write_overtakes(first, port));
    let process = ProxyProcess::start(&last.address(), &[]);
    assert!(!second_write_overtakes(first, process.port));

    let process = ProxyProcess::start(&last.address(), &["--proxy-order", "slot"]);
    assert!(second_write_overtakes(first, process.port));
}

#[test]
fn commands_across_slots_are_refused_until_the_operator_accepts_splitting() {
    let port = free_port();
    let cluster = without_replicas(&[&format!("proxy-port {port}")]);
    let process = ProxyProcess::start(&cluster.nodes[0].address(), &[]);
    for mut client in [port, process.port].map(connect) {
        client.wait_for_reply(&words("MSET {a}1 1 {a}2 1"), "OK");
        for line in [
            "MSET {a}1 2 b 2",
            "DEL {a}1 b",
            "UNLINK {a}1 b",
            "MGET {a}1 b",
            "EXISTS {a}1 b",
            "FLUSHDB",
            "FLUSHALL",
        ] {
            let reply = client.text(&words(line));
            assert!(reply.starts_with("-CROSSSLOT"), "{line}: {reply}");
            assert_contains!(reply, "proxy-multi-key split");
        }
        check(&mut client, &[("MGET {a}1 {a}2", "1 1"), ("DBSIZE", "2")]);
    }
    cluster.nodes[2].ok(&words("CONFIG SET proxy-multi-key split"));
    let mut client = connect(port);
    client.wait_for_reply(&words("MSET a 1 b 2"), "OK");
    check(&mut client, &[("MGET a b", "1 2"), ("FLUSHDB", "OK")]);
}

/// Sends a pipeline whose first write waits on its node, and whose second is for another shard.
/// Returns whether the second executes meanwhile.
fn second_write_overtakes(first_node: &Node, port: u16) -> bool {
    let [mut writer, mut reader] = [(); 2].map(|()| connect(port));
    // Both clients log in now, because a login could wait behind the paused write.
    for client in [&mut writer, &mut reader] {
        check(client, &[("SET b 0", "OK"), ("SET c 0", "OK")]);
    }
    let mut first_node = first_node.client();
    first_node.ok(&words("CLIENT PAUSE 600000 WRITE"));
    send(&mut writer, &["INCRBY b 1", "INCRBY c 2"]);
    first_node.wait_for_text(&["INFO", "clients"], "blocked_clients:1");
    // The read shares a link with the second write, so it follows that write if it was sent.
    let has_overtaken = reader.text(&["GET", "c"]) != "0";

    first_node.ok(&["CLIENT", "UNPAUSE"]);
    assert_eq!([(); 2].map(|()| text_of(&writer.receive())), ["1", "2"]);
    has_overtaken
}
