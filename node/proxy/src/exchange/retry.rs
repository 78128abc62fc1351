//! Decides whether and when a part that was not executed is sent again.

use shoal_slots::RedirectKind;

use super::hold::LONGEST_PAUSE;
use super::job::{Mode, State, Target, Traits};
use super::router::{Obstacle, SLOW_HANDSHAKE};
use super::{Abort, Exchange};
use crate::context::Context;
use crate::id::LinkId;
use crate::link::Verdict;
use crate::rejection::{ABORTED, Rejection};
use crate::wire;

/// The number of redirections and lost links after which a part pauses between attempts.
const IMMEDIATE_TRIES: u8 = 4;

pub(crate) const UNREACHABLE: &str =
    "CLUSTERDOWN The proxy found no node for this command within proxy-hold-timeout";
pub(crate) const SHARD_LOST: &str =
    "CLUSTERDOWN The primary for this command has failed, and no replica has taken over";
const LINK_LIMIT: &str = "CLUSTERDOWN The proxy has reached its limit of connections to nodes. \
    Raise its limit of open files (ulimit -n)";

impl Exchange {
    /// Makes a part that was not executed a candidate for the next attempt.
    pub(super) fn requeue(&mut self, index: usize) {
        let part = &mut self.job.parts[index];
        self.job.buffered -= core::mem::take(&mut part.reply).len();
        (part.state, self.job.hold.has_rejection) = (State::Unsent, true);
    }

    /// Handles a part that was rejected with `error`, or whose link was lost if that is empty.
    pub(super) fn retry(&mut self, cx: &mut Context, index: usize, error: &[u8]) {
        self.requeue(index);
        if Rejection::is_busy(error) && self.reports_busy(cx, index) {
            return self.complete(index, error);
        }
        if let Some(blocking) = self
            .job
            .blocking
            .as_ref()
            .filter(|it| it.has_blocked(cx.now))
        {
            // The time spent blocked does not count toward the hold timeout.
            (self.job.hold.since, self.job.parts[index].tries) = (None, 0);
            if blocking.starts_now {
                return self.mark_unknown(index);
            }
        }
        let part = &mut self.job.parts[index];
        (part.tries, part.ask) = (part.tries.saturating_add(1), None);
        cx.counters().retries += 1;
        let rejection = Rejection::parse(error);
        self.job.hold.is_slowed = rejection == Some(Rejection::Slowed);
        let may_move = !part.is(Traits::SHARED) && !matches!(part.target, Target::Link(_));
        match rejection {
            Some(Rejection::TooLong) if may_move => {
                part.extra().endangers = cx.links.get(part.link).map(|it| it.node);
                return;
            }
            // The node would refuse each of the later writes too.
            Some(Rejection::Slowed) if may_move && part.tries >= IMMEDIATE_TRIES => {
                let parts = self.job.parts[index..].iter_mut();
                for part in parts.filter(|it| !it.is(Traits::SHARED)) {
                    part.traits |= Traits::PRIVATE;
                }
                return;
            }
            // Most waits are short, and not worth a link. None counts toward the hold timeout.
            Some(Rejection::WouldWait | Rejection::Slowed) if may_move => {
                match part.tries < IMMEDIATE_TRIES {
                    true => self.job.hold.needs_pause = true,
                    false => part.traits |= Traits::PRIVATE,
                }
                return;
            }
            _ => cx.discovery.request(),
        }
        let mut has_new_route = error.is_empty();
        match rejection {
            Some(Rejection::WouldWait | Rejection::Slowed | Rejection::TooLong) => {}
            Some(Rejection::Redirect(redirect)) => {
                if matches!(part.target, Target::Slot(slot) if slot != redirect.slot) {
                    // The client's database has become unsharded, or the reverse.
                    part.target = Target::Slot(redirect.slot);
                    part.traits |= Traits::WIDE;
                }
                let node = cx.topology.target_of(&redirect);
                has_new_route = node.is_some();
                match (redirect.kind, node) {
                    (RedirectKind::Moved, Some(node)) => cx.topology.set_owner(redirect.slot, node),
                    _ => part.ask = node,
                }
            }
            Some(_) if !wire::has_code(error, "UNBLOCKED") => {
                error.clone_into(&mut part.extra().last_rejection);
            }
            _ => {}
        }
        if part.is(Traits::OPTIONAL) {
            self.job.hold.needs_pause |= !has_new_route;
            self.complete(index, &[]);
        } else if !has_new_route || part.tries > IMMEDIATE_TRIES {
            self.job.hold.is_circling = has_new_route;
            self.hold(cx, index);
        }
    }

    /// Returns whether the client gets `BUSY` for a part, as from a standalone server. In a sharded
    /// database, the script may have nothing to do with the client, so the part waits.
    fn reports_busy(&self, cx: &Context, index: usize) -> bool {
        let part = &self.job.parts[index];
        match part.is(Traits::OPTIONAL) {
            // The reply to `SCRIPT KILL` during a function names the right command.
            true => part.is(Traits::CONTROL) && matches!(part.target, Target::Slot(_)),
            false => self.router.database_slot(cx).is_some() && self.job.is_pipeline(),
        }
    }

    /// Lets a part wait, or fails it if the hold timeout has passed.
    fn hold(&mut self, cx: &mut Context, index: usize) {
        self.job.hold.is_slowed = false;
        cx.discovery.request_elsewhere();
        if !self.job.hold.has_expired(cx.now, cx.config.hold_timeout) {
            self.job.hold.needs_pause = true;
            return;
        }
        cx.counters().hold_timeouts += 1;
        let last = core::mem::take(&mut self.job.parts[index].extra().last_rejection);
        self.complete(
            index,
            &if last.is_empty() {
                self.timeout_error()
            } else {
                last
            },
        );
    }

    /// Returns the reply after the hold timeout, if no node has returned an error.
    pub(crate) fn timeout_error(&self) -> Vec<u8> {
        wire::error(match self.job.hold.lacks_link {
            true => LINK_LIMIT,
            false => UNREACHABLE,
        })
    }

    /// Handles the first part of an attempt if it cannot be sent.
    pub(super) fn handle_obstacle(&mut self, cx: &mut Context, index: usize, obstacle: Obstacle) {
        let part = &mut self.job.parts[index];
        let mut handshake = None;
        match obstacle {
            Obstacle::Denied(error) => {
                let is_wrapped = part.is(Traits::WATCH) || wire::has_code(&error, "EXECABORT");
                let reply = wire::wrap_error(if is_wrapped { "" } else { ABORTED }, &error);
                return self.complete(index, &reply);
            }
            Obstacle::Handshake(id) => handshake = cx.links.get_mut(id).map(|link| (id, link)),
            Obstacle::LinkLimit => self.job.hold.lacks_link = true,
            Obstacle::Down => self.job.hold.lacks_link = false,
        }
        if let Some((id, link)) = handshake {
            if self.job.hold.awaited_link.replace(id) != Some(id) {
                link.handshake.waiters.push(self.router.client);
            }
            let since = link.handshake.pending_since().unwrap_or(link.heard_at);
            let node = link.node;
            cx.links.set_paused(id, false, &mut cx.outbox);
            // A node stays flagged for a while after it has returned, so it still gets a short time.
            let patience = if cx.is_lost(node) {
                LONGEST_PAUSE
            } else {
                SLOW_HANDSHAKE
            };
            if cx.now < since + patience {
                return self.sleep(cx, LONGEST_PAUSE);
            }
        }
        // Replies are in order, so each wait would also stop the client's commands for other shards.
        let is_lost = |slot| cx.topology.owner(slot).is_some_and(|it| cx.is_lost(it));
        if part.is(Traits::OPTIONAL) {
            self.complete(index, &[]);
        } else if matches!(part.target, Target::Slot(slot) if is_lost(slot)) {
            cx.discovery.request_elsewhere();
            cx.counters().hold_timeouts += 1;
            self.complete(index, &wire::error(SHARD_LOST));
        } else {
            // The node of an earlier ASK may be gone. `tries` wraps, because it also selects the
            // next primary for a part that any node can answer.
            (part.tries, part.ask) = (part.tries.wrapping_add(1).max(1), None);
            self.hold(cx, index);
        }
    }

    /// Handles the end of a handshake for which the session may be waiting.
    pub(crate) fn handle_verdict(
        &mut self,
        cx: &mut Context,
        link: LinkId,
        verdict: &Verdict,
    ) -> Result<(), Abort> {
        let awaited = self.job.hold.awaited_link.take_if(|it| *it == link);
        if awaited.is_none() {
            return Ok(());
        }
        self.wake(cx);
        if let Verdict::Busy(error) = verdict
            && self.job.in_flight == 0
            && let Some(index) = (self.job.parts.iter()).position(|it| it.state == State::Unsent)
        {
            if self.reports_busy(cx, index) {
                // The error may be the reply to another waiting client's check.
                let reason = shoal_slots::Rejection::reason(wire::error_text(error));
                let is_transaction = self.job.parts[index].is(Traits::TRANSACTION);
                let prefix = if is_transaction { ABORTED } else { "" };
                let text = format!("{prefix}{}", String::from_utf8_lossy(reason));
                self.complete(index, &wire::error(&text));
            } else {
                error.clone_into(&mut self.job.parts[index].extra().last_rejection);
                self.handle_obstacle(cx, index, Obstacle::Down);
            }
        }
        let Verdict::Refused { stamp, error } = verdict else {
            return Ok(());
        };
        // The job may have moved on to another link.
        let is_waiting = self.job.in_flight == 0 && self.job.head < self.job.parts.len();
        if self.router.stamp() > *stamp || !is_waiting {
            return Ok(());
        }
        match self.job.mode {
            Mode::Verification => {
                self.complete(self.job.head, error);
                return Ok(());
            }
            Mode::Pipeline => self.output.extend(error),
            // Another part of the command may have been applied, so no error would be true.
            _ => {}
        }
        Err(Abort("a node has refused its login or settings"))
    }

    /// Records that the client cannot be told the outcome of a part.
    pub(super) fn mark_unknown(&mut self, index: usize) {
        self.requeue(index);
        let index = if self.job.is_pipeline() { index } else { 0 };
        self.job.cut = Some(self.job.cut.map_or(index, |cut| cut.min(index)));
    }
}
