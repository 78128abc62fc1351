//! The error replies that cause a retry, its time, and its order with other requests.

use std::time::Duration;

use shoal_client::{Cause, Config, Destination, Error, Frame, Request};

use super::draw::Draw;
use super::model::{Driver, Fault, address, any_write, request, slot_of};
use super::{Rule, SECOND, TICK};

pub const RULES: &[Rule] = &[
    only_rejections_are_retried,
    backoff_doubles_until_limit,
    backoff_delays_only_its_lane,
    retry_keeps_order_of_key,
    waiting_request_expires_with_predecessor,
    blocked_time_is_not_retry_time,
    xread_from_now_is_not_repeated,
];

/// Error replies, with whether each causes a retry and a refresh.
const ERRORS: &[(&str, bool, bool)] = &[
    (
        "TRYAGAIN Multiple keys request during rehashing of slot",
        true,
        false,
    ),
    (
        "LOADING Redis is loading the dataset in memory",
        true,
        false,
    ),
    ("BUSY Redis is busy running a script", true, false),
    ("ERR max number of clients reached", true, false),
    ("CLUSTERDOWN The cluster is down", true, true),
    ("MASTERDOWN Link with MASTER is down", true, true),
    ("NOSYNCREPLICAS Not enough replicas", true, true),
    (
        "READONLY You can't write against a read only replica.",
        true,
        true,
    ),
    (
        "UNBLOCKED force unblock from blocking operation",
        true,
        true,
    ),
    ("MOVED 15495 ?:7001", true, true),
    ("MOVED 16384 host-1:7001", false, false),
    (
        "TRYAGAIN The voters have not confirmed the change",
        false,
        false,
    ),
    (
        "UNBLOCKED client unblocked via CLIENT UNBLOCK",
        false,
        false,
    ),
    ("BUSYKEY Target key name already exists.", false, false),
    ("ERR syntax error", false, false),
];

fn only_rejections_are_retried(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    let (error, is_retried, refreshes) = draw.pick(ERRORS);
    let (text, error, write) = match draw.one_in(4) {
        true => {
            let error = format!("EXECABORT Transaction discarded because of: {error}");
            ("EXEC", error, request("EVAL source 1 {a}1"))
        }
        false => ("{a}1", error.into(), any_write(draw, "{a}1")),
    };
    driver.refuse(text, &error);
    let id = driver.submit(write);
    let (result, at) = driver.finish(id);
    assert_eq!(
        result == Ok(Frame::error(&error)),
        !is_retried,
        "{result:?}"
    );
    assert_eq!(driver.executions("{a}1"), usize::from(is_retried));
    assert!(at <= config.min_backoff && at.is_zero() != is_retried);
    assert_eq!(driver.refreshes.len(), usize::from(refreshes), "{error}");
}

fn backoff_doubles_until_limit(draw: &mut Draw, config: &mut Config) {
    config.max_attempts = draw.pick(&[1, 2, 3, 9, 14]);
    config.retry_timeout = Duration::from_millis(draw.pick(&[0, 7, 900, 30_000]));
    let mut driver = Driver::start(draw, config);
    let mut error = format!("LOADING {}", "x".repeat(draw.pick(&[1, 504, 505])));
    (0..20).for_each(|_| driver.refuse("{a}1", &error));
    let id = driver.submit(any_write(draw, "{a}1"));
    let (result, end) = driver.finish(id);
    error.truncate(512);
    assert_eq!(
        result,
        Err(Error::NotApplied(Cause::Rejected(address(0), error)))
    );

    let times = driver.times("{a}1");
    assert!(times.len() <= config.max_attempts as usize && end <= config.retry_timeout);
    assert!(times.len() == config.max_attempts as usize || end == config.retry_timeout);
    assert_eq!(times.last(), Some(&end));
    // Each retry is at the next multiple of its period, counted from an unknown time.
    let (mut previous, mut period) = (TICK, config.min_backoff);
    for pair in times.windows(2) {
        let delay = pair[1] - pair[0];
        let is_aligned = delay.as_micros() % previous.as_micros() == 0;
        assert!(!delay.is_zero() && delay <= period, "{times:?}");
        assert!(is_aligned || pair[1] == config.retry_timeout, "{times:?}");
        (previous, period) = (period, config.max_backoff.min(period * 2));
    }
}

fn backoff_delays_only_its_lane(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    let (spans_slots, sequence) = (draw.flag(), draw.below(2) as u64);
    driver.refuse("{b}1", "LOADING now");
    let first = driver.submit(request("SET {b}1").across_slots(spans_slots));
    driver.settle();
    let (key, is_confirmed) = (draw.pick(&["{b}2", "{c}2"]), draw.one_in(4));
    let mut second = any_write(draw, key)
        .across_slots(spans_slots)
        .in_sequence(sequence);
    if is_confirmed {
        second = second.confirmed(1, SECOND);
    }
    let second = driver.submit(second);
    let waits = sequence == 0 && !is_confirmed && (spans_slots || key == "{b}2");
    assert_eq!(driver.position(first) < driver.position(second), waits);
    let is_early = driver.finish(second).1 < driver.finish(first).1;
    assert_eq!(is_early, !waits && !config.ordered_replies);
}

fn retry_keeps_order_of_key(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    driver.refuse("first", "LOADING now");
    let [first, second] = ["first", "second"].map(|label| {
        let mut keys = vec!["{a}1", "{a}2", "{a}3", "{a}4"];
        draw.shuffle(&mut keys);
        keys.truncate(draw.below(4));
        let request = Request::new(Destination::keys(slot_of("{a}"), &keys), &["ANY", label]);
        let is_write = draw.flag();
        let id = driver.submit(if is_write {
            request
        } else {
            request.read_only()
        });
        (id, keys, is_write)
    });
    let has_write = first.2 || second.2;
    let is_pipelined = !has_write || !(first.1.is_empty() || second.1.is_empty());
    let conflicts = has_write && first.1.iter().any(|key| second.1.contains(key));
    let result = driver.finish(first.0).0;
    let position = driver.position(second.0);
    assert_eq!(driver.times("second")[0].is_zero(), is_pipelined);
    assert_eq!(
        driver.executions("second"),
        1 + usize::from(conflicts && !second.2)
    );
    match conflicts && second.2 {
        true => assert_eq!(result, Err(Error::NotApplied(Cause::Overtaken))),
        false => assert_eq!(
            driver.position(first.0) < position,
            conflicts || !is_pipelined
        ),
    }
}

fn waiting_request_expires_with_predecessor(draw: &mut Draw, config: &mut Config) {
    let has_time_left = draw.flag();
    config.retry_timeout = config.response_timeout + TICK * has_time_left.into();
    let mut driver = Driver::start(draw, config);
    driver.fault("first", Fault::Hang);
    let first = Request::new(Destination::slot(slot_of("{a}")), &["ANY", "first"]);
    let is_read = !has_time_left && draw.flag();
    driver.submit(if is_read { first.read_only() } else { first });
    let expired = Err(Error::NotApplied(Cause::Timeout(address(0))));
    assert_eq!(driver.call(request("SET {a}1")) == expired, !has_time_left);
    assert_eq!(driver.executions("{a}1"), usize::from(has_time_left));
    driver.run(request("SET {a}2"));
}

fn blocked_time_is_not_retry_time(draw: &mut Draw, config: &mut Config) {
    config.retry_timeout = config.late_after / 2;
    let mut driver = Driver::start(draw, config);
    let (is_blocking, is_late) = (draw.flag(), draw.flag());
    driver.fault("{a}1", Fault::Hang);
    driver.refuse("{a}1", "LOADING now");
    let pop = request("BLPOP {a}1");
    let id = driver.submit(if is_blocking {
        pop.blocking(Duration::MAX)
    } else {
        pop
    });
    driver.wait(config.late_after - TICK * (!is_late).into());
    driver.resume();
    assert_eq!(driver.finish(id).0.is_ok(), is_blocking && is_late);
}

fn xread_from_now_is_not_repeated(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    let (start, is_prompt) = (draw.pick(&["$", "+", "0-1"]), draw.flag());
    driver.fault("XREAD", Fault::Hang);
    let interruption = draw.below(3);
    match interruption {
        0 => driver.refuse("XREAD", "CLUSTERDOWN now"),
        1 => driver.refuse("XREAD", "UNBLOCKED force unblock from blocking operation"),
        _ => driver.fault("XREAD", Fault::Close),
    }
    let read = request(&format!("XREAD BLOCK 0 STREAMS {{a}}1 {start}")).read_only();
    let id = driver.submit(read.blocking(Duration::MAX));
    driver.wait(Duration::from_millis(100) - TICK * is_prompt.into());
    driver.resume();
    let is_repeated = start == "0-1" || (is_prompt && interruption == 0);
    assert_eq!(driver.finish(id).0.is_ok(), is_repeated);
}
