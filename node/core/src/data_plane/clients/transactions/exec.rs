//! `EXEC`: executes the queued commands in order.
//!
//! A transaction runs atomically. Its writes reach the replicas and the AOF as one block, called a
//! *unit*.
//!
//! There is one exception. If a queued command has to wait for the control plane (as
//! `CLUSTER RESET` does) or the driver, the transaction is *suspended*: it stops until the result
//! arrives, and other clients run meanwhile.

use shoal_acl::Context;
use shoal_keyspace::command::Handler;
use shoal_slots::ReplOffset;

use super::{Queued, Transaction};
use crate::data_plane::clients::acl::Permissions;
use crate::data_plane::clients::blocked::Blocked;
use crate::data_plane::clients::monitor::CommandSource;
use crate::data_plane::clients::session::{Flags, Session};
use crate::data_plane::execution::KnownKeys;
use crate::data_plane::execution::call::{Call, Flow};
use crate::data_plane::execution::recorder::Recorder;
use crate::data_plane::execution::routing::Router;
use crate::data_plane::persistence::snapshots::CowLimiter;
use crate::data_plane::replication::Propagator;
use crate::data_plane::replication::note_offset;
use crate::data_plane::{ClientId, DataPlane, Notifier};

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
    plane.execute_queued(client, transaction)
}

impl DataPlane {
    /// Executes the remaining commands of a transaction, and suspends it if one of them blocks.
    fn execute_queued(&mut self, client: ClientId, mut transaction: Box<Transaction>) -> Flow {
        let offset = self.primary.offset();
        self.stream.begin_unit();
        while let Some(queued) = transaction.queue.pop_front() {
            let request = &queued.request;
            if self.migrations.holds_back(request.spec, request.args()) {
                // Wait, because one of this command's keys is being migrated. The migration began
                // while an earlier command of the transaction was blocked.
                transaction.queue.push_front(queued);
                self.clients.block(client, Blocked::Paused);
                self.pause.hold(client);
            } else {
                self.execute_one(client, &queued, transaction.asking);
            }
            let Some(session) = self.clients.get_mut(client) else {
                break;
            };
            if session.blocked.is_some() {
                session.transaction = Some(transaction);
                let in_script = session.blocked == Some(Blocked::Script);
                session.flags.insert(Flags::EXECUTING);
                // Other clients run while this command is blocked, so propagate the transaction's
                // earlier writes now. A long-running script is the exception: no other client runs
                // during it, so all writes can stay in one `MULTI`/`EXEC` block.
                if !in_script {
                    self.end_unit_of(client, offset);
                }
                return Flow::Stop;
            }
        }
        self.end_unit_of(client, offset);
        self.clients.end_transaction(client);
        if self.clients.flags_of(client).contains(Flags::CLOSING) {
            Flow::Stop
        } else {
            Flow::Next
        }
    }

    /// Propagates the buffered writes of a transaction or script to the replicas and the AOF as one
    /// atomic block.
    ///
    /// `offset` is the replication offset before the writes. If the offset has grown since then,
    /// the client's next `WAIT` waits for the new offset.
    pub(crate) fn end_unit_of(&mut self, client: ClientId, offset: ReplOffset) {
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

    /// Executes the rest of a transaction after one of its commands blocked and has now completed.
    pub(crate) fn resume_transaction(&mut self, client: ClientId) {
        let Some(session) = self.clients.get_mut(client) else {
            return;
        };
        session.flags.remove(Flags::EXECUTING);
        let start = session.output.len();
        let Some(transaction) = session.transaction.take() else {
            return;
        };
        self.execute_for(client, |plane| plane.execute_queued(client, transaction));
        let waits = |session: &Session| session.blocked.is_some();
        if !self.clients.get(client).is_some_and(waits) {
            self.finish_command(client, start);
        }
        self.clients.announce(client, &mut self.outbox);
        self.serve_ready();
    }
}
