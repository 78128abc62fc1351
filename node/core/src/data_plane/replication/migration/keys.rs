//! One `MIGRATE` on its way: a machine between a connection and the keys.
//!
//! A fresh connection is greeted first (`AUTH`, `SELECT`), and no key goes over before both are accepted: the
//! reference server sends everything at once, and a refused `SELECT` then puts the keys into another database. After
//! that, keys are packed and sent one after the other while the answers to earlier ones come in.

use bytes::Bytes;
use shoal_keyspace::Keyspace;
use shoal_slots::{Instant, UnixMillis};

use super::request::Request;
use super::sender::{Heard, Manner, Outcome, Sender};
use crate::data_plane::ClientId;
use crate::link::LinkInput;
use crate::messages::Ticket;

const CONNECTING: &str = "IOERR error or timeout connecting to the client";
const WRITING: &str = "IOERR error or timeout writing to target instance";
const READING: &str = "IOERR error or timeout reading to target instance";

/// Which keys are wanted where.
#[derive(Debug)]
pub(crate) struct Order {
    pub(crate) client: ClientId,
    pub(crate) ticket: Ticket,
    pub(crate) request: Request,
    /// The database of the keys.
    pub(crate) db: usize,
    /// Those that existed when the command came.
    pub(crate) keys: Vec<Vec<u8>>,
    pub(crate) manner: Manner,
}

/// Keys that went over, and are to be deleted here as if their client had done it.
#[derive(Debug)]
pub(crate) struct Arrived {
    pub(crate) client: ClientId,
    pub(crate) db: usize,
    pub(crate) keys: Vec<Vec<u8>>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Stage {
    /// The connection is being made.
    Connecting,
    /// Answers to the greeting are awaited.
    Greeting,
    /// Keys go over.
    Moving,
}

/// The machine.
#[derive(Debug)]
pub(super) struct KeyMigration {
    order: Order,
    stage: Stage,
    sender: Sender,
    /// The next key to be sent.
    next: usize,
    /// Keys that have to be sent once more.
    again: Vec<Vec<u8>>,
    /// Keys that went over, and are still here.
    arrived: Vec<Vec<u8>>,
    /// The first error of the other server.
    complaint: Option<Vec<u8>>,
    retried: bool,
    /// The connection is there, and nothing came over it that was not asked for.
    link_is_good: bool,
    deadline: Instant,
    /// How it ended, apart from keys that are still to be deleted.
    end: Option<Result<(), String>>,
}

impl KeyMigration {
    pub(super) fn new(order: Order, now: Instant) -> Self {
        let deadline = now + order.request.timeout;
        Self {
            order,
            stage: Stage::Connecting,
            sender: Sender::default(),
            next: 0,
            again: Vec::new(),
            arrived: Vec::new(),
            complaint: None,
            retried: false,
            link_is_good: false,
            deadline,
            end: None,
        }
    }

    pub(super) const fn order(&self) -> &Order {
        &self.order
    }

    /// The connection is there; `selected` is the database that it is known to use.
    pub(super) fn connected(&mut self, now: Instant, selected: Option<i64>) {
        self.progress(now);
        self.link_is_good = true;
        let request = &self.order.request;
        self.sender.authenticate(request.credentials.as_ref());
        if selected != Some(request.db) {
            let db = request.db.to_string();
            self.sender.greet(&[b"SELECT", db.as_bytes()]);
        }
        self.stage = match self.sender.is_answered() {
            true => Stage::Moving,
            false => Stage::Greeting,
        };
    }

    /// News of the connection. Returns whether it has to be made anew: it may be that only an old one was closed, and
    /// nothing was done yet.
    pub(super) fn handle_link(&mut self, now: Instant, input: LinkInput<'_>) -> bool {
        match input {
            LinkInput::Connected => self.connected(now, None),
            LinkInput::Written(count) => {
                self.progress(now);
                self.sender.written(count);
            }
            LinkInput::Bytes(bytes) => self.read(now, bytes),
            LinkInput::Closed => return self.closed(now),
        }
        false
    }

    fn read(&mut self, now: Instant, mut bytes: &[u8]) {
        self.progress(now);
        while self.end.is_none()
            && let Some(heard) = self.sender.hear(&mut bytes)
        {
            match heard {
                Heard::Greeted => self.stage = Stage::Moving,
                Heard::Key(key, Outcome::Arrived) => self.arrived.push(key),
                Heard::Key(_, Outcome::Refused(text)) => self.complain(text),
                // An old server, or one that allows us little. What it says of the whole value is what counts.
                Heard::Key(key, Outcome::Indivisible(_)) => {
                    self.order.manner.divides = false;
                    self.again.push(key);
                }
                Heard::Key(key, Outcome::Foreign(_)) => self.again.push(key),
                Heard::Key(_, Outcome::Skipped) => {}
                Heard::Refused(text) => {
                    self.complain(text);
                    self.end = Some(Err(self.complaint_text()));
                }
                Heard::Done | Heard::Unasked | Heard::Gibberish => self.fail(READING),
            }
            self.end_if_answered();
        }
        // Answers to nothing: whatever this is, the next command must not take them for its own.
        self.link_is_good &= bytes.is_empty();
    }

    fn closed(&mut self, now: Instant) -> bool {
        self.link_is_good = false;
        let retry = self.end.is_none()
            && self.stage != Stage::Connecting
            && !(self.retried || self.sender.was_answered());
        if retry {
            self.retried = true;
            self.stage = Stage::Connecting;
            self.next = 0;
            self.again.clear();
            self.sender = Sender::default();
            self.progress(now);
        } else {
            self.give_up();
        }
        retry
    }

    /// Sends keys until there is enough to write.
    pub(super) fn send(&mut self, keyspace: &Keyspace, now: UnixMillis) {
        if self.stage != Stage::Moving || self.end.is_some() {
            return;
        }
        while self.sender.takes_key(keyspace, now) {
            let Order { db, manner, .. } = self.order;
            if let Some(key) = self.again.pop() {
                self.sender.send(keyspace, db, &key, manner, now);
            } else if let Some(key) = self.order.keys.get(self.next) {
                self.sender.send(keyspace, db, key, manner, now);
                self.next += 1;
            } else {
                break;
            }
        }
        // Nothing is awaited if the last keys were past their time.
        self.end_if_answered();
    }

    pub(super) fn next_piece(&mut self) -> Option<Bytes> {
        self.sender.next_piece()
    }

    fn complain(&mut self, text: Vec<u8>) {
        self.complaint.get_or_insert(text);
    }

    fn complaint_text(&self) -> String {
        let text = self.complaint.as_deref().unwrap_or_default();
        let text = String::from_utf8_lossy(text);
        format!("ERR Target instance replied with error: {text}")
    }

    fn end_if_answered(&mut self) {
        if self.end.is_none() && self.stage == Stage::Moving && self.is_answered() {
            self.end = Some(match self.complaint {
                None => Ok(()),
                Some(_) => Err(self.complaint_text()),
            });
        }
    }

    fn is_sent(&self) -> bool {
        self.next >= self.order.keys.len() && self.again.is_empty()
    }

    /// Whether all keys were sent and answered.
    fn is_answered(&self) -> bool {
        self.is_sent() && self.sender.is_answered()
    }

    /// Nothing happened for too long, or the connection is gone.
    pub(super) fn give_up(&mut self) {
        let all_written = self.is_sent() && self.sender.is_written();
        self.fail(match self.stage {
            Stage::Connecting => CONNECTING,
            Stage::Greeting if self.sender.is_written() => READING,
            Stage::Moving if all_written => READING,
            _ => WRITING,
        });
    }

    /// Ends it. What the other server complained of before is what the client is told.
    fn fail(&mut self, text: &str) {
        if self.end.is_none() {
            self.end = Some(Err(match self.complaint {
                None => text.to_owned(),
                Some(_) => self.complaint_text(),
            }));
        }
    }

    fn progress(&mut self, now: Instant) {
        self.deadline = now + self.order.request.timeout;
    }

    /// When it has waited too long; `None` if it waits for nothing from outside.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.end.is_none().then_some(self.deadline)
    }

    /// The keys that went over since the last call, if they are to be deleted.
    pub(super) fn take_arrived(&mut self) -> Option<Arrived> {
        let keys = core::mem::take(&mut self.arrived);
        let Order { client, db, .. } = self.order;
        let wanted = !keys.is_empty() && !self.order.request.copy;
        wanted.then_some(Arrived { client, db, keys })
    }

    /// How it ended, once nothing is left to be done.
    pub(super) fn outcome(&self) -> Option<&Result<(), String>> {
        self.end.as_ref().filter(|_| self.arrived.is_empty())
    }

    /// Whether the connection can be used by another command after this one: every answer was taken.
    pub(super) fn leaves_link_clean(&self) -> bool {
        self.link_is_good && self.is_answered()
    }
}
