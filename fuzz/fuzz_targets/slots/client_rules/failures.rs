//! Connections that fail, time out or deliver unusable bytes.

use std::time::Duration;

use shoal_client::{Cause, Config, Credentials, Destination, Error, Request};

use super::draw::Draw;
use super::model::{Driver, Fault, Health, address, any_write, request};
use super::{Rule, SECOND, TICK};

pub const RULES: &[Rule] = &[
    slow_write_is_progress,
    only_harmless_requests_survive_disconnection,
    silence_ends_at_response_timeout,
    opening_ends_at_connect_timeout,
    patient_request_keeps_connection,
    replaced_node_is_given_up,
    late_replica_is_avoided_until_it_answers,
    failed_handshake_withholds_request,
    invalid_reply_closes_connection,
];

fn only_harmless_requests_survive_disconnection(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    driver.run(request("GET {a}0"));
    let (link, is_read, is_fixed) = (driver.link("{a}0"), draw.flag(), draw.one_in(3));
    let fixed = draw.pick(&[Destination::node(address(0)), Destination::connection(link)]);
    let request = match is_fixed {
        true => Request::new(fixed, &["SET", "{a}1"]),
        false => any_write(draw, "{a}1"),
    };
    let id = driver.submit(if is_read {
        request.read_only()
    } else {
        request
    });
    let written = draw.pick(&[0, 1, usize::MAX]);
    driver.write(link, written);
    driver.disconnect(link);
    let cause = Cause::Disconnected(address(0), "reset".into());
    assert_eq!(
        driver.links[&link].closed,
        Some((Duration::ZERO, Some(cause.clone())))
    );
    let expected = match (is_read || written == 0, is_fixed) {
        (false, _) => Some(Error::OutcomeUnknown(cause)),
        (true, true) => Some(Error::NotApplied(cause)),
        (true, false) => None,
    };
    assert_eq!(driver.finish(id).0.err(), expected);
    assert_eq!(driver.executions("{a}1"), usize::from(expected.is_none()));
    assert!(matches!(driver.nodes("CLUSTER SLOTS")[..], [1..=4]));
}

fn silence_ends_at_response_timeout(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    // The client computes its timeouts in another way if it has many connections.
    for _ in 0..draw.pick(&[0, 0, 0, 18]) {
        driver.run(Request::watch(Destination::key("{b}1"), &["{b}1"]));
    }
    driver.fault("{a}1", Fault::Hang);
    let (write, blocks_for) = (
        any_write(draw, "{a}1"),
        draw.maybe(|draw| SECOND * draw.pick(&[0, 3])),
    );
    let id = driver.submit(match blocks_for {
        Some(timeout) => write.blocking(timeout),
        None => write,
    });
    let pause = config.late_after / 2;
    driver.wait(pause);
    let (link, mut progress) = (driver.link("{a}1"), Duration::ZERO);
    match draw.below(3) {
        0 => drop(driver.submit(request("SET {a}2"))),
        1 => driver.feed(link, b""),
        _ => {
            driver.feed(link, b"$");
            progress = pause;
        }
    }
    let end = progress + config.response_timeout + blocks_for.unwrap_or_default();
    let cause = Cause::Timeout(address(0));
    assert_eq!(
        driver.finish(id),
        (Err(Error::OutcomeUnknown(cause.clone())), end)
    );
    assert_eq!(driver.links[&link].closed, Some((end, Some(cause))));
    if blocks_for.is_none() {
        let late = (1..).map(|count| progress + config.late_after * count);
        let refreshes = driver
            .times("CLUSTER SLOTS")
            .into_iter()
            .filter(|at| *at < end);
        assert!(refreshes.eq(late.take_while(|at| *at < end)));
        assert!(!driver.nodes("CLUSTER SLOTS").contains(&0));
    }
}

fn opening_ends_at_connect_timeout(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    let is_frozen = !driver.handshake().is_empty() && draw.flag();
    driver.cluster.health[5] = if is_frozen {
        Health::Frozen
    } else {
        Health::Unreachable
    };
    let write = Request::new(Destination::node(address(5)), &["SET", "k"]);
    let id = driver.submit(if draw.flag() {
        write.blocking(SECOND)
    } else {
        write.response_timeout(SECOND * 60)
    });
    let link = *driver.open_links().last().unwrap();
    let timeout = Err(Error::NotApplied(Cause::Timeout(address(5))));
    match draw.flag() {
        true => driver.cancel(id),
        false => assert_eq!(driver.finish(id), (timeout, config.connect_timeout)),
    }
    driver.wait(config.connect_timeout);
    assert_eq!(
        driver.links[&link].closed.as_ref().unwrap().0,
        config.connect_timeout
    );
}

fn patient_request_keeps_connection(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    let (usual, periods) = (config.response_timeout, draw.pick(&[1, 2, 3]));
    let patience = usual * periods - draw.pick(&[Duration::ZERO, usual - TICK]);
    driver.fault("{a}1", Fault::Hang);
    let ordinary = driver.submit(request("SET {a}1"));
    let patient = driver.submit(request("SET {a}2").response_timeout(patience));
    driver.wait(TICK);
    let younger = driver.submit(request("SET {a}3"));
    let timeout = Err(Error::OutcomeUnknown(Cause::Timeout(address(0))));
    assert_eq!(driver.finish(ordinary), (timeout.clone(), usual));
    assert_eq!(driver.finish(patient), (timeout.clone(), usual * periods));
    let periods = if config.ordered_replies {
        periods
    } else {
        periods.min(2)
    };
    assert_eq!(driver.finish(younger), (timeout, usual * periods));
}

fn replaced_node_is_given_up(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    driver.run(request("GET {a}0"));
    driver.cluster.health[0] = Health::Frozen;
    let (is_replaced, is_read) = (draw.flag(), draw.flag());
    match is_replaced {
        true => driver.cluster.promote(2),
        // The node has only exchanged its slot for another.
        false => driver.cluster.owners = [1, 0, 1, 1],
    }
    let (cause, end) = match is_replaced {
        true => (Cause::Replaced(address(0)), config.late_after * 2),
        false => (Cause::Timeout(address(0)), config.response_timeout),
    };
    let patience = SECOND * if is_replaced { draw.pick(&[0, 60]) } else { 0 };
    let request = any_write(draw, "{a}1").response_timeout(patience);
    let id = driver.submit(if is_read {
        request.read_only()
    } else {
        request
    });
    let (result, at) = driver.finish(id);
    match is_read {
        true => assert!(result.is_ok() && end < at && at <= end + config.min_backoff),
        false => assert_eq!((result, at), (Err(Error::OutcomeUnknown(cause)), end)),
    }
}

fn late_replica_is_avoided_until_it_answers(draw: &mut Draw, config: &mut Config) {
    config.read_from_replicas = true;
    let mut driver = Driver::start(draw, config);
    let read = || request("GET {b}1").read_only();
    driver.cluster.health[4] = Health::Frozen;
    let id = driver.submit(read());
    let (result, at) = driver.finish(id);
    assert!(
        result.is_ok() && config.late_after < at && at <= config.late_after + config.min_backoff
    );

    // The first probe fails, and the next one is due after ten seconds.
    driver.cluster.health[4] = Health::Down;
    assert_eq!(driver.run(read()), 1);
    driver.cluster.health[4] = Health::Up;
    let is_due = draw.flag();
    driver.wait(SECOND * 10 - TICK * (!is_due).into());
    assert_eq!(driver.run(read()), 1);
    assert_eq!(driver.nodes("PING"), Vec::from_iter(is_due.then_some(4)));
    assert_eq!(driver.run(read()), if is_due { 4 } else { 1 });

    // A read that one replica has rejected does not try the other one.
    driver.refuse("{a}1", "LOADING now");
    assert_eq!(driver.run(request("GET {a}1").read_only()), 0);
}

fn failed_handshake_withholds_request(draw: &mut Draw, config: &mut Config) {
    config.credentials = Some(Credentials::password("secret"));
    config.read_from_replicas = draw.flag();
    let mut driver = Driver::start(draw, config);
    let (error, is_final) = draw.pick(&[("NOPERM denied", true), ("LOADING now", false)]);
    driver.refuse(&draw.pick(&driver.handshake()), error);
    let result = driver.call(request("BLPOP {a}1").blocking(SECOND));
    let refused = Error::NotApplied(Cause::Handshake(address(0), error.into()));
    assert_eq!(result.err(), is_final.then_some(refused));
    assert_eq!(driver.sent("{a}1").len(), usize::from(!is_final));
}

fn invalid_reply_closes_connection(draw: &mut Draw, config: &mut Config) {
    config.limits.bulk_len_max = 100;
    let mut driver = Driver::start(draw, config);
    driver.run(request("GET {a}0"));
    let (link, id) = (driver.link("{a}0"), driver.submit(request("SET {a}1")));
    if draw.flag() {
        driver.write(link, usize::MAX);
        driver.feed(link, draw.pick(&["?\r\n", "$101\r\n"]).as_bytes());
        assert!(matches!(
            driver.finish(id).0,
            Err(Error::OutcomeUnknown(Cause::Decode(..)))
        ));
    } else {
        // This cannot be the reply to a request that is not written yet.
        driver.feed(link, b"-ERR unasked\r\n");
        assert!(matches!(
            driver.links[&link].closed,
            Some((_, Some(Cause::BadReply(..))))
        ));
        driver.position(id);
    }
}

fn slow_write_is_progress(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    driver.run(request("GET {a}0"));
    driver.wait(SECOND);
    driver.forget();
    driver.cluster.health[0] = Health::Unreachable;
    let id = driver.submit(Request::new(Destination::node(address(0)), &["SET", "k"]));
    let written_at = draw.maybe(|_| config.late_after / 2);
    if let Some(pause) = written_at {
        driver.wait(pause);
        driver.cluster.health[0] = Health::Up;
        for link in driver.open_links() {
            driver.write(link, 1);
        }
        driver.cluster.health[0] = Health::Unreachable;
    }
    assert_eq!(
        driver.finish(id).1,
        written_at.unwrap_or_default() + config.response_timeout
    );
}
