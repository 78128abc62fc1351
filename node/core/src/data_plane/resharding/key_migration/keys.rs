//! The state machine of one `MIGRATE` command.
//!
//! No key is sent until the target has accepted the handshake (`AUTH`, `SELECT`). The keys are then
//! serialized one at a time and pipelined.
//!
//! Redis does not wait for the handshake. If the target refuses its `SELECT`, the keys end up in
//! the wrong database.

use core::time::Duration;

use bytes::Bytes;
use shoal_keyspace::Keyspace;
use shoal_slots::{Instant, UnixMillis};

use super::sender::{Outcome, Response, Sender};
use super::{Request, RestoreOptions};
use crate::data_plane::base::ClientId;
use crate::data_plane::resharding::link_login::LinkLogin;
use crate::link::LinkInput;
use crate::messages::Ticket;

const CONNECTING: &str = "IOERR error or timeout connecting to the client";
const WRITING: &str = "IOERR error or timeout writing to target instance";
const READING: &str = "IOERR error or timeout reading to target instance";

/// The parameters of a `MIGRATE` command, and the client that waits for it.
#[derive(Debug)]
pub(crate) struct KeyMigrationSpec {
    pub(crate) client: ClientId,
    pub(crate) ticket: Ticket,
    pub(crate) request: Request,
    /// The source database.
    pub(crate) db: usize,
    /// The requested keys that existed when the command was received.
    pub(crate) keys: Vec<Vec<u8>>,
    pub(crate) restore: RestoreOptions,
}

/// Keys that the target has stored, to be deleted locally on behalf of `client`.
#[derive(Debug)]
pub(crate) struct Migrated {
    pub(crate) client: ClientId,
    pub(crate) db: usize,
    pub(crate) keys: Vec<Vec<u8>>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Stage {
    Connecting,
    /// Waiting for the replies to `AUTH` and `SELECT`.
    Handshake,
    /// Sending keys.
    Moving,
}

/// A running `MIGRATE` command.
#[derive(Debug)]
pub(super) struct KeyMigration {
    spec: KeyMigrationSpec,
    pub(super) login: LinkLogin,
    stage: Stage,
    sender: Sender,
    /// The index of the next key to send.
    next: usize,
    /// Keys that the target rejected and that must be sent again in another form: with a single
    /// `RESTORE`, or in the other (Redis or Valkey) payload format.
    resend: Vec<Vec<u8>>,
    /// Keys that the target has stored and that are not yet deleted locally.
    migrated: Vec<Vec<u8>>,
    /// The first error reply from the target.
    first_error: Option<Vec<u8>>,
    retried: bool,
    /// Whether the connection is open and has received no unsolicited data.
    link_is_good: bool,
    deadline: Instant,
    /// The result of the `MIGRATE`, once it is known. Keys that the target has stored may still
    /// have to be deleted locally.
    end: Option<Result<(), String>>,
}

impl KeyMigration {
    pub(super) fn new(spec: KeyMigrationSpec, login: LinkLogin, now: Instant) -> Self {
        let deadline = now + spec.request.timeout;
        Self {
            spec,
            login,
            stage: Stage::Connecting,
            sender: Sender::default(),
            next: 0,
            resend: Vec::new(),
            migrated: Vec::new(),
            first_error: None,
            retried: false,
            link_is_good: false,
            deadline,
            end: None,
        }
    }

    pub(super) const fn spec(&self) -> &KeyMigrationSpec {
        &self.spec
    }

    /// Starts the handshake. `selected` is the current database of a reused connection.
    pub(super) fn connected(&mut self, now: Instant, selected: Option<i64>) {
        self.progress(now);
        self.link_is_good = true;
        let request = &self.spec.request;
        self.sender.authenticate(request.credentials.as_ref());
        if selected != Some(request.db) {
            let db = request.db.to_string();
            self.sender.send_handshake(&[b"SELECT", db.as_bytes()]);
        }
        self.stage = if self.sender.is_answered() {
            Stage::Moving
        } else {
            Stage::Handshake
        };
    }

    /// Handles an event on the connection to the target. Returns `true` if the caller should
    /// reconnect.
    ///
    /// A `MIGRATE` reconnects at most once, and only if the connection closed before the target
    /// replied to any key. That usually means that a cached connection had gone stale.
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
            && let Some(response) = self.sender.read_reply(&mut bytes)
        {
            match response {
                Response::HandshakeDone => self.stage = Stage::Moving,
                Response::Key(key, Outcome::Migrated) => self.migrated.push(key),
                Response::Key(_, Outcome::Refused(text)) => self.record_error(text),
                // The target rejected one of the commands that send a large value in parts. It may
                // be an old version, or may restrict commands. Send the whole value with a single
                // `RESTORE` instead.
                Response::Key(key, Outcome::PartRejected(_)) => {
                    self.spec.restore.split_large_values = false;
                    self.resend.push(key);
                }
                Response::Key(key, Outcome::FormatRejected(_)) => self.resend.push(key),
                Response::Key(_, Outcome::Skipped) => {}
                Response::Refused(text) => {
                    self.record_error(text);
                    self.end = Some(Err(self.error_reply()));
                }
                Response::Unsolicited | Response::Invalid => self.fail(READING),
            }
            self.end_if_answered();
        }
        // If bytes are left over, do not reuse the connection. The next `MIGRATE` would mistake
        // them for its own replies.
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
            self.resend.clear();
            self.sender = Sender::default();
            self.progress(now);
        } else {
            self.fail_io();
        }
        retry
    }

    /// Serializes keys until the output queue is full.
    pub(super) fn send(&mut self, keyspace: &Keyspace, now: UnixMillis) {
        if self.stage != Stage::Moving || self.end.is_some() {
            return;
        }
        while self.sender.ready_for_key(keyspace, now) {
            let KeyMigrationSpec { db, restore, .. } = self.spec;
            if let Some(key) = self.resend.pop() {
                self.sender.send(keyspace, db, &key, restore, now);
            } else if let Some(key) = self.spec.keys.get(self.next) {
                self.sender.send(keyspace, db, key, restore, now);
                self.next += 1;
            } else {
                break;
            }
        }
        // If all remaining keys had expired, nothing was sent and no reply will arrive, so check
        // for completion here.
        self.end_if_answered();
    }

    pub(super) fn next_piece(&mut self) -> Option<Bytes> {
        self.sender.next_piece()
    }

    fn record_error(&mut self, text: Vec<u8>) {
        self.first_error.get_or_insert(text);
    }

    fn error_reply(&self) -> String {
        let text = self.first_error.as_deref().unwrap_or_default();
        let text = String::from_utf8_lossy(text);
        format!("ERR Target instance replied with error: {text}")
    }

    fn end_if_answered(&mut self) {
        if self.end.is_none() && self.stage == Stage::Moving && self.is_answered() {
            self.end = Some(match self.first_error {
                None => Ok(()),
                Some(_) => Err(self.error_reply()),
            });
        }
    }

    fn is_sent(&self) -> bool {
        self.next >= self.spec.keys.len() && self.resend.is_empty()
    }

    /// Returns whether all keys were sent and all replies received.
    fn is_answered(&self) -> bool {
        self.is_sent() && self.sender.is_answered()
    }

    /// Fails with an `IOERR` after a timeout or a disconnection.
    pub(super) fn fail_io(&mut self) {
        let all_written = self.is_sent() && self.sender.is_written();
        self.fail(match self.stage {
            Stage::Connecting => CONNECTING,
            Stage::Handshake if self.sender.is_written() => READING,
            Stage::Moving if all_written => READING,
            _ => WRITING,
        });
    }

    /// Ends the migration with an error. An earlier error from the target takes precedence.
    fn fail(&mut self, text: &str) {
        if self.end.is_none() {
            self.end = Some(Err(match self.first_error {
                None => text.to_owned(),
                Some(_) => self.error_reply(),
            }));
        }
    }

    fn progress(&mut self, now: Instant) {
        self.deadline = now + self.spec.request.timeout;
    }

    pub(super) fn extend_deadline(&mut self, time: Duration) {
        self.deadline += time;
    }

    /// Returns the time at which the migration times out, or `None` if it has ended.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.end.is_none().then_some(self.deadline)
    }

    /// Takes the keys that the target has stored since the last call, which the caller must delete.
    /// Returns `None` if there are none, or for `MIGRATE … COPY`.
    pub(super) fn take_migrated(&mut self) -> Option<Migrated> {
        let keys = core::mem::take(&mut self.migrated);
        let KeyMigrationSpec { client, db, .. } = self.spec;
        let wanted = !keys.is_empty() && !self.spec.request.copy;
        wanted.then_some(Migrated { client, db, keys })
    }

    /// Returns the result of the `MIGRATE`. Returns `None` while it is running, and until the
    /// caller has collected the migrated keys with `take_migrated`.
    pub(super) fn outcome(&self) -> Option<&Result<(), String>> {
        self.end.as_ref().filter(|_| self.migrated.is_empty())
    }

    /// Returns whether the connection can be reused, which requires that no reply is pending.
    pub(super) fn is_link_reusable(&self) -> bool {
        // The next `MIGRATE` must try again to log in.
        let lacks_login = self.login.succeeded == Some(false) && self.first_error.is_some();
        self.link_is_good && self.is_answered() && !lacks_login
    }
}
