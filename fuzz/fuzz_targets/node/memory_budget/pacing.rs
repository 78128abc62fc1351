//! Checks that a [`Pacer`] holds a writer to its rate, and delays it no more than that needs.

use std::time::Duration;

use shoal_slots::Instant;

use super::draw::Draw;
use super::pacer::Pacer;

const WRITES: u32 = 200;

pub(super) fn check(draw: &mut Draw) {
    let rate = draw.number(1 << 34).max(1);
    let wait_max = Duration::from_millis(draw.number(2000));
    let time_for = |bytes: u64| {
        let nanos = u128::from(bytes) * 1_000_000_000 / u128::from(rate);
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    };
    let (len_max, pause_max) = (draw.number(rate), draw.number(50_000));
    let (mut pacer, mut now) = (Pacer::default(), Instant::ORIGIN);
    let (mut count, mut waited) = (0, Duration::ZERO);
    for _ in 0..WRITES {
        count += draw.number(len_max);
        let must_wait = pacer.pace_at(count, rate, wait_max, now);
        assert_eq!(pacer.due().is_some(), must_wait);
        if let Some(due) = pacer.due() {
            assert!(now < due && due <= now + wait_max);
            assert!(pacer.pace_at(count, rate, wait_max, now), "a retry passes");
            (waited, now) = (waited + due.since(now), due);
            assert!(!pacer.pace_at(count, rate, wait_max, now), "a wait goes on");
        }
        now += Duration::from_micros(draw.number(pause_max));
    }
    assert!(waited <= time_for(count), "the writer is slowed too much");
    // Larger writes pay only `wait_max`. Each write can also gain one step of the clock.
    if time_for(len_max) <= wait_max / 2 {
        let allowed = now.since(Instant::ORIGIN) + wait_max + Duration::from_micros(1) * WRITES;
        assert!(time_for(count) <= allowed, "the writer exceeds its rate");
    }
    pacer.skip(count + rate);
    assert!(!pacer.pace_at(count + rate, rate, wait_max, now));
}
