//! Rule 5: waiting is bounded.

use std::time::Duration;

use crate::harness::{Fault, State};
use crate::{on_both, on_both_with};

#[test]
fn rejected_command_returns_the_last_rejection_at_the_hold_timeout() {
    on_both(|mut net| {
        let client = net.client();
        net.cluster.nodes[1].always("SET", Fault::reject("LOADING now"));
        net.send(client, "GET a; SET b 1; SET b 2; GET c");
        assert_eq!(net.wait(client, 1900), "a");
        assert_eq!(net.wait(client, 400), "-LOADING; -LOADING; c");
        assert_eq!(net.proxy.stats().hold_timeouts, 2);
    });
}

#[test]
fn redirections_in_a_circle_are_slowed_down_and_end_as_clusterdown() {
    for code in ["MOVED", "ASK"] {
        on_both(|mut net| {
            let [one, other] = [(); 2].map(|()| net.client());
            net.cluster.nodes[1].always("SET", Fault::redirect(code, "b", 2));
            net.cluster.nodes[2].always("SET", Fault::redirect(code, "b", 1));
            net.send(one, "SET b 1");
            net.send(other, "SET b 2");
            assert_eq!(net.wait(one, 2500), "-CLUSTERDOWN");
            assert_eq!(net.wait(other, 0), "-CLUSTERDOWN");
            assert!(net.cluster.count_received("SET") < 100);
        });
    }
}

#[test]
fn redirection_to_an_unreachable_address_ends_as_clusterdown() {
    on_both(|mut net| {
        let client = net.client();
        net.cluster.nodes[1].always("SET", Fault::redirect("MOVED", "b", 9));
        net.send(client, "SET b 1");
        assert_eq!(net.wait(client, 2500), "-CLUSTERDOWN");
        assert_eq!(net.call(client, "GET a"), "a");
    });
}

#[test]
fn command_for_an_unreachable_node_waits_for_the_failover() {
    on_both(|mut net| {
        let client = net.client();
        net.cluster.nodes[1].state = State::Down;
        net.settle();
        net.send(client, "SET b 1");
        assert_eq!(net.wait(client, 1000), "");
        net.cluster.replace(1);
        assert_eq!(net.wait(client, 500), "OK");
        assert_eq!(net.cluster.executed, ["3: SET b 1"]);
    });
}

#[test]
fn links_to_a_frozen_node_are_closed_once_it_has_been_replaced() {
    on_both(|mut net| {
        let [reader, writer] = [(); 2].map(|()| net.client());
        net.cluster.nodes[1].state = State::Frozen;
        net.send(reader, "GET b");
        net.send(writer, "SET b 1");
        assert_eq!(net.wait(reader, 3000), "");
        net.cluster.replace(1);
        assert_eq!(net.wait(reader, 2000), "b");
        assert_eq!(net.wait(writer, 0), "closed");
    });
}

#[test]
fn links_to_the_old_primary_stay_open_during_a_planned_failover() {
    on_both(|mut net| {
        let [blocked, writer] = [(); 2].map(|()| net.client());
        assert_eq!(net.call(blocked, "BLPOP b 0"), "");
        net.cluster.hand_over(1);
        assert_eq!(net.wait(blocked, 3000), "");
        assert_eq!(net.call(writer, "SET b 1"), "OK");
        assert_eq!(net.cluster.count_received("SET"), 1, "the map is outdated");
    });
}

#[test]
fn blocked_command_of_a_demoted_node_is_repeated_on_another_link() {
    on_both(|mut net| {
        let client = net.client();
        assert_eq!(net.call(client, "BLPOP b 0"), "");
        net.cluster.hand_over(1);
        let id = *net.links.iter().find(|it| it.1.is_blocked).unwrap().0;
        (net.link(|it| it.is_blocked)).unblock("-UNBLOCKED force unblock\r\n");
        // The node closes the link too, but that may show only after the next command was sent.
        assert_eq!(net.wait(client, 0), "");
        assert!(!net.is_open(id));
        assert_eq!(net.wait(client, 200), "");
        assert_eq!(net.cluster.executed, ["1: BLPOP b 0", "3: BLPOP b 0"]);
    });
}

#[test]
fn node_that_never_answers_a_handshake_ends_as_clusterdown() {
    on_both(|mut net| {
        net.cluster.nodes[2].state = State::Frozen;
        let client = net.connect();
        net.send(client, "SET c 1; GET a");
        assert_eq!(net.wait(client, 4000), "-CLUSTERDOWN; a");
    });
}

#[test]
fn node_at_its_client_limit_is_tried_again() {
    on_both(|mut net| {
        let error = "-ERR max number of clients reached\r\n";
        net.cluster.nodes[2].once("HELLO", Fault::Crash(error));
        let client = net.connect();
        net.send(client, "SET c 1");
        assert_eq!(net.wait(client, 500), "OK");
    });
}

#[test]
fn blocking_command_is_repeated_with_its_remaining_timeout() {
    on_both(|mut net| {
        let client = net.client();
        net.send(client, "BLPOP b 10");
        assert_eq!(net.wait(client, 4000), "");
        net.cluster.assign("b", 2);
        (net.link(|it| it.is_blocked)).unblock("-MOVED 3300 127.0.0.1:7002\r\n");
        assert_eq!(net.wait(client, 0), "");
        assert_eq!(net.cluster.executed, ["1: BLPOP b 10", "2: BLPOP b 6.000"]);
    });
}

#[test]
fn first_transaction_on_an_idle_link_needs_no_hold_time() {
    on_both_with(
        |config| config.hold_timeout = Duration::ZERO,
        |mut net| {
            let client = net.client();
            net.advance(5000);
            assert_eq!(net.call(client, "MULTI; GET b; EXEC"), "OK; QUEUED; [b]");
        },
    );
}

#[test]
fn failed_shard_without_a_replica_does_not_hold_up_the_commands_for_others() {
    for (state, millis) in [(State::Down, 0), (State::Frozen, 200)] {
        on_both(|mut net| {
            let client = net.client();
            (net.cluster.nodes[1].state, net.cluster.nodes[1].has_failed) = (state, true);
            net.advance(3000);
            net.send(client, "GET b; SET a 1");
            assert_eq!(net.wait(client, millis), "-CLUSTERDOWN; OK");
            net.send(client, "PSUBSCRIBE *");
            assert_eq!(net.wait(client, millis), "-CLUSTERDOWN");
            // The node serves again before its flag is cleared.
            net.cluster.nodes[1].state = State::Up;
            net.advance(200);
            assert_eq!(net.call(client, "GET b"), "b");
        });
    }
}

#[test]
fn wait_for_a_replica_to_take_over_counts_from_the_failure() {
    on_both(|mut net| {
        let client = net.client();
        net.cluster.add_replica(1);
        (net.cluster.nodes[1].state, net.cluster.nodes[1].has_failed) = (State::Down, true);
        net.advance(1000);
        net.send(client, "GET b");
        assert_eq!(net.wait(client, 900), "");
        assert_eq!(net.wait(client, 500), "-CLUSTERDOWN");
        assert_eq!(net.call(client, "GET b; SET a 1"), "-CLUSTERDOWN; OK");
    });
}
