//! Moves keys to other servers with `MIGRATE`, and whole slots with `CLUSTER MIGRATESLOTS`.
//!
//! Redis blocks during `MIGRATE`. Here only the calling client waits, while its keys are sent as
//! fast as the target accepts them ([`keys`]) over cached connections ([`links`]). For each key:
//!
//! 1. Writes to the key are delayed, as during `CLIENT PAUSE`, until its migration ends ([`held`]).
//!    It can still be read, and can expire or be evicted, as it could on the target.
//! 2. The key is sent. If the target refuses it or is unreachable, it stays and is writable again.
//! 3. Once the target confirms, the key is deleted and `DEL` is propagated. Delayed clients then
//!    find it missing, and are redirected if its slot is migrating.
//!
//! A script waits for its declared keys, and gets an error if it writes to an undeclared key that
//! is being migrated. No write can therefore reach a key that is about to be deleted.
//! `MIGRATE … COPY` delays no client.
//!
//! While writes are paused the replication offset must not change, so deletions wait. A node that
//! is demoted abandons its migrations and keeps the keys not yet deleted, as if it had crashed.
//!
//! Atomic slot migration ([`slots`]) uses Valkey 9's command syntax, and is called an *export* on
//! the source and an *import* on the target. The command replies once the target has accepted or
//! refused. Clients get no `ASK` or `TRYAGAIN`, only one short pause of writes to the slots. After
//! a failure before the commit, the slots stay here unchanged and the target discards the keys that
//! it received ([`imports`]).

mod client;
mod driver;
mod held;
mod imports;
mod keys;
mod large;
mod links;
mod request;
mod sender;
mod slots;

use std::collections::{BTreeMap, VecDeque};

use shoal_keyspace::Keyspace;
use shoal_keyspace::command::CommandSpec;
use shoal_resp::{Args, ReplyWriter, Version};
use shoal_slots::{ClusterView, Instant, Now, Slot, SlotSet};

use crate::data_plane::event::{DataEvent, LogLevel};
use crate::data_plane::outbox::{Followup, Outbox};
use crate::link::{DataLinkId, LinkInput};
use crate::slot_migration::{SlotMigration, ranges};

pub(crate) use keys::{KeyMigrationSpec, Migrated};
pub(crate) use request::{Credentials, Request, SlotRequest};
pub(crate) use sender::RestoreOptions;
pub(crate) use slots::SlotExportSpec;

use held::HeldKeys;
use imports::Imports;
use keys::KeyMigration;
use links::{IdleLink, IdleLinks};
use slots::SlotExport;

/// All running migrations, and the cache of idle connections.
///
/// After each event, the caller deletes the keys from [`Self::next_migrated`] and calls
/// [`Self::advance`].
#[derive(Debug, Default)]
pub(crate) struct Migrations {
    pub(crate) imports: Imports,
    keys: BTreeMap<DataLinkId, KeyMigration>,
    slots: BTreeMap<DataLinkId, SlotExport>,
    /// Finished or failed slot exports, newest first.
    ended: VecDeque<SlotMigration>,
    ended_max: usize,
    idle: IdleLinks,
    held: HeldKeys,
    next_link: u64,
}

impl Migrations {
    /// Returns the number of `MIGRATE` connections, for `INFO`.
    pub(crate) fn links(&self) -> usize {
        self.keys.len() + self.idle.len()
    }

    /// Returns the running and finished slot exports, for `CLUSTER GETSLOTMIGRATIONS`.
    pub(crate) fn rows(&self) -> Vec<SlotMigration> {
        let running = self.slots.values().map(SlotExport::info);
        running.chain(&self.ended).cloned().collect()
    }

    /// Sets the number of finished slot exports to keep.
    pub(crate) fn set_ended_max(&mut self, max: usize) {
        self.ended_max = max;
        self.ended.truncate(max);
    }

    /// Returns whether any of `slots` is being exported.
    pub(crate) fn is_exporting(&self, slots: &SlotSet) -> bool {
        let mut rows = self.slots.values().map(SlotExport::info);
        rows.any(|info| info.slots.intersects(slots))
    }

    /// Returns `true` if an atomic slot migration is running in either direction. The keyspace must
    /// then report every modified key and every flush.
    pub(crate) fn wants_touched(&self) -> bool {
        !self.slots.is_empty() || self.imports.is_active()
    }

    /// Returns whether any key or slot is locked against writes.
    pub(crate) fn holds_keys(&self) -> bool {
        !self.held.is_empty()
    }

    /// Returns whether a command must wait because it may modify a key that is being migrated.
    pub(crate) fn holds_back(&self, spec: &CommandSpec, args: Args<'_>) -> bool {
        !self.held.is_empty() && self.held.may_modify(spec, args)
    }

    /// Returns the time at which [`Self::handle_timeout`] must be called next.
    pub(crate) fn due(&self) -> Option<Instant> {
        let keys = self.keys.values().filter_map(KeyMigration::deadline).min();
        let slots = self.slots.values().map(SlotExport::due).min();
        keys.into_iter().chain(slots).min()
    }

    /// Starts a `MIGRATE`.
    pub(crate) fn send_keys(&mut self, spec: KeyMigrationSpec, outbox: &mut Outbox) {
        let now = outbox.now.instant;
        let request = &spec.request;
        if !request.copy {
            self.held.add(&spec.keys);
        }
        let idle = self
            .idle
            .take(&request.target, request.credentials.as_ref());
        let mut migration = KeyMigration::new(spec, now);
        match idle {
            Some(idle) => {
                migration.connected(now, idle.db);
                self.keys.insert(idle.link, migration);
            }
            None => self.dial(migration, outbox),
        }
    }

    /// Starts a slot export for `CLUSTER MIGRATESLOTS`.
    pub(crate) fn export_slots(&mut self, spec: SlotExportSpec, outbox: &mut Outbox) {
        let link = self.next_link_id();
        let (info, host, port) = (&spec.info, spec.host.clone(), spec.port);
        let text = format!(
            "Slot migration {} started: slots {} to node {}",
            info.name,
            ranges(&info.slots),
            info.target
        );
        outbox.log(LogLevel::Notice, text);
        outbox.push(DataEvent::LinkConnect { link, host, port });
        let export = SlotExport::new(spec, outbox.now.instant);
        self.slots.insert(link, export);
    }

    const fn next_link_id(&mut self) -> DataLinkId {
        self.next_link += 1;
        DataLinkId(self.next_link)
    }

    /// Requests a new connection for a `MIGRATE`.
    fn dial(&mut self, mut migration: KeyMigration, outbox: &mut Outbox) {
        let link = self.next_link_id();
        let target = &migration.spec().request.target;
        let host = String::from_utf8_lossy(&target.host).into_owned();
        match target.port() {
            Some(port) => outbox.push(DataEvent::LinkConnect { link, host, port }),
            None => migration.fail_io(),
        }
        self.keys.insert(link, migration);
    }

    /// Handles an event of a migration's connection.
    pub(crate) fn handle_link(
        &mut self,
        link: DataLinkId,
        input: LinkInput<'_>,
        outbox: &mut Outbox,
    ) {
        let now = outbox.now;
        if let Some(export) = self.slots.get_mut(&link) {
            export.handle_link(now, input);
        } else if let Some(migration) = self.keys.get_mut(&link) {
            if migration.handle_link(now.instant, input)
                && let Some(migration) = self.keys.remove(&link)
            {
                self.dial(migration, outbox);
            }
        } else if let LinkInput::Closed | LinkInput::Bytes(_) = input
            && self.idle.forget(link)
            && let LinkInput::Bytes(_) = input
        {
            // Unsolicited data makes an idle connection unusable.
            outbox.push(DataEvent::LinkClose { link });
        }
    }

    /// Fails the migrations that have timed out, and sends the next keys of slot exports.
    pub(crate) fn handle_timeout(&mut self, keyspace: &Keyspace, now: Now) {
        let late = |deadline| deadline <= now.instant;
        for migration in self.keys.values_mut() {
            if migration.deadline().is_some_and(late) {
                migration.fail_io();
            }
        }
        for export in self.slots.values_mut() {
            export.handle_timeout(keyspace, now);
        }
    }

    /// Records that a key was modified, so that slot exports send it again.
    pub(crate) fn touch(&mut self, db: usize, key: &[u8]) {
        if !self.slots.is_empty() {
            let slot = Slot::of_key(key);
            for export in self.slots.values_mut() {
                export.touch(slot, db, key);
            }
        }
    }

    /// Updates the slot exports after the cluster view has changed.
    pub(crate) fn view_changed(&mut self, view: &ClusterView, now: Now) {
        for export in self.slots.values_mut() {
            export.view_changed(view, now);
        }
    }

    /// Cancels all outgoing slot migrations that have not sent `COMMIT` yet. After `COMMIT`, a
    /// migration cannot be canceled, because its target may already own the slots.
    pub(crate) fn cancel_exports(
        &mut self,
        state: &'static str,
        message: &str,
        outbox: &mut Outbox,
    ) {
        for export in self.slots.values_mut() {
            export.cancel(outbox.now, state, message);
        }
        outbox.then(Followup::AdvanceMigrations);
    }

    /// Fails all incoming and outgoing slot migrations. Called when keys are removed in bulk, for
    /// example by a flush or a reload.
    pub(crate) fn fail_slots(&mut self, reason: &str, outbox: &mut Outbox) {
        self.cancel_exports("failed", reason, outbox);
        self.imports.abort_all(reason, outbox);
    }

    /// Fails all outgoing migrations, because this node has become a replica. Keys that the target
    /// has already stored are not deleted locally.
    pub(crate) fn abandon(&mut self, text: &str, outbox: &mut Outbox) {
        for export in self.slots.values_mut() {
            export.end(outbox.now, "failed", "This node is no longer a primary");
        }
        self.update_exports(outbox);
        for (link, migration) in core::mem::take(&mut self.keys) {
            outbox.push(DataEvent::LinkClose { link });
            self.finish(migration.spec(), Err(text), outbox);
        }
    }

    /// Takes the next batch of migrated keys, which the caller must delete.
    pub(crate) fn next_migrated(&mut self) -> Option<Migrated> {
        self.keys.values_mut().find_map(KeyMigration::take_migrated)
    }

    /// Sends each migration's pending data to its target, and completes finished migrations.
    ///
    /// `may_pause` allows an outgoing slot migration to pause writes to its slots now. It must be
    /// `false` while a long-running script is unfinished.
    pub(crate) fn advance(&mut self, keyspace: &Keyspace, may_pause: bool, outbox: &mut Outbox) {
        for (&link, migration) in &mut self.keys {
            loop {
                migration.send(keyspace, outbox.now.unix());
                let Some(bytes) = migration.next_piece() else {
                    break;
                };
                outbox.push(DataEvent::LinkWrite { link, bytes });
            }
        }
        let done = |(link, migration): (&DataLinkId, &KeyMigration)| {
            migration.outcome().is_some().then_some(*link)
        };
        let done: Vec<DataLinkId> = self.keys.iter().filter_map(done).collect();
        for link in done {
            if let Some(migration) = self.keys.remove(&link) {
                self.keep_or_close(link, &migration, outbox);
                let outcome = migration.outcome().unwrap_or(&Ok(()));
                let outcome = outcome.as_ref().copied().map_err(String::as_str);
                self.finish(migration.spec(), outcome, outbox);
            }
        }
        for (&link, export) in &mut self.slots {
            export.advance(outbox.now, may_pause);
            while let Some(bytes) = export.next_piece() {
                outbox.push(DataEvent::LinkWrite { link, bytes });
            }
        }
        self.update_exports(outbox);
    }

    fn keep_or_close(&mut self, link: DataLinkId, migration: &KeyMigration, outbox: &mut Outbox) {
        let superfluous = if migration.is_link_reusable() {
            let idle = IdleLink::of(link, migration.spec(), outbox.now.instant);
            self.idle.keep(idle)
        } else {
            Some(link)
        };
        if let Some(link) = superfluous {
            outbox.push(DataEvent::LinkClose { link });
        }
    }

    /// Unlocks the keys of a finished `MIGRATE` and replies to its client.
    fn finish(&mut self, spec: &KeyMigrationSpec, outcome: Result<(), &str>, outbox: &mut Outbox) {
        if !spec.request.copy {
            self.held.remove(&spec.keys);
            outbox.then(Followup::ReleaseHeld);
        }
        let mut reply = Vec::new();
        let mut writer = ReplyWriter::new(&mut reply, Version::Resp2);
        match outcome {
            Ok(()) => writer.ok(),
            Err(text) => writer.error(text),
        }
        outbox.answer(spec.ticket, reply);
    }

    /// Answers pending `CLUSTER MIGRATESLOTS` commands, removes the outgoing slot migrations that
    /// have ended, and updates the set of slots whose writes are paused.
    fn update_exports(&mut self, outbox: &mut Outbox) {
        if self.slots.is_empty() {
            return;
        }
        self.answer_requesters(outbox);
        let ended =
            |(link, export): (&DataLinkId, &SlotExport)| export.has_ended().then_some(*link);
        let ended: Vec<DataLinkId> = self.slots.iter().filter_map(ended).collect();
        for link in ended {
            outbox.push(DataEvent::LinkClose { link });
            if let Some(info) = self.slots.remove(&link).map(SlotExport::into_info) {
                let text = format!(
                    "Slot migration {} has ended: {} {}",
                    info.name, info.state, info.message
                );
                outbox.log(LogLevel::Notice, text);
                self.ended.push_front(info);
            }
        }
        self.ended.truncate(self.ended_max);
        let mut held = SlotSet::new();
        for export in self.slots.values().filter(|export| export.pauses_writes()) {
            held.union_with(&export.info().slots);
        }
        if self.held.set_slots(held) {
            outbox.then(Followup::ReleaseHeld);
        }
    }

    /// Replies to the clients that are waiting in `CLUSTER MIGRATESLOTS`.
    ///
    /// A client gets an error as soon as one of its target nodes refuses. It gets `OK` once each
    /// target has either accepted or taken too long to answer.
    fn answer_requesters(&mut self, outbox: &mut Outbox) {
        let links: Vec<DataLinkId> = self.slots.keys().copied().collect();
        for link in links {
            let Some(export) = self.slots.get_mut(&link) else {
                continue;
            };
            let Some(requester) = export.take_answered(outbox.now) else {
                continue;
            };
            let mut reply = Vec::new();
            let mut writer = ReplyWriter::new(&mut reply, Version::Resp2);
            if export.has_ended() && export.info().state != "success" {
                let info = export.info();
                let why = match info.message.as_str() {
                    "" => info.state,
                    message => message,
                };
                writer.error(&format!(
                    "ERR Cannot migrate slots {} to node {}: {why}",
                    ranges(&info.slots),
                    info.target
                ));
            } else if self
                .slots
                .values()
                .any(|job| job.requester() == Some(requester))
            {
                continue;
            } else {
                writer.ok();
            }
            outbox.answer(requester, reply);
        }
    }

    /// Closes the connections that have been idle for too long.
    pub(crate) fn close_idle_links(&mut self, outbox: &mut Outbox) {
        for link in self.idle.take_expired(outbox.now.instant) {
            outbox.push(DataEvent::LinkClose { link });
        }
    }
}
