//! The commands that are sent to the target in one pipeline, and the meaning of their replies.

use bytes::Bytes;
use shoal_client::{Destination, Request};
use shoal_resp::Frame;
use shoal_slots::Slot;

use super::key::Key;
use crate::import::compare::{TTL_SLACK_MS, is_same};
use crate::import::entry::explain_rejection;

/// One command for the target.
#[derive(Debug)]
pub(super) struct Operation {
    pub(super) db: u32,
    pub(super) slot: Slot,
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
    /// Replaces the key with a copy from the source.
    Restore,
    /// Checks that `DUMP` returns this value.
    CompareValue(Bytes),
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
}

#[derive(Debug, Default)]
pub(super) struct Batch {
    operations: Vec<Operation>,
    /// The total length of all arguments.
    bytes: usize,
    needs_sorting: bool,
}

impl Batch {
    pub(super) fn push(&mut self, operation: Operation) {
        let first = self.operations.first();
        self.needs_sorting |=
            operation.is_multi_key() || first.is_some_and(|first| first.db != operation.db);
        self.bytes += operation.args.iter().map(Bytes::len).sum::<usize>();
        self.operations.push(operation);
    }

    /// Returns the approximate size in bytes, including a fixed overhead for each operation.
    pub(super) fn size(&self) -> usize {
        self.bytes + 256 * self.operations.len()
    }

    pub(super) fn clear(&mut self) {
        self.operations.clear();
        (self.bytes, self.needs_sorting) = (0, false);
    }

    /// Divides the operations into requests, ordered by database. Each slot keeps its order.
    ///
    /// All operations of a slot with a multi-key command become one transaction. Otherwise, the
    /// cluster client would wait for a round trip before and after each multi-key command.
    pub(super) fn groups(&mut self) -> Vec<Group<'_>> {
        if self.needs_sorting {
            self.operations.sort_by_key(|it| (it.db, it.slot));
        }
        let mut groups = Vec::with_capacity(self.operations.len());
        for run in (self.operations).chunk_by(|a, b| (a.db, a.slot) == (b.db, b.slot)) {
            match run.iter().any(Operation::is_multi_key) {
                true => groups.push(Group(run)),
                false => groups.extend(run.chunks(1).map(Group)),
            }
        }
        groups
    }
}

/// The operations of one request: at least one, and all in the same slot and database.
#[derive(Clone, Copy, Debug)]
pub(super) struct Group<'a>(&'a [Operation]);

impl Group<'_> {
    pub(super) const fn db(self) -> u32 {
        self.0[0].db
    }

    pub(super) fn request(self) -> Request {
        match self.0 {
            [only] if only.is_multi_key() => Request::new(Destination::slot(only.slot), &only.args),
            [only] => Request::new(Destination::key(only.key_name()), &only.args),
            all => {
                let commands = all.iter().map(|operation| &operation.args);
                Request::transaction(Destination::slot(all[0].slot), commands)
            }
        }
    }

    /// Appends the keys that are wrong in the target, given the reply to [`Self::request`].
    ///
    /// # Errors
    /// Returns an error reply that copying the key again cannot cure.
    pub(super) fn check(
        self,
        reply: &Frame,
        defects: &mut Vec<(Key, Defect)>,
    ) -> Result<(), String> {
        let replies = match self.0 {
            [_] => std::slice::from_ref(reply),
            _ => reply.as_items().unwrap_or_default(),
        };
        let is_aborted = replies.len() != self.0.len();
        let before = defects.len();
        for (index, operation) in self.0.iter().enumerate() {
            let reply = if is_aborted { reply } else { &replies[index] };
            let error = reply.as_error().map(String::from_utf8_lossy);
            let defect = match (&operation.purpose, error) {
                (_, Some(error)) if is_fatal(&error) => return Err(error.into_owned()),
                _ if is_aborted => Defect::NotReplayed,
                (Purpose::Restore, Some(error)) => {
                    Defect::Rejected(explain_rejection(operation.payload(), &error))
                }
                (_, Some(_)) => Defect::NotReplayed,
                (_, None) if operation.matches(reply) => continue,
                (_, None) => Defect::Differs,
            };
            defects.push((Key::new(operation.db, operation.key_name()), defect));
        }
        if defects.len() == before {
            return Ok(());
        }
        // A multi-key command may have computed its result from a wrong value.
        for operation in self.0 {
            if let Purpose::MultiKeyWrite(written) = &operation.purpose {
                defects.extend(written.iter().map(|key| (key.clone(), Defect::NotReplayed)));
            }
        }
        Ok(())
    }
}

fn is_fatal(error: &str) -> bool {
    let codes = ["OOM", "NOPERM", "NOAUTH", "MISCONF", "NOREPLICAS"];
    let cause = error.strip_prefix("EXECABORT Transaction discarded because of: ");
    (codes.iter()).any(|code| cause.unwrap_or(error).starts_with(code))
}

impl Operation {
    const fn is_multi_key(&self) -> bool {
        matches!(self.purpose, Purpose::MultiKeyWrite(_))
    }

    /// Returns the payload of this `RESTORE` command.
    fn payload(&self) -> &[u8] {
        self.args.get(3).map_or(&[], |payload| payload)
    }

    /// Returns the name of the operation's key, or of the first key that it writes.
    fn key_name(&self) -> &Bytes {
        match &self.purpose {
            Purpose::Write(index) => &self.args[*index],
            Purpose::MultiKeyWrite(written) => &written[0].name,
            _ => &self.args[1],
        }
    }

    /// Returns `false` if the operation is a comparison and `reply` differs from the source.
    fn matches(&self, reply: &Frame) -> bool {
        match (&self.purpose, reply) {
            (Purpose::CompareValue(payload), Frame::Bulk(found)) => is_same(payload, found),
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

    /// Returns the commands of each request, and empties the batch. RESTORE's value is omitted.
    pub(crate) fn drain(batch: &mut Batch) -> Vec<String> {
        let command = |operation: &Operation| {
            let len = match operation.purpose {
                Purpose::Restore => 3,
                _ => operation.args.len(),
            };
            String::from_utf8(operation.args[..len].join(&b' ')).unwrap()
        };
        let request = |group: Group<'_>| Vec::from_iter(group.0.iter().map(command)).join("; ");
        let requests = batch.groups().into_iter().map(request).collect();
        batch.clear();
        requests
    }

    fn operation(db: u32, text: &'static str, purpose: Purpose) -> Operation {
        let args = args(text);
        let slot = Slot::of_key(&args[1]);
        Operation {
            db,
            slot,
            args,
            purpose,
        }
    }

    fn copy() -> Operation {
        let purpose = Purpose::MultiKeyWrite(vec![key(0, "{t}b")]);
        operation(0, "COPY {t}a {t}b", purpose)
    }

    fn defects(operations: &[Operation], reply: &Frame) -> Result<Vec<(Key, Defect)>, String> {
        let mut defects = Vec::new();
        Group(operations).check(reply, &mut defects)?;
        Ok(defects)
    }

    #[test]
    fn slot_with_a_multi_key_command_becomes_one_transaction_in_stream_order() {
        let mut batch = Batch::default();
        batch.push(operation(1, "INCR {t}a", Purpose::Write(1)));
        batch.push(operation(0, "INCR {t}a", Purpose::Write(1)));
        batch.push(operation(1, "DECR {t}a", Purpose::Write(1)));
        batch.push(copy());
        let expected = ["INCR {t}a; COPY {t}a {t}b", "INCR {t}a", "DECR {t}a"];
        assert_eq!(drain(&mut batch), expected);
    }

    #[test]
    fn failed_write_also_invalidates_the_keys_computed_from_its_key() {
        let group = [operation(0, "INCR {t}a", Purpose::Write(1)), copy()];
        let reply = Frame::array([Frame::error("ERR syntax error"), Frame::Integer(1)]);
        let both = ["{t}a", "{t}b"].map(|name| (key(0, name), Defect::NotReplayed));
        assert_eq!(defects(&group, &reply), Ok(both.into()));
        let reply = Frame::array([Frame::Integer(1), Frame::Integer(1)]);
        assert_eq!(defects(&group, &reply), Ok(Vec::new()));
    }

    #[test]
    fn restore_is_rejected_only_by_its_own_error() {
        let group = [operation(0, "RESTORE {t}a 0", Purpose::Restore), copy()];
        let aborted = defects(&group, &Frame::error("ERR unknown command")).unwrap();
        assert_eq!(aborted[0].1, Defect::NotReplayed);
        let alone = defects(&group[..1], &Frame::error("ERR Bad data")).unwrap();
        assert_eq!(alone[0].1, Defect::Rejected("ERR Bad data".into()));
        assert_eq!(defects(&group, &Frame::error("OOM x")), Err("OOM x".into()));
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
        let expiry = |at, found| differs(Purpose::CompareExpiry(at), Frame::Integer(found));
        assert!(expiry(None, 9000) && expiry(Some(9000), -1));
        assert!(!expiry(None, -1) && !expiry(Some(9000), 9000));
    }
}
