//! Canceled requests.

use std::time::Duration;

use shoal_client::{Cause, Error, Frame};

use crate::harness::{Harness, address, integers, request};

const NOT_APPLIED: Result<Frame, Error> = Err(Error::NotApplied(Cause::Canceled));

#[test]
fn unwritten_request_is_removed_from_the_output() {
    let mut h = Harness::new();
    let ids = ["INCR a", "DECR a", "INCR d", "DECR d", "INCR e"].map(|it| h.submit(request(it)));
    for index in [2, 0, 4] {
        h.client.cancel(h.now, ids[index]);
    }
    h.exchange(2, &["DECR a"], ":1\r\n");
    h.exchange(2, &["DECR d"], ":2\r\n");
    let [one, two] = integers([1, 2]);
    assert_eq!(
        h.results(),
        [NOT_APPLIED, one, NOT_APPLIED, two, NOT_APPLIED]
    );
    assert_eq!((h.sent(2).len(), h.client.poll_timeout()), (0, None));
}

#[test]
fn request_that_waits_for_a_retry_is_not_sent_again() {
    let mut h = Harness::new();
    let id = h.submit(request("INCR a"));
    h.exchange(2, &["INCR a"], "-LOADING x\r\n");
    h.submit(request("DECR a"));
    h.client.cancel(h.now, id);
    let cause = Cause::Rejected(address(2), "LOADING x".into());
    assert_eq!(h.results(), [Err(Error::NotApplied(cause))]);
    h.wait();
    assert_eq!(h.sent(2), ["DECR a"]);
}

#[test]
fn written_request_has_one_unknown_outcome_and_is_not_redirected() {
    for late_reply in [":9\r\n", "-MOVED 15495 host:1\r\n"] {
        let mut h = Harness::new();
        let id = h.submit(request("INCR a"));
        h.submit(request("INCR d"));
        h.sent(2);
        h.client.cancel(h.now, id);
        h.client.cancel(h.now, id);
        assert_eq!(h.results(), [Err(Error::OutcomeUnknown(Cause::Canceled))]);
        h.reply(2, &format!("{late_reply}:1\r\n"));
        assert_eq!(h.results(), integers([1]));
        assert_eq!(h.sent(1), [""; 0]);
    }
}

#[test]
fn unreachable_node_is_noticed_although_every_request_is_canceled_early() {
    let mut h = Harness::with(|config| config.min_refresh_interval = Duration::ZERO);
    for _ in 0..10 {
        let id = h.submit(request("INCR a"));
        h.now += Duration::from_millis(100);
        h.client.cancel(h.now, id);
    }
    assert_eq!(h.wait(), Duration::ZERO);
    assert_eq!(h.sent(3), ["CLUSTER SLOTS"]);
}
