//! Propagates writes to the replicas and the AOF.

use shoal_keyspace::command::{CommandFlags, CommandSpec};
use shoal_keyspace::{Effects, Keyspace};
use shoal_replication::Primary;
use shoal_resp::Args;

use super::budget::check_budget_after_write;
use super::{check_maxmemory, flow_control, scheduler, update_slow_path};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, LogLevel, Outbox, Request, Settings, SlowPath};
use crate::data_plane::clients::{Clients, Notifier};
use crate::data_plane::persistence::aof::Aof;
use crate::data_plane::replication::Replication;
use crate::data_plane::replication::stream::{Listeners, Stream};
use crate::data_plane::resharding::slot_migration::SlotMigrations;
use crate::data_plane::stats::slot_stats::SlotStats;

/// Propagates commands to the replicas and the AOF.
pub(crate) struct Propagator<'a> {
    pub(crate) replication: &'a mut Replication,
    pub(crate) aof: &'a mut Aof,
    pub(crate) slot_stats: &'a mut SlotStats,
    pub(crate) slot_migrations: &'a mut SlotMigrations,
    pub(crate) effects: &'a mut Effects,
    pub(crate) keyspace: &'a Keyspace,
    pub(crate) settings: &'a Settings,
    pub(crate) outbox: &'a Outbox,
}

impl<'a> Propagator<'a> {
    /// Returns whether writes must be propagated. They must be if the AOF is enabled, if this node
    /// is a primary with a replication backlog or a replica, or if it is exporting slots.
    pub(crate) fn is_recorded(&self) -> bool {
        self.aof.is_appending()
            || self.slot_migrations.has_exports()
            || (self.replication.upstream.is_none() && self.replication.primary.has_backlog())
    }

    /// Propagates a command that the server itself generated, such as the `DEL` of an evicted key.
    pub(crate) fn command(mut self, db: usize, args: &[&[u8]]) {
        if self.is_recorded() {
            self.note_write(Args::from_slices(args));
            let (stream, mut to) = self.split();
            stream.feed_args(db, args, &mut to);
        }
    }

    /// Propagates a request unchanged.
    pub(crate) fn verbatim(mut self, db: usize, request: Request<'_>) {
        if self.is_recorded() {
            self.note_write(request.args);
            let (stream, mut to) = self.split();
            stream.feed_request(db, request, &mut to);
        }
    }

    /// Propagates the deletion of a key, as `UNLINK` if `lazy` is set.
    pub(crate) fn delete(self, db: usize, key: &[u8], lazy: bool) {
        self.command(db, &[if lazy { b"UNLINK" } else { b"DEL" }, key]);
    }

    /// Propagates the commands buffered since [`Stream::begin_unit`], as a transaction if there are
    /// several.
    pub(crate) fn end_unit(self) {
        let (stream, mut to) = self.split();
        stream.end_unit(&mut to);
    }

    /// Appends a command from the primary to the AOF.
    #[inline]
    pub(crate) fn raw(self, db: u32, command: &[u8]) {
        let (stream, mut to) = self.split();
        stream.feed(db, command, &mut to);
    }

    #[inline]
    fn effects(mut self, db: usize, spec: &CommandSpec, request: Request<'_>) {
        if let Some(sync) = self
            .replication
            .sync
            .as_mut()
            .filter(|_| self.effects.dirty > 0)
        {
            sync.note_write(Some(spec), request.args);
        }
        self.note_expiries();
        let (effects, stream, mut to) = self.split_with_effects();
        stream.propagate(effects, db, spec, request, &mut to);
    }

    fn expired(mut self) {
        self.note_expiries();
        let (effects, stream, mut to) = self.split_with_effects();
        stream.propagate_expired(effects, &mut to);
    }

    /// Keeps a read lease from covering the keys of a command that has its standard name.
    fn note_write(&mut self, args: Args<'_>) {
        if let Some(sync) = &mut self.replication.sync {
            let commands = self.keyspace.extensions().commands();
            sync.note_write(args.first().and_then(|name| commands.lookup(name)), args);
        }
    }

    #[inline]
    fn note_expiries(&mut self) {
        if let Some(sync) = &mut self.replication.sync {
            for gone in &self.effects.expired {
                sync.note_expiry(&gone.key);
            }
        }
    }

    #[inline]
    fn split(self) -> (&'a mut Stream, Listeners<'a>) {
        let (_, stream, to) = self.split_with_effects();
        (stream, to)
    }

    #[inline]
    fn split_with_effects(self) -> (&'a mut Effects, &'a mut Stream, Listeners<'a>) {
        let has_exports = self.slot_migrations.has_exports();
        let to = Listeners {
            primary: &mut self.replication.primary,
            aof: self.aof,
            slot_stats: self.settings.slot_stats.then_some(self.slot_stats),
            exports: has_exports.then_some(self.slot_migrations),
            keyspace: self.keyspace,
            now: self.outbox.now,
        };
        (self.effects, &mut self.replication.stream, to)
    }
}

/// Records the replication offset and the AOF position after a client's latest write. `WAIT` and
/// `WAITAOF` wait until these are acknowledged.
pub(crate) fn note_offset(clients: &mut Clients, client: ClientId, primary: &Primary, aof: &Aof) {
    if let Some(session) = clients.get_mut(client) {
        session.write_offset = primary.offset();
        session.write_position = aof.position();
    }
}

/// Propagates a client command's writes, and the deletions of keys that expired during the
/// command. Also notifies the clients that watch or track the modified keys.
pub(crate) fn propagate_effects(
    plane: &mut DataPlane,
    client: ClientId,
    db: usize,
    spec: &CommandSpec,
    request: Request<'_>,
) {
    let changed = plane.dataset.effects.dirty > 0;
    plane.persistence.dirty += plane.dataset.effects.dirty;
    // `PFCOUNT` changes only its cache.
    if changed && plane.replication.stream.is_open() && spec.flags.contains(CommandFlags::WRITE) {
        plane.dataset.command_room.note_write();
    }
    check_maxmemory(plane);
    check_budget_after_write(plane, db);
    if plane.keyspace.options().tracks_modification && changed {
        let now = plane.outbox.now.unix();
        plane
            .keyspace
            .record_modification(db, spec, request.args, now);
    }
    if changed && plane.slow_path.contains(SlowPath::REPLICA) {
        let ttl_keys = &mut plane.dataset.replica_ttl_keys;
        ttl_keys.remember(db, spec, request.args, &plane.keyspace);
    }
    // In a cluster, only `FLUSHDB` and `FLUSHALL` change keys without naming them.
    if changed && plane.resharding.slot_migrations.is_running() && spec.key_specs.is_empty() {
        let migrations = &mut plane.resharding.slot_migrations;
        migrations.fail_all(plane.outbox.now, "Data was flushed");
    }
    if plane.dataset.effects.flushed_all {
        scheduler::save_flushed(plane);
        // Update the flag that makes commands check for a running snapshot. `FLUSHALL` has just
        // canceled any background save, which may have allowed a snapshot for waiting replicas
        // to start.
        update_slow_path(plane);
    }
    if plane.dataset.effects.enabled && (changed || !plane.dataset.effects.expired.is_empty()) {
        Propagator::of(plane).effects(db, spec, request);
        flow_control::note_write(plane);
        if !plane.replication.stream.is_open() {
            note_offset(
                &mut plane.clients,
                client,
                &plane.replication.primary,
                &plane.persistence.aof,
            );
        }
    }
    if plane.keyspace.has_interests() {
        Notifier::of(plane).touched_keys(changed, Some(client));
    }
    if let Some(damage) = plane.dataset.effects.damaged.take() {
        let text = format!("Internal error in RDB reading -> {damage}");
        plane.outbox.log(LogLevel::Verbose, text);
    }
    plane.dataset.effects.clear();
}

/// Propagates the deletions made by background expiry or eviction, and sends the resulting
/// notifications to clients.
pub(crate) fn propagate_background_effects(plane: &mut DataPlane) {
    if !plane.dataset.effects.events.is_empty() {
        let events = core::mem::take(&mut plane.dataset.effects.events);
        Notifier::of(plane).publish_events(&events);
    }
    plane.persistence.dirty += plane.dataset.effects.expired.len() as u64;
    if plane.dataset.effects.enabled {
        Propagator::of(plane).expired();
    }
    if plane.keyspace.has_interests() {
        Notifier::of(plane).touched_keys(true, None);
    }
    plane.dataset.effects.clear();
}
