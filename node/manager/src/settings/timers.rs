//! The deadlines of the machine's timers, and the pace of its retries.

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_settings::distribution::{Distribution, Timer};
use shoal_slots::Instant;

use crate::context::Context;

/// The pause before a retry is a quarter of the time since the last progress, within these limits.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Timers {
    deadlines: BTreeMap<Timer, Instant>,
    retry_at: Option<Instant>,
    /// The time of the last change that can make a retry succeed.
    progress_at: Instant,
}

impl Timers {
    pub(super) fn start(&mut self, cx: &Context, timer: Timer) {
        let duration = timer.duration(cx.config.cluster_node_timeout());
        self.deadlines.insert(timer, cx.now + duration);
    }

    pub(super) fn hasten_retries(&mut self, now: Instant) {
        self.progress_at = now;
        self.retry_at = self.retry_at.map(|at| at.min(now + PAUSE_MIN));
    }

    pub(super) fn schedule_retry(&mut self, now: Instant) {
        let pause = (now.since(self.progress_at) / 4).clamp(PAUSE_MIN, PAUSE_MAX);
        self.retry_at.get_or_insert(now + pause);
    }

    pub(super) fn timeout(&self) -> Option<Instant> {
        self.deadlines.values().copied().chain(self.retry_at).min()
    }

    /// Passes everything that is due to the machine.
    pub(super) fn fire(&mut self, now: Instant, machine: &mut Distribution) {
        for (timer, _) in self.deadlines.extract_if(.., |_, at| *at <= now) {
            machine.handle_timer(timer);
        }
        if self.retry_at.take_if(|at| *at <= now).is_some() {
            machine.retry();
        }
    }
}
