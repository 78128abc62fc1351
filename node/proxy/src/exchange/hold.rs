//! The pauses of a job, and its hold timeout.

use core::time::Duration;

use shoal_slots::Instant;

use super::inquiry::Inquiry;
use crate::context::Context;
use crate::id::{ClientId, LinkId};

const FIRST_PAUSE: Duration = Duration::from_millis(5);
pub(crate) const LONGEST_PAUSE: Duration = Duration::from_millis(200);

/// The state of a job that has met a failover or a migration.
#[derive(Default)]
pub(crate) struct Hold {
    /// The start of the hold timeout.
    pub(crate) since: Option<Instant>,
    /// Whether the timeout counts as passed, because the client is about to be closed.
    pub(crate) is_cut_short: bool,
    /// The number of pauses so far.
    pub(crate) pauses: u32,
    /// Whether the next attempt must be preceded by a pause.
    pub(crate) needs_pause: bool,
    /// Whether the job pauses because nodes keep redirecting it. Each `MOVED` changes the slot map,
    /// so a new map must not end such a pause.
    pub(crate) is_circling: bool,
    /// Whether the limit on links, and not an unreachable node, has last delayed a part.
    pub(crate) lacks_link: bool,
    /// Whether the job was last delayed by back-pressure, which does not cancel the commands of a
    /// client that has left.
    pub(crate) is_slowed: bool,
    pub(super) inquiry: Inquiry,
    /// The end of the current pause, which is also in the context's list of waiting sessions.
    pub(crate) wake_at: Option<Instant>,
    /// The link whose handshake the job is waiting for.
    pub(crate) awaited_link: Option<LinkId>,
    /// The maximum number of parts in the next attempt. It restarts at 1 after a rejection, because
    /// the parts behind a rejected one are sent in vain.
    pub(crate) window: Option<usize>,
    /// Whether a part of the attempt in flight was not, or may not have been, executed.
    pub(crate) has_rejection: bool,
}

impl Hold {
    /// Starts the timeout unless it is running, and returns whether it has passed.
    pub(crate) fn has_expired(&mut self, now: Instant, timeout: Duration) -> bool {
        now >= *self.since.get_or_insert(now) + timeout || self.is_cut_short
    }

    /// Returns whether the job is waiting for a failover or a migration.
    pub(crate) const fn is_active(&self) -> bool {
        (self.pauses > 0 || self.needs_pause) && !self.is_slowed
    }

    /// Waits before the next attempt, for longer each time.
    pub(crate) fn pause(&mut self, cx: &mut Context, client: ClientId) {
        let time = LONGEST_PAUSE.min(FIRST_PAUSE * (1 << self.pauses.min(8)));
        (self.needs_pause, self.pauses) = (false, self.pauses.saturating_add(1));
        self.sleep(cx, client, time);
    }

    pub(crate) fn sleep(&mut self, cx: &mut Context, client: ClientId, time: Duration) {
        self.wake_at = Some(cx.now + time);
        cx.waiting.insert((cx.now + time, client));
    }

    pub(crate) fn wake(&mut self, cx: &mut Context, client: ClientId) {
        if let Some(at) = self.wake_at.take() {
            cx.waiting.remove(&(at, client));
        }
    }
}
