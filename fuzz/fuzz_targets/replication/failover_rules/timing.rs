//! The presets have their documented values. The other modules draw every duration separately, so
//! that a machine cannot use the wrong one unnoticed.

use std::time::Duration;

use shoal_replication::{EarlyStart, Timing};

use super::basics::ms;
use super::draw::Draw;

/// The timing with which a machine is created, before `set_timing` replaces it.
pub const REPLACED: Timing = Timing::redis(ms(77_777));

pub fn check_presets(draw: &mut Draw) {
    let timeout = ms(draw.number(20_000));
    let mut expected = timing(draw);
    (expected.node_timeout, expected.validity_factor) = (timeout, 10);
    (expected.election_delay, expected.election_jitter) = (ms(500), ms(500));
    (expected.rank_step, expected.shard_step) = (ms(1000), ms(0));
    (expected.contest_pause, expected.early_start) = (ms(0), None);
    (expected.election_timeout_min, expected.ping_period) = (ms(2000), ms(10_000));
    (expected.manual_timeout, expected.manual_pause) = (ms(5000), ms(10_000));
    (expected.manual_ping_period, expected.migration_delay) = (ms(100), ms(5000));
    assert_eq!(Timing::redis(timeout), expected);

    expected.election_delay = ms(500).min(timeout / 4);
    expected.election_jitter = expected.election_delay;
    (expected.rank_step, expected.shard_step) = (ms(1000).min(timeout / 2), ms(25));
    expected.contest_pause = ms(500).min(timeout / 8);
    expected.election_timeout_min = ms(500);
    expected.early_start = Some(EarlyStart { delay: ms(10) });
    assert_eq!(Timing::shoal(timeout), expected);
}

/// Returns a timing without election jitter, because its exclusive bound is at most a microsecond.
pub fn timing(draw: &mut Draw) -> Timing {
    let mut timing = Timing::redis(ms(draw.pick(&[300, 1000, 2000])));
    timing.election_delay = ms(draw.pick(&[0, 110, 500]));
    timing.election_jitter = Duration::from_micros(draw.pick(&[0, 1]));
    timing.rank_step = ms(draw.pick(&[70, 1000]));
    timing.shard_step = ms(draw.pick(&[0, 25]));
    timing.contest_pause = Duration::from_micros(draw.pick(&[0, 1, 1, 3000, 60_000]));
    timing.election_timeout_min = ms(draw.pick(&[500, 2500]));
    timing.validity_factor = draw.pick(&[0, 1, 3, 10]);
    timing.ping_period = ms(draw.pick(&[0, 3000]));
    timing.manual_timeout = ms(draw.pick(&[400, 5000]));
    timing.manual_pause = ms(draw.pick(&[900, 10_000]));
    timing.manual_ping_period = ms(draw.pick(&[30, 100]));
    timing.migration_delay = ms(draw.pick(&[0, 200, 4000]));
    timing.early_start = draw.maybe(|draw| EarlyStart {
        delay: ms(draw.pick(&[0, 10, 200])),
    });
    timing
}
