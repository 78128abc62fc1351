//! Rule 11: nothing runs long after its client has left. Rule 16: a shutdown abandons nothing.

use crate::harness::{Cluster, Driver, Fault, State};
use crate::{on_both, redis, shoal};

#[test]
fn blocked_command_of_a_client_that_leaves_is_canceled() {
    on_both(|mut net| {
        let client = net.client();
        assert_eq!(net.call(client, "BLPOP b 0"), "");
        assert!(net.links.values().any(|it| it.is_blocked));
        net.disconnect(client);
        assert!(net.links.values().all(|it| !it.is_blocked));
    });
}

#[test]
fn commands_before_the_end_of_input_execute_up_to_a_blocking_one() {
    on_both(|mut net| {
        let client = net.connect();
        net.send(client, "SET a 1; MSET b 2 c 3; BLPOP a 0; SET a 4");
        net.proxy.handle_end_of_input(net.now, client);
        assert_eq!(net.wait(client, 0), "OK; OK; closed");
        assert_eq!(net.cluster.executed.len(), 3);
    });
}

#[test]
fn held_write_of_a_client_that_leaves_is_dropped() {
    on_both(|mut net| {
        let client = net.client();
        net.cluster.nodes[1].once("SET", Fault::reject("CLUSTERDOWN now"));
        assert_eq!(net.call(client, "SET b 1"), "");
        net.disconnect(client);
        assert_eq!(net.wait(client, 1000), "closed");
        assert_eq!(net.cluster.executed, [""; 0]);
    });
}

#[test]
fn writes_of_a_client_that_leaves_survive_a_slowdown_but_not_a_pause() {
    for (error, replies) in [
        ("EXCLUSIVE Writes are slowed", "OK; OK; closed"),
        ("EXCLUSIVE The command would have to wait", "closed"),
    ] {
        let mut net = shoal();
        let client = net.client();
        (0..4).for_each(|_| net.cluster.nodes[1].once("SET", Fault::reject(error)));
        net.send(client, "SET b 1");
        net.send(client, "SET b 2");
        net.proxy.handle_end_of_input(net.now, client);
        net.settle();
        net.cluster.nodes[1].state = State::Frozen;
        net.advance(2500);
        net.cluster.nodes[1].state = State::Up;
        assert_eq!(net.wait(client, 100), replies);
    }
}

#[test]
fn writes_of_a_client_that_leaves_wait_on_a_private_link_unless_the_node_is_paused() {
    for (answer, replies) in [
        (":0\r\n", "OK; OK; closed"),
        (":1\r\n", "closed"),
        ("-ERR syntax error\r\n", "closed"),
    ] {
        for delay in [0, 1200] {
            let mut net = Driver::new(Cluster::new(3, true), |it| it.hold_timeout *= 15);
            let client = net.client();
            assert_eq!(net.call(client, "WAIT 0 1; GET b"), "0; b");
            net.cluster.nodes[1].always("CLIENT PROXY PAUSED", Fault::Reply(answer));
            net.link(|it| it.last == "GET b").is_blocked = true;
            net.send(client, "SET b 1");
            net.send(client, "SET b 2");
            net.advance(delay);
            net.proxy.handle_end_of_input(net.now, client);
            net.advance(5000);
            net.links.values_mut().for_each(|it| it.unblock(""));
            assert_eq!(net.wait(client, 0), replies);
        }
    }
}

#[test]
fn reply_for_a_client_that_has_left_reaches_no_other_client() {
    on_both(|mut net| {
        let [gone, other] = [(); 2].map(|()| net.client());
        net.cluster.nodes[1].state = State::Frozen;
        net.send(gone, "HGET b 1; HGET b 2");
        net.disconnect(gone);
        assert_eq!(net.wait(gone, 2500), "closed");
        let successor = net.connect();
        assert_eq!(successor.index(), gone.index());
        net.send(successor, "HGET b 3");
        net.send(other, "HGET b 4");
        net.cluster.nodes[1].state = State::Up;
        assert_eq!(net.wait(successor, 0), "3");
        assert_eq!(net.wait(other, 0), "4");
    });
}

#[test]
fn client_that_reads_slowly_after_the_end_of_its_input_gets_the_whole_reply() {
    on_both(|mut net| {
        let client = net.client();
        net.cluster.nodes[1].once("GET", Fault::Large(4_000_000));
        net.send(client, "GET b");
        net.proxy.handle_end_of_input(net.now, client);
        for _ in 0..6 {
            net.peer(client).read_size = 0;
            net.advance(500);
            net.peer(client).read_size = 1000;
            net.round(1000);
        }
        net.peer(client).read_size = usize::MAX;
        assert_eq!(net.wait(client, 0).len(), 4_000_000 + "; closed".len());
    });
}

#[test]
fn links_and_memory_are_freed_after_the_last_client() {
    on_both(|mut net| {
        let client = net.client();
        net.call(client, "SET a 1; WAIT 1 0; WATCH b; SUBSCRIBE news");
        net.disconnect(client);
        net.advance(12_000);
        let stats = net.proxy.stats();
        assert_eq!((stats.clients, stats.links, stats.memory), (0, 0, 0));
    });
}

#[test]
fn shutdown_answers_the_commands_in_flight_and_starts_no_others() {
    on_both(|mut net| {
        let [busy, blocked, idle] = [(); 3].map(|()| net.client());
        assert_eq!(net.call(blocked, "BLPOP a 0"), "");
        net.send(busy, "SET b 1");
        net.send(busy, "SET b 2");
        net.proxy.shut_down(net.now);
        assert_eq!(net.wait(busy, 0), "OK; closed");
        assert!(!net.is_open(idle));
        assert_eq!(net.wait(blocked, 20), "nil; closed");
        assert_eq!(net.cluster.executed, ["0: BLPOP a 0", "1: SET b 1"]);
    });
}

#[test]
fn shutdown_delivers_the_element_that_a_blocking_pop_has_taken() {
    on_both(|mut net| {
        let client = net.client();
        assert_eq!(net.call(client, "WATCH b"), "OK");
        net.cluster.nodes[1].state = State::Frozen;
        net.cluster.nodes[1].once("BLPOP", Fault::Reply("*2\r\n$1\r\nb\r\n$3\r\njob\r\n"));
        assert_eq!(net.call(client, "BLPOP b 0; BLPOP b 0"), "");
        net.proxy.shut_down(net.now);
        assert_eq!(net.wait(client, 500), "");
        net.cluster.nodes[1].state = State::Up;
        assert_eq!(net.wait(client, 200), "[b job]; closed");
        assert_eq!(net.cluster.count_received("BLPOP"), 1);
    });
}

#[test]
fn shutdown_repeats_the_request_to_end_a_wait() {
    on_both(|mut net| {
        let client = net.client();
        assert_eq!(net.call(client, "BLPOP b 0"), "");
        for command in ["CLIENT UNBLOCK", "CLIENT PROXY UNBLOCK"] {
            net.cluster.nodes[1].once(command, Fault::reject("BUSY now"));
        }
        net.proxy.shut_down(net.now);
        assert_eq!(net.wait(client, 200), "nil; closed");
    });
}

#[test]
fn shutdown_keeps_a_client_whose_wait_the_node_refuses_to_end() {
    let mut net = redis();
    let client = net.client();
    net.cluster.nodes[1].always("CLIENT UNBLOCK", Fault::reject("NOPERM"));
    assert_eq!(net.call(client, "BLPOP b 0"), "");
    net.proxy.shut_down(net.now);
    assert_eq!(net.wait(client, 2000), "");
    assert!(net.cluster.count_received("UNBLOCK") < 20);
    net.link(|it| it.is_blocked).unblock("$3\r\njob\r\n");
    assert_eq!(net.wait(client, 200), "job; closed");
}

#[test]
fn denied_client_id_is_not_repeated_for_a_minute() {
    let mut net = redis();
    net.cluster.nodes[1].always("CLIENT ID", Fault::reject("NOPERM now"));
    for (delay, requests) in [(0, 1), (0, 1), (59_000, 1), (1000, 2)] {
        net.advance(delay);
        let client = net.connect();
        assert_eq!(net.call(client, "BLPOP b 0"), "");
        assert_eq!(net.cluster.count_received("CLIENT ID"), requests);
    }
}
