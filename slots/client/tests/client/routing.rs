//! Routing, redirections, retries, and the order of requests and replies.

use std::time::Duration;

use shoal_client::{Cause, Destination, Error, Event, Frame, Request, Slot};

use crate::harness::{Harness, address, integers, request, slots};

const DOWN: &str = "-CLUSTERDOWN The cluster is down\r\n";
const TRY_AGAIN: &str = "-TRYAGAIN Multiple keys request during rehashing of slot\r\n";
const MOVED_A: &str = "-MOVED 15495 host:1\r\n";
const ASK_A: &str = "-ASK 15495 :1\r\n";

fn transaction() -> Request {
    Request::transaction(Destination::key("a"), [["INCR", "a"], ["DECR", "a"]])
}

const TRANSACTION: [&str; 4] = ["MULTI", "INCR a", "DECR a", "EXEC"];

#[test]
fn pipeline_across_nodes_returns_replies_in_submission_order() {
    let mut h = Harness::new();
    for line in ["INCR a", "INCR b", "GET a"] {
        h.submit(request(line));
    }
    h.exchange(1, &["INCR b"], ":2\r\n");
    assert_eq!(h.results(), []);
    h.exchange(2, &["INCR a", "GET a"], ":1\r\n:3\r\n");
    assert_eq!(h.results(), integers([1, 2, 3]));
}

#[test]
fn moved_updates_the_map_and_new_requests_wait_for_the_redirected_ones() {
    let mut h = Harness::new();
    h.submit(request("SET a 1"));
    h.submit(request("SET a 2"));
    h.exchange(2, &["SET a 1", "SET a 2"], MOVED_A);
    assert_eq!(
        h.client.slot_map().primary(Slot::of_key(b"a")),
        Some(&address(1))
    );
    h.submit(request("SET a 3"));
    assert_eq!(h.sent(1), [""; 0]);
    h.reply(2, MOVED_A);
    h.exchange(1, &["SET a 1", "SET a 2", "SET a 3"], ":1\r\n:2\r\n:3\r\n");
    assert_eq!(h.results(), integers([1, 2, 3]));
}

#[test]
fn ask_redirects_one_request_and_leaves_the_map_unchanged() {
    let mut h = Harness::new();
    h.submit(request("INCR a"));
    h.submit(request("INCR {a}other"));
    h.exchange(2, &["INCR a", "INCR {a}other"], &format!("{ASK_A}:2\r\n"));
    h.submit(request("GET a"));
    assert_eq!(h.sent(2), [""; 0]);
    h.exchange(1, &["ASKING", "INCR a"], "+OK\r\n:1\r\n");
    h.exchange(2, &["GET a"], ":3\r\n");
    assert_eq!(h.results(), integers([1, 2, 3]));
}

#[test]
fn transient_errors_are_retried_after_a_delay() {
    for error in [
        TRY_AGAIN,
        DOWN,
        "-LOADING x\r\n",
        "-NOSYNCREPLICAS x\r\n",
        "-MOVED 15495 ?:1\r\n",
    ] {
        let mut h = Harness::new();
        h.submit(request("INCR a"));
        h.exchange(2, &["INCR a"], error);
        assert_eq!(h.sent(2), [""; 0]);
        assert!(h.wait() <= Duration::from_millis(8));
        h.exchange(2, &["INCR a"], ":1\r\n");
        assert_eq!(h.results(), integers([1]));
    }
}

#[test]
fn ordinary_error_reply_is_returned_without_a_retry() {
    let mut h = Harness::new();
    h.submit(request("INCR a"));
    h.exchange(2, &["INCR a"], "-WRONGTYPE x\r\n");
    assert_eq!(h.results(), [Ok(Frame::error("WRONGTYPE x"))]);
}

#[test]
fn backoff_grows_to_its_maximum_and_retries_end_at_the_timeout() {
    let mut h = Harness::new();
    h.submit(request("INCR a"));
    let mut delays = Vec::new();
    let results = loop {
        h.exchange(2, &["INCR a"], DOWN);
        match h.results() {
            results if results.is_empty() => delays.push(h.wait()),
            results => break results,
        }
    };
    let cause = Cause::Rejected(address(2), "CLUSTERDOWN The cluster is down".into());
    assert_eq!(results, [Err(Error::NotApplied(cause))]);
    assert_eq!(delays.iter().sum::<Duration>(), Duration::from_secs(30));
    assert_eq!(delays.iter().max(), Some(&Duration::from_millis(512)));
    assert!(delays.len() < 70, "{delays:?}");
}

#[test]
fn redirection_loop_backs_off_and_ends_after_max_attempts() {
    let mut h = Harness::with(|config| config.max_attempts = 5);
    h.submit(request("INCR a"));
    for _ in 0..2 {
        h.exchange(2, &["INCR a"], MOVED_A);
        h.exchange(1, &["INCR a"], "-MOVED 15495 host:2\r\n");
    }
    assert_eq!(h.sent(2), [""; 0]);
    h.wait();
    h.exchange(2, &["INCR a"], MOVED_A);
    assert!(matches!(
        h.results()[..],
        [Err(Error::NotApplied(Cause::Rejected(..)))]
    ));
}

#[test]
fn rejected_request_fails_if_a_later_write_to_its_key_was_executed() {
    for (first, second, overtaken) in [
        ("SET a 1", "SET a 2", true),
        ("GET a", "SET a 2", true),
        ("GET a", "GET a", false),
        ("SET a 1", "SET {a}other 2", false),
    ] {
        let mut h = Harness::new();
        h.submit(request(first));
        h.submit(request(second));
        h.exchange(2, &[first, second], &format!("{DOWN}:2\r\n"));
        h.wait();
        let expected = if overtaken {
            assert_eq!(h.sent(2), [""; 0]);
            Err(Error::NotApplied(Cause::Overtaken))
        } else {
            h.exchange(2, &[first], ":1\r\n");
            Ok(Frame::Integer(1))
        };
        assert_eq!(h.results(), [expected, Ok(Frame::Integer(2))]);
    }
}

#[test]
fn request_waits_for_earlier_ones_in_other_slots_by_default() {
    let defaults = shoal_client::Config::new(address(1));
    let mut h = Harness::with(|config| config.strict_order = defaults.strict_order);
    // The first two keys have the same owner, until the node redirects one of them.
    for line in ["SET a 1", "SET foo 1", "SET b 1"] {
        h.submit(request(line));
    }
    assert_eq!(h.sent(1), [""; 0]);
    h.exchange(2, &["SET a 1"], MOVED_A);
    h.exchange(1, &["SET a 1"], ":1\r\n");
    assert_eq!(h.sent(1), [""; 0]);
    h.exchange(2, &["SET foo 1"], ":2\r\n");
    h.exchange(1, &["SET b 1"], ":3\r\n");
    assert_eq!(h.results(), integers([1, 2, 3]));
}

#[test]
fn read_that_passes_a_rejected_write_is_repeated_after_it() {
    let mut h = Harness::new();
    h.submit(request("INCR a"));
    h.submit(request("GET a"));
    h.exchange(2, &["INCR a", "GET a"], &format!("{MOVED_A}:0\r\n"));
    h.exchange(1, &["INCR a", "GET a"], ":1\r\n:1\r\n");
    assert_eq!(h.results(), integers([1, 1]));
}

#[test]
fn multi_key_request_is_pipelined_only_with_reads() {
    let mut h = Harness::new();
    let slot = || Destination::slot(Slot::of_key(b"a"));
    h.submit(Request::new(slot(), &["DEL", "a", "{a}2"]));
    h.submit(request("GET a"));
    h.submit(Request::new(slot(), &["EXISTS", "a", "{a}2"]).read_only());
    h.submit(request("INCR a"));
    h.exchange(2, &["DEL a {a}2"], TRY_AGAIN);
    h.wait();
    h.exchange(2, &["DEL a {a}2"], ":1\r\n");
    h.exchange(2, &["GET a", "EXISTS a {a}2"], ":2\r\n:3\r\n");
    h.exchange(2, &["INCR a"], ":4\r\n");
    assert_eq!(h.results(), integers([1, 2, 3, 4]));
}

#[test]
fn request_that_names_its_keys_is_pipelined_and_keeps_the_order_of_each_key() {
    for (later, is_overtaken) in [("INCR {a}2", true), ("INCR {a}3", false)] {
        let mut h = Harness::new();
        let keys = Destination::keys(Slot::of_key(b"a"), ["a", "{a}2"]);
        h.submit(Request::new(keys, &["RENAME", "a", "{a}2"]));
        h.submit(request(later));
        h.exchange(2, &["RENAME a {a}2", later], &format!("{TRY_AGAIN}:2\r\n"));
        h.wait();
        if is_overtaken {
            assert_eq!(h.results()[0], Err(Error::NotApplied(Cause::Overtaken)));
        } else {
            h.exchange(2, &["RENAME a {a}2"], ":1\r\n");
            assert_eq!(h.results(), integers([1, 2]));
        }
    }
}

#[test]
fn retries_of_one_sequence_do_not_delay_another() {
    let mut h = Harness::with(|config| config.ordered_replies = false);
    let slot = Destination::slot(Slot::of_key(b"a"));
    h.submit(Request::new(slot, &["DEL", "a", "{a}2"]).in_sequence(1));
    h.exchange(2, &["DEL a {a}2"], TRY_AGAIN);
    h.submit(request("INCR a"));
    h.exchange(2, &["INCR a"], ":1\r\n");
    assert_eq!(h.results(), integers([1]));
}

#[test]
fn cursor_stays_on_the_primary() {
    let mut h = Harness::with(|config| config.read_from_replicas = true);
    for name in ["SSCAN", "hscan", "ZSCAN"] {
        let line = format!("{name} b 0");
        h.submit(request(&line).read_only());
        h.exchange(1, &[&line], ":1\r\n");
    }
    h.submit(Request::transaction(Destination::key("b"), [["SSCAN", "b", "0"]]).read_only());
    assert_eq!(h.sent(1), ["MULTI", "SSCAN b 0", "EXEC"]);
}

#[test]
fn transaction_is_redirected_as_a_unit() {
    let aborted = "-EXECABORT Transaction discarded because of previous errors.\r\n";
    for replies in [
        format!("+OK\r\n{ASK_A}{ASK_A}{aborted}"),
        format!("+OK\r\n+QUEUED\r\n+QUEUED\r\n{ASK_A}"),
    ] {
        let mut h = Harness::new();
        h.submit(transaction());
        h.exchange(2, &TRANSACTION, &replies);
        let commands = [&["ASKING"][..], &TRANSACTION].concat();
        h.exchange(
            1,
            &commands,
            "+OK\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:1\r\n:0\r\n",
        );
        assert_eq!(h.results(), [Ok(Frame::array([1, 0].map(Frame::Integer)))]);
    }
}

#[test]
fn aborted_transaction_returns_its_first_error() {
    let mut h = Harness::new();
    h.submit(transaction());
    h.exchange(
        2,
        &TRANSACTION,
        "+OK\r\n+QUEUED\r\n-NOPERM x\r\n-EXECABORT y\r\n",
    );
    assert_eq!(h.results(), [Ok(Frame::error("NOPERM x"))]);
}

#[test]
fn transaction_whose_multi_fails_has_an_unknown_outcome() {
    let mut h = Harness::new();
    h.submit(transaction());
    h.exchange(
        2,
        &TRANSACTION,
        "-BUSY x\r\n:1\r\n:0\r\n-ERR EXEC without MULTI\r\n",
    );
    let cause = Cause::Rejected(address(2), "BUSY x".into());
    assert_eq!(h.results(), [Err(Error::OutcomeUnknown(cause))]);
}

#[test]
fn cluster_capability_is_announced_before_the_first_request() {
    let mut h = Harness::with(|config| config.announce_cluster_capability = true);
    h.submit(request("GET a"));
    h.exchange(2, &["CLIENT CAPA cluster"], "+OK\r\n");
    h.exchange(2, &["GET a"], ":1\r\n");
    assert_eq!(h.results(), integers([1]));
}

#[test]
fn read_goes_to_a_replica_unless_it_follows_a_write_or_the_replica_fails() {
    let mut h = Harness::with(|config| config.read_from_replicas = true);
    h.submit(request("GET b"));
    h.exchange(3, &["READONLY"], "+OK\r\n");
    h.exchange(3, &["GET b"], ":1\r\n");
    h.submit(request("INCR b"));
    h.submit(request("GET b"));
    h.exchange(1, &["INCR b", "GET b"], ":2\r\n:3\r\n");
    h.submit(request("GET b"));
    h.exchange(3, &["GET b"], "-LOADING x\r\n");
    h.wait();
    h.exchange(1, &["GET b"], ":4\r\n");
    assert_eq!(h.results(), integers([1, 2, 3, 4]));
}

#[test]
fn read_for_a_replica_refreshes_an_old_map_and_finds_a_new_replica() {
    let mut h = Harness::with(|config| {
        config.read_from_replicas = true;
        config.min_refresh_interval = core::time::Duration::ZERO;
    });
    h.submit(request("GET b"));
    assert_eq!(h.accept_handshake(3), ["GET b"]);
    h.reply(3, ":1\r\n");
    assert_eq!(h.client.poll_timeout(), None);

    h.now += core::time::Duration::from_secs(10);
    h.submit(request("GET b"));
    h.exchange(3, &["GET b"], ":2\r\n");
    assert_eq!(h.accept_handshake(2), ["CLUSTER SLOTS"]);
    h.reply(2, &slots(&[(0, 8191, &[1, 3]), (8192, 16383, &[2, 4])]));
    h.submit(request("GET a"));
    assert_eq!(h.accept_handshake(4), ["GET a"]);
}

#[test]
fn request_for_one_node_is_neither_redirected_nor_retried() {
    let mut h = Harness::new();
    let get = || Request::new(Destination::node(address(3)), &["GET", "a"]);
    h.submit(get());
    h.exchange(3, &["GET a"], MOVED_A);
    h.submit(get());
    h.disconnect(3);
    let failure = Error::NotApplied(Cause::Disconnected(address(3), "reset".into()));
    assert_eq!(
        h.results(),
        [
            Ok(Frame::error(&MOVED_A[1..MOVED_A.len() - 2])),
            Err(failure)
        ]
    );
}

#[test]
fn moved_refreshes_the_map_once_per_interval() {
    let mut h = Harness::with(|config| config.min_refresh_interval = Duration::from_secs(1));
    h.submit(request("INCR a"));
    h.exchange(2, &["INCR a"], MOVED_A);
    h.exchange(1, &["INCR a"], ":1\r\n");
    assert_eq!(h.wait(), Duration::from_secs(1));
    h.exchange(2, &["CLUSTER SLOTS"], &slots(&[(0, 16383, &[1])]));
    h.report_state(2, "ok");
    assert!(h.client.slot_map().primaries().eq([&address(1)]));
    assert_eq!(h.client.poll_timeout(), None);
}

#[test]
fn refresh_queries_each_node_once_and_keeps_the_map_if_all_fail() {
    let mut h = Harness::new();
    h.client.refresh(h.now);
    h.wait();
    h.exchange(2, &["CLUSTER SLOTS"], "*0\r\n");
    h.disconnect(3);
    h.exchange(1, &["CLUSTER SLOTS"], "-NOPERM x\r\n");
    h.open();
    let failed = Event::RefreshFailed(Cause::Rejected(address(1), "NOPERM x".into()));
    assert_eq!(h.refreshes, [Event::Refreshed, failed]);
    assert_eq!(h.client.slot_map().covered(), 16384);
    assert_eq!(h.client.poll_timeout(), None);
}

#[test]
fn unreachable_seed_node_is_replaced_by_the_next_one() {
    let mut h = Harness::unconnected(|config| config.extra_seed_nodes.push(address(2)));
    h.submit(Request::new(Destination::any(), &["PING"]));
    h.disconnect(1);
    h.exchange(2, &["CLUSTER SLOTS"], &slots(&[(0, 16383, &[2])]));
    h.wait();
    h.exchange(2, &["PING"], ":1\r\n");
    assert_eq!(h.results(), integers([1]));
}

#[test]
fn standalone_server_gets_every_slot_without_cluster_slots() {
    let mut h = Harness::unconnected(|config| config.standalone = true);
    h.exchange(1, &["PING"], "+PONG\r\n");
    assert_eq!(h.client.slot_map().covered(), 16384);
    for line in ["INCR a", "INCR b"] {
        h.submit(request(line));
    }
    h.exchange(1, &["INCR a", "INCR b"], ":1\r\n:2\r\n");
    assert_eq!(h.results(), integers([1, 2]));
}

#[test]
fn write_to_a_standalone_replica_fails_at_once() {
    let mut h = Harness::unconnected(|config| config.standalone = true);
    h.submit(request("INCR a"));
    h.exchange(1, &["PING", "INCR a"], "+PONG\r\n-READONLY x\r\n");
    assert_eq!(h.results(), [Ok(Frame::error("READONLY x"))]);
}
