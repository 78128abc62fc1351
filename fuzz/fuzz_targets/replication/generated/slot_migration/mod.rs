//! Checks the messages and the journal against known answers, and each side of a migration against
//! a model. The scripted peer mostly follows the protocol, so that faults strike in every stage.

mod export;
mod export_inputs;
mod flow;
mod import;
mod journal;
mod messages;

use std::time::Duration;

use shoal_migration::{Instant, MigrationConfig};

use super::basics::{self, ms};
use super::draw::{self, Draw};
use super::multibulk::multibulk;

pub fn check(draw: &mut Draw) {
    messages::check(draw);
    journal::check(draw);
    import::check(draw);
    export::check(draw);
    flow::check(draw);
}

/// Checks the defaults, and returns other settings.
fn config(draw: &mut Draw) -> MigrationConfig {
    let mut config = MigrationConfig::default();
    let timeouts = [
        config.idle_timeout,
        config.pause_timeout,
        config.node_timeout,
    ];
    assert_eq!(timeouts, [60_000, 10_000, 15_000].map(ms));
    assert_eq!(
        (config.pause_backlog_max, config.backlog_max),
        (Some(0), Some(256 << 20))
    );
    assert!(
        !config.fence_after_abort && !config.takeover_is_final && config.writer_patience.is_zero()
    );
    config.idle_timeout = ms(draw.pick(&[1700, 4000, 60_000]));
    config.pause_timeout = ms(draw.pick(&[600, 2600]));
    config.node_timeout = ms(draw.pick(&[150, 250, 700, 1500]));
    (config.fence_after_abort, config.takeover_is_final) = (draw.flag(), draw.flag());
    config
}

/// The time for which a node has provably been running and in contact with the cluster.
#[derive(Clone, Copy, Default)]
struct Contact {
    time: Duration,
    sampled: Instant,
}

impl Contact {
    fn new(sampled: Instant) -> Self {
        Self {
            sampled,
            ..Self::default()
        }
    }

    /// Counts at most 200 ms of a gap, because the process may have been suspended.
    fn sample(&mut self, now: Instant) {
        self.time += (now - self.sampled).min(ms(200));
        self.sampled = now;
    }

    fn deadline(&self) -> Instant {
        self.sampled + ms(100)
    }
}
