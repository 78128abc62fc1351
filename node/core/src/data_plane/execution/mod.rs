//! The way of a command: found, checked, executed, its effects repeated, answered.
//!
//! `input.rs` finds requests in the bytes of a client and calls [`DataPlane::execute_request`] with each. From there two
//! ways lead through this file. The fast path is for commands on the keyspace while nothing is unusual, neither
//! with the session nor with the node: one look at each, one routing bit, and the handler runs. Everything
//! else takes the slow path, where the checks stand in the order in which the reference server makes
//! them (the order is observable: a request can be wrong in several ways at once).
//!
//! Both end with the handler of the command (`run_on_keyspace`, `run_blocking`, `run_on_node`), which writes its reply into the
//! output of the session and says what it changed; `stream.rs` repeats that.

pub(crate) mod call;
pub(crate) mod input;
pub(crate) mod names;
pub(crate) mod own_queries;
pub(crate) mod owned_request;
pub(crate) mod prefetch;
pub(crate) mod routing;
pub(crate) mod slow_path;

use std::borrow::Cow;

use shoal_acl::{Databases, User};
use shoal_keyspace::command::{
    Attributes, BeginSearch, CommandError, CommandFlags, CommandSpec, FindKeys, Handler,
    KeyspaceHandler, attributes, find_by_full_name, lookup,
};
use shoal_keyspace::{Blocking, Ctx, KeyAhead, Keyspace, KnownKey, Propagation};
use shoal_resp::{Args, ReplyWriter, Version, is_cross_protocol};
use shoal_slots::{Slot, plain_slot};

use super::clients::blocked::Blocked;
use super::clients::blocking::{Attempt, Waiter};
use super::clients::monitor::Actor;
use super::clients::session::{Flags, Session};
use super::clients::transactions::Transaction;
use super::dataset::evict::OUT_OF_MEMORY;
use super::dataset::large_payloads::LARGE;
use super::dataset::scripts::Busy;
use super::outbox::Followup;
use super::stats::timing::Began;
use super::{ClientId, DataPlane, Visit, commands};
use crate::data_plane::persistence::snapshots::BacklogLimiter;
use crate::data_plane::replication::refuse_replica;
use call::{Call, Flow};
use names::Names;
use owned_request::{OwnedRequest, encoded_len};
use routing::Router;
use slow_path::SlowPath;

/// What a pause of writes holds back.
pub(crate) const MAY_WRITE: CommandFlags = CommandFlags::WRITE.union(CommandFlags::MAY_REPLICATE);
/// What a replica has no business with: it is exempt from pauses.
const TOUCHES_KEYS: CommandFlags = MAY_WRITE.union(CommandFlags::READONLY);

const LOADING: &str = "LOADING Redis is loading the dataset in memory";
const NOT_SAVED: &str = "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to \
     disk. Commands that may modify the data set are disabled, because this instance is configured to report errors \
     during writes if RDB snapshotting fails (stop-writes-on-bgsave-error option). Please check the Redis logs for \
     details about the RDB error.";

/// A request as it came.
#[derive(Clone, Copy)]
pub(crate) struct Request<'a> {
    pub(crate) args: Args<'a>,
    /// Its bytes, if they can be put into the stream as they are (not those of an inline request).
    pub(crate) raw: Option<&'a [u8]>,
}

impl Request<'_> {
    /// How many bytes it has as an array of strings.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        match self.raw {
            Some(raw) => raw.len(),
            None => encoded_len(self.args),
        }
    }
}

/// A command on the keyspace that a request is about, found before its turn.
#[derive(Clone, Copy)]
pub(crate) struct Foreseen {
    spec: &'static CommandSpec,
    run: KeyspaceHandler,
    /// Its only key, if the command has exactly one.
    key: Option<KnownKey>,
}

impl Foreseen {
    /// What a request is about, if it is a command on the keyspace. That depends on nothing but its bytes: requests that came
    /// together are looked at before the first of them runs (`prefetch.rs`).
    #[inline(always)]
    pub(crate) fn of(args: Args<'_>, names: &Names, keyspace: &Keyspace) -> Option<Self> {
        if !names.are_usual() {
            // What names mean is found out when it is time.
            return None;
        }
        let spec = lookup(args.first()?)?;
        let Handler::Keyspace(run) = spec.handler else {
            return None;
        };
        if spec.flags.contains(CommandFlags::BLOCKING)
            || attributes(spec).contains(Attributes::RETURNS_PAYLOAD)
        {
            // Its client may have to wait.
            return None;
        }
        let key = only_key(spec).and_then(|index| args.get(index));
        Some(Self {
            spec,
            run,
            key: key.map(|key| keyspace.know(key)),
        })
    }

    /// What it will look at, if it has a single key.
    #[inline(always)]
    pub(crate) fn ahead(&self, db: usize, args: Args<'_>, keyspace: &Keyspace) -> Option<KeyAhead> {
        Some(keyspace.foresee(db, self.key?, self.spec, args))
    }
}

/// What is known of the keys of a command.
#[derive(Clone, Copy, Default)]
pub(crate) struct KnownKeys {
    /// The slot of all of them.
    slot: Option<Slot>,
    /// The hash of the only one.
    hash: Option<u64>,
}

impl DataPlane {
    /// Executes one request of a client.
    #[inline]
    pub(crate) fn execute_request(
        &mut self,
        client: ClientId,
        request: Request<'_>,
        foreseen: Option<Foreseen>,
    ) -> Flow {
        self.reconcile_clients();
        // One that is so long may be worth doing in steps.
        let is_plain = |foreseen: &Foreseen| {
            let may_run = match self.visit {
                Visit::No => true,
                Visit::Goes => !foreseen.spec.key_specs.is_empty(),
                Visit::Over => false,
            };
            may_run && request.len() < LARGE
        };
        let done = foreseen
            .filter(is_plain)
            .and_then(|foreseen| self.execute_fast(client, request, foreseen));
        done.unwrap_or_else(|| match self.visit {
            Visit::No => self.execute_slowly(client, request),
            Visit::Goes | Visit::Over => self.leave_to_host(client),
        })
    }

    /// The fast path; `None` if it is not open to this request.
    #[inline]
    fn execute_fast(
        &mut self,
        client: ClientId,
        request: Request<'_>,
        foreseen: Foreseen,
    ) -> Option<Flow> {
        let Foreseen { spec, run, key } = foreseen;
        let session = self.clients.get_mut(client)?;
        session.last_command = Some(spec);
        let caller = session.flags;
        let args = request.args;
        let reads = spec.flags.contains(CommandFlags::READONLY);
        if caller.intersects(Flags::SPECIAL) {
            // A client that tracks keys and writes may have to hear of it behind the reply; and CLIENT CACHING holds for one
            // command.
            let tracks =
                caller.contains(Flags::TRACKING) && !(reads && caller.contains(Flags::REMEMBERED));
            if caller.intersects(Flags::CAREFUL)
                || tracks
                || self.may_send_to_primary(caller)
                || (caller.contains(Flags::LIMITED)
                    && !self.permits(client, self.clients.db_of(client), spec, args))
            {
                return None;
            }
        }
        let unusual = match reads {
            true => SlowPath::READS,
            false => SlowPath::all(),
        };
        if self.slow_path.intersects(unusual) || !spec.takes(args.len()) {
            return None;
        }
        let mut keys = KnownKeys {
            slot: None,
            hash: key.map(|key| key.hash()),
        };
        if self.settings.cluster_enabled {
            let replica_will_do = reads && caller.contains(Flags::READONLY);
            keys.slot = Some(self.plain_slot(foreseen, args, replica_will_do)?);
        }
        self.stats.commands += 1;
        if let Some(start) = self.run_on_keyspace(client, spec, run, request, keys) {
            if self.clients.flags_of(client).contains(Flags::CLOSING) {
                self.serve_ready();
                return Some(Flow::Stop);
            }
            self.clients.count_error_at(client, start);
        }
        if caller.contains(Flags::TRACKING) {
            self.track_reads(client, None, spec, args);
        }
        self.serve_ready();
        Some(Flow::Next)
    }

    /// The slot of a command that this node serves without further questions. `replica_will_do`: the client accepts
    /// what a replica has.
    #[inline]
    fn plain_slot(
        &self,
        foreseen: Foreseen,
        args: Args<'_>,
        replica_will_do: bool,
    ) -> Option<Slot> {
        let Some(key) = foreseen.key else {
            let mut keys = foreseen.spec.keys(args).map(|position| position.key);
            let several = !replica_will_do;
            return several.then(|| plain_slot(&self.view, &mut keys))?;
        };
        let slot = key.slot()?;
        let plain = if replica_will_do {
            self.view.serves_reads_plainly(slot)
        } else {
            self.view.serves_plainly(slot)
        };
        plain.then_some(slot)
    }

    /// The slow path.
    fn execute_slowly(&mut self, client: ClientId, request: Request<'_>) -> Flow {
        if self.clients.flags_of(client).contains(Flags::OWN)
            && let Some(flow) = self.execute_own_query(client, request.args)
        {
            return flow;
        }
        let Some(session) = self.clients.get_mut(client) else {
            return Flow::Stop;
        };
        let before = session.flags;
        // ASKING and SKIP hold for one command, whatever it is; this one.
        session
            .flags
            .remove(Flags::ASKING | Flags::REPLY_SKIP | Flags::REPLY_SKIP_NEXT);
        session
            .flags
            .set(Flags::REPLY_SKIP, before.contains(Flags::REPLY_SKIP_NEXT));
        let start = session.output.len();
        let asking = before.contains(Flags::ASKING);
        let attempt = Attempt::first(asking);
        let flow = self.execute_for(client, |plane| {
            plane.check_and_run(client, attempt, request)
        });
        let Some(session) = self.clients.get_mut(client) else {
            return Flow::Stop;
        };
        if flow == Flow::Hold {
            // Not executed: it will find things as they were.
            session.flags = before;
            self.clients.block(client, Blocked::Paused);
            self.pause.hold(client);
            return flow;
        }
        if asking && session.flags.contains(Flags::MULTI) {
            // It holds for a whole transaction.
            session.flags.insert(Flags::ASKING);
        }
        if matches!(session.blocked, Some(Blocked::Keys { .. })) {
            return Flow::Stop;
        }
        let closed = self.finish_command(client, start);
        self.serve_ready();
        if closed { Flow::Stop } else { flow }
    }

    /// Checks a command and, if nothing speaks against it, executes or queues it.
    pub(crate) fn check_and_run(
        &mut self,
        client: ClientId,
        attempt: Attempt,
        request: Request<'_>,
    ) -> Flow {
        let args = request.args;
        let resolved = self.names.resolve(args);
        if let Some(session) = self.clients.get_mut(client) {
            session.last_command = match &resolved {
                Ok(spec) => Some(*spec),
                Err(error) => miscalled_command(error),
            };
        }
        let spec = match resolved {
            Ok(spec) => spec,
            Err(_) if is_cross_protocol(args) => {
                self.clients.refuse_cross_protocol(client, &mut self.outbox);
                return Flow::Stop;
            }
            Err(error) => return self.refuse_request(client, &error),
        };
        let caller = self.clients.flags_of(client);
        if caller.contains(Flags::UNAUTHENTICATED) && !spec.flags.contains(CommandFlags::NO_AUTH) {
            return self.reject(client, spec, "NOAUTH Authentication required.");
        }
        if caller.contains(Flags::MULTI) && spec.flags.contains(CommandFlags::NO_MULTI) {
            let text = "ERR Command not allowed inside a transaction";
            return self.reject(client, spec, text);
        }
        if let Some(text) = self.permission_refusal(client, spec, args) {
            return self.reject(client, spec, &text);
        }
        if self.slow_path.contains(SlowPath::SCRIPT) {
            match self.scripts.is_busy_for(spec, self.is_loading()) {
                Some(Busy::Hold) => return Flow::Hold,
                Some(Busy::Refuse(text)) => return self.reject(client, spec, text),
                None => {}
            }
        }
        // EXEC does what was queued, and a script may say of itself what it does.
        let flags = match self.clients.transaction_to_execute(client, spec) {
            Some(transaction) => transaction.flags(spec.flags),
            None => self
                .scripts
                .declared_flags(spec, args)
                .unwrap_or(spec.flags),
        };
        if self.waits_for_marks(client, spec, args) {
            return Flow::Hold;
        }
        let slot = match Router::of(self).route_request(client, spec, flags, attempt.asking, args) {
            Ok(slot) => slot,
            Err(text) => return self.redirect(client, spec, &text),
        };
        if let Some(text) = self.primary_for(caller, flags) {
            if self.handover.is_offered() {
                // The other one may not know yet that it is the primary, and would send the client back.
                return Flow::Hold;
            }
            return self.redirect(client, spec, &text);
        }
        if self.is_out_of_memory(client, spec, flags) {
            return self.reject(client, spec, OUT_OF_MEMORY);
        }
        if self.hears_only_messages(client)
            && !attributes(spec).contains(Attributes::ALLOW_SUBSCRIBED)
        {
            let text = format!(
                "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in \
                 this context",
                spec.name
            );
            return self.reject(client, spec, &text);
        }
        if !self.slow_path.is_empty()
            && let Some(text) = self.state_refusal(caller, spec, flags)
        {
            return self.reject(client, spec, &text);
        }
        let is_replica = caller.contains(Flags::REPLICA);
        if is_replica && flags.intersects(TOUCHES_KEYS) {
            let text = "ERR Replica can't interact with the keyspace";
            return self.reject(client, spec, text);
        }
        self.throttle_for_snapshot();
        // Some client must be able to end a pause, and replicas are never held back.
        let paused = self.slow_path.contains(SlowPath::PAUSED)
            && !is_replica
            && !attributes(spec).contains(Attributes::ALLOW_PAUSED)
            && self.pause.holds(flags.intersects(MAY_WRITE));
        if paused
            || self.waits_for_move(client, spec, args)
            || BacklogLimiter::of(self).waits_for_snapshot(client, spec, args)
            || self.waits_for_payload(client, spec, args)
        {
            return Flow::Hold;
        }
        if let Some(flow) = self.queue_command(client, spec, flags, request, attempt.asking) {
            self.slot_stats.count_queued(slot, request);
            return flow;
        }
        let first = attempt.again.is_none();
        if first {
            self.show_command(Actor::Client(client), false, spec, args);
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
                self.track_reads(client, None, spec, args);
                flow
            }
            _ => {
                self.scripts.set_asking(attempt.asking);
                self.run_on_node(client, spec, args)
            }
        };
        if let Some(counted) = counted {
            let session = self.clients.get(client);
            match session.filter(|session| session.blocked.is_none()) {
                Some(session) => {
                    let (nanos, unsent) = (self.timing.last_nanos(), session.unsent());
                    self.slot_stats.end(spec, counted, nanos, unsent);
                }
                None => self.slot_stats.put_off(),
            }
        }
        if first {
            self.show_command(Actor::Client(client), true, spec, args);
        }
        flow
    }

    /// What is to be done after every command that was not executed the fast way; its reply begins at `start`.
    /// Returns whether the session was closed for it.
    pub(crate) fn finish_command(&mut self, client: ClientId, start: usize) -> bool {
        self.stats.commands += 1;
        // The shell has not slept yet.
        self.outbox.pass_time(self.timing.wake_up());
        self.clients.count_error_at(client, start);
        let Some(session) = self.clients.get_mut(client) else {
            return true;
        };
        let reply = session.output.get(start..).unwrap_or_default();
        let imports = &mut self.migrations.imports;
        imports.check_reply(client, reply, &mut self.outbox);
        if session.flags.is_mute() {
            session.output.truncate(start);
        }
        if session.is_replica() && session.output.len() > start {
            refuse_replica(&mut self.clients, client, start, &mut self.outbox);
            return true;
        }
        session.forget_caching();
        self.clients.send_pending(client, &mut self.outbox);
        let closed = self.clients.enforce_output_limit(client, &mut self.outbox)
            || self.clients.flags_of(client).contains(Flags::CUT_OFF);
        closed
    }

    /// Runs a keyspace handler for a client and propagates its effects to replicas and the AOF.
    ///
    /// Returns the start of the reply if the reply is an error or exceeded the client's limit.
    #[inline]
    pub(crate) fn run_on_keyspace(
        &mut self,
        client: ClientId,
        spec: &'static CommandSpec,
        run: KeyspaceHandler,
        request: Request<'_>,
        keys: KnownKeys,
    ) -> Option<usize> {
        let began = self
            .timing
            .begin(self.outbox.now.instant, spec, request.len());
        let mut ctx = self.context(client, spec, request, keys)?;
        let (start, mark, db) = (ctx.reply.len(), ctx.reply.mark(), ctx.db);
        run(&mut ctx);
        let failed = ctx.reply.since(mark).first() == Some(&b'-');
        let full = ctx.reply.is_full();
        self.after_handler(client, spec, request, db);
        self.end_timing(client, spec, request.args, began, failed);
        if full {
            self.enforce_reply_limit(client, start);
        }
        (failed || full).then_some(start)
    }

    /// As `run_on_keyspace`, for a command that may wait for data.
    pub(crate) fn run_blocking(
        &mut self,
        client: ClientId,
        spec: &'static CommandSpec,
        run: KeyspaceHandler,
        request: Request<'_>,
        attempt: Attempt,
    ) -> Flow {
        let began = self
            .timing
            .begin(self.outbox.now.instant, spec, request.len());
        let Some(mut ctx) = self.context(client, spec, request, KnownKeys::default()) else {
            return Flow::Stop;
        };
        let (start, mark, db) = (ctx.reply.len(), ctx.reply.mark(), ctx.db);
        ctx.blocking = Blocking::Allowed;
        run(&mut ctx);
        let failed = ctx.reply.since(mark).first() == Some(&b'-');
        let blocking = ctx.blocking;
        self.after_handler(client, spec, request, db);
        if let Blocking::Wanted(on) = blocking {
            let request = match &on.rewritten {
                None => OwnedRequest::new(spec, request.args),
                Some(args) => {
                    let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
                    OwnedRequest::new(spec, Args::from_slices(&args))
                }
            };
            let waiter = Waiter::new(request, &on, attempt, self.outbox.now.instant);
            let (clients, keyspace) = (&mut self.clients, &mut self.keyspace);
            self.blocked_clients
                .block(client, waiter, &on.keys, clients, keyspace);
            return Flow::Stop;
        }
        self.end_timing(client, spec, request.args, began, failed);
        self.enforce_reply_limit(client, start);
        Flow::Next
    }

    /// What a handler of the keyspace gets to work with.
    #[inline(always)]
    fn context<'a>(
        &'a mut self,
        client: ClientId,
        spec: &'static CommandSpec,
        request: Request<'a>,
        keys: KnownKeys,
    ) -> Option<Ctx<'a>> {
        let session = self.clients.get_to_answer(client)?;
        let as_7_0 = self.keyspace.options().encodings_of_7_0;
        let all_keys = !session.flags.contains(Flags::LIMITED) || {
            let (selected, count) = (session.db, self.settings.databases);
            let databases = Databases { selected, count };
            reads_all_keys(&session.user, databases, spec, request.args)
        };
        let untouched = session.flags.contains(Flags::NO_TOUCH)
            && !attributes(spec).contains(Attributes::ALWAYS_TOUCHES);
        self.keyspace.set_untouched(untouched);
        let limit = self.settings.reply_limits.of_buffer(session);
        Some(Ctx {
            keyspace: &mut self.keyspace,
            args: request.args,
            db: session.db,
            reply: ReplyWriter::new(&mut session.output, session.version)
                .limited(limit)
                .with_seventeen_digits(as_7_0),
            slot: keys.slot,
            hash: keys.hash,
            now: self.outbox.now.unix(),
            from_primary: false,
            all_keys,
            blocking: Blocking::Forbidden,
            effects: &mut self.effects,
        })
    }

    /// Runs a handler in the name of a client who does not see its reply.
    pub(crate) fn run_unanswered(
        &mut self,
        client: ClientId,
        db: usize,
        spec: &'static CommandSpec,
        run: KeyspaceHandler,
        request: Request<'_>,
    ) {
        self.clients.sink.clear();
        run(&mut Ctx {
            keyspace: &mut self.keyspace,
            args: request.args,
            reply: ReplyWriter::new(&mut self.clients.sink, Version::Resp2),
            db,
            slot: None,
            hash: None,
            now: self.outbox.now.unix(),
            from_primary: false,
            all_keys: true,
            blocking: Blocking::Forbidden,
            effects: &mut self.effects,
        });
        self.after_handler(client, spec, request, db);
    }

    /// Looks at what a handler left behind.
    #[inline]
    pub(crate) fn after_handler(
        &mut self,
        client: ClientId,
        spec: &'static CommandSpec,
        request: Request<'_>,
        db: usize,
    ) {
        if !self.effects.events.is_empty() {
            let events = core::mem::take(&mut self.effects.events);
            self.publish_events(&events);
        }
        if self.effects.dirty > 0
            || !self.effects.expired.is_empty()
            || !matches!(self.effects.propagation, Propagation::Verbatim)
            || self.keyspace.is_attended()
        {
            self.repeat_effects(client, db, spec, request);
        }
    }

    /// A command was executed.
    #[inline(always)]
    pub(crate) fn end_timing(
        &mut self,
        client: ClientId,
        spec: &'static CommandSpec,
        args: Args<'_>,
        began: Began,
        failed: bool,
    ) {
        let now = self.outbox.now;
        if let Some(slow) = self.timing.end(now, spec, began, failed) {
            let session = self.clients.get(client);
            self.timing.log_slow(now, session, spec, args, slow);
        }
    }

    /// Runs a command that is about the node.
    pub(crate) fn run_on_node(
        &mut self,
        client: ClientId,
        spec: &'static CommandSpec,
        args: Args<'_>,
    ) -> Flow {
        let began = self.timing.begin(self.outbox.now.instant, spec, 0);
        let start = self.clients.get(client).map_or(0, |it| it.output.len());
        let call = Call {
            now: self.outbox.now,
            client,
            spec,
            args,
        };
        let flow = commands::run(self, &call);
        self.update_slow_path();
        let reply = self
            .clients
            .get(client)
            .and_then(|session| session.output.get(start..));
        let failed = reply.and_then(<[u8]>::first) == Some(&b'-');
        self.end_timing(client, spec, args, began, failed);
        flow
    }

    /// Whether this session can be sent nothing but messages: in RESP2 they look like replies.
    pub(crate) fn hears_only_messages(&self, client: ClientId) -> bool {
        let session = self.clients.get(client);
        session.is_some_and(|session| {
            session.flags.contains(Flags::SUBSCRIBED) && session.version == Version::Resp2
        })
    }

    /// What the state of the node forbids this client.
    pub(super) fn state_refusal(
        &self,
        caller: Flags,
        spec: &CommandSpec,
        mut flags: CommandFlags,
    ) -> Option<Cow<'static, str>> {
        let writes = flags.contains(CommandFlags::WRITE);
        if (writes || attributes(spec).contains(Attributes::HEALTH_CHECK))
            && self.slow_path.contains(SlowPath::DISK)
            && let Some(text) = self.disk_refusal()
        {
            return Some(text.into());
        }
        if attributes(spec).contains(Attributes::ALLOW_LOADING) {
            flags |= CommandFlags::LOADING;
        }
        let is_loading = self.slow_path.contains(SlowPath::LOADING)
            && !flags.contains(CommandFlags::LOADING)
            || self.slow_path.contains(SlowPath::ASYNC_LOADING)
                && flags.contains(CommandFlags::NO_ASYNC_LOADING);
        let text = if writes && self.lacks_replicas() {
            "NOREPLICAS Not enough good replicas to write."
        } else if writes && self.is_replica() && self.settings.replica_read_only {
            "READONLY You can't write against a read only replica."
        } else if self.slow_path.contains(SlowPath::STALE)
            && !flags.contains(CommandFlags::STALE)
            && !caller.contains(Flags::REPLICA)
        {
            "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'."
        } else if is_loading {
            LOADING
        } else {
            return None;
        };
        Some(text.into())
    }

    /// Whether this node, outside of a cluster, sends such a client to its primary.
    pub(crate) const fn may_send_to_primary(&self, caller: Flags) -> bool {
        caller.contains(Flags::FOLLOWS) && self.is_replica() && !self.settings.cluster_enabled
    }

    /// The error that sends a client with a command to our primary.
    pub(crate) fn primary_for(&self, caller: Flags, flags: CommandFlags) -> Option<String> {
        let reads = flags.contains(CommandFlags::READONLY) && !caller.contains(Flags::READONLY);
        let upstream = self.upstream.as_ref()?;
        let sent = self.may_send_to_primary(caller) && (reads || flags.intersects(MAY_WRITE));
        sent.then(|| format!("REDIRECT {}:{}", upstream.host, upstream.port))
    }

    /// Whether there are too few replicas to write.
    pub(crate) fn lacks_replicas(&self) -> bool {
        self.slow_path.contains(SlowPath::MIN_REPLICAS)
            && self
                .primary
                .count_good(self.outbox.now, self.settings.min_replicas_lag)
                < self.settings.min_replicas
    }

    /// Why what was executed cannot be written to the disk.
    pub(crate) fn disk_refusal(&self) -> Option<String> {
        let unsaved = self.save_refusal().map(str::to_owned);
        unsaved.or_else(|| self.aof.refusal())
    }

    /// Why writes are refused while no snapshot can be saved.
    pub(crate) fn save_refusal(&self) -> Option<&'static str> {
        let saving = &self.settings.saving;
        let refused = saving.stop_writes_on_error
            && !saving.points.is_empty()
            && self.snapshots.status().failed;
        refused.then_some(NOT_SAVED)
    }

    /// The request names no command, or has too few or too many arguments.
    fn refuse_request(&mut self, client: ClientId, error: &CommandError) -> Flow {
        match miscalled_command(error) {
            Some(spec) if Transaction::is_exec(spec) => {
                return self.abort_exec(client, &error.to_string());
            }
            Some(spec) => self.timing.count_rejected(spec),
            None => {}
        }
        self.clients.fail_transaction(client);
        error.write(&mut self.clients.reply(client));
        Flow::Next
    }

    /// Whether a command has to wait until the disk knows that its slot leaves: it may take a key away, or send the client
    /// to the other end, where the key then is.
    pub(crate) fn waits_for_marks(
        &mut self,
        client: ClientId,
        spec: &CommandSpec,
        args: Args<'_>,
    ) -> bool {
        if self.slot_changes.are_saved() {
            return false;
        }
        let leaves = |key: &[u8]| self.view.migrating(Slot::of_key(key)).is_some();
        let waits = match self.clients.transaction_to_execute(client, spec) {
            Some(transaction) => transaction.keys().any(leaves),
            None => spec.keys(args).any(|position| leaves(position.key)),
        };
        if waits {
            self.slot_changes.save(&mut self.outbox);
        }
        waits
    }

    /// Whether a command has to wait until it is known where its keys live.
    pub(crate) fn waits_for_move(
        &mut self,
        client: ClientId,
        spec: &CommandSpec,
        args: Args<'_>,
    ) -> bool {
        if !self.migrations.holds_keys() {
            return false;
        }
        let moves = |spec, args| self.migrations.holds_back(spec, args);
        match self.clients.transaction_to_execute(client, spec) {
            Some(transaction) => transaction
                .commands()
                .any(|kept| moves(kept.spec, kept.args())),
            // It will only be queued.
            None if self.clients.flags_of(client).contains(Flags::MULTI) => false,
            None => moves(spec, args),
        }
    }

    /// Whether `RESTORE` or `DUMP` has to wait until its payload is done, or another one.
    fn waits_for_payload(&mut self, client: ClientId, spec: &CommandSpec, args: Args<'_>) -> bool {
        if !attributes(spec).intersects(Attributes::TAKES_PAYLOAD | Attributes::RETURNS_PAYLOAD)
            || self.clients.flags_of(client).contains(Flags::MULTI)
        {
            return false;
        }
        let (db, now) = (self.clients.db_of(client), self.outbox.now);
        let payloads = &mut self.large_payloads;
        let was_busy = payloads.due().is_some();
        let waits = payloads.holds_back(client, db, spec, args, &mut self.keyspace, now);
        if was_busy && payloads.due().is_none() {
            // The next client may begin.
            self.outbox.then(Followup::ReleaseHeld);
        }
        waits
    }
}

/// The position of a command's only key, if its rule is that simple.
#[inline]
pub(crate) fn only_key(spec: &CommandSpec) -> Option<usize> {
    match spec.key_specs {
        [rule] => match (rule.begin, rule.find) {
            (BeginSearch::Index(at), FindKeys::Range { last: 0, .. }) => Some(usize::from(at)),
            _ => None,
        },
        _ => None,
    }
}

/// Whether a command may read keys that it does not name. Only SORT asks.
#[inline]
pub(crate) fn reads_all_keys(
    user: &User,
    databases: Databases,
    spec: &CommandSpec,
    args: Args<'_>,
) -> bool {
    !attributes(spec).contains(Attributes::READS_UNNAMED_KEYS)
        || user.may_read_all_keys_in(databases, spec, args)
}

/// Returns the command of a request that has the wrong number of arguments.
fn miscalled_command(error: &CommandError) -> Option<&'static CommandSpec> {
    match error {
        CommandError::WrongArity { name } => find_by_full_name(name.as_bytes()),
        _ => None,
    }
}
