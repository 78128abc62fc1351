//! Writes the journal of migrations, and deletes the copies that it records.

use core::time::Duration;

use shoal_migration::{Direction, Journal, Message, MigrationId};
use shoal_resp::{ReplyWriter, Version};
use shoal_slots::{Slot, SlotSet};

use super::copies::copies_of;
use super::{SlotMigrations, SlotMigrator};
use crate::data_plane::base::Followup;
use crate::data_plane::persistence::set_aside::SetAside;
use crate::messages::ToControl;

/// The first major version of Valkey whose replicas accept `CLUSTER SYNCSLOTS`.
const SYNCSLOTS_MAJOR_MIN: u32 = 9;
/// The time in which a promotion reaches the target of an export, and an earlier claim of that target
/// reaches this node.
const CLAIM_DELAY: Duration = Duration::from_secs(1);

impl SlotMigrator<'_> {
    /// Applies `message` to the journal, and appends it to the replication stream and the AOF.
    pub(super) fn journal(&mut self, message: &Message) {
        let (now, migrations) = (self.outbox.now, &mut self.resharding.slot_migrations);
        match message {
            Message::Finish { .. } => drop(migrations.replay(now, message)),
            _ => drop(migrations.copies.apply(message)),
        }
        let mut command = Vec::new();
        message.encode(&mut command);
        self.persistence.aof.command(now.unix(), 0, &command);
        // Redis replicas log an error for each message. Spare them those of an export, without
        // which a promoted replica merely reports leftover keys as an open slot.
        let is_optional = matches!(message, Message::ExportBegin { .. } | Message::ExportEnd(_));
        if !is_optional || self.replicas_accept_syncslots() {
            self.replication.stream.feed_replicas_encoded(
                0,
                &command,
                &mut self.replication.primary,
            );
        }
    }

    fn replicas_accept_syncslots(&self) -> bool {
        let primary = &self.replication.primary;
        let mut versions = primary.replicas().map(|it| it.major_version());
        versions.all(|major| major >= Some(SYNCSLOTS_MAJOR_MIN))
    }

    /// Notifies the replicas that the keys of `slots` are about to be deleted because another shard
    /// owns them.
    pub(crate) fn announce_departure(&mut self, slots: &SlotSet) {
        let slots = slots.difference(&self.env.view.my_slots());
        let has_keys = |slot| self.keyspace.count_keys_in_slot(slot) > 0;
        if self.is_primary() && self.replicas_accept_syncslots() && slots.iter().any(has_keys) {
            let mut command = Vec::new();
            Message::Departed(Box::new(slots)).encode(&mut command);
            self.replication.stream.feed_replicas_encoded(
                0,
                &command,
                &mut self.replication.primary,
            );
        }
    }

    /// Treats the imports in the journal as complete, because this replica has a new primary.
    pub(crate) fn handle_new_primary(&mut self) {
        let records = self.resharding.slot_migrations.journal().records();
        let incomplete = records.iter().filter(|record| !record.complete);
        for message in Vec::from_iter(incomplete.map(|record| Message::Complete(record.id))) {
            self.resharding.slot_migrations.copies.apply(&message);
            let mut command = Vec::new();
            message.encode(&mut command);
            let aof = &mut self.persistence.aof;
            aof.command(self.outbox.now.unix(), 0, &command);
        }
    }

    /// Handles the promotion of this replica.
    ///
    /// The old primary may have taken over the slots of a complete import without announcing that.
    /// Its config epoch then equals that of this node's election, and it could win the shard back
    /// when the collision is resolved. This node therefore takes a greater epoch.
    ///
    /// The old primary may also have granted the takeover of an export. Writes to those slots wait
    /// until the target's claim, if there is one, has arrived.
    pub(crate) fn handle_promotion(&mut self) {
        let reason = "A failover occurred during slot import";
        self.resharding.slot_migrations.set_interruption(reason);
        let exported = self
            .resharding
            .slot_migrations
            .copies
            .slots(Direction::Export);
        if !exported.is_empty() {
            let until = self.outbox.now.instant + CLAIM_DELAY;
            self.resharding.slot_migrations.inherited = Some((Box::new(exported), until));
        }
        let owned = self.env.view.my_slots();
        let mut records = self.resharding.slot_migrations.journal().records().iter();
        if let Some(record) = records.find(|it| {
            it.direction == Direction::Import && it.complete && !it.slots.intersects(&owned)
        }) {
            self.outbox
                .send_to_control(ToControl::FenceTarget(record.id));
        }
    }

    /// Schedules the deletion of the keys of those `slots` that are known to be copies. Returns the
    /// other slots, which include those of interrupted exports.
    pub(crate) fn delete_journaled(&mut self, slots: &SlotSet) -> SlotSet {
        if !self.is_primary() {
            return slots.clone();
        }
        let migrations = &mut self.resharding.slot_migrations;
        let mut journaled = migrations.importing();
        for record in migrations.journal().records() {
            if migrations.has_export(record.id) {
                journaled.union_with(&record.slots);
            }
        }
        migrations.copies.delete(&slots.intersection(&journaled));
        slots.difference(&journaled)
    }

    /// Leaves the lost slots of interrupted exports to the guard, because the journal does not record
    /// the grant. Returns these exports, whose records must hide the keys until they are deleted.
    fn guard_interrupted_exports(&mut self) -> Vec<MigrationId> {
        let (migrations, view) = (&self.resharding.slot_migrations, &self.env.view);
        let mut waiting = Vec::new();
        for record in migrations.journal().records() {
            if record.direction == Direction::Import || migrations.has_export(record.id) {
                continue;
            }
            let lost = copies_of(record, view).difference(&migrations.importing());
            let has_keys = |slot| self.keyspace.count_keys_in_slot(slot) > 0;
            if SetAside::is_enabled(&self.env.config) && lost.iter().any(has_keys) {
                let slots = self
                    .persistence
                    .set_aside
                    .lost_slots
                    .get_or_insert_default();
                slots.union_with(&lost);
                waiting.push(record.id);
            }
        }
        waiting
    }

    /// Fails all migrations and deletes their copies at once, before an RDB file replaces the
    /// dataset. The file may lack the copies, in which case the replicas would keep theirs.
    pub(crate) fn end_for_reload(&mut self) {
        let migrations = &mut self.resharding.slot_migrations;
        migrations.fail_for_reload(self.outbox.now);
        // The reload itself has closed the gate.
        if !self.resharding.slot_migrations.is_idle() {
            self.advance_all();
        }
        if self.resharding.slot_migrations.is_deleting() && self.may_propagate() {
            let rest = self.delete_keys(
                self.resharding.slot_migrations.copies.deleting(),
                usize::MAX,
            );
            self.resharding.slot_migrations.copies.set_deleting(rest);
            self.outbox.then(Followup::ReleaseHeld);
        }
    }

    /// Applies the journal of an RDB file that has been loaded.
    pub(crate) fn restore(&mut self, journal: &Journal) {
        if self.env.settings.cluster_enabled {
            let migrations = &mut self.resharding.slot_migrations;
            migrations.restore(self.outbox.now, journal);
            self.hide_copies();
        }
    }

    /// Hides the keys that the journal identifies as copies.
    pub(crate) fn hide_copies(&mut self) {
        self.resharding
            .slot_migrations
            .copies
            .hide(&self.env.view, self.keyspace);
    }

    /// Ends the records of finished and interrupted migrations, and hides the remaining copies.
    pub(super) fn clean_up(&mut self) {
        if self.is_primary() && !self.persistence.is_loading_files() {
            let waiting = self.guard_interrupted_exports();
            let SlotMigrations {
                exports,
                imports,
                copies,
                may_receive_slots,
                ..
            } = &mut self.resharding.slot_migrations;
            if !*may_receive_slots {
                copies.end_interrupted(&self.env.view, |id| {
                    let mut exports = exports.iter().map(|job| job.machine.plan());
                    waiting.contains(&id)
                        || exports.any(|plan| plan.id == id)
                        || imports.iter().any(|job| job.plan.id == id)
                });
            }
            // Hide the keys first, which invalidates them in client-side caches.
            copies.hide(&self.env.view, self.keyspace);
            if copies.is_deleting() {
                self.delete_served_copies();
            }
            if self.resharding.slot_migrations.copies.due().is_none() {
                self.delete_copies();
            }
        }
        while self.may_propagate()
            && let Some(message) = self.resharding.slot_migrations.copies.next_end()
        {
            self.journal(&message);
        }
        self.hide_copies();
    }

    /// Deletes at once the copies in slots that clients can access, which happens only if an
    /// operator has forced the slots onto this node, or after a failover to a stale replica.
    fn delete_served_copies(&mut self) {
        let deleting = self.resharding.slot_migrations.copies.deleting();
        let is_served = |slot: &Slot| self.env.view.is_mine(*slot);
        let served: SlotSet = deleting.iter().filter(is_served).collect();
        if !served.is_empty() {
            self.delete_keys(served.clone(), usize::MAX);
            let rest = deleting.difference(&served);
            self.resharding.slot_migrations.copies.set_deleting(rest);
        }
    }

    /// Deletes a bounded number of copies, unless the replicas or the disk must catch up first.
    pub(super) fn delete_copies(&mut self) {
        let is_lagging = self.pause.slows_writes();
        let may_delete =
            self.resharding.slot_migrations.is_deleting() && self.may_propagate() && !is_lagging;
        if may_delete {
            let rest = self.delete_keys(
                self.resharding.slot_migrations.copies.deleting(),
                self.outbox.sizes.deletion_step_keys,
            );
            if rest.is_empty() {
                self.outbox.then(Followup::ReleaseHeld);
            }
            self.resharding.slot_migrations.copies.set_deleting(rest);
        }
        self.resharding.slot_migrations.copies.more_to_delete =
            may_delete && self.resharding.slot_migrations.is_deleting();
    }

    /// Deletes about `budget` keys of `slots`, and propagates that. Returns the remaining slots.
    fn delete_keys(&mut self, mut slots: SlotSet, mut budget: usize) -> SlotSet {
        if !self.persistence.aof.is_appending() && !self.replication.primary.has_backlog() {
            self.persistence.dirty += self.keyspace.drop_slots(slots.iter()) as u64;
            return SlotSet::new();
        }
        // Repeat this in each step, for the replicas that have attached since the last one.
        self.announce_departure(&slots);
        for slot in slots.clone().iter() {
            for db in 0..self.keyspace.database_count() {
                while self.keyspace.count_keys_of(db, slot) > 0 {
                    if budget == 0 {
                        return slots;
                    }
                    let mut keys = Vec::new();
                    let mut writer = ReplyWriter::new(&mut keys, Version::Resp2);
                    let mut add = |key: &[u8]| writer.bulk(key);
                    let most = self.outbox.sizes.deletion_command_keys;
                    let count = self.keyspace.delete_from_slot(db, slot, most, &mut add);
                    let mut command = Vec::with_capacity(keys.len() + 32);
                    let mut writer = ReplyWriter::new(&mut command, Version::Resp2);
                    writer.array(1 + count);
                    writer.bulk(b"UNLINK");
                    writer.raw(&keys);
                    let aof = &mut self.persistence.aof;
                    aof.command(self.outbox.now.unix(), db as u32, &command);
                    self.replication.stream.feed_replicas_encoded(
                        db,
                        &command,
                        &mut self.replication.primary,
                    );
                    self.persistence.dirty += count as u64;
                    budget = budget.saturating_sub(count);
                }
            }
            slots.remove(slot);
        }
        slots
    }
}
