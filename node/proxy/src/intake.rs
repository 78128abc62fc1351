//! One client's side of the [admission](crate::admission), and the measure of its progress.

use crate::admission::{Claim, Ticket, Waiter};
use crate::config::ALLOWANCE_MAX;
use crate::context::{ALLOWANCE_MIN, Context, PATIENCE_TICKS, Pressure};
use crate::id::ClientId;

/// The copies of a request in flight: one in its link, and one for a retry.
const COPIES: usize = 2;
/// The least input that counts as progress, so that a trickle cannot hold on to memory.
const PROGRESS_MIN: usize = 1 << 10;
/// The ticks without progress that include a whole interval.
const QUIET_TICKS: u32 = 2;

#[derive(Default)]
pub(crate) struct Intake {
    claim: Claim,
    /// The bytes that the client may still send.
    grant: usize,
    /// Set while the client waits for a grant.
    ticket: Option<Ticket>,
    /// Whether the client has left its grant unused. It gets the next one after further input.
    has_lapsed: bool,
    /// The bytes received since the input has last counted as progress.
    received: usize,
    /// The ticks in which the client has sent next to nothing, although it was being read.
    silent_ticks: u32,
    /// The ticks in which the client has read none of its output.
    unread_ticks: u32,
}

/// The state of a client's requests, in bytes.
pub(crate) struct Demand {
    /// The memory that only further input can free.
    pub(crate) backlog: usize,
    /// The requests of the current job.
    pub(crate) planned: usize,
    /// The incomplete request and the open transaction, without input that is only sent ahead.
    pub(crate) incomplete: usize,
    /// The requests that have yet to be copied to a link.
    pub(crate) uncopied: usize,
    /// The input that is known to be missing, or `None` if the client needs none to continue.
    pub(crate) missing: Option<usize>,
    /// Whether the client sends ahead of unread replies.
    pub(crate) is_ahead: bool,
}

impl Intake {
    /// Returns whether the client is read without a call of [`Self::regulate`].
    #[inline]
    pub(crate) fn is_exempt(&self, backlog: usize) -> bool {
        backlog < ALLOWANCE_MIN && self.grant + self.claim.size == 0 && self.ticket.is_none()
    }

    pub(crate) const fn grant(&self) -> usize {
        self.grant
    }

    pub(crate) const fn state(&self) -> (Claim, Option<Ticket>) {
        (self.claim, self.ticket)
    }

    pub(crate) const fn has_claim(&self) -> bool {
        self.claim.size > 0
    }

    #[inline]
    pub(crate) const fn note_input(&mut self, count: usize) {
        (self.grant, self.has_lapsed) = (self.grant.saturating_sub(count), false);
        self.received = self.received.saturating_add(count);
    }

    #[inline]
    pub(crate) const fn note_reading(&mut self) {
        self.unread_ticks = 0;
    }

    pub(crate) const fn is_reading(&self) -> bool {
        self.unread_ticks < QUIET_TICKS
    }

    pub(crate) const fn has_stopped_reading(&self) -> bool {
        self.unread_ticks >= PATIENCE_TICKS
    }

    pub(crate) const fn has_stopped_sending(&self) -> bool {
        self.silent_ticks >= PATIENCE_TICKS
    }

    /// Updates the client's claim, and asks for a grant if it needs one. Returns whether it must wait.
    pub(crate) fn regulate(&mut self, cx: &mut Context, id: ClientId, demand: &Demand) -> bool {
        let allowance = cx.allowance();
        let missing = demand.missing.filter(|missing| {
            demand.backlog >= allowance
                && (cx.pressure >= Pressure::Tight || demand.backlog + missing >= ALLOWANCE_MAX)
        });
        if missing.is_none() {
            self.grant = 0;
            self.stop_waiting(cx);
        }
        self.update_claim(cx, id, demand);
        let Some(missing) = missing.filter(|_| self.grant == 0 && !self.has_lapsed) else {
            return false;
        };
        // An announced length alone must not make the driver raise the limit.
        let step = demand.backlog.max(cx.config.max_memory / 4);
        let wanted = missing.min(step).max(allowance);
        (cx.admission).note_request(id, demand.planned + demand.incomplete + wanted);
        self.ticket.get_or_insert_with(|| {
            cx.admission.enqueue(Waiter {
                client: id,
                held: self.claim.size,
                needed: COPIES * wanted,
                is_ahead: demand.is_ahead,
                since: cx.now,
            })
        });
        let next = cx.admission.next(cx.memory(), &cx.config);
        let Some((_, leads)) = next.filter(|it| it.0 == id) else {
            return true;
        };
        self.stop_waiting(cx);
        if leads {
            cx.admission.elect(id, self.claim, cx.now);
        }
        self.grant = wanted;
        self.update_claim(cx, id, demand);
        false
    }

    fn stop_waiting(&mut self, cx: &mut Context) {
        if let Some(ticket) = self.ticket.take() {
            cx.admission.dequeue(ticket);
        }
    }

    fn update_claim(&mut self, cx: &mut Context, id: ClientId, demand: &Demand) {
        // A client just below its allowance is read once more.
        let bytes = demand.backlog + demand.planned + self.grant;
        let size = COPIES * bytes.saturating_sub(2 * cx.allowance());
        let reserved = size.min(COPIES * self.grant + demand.uncopied);
        (cx.admission).update(id, &mut self.claim, Claim { size, reserved });
        (cx.admission).note_request(id, demand.planned + demand.incomplete + self.grant);
    }

    /// Measures the client's progress, and withdraws a grant that it does not use.
    pub(crate) fn tick(
        &mut self,
        cx: &mut Context,
        id: ClientId,
        is_paused: bool,
        has_output: bool,
    ) {
        self.unread_ticks = match has_output {
            true => self.unread_ticks.saturating_add(1),
            false => 0,
        };
        self.silent_ticks = self.silent_ticks.saturating_add(1);
        if is_paused || self.received >= PROGRESS_MIN {
            (self.silent_ticks, self.received) = (0, 0);
        }
        let mut size = self.claim.size;
        if self.silent_ticks >= QUIET_TICKS && self.grant > 0 {
            size = size.saturating_sub(COPIES * self.grant);
            (self.grant, self.has_lapsed) = (0, true);
        }
        if cx.admission.is_leader(id) {
            cx.admission.try_demote(size, &cx.config);
        }
    }
}
