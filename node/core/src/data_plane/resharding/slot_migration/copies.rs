//! Tracks the keys that the journal identifies as copies, until they are deleted.
//!
//! A journal record ends only after its copies are deleted. If the primary fails in between, the
//! promoted replica or the restarted primary still has the record, and completes the deletion.

use shoal_keyspace::Keyspace;
use shoal_migration::{Direction, Journal, Message, MigrationId, Record};
use shoal_slots::{ClusterView, Instant, SlotSet};

/// The journal, and the progress of deleting the copies of finished migrations.
#[derive(Debug, Default)]
pub(super) struct Copies {
    journal: Journal,
    /// The messages that end records, in order. They are appended once the copies are deleted.
    ending: Vec<(MigrationId, Message)>,
    /// The slots whose keys remain to be deleted, if any.
    deleting: Option<Box<SlotSet>>,
    /// Whether the last deletion step left work that can continue at once.
    pub(super) more_to_delete: bool,
    /// Whether the keyspace's set of hidden slots is out of date.
    changed: bool,
    /// The event that interrupted the journal's imports, unless it was a restart.
    pub(super) interruption: Option<&'static str>,
}

impl Copies {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.journal.records().is_empty()
            && self.ending.is_empty()
            && !self.is_deleting()
            && !self.changed
    }

    pub(super) const fn is_deleting(&self) -> bool {
        self.deleting.is_some()
    }

    /// Returns whether the outcome of migration `id` is decided, but its record has yet to end.
    pub(super) fn is_ending(&self, id: MigrationId) -> bool {
        self.ending.iter().any(|it| it.0 == id)
    }

    pub(super) const fn journal(&self) -> &Journal {
        &self.journal
    }

    pub(super) const fn clear_empty_start(&mut self) {
        self.journal.clear_empty_start();
    }

    pub(super) fn due(&self) -> Option<Instant> {
        (self.is_deleting() && self.more_to_delete).then_some(Instant::ORIGIN)
    }

    /// Returns the slots of the journal's records in `direction`.
    pub(super) fn slots(&self, direction: Direction) -> SlotSet {
        let records = self.journal.records().iter();
        let records = records.filter(|record| record.direction == direction);
        records.fold(SlotSet::new(), |all, record| all.union(&record.slots))
    }

    /// Applies a message to the journal. Returns the record that the message ends.
    pub(super) fn apply(&mut self, message: &Message) -> Option<Record> {
        self.changed = true;
        self.journal.apply(message)
    }

    pub(super) fn handle_view(&mut self) {
        self.changed |= !self.journal.records().is_empty();
    }

    /// Updates the keyspace's set of hidden slots.
    pub(super) fn hide(&mut self, view: &ClusterView, keyspace: &mut Keyspace) {
        if core::mem::take(&mut self.changed) {
            let mut hidden = self.journal.copies(&view.my_slots());
            hidden.union_with(&self.deleting());
            keyspace.set_hidden_slots(hidden);
        }
    }

    /// Schedules the deletion of the copies of migration `id`, and then the end of its record.
    pub(super) fn end(&mut self, id: MigrationId, failure: Option<String>, view: &ClusterView) {
        let Some(record) = self.journal.records().iter().find(|it| it.id == id) else {
            return;
        };
        let copies = copies_of(record, view);
        self.ending.push((id, end_of(record, failure)));
        self.delete(&copies);
    }

    /// Ends the records of the migrations that were interrupted by a failover, a restart or a
    /// reload. `is_running` returns whether a migration is running, or waits for the guard.
    pub(super) fn end_interrupted(
        &mut self,
        view: &ClusterView,
        is_running: impl Fn(MigrationId) -> bool,
    ) {
        while let Some(record) = self
            .journal
            .records()
            .iter()
            .find(|record| !is_running(record.id) && !self.is_ending(record.id))
        {
            let succeeded = record.copies(&view.my_slots()).is_empty();
            let reason = self.interruption.unwrap_or("Process restarted");
            self.end(record.id, (!succeeded).then(|| reason.into()), view);
        }
    }

    /// Ends the record of an export that has lost slots other than by its takeover. The keys are not
    /// copies, because the target deletes what it has received.
    pub(super) fn abandon_export(&mut self, id: MigrationId) {
        if self.apply(&Message::ExportEnd(id)).is_some() {
            self.ending.push((id, Message::ExportEnd(id)));
        }
    }

    /// Schedules the deletion of the keys of `slots`.
    pub(super) fn delete(&mut self, slots: &SlotSet) {
        self.set_deleting(self.deleting().union(slots));
    }

    pub(super) fn deleting(&self) -> SlotSet {
        self.deleting.as_deref().cloned().unwrap_or_default()
    }

    pub(super) fn set_deleting(&mut self, slots: SlotSet) {
        self.deleting = (!slots.is_empty()).then(|| Box::new(slots));
        self.changed = true;
    }

    /// Returns the next message that ends a record, if all copies are deleted.
    pub(super) fn next_end(&mut self) -> Option<Message> {
        let is_due = !self.is_deleting() && !self.ending.is_empty();
        is_due.then(|| self.ending.remove(0).1)
    }

    /// Stops deleting, because this node has become a replica or is reloading its dataset.
    pub(super) fn stop(&mut self) {
        self.ending.clear();
        if self.is_deleting() {
            self.set_deleting(SlotSet::new());
        }
    }
}

/// Returns the slots whose keys are deleted when `record` ends.
pub(super) fn copies_of(record: &Record, view: &ClusterView) -> SlotSet {
    // Keys in a slot that is being imported key by key may be the only copy of their data. An
    // old record can name such a slot if an earlier primary did not keep a journal.
    let mut copies = record.copies(&view.my_slots());
    for (slot, _) in view.table().imports() {
        copies.remove(slot);
    }
    copies
}

/// Returns the message that ends `record`. `failure` is `None` if the migration succeeded.
pub(super) fn end_of(record: &Record, failure: Option<String>) -> Message {
    let id = record.id;
    match record.direction {
        Direction::Export => Message::ExportEnd(id),
        Direction::Import => Message::Finish { id, failure },
    }
}
