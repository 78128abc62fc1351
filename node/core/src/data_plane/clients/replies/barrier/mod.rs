//! The reply barrier for `appendfsync always`: withholds a client's output until the writes that it
//! may reveal are durable.
//!
//! The barrier only compares [`Position`]s in the sequence of writes, which the AOF reports as
//! [`Progress`]. New output is first *submitted* to the barrier. It then gets a [`Mark`] with the
//! position of the latest write, and is *released* when that position is durable.
//!
//! [`Clients::output`] is the only way for output to leave a session. While the barrier is active
//! it returns released bytes only, so code that fails to submit its output cannot leak it.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use crate::data_plane::clients::Clients;
use crate::data_plane::clients::session::{Flags, Session};
use crate::data_plane::outbox::Outbox;
use crate::data_plane::{ClientId, DataEvent};

/// The maximum number of ranges ([`Mark`]s) into which a client's withheld output is divided. Each
/// range waits for its own AOF position. At this limit, new output joins the last range.
const MARKS_MAX: usize = 8;

/// A position in the sequence of all writes, used to measure how much of the AOF is durable.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Position(pub(crate) u64);

impl Position {
    /// Returns `true` if `self` is at or after `other`, so that `other` is durable whenever `self`
    /// is.
    const fn covers(self, other: Self) -> bool {
        self.0 >= other.0
    }
}

/// How far the AOF has been written and synced, which determines the replies that may be sent.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// The AOF position that must be durable before a reply produced now may be sent.
    pub(crate) required: Position,
    /// The AOF position up to which the running disk operations make writes durable. Later writes
    /// all wait for the next fsync.
    pub(crate) in_flight: Position,
    /// The AOF position up to which writes are durable.
    pub(crate) reached: Position,
}

/// The node-wide state of the reply barrier, which withholds replies until the AOF is synced.
#[derive(Debug, Default)]
pub(crate) struct Barrier {
    enabled: bool,
    /// Whether replies are withheld until the AOF is synced. After `enabled` is cleared, this stays
    /// `true` until all withheld output has been released.
    active: bool,
    /// The AOF position up to which writes are durable, as last reported in [`Progress::reached`].
    reached: Position,
    /// Clients that have produced output since the last `advance_barrier` call. That call records
    /// the AOF position that their output must wait for.
    submitted: Vec<ClientId>,
    /// Clients with output that is waiting for the AOF to be synced.
    holding: Vec<ClientId>,
}

impl Barrier {
    /// Returns `true` if client output is withheld until the AOF is synced.
    ///
    /// While this is `true`, output must not move from a session's own buffer to `SharedOutput`,
    /// because the withheld ranges are offsets into the session's buffer.
    #[inline]
    pub(crate) const fn is_active(&self) -> bool {
        self.active
    }

    /// Returns the number of clients with output that is waiting for the AOF to be synced.
    pub(crate) const fn holding(&self) -> usize {
        self.holding.len()
    }

    /// Returns the length of the part of `session.output` that may be sent.
    #[inline]
    pub(crate) fn released(&self, session: &Session) -> usize {
        if !self.active {
            return session.output.len();
        }
        let released = session.held.as_ref().map_or(0, |held| held.released);
        released.min(session.output.len())
    }
}

/// A range of withheld output: the bytes of the output buffer up to offset `end` may be sent once
/// `position` is durable.
#[derive(Clone, Copy, Debug)]
struct Mark {
    end: usize,
    position: Position,
}

/// Records which parts of one client's output buffer are waiting for the AOF to be synced.
#[derive(Debug, Default)]
pub(crate) struct HeldOutput {
    /// The offset in the output buffer up to which bytes may be sent, because the writes that they
    /// may reveal are durable.
    released: usize,
    marks: VecDeque<Mark>,
    /// Whether the client is already in [`Barrier::submitted`], the list of clients with new
    /// output. This prevents duplicates in that list.
    submitted: bool,
    /// Whether the client is closing, and [`DataEvent::Close`] must be emitted once all its
    /// withheld output is released.
    defers_close: bool,
}

impl HeldOutput {
    /// Withholds the output up to offset `end` until the AOF is synced up to `progress.required`.
    /// The output may be sent at once if that sync is complete and no earlier output is waiting.
    fn mark(&mut self, end: usize, progress: Progress) {
        let (position, is_full) = (progress.required, self.marks.len() == MARKS_MAX);
        match self.marks.back_mut() {
            None if end <= self.released || progress.reached.covers(position) => {
                self.released = end;
            }
            Some(last) if end <= last.end || last.position.covers(position) => last.end = end,
            // Extend the last withheld range if it needs the same future fsync as the new output,
            // or if no more ranges are allowed. Extending a range that the running fsync covers
            // would delay its replies until the next fsync.
            Some(last) if is_full || !progress.in_flight.covers(last.position) => {
                *last = Mark { end, position };
            }
            _ => self.marks.push_back(Mark { end, position }),
        }
    }

    /// Allows sending the output that waited for the AOF to be synced up to `reached` or less.
    /// Returns `true` if there was any.
    fn release(&mut self, reached: Position) -> bool {
        let before = self.marks.len();
        while let Some(mark) = self.marks.pop_front_if(|it| reached.covers(it.position)) {
            self.released = mark.end;
        }
        self.marks.len() < before
    }

    /// Resets the offset of sendable output to zero. Called when the whole output buffer has been
    /// sent.
    pub(crate) const fn restart(&mut self) {
        self.released = 0;
    }

    /// Returns `true` if the client is closing, and the request to close its connection is deferred
    /// until its withheld output is released.
    pub(crate) const fn defers_close(&self) -> bool {
        self.defers_close
    }
}

impl Clients {
    /// Enables or disables withholding replies until the AOF is synced. Output that is already
    /// withheld keeps waiting.
    pub(crate) fn enable_barrier(&mut self, enabled: bool) {
        self.barrier.enabled = enabled;
        if enabled && !self.barrier.active {
            self.barrier.active = true;
            for client in self.ids() {
                if let Some(session) = self.sessions.get_mut(client) {
                    session.held = None;
                }
                self.submit_output(client);
            }
        }
    }

    #[inline]
    pub(crate) fn submit_output(&mut self, client: ClientId) {
        if self.barrier.active
            && let Some(session) = self.sessions.get_mut(client)
        {
            let held = session.held.get_or_insert_default();
            if !core::mem::replace(&mut held.submitted, true) {
                self.barrier.submitted.push(client);
            }
            self.changed = true;
        }
    }

    /// Makes the next `reconcile_clients` call check how far the AOF is synced, and release the
    /// replies that no longer have to wait for it.
    #[inline]
    pub(crate) const fn recheck_barrier(&mut self) {
        self.changed |= self.barrier.active;
    }

    /// Releases the withheld output whose writes are now durable. Then records the AOF position
    /// that output produced since the last call must wait for.
    pub(crate) fn advance_barrier(&mut self, progress: Progress, outbox: &mut Outbox) {
        if core::mem::replace(&mut self.barrier.reached, progress.reached) != progress.reached {
            let mut holding = core::mem::take(&mut self.barrier.holding);
            holding.retain(|client| self.release_output(*client, outbox));
            self.barrier.holding = holding;
        }
        let barrier = &mut self.barrier;
        for client in barrier.submitted.drain(..) {
            if let Some(session) = self.sessions.get_mut(client)
                && !session.flags.contains(Flags::DISCARD_OUTPUT)
                && let Some(held) = &mut session.held
            {
                let was_holding = !held.marks.is_empty();
                held.submitted = false;
                held.mark(session.output.len(), progress);
                if !was_holding && !held.marks.is_empty() {
                    barrier.holding.push(client);
                }
            }
        }
        barrier.active = barrier.enabled || !barrier.holding.is_empty();
    }

    /// Releases the part of a client's output that no longer has to wait for an AOF sync. Returns
    /// `true` if some output is still withheld.
    fn release_output(&mut self, client: ClientId, outbox: &mut Outbox) -> bool {
        let session = self.sessions.get_mut(client);
        let Some(held) = session.and_then(|session| session.held.as_mut()) else {
            return false;
        };
        let released = held.release(self.barrier.reached);
        let holds = !held.marks.is_empty();
        if !holds && core::mem::take(&mut held.defers_close) {
            outbox.push(DataEvent::Close(client));
        } else if released {
            self.announce(client, outbox);
        }
        holds
    }

    /// Asks the driver to close the clients whose last reply has been produced. If a client's
    /// output is still waiting for an AOF sync, the request is deferred until that output is
    /// released.
    pub(crate) fn finish_closing(&mut self, outbox: &mut Outbox) {
        while let Some(client) = self.closing.pop_front() {
            let Some(session) = self.sessions.get_mut(client) else {
                continue;
            };
            match &mut session.held {
                Some(held) if !held.marks.is_empty() => held.defers_close = true,
                _ => outbox.push(DataEvent::Close(client)),
            }
        }
    }
}
