//! Keeps a slow client, or a long reply, from holding up the other clients of a shared link.

use super::Exchange;
use super::job::{Ordering, Part, State, Target, Traits};
use crate::context::Context;
use crate::id::LinkId;
use crate::link::{Link, Owner};

impl Exchange {
    /// Returns whether the client gets no further replies until it reads or sends more.
    #[inline]
    pub(crate) fn is_clogged(&self, cx: &Context) -> bool {
        !self.output.is_empty() && self.output.len() >= cx.reply_allowance() + self.credit
    }

    /// Returns whether a reply that the client will get is outstanding on `link`.
    pub(crate) fn awaits(&self, link: LinkId) -> bool {
        let mut parts = self.job.parts[self.job.head..].iter();
        parts.any(|it| it.link == link && is_awaited(it))
    }

    /// Returns whether the replies of other clients wait on a link that is paused for this one.
    pub(crate) fn blocks_others(&self, cx: &Context) -> bool {
        let links = self.paused_links.iter().filter_map(|id| cx.links.get(*id));
        links
            .flat_map(Link::clients)
            .any(|it| it != self.router.client)
    }

    /// Moves the client off the shared links that are paused for it, as far as that is possible.
    pub(crate) fn vacate_shared_links(&mut self, cx: &mut Context) {
        for id in core::mem::take(&mut self.paused_links) {
            let is_alone = self.vacate(cx, id);
            // Once the shortage has ended, no further tick would close a client that blocks others.
            match is_alone || (!cx.can_clear_links() && self.awaits(id)) {
                true => self.paused_links.push(id),
                false => _ = cx.links.set_paused(id, false, &mut cx.outbox),
            }
        }
    }

    /// Keeps new commands off a link that this client holds up, and withdraws its reads if others wait
    /// behind them. Returns whether the link serves only this client.
    pub(crate) fn vacate(&mut self, cx: &mut Context, id: LinkId) -> bool {
        let (client, Some(link)) = (self.router.client, cx.links.get(id)) else {
            return false;
        };
        self.router.prefers_private |= link.owner != Owner::Session(client);
        let is_alone = link.clients().all(|it| it == client);
        cx.links.retire(id);
        if !is_alone {
            self.withdraw_reads(id);
        }
        is_alone
    }

    /// Returns whether the client cannot take more than `limit` bytes from `link` for now.
    #[inline]
    pub(crate) fn is_congested(&self, link: LinkId, limit: usize) -> bool {
        // Replies that wait for another link may stop this one only if that link will deliver.
        let waits_elsewhere = || {
            let head = self.job.parts.get(self.job.head);
            self.job.is_pipeline() && head.is_some_and(|it| it.link != link && is_awaited(it))
        };
        self.output.len() >= limit + self.credit
            || (self.job.buffered >= limit && waits_elsewhere())
    }

    /// Returns whether at least `limit` bytes of a reply from `link` wait for its end.
    #[inline]
    pub(crate) fn is_collecting(&self, link: LinkId, limit: usize) -> bool {
        let is_long =
            |it: &Part| it.link == link && it.state == State::Collecting && it.reply.len() >= limit;
        self.job.buffered >= limit && self.job.parts.iter().any(is_long)
    }

    /// Drops the replies of the last reads on `link`, and repeats those reads afterward. A read
    /// before a write must stay, because the write has run.
    fn withdraw_reads(&mut self, link: LinkId) {
        let job = &mut self.job;
        let is_pipeline = job.is_pipeline();
        let parts = job.parts.iter_mut().rev();
        for part in parts.filter(|it| is_pipeline && it.link == link) {
            match part.state {
                State::Sent | State::Collecting if part.is(Traits::REPEATABLE) => {
                    job.buffered -= core::mem::take(&mut part.reply).len();
                    part.state = State::Discarding;
                }
                State::Unsent | State::Discarding => {}
                _ => break,
            }
        }
    }

    /// Returns whether all parts in flight on `link` are unanswered, and can be repeated on another.
    pub(crate) fn only_reads(&self, link: LinkId) -> bool {
        let mut parts = self.job.parts.iter().filter(|it| it.link == link);
        parts.all(|it| match it.state {
            State::Sent => it.is(Traits::REPEATABLE) && !matches!(it.target, Target::Link(_)),
            state => matches!(state, State::Unsent | State::Done),
        })
    }

    /// Sends the parts in flight on `link` again, which has [disowned](Link::disown) them.
    pub(crate) fn recall(&mut self, link: LinkId) {
        let (job, mut has_bracket) = (&mut self.job, false);
        for part in &mut job.parts {
            if part.link == link && part.state == State::Sent {
                has_bracket |= part.ordering == Ordering::Bracketed;
                (part.state, job.in_flight) = (State::Unsent, job.in_flight - 1);
            }
        }
        job.in_flight -= usize::from(has_bracket);
    }

    /// Begins to forward a reply from `link` that has waited for its end.
    pub(crate) fn stop_collecting(&mut self, link: LinkId) {
        let is_collecting = |it: &&mut Part| it.link == link && it.state == State::Collecting;
        if let Some(part) = self.job.parts.iter_mut().find(is_collecting) {
            part.state = State::Receiving;
            self.forward();
        }
    }
}

const fn is_awaited(part: &Part) -> bool {
    matches!(
        part.state,
        State::Sent | State::Collecting | State::Receiving
    )
}
