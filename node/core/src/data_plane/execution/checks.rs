//! The slow path: every check that a command must pass before it runs. Commands skip these checks
//! (the fast path) only if neither the client nor the node is in a special state.
//!
//! The checks run in the same order as in Redis. Clients can observe the order, because a request
//! that would fail several checks gets the error of the first.

use std::borrow::Cow;

use shoal_keyspace::command::{
    Attributes, CommandError, CommandFlags, CommandSpec, Handler, attributes, find_by_full_name,
};
use shoal_resp::is_cross_protocol;

use super::KnownKeys;
use super::holds::Holds;
use super::routing::Router;
use super::state_checks::StateChecks;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, Flow, MAY_WRITE, OwnedRequest, Request, SlowPath};
use crate::data_plane::clients::acl::Permissions;
use crate::data_plane::clients::blocking::Attempt;
use crate::data_plane::clients::monitor::CommandSource;
use crate::data_plane::clients::transactions::{Admission, Transaction};
use crate::data_plane::clients::{Blocked, Flags, Notifier, Session};
use crate::data_plane::dataset::evict::OUT_OF_MEMORY;
use crate::data_plane::gate::Busy;
use crate::data_plane::persistence::snapshots::CowLimiter;
use crate::data_plane::replication::refuse_replica;
use crate::data_plane::replication::sync::{SyncChecks, Verdict, accesses_data};

/// The flags of commands that may read or write keys. A primary refuses such commands on a
/// replica's connection. That connection is exempt from client pauses, so the commands could bypass
/// a pause.
const TOUCHES_KEYS: CommandFlags = MAY_WRITE.union(CommandFlags::READONLY);

pub(crate) const NO_AUTH: &str = "NOAUTH Authentication required.";

impl DataPlane {
    pub(super) fn execute_slow(&mut self, client: ClientId, request: Request<'_>) -> Flow {
        if self.clients.flags_of(client).contains(Flags::INTERNAL)
            && let Some(flow) = self.execute_internal_query(client, request.args)
        {
            return flow;
        }
        let Some(session) = self.clients.get_mut(client) else {
            return Flow::Stop;
        };
        let before = session.flags;
        if before.contains(Flags::SLOT_IMPORT) {
            return self.execute_import(client, request);
        }
        // `ASKING` and `CLIENT REPLY SKIP` apply to this command only.
        session
            .flags
            .remove(Flags::ASKING | Flags::REPLY_SKIP | Flags::REPLY_SKIP_NEXT);
        session
            .flags
            .set(Flags::REPLY_SKIP, before.contains(Flags::REPLY_SKIP_NEXT));
        if before.contains(Flags::SENTINEL) {
            return self.execute_sentinel(client, request.args);
        }
        let start = session.output.len();
        let asking = before.contains(Flags::ASKING);
        let attempt = Attempt::first(asking);
        let data_commands = self.sync.as_ref().map(|sync| sync.data_commands);
        let flow = self.execute_for(client, |plane| {
            plane.check_and_run(client, attempt, request)
        });
        if self
            .sync
            .as_ref()
            .is_some_and(|sync| Some(sync.data_commands) == data_commands)
        {
            self.clients.exempt_output(client, start);
        }
        let Some(session) = self.clients.get_mut(client) else {
            return Flow::Stop;
        };
        if flow == Flow::Hold {
            // The command was postponed. Restore `ASKING` and `CLIENT REPLY SKIP`, so that they
            // apply when it is retried.
            session.flags = before;
            self.clients.block(client, Blocked::Paused);
            self.pause.hold(client);
            return flow;
        }
        if asking && session.flags.contains(Flags::MULTI) {
            // `ASKING` applies to a whole transaction.
            session.flags.insert(Flags::ASKING);
        }
        if matches!(session.blocked, Some(Blocked::Keys { .. })) {
            return Flow::Stop;
        }
        let closed = self.finish_command(client, start);
        self.serve_ready();
        if closed { Flow::Stop } else { flow }
    }

    /// Checks a command, and executes or queues it if all checks pass.
    pub(crate) fn check_and_run(
        &mut self,
        client: ClientId,
        attempt: Attempt,
        request: Request<'_>,
    ) -> Flow {
        let args = request.args;
        let resolved = self.names.resolve(args);
        let named = match &resolved {
            Ok(spec) => Some(*spec),
            Err(error) => command_with_wrong_arity(error),
        };
        if let Some(session) = self.clients.get_mut(client) {
            session.last_command = named;
        }
        let spec = match resolved {
            Ok(spec) => spec,
            Err(_) if is_cross_protocol(args) => {
                self.clients.refuse_cross_protocol(client, &mut self.outbox);
                return Flow::Stop;
            }
            Err(error) if named.is_some_and(Transaction::is_exec) => {
                return Admission::of(self).abort_exec(client, &error.to_string());
            }
            Err(error) => {
                if let Some(spec) = named {
                    self.timing.count_rejected(spec);
                }
                self.clients.fail_transaction(client);
                error.write(&mut self.clients.reply(client));
                return Flow::Next;
            }
        };
        let caller = self.clients.flags_of(client);
        if caller.contains(Flags::UNAUTHENTICATED) && !spec.flags.contains(CommandFlags::NO_AUTH) {
            return Admission::of(self).reject(client, spec, NO_AUTH);
        }
        if caller.contains(Flags::MULTI) && spec.flags.contains(CommandFlags::NO_MULTI) {
            let text = "ERR Command not allowed inside a transaction";
            return Admission::of(self).reject(client, spec, text);
        }
        if let Some(text) = Permissions::of(self).denial_reply(client, spec, args) {
            return Admission::of(self).reject(client, spec, &text);
        }
        let is_gated = self.gate.is_closed();
        if is_gated {
            match self
                .gate
                .check_command(spec, caller, &self.scripts, self.is_loading())
            {
                Some(Busy::Hold) => return Flow::Hold,
                Some(Busy::Refuse(text)) => return Admission::of(self).reject(client, spec, text),
                None => {}
            }
        }
        // EXEC inherits the flags of its queued commands, and a script may declare its own.
        let flags = match self.clients.transaction_to_execute(client, spec) {
            Some(transaction) => transaction.flags(spec.flags),
            None => self
                .scripts
                .declared_flags(spec, args)
                .unwrap_or(spec.flags),
        };
        if Holds::of(self).awaits_slot_state(client, spec, args)
            || Holds::of(self).awaits_slot_cleanup(spec, args)
        {
            return Flow::Hold;
        }
        if let Some(text) = StateChecks::of(self).redirection(caller, flags) {
            if self.handover.is_offered() {
                // `FAILOVER` is in progress. Postpone the command instead of redirecting it,
                // because the target may not be the primary yet and would redirect the client back
                // here.
                return Flow::Hold;
            }
            return Admission::of(self).redirect(client, spec, &text);
        }
        let slot = match Router::of(self).route_request(client, spec, flags, attempt.asking, args) {
            Ok(slot) => slot,
            Err(text) => return Admission::of(self).redirect(client, spec, &text),
        };
        // A command that passes the closed gate must not evict keys.
        if !is_gated && self.is_out_of_memory(client, spec, flags) {
            return Admission::of(self).reject(client, spec, OUT_OF_MEMORY);
        }
        if self
            .clients
            .get(client)
            .is_some_and(Session::is_in_subscriber_mode)
            && !attributes(spec).contains(Attributes::ALLOW_SUBSCRIBED)
        {
            let text = subscriber_mode_error(spec.name);
            return Admission::of(self).reject(client, spec, &text);
        }
        if !self.slow_path.is_empty()
            && let Some(text) = StateChecks::of(self).of_command(caller, spec, flags)
        {
            return Admission::of(self).reject(client, spec, &text);
        }
        let is_replica = caller.contains(Flags::REPLICA);
        if is_replica && flags.intersects(TOUCHES_KEYS) {
            let text = "ERR Replica can't interact with the keyspace";
            return Admission::of(self).reject(client, spec, text);
        }
        if self.sync.is_some() {
            match SyncChecks::of(self).check(client, spec, flags, args) {
                Verdict::Run => {}
                Verdict::Hold => return Flow::Hold,
                Verdict::Refuse(text) => return Admission::of(self).reject(client, spec, text),
            }
        }
        self.throttle_for_snapshot();
        // `CLIENT UNPAUSE` must work during a pause, and replicas are never paused.
        let paused = self.slow_path.contains(SlowPath::PAUSED)
            && !is_replica
            && !attributes(spec).contains(Attributes::ALLOW_PAUSED)
            && self.pause.holds(flags.intersects(MAY_WRITE));
        if paused
            || Holds::of(self).awaits_migration(client, spec, args)
            || CowLimiter::of(self).waits_for_snapshot(client, spec, args)
            || Holds::of(self).awaits_payload(client, spec, args)
        {
            return Flow::Hold;
        }
        if let Some(flow) =
            Admission::of(self).queue_command(client, spec, flags, request, attempt.asking)
        {
            self.slot_stats.count_queued(slot, request);
            return flow;
        }
        if let Some(sync) = &mut self.sync {
            sync.data_commands += u64::from(accesses_data(spec, flags));
        }
        let first = attempt.again.is_none();
        if first {
            self.feed_monitors(CommandSource::Client(client), false, spec, args);
        }
        let counted = self.slot_stats.is_on().then(|| {
            let unsent = self.clients.get(client).map_or(0, Session::unsent);
            self.slot_stats.begin(slot, request, unsent)
        });
        let flow = match spec.handler {
            Handler::Keyspace(run) => {
                let flow = if spec.flags.contains(CommandFlags::BLOCKING) {
                    self.run_blocking(client, spec, run, request, attempt)
                } else {
                    let keys = KnownKeys { slot, hash: None };
                    self.run_on_keyspace(client, spec, run, request, keys);
                    Flow::Next
                };
                Notifier::of(self).track_reads(client, None, spec, args);
                flow
            }
            _ => {
                self.scripts.set_asking(attempt.asking);
                self.run_server_command(client, spec, args)
            }
        };
        if let Some(counted) = counted {
            let session = self.clients.get(client);
            match session.filter(|session| session.blocked.is_none()) {
                Some(session) => {
                    let (nanos, unsent) = (self.timing.last_nanos(), session.unsent());
                    self.slot_stats.end(spec, counted, nanos, unsent);
                }
                None => self.slot_stats.cancel(),
            }
        }
        if first {
            self.feed_monitors(CommandSource::Client(client), true, spec, args);
        }
        flow
    }

    /// Checks a queued command of a transaction again, because the gate has been open since `EXEC`.
    /// Returns `Ok(false)` if the command must wait.
    ///
    /// # Errors
    /// Returns the command's error reply if this node can no longer execute it.
    pub(crate) fn recheck_queued(
        &mut self,
        client: ClientId,
        request: &OwnedRequest,
        asking: bool,
    ) -> Result<bool, Cow<'static, str>> {
        let (spec, args) = (request.spec, request.args());
        let flags = self
            .scripts
            .declared_flags(spec, args)
            .unwrap_or(spec.flags);
        if !accesses_data(spec, flags) {
            return Ok(true);
        }
        if Holds::of(self).awaits_slot_state(client, spec, args) {
            return Ok(false);
        }
        if let Some(text) = Router::of(self).reroute(client, request, asking) {
            return Err(text.into());
        }
        let caller = self.clients.flags_of(client);
        if let Some(text) = StateChecks::of(self).of_command(caller, spec, flags) {
            return Err(text);
        }
        // Without the flag, the check treats the command as one that runs now.
        self.clients.set_flag(client, Flags::MULTI, false);
        let verdict = SyncChecks::of(self).check(client, spec, flags, args);
        self.clients.set_flag(client, Flags::MULTI, true);
        match verdict {
            Verdict::Refuse(text) => Err(text.into()),
            Verdict::Hold => Ok(false),
            Verdict::Run => Ok(!self.pause.holds(flags.intersects(MAY_WRITE))
                && !self.migrations.holds_back(spec, args)),
        }
    }

    /// Completes a command that took the slow path: updates statistics, applies `CLIENT REPLY` and
    /// enforces output limits. Returns whether the client was closed.
    ///
    /// `start` is the offset of the command's reply in the client's output buffer.
    pub(crate) fn finish_command(&mut self, client: ClientId, start: usize) -> bool {
        self.stats.commands += 1;
        // After `DEBUG SLEEP`, advance the current time by the duration of the sleep. The driver
        // performs the actual sleep later, after the data plane has returned.
        self.outbox.pass_time(self.timing.take_sleep());
        self.clients.count_error_at(client, start);
        let Some(session) = self.clients.get_mut(client) else {
            return true;
        };
        if session.flags.suppresses_reply() {
            session.output.truncate(start);
        }
        if session.is_replica() && session.output.len() > start {
            refuse_replica(&mut self.clients, client, start, &mut self.outbox);
            return true;
        }
        session.clear_caching_flag();
        self.clients.send_pending(client, &mut self.outbox);
        self.clients.enforce_output_limit(client, &mut self.outbox)
            || self
                .clients
                .flags_of(client)
                .contains(Flags::DISCARD_OUTPUT)
    }
}

/// Returns the error reply to a RESP2 subscriber that sends the command `name`.
pub(crate) fn subscriber_mode_error(name: &str) -> String {
    format!(
        "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET \
         are allowed in this context"
    )
}

/// Returns the command table entry of a request that failed with the wrong number of arguments, or
/// `None` for any other error.
fn command_with_wrong_arity(error: &CommandError) -> Option<&'static CommandSpec> {
    match error {
        CommandError::WrongArity { name } => find_by_full_name(name.as_bytes()),
        _ => None,
    }
}
