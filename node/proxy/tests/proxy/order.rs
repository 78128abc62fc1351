//! Rules 2 and 3: dependent commands stay in order, also when a node rejects one of them.

use crate::harness::{Cluster, Driver, Fault, State};
use crate::{on_both, redis, shoal};

#[test]
fn commands_for_different_slots_run_in_parallel_and_reply_in_order() {
    on_both(|mut net| {
        let client = net.client();
        net.cluster.nodes[0].state = State::Frozen;
        assert_eq!(net.call(client, "LPUSH a 1; NOSUCH; LPUSH b 2"), "");
        assert_eq!(net.cluster.executed, ["1: LPUSH b 2"]);
        net.cluster.nodes[0].state = State::Up;
        assert_eq!(net.wait(client, 0), "1; -ERR; 2");
    });
}

#[test]
fn many_replies_that_arrive_before_the_first_keep_their_order() {
    let mut net = shoal();
    let client = net.client();
    // Together, these replies exceed the buffer for early ones.
    let keys = (0..100).map(|it| format!("{{b}}{}", "x".repeat(it * 731 % 2000)));
    let keys = Vec::from_iter(keys);
    for _ in 0..2 {
        net.cluster.nodes[0].state = State::Frozen;
        let pipeline = format!("GET a; GET {}", keys.join("; GET "));
        assert_eq!(net.call(client, &pipeline), "");
        net.cluster.nodes[0].state = State::Up;
        assert_eq!(net.wait(client, 0), format!("a; {}", keys.join("; ")));
    }
}

#[test]
fn command_in_strict_order_waits_for_the_replies_from_other_nodes() {
    for knows_ordered in [true, false] {
        let cluster = Cluster::new(3, knows_ordered);
        // `client` opens the links with split commands.
        let mut net = Driver::with_defaults(cluster, |config| config.splits_commands = true);
        let client = net.client();
        net.cluster.nodes[0].state = State::Frozen;
        assert_eq!(net.call(client, "LPUSH a 1; LPUSH b 2"), "");
        assert_eq!(net.cluster.executed, [""; 0]);
        net.cluster.nodes[0].state = State::Up;
        assert_eq!(net.wait(client, 0), "1; 2");
    }
}

#[test]
fn command_across_slots_is_not_split_by_default() {
    for shards in [1, 3] {
        let mut cluster = Cluster::new(shards, true);
        for command in ["MSET a 1 b", "DEL a b", "MGET a b"] {
            cluster.nodes[0].always(command, Fault::reject("CROSSSLOT"));
        }
        let mut net = Driver::with_defaults(cluster, |_| {});
        let client = net.connect();
        let replies = net.call(client, "MSET a 1 b 2; DEL a b; MGET a b; SET a 1");
        assert_eq!(replies, "-CROSSSLOT; -CROSSSLOT; -CROSSSLOT; OK");
        assert_eq!(net.cluster.executed, ["0: SET a 1"]);
    }
}

#[test]
fn command_without_a_single_slot_waits_for_all_earlier_ones() {
    for command in ["PUBLISH news 1", "MSET a 1 c 2", "DBSIZE", "EVAL x 0"] {
        on_both(|mut net| {
            let client = net.client();
            net.cluster.nodes[1].state = State::Frozen;
            assert_eq!(net.call(client, &format!("SET b 1; {command}")), "");
            assert_eq!(net.cluster.executed, [""; 0], "{command}");
        });
    }
}

#[test]
fn large_request_on_a_private_link_does_not_overtake_its_slot() {
    on_both(|mut net| {
        let client = net.client();
        let large = format!("SET b {}", "x".repeat(600 << 10));
        assert_eq!(net.call(client, &large), "OK");
        net.cluster.nodes[1].once("SET b 1", Fault::reject("LOADING now"));
        net.cluster.executed.clear();
        net.send(client, &format!("SET b 1; {large}"));
        assert_eq!(net.wait(client, 100), "OK; OK");
        assert!(net.cluster.executed[0] == "1: SET b 1");
    });
}

#[test]
fn commands_behind_a_rejected_one_execute_after_it() {
    for error in [
        "BUSY now",
        "CLUSTERDOWN now",
        "LOADING now",
        "READONLY now",
        "TRYAGAIN Multiple keys request",
    ] {
        on_both(|mut net| {
            let client = net.client();
            net.cluster.nodes[1].once("LPUSH b 2", Fault::reject(error));
            net.send(client, "LPUSH b 1; LPUSH b 2; HGET b 3; LPUSH b 4");
            assert_eq!(net.wait(client, 100), "1; 2; 3; 4");
            assert_eq!(
                net.cluster.executed.join(", "),
                "1: LPUSH b 1, 1: LPUSH b 2, 1: HGET b 3, 1: LPUSH b 4"
            );
        });
    }
}

#[test]
fn dependent_writes_are_pipelined_only_with_client_ordered() {
    for (mut net, in_flight) in [(shoal(), 3), (redis(), 1)] {
        let client = net.client();
        net.send(client, "SET b 1; SET b 2; SET b 3");
        net.round(usize::MAX);
        assert_eq!(net.cluster.executed.len(), in_flight);
        assert_eq!(net.wait(client, 0), "OK; OK; OK");
    }
}

#[test]
fn reads_behind_a_rejected_read_are_repeated_without_client_ordered() {
    let mut net = redis();
    let client = net.client();
    net.cluster.nodes[1].once("HGET b 1", Fault::reject("LOADING now"));
    net.cluster.nodes[1].once("HGET b 2", Fault::Reply("+outdated\r\n"));
    net.cluster.nodes[1].once("HGET b 3", Fault::Reply("-WRONGTYPE\r\n"));
    net.send(client, "HGET b 1; HGET b 2; HGET b 3");
    assert_eq!(net.wait(client, 100), "1; 2; 3");
}

#[test]
fn redirected_commands_keep_their_order() {
    on_both(|mut net| {
        let client = net.client();
        net.cluster.nodes[1].once("LPUSH b 1", Fault::redirect("ASK", "b", 2));
        assert_eq!(net.call(client, "LPUSH b 1; LPUSH b 2"), "1; 2");
        net.cluster.assign("b", 0);
        assert_eq!(net.call(client, "LPUSH b 3; LPUSH b 4"), "3; 4");
        assert_eq!(
            net.cluster.executed.join(", "),
            "2: LPUSH b 1, 1: LPUSH b 2, 0: LPUSH b 3, 0: LPUSH b 4"
        );
    });
}

#[test]
fn rejection_does_not_skip_the_commands_of_another_client() {
    let mut net = shoal();
    let [one, other] = [(); 2].map(|()| net.client());
    net.cluster.nodes[1].once("LPUSH b 1", Fault::reject("LOADING now"));
    net.send(one, "LPUSH b 1; LPUSH b 2");
    assert_eq!(net.call(other, "LPUSH b 3"), "3");
    assert_eq!(net.wait(one, 100), "1; 2");
}

#[test]
fn transaction_that_is_rejected_at_any_point_executes_once() {
    for rejected in ["SET b 1", "SET b 2", "EXEC"] {
        on_both(|mut net| {
            let client = net.client();
            assert_eq!(net.call(client, "MULTI; DEL b; EXEC"), "OK; QUEUED; [1]");
            net.cluster.nodes[1].once(rejected, Fault::redirect("ASK", "b", 2));
            assert_eq!(
                net.call(client, "MULTI; SET b 1; SET b 2; EXEC; SET b 3"),
                "OK; QUEUED; QUEUED; [OK OK]; OK"
            );
            assert_eq!(
                net.cluster.executed[1..],
                ["2: SET b 1", "2: SET b 2", "1: SET b 3"]
            );
        });
    }
}

#[test]
fn script_that_makes_up_a_rejection_is_not_repeated() {
    for (error, reply) in [
        ("-MOVED 3300 127.0.0.1:7002\r\n", "-MOVED; OK"),
        ("-SKIPPED\r\n", "-SKIPPED; OK"),
    ] {
        on_both(|mut net| {
            let client = net.client();
            net.cluster.nodes[1].once("EVAL x", Fault::Reply(error));
            net.send(client, "EVAL x 1 b; SET b 1");
            assert_eq!(net.wait(client, 100), reply);
            assert_eq!(net.cluster.count_received("EVAL x"), 1);
        });
    }
}

#[test]
fn script_that_makes_up_a_rejection_before_a_real_one_is_not_repeated() {
    let mut net = shoal();
    let client = net.client();
    net.cluster.nodes[1].once("EVAL", Fault::Reply("-LOADING own\r\n"));
    net.cluster.nodes[1].once("LPUSH", Fault::reject("LOADING now"));
    net.send(client, "EVAL x 1 b; LPUSH b 1; LPUSH b 2");
    assert_eq!(net.wait(client, 100), "-LOADING; 1; 2");
    assert_eq!(net.cluster.count_received("EVAL"), 1);
}

#[test]
fn script_that_the_node_rejects_is_repeated() {
    on_both(|mut net| {
        let client = net.client();
        net.cluster.assign("b", 2);
        assert_eq!(net.call(client, "EVAL x 1 b"), "b");
        assert_eq!(net.cluster.executed, ["2: EVAL x 1 b"]);
    });
}

#[test]
fn refused_bracket_closes_a_client_with_writes_in_it() {
    let mut net = shoal();
    let client = net.client();
    net.cluster.nodes[1].once("CLIENT ORDERED ON", Fault::reject("ERR"));
    assert_eq!(net.call(client, "SET b 1; SET b 2"), "closed");
}
