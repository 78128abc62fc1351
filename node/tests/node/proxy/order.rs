//! The option `proxy-order`.

use super::{ProxyProcess, check, connect, send, without_replicas};
use crate::harness::cluster::Node;
use crate::harness::{free_port, text_of, words};

#[test]
#[ignore = "slow"]
fn write_overtakes_one_for_another_shard_unless_the_order_is_strict() {
    let port = free_port();
    let cluster = without_replicas(&[&format!("proxy-port {port}")]);
    let (first, last) = (&cluster.nodes[0], &cluster.nodes[2]);
    assert!(second_write_overtakes(first, port));
    last.ok(&words("CONFIG SET proxy-order strict"));
    assert!(!second_write_overtakes(first, port));

    let process = ProxyProcess::start(&last.address(), &["--proxy-order", "strict"]);
    assert!(!second_write_overtakes(first, process.port));
}

/// Sends a pipeline whose first write waits on its node, and whose second is for another shard.
/// Returns whether the second executes meanwhile.
fn second_write_overtakes(first_node: &Node, port: u16) -> bool {
    let [mut writer, mut reader] = [(); 2].map(|()| connect(port));
    // Both clients log in now, because a login could wait behind the paused write.
    for client in [&mut writer, &mut reader] {
        check(client, &[("MSET b 0 c 0", "OK")]);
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
