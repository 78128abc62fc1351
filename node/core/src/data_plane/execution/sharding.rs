//! Detects the commands and transactions that work only because their database is unsharded.

use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, FindKeys, attributes};
use shoal_resp::Args;
use shoal_slots::Slot;

use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, is_word};
use crate::data_plane::clients::Flags;
use crate::data_plane::clients::transactions::Transaction;
use crate::data_plane::replication::sync::RUNS_SCRIPT;
use crate::data_plane::services::{Placed, is_shard_pubsub};
use crate::data_plane::stats::sharding::Use;

/// The clients that are no applications, and that group keys by the current layout.
pub(super) const UNCOUNTED: Flags = Flags::FOLLOWER.union(Flags::NODE);

/// Counts a command outside a transaction or a script, if sharding `db` would break it.
#[inline]
pub(super) fn note_command(
    plane: &mut DataPlane,
    caller: Flags,
    db: usize,
    spec: &'static CommandSpec,
    args: Args<'_>,
) {
    if args.len() > 2 && plane.keyspace.unsharded_databases().contains(db) {
        check_command(plane, caller, db, spec, args);
    }
}

#[inline(never)]
fn check_command(
    plane: &mut DataPlane,
    caller: Flags,
    db: usize,
    spec: &'static CommandSpec,
    args: Args<'_>,
) {
    if caller.intersects(UNCOUNTED) || attributes(spec).intersects(RUNS_SCRIPT) {
        return;
    }
    let kind = match caller.intersects(Flags::SEES_ONE_SERVER) && is_split_by_proxy(spec) {
        true => Use::SplitCommand,
        false => Use::Command,
    };
    if let Some(keys) = in_two_slots(keys_of(spec, args)).or_else(|| foreign_pattern(spec, args)) {
        let (stats, now) = (&mut plane.telemetry.sharding, plane.outbox.now.instant);
        stats.count(now, (db, kind), spec.name, &keys);
    }
}

/// Counts a `FLUSHDB` on `proxy-port`, which would no longer be atomic if its database were sharded.
#[inline]
pub(super) fn note_flush(plane: &mut DataPlane, client: ClientId, spec: &'static CommandSpec) {
    if !attributes(spec).contains(Attributes::COVERS_DATABASE)
        || !spec.flags.contains(CommandFlags::WRITE)
    {
        return;
    }
    let (caller, db) = (plane.clients.flags_of(client), plane.clients.db_of(client));
    if caller.intersects(Flags::SEES_ONE_SERVER)
        && !caller.intersects(UNCOUNTED)
        && plane.keyspace.unsharded_databases().contains(db)
    {
        let (stats, now) = (&mut plane.telemetry.sharding, plane.outbox.now.instant);
        stats.count(now, (db, Use::SplitCommand), spec.name, &[]);
    }
}

/// Counts a `MOVE` or `COPY` to another database, which only one server can execute.
pub(super) fn note_target(
    plane: &mut DataPlane,
    client: ClientId,
    spec: &'static CommandSpec,
    args: Args<'_>,
) {
    let db = plane.clients.db_of(client);
    if (Placed { db, spec, args }.target()).is_some_and(|(target, _)| target != db) {
        let (stats, now) = (&mut plane.telemetry.sharding, plane.outbox.now.instant);
        stats.count(now, (db, Use::Command), spec.name, args.get(1).as_slice());
    }
}

/// Counts a transaction that is about to run, if sharding its database would break it.
pub(super) fn note_transaction(plane: &mut DataPlane, client: ClientId, transaction: &Transaction) {
    if !plane.env.view.uses_databases() || plane.clients.flags_of(client).intersects(UNCOUNTED) {
        return;
    }
    if plane.clients.flags_of(client).contains(Flags::ONE_SERVER) {
        note_refusal_by_proxy(plane, client, transaction);
    }
    let covers = |spec| attributes(spec).contains(Attributes::COVERS_DATABASE);
    let commands = (transaction.commands_with_db())
        .filter(|(_, it)| !it.spec.key_specs.is_empty() || covers(it.spec));
    let mut databases = commands.clone().map(|it| it.0);
    let Some(db) = databases.find(|db| plane.keyspace.unsharded_databases().contains(*db)) else {
        return;
    };
    let commands = commands.filter(|it| it.0 == db).map(|it| it.1);
    let watched = transaction.watched_keys().filter(|it| it.0 == db);
    let named = commands.clone().flat_map(|it| keys_of(it.spec, it.args()));
    let (stats, now) = (&mut plane.telemetry.sharding, plane.outbox.now.instant);
    let mut count = |name, keys: &[&[u8]]| stats.count(now, (db, Use::Transaction), name, keys);
    if let Some(keys) = in_two_slots(watched.map(|it| it.1).chain(named)) {
        return count("multi", &keys);
    }
    for command in commands {
        if covers(command.spec) {
            return count(command.spec.name, &[]);
        }
        if let Some(keys) = foreign_pattern(command.spec, command.args()) {
            return count(command.spec.name, &keys);
        }
    }
}

/// Counts a transaction with a command that a proxy would not queue.
fn note_refusal_by_proxy(plane: &mut DataPlane, client: ClientId, transaction: &Transaction) {
    let db = plane.clients.db_of(client);
    let mut specs = transaction.commands().map(|it| it.spec);
    let refused = specs.find(|spec| attributes(spec).contains(Attributes::NO_PROXY_MULTI));
    let selects = transaction.selected.is_some_and(|last| last != db)
        || transaction.commands_with_db().any(|(other, _)| other != db);
    if let Some(name) = refused
        .map(|spec| spec.name)
        .or(selects.then_some("select"))
    {
        let (stats, now) = (&mut plane.telemetry.sharding, plane.outbox.now.instant);
        stats.count(now, (db, Use::ServerCommand), name, &[]);
    }
}

/// Returns the keys of a command. A shard channel is none, because it belongs to no database.
pub(super) fn keys_of<'a>(
    spec: &'static CommandSpec,
    args: Args<'a>,
) -> impl Iterator<Item = &'a [u8]> {
    let keys = spec.keys(args).map(|it| it.key);
    keys.filter(move |_| !is_shard_pubsub(spec))
}

/// Returns the key of a `SORT`, and a `BY` or `GET` pattern that can name a key of another slot.
pub(super) fn foreign_pattern<'a>(spec: &CommandSpec, args: Args<'a>) -> Option<[&'a [u8]; 2]> {
    if !attributes(spec).contains(Attributes::READS_UNNAMED_KEYS) {
        return None;
    }
    let (key, mut words) = (args.get(1)?, args.iter().skip(2));
    loop {
        let option = words.find(|it| ["BY", "GET", "STORE"].iter().any(|w| is_word(it, w)))?;
        let value = words.next()?;
        let names_keys = (is_word(option, "BY") && value.contains(&b'*'))
            || (is_word(option, "GET") && value != b"#");
        if names_keys && Slot::of_pattern(value) != Some(Slot::of_key(key)) {
            return Some([key, value]);
        }
    }
}

/// Returns the first key, and one whose name has another slot. A single key is not hashed.
fn in_two_slots<'a>(mut keys: impl Iterator<Item = &'a [u8]>) -> Option<[&'a [u8]; 2]> {
    let (first, mut slot) = (keys.next()?, None);
    let other = keys.find(|key| {
        *key != first && Slot::of_key(key) != *slot.get_or_insert_with(|| Slot::of_key(first))
    })?;
    Some([first, other])
}

/// Returns whether the proxy can send one part of the command to each slot, as it does for `MGET`.
fn is_split_by_proxy(spec: &CommandSpec) -> bool {
    matches!(spec.key_specs, [rule] if matches!(rule.find, FindKeys::Range { .. }))
        && spec.tips.contains(&"request_policy:multi_shard")
}
