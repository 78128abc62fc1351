//! A harness that executes commands on a keyspace as a server does, shared by the tests.
#![allow(dead_code, reason = "each test binary uses only some of these helpers")]
#![allow(clippy::unwrap_used, clippy::disallowed_methods)]

pub(crate) mod files;

use bytes::BytesMut;
use shoal_keyspace::command::{Handler, resolve};
use shoal_keyspace::{Blocking, Ctx, Effects, Keyspace, SnapshotOptions, SnapshotWriter};
use shoal_resp::{Args, Decoder, Limits, ReplyWriter, Version};
use shoal_slots::UnixMillis;
use shoal_testkit::differential::frame;

/// A keyspace and the state of its only client.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) keyspace: Keyspace,
    pub(crate) effects: Effects,
    pub(crate) version: Version,
    pub(crate) db: usize,
    pub(crate) from_primary: bool,
}

impl Node {
    pub(crate) fn new(keyspace: Keyspace) -> Self {
        Self {
            keyspace,
            effects: Effects::new(true),
            version: Version::Resp2,
            db: 0,
            from_primary: false,
        }
    }

    /// Executes a command and returns the encoded reply. Its effects remain in `effects`.
    pub(crate) fn run(&mut self, args: &[&[u8]], now: i64) -> Vec<u8> {
        let mut out = Vec::new();
        let args = Args::from_slices(args);
        self.effects.clear();
        let mut reply = ReplyWriter::new(&mut out, self.version);
        match resolve(args).map(|spec| spec.handler) {
            Err(error) => reply.error(&error.to_string()),
            Ok(Handler::Keyspace(handler)) => handler(&mut Ctx {
                keyspace: &mut self.keyspace,
                args,
                reply,
                db: self.db,
                slot: None,
                hash: None,
                now: UnixMillis(now),
                from_primary: self.from_primary,
                all_keys: true,
                blocking: Blocking::Forbidden,
                effects: &mut self.effects,
            }),
            Ok(_) => reply.error("ERR not a command of the keyspace"),
        }
        out
    }

    /// Executes RESP-encoded commands as AOF loading does, and asserts that none fails.
    pub(crate) fn replay(&mut self, commands: &[u8], now: i64) {
        self.from_primary = true;
        for tokens in split(commands) {
            if let [name, db] = &tokens[..]
                && name == b"SELECT"
            {
                self.db = str::from_utf8(db).unwrap().parse().unwrap();
                continue;
            }
            let tokens: Vec<&[u8]> = tokens.iter().map(Vec::as_slice).collect();
            let reply = self.run(&tokens, now);
            assert_ne!(reply[0], b'-', "{tokens:?}: {}", reply.escape_ascii());
        }
    }

    /// Like `run`, but takes a space-separated command and returns the reply as text.
    pub(crate) fn send(&mut self, command: &str, now: i64) -> String {
        let args: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        String::from_utf8_lossy(&self.run(&args, now)).into_owned()
    }

    /// Returns the `MEMORY USAGE` of a key.
    pub(crate) fn memory_usage(&mut self, key: &str, now: i64) -> u64 {
        let reply = self.send(&format!("MEMORY USAGE {key}"), now);
        reply[1..].trim().parse().unwrap()
    }

    /// Returns the `DUMP` payload of a key.
    pub(crate) fn dump(&mut self, key: &[u8], now: i64) -> Vec<u8> {
        let reply = frame(&self.run(&[b"DUMP", key], now));
        reply.as_bytes().unwrap().to_vec()
    }
}

/// Decodes a sequence of RESP commands into their arguments.
pub(crate) fn split(commands: &[u8]) -> Vec<Vec<Vec<u8>>> {
    let (mut decoder, mut input) = (Decoder::new(Limits::default()), BytesMut::from(commands));
    let mut all = Vec::new();
    while let Some(frame) = decoder.decode(&mut input).unwrap() {
        let tokens = frame.as_items().unwrap().iter();
        all.push(
            tokens
                .map(|token| token.as_bytes().unwrap().to_vec())
                .collect(),
        );
    }
    assert!(input.is_empty());
    all
}

/// Returns a whole snapshot of the keyspace, written in the smallest possible steps.
pub(crate) fn snapshot(
    keyspace: &mut Keyspace,
    writer: SnapshotWriter,
    now: UnixMillis,
) -> Vec<u8> {
    let options = SnapshotOptions::new(now);
    keyspace.begin_snapshot(writer, options).unwrap();
    while keyspace.advance_snapshot(now, 1) {}
    keyspace.finish_snapshot().unwrap()
}

pub(crate) fn hex(digest: [u8; 20]) -> String {
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}
