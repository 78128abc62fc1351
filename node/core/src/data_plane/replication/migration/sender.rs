//! Keys on their way over one connection: as a whole, or in pieces if their values are large.

use bytes::Bytes;
use shoal_keyspace::Keyspace;
use shoal_rdb::Family;
use shoal_slots::UnixMillis;

use super::client::{Answer, Asked, Client};
use super::large::Large;
use super::request::Credentials;

/// An empty string as RDB writes it, for keys that are gone: they are restored with a time in the past.
const EMPTY: [u8; 2] = [0, 0];
const PAYLOAD_VERSION: u16 = 10;
/// What servers say of payloads that are of the other family.
const UNREADABLE: [&str; 2] = ["DUMP payload version", "Bad data format"];

/// What became of a key.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Outcome {
    /// It is over there.
    Arrived,
    /// The other server complained.
    Refused(Vec<u8>),
    /// It complained of a piece. It may be that it takes the value as a whole.
    Indivisible(Vec<u8>),
    /// It does not read this payload. It may be that it reads the next one, which is for the other family.
    Foreign(Vec<u8>),
    /// There is no such key here any more, or it has changed.
    Skipped,
}

/// What the other server said.
#[derive(Debug)]
pub(super) enum Heard {
    /// It accepts what begins: keys may go.
    Greeted,
    /// What became of a key.
    Key(Vec<u8>, Outcome),
    /// What was said between keys was done.
    Done,
    /// Something that is about no key was refused.
    Refused(Vec<u8>),
    /// An answer to nothing.
    Unasked,
    /// It does not speak our language.
    Gibberish,
}

/// How keys are made over there.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Manner {
    pub(crate) command: &'static [u8],
    pub(crate) replace: bool,
    /// Large values may go in pieces.
    pub(crate) divides: bool,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Sender {
    client: Client,
    /// The key that goes in pieces. No other follows before it has arrived.
    large: Option<Large>,
    was_answered: bool,
    /// Who gets hashes whose fields have times to live, of which each family has a form of its own. The answer to the first one
    /// tells; until then it is whom our own payloads are for.
    family: Option<Family>,
    /// The family whose form was refused last.
    refused: Option<Family>,
}

impl Sender {
    pub(super) fn authenticate(&mut self, credentials: Option<&Credentials>) {
        if let Some(credentials) = credentials {
            let mut command: Vec<&[u8]> = vec![b"AUTH"];
            command.extend(credentials.user.as_deref());
            command.push(&credentials.password);
            self.greet(&command);
        }
    }

    /// Asks for something that must be accepted before keys may go.
    pub(super) fn greet(&mut self, command: &[&[u8]]) {
        self.client.ask(Asked::Greeting, command);
    }

    /// Says something that is about no key.
    pub(super) fn say(&mut self, command: &[&[u8]]) {
        self.client.ask(Asked::Word, command);
    }

    /// Whether another key may follow. Sends more of a large value first.
    pub(super) fn takes_key(&mut self, keyspace: &Keyspace, now: UnixMillis) -> bool {
        if !self.client.has_room() {
            return false;
        }
        if let Some(large) = &mut self.large {
            large.pack(keyspace, now, &mut self.client);
        }
        self.large.is_none()
    }

    /// Sends a key, or the first piece of its value. False: there is no such key.
    pub(super) fn send(
        &mut self,
        keyspace: &Keyspace,
        db: usize,
        key: &[u8],
        manner: Manner,
        now: UnixMillis,
    ) -> bool {
        if manner.divides && keyspace.is_divisible(db, key, now) {
            let client = &mut self.client;
            self.large = Large::begin(keyspace, db, key, manner.replace, now, client);
            if self.large.is_some() {
                return true;
            }
        }
        let family = self.family.unwrap_or(keyspace.options().family);
        let Some(parcel) = keyspace.pack_for(family, db, key, now) else {
            return false;
        };
        self.restore(key, manner, parcel.payload, parcel.expire_at);
        true
    }

    /// Deletes a key over there in the way in which others are sent.
    pub(super) fn send_gone(&mut self, key: &[u8], manner: Manner) {
        let payload = shoal_rdb::dump::seal(EMPTY.to_vec(), PAYLOAD_VERSION);
        self.restore(key, manner, payload, Some(1));
    }

    fn restore(&mut self, key: &[u8], manner: Manner, payload: Vec<u8>, expire_at: Option<i64>) {
        let ttl = expire_at.map_or(0, |at| at.max(1)).to_string();
        let options: &[&[u8]] = match (manner.replace, expire_at.is_some()) {
            (true, true) => &[b"REPLACE", b"ABSTTL"],
            (true, false) => &[b"REPLACE"],
            (false, true) => &[b"ABSTTL"],
            (false, false) => &[],
        };
        let head = [manner.command, key, ttl.as_bytes()];
        let asked = Asked::Key(key.to_vec(), shoal_rdb::dump::family(&payload));
        self.client.ask_around(asked, &head, payload, options);
    }

    /// A key has changed. If it is the one that goes in pieces, those that were sent are of no use.
    pub(super) fn touch(&mut self, key: &[u8]) {
        if let Some(large) = self.large.as_mut().filter(|large| large.key == key) {
            large.undo(Outcome::Skipped);
        }
    }

    /// The next thing that is said in `input`, which is moved on behind it.
    pub(super) fn hear(&mut self, input: &mut &[u8]) -> Option<Heard> {
        while !input.is_empty() {
            let Some((asked, answer)) = self.client.hear(input) else {
                continue;
            };
            self.was_answered |= matches!(asked, Some(Asked::Key(..) | Asked::Piece));
            return Some(match (asked, answer) {
                (_, Answer::Gibberish) => Heard::Gibberish,
                (Some(Asked::Piece), answer) => {
                    let Some((key, outcome)) = self.piece_answered(answer) else {
                        continue;
                    };
                    Heard::Key(key, outcome)
                }
                (_, Answer::Number(_)) => Heard::Gibberish,
                (Some(Asked::Key(key, _)), Answer::Fine) => Heard::Key(key, Outcome::Arrived),
                (Some(Asked::Key(key, family)), Answer::Error(text)) => {
                    Heard::Key(key, self.key_refused(family, text))
                }
                (Some(Asked::Greeting), Answer::Fine) if self.client.is_greeting() => continue,
                (Some(Asked::Greeting), Answer::Fine) => Heard::Greeted,
                (Some(Asked::Word), Answer::Fine) => Heard::Done,
                (_, Answer::Error(text)) => Heard::Refused(text),
                (None, Answer::Fine) => Heard::Unasked,
            });
        }
        None
    }

    /// A payload was refused. If only one family reads it, the other server may be of the other one.
    fn key_refused(&mut self, family: Option<Family>, mut text: Vec<u8>) -> Outcome {
        let said = String::from_utf8_lossy(&text);
        let unreadable = UNREADABLE.iter().any(|words| said.contains(words));
        let Some(family) = family.filter(|_| unreadable) else {
            return Outcome::Refused(text);
        };
        let other = match family {
            Family::Redis => Family::Valkey,
            _ => Family::Redis,
        };
        if self.refused == Some(other) {
            text.extend_from_slice(b" (it cannot hold fields of hashes with times to live)");
            return Outcome::Refused(text);
        }
        self.refused = Some(family);
        self.family = Some(other);
        Outcome::Foreign(text)
    }

    /// Returns the end of the value that goes in pieces, if this is it.
    fn piece_answered(&mut self, answer: Answer) -> Option<(Vec<u8>, Outcome)> {
        let outcome = self.large.as_mut()?.answer(answer)?;
        let large = self.large.take()?;
        Some((large.key, outcome))
    }

    pub(super) fn next_piece(&mut self) -> Option<Bytes> {
        self.client.next_piece()
    }

    /// So much of what was handed out is with the system.
    pub(super) fn written(&mut self, count: usize) {
        self.client.written(count);
    }

    /// Whether everything is with the system.
    pub(super) fn is_written(&self) -> bool {
        self.large.is_none() && self.client.is_written()
    }

    /// Whether something can be sent now; `keys`: there are more of them.
    pub(super) fn has_work(&self, keys: bool) -> bool {
        self.client.has_room() && self.large.as_ref().map_or(keys, Large::has_work)
    }

    /// Whether a large value is on its way.
    pub(super) const fn is_dividing(&self) -> bool {
        self.large.is_some()
    }

    /// Whether an answer about a key came.
    pub(super) const fn was_answered(&self) -> bool {
        self.was_answered
    }

    /// Whether everything that was sent has its answer.
    pub(super) fn is_answered(&self) -> bool {
        self.large.is_none() && self.client.is_answered()
    }
}
