//! Rules 13 and 14, and the isolation of the clients that share a link.

use crate::harness::{Cluster, Driver, Fault, State};
use crate::{on_both, redis, shoal};

#[test]
fn wait_asks_every_link_that_has_carried_a_write() {
    on_both(|mut net| {
        let client = net.client();
        assert_eq!(net.call(client, "SET a 1"), "OK");
        assert_eq!(
            net.call(client, "WATCH a; MULTI; SET a 2; EXEC"),
            "OK; OK; QUEUED; [OK]"
        );
        assert_eq!(net.call(client, "WAIT 1 0"), "1");
        assert_eq!(net.cluster.count_received("0: WAIT 1"), 2);
    });
}

#[test]
fn wait_that_falls_short_is_not_forgotten_at_the_next_write() {
    on_both(|mut net| {
        let client = net.client();
        net.cluster.nodes[0].always("WAIT", Fault::Reply(":0\r\n"));
        for write in ["SET a 1", "SET b 1"] {
            net.send(client, &format!("{write}; WAIT 1 50"));
            assert_eq!(net.wait(client, 100), "OK; 0");
        }
    });
}

#[test]
fn wait_reports_unconfirmed_writes_on_a_lost_link_until_the_next_write() {
    on_both(|mut net| {
        let client = net.client();
        assert_eq!(net.call(client, "SET a 1"), "OK");
        net.restart(0);
        net.send(client, "SET b 1; WAIT 1 0; WAIT 1 0; SET b 2; WAIT 1 0");
        assert_eq!(net.wait(client, 1500), "OK; 0; 0; OK; 1");
    });
}

#[test]
fn command_that_would_wait_is_repeated_after_a_pause() {
    let mut net = shoal();
    let client = net.client();
    for _ in 0..10 {
        net.cluster.nodes[1].once("SET", Fault::reject("EXCLUSIVE It would wait"));
    }
    let links = net.links.len();
    net.send(client, "SET b 1");
    assert_eq!(net.wait(client, 1500), "OK");
    assert_eq!(net.cluster.executed, ["1: SET b 1"]);
    assert_eq!(net.links.len(), links + 1);
}

#[test]
fn waiting_write_delays_no_read_on_other_servers() {
    let mut net = redis();
    let [writer, reader] = [(); 2].map(|()| net.client());
    assert_eq!(net.call(writer, "SET b 1"), "OK");
    net.link(|it| it.last == "SET b 1").is_blocked = true;
    assert_eq!(net.call(writer, "SET b 2"), "");
    assert_eq!(net.call(reader, "GET b"), "b");
}

#[test]
fn read_shares_the_link_of_synchronous_writes_only_if_it_must_wait_for_one() {
    let mut cluster = Cluster::new(1, true);
    cluster.is_synchronous = true;
    let mut net = Driver::new(cluster, |_| {});
    let [writer, waiter, counter, reader] = [(); 4].map(|()| net.client());
    assert_eq!(net.call(writer, "SET {b}old 1"), "OK");
    net.link(|it| it.last == "SET {b}old 1").is_blocked = true;
    assert_eq!(net.call(writer, "MSET {b}x 2 {b}new 2"), "");
    assert_eq!(net.call(waiter, "GET {b}new"), "");
    assert_eq!(net.call(counter, "DBSIZE"), "");
    assert_eq!(net.call(reader, "GET {b}old; GET b"), "{b}old; b");
    net.link(|it| it.is_blocked).is_blocked = false;
    assert_eq!(net.wait(waiter, 1), "{b}new");
}

#[test]
fn read_that_breaks_its_link_is_repeated_only_once() {
    on_both(|mut net| {
        let client = net.client();
        net.cluster.nodes[1].always("GET", Fault::Crash(""));
        net.send(client, "GET b");
        assert_eq!(net.wait(client, 1900), "closed");
        assert_eq!(net.cluster.executed, ["1: GET b"; 2]);
    });
}

#[test]
fn subscriber_gets_no_pong_from_a_silent_node_and_is_closed() {
    on_both(|mut net| {
        let [pinging, silent] = [(); 2].map(|()| net.client());
        for client in [pinging, silent] {
            assert_eq!(net.call(client, "SUBSCRIBE news"), "[subscribe news 1]");
        }
        assert_eq!(net.wait(silent, 60_000), "");
        assert_eq!(net.call(pinging, "PING"), "[pong ]");
        net.cluster.nodes[0].state = State::Stalled;
        assert_eq!(net.call(pinging, "PING"), "");
        assert_eq!(net.wait(silent, 20_000), "closed");
        assert_eq!(net.wait(pinging, 0), "closed");
    });
}

#[test]
fn subscriber_is_closed_when_its_node_hands_over() {
    on_both(|mut net| {
        let [client, of_shard] = [(); 2].map(|()| net.client());
        assert_eq!(net.call(client, "SUBSCRIBE news"), "[subscribe news 1]");
        assert_eq!(net.call(of_shard, "SSUBSCRIBE a"), "[ssubscribe a 1]");
        net.cluster.hand_over(0);
        assert_eq!(net.wait(client, 3000), "closed");
        assert_eq!(net.wait(of_shard, 0), "closed");
    });
}

#[test]
fn idle_links_make_room_at_the_limit_and_are_closed_later() {
    let mut net = Driver::new(Cluster::new(3, true), |config| config.max_links = 10);
    for _ in 0..20 {
        let client = net.connect();
        for key in ["a", "b", "c"] {
            net.send(client, &format!("WATCH {key}; UNWATCH"));
            assert_eq!(net.wait(client, 200), "OK; OK");
            // The link for the topology does not count.
            assert!(net.links.len() <= 11, "{}", net.links.len());
        }
    }
    net.advance(15_000);
    assert!(net.links.len() <= 4, "{}", net.links.len());
}

#[test]
fn client_is_not_read_while_it_is_far_ahead_of_its_node() {
    on_both(|mut net| {
        let client = net.client();
        net.cluster.nodes[1].state = State::Frozen;
        net.call(client, "SET b 1");
        assert!(!net.is_paused(client));
        net.call(client, &format!("SET b {}", "x".repeat(100_000)));
        assert!(net.is_paused(client));
        net.cluster.nodes[1].state = State::Up;
        assert_eq!(net.wait(client, 0), "OK; OK");
        assert!(!net.is_paused(client));
    });
}

#[test]
fn command_without_a_link_names_the_limit() {
    for command in ["WATCH a", "SUBSCRIBE news"] {
        let mut net = Driver::new(Cluster::new(3, true), |config| config.max_links = 6);
        let clients = [(); 7].map(|()| net.client());
        for client in clients {
            net.call(client, command);
        }
        net.advance(31_000);
        let reply = String::from_utf8_lossy(&net.peer(clients[6]).input);
        assert!(reply.contains("limit of connections"), "{command}: {reply}");
    }
}

#[test]
fn outdated_topology_of_a_node_that_refuses_clients_closes_no_subscriber() {
    on_both(|mut net| {
        let client = net.client();
        assert_eq!(net.call(client, "SSUBSCRIBE b"), "[ssubscribe b 1]");
        let down = Fault::Reply("$18\r\ncluster_state:fail\r\n");
        net.cluster.nodes[0].always("CLUSTER INFO", down);
        net.cluster.assign("b", 2);
        let queries = net.cluster.count_received("0: CLUSTER SHARDS");
        while net.cluster.count_received("0: CLUSTER SHARDS") == queries {
            net.advance(1);
        }
        net.cluster.assign("b", 1);
        assert_eq!(net.wait(client, 2500), "");
        assert_ne!(net.cluster.count_received("1: CLUSTER SHARDS"), 0);
    });
}
