//! Inline execution, in which an I/O thread runs simple commands itself instead of waking the data
//! thread.

use shoal_slots::Now;

#[cfg(doc)]
use crate::DataEvent;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, ClientInput, SlowPath};
use crate::data_plane::execution::{Inline, PreparedInputs, process_inputs};
use crate::data_plane::services::reconcile_clients;
use crate::data_plane::workflows::{
    PendingWork, begin_call, catch_up, find_pending_work, next_timer,
};

impl DataPlane {
    /// Returns `true` if an I/O thread may execute commands itself now, by calling
    /// [`Self::handle_inputs_inline`].
    #[must_use]
    pub fn can_execute_inline(&self) -> bool {
        find_pending_work(self) < PendingWork::Propagate
            && !self.slow_path.intersects(SlowPath::READS)
            && !self.persistence.aof.holds_output()
            // Only the data thread delivers a pause. An I/O thread would read on meanwhile.
            && self.clients.held_input().is_empty()
    }

    /// Executes client input directly on an I/O thread, which is faster than waking the data
    /// thread.
    ///
    /// Only keyspace commands that need no special checks run here. Execution stops at the first
    /// command of any other kind. That command and all later input, from any client, are left to
    /// the data thread.
    ///
    /// Afterward, the caller may send the replies if [`Self::may_reply_inline`] returns `true`. If
    /// not, the caller must call [`Self::announce_output`].
    ///
    /// Returns `true` if the data thread must call [`Self::catch_up`] and then drain the `poll_*`
    /// methods.
    pub fn handle_inputs_inline(
        &mut self,
        now: Now,
        buffer: &[u8],
        inputs: &[ClientInput],
    ) -> bool {
        let dirty = self.persistence.dirty;
        // Do not use `run_call` here. It would perform deferred work, which only the data thread
        // may do.
        begin_call(self, now);
        self.telemetry.begin_iteration();
        self.executor.inline = Inline::Running;
        process_inputs(self, buffer, inputs);
        self.executor.inline = Inline::Off;
        reconcile_clients(self);
        if self.replication.sync.is_some() {
            let progress = self.persistence.progress();
            self.clients.release_independent(progress, &mut self.outbox);
        }
        self.telemetry.end_iteration(now.instant);
        self.schedule.deferred = find_pending_work(self);
        // Commands on keys can advance a timer, such as that of eviction, only by changing data or
        // by using up a turn.
        let may_be_earlier =
            self.persistence.dirty != dirty || self.executor.turns.due(now.instant).is_some();
        let is_earlier = |next| {
            self.schedule
                .polled_timeout
                .get()
                .is_none_or(|polled| next < polled)
        };
        self.needs_catch_up()
            || self.outbox.has_queued()
            || may_be_earlier && next_timer(self).is_some_and(is_earlier)
    }

    /// Returns `true` if an I/O thread may send replies to clients now.
    ///
    /// Returns `false` while a write command has yet to reach the AOF or a replica's socket. Any
    /// reply sent in that time could acknowledge or reveal the write too early.
    #[must_use]
    pub fn may_reply_inline(&self) -> bool {
        self.schedule.deferred < PendingWork::Propagate
            && self.replication.primary.writable().next().is_none()
    }

    /// Returns `true` if an I/O thread has left work for the data thread. The data thread must then
    /// call [`Self::catch_up`] and drain the `poll_*` methods before it takes any client's output.
    #[must_use]
    pub fn needs_catch_up(&self) -> bool {
        self.schedule.deferred != PendingWork::None
    }

    /// Hands the sending of a client's replies over to the data thread, by queuing a
    /// [`DataEvent::Output`]. An I/O thread calls this when it may not send the replies itself.
    /// Returns `false` if the client has no output.
    pub fn announce_output(&mut self, client: ClientId) -> bool {
        let is_left = !self.output(client).is_empty();
        if is_left {
            self.clients.announce(client, &mut self.outbox);
            reconcile_clients(self);
        }
        is_left
    }

    /// Performs the work that an I/O thread deferred in [`Self::handle_inputs_inline`], such as
    /// running the remaining commands and writing the AOF.
    ///
    /// If the data thread handles another input first, that call performs the deferred work.
    pub fn catch_up(&mut self, now: Now) {
        catch_up(self, now);
    }

    /// Finds the memory that the next round of [`PreparedInputs::prefetch`] loads: the hash tables
    /// of the prepared keys, then their cells, and then their entries.
    pub fn find_addresses(&self, prepared: &mut PreparedInputs) {
        prepared.find_addresses(&self.keyspace, &self.clients);
    }

    /// Calls `execute`, during which [`Self::handle_inputs`] and [`Self::handle_inputs_inline`] use
    /// `prepared` instead of parsing the same bytes again.
    ///
    /// `buffer` must be the unchanged buffer of the last [`PreparedInputs::prepare`]. Otherwise the
    /// commands that run are unspecified.
    pub fn with_prepared<R>(
        &mut self,
        buffer: &[u8],
        prepared: &mut PreparedInputs,
        execute: impl FnOnce(&mut Self) -> R,
    ) -> R {
        prepared.swap(buffer, &mut self.executor);
        let result = execute(self);
        prepared.swap(buffer, &mut self.executor);
        prepared.note_rules(&self.env, &self.keyspace);
        result
    }
}
