//! Writes that wait for replicas.

use std::time::Duration;

use shoal_client::{Cause, Destination, Error, Frame, Request};

use crate::harness::{Harness, integers, request};

const SECOND: Duration = Duration::from_secs(1);

fn confirmed(line: &str) -> Request {
    request(line).confirmed(1, SECOND)
}

/// Returns the reply and the reason in the next result, which must be unconfirmed.
fn unconfirmed(h: &mut Harness) -> (Frame, String) {
    match h.client.poll_reply().unwrap().result {
        Err(Error::OutcomeUnknown(Cause::Unconfirmed { reply, reason, .. })) => (*reply, reason),
        other => panic!("{other:?}"),
    }
}

#[test]
fn one_wait_confirms_the_writes_in_flight_and_later_writes_get_their_own() {
    let mut h = Harness::new();
    h.submit(confirmed("INCR a"));
    h.submit(request("INCR d").confirmed(2, 2 * SECOND));
    h.exchange(2, &["INCR a", "INCR d"], ":1\r\n");
    h.submit(confirmed("INCR e"));
    h.exchange(2, &["WAIT 2 2000"], ":2\r\n");
    assert_eq!(h.results(), []);
    h.exchange(2, &[], ":1\r\n");
    assert_eq!(h.client.poll_reply().unwrap().result, Ok(Frame::Integer(1)));
    let reason = "1 of 2 replicas have confirmed the write";
    assert_eq!(unconfirmed(&mut h), (Frame::Integer(2), reason.into()));

    h.exchange(2, &["INCR e"], ":3\r\n");
    assert_eq!(h.results(), []);
    h.exchange(2, &["WAIT 1 1000"], ":1\r\n");
    assert_eq!(h.results(), integers([3]));
}

#[test]
fn wait_delays_no_ordinary_request_and_does_not_follow_an_error_or_a_read() {
    let mut h = Harness::with(|config| config.ordered_replies = false);
    h.submit(request("INCR a").confirmed(9, 9 * SECOND));
    h.submit(confirmed("GET a"));
    h.exchange(2, &["INCR a", "GET a"], "-WRONGTYPE\r\n:1\r\n");
    assert_eq!((h.results().len(), h.sent(2).len()), (2, 0));

    h.submit(confirmed("INCR a"));
    h.exchange(2, &["INCR a"], ":2\r\n");
    h.submit(confirmed("INCR a"));
    assert_eq!(h.sent(2), ["WAIT 1 1000"]);
    h.submit(request("INCR a"));
    h.exchange(12, &["INCR a"], ":3\r\n");
    assert_eq!(h.results(), integers([3]));

    let shared = Destination::connection(h.connection(12));
    h.submit(Request::new(shared, &["INCR", "a"]).confirmed(1, SECOND));
    assert_eq!(h.results(), [Err(Error::NotApplied(Cause::Unsupported))]);
}

#[test]
fn reply_survives_each_failure_of_its_wait() {
    for reason in ["ERR replica", "host:2: reset", "timed out", "canceled"] {
        let mut h = Harness::new();
        let id = h.submit(confirmed("LPOP a"));
        h.exchange(2, &["LPOP a"], ":7\r\n");
        h.sent(2);
        match reason {
            "ERR replica" => h.reply(2, "-ERR replica\r\n"),
            "host:2: reset" => h.disconnect(2),
            "timed out" => assert_eq!(h.wait(), 11 * SECOND),
            _ => h.client.cancel(h.now, id),
        }
        let (reply, text) = unconfirmed(&mut h);
        assert!(text.ends_with(reason), "{text}");
        assert_eq!((reply, h.client.outstanding()), (Frame::Integer(7), 0));
    }
}

#[test]
fn wait_whose_writes_are_all_canceled_holds_back_no_later_write() {
    let mut h = Harness::with(|config| config.ordered_replies = false);
    let id = h.submit(request("INCR a").confirmed(9, 3600 * SECOND));
    h.exchange(2, &["INCR a"], ":1\r\n");
    assert_eq!(h.sent(2), ["WAIT 9 3600000"]);
    h.submit(confirmed("INCR d"));
    h.client.cancel(h.now, id);
    assert_eq!(unconfirmed(&mut h).0, Frame::Integer(1));
    assert!(h.wait() <= SECOND);
    assert!(h.sent(2).contains(&"INCR d".into()));
}

#[test]
fn write_behind_a_wait_can_still_be_withdrawn() {
    let mut h = Harness::with(|config| config.ordered_replies = false);
    h.submit(confirmed("LPOP a"));
    h.exchange(2, &["LPOP a"], ":1\r\n");
    let id = h.submit(confirmed("LPOP a"));
    h.sent(2);
    h.client.cancel(h.now, id);
    assert_eq!(h.results(), [Err(Error::NotApplied(Cause::Canceled))]);
    h.reply(2, ":1\r\n");
    assert_eq!((h.results().len(), h.sent(2).len()), (1, 0));
}

#[test]
fn blocking_write_keeps_its_connection_until_it_is_confirmed() {
    let mut h = Harness::with(|config| config.ordered_replies = false);
    let pop = || request("BLPOP a 0").blocking(Duration::MAX);
    h.submit(pop().confirmed(1, SECOND));
    h.exchange(2, &["BLPOP a 0"], ":1\r\n");
    h.submit(pop());
    assert_eq!(h.sent(12), ["BLPOP a 0"]);
    h.exchange(2, &["WAIT 1 1000"], ":1\r\n");
    assert_eq!(h.results(), integers([1]));
    h.submit(pop());
    assert_eq!(h.sent(2), ["BLPOP a 0"]);
}
