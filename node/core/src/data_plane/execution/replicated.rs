//! Applies commands from the primary or the AOF, without client checks or replies.

use bytes::Bytes;
use shoal_keyspace::command::{
    Attributes, CommandFlags, CommandSpec, Group, Handler, KeyspaceHandler, attributes,
};
use shoal_keyspace::{Blocking, Ctx, Effects, HashedKey};
use shoal_migration::Message;
use shoal_rdb::{DamagedValue, RdbErrorKind};
use shoal_resp::{Args, ReplyWriter};

use super::Resolved;
use super::monitor::{CommandSource, feed_monitors};
use super::scripts::{NO_SCRIPTING, replay_script};
use super::slot_deletion::replay_slot_deletion;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{SlowPath, printable};
use crate::data_plane::clients::Notifier;
use crate::data_plane::clients::pubsub::Topic;
use crate::data_plane::persistence::shutdown::requested_failover;
use crate::data_plane::replication::sync::RUNS_SCRIPT;
use crate::data_plane::replication::unapplied::ApplyError;
use crate::data_plane::resharding::slot_migration::SlotMigrator;
use crate::data_plane::services::{
    Publisher, check_maxmemory, is_shard_pubsub, reconcile_clients, scheduler,
};
use crate::messages::ToControl;

/// The result of [`apply_resolved`].
pub(crate) enum Applied {
    Done(Result<(), ApplyError>),
    /// The command needs this many bytes, and has changed nothing.
    Needs(usize),
}

/// Like [`apply_replicated`], with a fast path for a command on keys that is already `resolved`.
/// A data command may allocate only `room` bytes.
#[inline]
pub(crate) fn apply_resolved(
    plane: &mut DataPlane,
    db: usize,
    args: Args<'_>,
    resolved: Option<Resolved>,
    room: usize,
) -> Applied {
    match resolved {
        Some(Resolved { spec, run, key })
            if !spec.key_specs.is_empty()
                && spec.accepts_arg_count(args.len())
                && db < plane.env.settings.databases
                && !plane.slow_path.contains(SlowPath::MONITORED) =>
        {
            reconcile_clients(plane);
            plane.replication.last_applied = Some(spec);
            let room = room_for(spec, room);
            match within(plane, room, |it| apply_into_sink(it, db, args, run, key)) {
                Ok(damaged) => Applied::Done(check_reply(plane, spec, damaged)),
                Err(bytes) => Applied::Needs(bytes),
            }
        }
        _ => {
            let room = (plane.env.names.resolve(args)).map_or(usize::MAX, |it| room_for(it, room));
            within(plane, room, |it| apply_replicated(it, db, args))
                .map_or_else(Applied::Needs, Applied::Done)
        }
    }
}

/// Returns `room` for a command that is known to check it before any change, so that it can run again.
/// Scripts cannot, and other extensions rely on unlimited room in a replay.
#[inline]
fn room_for(spec: &CommandSpec, room: usize) -> usize {
    let is_known = spec.group != Group::Module || spec.name.eq_ignore_ascii_case("bf.reserve");
    match spec.handler {
        Handler::Keyspace(_) if is_known => room,
        _ => usize::MAX,
    }
}

/// Runs `apply` with `room` bytes. The error is the number of bytes that it needs instead.
#[inline]
fn within<T>(
    plane: &mut DataPlane,
    room: usize,
    apply: impl FnOnce(&mut DataPlane) -> T,
) -> Result<T, usize> {
    plane.keyspace.set_replicated_room(room);
    let result = apply(plane);
    let needed = plane.keyspace.needed_room().filter(|_| room < usize::MAX);
    plane.keyspace.set_replicated_room(usize::MAX);
    needed.map_or(Ok(result), |it| Err(it.total()))
}

/// Executes a command from the primary or the AOF, without client checks or a reply.
///
/// # Errors
/// Returns the command's error reply together with its likely cause, such as an unsupported
/// command or a dataset that has diverged.
pub(crate) fn apply_replicated(
    plane: &mut DataPlane,
    db: usize,
    args: Args<'_>,
) -> Result<(), ApplyError> {
    reconcile_clients(plane);
    if Message::is_syncslots(args) {
        // Ignore unknown messages, as Valkey does. A Valkey primary also forwards the
        // keepalives that it receives from the source.
        let message = Message::parse(args).ok().filter(|it| *it != Message::Ack);
        if let Some(Message::Departed(slots)) = &message {
            plane
                .resharding
                .slot_migrations
                .departures
                .add(slots, &plane.env.view);
        } else if let Some(message) = message.filter(|_| plane.env.settings.cluster_enabled) {
            let migrations = &mut plane.resharding.slot_migrations;
            if let Some(import) = migrations.replay(plane.outbox.now, &message) {
                SlotMigrator::of(plane).save_imported(&import.slots);
            }
            SlotMigrator::of(plane).hide_copies();
            // Count a change, so that a replica appends the message to its AOF.
            plane.persistence.dirty += 1;
        }
        return Ok(());
    }
    let spec = match plane.persistence.is_loading_files() {
        true => plane.env.names.resolve_stored(args),
        false => plane.env.names.resolve(args),
    };
    let spec = spec.map_err(ApplyError::unknown)?;
    plane.replication.last_applied = Some(spec);
    if db >= plane.env.settings.databases {
        return Err(ApplyError::unknown("ERR DB index is out of range"));
    }
    for executed in [false, true] {
        // Show the command to `MONITOR` clients. `feed_monitors` expects two calls per command,
        // one before and one after execution. It shows the command in only one of them.
        feed_monitors(plane, CommandSource::Primary(db), executed, spec, args);
    }
    let attributes = attributes(spec);
    if attributes.contains(Attributes::PUBLISHES) {
        let topic = if is_shard_pubsub(spec) {
            Topic::Shard
        } else {
            Topic::Channel
        };
        let arg = |index| args.get(index).unwrap_or_default();
        Publisher::of(plane).deliver(topic, arg(1), arg(2));
        return Ok(());
    }
    if attributes.contains(Attributes::STARTS_FAILOVER) {
        if let Some(message) = requested_failover(args, plane.env.view.me().id) {
            plane.outbox.send_to_control(message);
        }
        return Ok(());
    }
    if attributes.contains(Attributes::SETS_SLOT) {
        plane
            .resharding
            .slot_migrations
            .departures
            .handle_set_slot(args, &plane.env.view);
        let args = args.iter().skip(2).map(Bytes::copy_from_slice).collect();
        plane.outbox.send_to_control(ToControl::SlotChange { args });
        return Ok(());
    }
    if attributes.contains(Attributes::DELETES_SLOTS) {
        let is_subcommand = spec.name.contains('|');
        return replay_slot_deletion(plane, args, is_subcommand).map_err(ApplyError::answered);
    }
    if attributes.contains(Attributes::MANAGES_FUNCTIONS) {
        plane.persistence.dirty += 1;
        if !spec.flags.contains(CommandFlags::WRITE) {
            return Err(ApplyError::answered("ERR syntax error".into()));
        }
        replay_script(plane, db, spec, args);
        let error = plane.clients.sink.strip_prefix(b"-");
        let error = error.map(|text| printable(text.trim_ascii_end()));
        return error.map_or(Ok(()), |text| Err(ApplyError::answered(text)));
    }
    if let Some(text) = NO_SCRIPTING.filter(|_| attributes.intersects(RUNS_SCRIPT)) {
        return Err(ApplyError::missing_feature(text));
    }
    let mut damaged = None;
    match spec.handler {
        Handler::Keyspace(run) => damaged = apply_into_sink(plane, db, args, run, None),
        _ if attributes.contains(Attributes::REPLAYED) => replay_script(plane, db, spec, args),
        _ => return Err(ApplyError::for_clients(spec)),
    }
    check_reply(plane, spec, damaged)
}

/// Executes a data command, and leaves its reply in the sink.
#[inline]
fn apply_into_sink(
    plane: &mut DataPlane,
    db: usize,
    args: Args<'_>,
    run: KeyspaceHandler,
    key: Option<HashedKey>,
) -> Option<DamagedValue> {
    let mut reply = core::mem::take(&mut plane.clients.sink);
    reply.clear();
    let writer = ReplyWriter::new(&mut reply, shoal_resp::Version::Resp2);
    let damaged = apply_with_key(plane, db, args, run, key, Blocking::Forbidden, writer);
    plane.clients.sink = reply;
    damaged
}

/// Counts an executed command, and returns the error that it has left in the sink, if any.
#[inline]
fn check_reply(
    plane: &mut DataPlane,
    spec: &'static CommandSpec,
    damaged: Option<DamagedValue>,
) -> Result<(), ApplyError> {
    let error = plane.clients.sink.strip_prefix(b"-");
    plane.telemetry.timing.count_untimed(spec, error.is_some());
    match error {
        Some(text) => {
            let text = String::from_utf8_lossy(text).trim_end().to_owned();
            Err(match (spec.handler, damaged.map(|it| it.kind)) {
                (_, Some(RdbErrorKind::Module(_) | RdbErrorKind::BadModuleValue(_))) => {
                    ApplyError::module_value(text)
                }
                (Handler::Keyspace(_), _) => ApplyError::answered(text),
                _ => ApplyError::of_script(text),
            })
        }
        None => Ok(()),
    }
}

/// Executes a data command that came from the primary or the AOF. Its effects are not
/// propagated, because sub-replicas receive the primary's stream verbatim.
///
/// Returns the serialized value that the command has rejected, if any.
pub(super) fn apply_on_keyspace(
    plane: &mut DataPlane,
    db: usize,
    args: Args<'_>,
    run: KeyspaceHandler,
    blocking: Blocking,
    reply: ReplyWriter<'_>,
) -> Option<DamagedValue> {
    apply_with_key(plane, db, args, run, None, blocking, reply)
}

/// Like [`apply_on_keyspace`]. `key` is the command's only key, if that is already hashed.
#[inline]
fn apply_with_key(
    plane: &mut DataPlane,
    db: usize,
    args: Args<'_>,
    run: KeyspaceHandler,
    key: Option<HashedKey>,
    blocking: Blocking,
    reply: ReplyWriter<'_>,
) -> Option<DamagedValue> {
    let mut effects = Effects::new(false);
    effects.wanted_events = plane.dataset.effects.wanted_events;
    run(&mut Ctx {
        keyspace: &mut plane.keyspace,
        args,
        reply,
        db,
        slot: key.and_then(|key| key.slot()),
        hash: key.map(|key| key.hash()),
        now: plane.outbox.now.unix(),
        from_primary: true,
        all_keys: true,
        blocking,
        effects: &mut effects,
    });
    plane.persistence.dirty += effects.dirty;
    if plane.keyspace.options().tracks_modification
        && effects.dirty > 0
        && let Ok(spec) = plane.env.names.resolve(args)
    {
        let now = plane.outbox.now.unix();
        plane.keyspace.record_modification(db, spec, args, now);
    }
    if effects.flushed_all {
        scheduler::save_flushed(plane);
    }
    check_maxmemory(plane);
    plane.telemetry.stats.commands += 1;
    if !effects.events.is_empty() {
        Notifier::of(plane).publish_events(&effects.events);
    }
    effects.damaged
}
