//! The reply barrier: withholds a client's output until the writes that it may reveal are durable.
//!
//! The barrier only compares [`Position`]s, which are reported as [`Progress`]. New output is
//! *marked* with the position required at that time, and released when that position is reached.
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

/// The maximum number of marks per client. Further output extends the last mark.
const MARKS_MAX: usize = 8;

/// A point in the history of writes.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Position(pub(crate) u64);

impl Position {
    /// Returns `true` if reaching `self` implies reaching `other`.
    const fn covers(self, other: Self) -> bool {
        self.0 >= other.0
    }
}

/// The durability progress that the barrier compares marks with.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// The position that output produced now has to wait for.
    pub(crate) required: Position,
    /// The position that the operations in flight will reach. Later positions are reached together.
    pub(crate) in_flight: Position,
    /// The position that has been reached.
    pub(crate) reached: Position,
}

/// The part of the barrier that all clients share.
#[derive(Debug, Default)]
pub(crate) struct Barrier {
    enabled: bool,
    /// Whether the barrier is enabled, or still holds output from when it was.
    active: bool,
    /// The last reported [`Progress::reached`].
    reached: Position,
    /// Clients with output that has no mark yet.
    submitted: Vec<ClientId>,
    /// Clients that have marks.
    holding: Vec<ClientId>,
}

impl Barrier {
    /// Returns `true` if output has to pass the barrier. Marks are offsets into a session's own
    /// buffer, so output must not move to shared chunks meanwhile.
    #[inline]
    pub(crate) const fn is_active(&self) -> bool {
        self.active
    }

    /// Returns the number of clients whose output is held.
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

/// Output up to the offset `end` waits for `position`.
#[derive(Clone, Copy, Debug)]
struct Mark {
    end: usize,
    position: Position,
}

/// The part of the barrier that belongs to one session.
#[derive(Debug, Default)]
pub(crate) struct HeldOutput {
    /// The offset up to which the output may be sent.
    released: usize,
    marks: VecDeque<Mark>,
    /// Whether the client is in [`Barrier::submitted`].
    submitted: bool,
    /// Whether [`DataEvent::Close`] is due when the last mark is released.
    defers_close: bool,
}

impl HeldOutput {
    /// Marks the output up to `end`, or releases it if it has nothing to wait for.
    fn mark(&mut self, end: usize, progress: Progress) {
        let (position, is_full) = (progress.required, self.marks.len() == MARKS_MAX);
        match self.marks.back_mut() {
            None if end <= self.released || progress.reached.covers(position) => {
                self.released = end;
            }
            Some(last) if end <= last.end || last.position.covers(position) => last.end = end,
            // Extending a mark that is about to be released would delay its output.
            Some(last) if is_full || !progress.in_flight.covers(last.position) => {
                *last = Mark { end, position };
            }
            _ => self.marks.push_back(Mark { end, position }),
        }
    }

    /// Releases the marks that `reached` covers. Returns `true` if there were any.
    fn release(&mut self, reached: Position) -> bool {
        let before = self.marks.len();
        while let Some(mark) = self.marks.pop_front_if(|it| reached.covers(it.position)) {
            self.released = mark.end;
        }
        self.marks.len() < before
    }

    /// Resets the offsets after the whole output buffer has been sent.
    pub(crate) const fn restart(&mut self) {
        self.released = 0;
    }

    /// Returns `true` if the session is closing and the driver has not been notified yet.
    pub(crate) const fn defers_close(&self) -> bool {
        self.defers_close
    }
}

impl Clients {
    /// Enables or disables the barrier. Output that is already held keeps waiting.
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

    /// Makes the data plane report its progress when it next reconciles the clients.
    #[inline]
    pub(crate) const fn recheck_barrier(&mut self) {
        self.changed |= self.barrier.active;
    }

    /// Releases the output whose position has been reached, and marks all submitted output.
    pub(crate) fn advance_barrier(&mut self, progress: Progress, outbox: &mut Outbox) {
        if core::mem::replace(&mut self.barrier.reached, progress.reached) != progress.reached {
            let mut holding = core::mem::take(&mut self.barrier.holding);
            holding.retain(|client| self.release_output(*client, outbox));
            self.barrier.holding = holding;
        }
        let barrier = &mut self.barrier;
        for client in barrier.submitted.drain(..) {
            if let Some(session) = self.sessions.get_mut(client)
                && !session.flags.contains(Flags::CUT_OFF)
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

    /// Releases a client's durable output. Returns `true` if some output is still withheld.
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

    /// Asks the driver to close the clients that have received their last reply. For a client with
    /// held output, the request is deferred until that output is released.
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
