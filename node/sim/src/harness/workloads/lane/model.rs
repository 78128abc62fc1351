//! The standalone server that predicts the replies and the states of a lane.

use std::collections::{BTreeMap, BTreeSet};

use bytes::BytesMut;
use shoal_core::{ClientId, DataPlane, Extensions, PeerInfo};
use shoal_resp::Frame::{Bulk, Integer};
use shoal_resp::{Decoder, Frame, Limits};
use shoal_simworld::{SimError, Stored, config};
use shoal_slots::{Instant, Now};

use crate::harness::setup::NODE_TIMEOUT;
use crate::harness::workloads::{Args, encode, split, words};

/// The keys of a lane, in a form that does not depend on their encodings.
pub(super) type State = BTreeSet<Entry>;

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Entry {
    db: i64,
    key: String,
    expires: i64,
    /// An index into [`Model::values`].
    value: usize,
}

pub(crate) struct Model {
    plane: Box<DataPlane>,
    client: ClientId,
    /// The clock stands still, because no key of a lane expires during a run.
    now: Now,
    prefix: String,
    databases: u32,
    /// The description of each distinct value so far.
    values: Vec<Stored>,
    /// The index into `values` for each `DUMP` payload so far.
    payloads: BTreeMap<Vec<u8>, usize>,
}

impl Model {
    pub(crate) fn new(
        tag: &str,
        databases: u32,
        unix_millis: u64,
        extensions: Extensions,
    ) -> Result<Self, SimError> {
        let lines = format!("cluster-enabled no\nsave \"\"\ndatabases {databases}\n");
        let config = config(NODE_TIMEOUT, &lines).map_err(SimError::CannotStart)?;
        let now = Now {
            instant: Instant::ORIGIN,
            unix_micros: unix_millis * 1000,
        };
        let mut plane = Box::new(DataPlane::with_extensions(config, extensions, 0, now));
        Ok(Self {
            client: connect(&mut plane, now)?,
            plane,
            now,
            prefix: format!("{{{tag}}}"),
            databases,
            values: Vec::new(),
            payloads: BTreeMap::new(),
        })
    }

    /// Returns the replies to `commands` in database `db`, up to the first command that blocks.
    pub(crate) fn execute(&mut self, db: u32, commands: &[Args]) -> Result<Vec<Frame>, SimError> {
        let input = [format!("SELECT {db}\r\n").into_bytes(), encode(commands)].concat();
        self.plane.handle_input(self.now, self.client, &input);
        while self.plane.poll_event().is_some() {}
        let mut output = BytesMut::new();
        while let Some(bytes) = self.plane.take_output(self.client, usize::MAX) {
            output.extend_from_slice(&bytes);
        }
        let mut decoder = Decoder::new(Limits::default());
        let replies = core::iter::from_fn(|| decoder.decode(&mut output).ok()?);
        let replies: Vec<Frame> = replies.skip(1).collect();
        if replies.len() < commands.len() {
            self.plane.handle_closed(self.now, self.client);
            self.client = connect(&mut self.plane, self.now)?;
        }
        Ok(replies)
    }

    /// Returns the script that reads a *dump*: all keys of the lane.
    pub(super) fn dump_command(&self) -> [String; 5] {
        let (script, databases) = (include_str!("read.lua"), self.databases.to_string());
        ["EVAL_RO", script, "1", &self.prefix, &databases].map(String::from)
    }

    pub(super) fn state(&mut self) -> Result<State, SimError> {
        let replies = self.execute(0, &[words(self.dump_command())])?;
        self.state_of(replies.first().unwrap_or(&Frame::Null))
    }

    pub(super) fn state_of(&mut self, dump: &Frame) -> Result<State, SimError> {
        let entries = parse(dump)?.into_iter().map(|(db, key, expires, payload)| {
            let key = String::from_utf8_lossy(key).into_owned();
            Ok(Entry {
                db,
                key,
                expires,
                value: self.identify(payload)?,
            })
        });
        entries.collect()
    }

    /// Replaces all keys with those of a dump.
    pub(super) fn restore(&mut self, dump: &Frame) -> Result<(), SimError> {
        let mut commands = vec![split("FLUSHALL SYNC")];
        for (db, key, expires, payload) in parse(dump)? {
            let expires = expires.max(0).to_string();
            commands.push(split(&format!("SELECT {db}")));
            let restore = [b"RESTORE", key, expires.as_bytes(), payload, b"ABSTTL"];
            commands.push(words(restore));
        }
        self.execute(0, &commands).map(drop)
    }

    /// Returns a number that is equal for two payloads exactly if their values are.
    fn identify(&mut self, payload: &[u8]) -> Result<usize, SimError> {
        if let Some(value) = self.payloads.get(payload) {
            return Ok(*value);
        }
        let restore = words([b"RESTORE", &b"value"[..], b"0", payload, b"REPLACE"]);
        let replies = self.execute(0, &[restore])?;
        ensure!(
            replies.iter().all(|it| it.as_error().is_none()),
            "a DUMP payload cannot be restored: {replies:?}"
        );
        let description = Stored::read(self.plane.keyspace(), 0, b"value");
        let known = self.values.iter().position(|it| *it == description);
        let value = known.unwrap_or_else(|| {
            self.values.push(description);
            self.values.len() - 1
        });
        self.payloads.insert(payload.to_vec(), value);
        Ok(value)
    }

    /// Lists the entries that are in only one of two states.
    pub(super) fn difference(&self, found: &State, expected: &State) -> String {
        let entries = found.symmetric_difference(expected).map(|entry| {
            let is_found = found.contains(entry);
            let side = if is_found { "found" } else { "expected" };
            format!("\n  {side} {entry:?}: {:?}", self.values[entry.value])
        });
        entries.collect()
    }
}

fn connect(plane: &mut DataPlane, now: Now) -> Result<ClientId, SimError> {
    let client = plane.connect(now, PeerInfo::default());
    client.map_err(|_| SimError::Refused("the standalone server rejects its client".into()))
}

/// The database, name, expiry time and payload of a key.
type DumpedKey<'a> = (i64, &'a [u8], i64, &'a [u8]);

fn parse(dump: &Frame) -> Result<Vec<DumpedKey<'_>>, SimError> {
    let wrong =
        |frame| SimError::Wrong(format!("a script that lists and reads keys got {frame:?}"));
    let entries = dump.as_items().ok_or_else(|| wrong(dump))?.iter();
    let entries = entries.map(|entry| match entry.as_items() {
        Some([Integer(db), Bulk(key), Integer(expires), Bulk(payload)]) => {
            Ok((*db, &key[..], *expires, &payload[..]))
        }
        _ => Err(wrong(entry)),
    });
    entries.collect()
}
