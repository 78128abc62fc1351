//! The reply barrier: withholds a client's output until the writes that it may reveal are durable.
//!
//! Output can wait for two things: with `appendfsync always` for a [`Position`] in the AOF, and with
//! synchronous replication for the commit of a replication offset (`commit.rs`). New output is first
//! *submitted* to the barrier. It then gets a [`Mark`] with what it must wait for, and is *released*
//! when that has happened.
//!
//! [`Clients::output`] is the only way for output to leave a session. While the barrier is active
//! it returns released bytes only, so code that fails to submit its output cannot leak it.

mod commit;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use shoal_slots::{Instant, ReplOffset};

use crate::data_plane::base::{ClientId, DataEvent, Followup, Outbox};
use crate::data_plane::clients::{Clients, Flags, Session};
use commit::Commits;

/// The maximum number of ranges ([`Mark`]s) into which a client's withheld output is divided. At
/// this limit, new output joins the last range.
const MARKS_MAX: usize = 8;

/// A position in the sequence of all writes, used to measure how much of the AOF is durable.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Position(pub(crate) u64);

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

/// A point in both the AOF and the replication stream.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
struct Point {
    position: Position,
    offset: ReplOffset,
}

impl Point {
    fn covers(self, other: Self) -> bool {
        self.position >= other.position && self.offset >= other.offset
    }
}

/// The node-wide state of the reply barrier.
#[derive(Debug, Default)]
pub(crate) struct Barrier {
    /// Whether `appendfsync` is `always`.
    waits_for_aof: bool,
    /// Present while synchronous replication is on.
    commits: Option<Commits>,
    /// Whether replies are withheld. Once there is nothing to wait for, this stays `true` until all
    /// withheld output has been released.
    active: bool,
    /// The point up to which writes are durable and committed.
    reached: Point,
    /// The latest AOF position that any output has had to wait for.
    awaited: Position,
    /// Clients whose latest output has no [`Mark`] yet.
    submitted: Vec<ClientId>,
    /// Submitted clients whose output may reveal the writes of a suspended script or transaction.
    parked: Vec<ClientId>,
    /// Clients with withheld output.
    holding: Vec<ClientId>,
}

impl Barrier {
    /// Returns `true` if client output is withheld.
    ///
    /// While this is `true`, only released output may move from a session's own buffer to
    /// `SharedOutput`, because the withheld ranges are offsets into the session's buffer.
    #[inline]
    pub(crate) const fn is_active(&self) -> bool {
        self.active
    }

    /// Returns the number of clients with withheld output.
    pub(crate) const fn holding(&self) -> usize {
        self.holding.len()
    }

    /// Returns the length of the part of `session.output` that may be sent.
    #[inline]
    pub(crate) fn released(&self, session: &Session) -> usize {
        let len = session.output.len().min(session.shared.next_insert());
        if !self.active || session.flags.intersects(Flags::FORWARDS) {
            return len;
        }
        let released = session.held.as_ref().map_or(0, |held| held.released);
        released.min(len)
    }

    /// Panics if the barrier has lost track of a session, whose output would then wait forever.
    pub(crate) fn check_invariants(&self, session: &Session) {
        let is_open = !session.flags.contains(Flags::DISCARD_OUTPUT);
        let Some(held) = session.held.as_ref().filter(|_| is_open) else {
            return;
        };
        assert!(held.marks.len() <= MARKS_MAX);
        if held.marks.is_empty() {
            assert!(!session.flags.contains(Flags::THROTTLED));
        } else {
            assert!(self.active && self.holding.contains(&session.id));
            assert!(held.released <= held.marked() && held.marked() <= session.output.len());
        }
        let is_listed = |list: &[ClientId]| list.contains(&session.id);
        assert!(!held.submitted || is_listed(&self.submitted) || is_listed(&self.parked));
    }
}

/// A range of withheld output: the bytes of the output buffer up to offset `end` may be sent once
/// the barrier has reached `point`.
#[derive(Clone, Copy, Debug)]
struct Mark {
    end: usize,
    point: Point,
    since: Instant,
}

/// Records which parts of one client's output buffer are withheld.
#[derive(Debug, Default)]
pub(crate) struct HeldOutput {
    /// The offset in the output buffer up to which bytes may be sent.
    released: usize,
    marks: VecDeque<Mark>,
    /// The offset up to which the output after the last mark is independent of the data, and so
    /// needs no commit.
    exempt: usize,
    /// The offset up to which the exempt output reveals only synced writes, and so needs no fsync.
    durable: usize,
    /// Whether the unmarked output has a deferred push message, which no exemption may cover.
    has_deferred_push: bool,
    /// Whether the unmarked output needs a commit even though the client has since opted out.
    has_waited: bool,
    /// Whether the output buffer is exempt from `maxmemory`, because it was withheld.
    is_listed_as_delayed: bool,
    /// Whether the client is in [`Barrier::submitted`].
    submitted: bool,
    /// Whether the client is closing, and [`DataEvent::Close`] must be emitted once all its
    /// withheld output is released.
    defers_close: bool,
}

impl HeldOutput {
    /// Returns the offset up to which the output is released or has a mark.
    fn marked(&self) -> usize {
        self.marks.back().map_or(self.released, |last| last.end)
    }

    /// Withholds the output up to `mark.end`, unless `reached` covers it and no earlier output is
    /// waiting. `in_flight` is [`Progress::in_flight`].
    fn mark(&mut self, mark: Mark, reached: Point, in_flight: Position) {
        let (Mark { end, point, .. }, is_full) = (mark, self.marks.len() == MARKS_MAX);
        match self.marks.back_mut() {
            None if end <= self.released || reached.covers(point) => self.released = end,
            Some(last) if end <= last.end || last.point.covers(point) => last.end = end,
            // Extend the last withheld range if it needs the same future fsync as the new output,
            // or if no more ranges are allowed. Extending a range that the running fsync covers
            // would delay its replies until the next fsync.
            Some(last) if is_full || last.point.position > in_flight => {
                last.end = end;
                last.point.position = last.point.position.max(point.position);
                last.point.offset = last.point.offset.max(point.offset);
            }
            _ => self.marks.push_back(mark),
        }
    }

    /// Lets the durable part of the `len` bytes of output wait only for the output before it.
    fn pass_durable(&mut self, len: usize) {
        let end = core::mem::take(&mut self.durable).min(len);
        let marked = self
            .marks
            .back_mut()
            .map_or(&mut self.released, |it| &mut it.end);
        *marked = end.max(*marked);
    }

    /// Allows sending the output that waited for `reached` or less. Returns `true` if there was any.
    fn release(&mut self, reached: Point) -> bool {
        let before = self.marks.len();
        while let Some(mark) = self.marks.pop_front_if(|it| reached.covers(it.point)) {
            self.released = mark.end;
        }
        self.marks.len() < before
    }

    /// Resets the offsets to zero. Called when the whole output buffer has been sent.
    pub(crate) const fn restart(&mut self) {
        (self.released, self.exempt, self.durable) = (0, 0, 0);
    }

    /// Adjusts the offsets after `len` sent bytes were removed from the front of the buffer.
    pub(crate) fn shift(&mut self, len: usize) {
        let ends = self.marks.iter_mut().map(|mark| &mut mark.end);
        for offset in ends.chain([&mut self.released, &mut self.exempt, &mut self.durable]) {
            *offset = offset.saturating_sub(len);
        }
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
        self.barrier.waits_for_aof = enabled;
        if enabled {
            self.activate_barrier();
        }
    }

    #[inline]
    pub(crate) const fn is_barrier_active(&self) -> bool {
        self.barrier.active
    }

    fn activate_barrier(&mut self) {
        if !core::mem::replace(&mut self.barrier.active, true) {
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
            && !session.flags.intersects(Flags::FORWARDS)
        {
            let held = session.held.get_or_insert_default();
            if !core::mem::replace(&mut held.submitted, true) {
                self.barrier.submitted.push(client);
            }
            self.recheck_barrier();
        }
    }

    /// Releases the output of a session that has revealed nothing of this node's data yet.
    pub(crate) fn pass_output(&mut self, client: ClientId) {
        if let Some(session) = self
            .sessions
            .get_mut(client)
            .filter(|_| self.barrier.active)
        {
            session.held.get_or_insert_default().released = session.output.len();
        }
    }

    /// Returns whether any of a client's output has yet to pass the barrier.
    pub(crate) fn withholds_output(&self, client: ClientId) -> bool {
        let held = self.get(client).and_then(|session| session.held.as_ref());
        held.is_some_and(|held| held.submitted || !held.marks.is_empty())
    }

    /// Leaves the submitted output without a mark until [`Self::unpark_submitted`], because the writes
    /// that it may reveal have no position in the AOF yet.
    pub(crate) fn park_submitted(&mut self) {
        self.barrier.parked.append(&mut self.barrier.submitted);
    }

    pub(crate) fn unpark_submitted(&mut self, outbox: &mut Outbox) {
        for client in core::mem::take(&mut self.barrier.parked) {
            self.barrier.submitted.push(client);
            self.notify_driver(client, outbox);
        }
        self.recheck_barrier();
    }

    /// Returns whether `reconcile_clients` advances the barrier. With synchronous replication, that
    /// happens once at the end of each call instead, so that all output shares one marker.
    #[inline]
    pub(crate) const fn reconciles_barrier(&self) -> bool {
        self.barrier.active && self.barrier.commits.is_none()
    }

    /// Makes the next `reconcile_clients` call check how far the AOF is synced, and release the
    /// replies that no longer have to wait for it.
    #[inline]
    pub(crate) const fn recheck_barrier(&mut self) {
        self.changed |= self.reconciles_barrier();
    }

    /// Releases the withheld output whose writes are now durable. Then records the AOF position
    /// that output produced since the last call must wait for.
    pub(crate) fn advance_barrier(&mut self, progress: Progress, outbox: &mut Outbox) {
        self.release_output(progress, ReplOffset(u64::MAX), outbox);
        self.mark_output(progress, Some(ReplOffset(0)), outbox);
        let barrier = &mut self.barrier;
        barrier.active =
            barrier.waits_for_aof || !barrier.holding.is_empty() || !barrier.parked.is_empty();
    }

    /// Releases the output that has waited for `progress` and for the commit of `committed` or less.
    pub(crate) fn release_output(
        &mut self,
        progress: Progress,
        committed: ReplOffset,
        outbox: &mut Outbox,
    ) {
        let reached = Point {
            position: progress.reached,
            offset: committed,
        };
        let before = core::mem::replace(&mut self.barrier.reached, reached);
        let has_synced =
            before.position != reached.position && before.position < self.barrier.awaited;
        if has_synced || before.offset != reached.offset {
            let mut holding = core::mem::take(&mut self.barrier.holding);
            holding.retain(|client| self.release_output_of(*client, outbox));
            self.barrier.holding = holding;
        }
    }

    /// Records what the submitted output must wait for. Returns whether any of it waits for the commit
    /// of `offset`. If `offset` is not known yet, such output stays submitted.
    pub(crate) fn mark_output(
        &mut self,
        progress: Progress,
        offset: Option<ReplOffset>,
        outbox: &mut Outbox,
    ) -> bool {
        let mut submitted = core::mem::take(&mut self.barrier.submitted);
        self.barrier.awaited = self.barrier.awaited.max(progress.required);
        let mut needs_commit = false;
        submitted.retain(|client| {
            let (barrier, session) = (&mut self.barrier, self.sessions.get_mut(*client));
            let Some(session) = session.filter(|it| !it.flags.contains(Flags::DISCARD_OUTPUT))
            else {
                return false;
            };
            let waits = barrier.has_unmarked_data(session);
            let Some(held) = &mut session.held else {
                return false;
            };
            let Some(offset) = (if waits { offset } else { Some(ReplOffset(0)) }) else {
                return true;
            };
            let (was_holding, released) = (!held.marks.is_empty(), held.released);
            let mark = |end, offset| Mark {
                end,
                point: Point {
                    position: progress.required,
                    offset,
                },
                since: outbox.now.instant,
            };
            held.pass_durable(session.output.len());
            if waits && held.exempt > held.marked() {
                held.mark(
                    mark(held.exempt, ReplOffset(0)),
                    barrier.reached,
                    progress.in_flight,
                );
            }
            held.mark(
                mark(session.output.len(), offset),
                barrier.reached,
                progress.in_flight,
            );
            (held.submitted, held.has_waited, held.exempt) = (false, false, 0);
            held.has_deferred_push = false;
            // The driver writes after the call, but a guest may already have been served in it.
            if held.released > released && session.flags.contains(Flags::GUEST) {
                outbox.push(DataEvent::Output(*client));
            }
            if held.marks.is_empty() {
                if core::mem::take(&mut held.defers_close) {
                    outbox.push(DataEvent::Close(*client));
                }
                return false;
            }
            if !was_holding {
                barrier.holding.push(*client);
            }
            if waits && session.output.len() - held.released > outbox.sizes.held_output {
                session.flags.insert(Flags::THROTTLED);
            }
            needs_commit |= waits;
            false
        });
        self.barrier.submitted = submitted;
        needs_commit
    }

    /// Releases the part of a client's output that no longer has to wait. Returns `true` if some
    /// output is still withheld.
    fn release_output_of(&mut self, client: ClientId, outbox: &mut Outbox) -> bool {
        let Some(session) = self.sessions.get_mut(client) else {
            return false;
        };
        let Some(held) = &mut session.held else {
            return false;
        };
        let released = held.release(self.barrier.reached);
        let holds = !held.marks.is_empty();
        if !holds && session.flags.contains(Flags::THROTTLED) {
            session.flags.remove(Flags::THROTTLED);
            outbox.then(Followup::ReleaseHeld);
        }
        if !holds && !held.submitted && core::mem::take(&mut held.defers_close) {
            outbox.push(DataEvent::Close(client));
        } else if released {
            self.notify_driver(client, outbox);
        }
        holds
    }

    /// Asks the driver to close the clients whose last reply has been produced. If a client's
    /// output is withheld, the request is deferred until that output is released.
    pub(crate) fn finish_closing(&mut self, outbox: &mut Outbox) {
        while let Some(client) = self.closing.pop_front() {
            let Some(session) = self.sessions.get_mut(client) else {
                continue;
            };
            match &mut session.held {
                Some(held) if held.submitted || !held.marks.is_empty() => held.defers_close = true,
                _ => outbox.push(DataEvent::Close(client)),
            }
        }
    }
}
