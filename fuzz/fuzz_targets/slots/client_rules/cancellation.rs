//! The result of a canceled request, and its absence from the wire.

use std::time::Duration;

use shoal_client::{Cause, Config, Destination, Error, Request};

use super::draw::Draw;
use super::model::{Driver, Fault, address, any_write, request};
use super::{Rule, SECOND};

pub const RULES: &[Rule] = &[
    canceled_request_is_not_retried,
    unwritten_requests_are_withdrawn,
];

fn canceled_request_is_not_retried(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    let (is_read, is_blocking, is_in_flight) = (draw.flag(), draw.flag(), draw.flag());
    let mut request = any_write(draw, "{a}1");
    if is_read {
        request = request.read_only();
    }
    if is_blocking {
        request = request.blocking(SECOND);
    }
    if is_in_flight {
        driver.fault("{a}1", Fault::Hang);
    }
    driver.refuse("{a}1", "LOADING now");
    let id = driver.submit(request);
    driver.settle();
    driver.cancel(id);
    driver.cancel(id);
    let error = match (is_in_flight, is_read) {
        (true, false) => Error::OutcomeUnknown(Cause::Canceled),
        (true, true) => Error::NotApplied(Cause::Canceled),
        (false, _) => Error::NotApplied(Cause::Rejected(address(0), "LOADING now".into())),
    };
    assert_eq!(driver.finish(id), (Err(error), Duration::ZERO));
    driver.resume();
    driver.wait(SECOND);
    assert_eq!(driver.nodes("{a}1"), [0]);
    let closed = (is_blocking && is_in_flight).then_some((Duration::ZERO, None));
    assert_eq!(driver.links[&driver.link("{a}1")].closed, closed);
    assert_eq!(driver.refreshes, []);
    driver.run(any_write(draw, "{a}2"));
}

fn unwritten_requests_are_withdrawn(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    driver.run(request("GET {a}0"));
    let link = driver.link("{a}0");
    // The client compacts its buffer once 256 KiB are withdrawn.
    let padding = "x".repeat(draw.pick(&[1, 270_000]));
    let (mut unwritten, mut expected, mut ids) = (Vec::new(), Vec::new(), Vec::new());
    for serial in 0..14 {
        let label = format!("<{serial}>");
        let is_large = serial > 0 && draw.one_in(4);
        let args = ["SET", &label, if is_large { &padding } else { "" }];
        let write = Request::new(Destination::key("{a}1"), &args);
        let len = write.encoded_len();
        unwritten.push((driver.submit(write), label, len));
        while !unwritten.is_empty() && draw.one_in(3) {
            let large = unwritten.iter().rposition(|it| it.2 > 1000);
            let (id, ..) = unwritten.remove(large.unwrap_or(draw.below(unwritten.len())));
            driver.cancel(id);
            ids.push((id, Some(Error::NotApplied(Cause::Canceled))));
        }
        if !unwritten.is_empty() && draw.one_in(6) {
            let (id, label, len) = unwritten.remove(0);
            driver.write(link, 1);
            let is_canceled = draw.flag();
            if is_canceled {
                driver.cancel(id);
            }
            driver.write(link, len - 1);
            ids.push((
                id,
                is_canceled.then_some(Error::OutcomeUnknown(Cause::Canceled)),
            ));
            expected.push(label);
        }
    }
    for (id, label, _) in unwritten {
        ids.push((id, None));
        expected.push(label);
    }
    for (id, error) in ids {
        assert_eq!(driver.finish(id).0.err(), error);
    }
    let commands = driver.commands("SET");
    assert!(
        commands
            .iter()
            .map(|it| it.split(' ').nth(1).unwrap())
            .eq(&expected)
    );
}
