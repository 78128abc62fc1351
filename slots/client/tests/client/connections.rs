//! Handshakes, connection failures, pushes and limits.

use std::time::Duration;

use shoal_client::{Cause, Credentials, Destination, Error, Frame, Full, Request, Slot, Version};

use crate::harness::{Harness, address, integers, request};

fn reset(port: u16) -> Cause {
    Cause::Disconnected(address(port), "reset".into())
}

fn with_handshake() -> Harness {
    let mut h = Harness::unconnected(|config| {
        config.credentials = Some(Credentials::user("app", "secret"));
        config.protocol = Version::Resp3;
        config.database = 2;
    });
    h.submit(request("INCR a"));
    assert_eq!(h.sent(1), ["AUTH app secret", "HELLO 3", "SELECT 2"]);
    h
}

#[test]
fn requests_are_withheld_until_the_handshake_succeeds() {
    let mut h = with_handshake();
    h.reply(1, "+OK\r\n%0\r\n");
    h.exchange(1, &[], "+OK\r\n");
    h.exchange(1, &["CLUSTER SLOTS", "INCR a"], "*0\r\n:1\r\n");
    assert_eq!(h.results(), integers([1]));
    assert!(!format!("{:?}", h.client).contains("secret"));
}

#[test]
fn failed_handshake_fails_the_requests_without_a_retry() {
    let mut h = with_handshake();
    h.reply(1, "-WRONGPASS x\r\n");
    let cause = Cause::Handshake(address(1), "WRONGPASS x".into());
    assert_eq!(h.results(), [Err(Error::NotApplied(cause))]);
    assert_eq!(h.open(), []);
}

#[test]
fn handshake_with_a_transient_error_is_repeated() {
    let mut h = with_handshake();
    h.reply(1, "+OK\r\n%0\r\n-BUSY x\r\n");
    h.wait();
    assert_eq!(h.results(), []);
    assert_eq!(h.sent(1), ["AUTH app secret", "HELLO 3", "SELECT 2"]);
}

#[test]
fn connection_failure_repeats_only_unwritten_and_read_only_requests() {
    let mut h = Harness::new();
    h.submit(request("GET {a}1"));
    h.submit(request("INCR {a}2"));
    h.sent(2);
    h.submit(request("INCR {a}3"));
    let connection = h.connection(2);
    h.client.handle_written(h.now, connection, 1);
    h.submit(request("INCR {a}4"));
    h.disconnect(2);
    h.wait();
    h.exchange(2, &["GET {a}1", "INCR {a}4"], ":1\r\n:4\r\n");
    let unknown = || Err(Error::OutcomeUnknown(reset(2)));
    let [first, last] = integers([1, 4]);
    assert_eq!(h.results(), [first, unknown(), unknown(), last]);
}

#[test]
fn slots_of_an_unreachable_node_share_their_connection_attempts() {
    let mut h = Harness::new();
    for key in ["a", "d", "e"] {
        h.submit(request(&format!("INCR {key}")));
    }
    for _ in 0..3 {
        h.disconnect(2);
        assert_eq!(h.open(), [1]);
        h.wait();
    }
    assert_eq!(h.sent(2).len(), 3);
}

#[test]
fn silent_node_times_out_even_if_it_accepts_further_requests() {
    let mut h = Harness::new();
    h.submit(request("INCR a"));
    h.sent(2);
    h.now += Duration::from_secs(9);
    h.submit(request("INCR a"));
    h.sent(2);
    assert_eq!(h.wait(), Duration::from_secs(1));
    let unknown = Err(Error::OutcomeUnknown(Cause::Timeout(address(2))));
    assert_eq!(h.results(), [unknown.clone(), unknown]);
    assert_eq!(h.open(), [1]);
}

#[test]
fn waiting_requests_expire_together_if_a_node_never_accepts_the_connection() {
    let mut h = Harness::with(|config| config.retry_timeout = Duration::from_secs(1));
    for _ in 0..3 {
        h.submit(Request::new(
            Destination::slot(Slot::of_key(b"a")),
            &["DEL", "a", "{a}2"],
        ));
    }
    assert_eq!(h.wait(), Duration::from_secs(5));
    assert_eq!(
        h.results(),
        vec![Err(Error::NotApplied(Cause::Timeout(address(2)))); 3]
    );
}

#[test]
fn invalid_or_oversized_reply_closes_the_connection() {
    for reply in [
        "?\r\n".to_owned(),
        format!("*1000\r\n{}", ":1\r\n".repeat(300)),
    ] {
        let mut h = Harness::with(|config| config.max_reply_bytes = 1000);
        h.submit(request("INCR a"));
        h.exchange(2, &["INCR a"], &reply);
        assert!(matches!(h.results()[..], [Err(Error::OutcomeUnknown(_))]));
        assert_eq!(h.open(), [1]);
    }
}

#[test]
fn read_with_an_oversized_reply_is_not_repeated_but_the_next_read_is() {
    let mut h = Harness::with(|config| config.max_reply_bytes = 1000);
    h.submit(request("GET a"));
    h.submit(request("GET d"));
    h.exchange(
        2,
        &["GET a", "GET d"],
        &format!("$9999\r\n{}", "x".repeat(2000)),
    );
    assert!(matches!(
        h.results()[..],
        [Err(Error::NotApplied(Cause::BadReply(..)))]
    ));
    h.wait();
    assert_eq!(h.sent(2), ["GET d"]);
}

#[test]
fn reply_that_arrives_before_its_request_is_written_is_not_delivered() {
    let mut h = Harness::new();
    h.submit(request("INCR a"));
    h.reply(2, ":9\r\n");
    h.wait();
    h.exchange(2, &["INCR a"], ":1\r\n");
    assert_eq!(h.results(), integers([1]));
}

#[test]
fn pushes_bypass_the_replies_and_the_oldest_are_dropped_at_the_limit() {
    let mut h = Harness::with(|config| config.max_pushes = 2);
    h.submit(request("INCR b"));
    h.exchange(1, &["INCR b"], ">1\r\n:1\r\n>1\r\n:2\r\n:7\r\n>1\r\n:3\r\n");
    assert_eq!(h.results(), integers([7]));
    assert_eq!(h.client.dropped_pushes(), 1);
    for number in [2, 3] {
        let push = h.client.poll_push().unwrap();
        assert_eq!(push.node, address(1));
        assert_eq!(push.frame.as_items().unwrap(), [Frame::Integer(number)]);
    }
}

#[test]
fn subscription_follows_moved_and_keeps_later_replies_aligned() {
    let mut h = Harness::with(|config| config.protocol = Version::Resp3);
    h.submit(request("SSUBSCRIBE a"));
    assert_eq!(h.accept_handshake(2), ["SSUBSCRIBE a", "HELLO 3"]);
    h.reply(2, "-MOVED 15495 host:1\r\n%0\r\n");
    h.submit(request("INCR b"));
    let replies = ">3\r\n+ssubscribe\r\n+a\r\n:1\r\n%0\r\n:5\r\n";
    h.exchange(1, &["SSUBSCRIBE a", "HELLO 3", "INCR b"], replies);
    assert_eq!(h.results(), [Ok(Frame::Null), Ok(Frame::Integer(5))]);
    assert!(h.client.poll_push().is_some());
}

#[test]
fn commands_that_would_corrupt_a_shared_connection_are_never_sent() {
    let mut h = Harness::new();
    for args in [
        &["multi"][..],
        &["SELECT", "1"],
        &["Client", "reply", "off"],
        &["SCRIPT", "debug", "yes"],
        &["SUBSCRIBE", "a"],
        &[],
    ] {
        h.submit(Request::new(Destination::any(), args));
        h.submit(Request::transaction(Destination::any(), [args]));
    }
    assert_eq!(h.sent(1), [""; 0]);
    assert_eq!(
        h.results(),
        vec![Err(Error::NotApplied(Cause::Unsupported)); 12]
    );
}

#[test]
fn full_client_returns_the_request_until_a_reply_is_polled() {
    for (max_requests, max_request_bytes) in [(1, 1000), (1000, 1)] {
        let mut h = Harness::with(|config| {
            config.max_requests = max_requests;
            config.max_request_bytes = max_request_bytes;
        });
        h.submit(request("INCR a"));
        let Full(second) = h.client.submit(h.now, request("DECR a")).unwrap_err();
        h.exchange(2, &["INCR a"], ":1\r\n");
        assert_eq!(h.results(), integers([1]));
        h.submit(second);
        assert_eq!(h.sent(2), ["DECR a"]);
    }
}

#[test]
fn idle_connection_is_closed_at_the_connection_limit() {
    let mut h = Harness::with(|config| config.max_connections = 2);
    h.submit(request("INCR a"));
    h.submit(Request::new(Destination::node(address(3)), &["PING"]));
    assert_eq!(h.open(), [2, 3]);
}

#[test]
fn connection_does_not_keep_the_buffer_of_a_large_reply() {
    let mut h = Harness::new();
    h.submit(request("GET a"));
    h.submit(request("INCR a"));
    let reply = format!("$1000000\r\n{}\r\n:1", "x".repeat(1_000_000));
    h.exchange(2, &["GET a", "INCR a"], &reply);
    assert!(matches!(&h.results()[..], [Ok(Frame::Bulk(value))] if value.is_unique()));
    h.reply(2, "2\r\n");
    assert_eq!(h.results(), integers([12]));
}
