//! The commands that are sent to the target in one pipeline, and the meaning of their replies.

use std::collections::BTreeSet;

use bytes::Bytes;
use shoal_keyspace::Extensions;
use shoal_resp::Frame;

use super::key::Key;
use super::ranges::Range;
use super::spooled::Spooled;
use crate::import::{TTL_SLACK_MS, explain_rejection, is_same};
use crate::piece::{PIECE_LEN, Piece};
use crate::writer::{Command, Entry, Refusal, is_forbidden};

/// One command for the target.
#[derive(Debug)]
pub(super) struct Operation {
    pub(super) db: u32,
    pub(super) args: Vec<Bytes>,
    pub(super) purpose: Purpose,
}

/// The purpose of an [`Operation`]. Unless stated otherwise, the key is argument 1.
#[derive(Debug)]
pub(super) enum Purpose {
    /// Replays a write to the key at this argument index.
    Write(usize),
    /// Replays a command that accesses several keys, and writes these.
    MultiKeyWrite(Vec<Key>),
    /// Replaces the key with this payload or piece, and this expiry time.
    Restore(Bytes, Option<i64>),
    /// Replaces the key with this value.
    RestoreSpooled(Spooled),
    /// Checks a part of a large value.
    CompareRange(Range),
    /// Checks that `DUMP` returns this value.
    CompareValue(Bytes),
    /// Checks that a command such as `LLEN` returns this number.
    CompareLength(i64),
    /// Checks that `PEXPIRETIME` returns this Unix time in milliseconds.
    CompareExpiry(Option<i64>),
}

/// The reason why the target's copy of a key is wrong after an operation.
#[derive(Debug, Eq, PartialEq)]
pub(super) enum Defect {
    /// The target did not execute a write, or executed it on a wrong value.
    NotReplayed,
    /// The comparison with the source failed.
    Differs,
    /// The target rejected the key's value with this error.
    Rejected(String),
    /// The user may not run the commands that compare a large value.
    Unreadable,
}

#[derive(Debug, Default)]
pub(super) struct Batch {
    operations: Vec<Operation>,
    /// The total length of all arguments and payloads.
    bytes: usize,
}

impl Batch {
    pub(super) fn push(&mut self, operation: Operation) {
        self.bytes += operation.args.iter().map(Bytes::len).sum::<usize>();
        self.bytes += match &operation.purpose {
            Purpose::Restore(payload, _) => payload.len(),
            Purpose::RestoreSpooled(value) => value.len,
            Purpose::CompareRange(range) => range.size(),
            _ => 0,
        };
        self.operations.push(operation);
    }

    /// Returns the approximate size in bytes, including a fixed overhead for each operation.
    pub(super) fn size(&self) -> usize {
        self.bytes + 256 * self.operations.len()
    }

    pub(super) fn clear(&mut self) {
        self.operations.clear();
        self.bytes = 0;
    }

    /// Divides the operations into runs in one database, of which all or none are
    /// [large](Operation::is_large). Each database keeps its order.
    pub(super) fn runs(&mut self) -> impl Iterator<Item = &[Operation]> {
        self.operations.sort_by_key(|it| it.db);
        (self.operations).chunk_by(|a, b| (a.db, a.is_large()) == (b.db, b.is_large()))
    }
}

/// The keys that are wrong in the target after the operations of a batch.
#[derive(Debug, Default)]
pub(super) struct Defects {
    /// The extensions with which the values of modules are compared.
    extensions: Extensions,
    pub(super) list: Vec<(Key, Defect)>,
    keys: BTreeSet<Key>,
}

impl Defects {
    pub(super) fn new(extensions: Extensions) -> Self {
        Self {
            extensions,
            ..Self::default()
        }
    }

    /// Handles the reply to the next operation, at the Unix time `now` in milliseconds.
    ///
    /// # Errors
    /// Returns an error reply that copying the key again cannot cure.
    pub(super) fn check(
        &mut self,
        operation: &Operation,
        reply: &Frame,
        now: i64,
    ) -> Result<(), String> {
        let error = reply.as_error().map(String::from_utf8_lossy);
        let defect = match (&operation.purpose, error) {
            (Purpose::CompareLength(_) | Purpose::CompareRange(_), Some(error))
                if is_forbidden(&error) =>
            {
                Defect::Unreadable
            }
            (_, Some(error)) if Refusal::of(error.as_bytes()) != Refusal::Invalid => {
                return Err(error.into_owned());
            }
            (Purpose::MultiKeyWrite(written), error) => {
                // The command may have computed its result from a wrong value.
                let is_wrong = |arg| self.keys.contains(&Key::new(operation.db, arg));
                if error.is_some() || !self.keys.is_empty() && operation.args.iter().any(is_wrong) {
                    written
                        .iter()
                        .for_each(|key| self.add(key.clone(), Defect::NotReplayed));
                }
                return Ok(());
            }
            (Purpose::Restore(payload, _), Some(error)) => {
                Defect::Rejected(explain_rejection(payload, &error))
            }
            (Purpose::RestoreSpooled(_), Some(error)) => Defect::Rejected(error.into_owned()),
            (_, Some(_)) => Defect::NotReplayed,
            (_, None) if operation.matches(reply, now, &self.extensions) => return Ok(()),
            (_, None) => Defect::Differs,
        };
        self.add(Key::new(operation.db, operation.key_name()), defect);
        Ok(())
    }

    fn add(&mut self, key: Key, defect: Defect) {
        self.keys.insert(key.clone());
        self.list.push((key, defect));
    }
}

impl Operation {
    /// Returns whether the operation writes a value that the writer must build in pieces.
    pub(super) fn is_large(&self) -> bool {
        match &self.purpose {
            Purpose::Restore(it, _) => it.len() > PIECE_LEN || Piece::parse(it).is_some(),
            other => matches!(other, Purpose::RestoreSpooled(_)),
        }
    }

    /// Returns the key that the operation replaces, in the target's `database`.
    pub(super) fn entry(&self, database: u32) -> Option<Entry> {
        let Purpose::Restore(payload, expires) = &self.purpose else {
            return None;
        };
        Some(Entry {
            database,
            key: self.key_name().clone(),
            payload: payload.clone(),
            expires: *expires,
        })
    }

    /// Returns the command for the target's `database`.
    pub(super) fn command(&self, database: u32) -> Command {
        let plain = || Command::new(database, self.key_name(), &self.args);
        match (&self.purpose, self.entry(database)) {
            (_, Some(entry)) => Command::restore(&entry),
            (Purpose::MultiKeyWrite(_), _) => plain().with_other_keys(),
            _ => plain(),
        }
    }

    /// Returns the name of the operation's key, or of the first key that it writes.
    fn key_name(&self) -> &Bytes {
        match &self.purpose {
            Purpose::Write(index) => &self.args[*index],
            Purpose::MultiKeyWrite(written) => &written[0].name,
            Purpose::CompareRange(range) => range.key(),
            _ => &self.args[1],
        }
    }

    /// Returns `false` if the operation is a comparison and `reply` differs from the source.
    fn matches(&self, reply: &Frame, now: i64, extensions: &Extensions) -> bool {
        match (&self.purpose, reply) {
            (Purpose::CompareValue(payload), Frame::Bulk(found)) => {
                is_same(payload, found, now, extensions)
            }
            (Purpose::CompareRange(range), found) => range.matches(found),
            (Purpose::CompareLength(len), found) => found.as_integer() == Some(*len),
            (Purpose::CompareExpiry(None), Frame::Integer(found)) => *found == -1,
            (Purpose::CompareExpiry(Some(at)), Frame::Integer(found)) => {
                at.abs_diff(*found) < TTL_SLACK_MS.unsigned_abs()
            }
            (Purpose::CompareValue(_) | Purpose::CompareExpiry(_), _) => false,
            _ => true,
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::key::tests::{args, key};
    use super::*;

    /// Returns the commands, and empties the batch. RESTORE's value is omitted.
    pub(crate) fn drain(batch: &mut Batch) -> Vec<String> {
        let command = |operation: &Operation| {
            let text = String::from_utf8(operation.args.join(&b' ')).unwrap();
            match operation.purpose {
                Purpose::Restore(_, expires) => format!("{text} {}", expires.unwrap_or(0)),
                _ => text,
            }
        };
        let commands = batch.runs().flatten().map(command).collect();
        batch.clear();
        commands
    }

    fn operation(db: u32, text: &'static str, purpose: Purpose) -> Operation {
        let args = args(text);
        Operation { db, args, purpose }
    }

    fn copy() -> Operation {
        let purpose = Purpose::MultiKeyWrite(vec![key(0, "{t}b")]);
        operation(0, "COPY {t}a {t}b", purpose)
    }

    /// Returns the defects if the first operation gets `reply`, and the others succeed.
    fn defects(operations: &[Operation], reply: &Frame) -> Result<Vec<(Key, Defect)>, String> {
        let mut defects = Defects::default();
        defects.check(&operations[0], reply, 0)?;
        for operation in &operations[1..] {
            defects.check(operation, &Frame::Integer(1), 0)?;
        }
        Ok(defects.list)
    }

    #[test]
    fn each_database_keeps_the_order_of_the_stream() {
        let mut batch = Batch::default();
        batch.push(operation(1, "INCR {t}a", Purpose::Write(1)));
        batch.push(operation(0, "INCR {t}a", Purpose::Write(1)));
        batch.push(operation(1, "DECR {t}a", Purpose::Write(1)));
        batch.push(copy());
        let expected = ["INCR {t}a", "COPY {t}a {t}b", "INCR {t}a", "DECR {t}a"];
        assert_eq!(drain(&mut batch), expected);
    }

    #[test]
    fn failed_write_also_invalidates_the_keys_computed_from_its_key() {
        let run = [operation(0, "INCR {t}a", Purpose::Write(1)), copy()];
        let both = ["{t}a", "{t}b"].map(|name| (key(0, name), Defect::NotReplayed));
        assert_eq!(
            defects(&run, &Frame::error("ERR syntax error")),
            Ok(both.into())
        );
        assert_eq!(defects(&run, &Frame::Integer(1)), Ok(Vec::new()));
    }

    #[test]
    fn restore_is_rejected_only_for_its_value() {
        let run = [operation(
            0,
            "RESTORE a",
            Purpose::Restore(Bytes::new(), None),
        )];
        let found = defects(&run, &Frame::error("ERR Bad data")).unwrap();
        assert_eq!(found[0].1, Defect::Rejected("ERR Bad data".into()));
        assert_eq!(defects(&run, &Frame::error("OOM x")), Err("OOM x".into()));
    }

    #[test]
    fn denied_comparison_of_a_large_value_does_not_end_the_import() {
        let run = [operation(0, "LLEN a", Purpose::CompareLength(2))];
        let found = defects(&run, &Frame::error("NOPERM x"));
        assert_eq!(found, Ok(vec![(key(0, "a"), Defect::Unreadable)]));
    }

    #[test]
    fn comparison_detects_a_missing_key_and_a_wrong_expiry() {
        let differs = |purpose, reply| {
            let found = defects(&[operation(0, "READ a", purpose)], &reply);
            found == Ok(vec![(key(0, "a"), Defect::Differs)])
        };
        assert!(differs(Purpose::CompareValue("x".into()), Frame::Null));
        assert!(!differs(
            Purpose::CompareValue("x".into()),
            Frame::bulk("x")
        ));
        assert!(differs(Purpose::CompareLength(2), Frame::Integer(1)));
        let expiry = |at, found| differs(Purpose::CompareExpiry(at), Frame::Integer(found));
        assert!(expiry(None, 9000) && expiry(Some(9000), -1));
        assert!(!expiry(None, -1) && !expiry(Some(9000), 9000));
    }
}
