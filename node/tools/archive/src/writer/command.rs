//! A request for the owner of one slot.

use std::borrow::Cow;

use bytes::{Bytes, BytesMut};
use shoal_rdb::{ValueType, dump};
use shoal_resp::{Args, Decoder, Frame, Limits, write_command};
use shoal_slots::{DatabaseSet, Slot, UnixMillis};

use super::Entry;
use crate::mark::slot_of;

/// A command or a transaction.
#[derive(Clone, Debug)]
pub struct Command {
    pub(super) db: u32,
    /// The key that determines the slot.
    pub(super) key: Bytes,
    pub(super) has_other_keys: bool,
    /// The slot of a request without `key`.
    slot: Option<Slot>,
    body: Body,
}

#[derive(Clone, Debug)]
enum Body {
    /// This many commands in RESP.
    Encoded(usize, Vec<u8>),
    /// A `RESTORE`, which is encoded for each attempt, because its TTL and its version can change.
    Restore {
        payload: Bytes,
        expires: Option<i64>,
        replace: bool,
        is_relative: bool,
    },
}

impl Command {
    /// Returns a command whose only key is `key`.
    #[must_use]
    pub fn new(db: u32, key: &Bytes, args: &[impl AsRef<[u8]>]) -> Self {
        let mut bytes = Vec::new();
        append(&mut bytes, args);
        Self::with_body(db, key, Body::Encoded(1, bytes))
    }

    /// Returns a transaction in the slot of `key`. Its reply is that of `EXEC`, or else the error
    /// that has aborted it.
    #[must_use]
    pub fn transaction<A: AsRef<[u8]>>(
        db: u32,
        key: &Bytes,
        commands: impl IntoIterator<Item = impl AsRef<[A]>>,
    ) -> Self {
        let (mut count, mut bytes) = (2, Vec::new());
        write_command(&mut bytes, &[b"MULTI"]);
        for args in commands {
            append(&mut bytes, args.as_ref());
            count += 1;
        }
        write_command(&mut bytes, &[b"EXEC"]);
        Self::with_body(db, key, Body::Encoded(count, bytes)).with_other_keys()
    }

    /// Returns a transaction of `count` commands in RESP, which starts and ends in database 0.
    pub(crate) fn encoded(slot: Slot, bytes: Vec<u8>, count: usize) -> Self {
        let mut command = Self::with_body(0, &Bytes::new(), Body::Encoded(count, bytes));
        command.slot = Some(slot);
        command.with_other_keys()
    }

    /// Returns a transaction of `count` commands in RESP, in the database and the slot of `entry`.
    pub(super) fn encoded_for(entry: &Entry, bytes: Vec<u8>, count: usize) -> Self {
        Self::with_body(entry.database, &entry.key, Body::Encoded(count, bytes)).with_other_keys()
    }

    /// Returns a command that replaces a key, and sets its exact expiry time.
    #[must_use]
    pub fn restore(entry: &Entry) -> Self {
        Self::restore_with(entry, true, false)
    }

    pub(super) fn restore_with(entry: &Entry, replace: bool, is_relative: bool) -> Self {
        let body = Body::Restore {
            payload: entry.payload.clone(),
            expires: entry.expires,
            replace,
            is_relative,
        };
        Self::with_body(entry.database, &entry.key, body)
    }

    fn with_body(db: u32, key: &Bytes, body: Body) -> Self {
        Self {
            db,
            key: key.clone(),
            has_other_keys: false,
            slot: None,
            body,
        }
    }

    /// Declares that the command uses further keys of its slot.
    #[must_use]
    pub const fn with_other_keys(mut self) -> Self {
        self.has_other_keys = true;
        self
    }

    pub(super) fn slot(&self, unsharded: Option<DatabaseSet>) -> Slot {
        (self.slot).unwrap_or_else(|| slot_of(unsharded, self.db, &self.key))
    }

    pub(super) const fn reply_count(&self) -> usize {
        match self.body {
            Body::Encoded(count, _) => count,
            Body::Restore { .. } => 1,
        }
    }

    /// Passes each command of the request to `visit`. Only the name of a `RESTORE` is passed.
    pub(super) fn for_each_request(&self, mut visit: impl FnMut(Args<'_>)) {
        let Body::Encoded(_, bytes) = &self.body else {
            return visit(Args::from_slices(&[b"RESTORE"]));
        };
        let mut input = BytesMut::from(&bytes[..]);
        let mut decoder = Decoder::new(Limits::default());
        while let Ok(Some(frame)) = decoder.decode(&mut input) {
            let words = frame.as_items().unwrap_or_default().iter();
            visit(Args::from_slices(&Vec::from_iter(
                words.filter_map(Frame::as_bytes),
            )));
        }
    }

    /// Returns whether the command has a payload that other RDB versions can hold. A conversion
    /// would drop the idempotent IDs and the unowned entries of a stream.
    pub(super) fn is_convertible(&self) -> bool {
        let Body::Restore { payload, .. } = &self.body else {
            return false;
        };
        let value_type = payload.first().and_then(|id| ValueType::from_id(*id));
        !matches!(value_type, Some(ValueType::Stream4 | ValueType::Stream5))
    }

    /// Appends the request to `out`, with its payload in the RDB `version` if that is possible.
    pub(super) fn encode(&self, version: Option<u16>, now: UnixMillis, out: &mut Vec<u8>) {
        match &self.body {
            Body::Encoded(_, bytes) => out.extend_from_slice(bytes),
            Body::Restore {
                payload,
                expires,
                replace,
                is_relative,
            } => {
                let version = version.filter(|_| self.is_convertible());
                let converted = version.and_then(|it| dump::for_version(payload, it).ok());
                let payload = converted.unwrap_or(Cow::Borrowed(payload));
                let origin = if *is_relative { now.0 } else { 0 };
                // 0 stands for no expiry.
                let ttl = expires.map_or(0, |at| at.saturating_sub(origin).max(1));
                let mut digits = itoa::Buffer::new();
                let ttl = digits.format(ttl).as_bytes();
                let mut args: [&[u8]; 6] = [b"RESTORE", &self.key, ttl, &payload, b"", b""];
                let mut len = 4;
                for (is_set, flag) in [(*replace, "REPLACE"), (!is_relative, "ABSTTL")] {
                    args[len] = flag.as_bytes();
                    len += usize::from(is_set);
                }
                write_command(out, &args[..len]);
            }
        }
    }
}

fn append(out: &mut Vec<u8>, args: &[impl AsRef<[u8]>]) {
    append_slices(out, &Vec::from_iter(args.iter().map(AsRef::as_ref)));
}

/// The part of [`append`] that is not generic, and is therefore compiled in this crate.
fn append_slices(out: &mut Vec<u8>, args: &[&[u8]]) {
    out.reserve(args.iter().map(|arg| arg.len() + 16).sum());
    write_command(out, args);
}
