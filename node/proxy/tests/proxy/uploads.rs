//! Requests and transactions that are too large to buffer pass through as they arrive.

use shoal_proxy::ConnectionId;

use crate::harness::{Cluster, Driver, Fault, State, encode};

const LIMIT: usize = 1 << 20;
/// A call of the script `x`.
const EVALSHA: &str = "EVALSHA 11f6ad8ec52a2984abaafd7c3b516503785c2072 1 a";

/// Starts a proxy for an unsharded database on node 0, or for a sharded one.
fn start(is_unsharded: bool, knows_ordered: bool) -> (Driver, ConnectionId) {
    let mut cluster = Cluster::new(3, knows_ordered);
    if is_unsharded {
        cluster.unsharded = "0";
    }
    let mut net = Driver::new(cluster, |it| {
        (it.max_memory, it.max_memory_on_demand) = (LIMIT, 2 * LIMIT);
        it.max_streamed_request = 4 * LIMIT;
    });
    let client = net.connect();
    assert_eq!(net.call(client, "GET a"), "a");
    net.cluster.executed.clear();
    (net, client)
}

fn set(len: usize) -> String {
    format!("SET a {}", "x".repeat(len))
}

/// Sends `bytes` at the proxy's pace, and checks that it needs no further memory.
fn feed(net: &mut Driver, client: ConnectionId, bytes: &[u8]) -> String {
    net.peer(client).unsent.extend(bytes);
    while net.round(10_007) {
        assert!(net.peak_memory.max(net.proxy.stats().memory_wanted) <= LIMIT as u64);
    }
    net.wait(client, 100)
}

#[test]
fn request_above_the_memory_limit_arrives_whole_and_in_order() {
    let value = "x".repeat(2 * LIMIT);
    for (is_unsharded, knows_ordered) in [(true, true), (false, true), (false, false)] {
        for command in [
            format!("SET a {value} EX 1"),
            format!("EVAL x 1 a {value} OK"),
            format!("LPUSH a{} OK", format!(" {}", &value[..100]).repeat(15_000)),
        ] {
            let (mut net, client) = start(is_unsharded, knows_ordered);
            let request = encode(&format!("SET a 1; {command}; GET a"));
            assert_eq!(feed(&mut net, client, &request), "OK; OK; a");
            assert!(net.cluster.executed == ["0: SET a 1", &format!("0: {command}"), "0: GET a"]);
        }
    }
}

#[test]
fn transaction_above_the_memory_limit_arrives_whole() {
    for (count, len) in [(1, 2 * LIMIT), (2000, 1000)] {
        let (mut net, client) = start(true, true);
        let commands = format!(
            "MULTI; {}EXEC; GET a",
            format!("{}; ", set(len)).repeat(count)
        );
        let expected = format!(
            "OK; {}[{}]; a",
            "QUEUED; ".repeat(count),
            vec!["OK"; count].join(" ")
        );
        assert_eq!(feed(&mut net, client, &encode(&commands)), expected);
        assert_eq!(net.cluster.executed.len(), count + 1);
    }
}

#[test]
fn uploaded_transaction_that_fails_or_is_discarded_runs_nothing() {
    for (end, replies) in [
        ("DISCARD", "OK"),
        ("GET; SET a 1; EXEC", "-ERR; QUEUED; -EXECABORT"),
        ("DEBUG SLEEP 0; EXEC", "-ERR; -EXECABORT"),
    ] {
        let (mut net, client) = start(true, true);
        let request = encode(&format!("MULTI; {}; {end}; GET a", set(LIMIT)));
        assert_eq!(
            feed(&mut net, client, &request),
            format!("OK; QUEUED; {replies}; a")
        );
        assert_eq!(net.cluster.executed, ["0: GET a"]);
    }
}

#[test]
fn upload_whose_link_breaks_runs_nothing_and_keeps_its_client() {
    for (commands, replies) in [
        (set(LIMIT), "-TRYAGAIN; a"),
        (
            format!("MULTI; {}; SET a 1; EXEC", set(LIMIT)),
            "QUEUED; -EXECABORT; a",
        ),
    ] {
        let (mut net, client) = start(true, true);
        let request = encode(&format!("{commands}; GET a"));
        feed(&mut net, client, &request[..LIMIT / 2]);
        net.restart(0);
        assert_eq!(feed(&mut net, client, &request[LIMIT / 2..]), replies);
        assert_eq!(net.cluster.executed, ["0: GET a"]);
    }
}

#[test]
fn complete_upload_is_never_sent_again() {
    for (fault, reply) in [
        (Fault::reject("CLUSTERDOWN now"), "-TRYAGAIN"),
        (Fault::Crash(""), "closed"),
    ] {
        let (mut net, client) = start(true, true);
        net.cluster.nodes[0].once("SET", fault);
        assert_eq!(feed(&mut net, client, &encode(&set(LIMIT))), reply);
        assert_eq!(net.cluster.count_received("SET"), 1);
    }
}

#[test]
fn upload_waits_in_its_socket_for_a_slow_node() {
    let (mut net, client) = start(true, true);
    let request = encode(&set(3 * LIMIT));
    feed(&mut net, client, &request[..1000]);
    net.cluster.nodes[0].state = State::Stalled;
    feed(&mut net, client, &request[1000..]);
    assert_eq!(net.wait(client, 5000), "");
    net.cluster.nodes[0].state = State::Up;
    assert_eq!(feed(&mut net, client, &[]), "OK");
}

#[test]
fn upload_that_is_malformed_oversized_or_cut_short_closes_its_client() {
    for (end, replies) in [
        ("$01\r\nx\r\n", "-ERR; closed"),
        ("$9999999\r\n", "-OOM; closed"),
        ("$1\r\n", "closed"),
    ] {
        let (mut net, client) = start(true, true);
        let request = encode(&format!("{} x", set(LIMIT)));
        feed(&mut net, client, &request[..request.len() - 7]);
        net.send_bytes(client, end.as_bytes());
        net.proxy.handle_end_of_input(net.now, client);
        assert_eq!(net.wait(client, 0), replies);
        assert_eq!(net.cluster.executed, [""; 0]);
    }
}

#[test]
fn request_that_fits_into_memory_is_retried() {
    let set = set(LIMIT * 3 / 10);
    for (commands, replies) in [
        (format!("MULTI; {set}; EXEC"), "OK; QUEUED; [OK]"),
        (set, "OK"),
    ] {
        let (mut net, client) = start(true, true);
        net.cluster.nodes[0].once("SET", Fault::reject("CLUSTERDOWN now"));
        assert_eq!(feed(&mut net, client, &encode(&commands)), replies);
        assert_eq!(net.cluster.executed.len(), 1);
    }
}

#[test]
fn large_command_of_an_interrupted_transaction_is_discarded_as_it_arrives() {
    let (mut net, client) = start(true, true);
    let request = encode(&format!("MULTI; {0}; {0}; EXEC; GET a", set(LIMIT)));
    feed(&mut net, client, &request[..LIMIT / 2]);
    net.restart(0);
    assert_eq!(
        feed(&mut net, client, &request[LIMIT / 2..]),
        "QUEUED; -EXECABORT; a"
    );
    assert_eq!(net.cluster.executed, ["0: GET a"]);
}

#[test]
fn skipped_reply_of_multi_does_not_silence_the_upload() {
    let (mut net, client) = start(true, true);
    let request = encode(&format!("CLIENT REPLY SKIP; MULTI; {}; EXEC", set(LIMIT)));
    assert_eq!(feed(&mut net, client, &request), "QUEUED; [OK]");
}

#[test]
fn uploaded_transaction_needs_no_memory_for_each_script_call() {
    let (mut net, client) = start(true, true);
    net.peer(client).discards = true;
    feed(&mut net, client, &encode(&format!("MULTI; {}", set(LIMIT))));
    let call = encode(&format!("EVALSHA {} 1 a", "0".repeat(40)));
    feed(&mut net, client, &call.repeat(20_000));
    assert!(net.is_open(client) && net.proxy.stats().memory < 400_000);
}

#[test]
fn upload_for_a_migrated_key_goes_only_to_the_importing_node() {
    let script = format!("EVAL x 1 a {} OK", "x".repeat(LIMIT));
    for knows_ordered in [true, false] {
        for command in [&set(LIMIT), &script] {
            let (mut net, client) = start(false, knows_ordered);
            for name in ["EXISTS", "SET", "EVAL"] {
                net.cluster.nodes[0].always(name, Fault::redirect("ASK", "a", 1));
            }
            assert_eq!(feed(&mut net, client, &encode(command)), "OK");
            assert!(net.cluster.executed == [format!("1: {command}")]);
        }
    }
}

#[test]
fn upload_runs_once_after_its_scout_has_failed() {
    for fault in [
        Fault::reject("NOPERM"),
        Fault::reject("CLUSTERDOWN now"),
        Fault::Crash(""),
    ] {
        let (mut net, client) = start(false, true);
        net.cluster.nodes[0].once("EXISTS", fault);
        assert_eq!(feed(&mut net, client, &encode(&set(LIMIT))), "OK");
        assert_eq!(net.cluster.count_received("SET"), 1);
    }
}

#[test]
fn upload_is_discarded_if_its_scout_is_rejected_until_the_hold_timeout() {
    let (mut net, client) = start(false, true);
    net.cluster.nodes[0].always("EXISTS", Fault::reject("CLUSTERDOWN now"));
    let request = encode(&format!("EVAL x 1 a {}; GET a", "x".repeat(LIMIT)));
    assert_eq!(feed(&mut net, client, &request), "");
    net.advance(1500);
    net.cluster.nodes[0].state = State::Frozen;
    net.advance(600);
    net.cluster.nodes[0].state = State::Up;
    // The rejection arrives before the reply that ends its bracket.
    (0..200).for_each(|_| _ = net.round(1));
    assert_eq!(feed(&mut net, client, &[]), "-CLUSTERDOWN; a");
    assert_eq!(net.cluster.count_received("EVAL"), 0);
}

#[test]
fn uploaded_transaction_runs_only_after_its_script_was_offered_to_the_node() {
    for (fault, reply, executed) in [
        (
            None,
            "[OK a a]",
            &["SCRIPT", "SET", "EVALSHA", "EVALSHA"][..],
        ),
        (Some("NOPERM"), "[OK a a]", &["SET", "EVALSHA", "EVALSHA"]),
        (Some("LOADING now"), "-EXECABORT", &[]),
    ] {
        let (mut net, client) = start(true, true);
        net.call(client, "EVAL x 1 a");
        net.cluster.executed.clear();
        if let Some(error) = fault {
            net.cluster.nodes[0].always("SCRIPT LOAD", Fault::reject(error));
        }
        let request = encode(&format!(
            "MULTI; {}; {EVALSHA}; {EVALSHA}; EXEC",
            set(LIMIT)
        ));
        assert_eq!(
            feed(&mut net, client, &request),
            format!("OK; QUEUED; QUEUED; QUEUED; {reply}")
        );
        let names = net
            .cluster
            .executed
            .iter()
            .filter_map(|it| it.split(' ').nth(1));
        assert_eq!(Vec::from_iter(names), executed);
    }
}

#[test]
fn divisible_upload_that_meets_a_newly_sharded_database_gets_tryagain() {
    let mset = format!("M{} b 1", set(LIMIT));
    for (name, commands, replies) in [
        (
            "EXEC",
            format!("MULTI; {mset}; EXEC"),
            "OK; QUEUED; -TRYAGAIN",
        ),
        ("MSET", mset, "-TRYAGAIN"),
    ] {
        let (mut net, client) = start(true, true);
        let mut config = net.proxy.config().clone();
        config.splits_transactions = true;
        net.proxy.set_config(config);
        assert_eq!(net.call(client, "WATCH a; MULTI; EXEC"), "OK; OK; []");
        net.cluster.nodes[0].once(name, Fault::reject("CROSSSLOT Keys"));
        assert_eq!(feed(&mut net, client, &encode(&commands)), replies);
        assert_eq!(net.cluster.executed, [""; 0]);
    }
}
