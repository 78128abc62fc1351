//! Sends keys over one connection to the target of a migration. Each key takes a single `RESTORE`
//! or, if its value is large, several commands (see [`LargeValueTransfer`]).

use bytes::Bytes;
use shoal_keyspace::Keyspace;
use shoal_rdb::{Family, ValueType};
use shoal_slots::UnixMillis;

use super::Credentials;
use super::client::{Client, Pending, Reply};
use super::large::LargeValueTransfer;

/// Fragments of the error messages with which Redis and Valkey reject each other's `DUMP` payload
/// formats.
const UNREADABLE: [&str; 2] = ["DUMP payload version", "Bad data format"];

/// The result of sending one key.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Outcome {
    /// The target has stored the key.
    Migrated,
    /// The target replied with this error.
    Refused(Vec<u8>),
    /// The target rejected one of the commands that transfer a large value in parts. It may still
    /// accept the whole value in a single `RESTORE`.
    PartRejected(Vec<u8>),
    /// The target rejected the payload's format. It may accept the Redis format instead of the
    /// Valkey one, or vice versa.
    FormatRejected(Vec<u8>),
    /// The key was deleted locally during the transfer.
    Skipped,
}

/// The meaning of a reply from the target.
#[derive(Debug)]
pub(super) enum Response {
    /// The handshake succeeded, so keys can be sent.
    HandshakeDone,
    /// The transfer of a key has ended.
    Key(Vec<u8>, Outcome),
    /// A command that transfers no key, such as `AUTH` or `SELECT`, failed with this error.
    Refused(Vec<u8>),
    /// A reply arrived while no command was pending.
    Unsolicited,
    /// The reply is invalid or has an unexpected type.
    Invalid,
}

/// The command and options with which keys are restored on the target.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RestoreOptions {
    pub(crate) command: &'static [u8],
    pub(crate) replace: bool,
    /// Whether a large value may be transferred with several commands instead of one `RESTORE`.
    pub(crate) split_large_values: bool,
}

/// Serializes keys for one connection and interprets the replies.
#[derive(Debug, Default)]
pub(super) struct Sender {
    client: Client,
    /// The large value that is being transferred with several commands. No other key is sent until
    /// it is finished.
    large: Option<LargeValueTransfer>,
    was_answered: bool,
    /// The `DUMP` format (Redis or Valkey) to use for hashes with field TTLs. `None` selects this
    /// node's default. If the target rejects one format, this is set to the other.
    family: Option<Family>,
    /// The payload format (Redis or Valkey) that the target rejected most recently.
    refused: Option<Family>,
}

impl Sender {
    pub(super) fn authenticate(&mut self, credentials: Option<&Credentials>) {
        if let Some(credentials) = credentials {
            let mut command: Vec<&[u8]> = vec![b"AUTH"];
            command.extend(credentials.user.as_deref());
            command.push(&credentials.password);
            self.send_handshake(&command);
        }
    }

    /// Queues a handshake command, which must succeed before keys are sent.
    pub(super) fn send_handshake(&mut self, command: &[&[u8]]) {
        self.client.enqueue(Pending::Handshake, command);
    }

    /// Queues the next commands for the large value in progress, if there is one. Returns whether
    /// the connection is ready for another key.
    pub(super) fn ready_for_key(&mut self, keyspace: &Keyspace, now: UnixMillis) -> bool {
        if !self.client.has_room() {
            return false;
        }
        if let Some(large) = &mut self.large {
            large.queue_commands(keyspace, now, &mut self.client);
        }
        self.large.is_none()
    }

    /// Queues a `RESTORE` of `key`. For a large value, starts a transfer in several parts instead.
    /// Returns `false` if the key does not exist.
    pub(super) fn send(
        &mut self,
        keyspace: &Keyspace,
        db: usize,
        key: &[u8],
        restore: RestoreOptions,
        now: UnixMillis,
    ) -> bool {
        if restore.split_large_values && keyspace.can_dump_in_chunks(db, key, now) {
            let client = &mut self.client;
            self.large = LargeValueTransfer::begin(keyspace, db, key, restore.replace, now, client);
            if self.large.is_some() {
                return true;
            }
        }
        let family = self.family.unwrap_or(keyspace.options().family);
        let Some(parcel) = keyspace.dump_key_for(family, db, key, now) else {
            return false;
        };
        self.restore(key, restore, parcel.payload, parcel.expire_at);
        true
    }

    fn restore(
        &mut self,
        key: &[u8],
        restore: RestoreOptions,
        payload: Vec<u8>,
        expire_at: Option<i64>,
    ) {
        let ttl = expire_at.map_or(0, |at| at.max(1)).to_string();
        let options: &[&[u8]] = match (restore.replace, expire_at.is_some()) {
            (true, true) => &[b"REPLACE", b"ABSTTL"],
            (true, false) => &[b"REPLACE"],
            (false, true) => &[b"ABSTTL"],
            (false, false) => &[],
        };
        let head = [restore.command, key, ttl.as_bytes()];
        // A stream with `XADD IDMP` or `XNACK` state has no other format to retry with.
        let is_extended_stream = payload.first() == Some(&ValueType::Stream5.id());
        let family = shoal_rdb::dump::family(&payload).filter(|_| !is_extended_stream);
        let pending = Pending::Key(key.to_vec(), family);
        self.client
            .enqueue_with_payload(pending, &head, payload, options);
    }

    /// Reads the target's replies from `input`, and returns the first one that the caller must
    /// handle. Intermediate replies within a handshake or a large value's transfer are handled
    /// here.
    pub(super) fn read_reply(&mut self, input: &mut &[u8]) -> Option<Response> {
        while !input.is_empty() {
            let Some((pending, answer)) = self.client.read_reply(input) else {
                continue;
            };
            self.was_answered |= matches!(pending, Some(Pending::Key(..) | Pending::Piece));
            return Some(match (pending, answer) {
                (_, Reply::Invalid) => Response::Invalid,
                (Some(Pending::Piece), answer) => {
                    let Some((key, outcome)) = self.piece_answered(answer) else {
                        continue;
                    };
                    Response::Key(key, outcome)
                }
                (_, Reply::Number(_)) => Response::Invalid,
                (Some(Pending::Key(key, _)), Reply::Ok) => Response::Key(key, Outcome::Migrated),
                (Some(Pending::Key(key, family)), Reply::Error(text)) => {
                    Response::Key(key, self.key_refused(family, text))
                }
                (Some(Pending::Handshake), Reply::Ok) if self.client.is_in_handshake() => continue,
                (Some(Pending::Handshake), Reply::Ok) => Response::HandshakeDone,
                (_, Reply::Error(text)) => Response::Refused(text),
                (None, Reply::Ok) => Response::Unsolicited,
            });
        }
        None
    }

    /// Converts the target's error reply to `RESTORE` into an `Outcome`.
    ///
    /// If the target cannot read the payload's format (Redis or Valkey), switches to the other
    /// format and returns `FormatRejected`. Returns `Refused` for any other error, or once both
    /// formats have been rejected.
    fn key_refused(&mut self, family: Option<Family>, mut text: Vec<u8>) -> Outcome {
        let message = String::from_utf8_lossy(&text);
        let unreadable = UNREADABLE.iter().any(|args| message.contains(args));
        let Some(family) = family.filter(|_| unreadable) else {
            return Outcome::Refused(text);
        };
        let other = match family {
            Family::Redis => Family::Valkey,
            _ => Family::Redis,
        };
        if self.refused == Some(other) {
            text.extend_from_slice(b" (the target does not support hash field TTLs)");
            return Outcome::Refused(text);
        }
        self.refused = Some(family);
        self.family = Some(other);
        Outcome::FormatRejected(text)
    }

    /// Handles the reply to a command that transfers part of a large value. Returns the key and its
    /// outcome if the transfer has ended.
    fn piece_answered(&mut self, answer: Reply) -> Option<(Vec<u8>, Outcome)> {
        let outcome = self.large.as_mut()?.answer(answer)?;
        let large = self.large.take()?;
        Some((large.key, outcome))
    }

    pub(super) fn next_piece(&mut self) -> Option<Bytes> {
        self.client.next_piece()
    }

    /// Records that the I/O driver has written `count` bytes to the socket.
    pub(super) fn written(&mut self, count: usize) {
        self.client.written(count);
    }

    /// Returns whether all output has been written to the socket.
    pub(super) fn is_written(&self) -> bool {
        self.large.is_none() && self.client.is_written()
    }

    /// Returns whether the target has replied to any command that transfers data.
    pub(super) const fn was_answered(&self) -> bool {
        self.was_answered
    }

    /// Returns whether no reply is pending and no large value is unfinished.
    pub(super) fn is_answered(&self) -> bool {
        self.large.is_none() && self.client.is_answered()
    }
}
