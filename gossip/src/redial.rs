//! How attempts to reach a peer have gone, and what follows: when it is dialled again, and whether its process is gone.
//!
//! The reference servers dial ten times a second. Where half of a large cluster is gone, that is most of what the other
//! half does, so here the pauses double, up to a part of the node timeout, and no two nodes keep the same time. A peer
//! that is heard of is dialled at once: a process that comes back dials us first.
//!
//! Where many peers cannot be reached they take turns ([`RedialQueue`]).

use alloc::collections::BTreeSet;
use core::time::Duration;

use rand_core::Rng;
use shoal_slots::{Instant, NodeId};

use crate::context::Context;
use crate::nodes::NodeTable;
use crate::peer::Peer;

/// Beyond that many doublings every pause is at its limit.
const DOUBLINGS_MAX: u32 = 16;

/// One refusal may be a listener that is being replaced.
const REFUSALS_MIN: u32 = 2;

/// So many peers that could not be reached are dialled with one tick, as long as none of them answers.
pub(crate) const TURNS_PER_TICK: usize = 4;

/// So many more for each that does: after a partition, all are reached within a few ticks.
const TURNS_PER_SUCCESS: usize = 4;

/// A peer that was dialled in vain less often than this goes before the others.
const FAILURES_RANKED: u32 = 5;

/// How often a peer was dialled in vain, and when it may be dialled again.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Redial {
    failures: u32,
    not_before: Option<Instant>,
    turn: Turn,
}

/// Where a peer is in the [`RedialQueue`].
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum Turn {
    #[default]
    Outside,
    Waiting,
    /// The next dial need not wait.
    Come,
}

impl Redial {
    /// Before this time there is nothing to be gained.
    pub(crate) const fn not_before(&self) -> Option<Instant> {
        self.not_before
    }

    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.not_before.is_none_or(|at| at <= now)
    }

    /// Whether the peer waits in the queue.
    pub(crate) fn waits(&self) -> bool {
        self.turn == Turn::Waiting
    }

    /// The peer is there. Whether it was held back until now.
    pub(crate) fn reset(&mut self) -> bool {
        let was_held = self.failures > 0 || self.waits();
        *self = Self {
            turn: Turn::Come,
            ..Self::default()
        };
        was_held
    }

    /// The peer is dialled now.
    pub(crate) const fn take_turn(&mut self) {
        self.turn = Turn::Outside;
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

/// The peers that could not be reached, and whose pause is over.
///
/// Of five hundred dead nodes each would be dialled three times a second by five hundred others. Here a node dials few of them with
/// a tick, and more only when one answers. Some node still reaches a peer that is back at once, and that peer then dials all.
#[derive(Clone, Debug, Default)]
pub(crate) struct RedialQueue {
    /// By failures, then by the end of the pause. A peer that was heard meanwhile does not wait any more, and is skipped.
    waiting: BTreeSet<(u32, Option<Instant>, NodeId)>,
    /// How many may be dialled until the next tick.
    turns: usize,
    /// How many more with the next one.
    earned: usize,
}

impl RedialQueue {
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// A tick begins: it is to look at the peers whose turn has come.
    pub(crate) fn call_next(&mut self, nodes: &mut NodeTable, cx: &Context) {
        let earned = core::mem::take(&mut self.earned);
        self.turns = match cx.config.timing.redial_parts {
            0 => usize::MAX,
            _ => TURNS_PER_TICK + earned,
        };
        while self.turns > 0
            && let Some((.., id)) = self.waiting.pop_first()
        {
            if let Some(peer) = nodes.contact_mut(&id).filter(|peer| peer.redial.waits()) {
                peer.redial.turn = Turn::Come;
                nodes.look_at(&id, cx.now.instant);
                self.turns -= 1;
            }
        }
    }

    /// Whether a peer whose pause is over may be dialled. If not, it waits here.
    pub(crate) fn admit(&mut self, peer: &mut Peer) -> bool {
        let is_lost = !peer.is_alive() || peer.redial.failures >= REFUSALS_MIN;
        let redial = &mut peer.redial;
        match redial.turn {
            Turn::Outside if is_lost && self.turns == 0 => {
                let rank = redial.failures.min(FAILURES_RANKED);
                self.waiting.insert((rank, redial.not_before, peer.id));
                redial.turn = Turn::Waiting;
            }
            Turn::Outside if is_lost => {
                self.turns -= 1;
                redial.turn = Turn::Come;
            }
            Turn::Outside | Turn::Waiting | Turn::Come => {}
        }
        !redial.waits()
    }

    /// A connection to a peer stands.
    pub(crate) fn reached(&mut self, peer: &Peer) {
        if !peer.is_alive() || peer.redial.failures > 0 {
            self.earned += TURNS_PER_SUCCESS;
        }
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
