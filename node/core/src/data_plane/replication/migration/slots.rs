//! One atomic migration on the side that gives the slots: a machine between a connection and the keys.
//!
//! Every key of the slots is sent once, slot by slot. A key that is touched after that is sent again, as it is then;
//! so what is over there differs from what is here only by keys that are remembered for that. When no key is left to
//! send, writes to the slots are held back, what was touched meanwhile is sent, and when every answer is there the
//! target gets the word to take the slots.
//!
//! A slot goes with what it has in all databases; the target is told `SELECT` where the next key is in another one.
//!
//! What is sent is always the whole state of one key, and a key that is gone is sent with a time in the past, so
//! sending twice does no harm.

use core::time::Duration;
use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use shoal_keyspace::Keyspace;
use shoal_slots::{ClusterView, Instant, Now, Slot, SlotSet};

use super::request::Credentials;
use super::sender::{Heard, Manner, Outcome, Sender};
use crate::link::LinkInput;
use crate::messages::Ticket;
use crate::slot_migration::SlotMigration;

/// How long nothing may happen on the connection.
const PATIENCE: Duration = Duration::from_secs(10);
/// The target gives up when it does not hear of us for ten of these.
const ALIVE_EVERY: Duration = Duration::from_secs(1);
/// When keys are touched faster than they can be sent, writes are held back nevertheless after this.
const CATCH_UP_MAX: Duration = Duration::from_secs(10);
/// The client that asked for the migration is told that it goes on if the target has not refused it by then.
const REFUSAL_MAX: Duration = Duration::from_secs(1);
const MANNER: Manner = Manner {
    command: b"RESTORE-ASKING",
    replace: true,
    divides: true,
};

/// Which slots are wanted where.
#[derive(Debug)]
pub(crate) struct SlotOrder {
    pub(crate) row: SlotMigration,
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) credentials: Option<Credentials>,
    /// Waits to hear whether the target agrees.
    pub(crate) asker: Ticket,
    pub(crate) node_timeout: Duration,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Stage {
    /// The connection is being made.
    Connecting,
    /// Answers are awaited before keys may go: to `AUTH`, and to what prepares the target.
    Greeting,
    /// Keys go over.
    Sending,
    /// Writes are held back, the last keys go over.
    Paused,
    /// The word was given.
    Committing,
    /// The target said that the slots are its own; we wait until the cluster says so too.
    Granted,
    /// It is over.
    Ended,
}

/// The machine.
#[derive(Debug)]
pub(super) struct SlotExport {
    row: SlotMigration,
    credentials: Option<Credentials>,
    stage: Stage,
    asker: Option<Ticket>,
    refusal_by: Instant,
    remaining: Remaining,
    sender: Sender,
    /// The database of the last key that was sent, which the connection uses.
    selected: usize,
    /// When all keys had been sent once.
    walked: Option<Instant>,
    deadline: Instant,
    alive_at: Instant,
    /// After the word: when to stop waiting for its outcome.
    outcome_by: Option<Instant>,
    node_timeout: Duration,
}

impl SlotExport {
    pub(super) fn new(order: SlotOrder, now: Instant) -> Self {
        Self {
            remaining: Remaining::all_of(order.row.slots.clone()),
            row: order.row,
            credentials: order.credentials,
            stage: Stage::Connecting,
            asker: Some(order.asker),
            refusal_by: now + REFUSAL_MAX,
            sender: Sender::default(),
            selected: 0,
            walked: None,
            deadline: now + PATIENCE,
            alive_at: now + ALIVE_EVERY,
            outcome_by: None,
            node_timeout: order.node_timeout,
        }
    }

    pub(super) const fn row(&self) -> &SlotMigration {
        &self.row
    }

    pub(super) fn into_row(self) -> SlotMigration {
        self.row
    }

    /// The client that still waits to hear whether the targets agree.
    pub(super) const fn asker(&self) -> Option<Ticket> {
        self.asker
    }

    /// The same, once this target has agreed or refused, or has had its time for that.
    pub(super) fn take_answered(&mut self, now: Now) -> Option<Ticket> {
        let preparing = matches!(self.stage, Stage::Connecting | Stage::Greeting);
        let answered = !preparing || self.refusal_by <= now.instant;
        self.asker.take_if(|_| answered)
    }

    /// Whether writes to its slots are to be held back.
    pub(super) const fn holds(&self) -> bool {
        matches!(
            self.stage,
            Stage::Paused | Stage::Committing | Stage::Granted
        )
    }

    /// Whether the target may already have taken the slots.
    const fn is_decided(&self) -> bool {
        matches!(self.stage, Stage::Committing | Stage::Granted)
    }

    pub(super) fn has_ended(&self) -> bool {
        self.stage == Stage::Ended
    }

    /// News of the connection.
    pub(super) fn handle_link(&mut self, now: Now, input: LinkInput<'_>) {
        match input {
            LinkInput::Connected => self.connected(now),
            LinkInput::Written(count) => {
                self.progress(now);
                self.sender.written(count);
            }
            LinkInput::Bytes(bytes) => self.read(now, bytes),
            // After the word it is for the cluster to say what became of it.
            LinkInput::Closed => self.call_off(now, "failed", "The connection to the target ended"),
        }
    }

    /// The target is prepared.
    fn connected(&mut self, now: Now) {
        self.progress(now);
        self.sender.authenticate(self.credentials.as_ref());
        let ranges = self.row.slots.ranges();
        let numbers: Vec<String> = ranges
            .flat_map(|range| [range.start().to_string(), range.end().to_string()])
            .collect();
        let mut command: Vec<&[u8]> = vec![b"CLUSTER", b"SLOTIMPORT", b"BEGIN"];
        command.push(self.row.name.as_bytes());
        command.push(self.row.source.as_bytes());
        command.extend(numbers.iter().map(String::as_bytes));
        self.sender.greet(&command);
        self.stage = Stage::Greeting;
    }

    fn read(&mut self, now: Now, mut bytes: &[u8]) {
        self.progress(now);
        self.row.heard = now.unix();
        while self.stage != Stage::Ended
            && let Some(heard) = self.sender.hear(&mut bytes)
        {
            match heard {
                Heard::Greeted => self.enter(Stage::Sending, "snapshotting", now),
                Heard::Key(_, Outcome::Arrived) => {}
                // It went in pieces, and no other key followed it.
                Heard::Key(key, Outcome::Skipped) => self.remaining.postpone(self.selected, key),
                // Targets read what we write, unless they are older.
                Heard::Key(
                    _,
                    Outcome::Refused(text) | Outcome::Indivisible(text) | Outcome::Foreign(text),
                )
                | Heard::Refused(text) => self.refused(&text, now),
                Heard::Done if self.stage == Stage::Committing => {
                    self.enter(Stage::Granted, "failover-granted", now);
                }
                Heard::Done => {}
                Heard::Unasked => self.end(now, "failed", "The target answered what was not asked"),
                Heard::Gibberish => {
                    self.end(now, "failed", "The target does not speak our language");
                }
            }
        }
    }

    fn refused(&mut self, text: &[u8], now: Now) {
        let text = String::from_utf8_lossy(text);
        let message = match self.stage {
            Stage::Greeting if text.contains("SLOTIMPORT") => {
                "It is another kind of server. Move its slots with redis-cli --cluster reshard."
                    .to_owned()
            }
            _ => format!("The target answered: {text}"),
        };
        self.end(now, "failed", &message);
    }

    /// A key changed, or is gone.
    pub(super) fn touch(&mut self, slot: Slot, db: usize, key: &[u8]) {
        if self.row.slots.contains(slot) && !self.is_decided() {
            self.remaining.touch(slot, db, key);
            if db == self.selected {
                self.sender.touch(key);
            }
        }
    }

    /// Another view is in force: the slots may have arrived, or may be lost in other ways.
    pub(super) fn saw_view(&mut self, view: &ClusterView, now: Now) {
        let owner = |slot: Slot| view.table().owner(slot);
        let target = |slot: Slot| {
            let node = owner(slot).and_then(|index| view.node(index));
            node.is_some_and(|node| node.id == self.row.target)
        };
        // Without a commit, the target got the slots by other means and lacks some of the keys.
        if self.is_decided() && self.row.slots.iter().all(target) {
            self.end(now, "success", "");
        } else if self
            .row
            .slots
            .iter()
            .any(|slot| owner(slot) != Some(view.myself()))
        {
            let text = "The slots are not served by this node any more";
            self.call_off(now, "failed", text);
        }
    }

    /// Goes on to the next stage, if this one has done its work. `may_pause`: nothing that writes stands still in
    /// the middle.
    pub(super) fn advance(&mut self, now: Now, may_pause: bool) {
        if !matches!(self.stage, Stage::Sending | Stage::Paused) || self.sender.is_dividing() {
            return;
        }
        let walked = self.remaining.is_walked();
        if walked && self.walked.is_none() {
            self.walked = Some(now.instant);
        }
        let late = self
            .walked
            .is_some_and(|at| now.instant.since(at) > CATCH_UP_MAX);
        let untouched = self.remaining.touched.is_empty();
        if self.stage == Stage::Sending && walked && may_pause && (untouched || late) {
            self.enter(Stage::Paused, "failover-paused", now);
        }
        if self.stage == Stage::Paused && untouched && self.sender.is_answered() {
            self.say(b"COMMIT");
            self.outcome_by = Some(now.instant + 2 * self.node_timeout);
            self.enter(Stage::Committing, "failover-granted", now);
        }
    }

    fn say(&mut self, word: &[u8]) {
        let name = self.row.name.as_bytes();
        self.sender.say(&[b"CLUSTER", b"SLOTIMPORT", word, name]);
    }

    pub(super) fn next_piece(&mut self) -> Option<Bytes> {
        self.sender.next_piece()
    }

    /// Looks at the clock, and sends some of the keys: others get their turn in between.
    pub(super) fn handle_timeout(&mut self, keyspace: &Keyspace, now: Now) {
        let late = |deadline: Instant| deadline <= now.instant;
        match self.stage {
            Stage::Committing | Stage::Granted if self.outcome_by.is_some_and(late) => {
                let text = "The target did not say whether it has the slots";
                self.end(now, "failed", text);
            }
            Stage::Ended | Stage::Committing | Stage::Granted => {}
            _ if late(self.deadline) => self.end(now, "failed", "The target is silent"),
            Stage::Sending | Stage::Paused if late(self.alive_at) => {
                self.alive_at = now.instant + ALIVE_EVERY;
                self.say(b"ALIVE");
            }
            _ => {}
        }
        let now = now.unix();
        if !self.has_work() {
            return;
        }
        while self.sender.takes_key(keyspace, now)
            && let Some((db, key)) = self.remaining.next(keyspace)
        {
            if db != self.selected {
                self.selected = db;
                self.sender.say(&[b"SELECT", db.to_string().as_bytes()]);
            }
            if !self.sender.send(keyspace, db, &key, MANNER, now) {
                self.sender.send_gone(&key, MANNER);
            }
        }
    }

    /// When to call [`Self::handle_timeout`] next.
    pub(super) fn due(&self) -> Instant {
        match self.outcome_by {
            Some(outcome) => outcome,
            None if self.has_work() => Instant::from_micros(0),
            None if matches!(self.stage, Stage::Sending | Stage::Paused) => {
                self.deadline.min(self.alive_at)
            }
            None if self.asker.is_some() => self.deadline.min(self.refusal_by),
            // There is no migration yet over there that could be told that we are alive.
            None => self.deadline,
        }
    }

    /// Whether there are keys to be sent, and room for them.
    fn has_work(&self) -> bool {
        matches!(self.stage, Stage::Sending | Stage::Paused)
            && self.sender.has_work(!self.remaining.is_empty())
    }

    fn enter(&mut self, stage: Stage, state: &'static str, now: Now) {
        self.stage = stage;
        self.row.state = state;
        self.row.updated = now.unix();
    }

    /// Ends it, unless the target may already have taken the slots.
    pub(super) fn call_off(&mut self, now: Now, state: &'static str, message: &str) {
        if !self.is_decided() {
            self.end(now, state, message);
        }
    }

    pub(super) fn end(&mut self, now: Now, state: &'static str, message: &str) {
        if self.stage != Stage::Ended {
            self.enter(Stage::Ended, state, now);
            self.row.message = message.into();
        }
    }

    fn progress(&mut self, now: Now) {
        self.deadline = now.instant + PATIENCE;
    }
}

/// A key, behind the number of its database.
type Located = (usize, Vec<u8>);

/// Which keys still have to go over: every key of the slots once, and then again those that were touched.
#[derive(Debug)]
struct Remaining {
    /// Slots whose keys were not listed yet.
    ahead: SlotSet,
    /// Keys of the current slot that were not sent yet.
    listed: VecDeque<Located>,
    /// Keys that were touched after they were sent.
    touched: BTreeSet<Located>,
}

impl Remaining {
    const fn all_of(slots: SlotSet) -> Self {
        Self {
            ahead: slots,
            listed: VecDeque::new(),
            touched: BTreeSet::new(),
        }
    }

    /// A key has to go again, if its slot had its turn. Otherwise it goes with its slot.
    fn touch(&mut self, slot: Slot, db: usize, key: &[u8]) {
        if !self.ahead.contains(slot) {
            self.touched.insert((db, key.to_vec()));
        }
    }

    /// A key that could not go goes later.
    fn postpone(&mut self, db: usize, key: Vec<u8>) {
        self.touched.insert((db, key));
    }

    fn next(&mut self, keyspace: &Keyspace) -> Option<Located> {
        while self.listed.is_empty()
            && let Some(slot) = self.ahead.first()
        {
            self.ahead.remove(slot);
            let keys_of = |db| {
                let keys = keyspace.keys_of(db, slot, usize::MAX).into_iter();
                keys.map(move |key| (db, key))
            };
            self.listed = (0..keyspace.database_count()).flat_map(keys_of).collect();
        }
        self.listed.pop_front().or_else(|| self.touched.pop_first())
    }

    /// Whether every key has had its turn once.
    fn is_walked(&self) -> bool {
        self.ahead.is_empty() && self.listed.is_empty()
    }

    fn is_empty(&self) -> bool {
        self.is_walked() && self.touched.is_empty()
    }
}
