//! The script host, which executes the commands that a script calls.
//!
//! The checks are in the order that Redis uses for scripts, which differs from that for clients.
//! Keyspace commands write their replies directly to the script's buffer. Other commands run in the
//! caller's session, and their replies are then moved to that buffer.

use core::time::Duration;
use std::borrow::Cow;

use shoal_acl::Context;
use shoal_keyspace::command::{
    Attributes, CommandError, CommandFlags, CommandSpec, Handler, KeyspaceHandler, attributes,
};
use shoal_keyspace::{Blocking, Ctx, Propagation, Shortage};
use shoal_resp::{Args, ReplyWriter, Version};
use shoal_script::{HostCall, LogLevel, Refused, ScriptFlags, ScriptHost, Tick};
use shoal_slots::{RouteRequest, Slot};

use super::meter;
use super::reach::Reach;
use super::slice::Slice;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, MAY_WRITE, Request, SlowPath};
use crate::data_plane::clients::acl::Permissions;
use crate::data_plane::clients::replies::reply_limit::REPLY_TOO_LARGE;
use crate::data_plane::clients::{Blocked, Flags, Notifier};
use crate::data_plane::dataset::command_room::NO_ROOM;
use crate::data_plane::execution::audit;
use crate::data_plane::execution::monitor::{CommandSource, feed_monitors};
use crate::data_plane::execution::replicated::apply_on_keyspace;
use crate::data_plane::execution::run::{after_handler, reads_all_keys, run_nested_server_command};
use crate::data_plane::execution::{Recorder, only_key};
use crate::data_plane::persistence::snapshots::CowLimiter;
use crate::data_plane::replication::stream::Destinations;
use crate::data_plane::services::command_room::{needed_room, wait_for};
use crate::data_plane::services::headroom::make_room;
use crate::data_plane::services::{
    Placed, Router, StateChecks, apply_import_mode, drains_queue, kind_of, reconcile_clients,
};

const NO_ROOM_FOR_REPLY: &str =
    "OOM The reply is too large for the memory that 'maxmemory-rss' leaves";
/// The error that ends an abandoned run of a script. No client receives it.
pub(super) const RESTARTING: &str = "The script will be restarted";
const ONE_SHARD: &str = "Inside a script, this command would cover only one shard. Send it on its \
    own, or return to one shard and run 'shoal unshard'";
pub(super) const KILLED: &str = "Script killed by user with SCRIPT KILL...";

/// The restrictions under which a script runs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Restrictions {
    /// Whether the script was called with a read-only command, such as `EVAL_RO`.
    pub(crate) read_only: bool,
    pub(crate) flags: ScriptFlags,
    /// Whether memory was exhausted when the script started.
    pub(crate) out_of_memory: bool,
    /// Whether `ASKING` preceded the script.
    pub(crate) asking: bool,
    /// The slot of the script's keys, if it is restricted to one.
    pub(crate) slot: Option<Slot>,
}

impl Restrictions {
    pub(super) fn may_only_read(&self) -> bool {
        let declared = !self.flags.contains(ScriptFlags::UNDECLARED);
        self.read_only || declared && self.flags.contains(ScriptFlags::NO_WRITES)
    }

    /// Returns the slot of the script's keys, if it is restricted to one.
    pub(super) fn only_slot(&self) -> Option<Slot> {
        self.slot.filter(|_| !self.may_cross_slots())
    }

    pub(super) fn may_cross_slots(&self) -> bool {
        let free = ScriptFlags::UNDECLARED | ScriptFlags::ALLOW_CROSS_SLOT_KEYS;
        self.flags.intersects(free)
    }
}

/// Whether a script can be abandoned and run again later, because it has had no effects yet.
///
/// A running script cannot wait, since no other command may run meanwhile. Restarting lets other
/// clients run while a snapshot saves a large value that the script modifies but did not declare,
/// or until the script has the memory for a reply.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Restart {
    Impossible,
    Possible,
    /// This run is abandoned. Its further calls fail, and its reply is discarded.
    Required,
}

/// The execution state of a running script.
#[derive(Clone, Copy, Debug)]
pub(crate) struct State {
    pub(crate) client: ClientId,
    pub(crate) restrictions: Restrictions,
    /// The database that the script has selected.
    pub(crate) db: usize,
    /// Whether the script has called a write command. Later writes skip checks such as `maxmemory`,
    /// so that the script does not fail halfway through its changes.
    pub(super) wrote: bool,
    pub(super) slice: Slice,
    pub(super) restart: Restart,
    pub(super) reach: Reach,
}

impl State {
    pub(crate) fn new(client: ClientId, restrictions: Restrictions, db: usize) -> Self {
        Self {
            client,
            restrictions,
            db,
            wrote: false,
            slice: Slice::default(),
            restart: Restart::Impossible,
            reach: Reach::default(),
        }
    }
}

/// The [`ScriptHost`] that gives a running script access to the data plane.
pub(crate) struct Host<'a> {
    pub(super) plane: &'a mut DataPlane,
    pub(super) state: &'a mut State,
}

impl<'a> Host<'a> {
    pub(crate) const fn new(plane: &'a mut DataPlane, state: &'a mut State) -> Self {
        Self { plane, state }
    }

    /// Checks whether the script may call a command. Returns the slot of its keys, or the error.
    fn check(
        &mut self,
        spec: &'static CommandSpec,
        call: &HostCall<'_>,
    ) -> Result<Option<Slot>, Cow<'static, str>> {
        let (attributes, args) = (attributes(spec), call.args);
        let waits = spec.flags.contains(CommandFlags::BLOCKING)
            && !attributes.contains(Attributes::OPTIONAL_BLOCKING);
        let as_7_0 = self.plane.keyspace.options().encodings_of_7_0;
        let denied = spec.flags.contains(CommandFlags::NOSCRIPT)
            && !self.plane.executor.scripts.allow_noscript_commands;
        let unsupported = attributes.contains(Attributes::DENY_SCRIPT)
            || self.state.client.is_replay()
                && attributes.contains(Attributes::DENY_REPLAYED_SCRIPT);
        if denied || unsupported || waits && as_7_0 {
            return Err("This Redis command is not allowed from script".into());
        }
        if self.state.client.is_replay() {
            return Ok(None);
        }
        let (client, lua) = (self.state.client, Context::Lua);
        let denied = Permissions::of(self.plane).denied(client, self.state.db, spec, args, lua);
        if let Some((user, denied, spec)) = denied {
            let policy = self.plane.registry.access.users().policy();
            return Err(denied.text_in_script(&user, spec, policy).into());
        }
        if let Some(text) = Permissions::of(self.plane).hidden_effect(client, spec, args) {
            return Err(text.into());
        }
        let stale = self.plane.slow_path.contains(SlowPath::STALE);
        if stale && !spec.flags.contains(CommandFlags::STALE) {
            return Err("Can not execute the command on a stale replica".into());
        }
        self.check_write(spec)?;
        // Fail the command if it would modify a key that is being migrated, because a running
        // script cannot wait. This affects only undeclared keys: a script waits for its declared
        // keys before it starts.
        let slot = (self.plane.keyspace.unsharded_databases()).slot_of(self.state.db);
        if self
            .plane
            .resharding
            .key_migrations
            .holds_back(spec, args, slot)
        {
            // Clients repeat a command after `TRYAGAIN`, which is safe only if it had no effect.
            let code = if self.state.wrote { "ERR" } else { "TRYAGAIN" };
            let text = "A key that the script did not declare is being migrated";
            return Err(format!("-{code} {text}").into());
        }
        let may_allocate = self
            .state
            .restrictions
            .flags
            .contains(ScriptFlags::ALLOW_OOM)
            || self.state.wrote;
        if self.state.restrictions.out_of_memory
            && !may_allocate
            && spec.flags.contains(CommandFlags::DENYOOM)
            && !drains_queue(self.plane, spec)
        {
            return Err("-OOM command not allowed when used memory > 'maxmemory'.".into());
        }
        (self.plane.dataset.command_room.used_keys).add_command(&self.plane.keyspace, spec, args);
        if !meter::admits(self.plane, spec, call.encoded.len(), self.state.wrote) {
            return Err(format!("-{NO_ROOM}").into());
        }
        if spec.flags.contains(CommandFlags::WRITE) {
            self.state.wrote = true;
            if let Some(running) = &mut self.plane.executor.scripts.running {
                running.wrote = true;
            }
        }
        self.route(spec, args).map_err(Cow::Borrowed)
    }

    fn check_write(&self, spec: &CommandSpec) -> Result<(), Cow<'static, str>> {
        let may_change = CommandFlags::WRITE | CommandFlags::MAY_REPLICATE;
        if self.state.restrictions.may_only_read() && spec.flags.intersects(may_change) {
            return Err("Write commands are not allowed from read-only scripts.".into());
        }
        if !spec.flags.contains(CommandFlags::WRITE) || self.state.wrote {
            return Ok(());
        }
        let (plane, checks) = (&self.plane, StateChecks::of(self.plane));
        let caller = plane.clients.flags_of(self.state.client);
        if let Some(text) = checks.standby_error(caller) {
            return Err(Cow::Owned(format!("-{text}")));
        }
        let is_replication_link = caller.contains(Flags::REPLICA);
        if checks.is_read_only() && !is_replication_link {
            return Err("-READONLY You can't write against a read only replica.".into());
        }
        if plane.slow_path.contains(SlowPath::DISK)
            && !is_replication_link
            && let Some(text) = checks.disk_error()
        {
            return Err(Cow::Owned(format!("-{text}")));
        }
        if checks.lacks_replicas() {
            return Err("-NOREPLICAS Not enough good replicas to write.".into());
        }
        Ok(())
    }

    /// Checks that this node serves the command's keys, and returns their slot. Unless the script
    /// allows cross-slot access, the keys must also be in the script's slot.
    fn route(
        &mut self,
        spec: &'static CommandSpec,
        args: Args<'_>,
    ) -> Result<Option<Slot>, &'static str> {
        if !self.plane.env.settings.cluster_enabled {
            return Ok(None);
        }
        let (view, last) = (
            &*self.plane.env.view,
            &mut self.plane.executor.scripts.last_slot,
        );
        let (db, layout) = (self.state.db, view.databases());
        let needs_routing = || {
            let has_target = Attributes::TARGET_DATABASE_ARG | Attributes::TARGET_DATABASE_OPTION;
            spec.key_specs.is_empty()
                || !matches!(spec.handler, Handler::Keyspace(_))
                || attributes(spec).intersects(has_target)
                || layout.closed.contains(db)
        };
        let mut slot = match only_key(spec) {
            _ if view.uses_databases() && needs_routing() => None,
            _ if layout.unsharded.contains(db) => {
                (layout.unsharded.slot_of(db)).filter(|it| view.serves_unconditionally(*it))
            }
            Some(index) => last.fast_path_slot(view, args.get(index).into_iter()),
            None => last.fast_path_slot(view, spec.keys(args).map(|position| position.key)),
        };
        (self.state.reach).note_call(self.plane, (db, slot), spec, args);
        if slot.is_none() {
            slot = self.route_fully(spec, args)?;
        }
        if let (Some(slot), false) = (slot, self.state.restrictions.may_cross_slots()) {
            let first = *self.state.restrictions.slot.get_or_insert(slot);
            if first != slot {
                return Err("Script attempted to access keys that do not hash to the same slot");
            }
        }
        Ok(slot)
    }

    /// Routes a command that has no keys, or whose slot or database may be in a special state.
    #[inline(never)]
    fn route_fully(
        &self,
        spec: &'static CommandSpec,
        args: Args<'_>,
    ) -> Result<Option<Slot>, &'static str> {
        let (plane, db) = (&*self.plane, self.state.db);
        let (view, flags) = (&*plane.env.view, plane.clients.flags_of(self.state.client));
        let command = Placed { db, spec, args };
        if command.sees_one_shard(view, flags) {
            return Err(ONE_SHARD);
        }
        if spec.key_specs.is_empty() && !view.uses_databases() {
            return Ok(None);
        }
        if command.check_database(view, flags).is_err() {
            return Err("Script attempted to access a database that is closed or migrating");
        }
        let request = RouteRequest {
            kind: kind_of(spec, spec.flags),
            readonly_client: flags.reads_from_replicas(),
            asking: self.state.restrictions.asking,
            is_migrate: false,
        };
        let (router, keys) = (Router::of(plane), command.keys(view, flags));
        if keys.clone().next().is_none() || router.serves_as_one_server(flags, keys.clone()) {
            return Ok(None);
        }
        match router
            .route_in(db, spec, &request, keys.clone())
            .script_error_text()
        {
            Some(text) => Err(text),
            None => Ok(router.slot_of_all(keys)),
        }
    }

    fn run_on_keyspace(
        &mut self,
        spec: &'static CommandSpec,
        run: KeyspaceHandler,
        call: &HostCall<'_>,
        slot: Option<Slot>,
        reply: &mut Vec<u8>,
    ) {
        let plane = &mut *self.plane;
        let as_7_0 = plane.keyspace.options().encodings_of_7_0;
        if self.state.client.is_replay() {
            let writer = ReplyWriter::new(reply, call.version).with_seventeen_digits(as_7_0);
            apply_on_keyspace(
                plane,
                self.state.db,
                call.args,
                run,
                Blocking::Scripted,
                writer,
            );
            return;
        }
        if !(call.to_replicas && call.to_log)
            && plane.replication.sync.is_some()
            && spec.flags.contains(CommandFlags::WRITE)
        {
            let text = "ERR Synchronous replication allows writes only with redis.REPL_ALL";
            return ReplyWriter::new(reply, call.version).error(text);
        }
        let estimate = plane.telemetry.timing.estimate(spec);
        let began = estimate.is_none().then(|| {
            let timing = &mut plane.telemetry.timing;
            timing.begin_individual(plane.outbox.now.instant)
        });
        let databases = Permissions::of(plane).databases_from(self.state.db);
        let caller = plane.clients.get(self.state.client);
        let flags = caller.map_or(Flags::CLOSING, |session| session.flags);
        let restricted = caller.filter(|_| flags.contains(Flags::ACL_RESTRICTED));
        let all_keys = restricted.is_none_or(|session| {
            let (keyspace, is_managed) = (&mut plane.keyspace, plane.clients.management.is_some());
            reads_all_keys(
                keyspace,
                is_managed,
                &session.user,
                databases,
                spec,
                call.args,
            )
        });
        let untouched = flags.contains(Flags::NO_TOUCH)
            && !attributes(spec).contains(Attributes::ALWAYS_TOUCHES);
        plane.keyspace.set_no_touch(untouched);
        apply_import_mode(plane, self.state.client, spec);
        let is_write = spec.flags.contains(CommandFlags::WRITE);
        let limit = self.reply_limit(flags);
        let plane = &mut *self.plane;
        let room = if is_write {
            usize::MAX
        } else {
            meter::reply_max(plane)
        };
        let limit = limit.min(room);
        run(&mut Ctx {
            keyspace: &mut plane.keyspace,
            args: call.args,
            reply: ReplyWriter::new(reply, call.version)
                .limited(limit)
                .with_seventeen_digits(as_7_0),
            db: self.state.db,
            slot,
            hash: None,
            now: plane.outbox.now.unix(),
            from_primary: false,
            all_keys,
            blocking: Blocking::Scripted,
            effects: &mut plane.dataset.effects,
        });
        // The length of an incomplete reply is unknown, so each attempt raises the limit by half.
        let longer = (limit == room && reply.len() > limit).then(|| Shortage::new(0, 3 * limit));
        let mut shortage = needed_room(plane).or(longer);
        if reply.len() > limit {
            *reply = Vec::new();
            let text = if limit == room {
                NO_ROOM_FOR_REPLY
            } else {
                REPLY_TOO_LARGE
            };
            ReplyWriter::new(reply, call.version).error(text);
        }
        if let Some(need) = shortage
            && make_room(plane, need, is_write)
        {
            plane.keyspace.end_command();
            reply.clear();
            return self.run_on_keyspace(spec, run, call, slot, reply);
        }
        if is_write && plane.dataset.effects.dirty > 0 {
            plane.dataset.command_room.note_write();
        }
        shortage = shortage.or(meter::note_reply(plane, reply));
        if let Some(need) = shortage
            && self.state.restart == Restart::Possible
            // The next run needs the memory of this one again.
            && let held = plane.dataset.command_room.script as usize
            && wait_for(plane, Shortage::new(0, need.total().saturating_add(held)), false)
        {
            plane.dataset.command_room.is_retrying = true;
            self.state.restart = Restart::Required;
        }
        plane.replication.stream.has_unreplicated_writes |=
            !call.to_replicas && plane.dataset.effects.dirty > 0;
        // An export must see every change to a value that it is sending.
        if !call.to_replicas && !call.to_log && !plane.resharding.slot_migrations.has_exports() {
            plane.dataset.effects.propagation = Propagation::Nothing;
        }
        plane.replication.stream.set_destinations(Destinations {
            replicas: call.to_replicas,
            log: call.to_log,
        });
        let request = Request {
            args: call.args,
            raw: Some(call.encoded),
        };
        after_handler(plane, self.state.client, spec, request, self.state.db);
        if flags.contains(Flags::TRACKING) {
            Notifier::of(plane).track_reads(
                self.state.client,
                Some(self.state.db),
                spec,
                call.args,
            );
        }
        let stream = &mut plane.replication.stream;
        stream.set_destinations(Destinations::default());
        if audit::may_select(plane, spec)
            && let Some(event) = audit::event_of(plane, self.state.client, spec, call.args)
        {
            let event = event.in_database(self.state.db);
            plane.outbox.record(|| event.finish(reply));
        }
        let failed = reply.first() == Some(&b'-');
        if let Some(began) = began {
            Recorder::of(plane).end_timing(self.state.client, spec, call.args, began, failed);
        } else if let Some(nanos) = estimate {
            plane.telemetry.timing.count_estimated(spec, nanos, failed);
        }
    }

    /// Returns the length above which the reply of a call fails, whatever memory is free.
    fn reply_limit(&self, flags: Flags) -> usize {
        let plane = &*self.plane;
        let limits = &plane.clients.reply_limits;
        if plane.dataset.command_room.has_written()
            && let Some(caller) = plane.clients.get(self.state.client)
        {
            let dataset = plane.keyspace.memory_used().saturating_mul(2);
            return limits.without_budget(caller).saturating_add(dataset);
        }
        limits.of_script_call(flags, &plane.keyspace)
    }

    #[inline(never)]
    fn run_server_command(
        &mut self,
        spec: &'static CommandSpec,
        call: &HostCall<'_>,
        reply: &mut Vec<u8>,
    ) {
        if self.state.client.is_replay() {
            return self.replay_server_command(spec, call, reply);
        }
        let Some(session) = self.plane.clients.get_mut(self.state.client) else {
            return;
        };
        let start = session.output.len();
        let (version, blocked) = (session.version, session.blocked);
        session.version = call.version;
        session.db = self.state.db;
        run_nested_server_command(self.plane, self.state.client, spec, call.args);
        self.note_server_command(spec);
        if let Some(session) = self.plane.clients.get_mut(self.state.client) {
            session.version = version;
            self.state.db = session.db;
            reply.extend_from_slice(session.output.get(start..).unwrap_or_default());
            session.output.truncate(start);
        }
        self.suspend_if_blocked(blocked, call.version);
    }

    /// Makes the script wait if the command that it just called needs an answer from the control
    /// plane or the driver.
    ///
    /// Such a command blocks the calling client. Only the script should wait for the answer, so
    /// this method restores the client's previous blocked state, `before`.
    fn suspend_if_blocked(&mut self, before: Option<Blocked>, version: Version) {
        let client = self.state.client;
        let session = self.plane.clients.get(client);
        let now = session.and_then(|session| session.blocked);
        let Some(Blocked::Admin(ticket) | Blocked::Driver(ticket)) = now.filter(|_| now != before)
        else {
            return;
        };
        self.plane.clients.clear_blocked(client);
        if let Some(before) = before {
            self.plane.clients.block(client, before);
        }
        self.plane.executor.scripts.awaited = Some((ticket, version));
    }

    /// Decides whether the script must be restarted instead of calling this command.
    #[cold]
    fn update_restart(&mut self, spec: &CommandSpec, args: Args<'_>) {
        if CowLimiter::of(self.plane).holds_command(self.state.db, spec, args) {
            self.state.restart = Restart::Required;
            return;
        }
        // The other fast commands, such as `TIME` and `SELECT`, affect only the script itself.
        let is_repeatable =
            matches!(spec.handler, Handler::Keyspace(_)) || spec.flags.contains(CommandFlags::FAST);
        if !is_repeatable || spec.flags.intersects(MAY_WRITE) {
            self.state.restart = match self.plane.executor.scripts.is_overtaking {
                true => Restart::Required,
                false => Restart::Impossible,
            };
        }
    }

    #[cold]
    fn refuse(&mut self, spec: Option<&'static CommandSpec>, text: &str) -> Refused {
        let counted = text.strip_prefix('-').unwrap_or("ERR");
        self.plane.clients.errors.count(counted.as_bytes());
        if let Some(spec) = spec {
            self.plane.telemetry.timing.count_rejected(spec);
        }
        Refused::new(text)
    }
}

impl ScriptHost for Host<'_> {
    fn call(&mut self, call: &HostCall<'_>, reply: &mut Vec<u8>) -> Result<(), Refused> {
        reconcile_clients(self.plane);
        if self.state.restart == Restart::Required {
            return Err(Refused::new(RESTARTING));
        }
        // A killed script runs until its next tick, and must not begin to write in that time.
        if self
            .plane
            .executor
            .scripts
            .running
            .as_ref()
            .is_some_and(|it| it.killed)
        {
            return Err(self.refuse(None, KILLED));
        }
        let spec = match self.plane.env.names.resolve(call.args) {
            Ok(spec) => spec,
            Err(error) => {
                let text = match *error {
                    CommandError::WrongArity { .. } => {
                        "Wrong number of args calling Redis command from script"
                    }
                    _ => "Unknown Redis command called from script",
                };
                return Err(self.refuse(None, text));
            }
        };
        let slot = match self.check(spec, call) {
            Ok(slot) => slot,
            Err(text) => return Err(self.refuse(Some(spec), &text)),
        };
        if self.state.restart == Restart::Possible {
            self.update_restart(spec, call.args);
            if self.state.restart == Restart::Required {
                return Err(Refused::new(RESTARTING));
            }
        }
        CowLimiter::of(self.plane).enforce_hard_limit();
        let source = CommandSource::Script(self.state.client);
        feed_monitors(self.plane, source, true, spec, call.args);
        let start = reply.len();
        match spec.handler {
            Handler::Keyspace(run) => self.run_on_keyspace(spec, run, call, slot, reply),
            _ => self.run_server_command(spec, call, reply),
        }
        if self.state.restart == Restart::Required {
            reply.truncate(start);
            return Err(Refused::new(RESTARTING));
        }
        self.plane.telemetry.stats.commands += 1;
        if let Some([b'-', text @ ..]) = reply.get(start..) {
            self.plane.clients.errors.count(text);
        }
        Ok(())
    }

    fn waits(&mut self) -> bool {
        self.plane.executor.scripts.awaited.is_some() || self.pauses_after_command()
    }

    fn log(&mut self, level: LogLevel, text: &[u8]) {
        if self.state.restart != Restart::Required {
            self.plane.outbox.log(level, String::from_utf8_lossy(text));
        }
    }

    fn is_allowed(&mut self, args: Args<'_>) -> Option<bool> {
        let spec = self.plane.keyspace.extensions().commands().find(args)?;
        let permissions = Permissions::of(self.plane);
        Some(permissions.permits(self.state.client, self.state.db, spec, args))
    }

    fn clock(&mut self) -> Duration {
        self.read_clock()
    }

    fn tick(&mut self) -> Tick {
        self.check_slice()
    }

    fn is_overdue(&mut self) -> bool {
        self.is_slice_over()
    }
}
