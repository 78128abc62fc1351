//! Decides what a reply, or the loss of its link, says about the execution of a part.

use shoal_resp::canonical_integer;

use super::job::{EARLY_REPLIES_MAX, Ordering, Part, State, Target, Traits};
use super::{Exchange, Replies};
use crate::cluster::NodeIndex;
use crate::context::Context;
use crate::id::LinkId;
use crate::link::{Expect, PartRef};
use crate::rejection::{ABORTED, Rejection};
use crate::wire;

pub(crate) const CROSS_SLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot. Use a \
    hash tag, or an unsharded database (shoal unshard)";

impl Exchange {
    /// Handles a piece of a reply that is not an error of the node.
    #[inline(always)]
    pub(crate) fn handle_piece(&mut self, cx: &Context, index: usize, bytes: &[u8], is_last: bool) {
        let job = &mut self.job;
        let is_pipeline = job.is_pipeline();
        let Some(part) = job.parts.get_mut(index) else {
            return;
        };
        if part.state == State::Sent {
            part.state = match part.ordering == Ordering::Follows && job.hold.has_rejection {
                true => State::Discarding,
                false if !is_last && is_pipeline && may_move(cx, part, bytes) => State::Collecting,
                false => State::Receiving,
            };
        }
        if part.state == State::Discarding {
            if is_last {
                (part.state, job.in_flight) = (State::Unsent, job.in_flight - 1);
            }
            return;
        }
        if is_pipeline && index == job.head && part.state == State::Receiving {
            if self.replies == Replies::On {
                self.output.extend(bytes);
            }
        } else if is_pipeline
            && is_last
            && part.reply.is_empty()
            && job.early_replies.len() + bytes.len() <= EARLY_REPLIES_MAX
            // The audit log looks for errors in the part.
            && !wire::is_error(bytes)
        {
            let start = job.early_replies.len();
            job.early_replies.extend_from_slice(bytes);
            part.early_reply = start as u16..job.early_replies.len() as u16;
        } else if !is_pipeline
            && part.is(Traits::REPEATABLE)
            && !part.is(Traits::CONTROL)
            && (job.is_oversized || job.buffered + bytes.len() > cx.config.request_max())
        {
            job.is_oversized = true;
        } else {
            part.reply.extend_from_slice(bytes);
            job.buffered += bytes.len();
        }
        if is_last {
            job.in_flight -= 1;
            if part.tries > 0 {
                (job.hold.since, job.hold.pauses) = (None, 0);
            }
            self.accept(cx, index);
        }
    }

    /// Handles any other reply on the link `link`.
    pub(crate) fn handle_reply(
        &mut self,
        cx: &mut Context,
        link: LinkId,
        expect: Expect,
        reply: &[u8],
    ) {
        match expect {
            Expect::Reply { part, .. } | Expect::Confirmations { part, .. } => {
                self.handle_error(cx, part, reply);
            }
            Expect::Preamble { part, .. } if wire::is_error(reply) => {
                self.handle_early_error(part.index, reply);
            }
            Expect::Multi { part, .. } if wire::is_error(reply) => {
                let (index, part) = (part.index, &mut self.job.parts[part.index]);
                let has_stopped = is_skipped(reply) || Rejection::parse(reply).is_some();
                part.extra().is_torn = !has_stopped || part.ordering != Ordering::Bracketed;
                if let Some(link) = cx.links.get_mut(link).filter(|_| !has_stopped) {
                    link.handshake.revoke_transactions();
                }
                self.handle_early_error(index, reply);
            }
            Expect::Scout(part) => self.handle_scout(cx, part.index, reply),
            Expect::Inquiry(_) => self.end_inquiry(reply),
            Expect::End(_) => self.handle_end(cx, link, wire::integer(reply) == Some(1)),
            _ => {}
        }
    }

    /// Lets an upload begin, unless its scout was rejected. `reply` is empty if the link was lost.
    fn handle_scout(&mut self, cx: &mut Context, index: usize, reply: &[u8]) {
        self.job.in_flight -= 1;
        // A part that keeps its link would let the upload pass, even after the part has failed.
        self.job.parts[index].link = LinkId::NONE;
        if reply.is_empty() || Rejection::parse(reply).is_some() {
            return self.retry(cx, index, reply);
        }
        let part = &mut self.job.parts[index];
        (part.state, part.extra().scout) = (State::Unsent, None);
        (self.job.hold.since, self.job.hold.pauses) = (None, 0);
    }

    fn handle_early_error(&mut self, index: usize, error: &[u8]) {
        let part = &mut self.job.parts[index];
        let is_cached = part.is(Traits::CACHING_YES | Traits::CACHING_NO);
        let earlier = &mut part.extra().early_error;
        let is_more_relevant = earlier.is_empty()
            || (Rejection::parse(earlier).is_none() && Rejection::parse(error).is_some());
        if is_more_relevant && !is_skipped(error) {
            error.clone_into(earlier);
        }
        if is_cached {
            self.invalidate_cache();
        }
    }

    fn handle_error(&mut self, cx: &mut Context, at: PartRef, error: &[u8]) {
        let (job, index) = (&mut self.job, at.index);
        let part = &mut job.parts[index];
        job.in_flight -= 1;
        if part.is_torn() {
            return self.mark_unknown(index);
        }
        if part.ordering == Ordering::Follows && job.hold.has_rejection {
            part.state = State::Unsent;
            return;
        }
        part.reply = explain(part, error);
        if self.router.database_slot(cx).is_none() {
            name_remedy(&mut part.reply);
        }
        job.buffered += part.reply.len();
        if part.ordering == Ordering::Bracketed {
            part.state = State::Doubtful;
        } else if part.is(Traits::WRAPPED) && wire::has_code(&part.reply, "OOM") {
            // The script may only read or delete, which the node would allow.
            part.traits |= Traits::BARE;
            self.requeue(index);
        } else if part.is(Traits::WRAPPED) && is_exec_denied(part) {
            if let Some(link) = cx.links.get_mut(part.link) {
                link.handshake.revoke_transactions();
            }
            part.traits |= Traits::BARE;
            self.requeue(index);
        } else if part.is(Traits::SCRIPT)
            && !part.is(Traits::WRAPPED)
            && Rejection::parse(error).is_some()
        {
            // The script may have made up the error. If not, the client's next try needs a new map.
            cx.discovery.request();
            self.mark_unknown(index);
        } else {
            self.settle(cx, index);
        }
    }

    /// Decides the doubtful parts of a bracket. If the node has stopped, the last parts are one
    /// rejected part and the skipped ones behind it. All other errors are final.
    fn handle_end(&mut self, cx: &mut Context, link: LinkId, mut has_stopped: bool) {
        self.job.in_flight -= 1;
        for index in (self.job.head..self.job.parts.len()).rev() {
            let part = &self.job.parts[index];
            // The node had not stopped when it refused `MULTI`, so it executed the earlier parts.
            has_stopped &= !(part.link == link && part.is_torn());
            if part.link == link && part.state == State::Doubtful {
                let is_unexecuted = has_stopped;
                has_stopped &= is_skipped(&part.reply);
                match is_unexecuted {
                    true => self.settle(cx, index),
                    false => self.accept(cx, index),
                }
            }
        }
    }

    /// Acts on a part's error, which is known to come from the node.
    fn settle(&mut self, cx: &mut Context, index: usize) {
        let part = &self.job.parts[index];
        let error = &part.reply;
        // Outside of a bracket, only a script returns this code.
        if part.ordering == Ordering::Bracketed && is_skipped(error) {
            self.requeue(index);
        } else if Rejection::parse(error).is_some() {
            self.retry(cx, index, &error.clone());
        } else if part.is(Traits::DIVISIBLE) && is_cross_slot(error) {
            // The database has become sharded.
            cx.discovery.request();
            // Only the client can send an upload again.
            let is_kept = !part.is(Traits::UPLOAD);
            self.job.parts[index]
                .traits
                .set(Traits::MUST_SPLIT, is_kept);
            self.requeue(index);
        } else {
            self.accept(cx, index);
        }
    }

    /// Handles an outstanding reply of a lost link. `was_written` is whether the node may have
    /// received the request.
    pub(crate) fn handle_loss(
        &mut self,
        cx: &mut Context,
        (link, node): (LinkId, NodeIndex),
        expect: Expect,
        was_written: bool,
    ) {
        match expect {
            Expect::Reply { part, .. } | Expect::Confirmations { part, .. } => {
                self.job.in_flight -= 1;
                self.handle_lost_part(cx, (part.index, node), was_written);
            }
            Expect::Scout(part) => self.handle_scout(cx, part.index, &[]),
            Expect::End(_) => self.handle_lost_end(cx, link),
            _ => {}
        }
    }

    /// Decides the doubtful parts of a bracket without the reply to `CLIENT ORDERED OFF`.
    fn handle_lost_end(&mut self, cx: &mut Context, link: LinkId) {
        self.job.in_flight -= 1;
        for index in self.job.head..self.job.parts.len() {
            let part = &self.job.parts[index];
            if part.link != link || part.state != State::Doubtful {
                continue;
            }
            // Even a read-only script is not repeated, because a later write may have executed.
            let may_be_rejected =
                is_skipped(&part.reply) || Rejection::parse(&part.reply).is_some();
            // A node of an earlier release does not stop at `CROSSSLOT`.
            let has_run = |it: &Part| it.link == link && it.state == State::Done;
            if is_cross_slot(&part.reply) && self.job.parts[index..].iter().any(has_run) {
                self.accept(cx, index);
                continue;
            }
            match part.is(Traits::SCRIPT) && may_be_rejected {
                true => self.mark_unknown(index),
                false => self.settle(cx, index),
            }
        }
    }

    fn handle_lost_part(
        &mut self,
        cx: &mut Context,
        (index, node): (usize, NodeIndex),
        was_written: bool,
    ) {
        let (job, part) = (&self.job, &self.job.parts[index]);
        // Without `MULTI`, the first commands of a transaction execute before the rest arrives.
        let was_written = was_written || part.is_torn();
        let is_forwarding =
            job.is_pipeline() && index == job.head && part.state == State::Receiving;
        let is_final = is_forwarding || (was_written && !part.is(Traits::REPEATABLE));
        // The read itself may be the cause. It gets one more try, on a link of its own.
        let is_suspect = was_written
            && matches!(part.target, Target::Slot(_))
            && !part.is(Traits::CONTROL | Traits::OPTIONAL);
        if is_final
            || (is_suspect && self.job.parts[index].extra().endangers.replace(node) == Some(node))
        {
            self.mark_unknown(index);
        } else {
            self.retry(cx, index, &[]);
        }
    }

    /// Accepts the reply that a part has received.
    #[inline(always)]
    fn accept(&mut self, cx: &Context, index: usize) {
        let part = &self.job.parts[index];
        if !part.is(Traits::REPEATABLE) {
            self.written.note(&cx.links, part.link);
        }
        if part.ask.is_some() {
            // The slot is moving, and ASKING has canceled any CLIENT CACHING.
            self.invalidate_cache();
        }
        self.job.parts[index].state = State::Done;
        if index == self.job.head {
            self.forward();
        }
    }
}

/// Returns whether a part may have to move to a private link, given the `start` of its reply. A
/// string of less than a million bytes can stay, unless it would make memory short.
fn may_move(cx: &Context, part: &Part, start: &[u8]) -> bool {
    let end = start.iter().take(8).position(|it| *it == b'\r');
    let len = end.and_then(|end| canonical_integer(start[..end].strip_prefix(b"$")?));
    let can_stay = len.is_some_and(|it| !cx.is_short_with(2 * it.unsigned_abs() as usize));
    part.traits.contains(Traits::POOLED | Traits::REPEATABLE) && !can_stay
}

/// Completes a node's `CROSSSLOT`. With one shard, the proxy leaves that check to the node.
fn name_remedy(error: &mut Vec<u8>) {
    let reason = shoal_slots::Rejection::reason(wire::error_text(error));
    if let Some(rest @ [b'.', ..]) = CROSS_SLOT.as_bytes().strip_prefix(reason) {
        *error = [b"-", wire::error_text(error), rest, b"\r\n"].concat();
    }
}

fn is_cross_slot(error: &[u8]) -> bool {
    shoal_slots::Rejection::reason(wire::error_text(error)).starts_with(b"CROSSSLOT")
}

fn is_skipped(reply: &[u8]) -> bool {
    wire::has_code(reply, "SKIPPED")
}

/// Returns whether the node has queued a part's commands, but its user may no longer run `EXEC`.
fn is_exec_denied(part: &Part) -> bool {
    let is_queued = (part.extra.as_ref()).is_none_or(|it| it.early_error.is_empty());
    is_queued && wire::has_code(&part.reply, "NOPERM")
}

/// Returns the error of a part, with its cause if the node has reported that earlier.
fn explain(part: &Part, error: &[u8]) -> Vec<u8> {
    let cause = part.extra.as_ref().map_or(&[][..], |it| &it.early_error);
    let is_aborted =
        part.is(Traits::TRANSACTION | Traits::WRAPPED) && wire::has_code(error, "EXECABORT");
    let is_consequence = is_aborted || (part.ordering == Ordering::Bracketed && is_skipped(error));
    let reason = wire::error_text(error).strip_prefix(ABORTED.as_bytes());
    match (is_consequence && !cause.is_empty(), reason) {
        (true, _) if part.is(Traits::TRANSACTION) => wire::wrap_error(ABORTED, cause),
        (true, _) => cause.to_vec(),
        // The client has sent no transaction.
        (false, Some(reason)) if part.is(Traits::WRAPPED) => [b"-", reason, b"\r\n"].concat(),
        (false, _) => error.to_vec(),
    }
}
