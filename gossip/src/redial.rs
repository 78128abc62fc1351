//! Reconnect backoff, and detection of exited processes from refused connections.
//!
//! Redis reconnects ten times per second, which dominates the load when half of a large cluster is
//! down. Here the delay doubles, with jitter, up to a fraction of the node timeout. A packet from
//! the peer resets the delay, so a restarted node, which connects first, is dialed immediately.
//!
//! When many peers are unreachable, [`RedialQueue`] also limits the attempts per tick.

use alloc::collections::BTreeSet;
use core::time::Duration;

use rand_core::Rng;
use shoal_slots::{Instant, NodeId};

use crate::context::Context;
use crate::nodes::NodeTable;
use crate::peer::Peer;

/// The maximum exponent of the reconnect backoff. The delay reaches its configured upper limit
/// after far fewer doublings.
const DOUBLINGS_MAX: u32 = 16;

/// The number of consecutive refused connections needed to consider a peer's process dead. A single
/// refusal may only mean that the peer is reopening its listening socket.
const REFUSALS_MIN: u32 = 2;

/// The limit on reconnect attempts to unreachable peers per tick. Each successful reconnect raises
/// the limit for the next tick.
pub(crate) const REDIALS_PER_TICK: usize = 4;

/// The number of extra reconnect attempts that each successful reconnect allows in the next tick.
/// This lets a node reconnect to all peers within a few ticks after a partition heals.
const REDIALS_PER_SUCCESS: usize = 4;

/// The reconnect queue dials peers with fewer failed attempts first. Peers with this many failures
/// or more all share the lowest priority.
const FAILURES_RANKED: u32 = 5;

/// The reconnect backoff of one peer.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Redial {
    failures: u32,
    not_before: Option<Instant>,
    state: QueueState,
}

/// A peer's state in the [`RedialQueue`].
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum QueueState {
    #[default]
    Outside,
    Waiting,
    /// The peer may be dialed without waiting in the [`RedialQueue`].
    Admitted,
}

impl Redial {
    pub(crate) const fn not_before(&self) -> Option<Instant> {
        self.not_before
    }

    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.not_before.is_none_or(|at| at <= now)
    }

    pub(crate) fn waits(&self) -> bool {
        self.state == QueueState::Waiting
    }

    /// Clears the reconnect backoff. Returns whether a reconnect to the peer was being delayed,
    /// either by the backoff or by the per-tick rate limit.
    pub(crate) fn reset(&mut self) -> bool {
        let was_held = self.failures > 0 || self.waits();
        *self = Self {
            state: QueueState::Admitted,
            ..Self::default()
        };
        was_held
    }

    pub(crate) const fn mark_dialed(&mut self) {
        self.state = QueueState::Outside;
    }

    /// Records a failed attempt and sets the next delay, with exponential backoff and jitter.
    pub(crate) fn back_off(&mut self, cx: &mut Context) {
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

/// A rate limiter for reconnecting to unreachable peers.
///
/// A node dials only a few such peers per tick, and more after a successful reconnect. Without the
/// limit, each of 500 live nodes would dial each of 500 dead nodes three times per second.
///
/// A restarted peer still rejoins promptly. Some node soon reaches it, and the peer then dials all
/// other nodes itself.
#[derive(Clone, Debug, Default)]
pub(crate) struct RedialQueue {
    /// The peers waiting to be dialed, as (failed attempts, end of backoff, ID). The smallest entry
    /// is dialed first. An entry is skipped if the peer's backoff was reset after it was queued.
    waiting: BTreeSet<(u32, Option<Instant>, NodeId)>,
    /// The number of connection attempts that the current tick may still make.
    budget: usize,
    /// The number of extra connection attempts allowed in the next tick because of successful
    /// reconnects.
    earned: usize,
}

impl RedialQueue {
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Starts a tick: refills the budget of connection attempts, and schedules queued peers to be
    /// dialed until the budget is used up.
    pub(crate) fn admit_next(&mut self, nodes: &mut NodeTable, cx: &Context) {
        let earned = core::mem::take(&mut self.earned);
        self.budget = match cx.config.timing.redial_parts {
            0 => usize::MAX,
            _ => REDIALS_PER_TICK + earned,
        };
        while self.budget > 0
            && let Some((.., id)) = self.waiting.pop_first()
        {
            if let Some(peer) = nodes
                .get_mut_transient(&id)
                .filter(|peer| peer.redial.waits())
            {
                peer.redial.state = QueueState::Admitted;
                nodes.schedule(&id, cx.now.instant);
                self.budget -= 1;
            }
        }
    }

    /// Returns whether a peer whose backoff has expired may be dialed now, and queues it if not.
    pub(crate) fn admit(&mut self, peer: &mut Peer) -> bool {
        let is_lost = !peer.is_alive() || peer.redial.failures >= REFUSALS_MIN;
        let redial = &mut peer.redial;
        match redial.state {
            QueueState::Outside if is_lost && self.budget == 0 => {
                let rank = redial.failures.min(FAILURES_RANKED);
                self.waiting.insert((rank, redial.not_before, peer.id));
                redial.state = QueueState::Waiting;
            }
            QueueState::Outside if is_lost => {
                self.budget -= 1;
                redial.state = QueueState::Admitted;
            }
            QueueState::Outside | QueueState::Waiting | QueueState::Admitted => {}
        }
        !redial.waits()
    }

    /// Records a successful connection to `peer`. If `peer` had been unreachable, raises the limit
    /// on reconnect attempts for the next tick.
    pub(crate) fn reached(&mut self, peer: &Peer) {
        if !peer.is_alive() || peer.redial.failures > 0 {
            self.earned += REDIALS_PER_SUCCESS;
        }
    }
}

/// A run of consecutive refused connection attempts.
///
/// A refusal shows that the host is up but the process is not. With `cluster-refused-timeout`,
/// which Redis lacks, a peer that keeps refusing and sends nothing is flagged PFAIL before the node
/// timeout. FAIL still requires a majority.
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

    /// Returns whether connections were refused repeatedly for at least `timeout`.
    pub(crate) fn persisted_for(&self, now: Instant, timeout: Duration) -> bool {
        let long = self.since.is_some_and(|since| now.since(since) >= timeout);
        long && self.count >= REFUSALS_MIN
    }
}
