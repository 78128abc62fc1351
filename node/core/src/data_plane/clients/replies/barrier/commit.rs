//! Decides which output waits for the sync set, and discards output whose commit has failed.
//!
//! All output to a *waiting* client counts as dependent on the data unless it is explicitly exempted,
//! so a new kind of output is safe by default.

use shoal_slots::{Instant, ReplOffset, SyncMode};

use super::{Barrier, HeldOutput, Mark, Progress};
use crate::data_plane::base::{ClientId, Outbox};
use crate::data_plane::clients::{Clients, Flags, Session};

/// Connections that never wait, because the commit itself or the node's monitoring depends on them.
const NEVER_WAIT: Flags = Flags::REPLICA
    .union(Flags::SLOT_IMPORT)
    .union(Flags::SENTINEL)
    .union(Flags::FORWARDS)
    .union(Flags::INTERNAL);

#[derive(Debug, Default)]
pub(super) struct Commits {
    /// Whether a client waits unless it has opted out.
    waits_by_default: bool,
    /// Whether push messages are currently independent of this node's data.
    exempts_pushes: bool,
    /// The clients whose output buffer has not been empty since it was withheld.
    delayed: Vec<ClientId>,
    /// The memory of those buffers in bytes.
    delayed_memory: u64,
}

impl Barrier {
    /// Returns whether output to a client with these flags waits for the sync set.
    pub(crate) fn waits_for_commit(&self, flags: Flags) -> bool {
        self.commits.as_ref().is_some_and(|commits| {
            let by_default = commits.waits_by_default && !flags.contains(Flags::SYNC_OFF);
            (by_default || flags.contains(Flags::SYNC_ON)) && !flags.intersects(NEVER_WAIT)
        })
    }

    /// Returns whether the replication offset `offset` is committed, or needs no commit.
    pub(crate) fn is_committed(&self, offset: ReplOffset) -> bool {
        self.commits.is_none() || offset <= self.reached.offset
    }

    /// Returns whether the session has output without a mark that must wait for a commit.
    pub(super) fn has_unmarked_data(&self, session: &Session) -> bool {
        self.commits.is_some()
            && session.held.as_ref().is_some_and(|held| {
                (held.has_waited || self.waits_for_commit(session.flags))
                    && session.output.len() > held.marked().max(held.exempt)
            })
    }

    fn first_uncommitted<'a>(&self, held: &'a HeldOutput) -> Option<&'a Mark> {
        held.marks
            .iter()
            .find(|mark| mark.point.offset > self.reached.offset)
    }
}

impl Clients {
    /// Applies `sync-replication`. Turning it off releases the output that waits for a commit.
    pub(crate) fn set_sync_mode(&mut self, mode: SyncMode) {
        if !mode.is_on() {
            self.barrier.commits = None;
            return self.recheck_barrier();
        }
        if self.barrier.commits.is_none() {
            self.barrier.reached.offset = ReplOffset(0);
        }
        self.barrier
            .commits
            .get_or_insert_default()
            .waits_by_default = mode == SyncMode::Yes;
        self.activate_barrier();
    }

    /// Returns whether a client's output waits for the sync set.
    pub(crate) fn waits_for_commit(&self, client: ClientId) -> bool {
        self.barrier.waits_for_commit(self.flags_of(client))
    }

    /// Returns whether the replication offset `offset` is committed, or needs no commit.
    pub(crate) fn is_committed(&self, offset: ReplOffset) -> bool {
        self.barrier.is_committed(offset)
    }

    /// Handles `CLIENT SYNC-REPLICATION`, or restores the default for `None`.
    pub(crate) fn set_waits_for_commit(&mut self, client: ClientId, waits: Option<bool>) {
        let has_waited = self.waits_for_commit(client);
        if let Some(session) = self.sessions.get_mut(client) {
            session.flags.set(Flags::SYNC_ON, waits == Some(true));
            session.flags.set(Flags::SYNC_OFF, waits == Some(false));
            if has_waited {
                session.held.get_or_insert_default().has_waited = true;
            }
        }
    }

    /// Records that the client's output from offset `start` on is independent of the data. It still
    /// waits for any earlier output.
    pub(crate) fn exempt_output(&mut self, client: ClientId, start: usize) {
        if self.barrier.active
            && let Some(session) = self.sessions.get_mut(client)
            // A suppressed reply is about to be removed, and later output will take its place.
            && !session.flags.suppresses_reply()
        {
            let held = session.held.get_or_insert_default();
            if start <= held.marked().max(held.exempt) && !held.has_deferred_push {
                held.exempt = session.output.len();
            }
        }
    }

    /// Like [`Self::exempt_output`], for output that needs no fsync either.
    pub(crate) fn exempt_durable_output(&mut self, client: ClientId, start: usize) {
        self.exempt_output(client, start);
        let session = self.sessions.get_mut(client);
        // Any reply also acknowledges the client's earlier writes whose replies were suppressed.
        let session = session.filter(|it| it.write_position <= self.barrier.reached.position.0);
        if let Some(held) = session.and_then(|it| it.held.as_mut())
            && start <= held.marked().max(held.durable)
        {
            held.durable = held.exempt;
        }
    }

    /// Keeps the exemption of a reply from covering the submitted push messages that its command
    /// has caused, such as the notification of an eviction.
    pub(in crate::data_plane::clients) fn note_deferred_push(&mut self, client: ClientId) {
        let session = self.sessions.get_mut(client);
        if let Some(held) = session.and_then(|it| it.held.as_mut()) {
            held.has_deferred_push = true;
        }
    }

    /// Releases the submitted output that needs no commit, after inline execution. The data thread
    /// assigns a commit to the rest, and sends it.
    pub(crate) fn release_independent(&mut self, progress: Progress, outbox: &mut Outbox) {
        self.mark_output(progress, None, outbox);
        for index in 0..self.barrier.submitted.len() {
            self.notify_driver(self.barrier.submitted[index], outbox);
        }
    }

    /// Returns whether any output has yet to be assigned the commit that it waits for.
    pub(crate) const fn awaits_commit_offset(&self) -> bool {
        self.barrier.commits.is_some() && !self.barrier.submitted.is_empty()
    }

    /// Sets whether the push messages that follow are independent of the data.
    pub(crate) const fn set_pushes_exempt(&mut self, exempt: bool) {
        if let Some(commits) = &mut self.barrier.commits {
            commits.exempts_pushes = exempt;
        }
    }

    /// Applies [`Self::set_pushes_exempt`] to the push message at offset `start`.
    #[inline]
    pub(in crate::data_plane::clients) fn classify_push(&mut self, client: ClientId, start: usize) {
        if self
            .barrier
            .commits
            .as_ref()
            .is_some_and(|it| it.exempts_pushes)
        {
            self.exempt_output(client, start);
        }
    }

    /// Updates [`Self::delayed_memory`].
    pub(crate) fn measure_delayed_output(&mut self) {
        let Some(commits) = &mut self.barrier.commits else {
            return;
        };
        for client in &self.barrier.holding {
            let held = self
                .sessions
                .get_mut(*client)
                .and_then(|it| it.held.as_mut());
            if held.is_some_and(|held| !core::mem::replace(&mut held.is_listed_as_delayed, true)) {
                commits.delayed.push(*client);
            }
        }
        commits.delayed_memory = 0;
        commits.delayed.retain(|client| {
            let Some(session) = self.sessions.get_mut(*client) else {
                return false;
            };
            commits.delayed_memory += (session.output.capacity() + session.shared.len()) as u64;
            session.held.as_mut().is_some_and(|held| {
                held.is_listed_as_delayed = !session.output.is_empty();
                held.is_listed_as_delayed
            })
        });
    }

    /// Returns the memory of the output that has piled up behind a commit, in bytes. It includes
    /// released output until the client has read it.
    pub(crate) fn delayed_memory(&self) -> u64 {
        let commits = self.barrier.commits.as_ref();
        commits.map_or(0, |commits| commits.delayed_memory.min(self.memory.held()))
    }

    /// Returns the clients whose output waits for a commit, and the times since which they wait.
    pub(crate) fn uncommitted(&self) -> impl Iterator<Item = (ClientId, Instant)> {
        self.barrier.holding.iter().filter_map(|client| {
            let held = self.get(*client)?.held.as_ref()?;
            Some((*client, self.barrier.first_uncommitted(held)?.since))
        })
    }

    /// Closes the clients whose output has waited too long for a commit, and returns their number. An
    /// error reply would wrongly imply that the command had no effect.
    pub(crate) fn close_overdue(
        &mut self,
        is_overdue: impl Fn(Instant) -> bool,
        outbox: &mut Outbox,
    ) -> u64 {
        let overdue = self.uncommitted().filter(|(_, since)| is_overdue(*since));
        self.close_all(overdue.map(|(client, _)| client).collect(), outbox)
    }

    /// Closes all clients whose output depends on uncommitted data, because the offsets that they
    /// wait for have lost their meaning. Returns their number.
    pub(crate) fn close_uncommitted(&mut self, outbox: &mut Outbox) -> u64 {
        let is_affected = |session: &&Session| {
            let held = session.held.as_ref();
            held.is_some_and(|held| self.barrier.first_uncommitted(held).is_some())
                || self.barrier.has_unmarked_data(session)
        };
        let affected = self.iter().filter(is_affected).map(|it| it.id).collect();
        self.close_all(affected, outbox)
    }

    /// Prepares the clients of a primary that has stopped leading, and may lose its uncommitted data.
    pub(crate) fn forget_uncommitted_writes(&mut self, outbox: &mut Outbox) {
        for client in self.ids() {
            let Some(session) = self.sessions.get_mut(client) else {
                continue;
            };
            // `WAIT` must not mistake a later commit of the same offset for the client's write.
            if !self.barrier.is_committed(session.write_offset) {
                session.write_offset = ReplOffset(u64::MAX);
            }
            // The client would miss the invalidations that the next primary's writes cause, unless
            // it moves there.
            if session.flags & (Flags::TRACKING | Flags::ONE_SERVER) == Flags::TRACKING {
                self.close_now(client, outbox);
            }
        }
    }

    fn close_all(&mut self, clients: Vec<ClientId>, outbox: &mut Outbox) -> u64 {
        for client in &clients {
            self.close_now(*client, outbox);
        }
        let sessions = &self.sessions;
        let is_holding =
            |client: &ClientId| sessions.get(*client).is_some_and(|it| it.held.is_some());
        self.barrier.holding.retain(is_holding);
        clients.len() as u64
    }
}
