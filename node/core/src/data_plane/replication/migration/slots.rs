//! The source node's state machine for one atomic slot migration.
//!
//! 1. The source sends all keys, slot by slot. A slot includes its keys in all databases.
//! 2. Keys that are modified in the meantime are marked *dirty* and sent again.
//! 3. Once the target has caught up, the source pauses writes and sends any last dirty keys.
//! 4. Once all replies have arrived, the source sends `CLUSTER SLOTIMPORT COMMIT`.
//!
//! Resending a key is safe, because each transfer carries the key's whole state. A deleted key is
//! sent as a `RESTORE-ASKING` with an expiry time in the past.

use core::time::Duration;
use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use shoal_keyspace::Keyspace;
use shoal_slots::{ClusterView, Instant, Now, Slot, SlotSet};

use super::request::Credentials;
use super::sender::{Outcome, Response, RestoreOptions, Sender};
use crate::link::LinkInput;
use crate::messages::Ticket;
use crate::slot_migration::SlotMigration;

/// The migration fails if nothing is sent to or received from the target for this long.
const IO_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between keepalives to the migration target. The target aborts the import if it receives
/// nothing for ten intervals.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum time that the source spends resending modified keys while it still accepts writes.
/// After this time, it pauses writes to the slots so that the migration can finish.
const CATCH_UP_MAX: Duration = Duration::from_secs(10);
/// The maximum time that `CLUSTER MIGRATESLOTS` waits for the target to accept or refuse the
/// migration. If the target has not answered by then, the command replies `OK`.
const ACCEPT_WAIT_MAX: Duration = Duration::from_secs(1);
const RESTORE: RestoreOptions = RestoreOptions {
    command: b"RESTORE-ASKING",
    replace: true,
    split_large_values: true,
};

/// The parameters of an outgoing atomic slot migration.
#[derive(Debug)]
pub(crate) struct SlotExportSpec {
    pub(crate) info: SlotMigration,
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) credentials: Option<Credentials>,
    /// The ticket of the `CLUSTER MIGRATESLOTS` command that started the migration. The command
    /// gets its reply once the target accepts or refuses the migration.
    pub(crate) requester: Ticket,
    pub(crate) node_timeout: Duration,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Stage {
    Connecting,
    /// Waiting for the replies to `AUTH` and `CLUSTER SLOTIMPORT BEGIN`.
    Handshake,
    /// Sending keys while writes continue.
    Sending,
    /// Writes to the slots are paused, and the last modified keys are being sent.
    Paused,
    /// `COMMIT` has been sent.
    Committing,
    /// The target has confirmed `COMMIT`. The source is waiting for its own slot map to show the
    /// target as the owner.
    Granted,
    Ended,
}

/// A running export of slots to one target.
#[derive(Debug)]
pub(super) struct SlotExport {
    info: SlotMigration,
    credentials: Option<Credentials>,
    stage: Stage,
    requester: Option<Ticket>,
    reply_deadline: Instant,
    remaining: RemainingKeys,
    sender: Sender,
    /// The database selected on the connection.
    selected: usize,
    /// The time at which the first pass over all keys ended. From then on, only modified keys are
    /// sent.
    first_pass_end: Option<Instant>,
    deadline: Instant,
    next_keepalive: Instant,
    /// The time by which this node's slot map must show the target as the new owner, or the
    /// migration fails. `None` until `COMMIT` has been sent.
    commit_deadline: Option<Instant>,
    node_timeout: Duration,
}

impl SlotExport {
    pub(super) fn new(spec: SlotExportSpec, now: Instant) -> Self {
        Self {
            remaining: RemainingKeys::all_of(spec.info.slots.clone()),
            info: spec.info,
            credentials: spec.credentials,
            stage: Stage::Connecting,
            requester: Some(spec.requester),
            reply_deadline: now + ACCEPT_WAIT_MAX,
            sender: Sender::default(),
            selected: 0,
            first_pass_end: None,
            deadline: now + IO_TIMEOUT,
            next_keepalive: now + KEEPALIVE_INTERVAL,
            commit_deadline: None,
            node_timeout: spec.node_timeout,
        }
    }

    pub(super) const fn info(&self) -> &SlotMigration {
        &self.info
    }

    pub(super) fn into_info(self) -> SlotMigration {
        self.info
    }

    /// Returns the `CLUSTER MIGRATESLOTS` request that started this migration, if it has not been
    /// answered yet.
    pub(super) const fn requester(&self) -> Option<Ticket> {
        self.requester
    }

    /// Takes the ticket of the waiting `CLUSTER MIGRATESLOTS` command, if its reply is due. The
    /// reply is due once the target has accepted or refused, or after [`ACCEPT_WAIT_MAX`] without
    /// an answer.
    pub(super) fn take_answered(&mut self, now: Now) -> Option<Ticket> {
        let preparing = matches!(self.stage, Stage::Connecting | Stage::Handshake);
        let answered = !preparing || self.reply_deadline <= now.instant;
        self.requester.take_if(|_| answered)
    }

    /// Returns whether writes to the slots must be paused.
    pub(super) const fn pauses_writes(&self) -> bool {
        matches!(
            self.stage,
            Stage::Paused | Stage::Committing | Stage::Granted
        )
    }

    /// Returns whether `COMMIT` has been sent, so that the target may already own the slots.
    const fn may_have_committed(&self) -> bool {
        matches!(self.stage, Stage::Committing | Stage::Granted)
    }

    pub(super) fn has_ended(&self) -> bool {
        self.stage == Stage::Ended
    }

    /// Handles a connection event.
    pub(super) fn handle_link(&mut self, now: Now, input: LinkInput<'_>) {
        match input {
            LinkInput::Connected => self.connected(now),
            LinkInput::Written(count) => {
                self.progress(now);
                self.sender.written(count);
            }
            LinkInput::Bytes(bytes) => self.read(now, bytes),
            // Fail the migration, unless `COMMIT` has been sent. After `COMMIT`, the target may
            // already own the slots, so `cancel` does nothing and slot map updates decide the
            // outcome.
            LinkInput::Closed => {
                self.cancel(now, "failed", "The connection to the target was closed")
            }
        }
    }

    /// Sends the handshake that starts the import on the target.
    fn connected(&mut self, now: Now) {
        self.progress(now);
        self.sender.authenticate(self.credentials.as_ref());
        let ranges = self.info.slots.ranges();
        let numbers: Vec<String> = ranges
            .flat_map(|range| [range.start().to_string(), range.end().to_string()])
            .collect();
        let mut command: Vec<&[u8]> = vec![b"CLUSTER", b"SLOTIMPORT", b"BEGIN"];
        command.push(self.info.name.as_bytes());
        command.push(self.info.source.as_bytes());
        command.extend(numbers.iter().map(String::as_bytes));
        self.sender.send_handshake(&command);
        self.stage = Stage::Handshake;
    }

    fn read(&mut self, now: Now, mut bytes: &[u8]) {
        self.progress(now);
        self.info.heard = now.unix();
        while self.stage != Stage::Ended
            && let Some(response) = self.sender.read_reply(&mut bytes)
        {
            match response {
                Response::HandshakeDone => self.enter(Stage::Sending, "snapshotting", now),
                Response::Key(_, Outcome::Migrated) => {}
                // The transfer of a large value was abandoned, because the value changed while it
                // was being sent in parts. Send the key again later. Its database is still
                // `selected`, because no `SELECT` is sent between the parts.
                Response::Key(key, Outcome::Skipped) => {
                    self.remaining.mark_dirty(self.selected, key)
                }
                // Fail the migration if the target refuses anything. `MIGRATE` would retry a
                // rejected value in another serialization format. That is not done here, because
                // the target is a Shoal node and rejects the format only if it runs an older
                // version.
                Response::Key(
                    _,
                    Outcome::Refused(text)
                    | Outcome::PartRejected(text)
                    | Outcome::FormatRejected(text),
                )
                | Response::Refused(text) => self.refused(&text, now),
                Response::Done if self.stage == Stage::Committing => {
                    self.enter(Stage::Granted, "failover-granted", now);
                }
                Response::Done => {}
                Response::Unsolicited => {
                    self.end(now, "failed", "The target sent an unsolicited reply")
                }
                Response::Invalid => {
                    self.end(now, "failed", "Protocol error in a reply from the target");
                }
            }
        }
    }

    fn refused(&mut self, text: &[u8], now: Now) {
        let text = String::from_utf8_lossy(text);
        let message = match self.stage {
            Stage::Handshake if text.contains("SLOTIMPORT") => {
                "The target does not support CLUSTER SLOTIMPORT. Move the slots with redis-cli \
                 --cluster reshard."
                    .to_owned()
            }
            _ => format!("The target replied with an error: {text}"),
        };
        self.end(now, "failed", &message);
    }

    /// Records that a key was modified or deleted.
    pub(super) fn touch(&mut self, slot: Slot, db: usize, key: &[u8]) {
        if self.info.slots.contains(slot) && !self.may_have_committed() {
            self.remaining.touch(slot, db, key);
            if db == self.selected {
                self.sender.touch(key);
            }
        }
    }

    /// Ends the export if the new cluster view shows that the slots have changed owner.
    pub(super) fn view_changed(&mut self, view: &ClusterView, now: Now) {
        let owner = |slot: Slot| view.table().owner(slot);
        let target = |slot: Slot| {
            let node = owner(slot).and_then(|index| view.node(index));
            node.is_some_and(|node| node.id == self.info.target)
        };
        // Report success only if the target owns all slots and `COMMIT` was sent. Without `COMMIT`,
        // the target got the slots by other means, such as `CLUSTER SETSLOT`, and lacks some keys.
        if self.may_have_committed() && self.info.slots.iter().all(target) {
            self.end(now, "success", "");
        } else if self
            .info
            .slots
            .iter()
            .any(|slot| owner(slot) != Some(view.myself()))
        {
            let text = "This node no longer owns the slots";
            self.cancel(now, "failed", text);
        }
    }

    /// Moves the migration to its next stage, if the current stage is complete.
    ///
    /// Pauses writes once the target has nearly caught up. Sends `COMMIT` once the target has
    /// acknowledged every key.
    ///
    /// If `may_pause` is `false`, the write pause is postponed. Pass `false` while a script is
    /// running.
    pub(super) fn advance(&mut self, now: Now, may_pause: bool) {
        if !matches!(self.stage, Stage::Sending | Stage::Paused)
            || self.sender.is_sending_large_value()
        {
            return;
        }
        let first_pass_done = self.remaining.is_first_pass_done();
        if first_pass_done && self.first_pass_end.is_none() {
            self.first_pass_end = Some(now.instant);
        }
        let late = self
            .first_pass_end
            .is_some_and(|at| now.instant.since(at) > CATCH_UP_MAX);
        let untouched = self.remaining.dirty.is_empty();
        if self.stage == Stage::Sending && first_pass_done && may_pause && (untouched || late) {
            self.enter(Stage::Paused, "failover-paused", now);
        }
        if self.stage == Stage::Paused && untouched && self.sender.is_answered() {
            self.send_control(b"COMMIT");
            self.commit_deadline = Some(now.instant + 2 * self.node_timeout);
            self.enter(Stage::Committing, "failover-granted", now);
        }
    }

    fn send_control(&mut self, word: &[u8]) {
        let name = self.info.name.as_bytes();
        self.sender
            .send_control(&[b"CLUSTER", b"SLOTIMPORT", word, name]);
    }

    pub(super) fn next_piece(&mut self) -> Option<Bytes> {
        self.sender.next_piece()
    }

    /// Handles timeouts and keepalives, and sends a bounded batch of keys.
    pub(super) fn handle_timeout(&mut self, keyspace: &Keyspace, now: Now) {
        let late = |deadline: Instant| deadline <= now.instant;
        match self.stage {
            Stage::Committing | Stage::Granted if self.commit_deadline.is_some_and(late) => {
                let text = "Timed out waiting for the target to take ownership of the slots";
                self.end(now, "failed", text);
            }
            Stage::Ended | Stage::Committing | Stage::Granted => {}
            _ if late(self.deadline) => self.end(now, "failed", "Timed out waiting for the target"),
            Stage::Sending | Stage::Paused if late(self.next_keepalive) => {
                self.next_keepalive = now.instant + KEEPALIVE_INTERVAL;
                self.send_control(b"ALIVE");
            }
            _ => {}
        }
        let now = now.unix();
        if !self.has_work() {
            return;
        }
        while self.sender.ready_for_key(keyspace, now)
            && let Some((db, key)) = self.remaining.next(keyspace)
        {
            if db != self.selected {
                self.selected = db;
                self.sender
                    .send_control(&[b"SELECT", db.to_string().as_bytes()]);
            }
            if !self.sender.send(keyspace, db, &key, RESTORE, now) {
                self.sender.send_deletion(&key, RESTORE);
            }
        }
    }

    /// Returns the time at which [`Self::handle_timeout`] must be called next.
    pub(super) fn due(&self) -> Instant {
        match self.commit_deadline {
            Some(outcome) => outcome,
            None if self.has_work() => Instant::from_micros(0),
            None if matches!(self.stage, Stage::Sending | Stage::Paused) => {
                self.deadline.min(self.next_keepalive)
            }
            None if self.requester.is_some() => self.deadline.min(self.reply_deadline),
            // Wait only for the I/O timeout. No keepalive is due, because keepalives start only
            // after the target has accepted the import.
            None => self.deadline,
        }
    }

    /// Returns whether there are keys to send and room to queue them.
    fn has_work(&self) -> bool {
        matches!(self.stage, Stage::Sending | Stage::Paused)
            && self.sender.has_work(!self.remaining.is_empty())
    }

    fn enter(&mut self, stage: Stage, state: &'static str, now: Now) {
        self.stage = stage;
        self.info.state = state;
        self.info.updated = now.unix();
    }

    /// Ends the migration with the given `state` and `message`. Does nothing once `COMMIT` has been
    /// sent, because the target may already own the slots.
    pub(super) fn cancel(&mut self, now: Now, state: &'static str, message: &str) {
        if !self.may_have_committed() {
            self.end(now, state, message);
        }
    }

    pub(super) fn end(&mut self, now: Now, state: &'static str, message: &str) {
        if self.stage != Stage::Ended {
            self.enter(Stage::Ended, state, now);
            self.info.message = message.into();
        }
    }

    fn progress(&mut self, now: Now) {
        self.deadline = now.instant + IO_TIMEOUT;
    }
}

/// A database number and a key.
type DbKey = (usize, Vec<u8>);

/// The keys that remain to be sent to the target: first every key of the slots, then the keys that
/// were modified meanwhile.
#[derive(Debug)]
struct RemainingKeys {
    /// The slots whose keys have not been queued for sending yet.
    unlisted_slots: SlotSet,
    /// The unsent keys of the slot that is currently being transferred.
    listed: VecDeque<DbKey>,
    /// The keys that were modified after their slot was queued for sending, and so must be sent
    /// again.
    dirty: BTreeSet<DbKey>,
}

impl RemainingKeys {
    const fn all_of(slots: SlotSet) -> Self {
        Self {
            unlisted_slots: slots,
            listed: VecDeque::new(),
            dirty: BTreeSet::new(),
        }
    }

    /// Marks a modified key to be sent again. Does nothing if the migration has not reached the
    /// key's slot, because the key will then be sent with its new value anyway.
    fn touch(&mut self, slot: Slot, db: usize, key: &[u8]) {
        if !self.unlisted_slots.contains(slot) {
            self.dirty.insert((db, key.to_vec()));
        }
    }

    /// Records that a key must be sent again, because its transfer was abandoned.
    fn mark_dirty(&mut self, db: usize, key: Vec<u8>) {
        self.dirty.insert((db, key));
    }

    fn next(&mut self, keyspace: &Keyspace) -> Option<DbKey> {
        while self.listed.is_empty()
            && let Some(slot) = self.unlisted_slots.first()
        {
            self.unlisted_slots.remove(slot);
            let keys_of = |db| {
                let keys = keyspace.keys_of(db, slot, usize::MAX).into_iter();
                keys.map(move |key| (db, key))
            };
            self.listed = (0..keyspace.database_count()).flat_map(keys_of).collect();
        }
        self.listed.pop_front().or_else(|| self.dirty.pop_first())
    }

    /// Returns whether every key has been sent once, so that only modified keys remain.
    fn is_first_pass_done(&self) -> bool {
        self.unlisted_slots.is_empty() && self.listed.is_empty()
    }

    fn is_empty(&self) -> bool {
        self.is_first_pass_done() && self.dirty.is_empty()
    }
}
