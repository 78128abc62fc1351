//! The rows of `CLUSTER GETSLOTMIGRATIONS`, and their summary in `INFO`.

use std::collections::VecDeque;

use shoal_config::{Config, options};
use shoal_keyspace::Keyspace;
use shoal_migration::{Direction, Failure, Message, Outcome, Plan, Record};
use shoal_resp::ReplyWriter;
use shoal_slots::{Instant, NodeId, Now, UnixMillis};

use super::SlotMigrations;
use crate::slot_migration::SlotMigration;

/// The state of an import on the target's replicas.
const ON_PRIMARY: &str = "occurring-on-primary";

/// The amount of data that a migration has moved and has yet to move. Only the source knows the
/// latter, as an estimate.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Progress {
    pub(super) keys_done: u64,
    pub(super) keys_remaining: u64,
    pub(super) bytes_done: u64,
    pub(super) bytes_remaining: u64,
    /// The bytes that are queued for the target.
    pub(super) bytes_unsent: u64,
}

/// The number of migrations in one direction that have ended, by outcome.
#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    success: u64,
    failed: u64,
    canceled: u64,
}

impl Totals {
    const fn count(&mut self, outcome: &Outcome) {
        match outcome {
            Outcome::Success => self.success += 1,
            Outcome::Canceled => self.canceled += 1,
            _ => self.failed += 1,
        }
    }
}

/// One row.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    /// The position of the migration in the order of creation.
    number: u64,
    pub(super) status: SlotMigration,
    progress: Progress,
}

impl Entry {
    /// Records the current state, and the time at which the peer last sent data.
    pub(super) fn update(&mut self, now: Now, state: &'static str, last_received: Instant) {
        if core::mem::replace(&mut self.status.state, state) != state {
            self.status.updated = now.unix();
        }
        let silence = now.instant.since(last_received).as_millis();
        self.status.heard = UnixMillis(now.unix().0.saturating_sub_unsigned(silence as u64));
    }

    fn write(&self, progress: Progress, out: &mut ReplyWriter<'_>) {
        let fields = [
            ("remaining_repl_size", progress.bytes_unsent),
            ("keys_done", progress.keys_done),
            ("keys_remaining", progress.keys_remaining),
            ("bytes_done", progress.bytes_done),
            ("bytes_remaining", progress.bytes_remaining),
        ];
        self.status.write(&fields, out);
    }
}

/// The rows of the migrations that do not run in this process.
#[derive(Debug, Default)]
pub(super) struct History {
    /// The imports that are known only from the journal.
    replicated: Vec<Entry>,
    /// The finished migrations, oldest first.
    finished: VecDeque<Entry>,
    /// `cluster-slot-migration-log-max-len`.
    len_max: usize,
    created: u64,
    exported: Totals,
    imported: Totals,
}

impl History {
    pub(super) fn reconfigure(&mut self, config: &Config) {
        self.len_max = config.read(options::CLUSTER_SLOT_MIGRATION_LOG_MAX_LEN);
        self.trim();
    }

    pub(super) fn new_entry(&mut self, now: Now, direction: Direction, plan: &Plan) -> Entry {
        self.created += 1;
        Entry {
            number: self.created,
            status: SlotMigration {
                name: plan.id.to_string(),
                exports: direction == Direction::Export,
                slots: plan.slots.clone(),
                source: plan.source,
                target: plan.target,
                created: now.unix(),
                updated: now.unix(),
                heard: now.unix(),
                state: "",
                message: String::new(),
            },
            progress: Progress::default(),
        }
    }

    /// Adds the row of a migration that has ended.
    pub(super) fn finish(&mut self, mut entry: Entry, outcome: &Outcome, progress: Progress) {
        entry.status.state = outcome.state();
        entry.status.message = outcome
            .failure()
            .map(Failure::to_string)
            .unwrap_or_default();
        entry.progress = progress;
        // Skip the rows that come from the journal, which every replica and every restart replays.
        if entry.status.source != NodeId::ZERO {
            let totals = match entry.status.exports {
                true => &mut self.exported,
                false => &mut self.imported,
            };
            totals.count(outcome);
        }
        self.finished.push_back(entry);
        self.trim();
    }

    /// Adds the row of an import whose outcome the journal will report.
    pub(super) fn follow(&mut self, mut entry: Entry) {
        entry.status.state = ON_PRIMARY;
        // Drop the rows whose journal records this import replaces.
        let slots = &entry.status.slots;
        self.replicated
            .retain(|it| !it.status.slots.intersects(slots));
        // Reloading the dataset replays migrations that this node already lists.
        self.finished
            .retain(|it| it.status.name != entry.status.name);
        self.replicated.push(entry);
    }

    /// Updates the rows for a journal message. `ended` is the record that the message has ended.
    pub(super) fn replay(&mut self, now: Now, message: &Message, ended: Option<Record>) {
        match (message, ended) {
            (Message::Establish { id, slots, .. }, _) => {
                let plan = Plan::new(*id, NodeId::ZERO, NodeId::ZERO, (**slots).clone());
                let entry = self.new_entry(now, Direction::Import, &plan);
                self.follow(entry);
            }
            (Message::Finish { id, failure }, Some(_)) => {
                let is_named = |entry: &Entry| entry.status.name.as_bytes() == id.as_bytes();
                if let Some(index) = self.replicated.iter().position(is_named) {
                    let mut entry = self.replicated.remove(index);
                    entry.status.updated = now.unix();
                    let failure = failure.as_deref().map(Failure::from);
                    let outcome = failure.map_or(Outcome::Success, Outcome::Failed);
                    self.finish(entry, &outcome, Progress::default());
                }
            }
            _ => {}
        }
    }

    fn trim(&mut self) {
        let excess = self.finished.len().saturating_sub(self.len_max);
        self.finished.drain(..excess);
    }
}

impl SlotMigrations {
    /// Returns the value of the `slot_exports` field of `INFO`.
    pub(crate) fn export_summary(&self, keyspace: &Keyspace) -> String {
        let running = self.exports.iter().filter(|job| job.is_running());
        let running = Vec::from_iter(running.map(|job| job.progress(keyspace)));
        let keys: u64 = running.iter().map(|it| it.keys_remaining).sum();
        let bytes: u64 = running.iter().map(|it| it.bytes_remaining).sum();
        let summary = summary(&running, self.history.exported);
        format!("{summary},keys_remaining={keys},bytes_remaining={bytes}")
    }

    /// Returns the value of the `slot_imports` field of `INFO`.
    pub(crate) fn import_summary(&self, keyspace: &Keyspace) -> String {
        let running = Vec::from_iter(self.imports.iter().map(|job| job.progress(keyspace)));
        summary(&running, self.history.imported)
    }

    pub(crate) fn reset_stats(&mut self) {
        self.history.exported = Totals::default();
        self.history.imported = Totals::default();
    }

    /// Writes the reply to `CLUSTER GETSLOTMIGRATIONS`, newest migration first. Unfinished
    /// migrations are listed even beyond `cluster-slot-migration-log-max-len`.
    pub(crate) fn write_status(&self, keyspace: &Keyspace, out: &mut ReplyWriter<'_>) {
        let history = &self.history;
        let exports = self.exports.iter();
        let exports = exports.filter_map(|job| Some((job.entry.as_ref()?, job.progress(keyspace))));
        let imports = self.imports.iter();
        let imports = imports.map(|job| (&job.entry, job.progress(keyspace)));
        let replicated = history.replicated.iter().map(|it| (it, it.progress));
        let mut rows: Vec<_> = exports.chain(imports).chain(replicated).collect();
        let room = history.len_max.saturating_sub(rows.len());
        let finished = history.finished.iter().rev().take(room);
        rows.extend(finished.map(|entry| (entry, entry.progress)));
        rows.sort_unstable_by_key(|(entry, _)| core::cmp::Reverse(entry.number));
        out.array(rows.len());
        for (entry, progress) in rows {
            entry.write(progress, out);
        }
    }
}

/// Formats the counters that exports and imports have in common.
fn summary(running: &[Progress], totals: Totals) -> String {
    let keys: u64 = running.iter().map(|it| it.keys_done).sum();
    let bytes: u64 = running.iter().map(|it| it.bytes_done).sum();
    format!(
        "running={},success={},failed={},cancelled={},keys_done={keys},bytes_done={bytes}",
        running.len(),
        totals.success,
        totals.failed,
        totals.canceled,
    )
}
