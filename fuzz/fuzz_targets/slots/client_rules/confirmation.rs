//! The WAIT that follows confirmed writes.

use std::time::Duration;

use shoal_client::{Cause, Config, Error, Frame};

use super::draw::Draw;
use super::model::{Driver, Fault, any_write, request, transaction};
use super::{Rule, SECOND};

pub const RULES: &[Rule] = &[
    abandoned_wait_ends_after_earlier_replies,
    one_wait_covers_batch,
    failed_write_is_not_confirmed,
    wait_withholds_later_writes,
    blocking_write_is_confirmed_on_its_connection,
];

fn is_unconfirmed(result: &Result<Frame, Error>) -> bool {
    matches!(
        result,
        Err(Error::OutcomeUnknown(Cause::Unconfirmed { .. }))
    )
}

fn one_wait_covers_batch(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    for _ in 0..2 {
        driver.forget();
        let acknowledgments = draw.below(4) as u32;
        driver.cluster.acknowledgments = acknowledgments.into();
        let has_failed = draw.one_in(4);
        if has_failed {
            let reply = draw.pick(&[Frame::error("ERR no"), Frame::Null]);
            driver.fault("WAIT", draw.pick(&[Fault::Reply(reply), Fault::Close]));
        }
        let (mut batch, mut most, mut longest) = (Vec::new(), 0, 1);
        for _ in 0..=draw.below(3) {
            let (replicas, millis) = (draw.below(4) as u32, draw.number(1 << 33));
            let write = any_write(draw, "{a}1").confirmed(replicas, Duration::from_millis(millis));
            batch.push((driver.submit(write), replicas));
            (most, longest) = (most.max(replicas), longest.max(millis.min(u32::MAX.into())));
        }
        for (id, replicas) in batch {
            let result = driver.finish(id).0;
            assert_eq!(result.is_ok(), !has_failed && replicas <= acknowledgments);
            assert!(result.is_ok() || is_unconfirmed(&result));
        }
        assert_eq!(driver.commands("WAIT"), [format!("WAIT {most} {longest}")]);
        assert_eq!(driver.link("WAIT"), driver.link("{a}1"));
    }
}

fn failed_write_is_not_confirmed(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    let (write, text, reply, waits) = match draw.below(3) {
        0 => (request("SET {a}1"), "SET", Frame::error("ERR no"), 0),
        1 => (transaction(&["SET {a}1"]), "EXEC", Frame::Null, 0),
        _ => (request("SET {a}1 NX"), "SET", Frame::Null, 1),
    };
    driver.fault(text, Fault::Reply(reply.clone()));
    assert_eq!(driver.call(write.confirmed(2, SECOND * 5)), Ok(reply));
    assert_eq!(driver.sent("WAIT").len(), waits);
    driver.run(request("SET {a}2").confirmed(1, SECOND));
    assert_eq!(driver.commands("WAIT")[waits..], ["WAIT 1 1000"]);
}

fn wait_withholds_later_writes(draw: &mut Draw, config: &mut Config) {
    config.ordered_replies = false;
    let mut driver = Driver::start(draw, config);
    let timeout = SECOND * draw.pick(&[1, 4]);
    driver.fault("WAIT", Fault::Hang);
    let mut batch = [(); 2].map(|()| driver.submit(request("SET {a}1").confirmed(1, timeout)));
    driver.settle();
    let later = driver.submit(request("SET {a}2").confirmed(1, timeout));
    driver.run(request("SET {a}3"));
    draw.shuffle(&mut batch);
    let canceled = draw.below(3);
    batch[..canceled].iter().for_each(|id| driver.cancel(*id));
    let is_answered = draw.flag();
    let end = match (canceled, is_answered) {
        (2, _) => Duration::ZERO,
        (_, true) => timeout,
        (_, false) => timeout + config.response_timeout,
    };
    driver.wait(end);
    let link = &driver.links[&driver.link("{a}1")];
    assert_eq!(link.closed.is_some(), canceled == 2 || !is_answered);
    driver.resume();
    for (index, id) in batch.into_iter().enumerate() {
        let (result, at) = driver.finish(id);
        assert_eq!(
            at,
            if index < canceled {
                Duration::ZERO
            } else {
                end
            }
        );
        assert_eq!(is_unconfirmed(&result), index < canceled || !is_answered);
    }
    driver.position(later);
    assert!((end..=end + config.min_backoff).contains(&driver.times("{a}2")[0]));
    // A reply is late only after the timeout of the WAIT.
    if canceled < 2 {
        let late = (!is_answered).then_some(timeout + config.late_after);
        assert_eq!(driver.times("CLUSTER").first().copied(), late);
    }
}

fn blocking_write_is_confirmed_on_its_connection(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    driver.fault("WAIT", Fault::Hang);
    let id = driver.submit(request("BLPOP {a}1").blocking(SECOND).confirmed(1, SECOND));
    driver.settle();
    let (link, is_canceled) = (driver.link("{a}1"), draw.flag());
    assert_eq!(driver.link("WAIT"), link);
    driver.submit(request("BLPOP {a}2").blocking(SECOND));
    driver.settle();
    assert_ne!(driver.link("{a}2"), link);
    if is_canceled {
        driver.cancel(id);
    }
    driver.resume();
    assert_eq!(is_unconfirmed(&driver.finish(id).0), is_canceled);
    driver.wait(SECOND * 60);
    let end = SECOND * if is_canceled { 0 } else { 60 };
    assert_eq!(driver.links[&link].closed, Some((end, None)));
}

fn abandoned_wait_ends_after_earlier_replies(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    driver.fault("{a}2", Fault::Hang);
    driver.refuse("{a}2", "ERR no");
    let [first, _] =
        ["SET {a}1", "SET {a}2"].map(|it| driver.submit(request(it).confirmed(1, SECOND)));
    driver.settle();
    driver.cancel(first);
    let link = driver.link("{a}1");
    assert_eq!(driver.links[&link].closed, None);
    driver.resume();
    assert!(driver.links[&link].closed.is_some());
}
