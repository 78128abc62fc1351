//! How attempts to reach a peer have gone, and what follows: when it is dialled again, and whether its process is gone.
//!
//! The reference servers dial ten times a second. Where half of a large cluster is gone, that is most of what the other
//! half does, so here the pauses double, up to a part of the node timeout, and no two nodes keep the same time. A peer
//! that is heard of is dialled at once: a process that comes back dials us first.

use core::time::Duration;

use rand_core::Rng;
use shoal_slots::Instant;

use crate::context::Context;

/// Beyond that many doublings every pause is at its limit.
const DOUBLINGS_MAX: u32 = 16;

/// One refusal may be a listener that is being replaced.
const REFUSALS_MIN: u32 = 2;

/// How often a peer was dialled in vain, and when it may be dialled again.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Redial {
    failures: u32,
    not_before: Option<Instant>,
}

impl Redial {
    /// Before this time there is nothing to be gained.
    pub(crate) const fn not_before(&self) -> Option<Instant> {
        self.not_before
    }

    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.not_before.is_none_or(|at| at <= now)
    }

    /// The peer is there. Whether it was dialled in vain before.
    pub(crate) const fn reset(&mut self) -> bool {
        let failed = self.failures > 0;
        if failed {
            self.failures = 0;
            self.not_before = None;
        }
        failed
    }

    /// Nothing came of a connection to this peer.
    pub(crate) fn put_off(&mut self, cx: &mut Context) {
        let longest = cx.config.redial_pause_max();
        let first = cx.config.timing.tick;
        let doublings = self.failures.min(DOUBLINGS_MAX);
        let pause = first.saturating_mul(1 << doublings).min(longest);
        self.failures = doublings + 1;
        let half = pause / 2;
        let micros = u64::try_from(half.as_micros()).unwrap_or(u64::MAX);
        let jitter = cx.rng.next_u64().checked_rem(micros).unwrap_or(0);
        self.not_before = Some(cx.now.instant + half + Duration::from_micros(jitter));
    }
}

/// How often, and since when, attempts to connect were refused without anything in between.
///
/// A process that is gone is not a silent one: its host answers that no process listens. A node that is refused again
/// and again, and hears nothing from the peer meanwhile, doubts it without waiting for the whole node timeout. It is
/// a doubt like any other: only a majority makes FAIL of it. (`cluster-refused-timeout`; the reference servers do not
/// have it.)
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Refusals {
    count: u32,
    since: Option<Instant>,
}

impl Refusals {
    pub(crate) fn add(&mut self, now: Instant) {
        self.count = self.count.saturating_add(1);
        self.since.get_or_insert(now);
    }

    pub(crate) const fn since(&self) -> Option<Instant> {
        self.since
    }

    /// Whether it was refused for that long.
    pub(crate) fn last(&self, now: Instant, patience: Duration) -> bool {
        let long = self.since.is_some_and(|since| now.since(since) >= patience);
        long && self.count >= REFUSALS_MIN
    }
}
