//! Rule 15: a proxy trusts no stale view, and closes the clients that it cannot serve.

use std::time::Duration;

use shoal_proxy::ConnectionId;

use crate::harness::{Cluster, Driver, Fault, State, encode};

/// Starts a proxy inside the node `own`, with the timeouts of the recommended setup.
fn inside(own: usize, cluster: Cluster) -> Driver {
    Driver::new(cluster, |config| {
        config.seeds = vec![Cluster::address(own)];
        config.is_inside_node = true;
        config.hold_timeout = Duration::from_secs(30);
        config.node_timeout = Duration::from_secs(5);
    })
}

/// Returns a primary with two replicas.
fn one_shard() -> Cluster {
    let mut cluster = Cluster::new(1, true);
    cluster.add_replica(0);
    cluster.add_replica(0);
    cluster
}

/// Connects a subscriber and a tracking client.
fn listeners(net: &mut Driver) -> [ConnectionId; 2] {
    ["SUBSCRIBE news", "CLIENT TRACKING ON; GET a"].map(|commands| {
        let client = net.connect();
        net.call(client, "HELLO 3");
        net.call(client, commands);
        assert_eq!(net.call(client, "PING"), "OK");
        client
    })
}

/// Cuts node 0 and its proxy off from the other nodes.
fn isolate_primary(net: &mut Driver) {
    net.cluster.cut_off(0);
    for command in ["SET", "CLIENT PROXY SLOTS"] {
        net.cluster.nodes[0].always(command, Fault::reject("CLUSTERDOWN now"));
    }
    for node in &mut net.cluster.nodes[1..] {
        node.state = State::Stalled;
    }
    net.proxy.refresh_topology();
}

#[test]
fn isolated_proxy_closes_its_clients_after_a_node_timeout() {
    let mut net = inside(0, one_shard());
    let [writer, idle] = [(); 2].map(|()| net.client());
    let [subscriber, tracker] = listeners(&mut net);
    net.advance(10_000);
    isolate_primary(&mut net);
    net.send(writer, "SET a 1");
    net.send(subscriber, "PING");
    assert_eq!(net.wait(writer, 4900), "");
    net.advance(1200);
    for client in [writer, idle, subscriber, tracker] {
        assert_eq!(net.wait(client, 0), "closed");
    }
}

#[test]
fn client_that_returns_to_an_isolated_proxy_is_closed_only_if_it_waits() {
    let mut net = inside(0, one_shard());
    net.client();
    isolate_primary(&mut net);
    net.advance(7000);
    let [writer, reader] = [(); 2].map(|()| net.connect());
    net.send(writer, "SET a 1");
    assert_eq!(net.wait(writer, 4900), "");
    assert_eq!(net.wait(writer, 1200), "closed");
    assert_eq!(net.call(reader, "GET a"), "a");
}

#[test]
fn dismissed_client_gets_the_reply_to_its_command_in_flight() {
    let mut net = inside(1, one_shard());
    let client = net.client();
    assert_eq!(net.call(client, "BLPOP a 0"), "");
    (0..3).for_each(|node| net.cluster.cut_off(node));
    assert_eq!(net.wait(client, 8000), "nil; closed");
}

#[test]
fn dismissed_client_gets_the_results_behind_a_held_part() {
    for (commands, replies) in [
        ("GET b; LPOP a", "-CLUSTERDOWN; a; closed"),
        (
            "GET b; GET b; LPOP a",
            "-CLUSTERDOWN; -CLUSTERDOWN; a; closed",
        ),
        ("MSET a 1 b 1", "-PARTIAL; closed"),
        ("FLUSHALL", "-PARTIAL; closed"),
        ("MGET a b", "closed"),
    ] {
        let mut net = inside(0, Cluster::new(3, true));
        let client = net.client();
        net.cluster.nodes[1].state = State::Stalled;
        net.send(client, commands);
        assert_eq!(net.wait(client, 20_000), replies, "{commands}");
    }
}

#[test]
fn dismissed_client_gets_the_result_of_a_transaction_whose_message_is_held() {
    let mut net = inside(1, Cluster::new(3, true));
    let client = net.client();
    assert_eq!(
        net.call(client, "MULTI; LPUSH b x; PUBLISH news 1"),
        "OK; QUEUED; QUEUED"
    );
    net.cluster.nodes[0].state = State::Stalled;
    net.send(client, "EXEC");
    assert_eq!(net.wait(client, 20_000), "[x -CLUSTERDOWN]; closed");
}

#[test]
fn dismissed_client_learns_that_its_flush_is_unconfirmed() {
    let mut net = inside(1, one_shard());
    let client = net.client();
    net.link(|it| it.last.starts_with("MGET")).is_blocked = true;
    assert_eq!(net.call(client, "FLUSHALL"), "");
    (0..3).for_each(|node| net.cluster.cut_off(node));
    net.link(|it| it.is_blocked).is_blocked = false;
    assert_eq!(net.wait(client, 8000), "-PARTIAL; closed");
}

#[test]
fn cluster_that_is_down_for_a_failover_keeps_the_clients() {
    let mut net = inside(1, one_shard());
    let client = net.client();
    net.cluster.nodes[0].state = State::Down;
    net.settle();
    net.send(client, "SET a 1");
    assert_eq!(net.wait(client, 7500), "");
    net.cluster.nodes[0].has_failed = true;
    for node in &mut net.cluster.nodes {
        node.info = "cluster_state:fail\r\ncluster_slots_fail:16384\r\n";
    }
    assert_eq!(net.wait(client, 20_000), "");
    net.cluster.replace(0);
    assert_eq!(net.wait(client, 500), "OK");
}

#[test]
fn primary_that_only_this_proxy_cannot_reach_closes_its_clients() {
    for state in [State::Stalled, State::Frozen, State::Down] {
        let mut net = inside(1, one_shard());
        let [reader, writer, idle] = [(); 3].map(|()| net.client());
        let [subscriber, _] = listeners(&mut net);
        assert_eq!(net.wait(idle, 30_000), "");
        net.cluster.nodes[0].state = state;
        net.settle();
        net.send(reader, "GET a");
        net.send(writer, "SET a 1");
        assert_eq!(net.wait(reader, 9900), "");
        net.advance(3200);
        for client in [reader, writer, idle, subscriber] {
            assert_eq!(net.wait(client, 0), "closed", "{state:?}");
        }
    }
}

#[test]
fn redis_primary_is_unreachable_only_if_it_accepts_no_connection() {
    // A paused node behaves like a frozen one.
    for (state, result) in [
        (State::Frozen, ""),
        (State::Stalled, "closed"),
        (State::Down, "closed"),
    ] {
        let mut cluster = one_shard();
        cluster.knows_ordered = false;
        let mut net = inside(1, cluster);
        let [reader, idle] = [(); 2].map(|()| net.client());
        net.cluster.nodes[0].state = state;
        net.send(reader, "GET a");
        assert_eq!(net.wait(idle, 60_000), result, "{state:?}");
        assert!(net.proxy.stats().links <= 4);
    }
}

#[test]
fn unreachable_primary_leaves_the_clients_of_other_shards_connected() {
    let mut net = inside(0, Cluster::new(3, true));
    let [affected, other] = [(); 2].map(|()| net.client());
    net.cluster.nodes[1].state = State::Stalled;
    net.send(affected, "GET b");
    assert_eq!(net.wait(affected, 15_000), "closed");
    assert_eq!(net.call(other, "GET a"), "a");
}

#[test]
fn long_wait_on_a_primary_that_answers_other_links_is_no_outage() {
    let mut net = inside(1, one_shard());
    let [blocked, slow] = [(); 2].map(|()| net.client());
    net.link(|it| it.last.starts_with("MGET")).is_blocked = true;
    net.send(blocked, "BLPOP a 0");
    net.send(slow, "GET a");
    assert_eq!(net.wait(blocked, 60_000), "");
    assert_eq!(net.wait(slow, 0), "");
    assert!(net.proxy.stats().links <= 3);
}

/// Makes node 0 answer only probes for `seconds`, as during a long script. Calls `each_second` too.
fn run_script(net: &mut Driver, seconds: u64, mut each_second: impl FnMut(&mut Driver)) {
    let probe = encode("CLIENT ORDERED OFF");
    net.cluster.nodes[0].state = State::Frozen;
    for step in 0..seconds * 10 {
        // Between two sweeps, no failed handshake delays a new link.
        if step % 10 == 5 {
            each_second(net);
        }
        net.advance(100);
        for link in net.links.values_mut() {
            if link.node == 0 && link.input == probe {
                link.serve(&mut net.cluster);
            }
        }
    }
}

#[test]
fn long_script_keeps_the_clients_although_handshakes_time_out() {
    let mut net = inside(1, one_shard());
    let [busy, idle] = [(); 2].map(|()| net.client());
    let mut waiters = Vec::from_iter((0..25).map(|_| net.client()));
    net.send(busy, "GET a");
    run_script(&mut net, 25, |net| {
        net.send(waiters.pop().unwrap(), "BLPOP a 0");
    });
    assert_eq!(net.wait(idle, 0), "");
}

#[test]
fn long_script_keeps_a_subscriber() {
    let mut net = inside(1, one_shard());
    let [subscriber, _] = listeners(&mut net);
    run_script(&mut net, 25, |_| {});
    assert_eq!(net.wait(subscriber, 0), "");
}

#[test]
fn proxy_of_a_hung_primary_learns_of_the_failover_from_another_node() {
    let mut net = inside(0, one_shard());
    let client = net.client();
    net.cluster.nodes[0].state = State::Frozen;
    net.send(client, "GET a");
    net.advance(3100);
    net.cluster.replace(0);
    assert_eq!(net.wait(client, 1100), "a");

    net.cluster.nodes[0].state = State::Up;
    net.proxy.refresh_topology();
    net.advance(100);
    net.cluster.received.clear();
    net.advance(3000);
    assert_eq!(net.cluster.count_received("0: CLUSTER SHARDS"), 3);
}

/// Returns a proxy whose own node has missed that a second shard was added.
fn behind_a_new_shard() -> (Driver, ConnectionId) {
    let mut net = inside(1, one_shard());
    let client = net.client();
    net.cluster.cut_off(1);
    net.cluster.nodes.push(Default::default());
    net.cluster.assign("b", 3);
    (net, client)
}

#[test]
fn command_for_all_shards_takes_the_map_from_a_node_that_is_not_cut_off() {
    let (mut net, client) = behind_a_new_shard();
    net.send(client, "DBSIZE; FLUSHALL");
    assert_eq!(net.wait(client, 1000), "2; OK");
    assert_eq!(net.cluster.count_received("FLUSHALL"), 2);
}

#[test]
fn command_for_all_shards_gets_no_result_from_a_stale_map() {
    for command in ["DBSIZE", "FLUSHALL"] {
        let (mut net, client) = behind_a_new_shard();
        for node in [0, 2] {
            net.cluster.nodes[node].always("CLUSTER", Fault::reject("NOAUTH"));
        }
        net.send(client, command);
        assert_eq!(net.wait(client, 7000), "closed");
        assert_eq!(net.cluster.count_received("FLUSHALL"), 0);
    }
}

#[test]
fn node_that_denies_cluster_info_confirms_no_map() {
    let mut net = inside(1, one_shard());
    let client = net.client();
    (0..3).for_each(|node| net.cluster.cut_off(node));
    for node in [0, 2] {
        net.cluster.nodes[node].always("CLUSTER INFO", Fault::reject("NOPERM"));
    }
    net.send(client, "FLUSHALL");
    assert_eq!(net.wait(client, 7000), "closed");
    assert_eq!(net.cluster.count_received("FLUSHALL"), 0);
}

#[test]
fn ping_waits_until_the_source_of_pushes_confirms_its_slots() {
    let mut net = inside(1, one_shard());
    let clients = listeners(&mut net);
    net.cluster.nodes[0].always("CLIENT PROXY SLOTS", Fault::reject("CLUSTERDOWN now"));
    for client in clients {
        net.send(client, "PING");
        assert_eq!(net.wait(client, 3000), "");
    }
    (net.link(|it| it.is_subscribed)).push(&["message", "news", "1"]);
    net.cluster.nodes[0].faults.clear();
    assert_eq!(net.wait(clients[0], 500), "[message news 1]; OK");
    assert_eq!(net.wait(clients[1], 0), "OK");
}

#[test]
fn ping_on_a_former_primary_follows_the_news_of_the_failover() {
    let mut net = inside(1, one_shard());
    let [subscriber, tracker] = listeners(&mut net);
    net.cluster.hand_over(0);
    net.send(subscriber, "PING");
    net.send(tracker, "PING");
    assert_eq!(net.wait(subscriber, 300), "closed");
    let replies = net.wait(tracker, 0);
    assert!(replies.starts_with("[invalidate nil]; ") && replies.contains("OK"));
}

#[test]
fn ping_waits_while_only_cut_off_redis_nodes_answer() {
    let mut cluster = one_shard();
    cluster.knows_ordered = false;
    let mut net = inside(0, cluster);
    let clients = listeners(&mut net);
    isolate_primary(&mut net);
    net.advance(100);
    for client in clients {
        net.send(client, "PING");
        assert_eq!(net.wait(client, 2000), "");
    }
}
