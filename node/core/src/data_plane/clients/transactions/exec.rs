//! `EXEC`: executes the queued commands in order.
//!
//! A transaction runs atomically. Its writes reach the replicas and the AOF as one block, called a
//! *unit*.
//!
//! A queued command may be unable to complete at once. There are two cases:
//!
//! - A long script, or a command that only waits for a reply (such as `CLUSTER INFO`), *suspends* the
//!   transaction. The gate stays closed meanwhile, so the transaction is still atomic.
//! - A command that needs the gate to be open (such as `CLUSTER RESET` or `MIGRATE`) *splits* the
//!   transaction. Other clients run meanwhile, so each later command is checked again.

use shoal_acl::Context;
use shoal_keyspace::command::{Attributes, Handler, attributes};
use shoal_slots::ReplOffset;

use super::{Queued, Transaction};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, ClientId, Flow};
use crate::data_plane::clients::acl::Permissions;
use crate::data_plane::clients::monitor::CommandSource;
use crate::data_plane::clients::{Blocked, Flags, Notifier};
use crate::data_plane::execution::KnownKeys;
use crate::data_plane::execution::recorder::Recorder;
use crate::data_plane::execution::routing::Router;
use crate::data_plane::persistence::snapshots::CowLimiter;
use crate::data_plane::replication::{Propagator, note_offset};

/// A transaction after `EXEC`, or the part of one since it was last split.
#[derive(Debug)]
pub(crate) struct RunningTransaction {
    transaction: Box<Transaction>,
    /// The replication offset before the first command.
    offset: ReplOffset,
    /// The time that all commands see, so that no key expires between two of them.
    unix_micros: u64,
    began_as_primary: bool,
    is_split: bool,
}

impl RunningTransaction {
    fn new(plane: &DataPlane, transaction: Box<Transaction>, is_split: bool) -> Self {
        Self {
            transaction,
            offset: plane.primary.offset(),
            unix_micros: plane.outbox.now.unix_micros,
            began_as_primary: !plane.is_replica(),
            is_split,
        }
    }
}

/// Handles `EXEC`.
pub(crate) fn exec(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let client = call.client;
    let Some(session) = plane.clients.get_mut(client) else {
        return Flow::Stop;
    };
    if !session.flags.contains(Flags::MULTI) {
        return plane.clients.error(client, "ERR EXEC without MULTI");
    }
    let Some(mut transaction) = session.transaction.take() else {
        return Flow::Stop;
    };
    let expired = transaction.watches_expired_key(&plane.keyspace, call.now.unix());
    plane
        .watched_keys
        .forget(client, &mut transaction, &mut plane.keyspace);
    if transaction.failed {
        plane.clients.end_transaction(client);
        let text = "EXECABORT Transaction discarded because of previous errors.";
        return plane.clients.error(client, text);
    }
    if transaction.touched || expired {
        plane.clients.end_transaction(client);
        plane.clients.reply(client).null_array();
        return Flow::Next;
    }
    plane.clients.reply(client).array(transaction.queue.len());
    plane.execute_queued(client, RunningTransaction::new(plane, transaction, false))
}

impl DataPlane {
    /// Executes the remaining commands of a transaction, until one of them has to wait.
    fn execute_queued(&mut self, client: ClientId, mut running: RunningTransaction) -> Flow {
        self.stream.begin_unit();
        let asking = running.transaction.asking;
        while let Some(queued) = running.transaction.queue.pop_front() {
            let spec = queued.request.spec;
            let may_run = match running.is_split {
                true => self.recheck_queued(client, &queued.request, asking),
                false => Ok(true),
            };
            match may_run {
                Ok(true) => self.execute_one(client, &queued, asking),
                Ok(false) => {
                    running.transaction.queue.push_front(queued);
                    self.clients.block(client, Blocked::Paused);
                    self.pause.hold(client);
                }
                Err(text) => {
                    self.clients.errors.count(text.as_bytes());
                    self.clients.error(client, &text);
                }
            }
            // A closed client is no longer blocked, but its script goes on.
            let script = self.scripts.is_running().then_some(Blocked::Script);
            let Some(blocked) = script.or_else(|| self.clients.get(client)?.blocked) else {
                continue;
            };
            self.clients.set_flag(client, Flags::EXECUTING, true);
            // The commands that change the cluster are those that a script may not call.
            let changes_cluster = attributes(spec).contains(Attributes::DENY_SCRIPT);
            match blocked {
                Blocked::Script => self.gate.keep(running),
                Blocked::Admin(ticket) | Blocked::Driver(ticket) if !changes_cluster => {
                    self.suspend_operation(client, Some(ticket));
                    self.gate.keep(running);
                }
                _ => {
                    self.end_writes(client, &running);
                    if let Some(session) = self.clients.get_mut(client) {
                        session.transaction = Some(running.transaction);
                    }
                }
            }
            return Flow::Stop;
        }
        self.end_writes(client, &running);
        self.clients.end_transaction(client);
        if self.clients.flags_of(client).contains(Flags::CLOSING) {
            Flow::Stop
        } else {
            Flow::Next
        }
    }

    fn end_writes(&mut self, client: ClientId, running: &RunningTransaction) {
        // A replica produces no stream, so these writes never get an offset.
        if running.began_as_primary && self.is_replica() && self.stream.has_buffered_writes() {
            self.mark_diverged("a transaction has both written and made this node a replica");
        }
        self.end_unit_of(client, running.offset);
    }

    /// Propagates the buffered writes of a transaction or script to the replicas and the AOF as one
    /// atomic block.
    ///
    /// `offset` is the replication offset before the writes. If the offset has grown since then,
    /// the client's next `WAIT` waits for the new offset.
    pub(crate) fn end_unit_of(&mut self, client: ClientId, offset: ReplOffset) {
        if self.gate.holds_demotion() && self.stream.has_buffered_writes() {
            // The new primary lacks these writes, so they must not be acknowledged. They put this
            // node's offset beyond the shared history, which forces a full resync.
            self.clients.close_now(client, &mut self.outbox);
        }
        Propagator::of(self).end_unit();
        if self.primary.offset() > offset {
            note_offset(&mut self.clients, client, &self.primary, &self.aof);
        }
    }

    fn execute_one(&mut self, client: ClientId, queued: &Queued, asking: bool) {
        self.reconcile_clients();
        let request = &queued.request;
        let Some(session) = self.clients.get(client) else {
            return;
        };
        let (start, db) = (session.output.len(), session.db);
        let (spec, args) = (request.spec, request.args());
        let denied = Permissions::of(self).denied(client, db, spec, args, Context::Multi);
        if let Some((_, denied)) = denied {
            self.clients.error(client, denied.reply_in_transaction());
            return self.clients.count_error_at(client, start);
        }
        // Check again for a redirection if this command runs in another database than `EXEC`
        // assumed when it checked the keys. That happens if changed ACL rules denied a queued
        // `SELECT`.
        if db != queued.db
            && let Some(text) = Router::of(self).reroute(client, request, asking)
        {
            self.clients.error(client, &text);
            return self.clients.count_error_at(client, start);
        }
        self.stats.commands += 1;
        self.scripts.clear_current_sha();
        CowLimiter::of(self).enforce_hard_limit();
        self.feed_monitors(CommandSource::Client(client), false, spec, args);
        match spec.handler {
            Handler::Keyspace(run) => {
                let keys = KnownKeys::default();
                self.run_on_keyspace(client, spec, run, request.request(), keys);
                Notifier::of(self).track_reads(client, None, spec, args);
            }
            _ => {
                self.run_server_command(client, spec, args);
            }
        }
        self.feed_monitors(CommandSource::Client(client), true, spec, args);
        self.clients.count_error_at(client, start);
        let output = self.clients.get(client).map_or(0, |it| it.output.len());
        Recorder::of(self).record_reply_len(client, args, output.saturating_sub(start));
        self.clients
            .limit_output_in_transaction(client, start, &mut self.outbox);
    }

    /// Continues a transaction after the command that split it has completed.
    pub(crate) fn resume_split_transaction(&mut self, client: ClientId) {
        if self.gate.is_closed() {
            self.clients.block(client, Blocked::Paused);
            return self.pause.hold(client);
        }
        let session = self.clients.get_mut(client);
        if let Some(transaction) = session.and_then(|it| it.transaction.take()) {
            self.resume_transaction(client, RunningTransaction::new(self, transaction, true));
            self.serve_ready();
        }
    }

    /// Executes the remaining commands of a transaction that has waited.
    pub(crate) fn resume_transaction(&mut self, client: ClientId, running: RunningTransaction) {
        self.clients.set_flag(client, Flags::EXECUTING, false);
        let start = self.clients.get(client).map_or(0, |it| it.output.len());
        let now = core::mem::replace(&mut self.outbox.now.unix_micros, running.unix_micros);
        self.execute_for(client, |plane| plane.execute_queued(client, running));
        self.outbox.now.unix_micros = now;
        match self
            .clients
            .get_mut(client)
            .filter(|it| it.blocked.is_some())
        {
            Some(session) if session.flags.suppresses_reply() => session.output.truncate(start),
            Some(_) => {}
            None => _ = self.finish_command(client, start),
        }
        self.clients.announce(client, &mut self.outbox);
    }
}
