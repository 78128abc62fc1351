//! One transaction for each slot that has writes, including the update of its marker.

use std::collections::BTreeMap;

use bytes::Bytes;
use shoal_resp::{Args, Frame, write_args, write_command};
use shoal_slots::{DatabaseSet, Slot};

use super::marker::{self, Marker};
use crate::command::{highest_db, is, number, rewrite_idempotent_add};
use crate::error::{Error, Result};
use crate::format::{Record, encode};
use crate::target::Target;

/// Deletes the keys of the slot `ARGV[1]` in the selected database, except for `ARGV[2]`.
const FLUSH_SCRIPT: &[u8] = b"\
repeat
    local keys = redis.call('CLUSTER', 'GETKEYSINSLOT', ARGV[1], 1000)
    for _, key in ipairs(keys) do
        if key ~= ARGV[2] then redis.call('UNLINK', key) end
    end
until #keys < 1000";
/// Deletes the keys of the selected database, except for the list `KEYS[1]`.
const WHOLE_FLUSH_SCRIPT: &[u8] = b"\
local marker = redis.call('LRANGE', KEYS[1], 0, 2)
redis.call('FLUSHDB', 'ASYNC')
redis.call('RPUSH', KEYS[1], unpack(marker))";

pub(super) struct Batch {
    archive_name: Vec<u8>,
    /// `None` for a standalone server.
    unsharded: Option<DatabaseSet>,
    /// The markers that the standby has. A slot with `None` must be emptied before any write.
    pub(super) stored: BTreeMap<Slot, Option<Marker>>,
    transactions: BTreeMap<Slot, Transaction>,
    /// The size of the queued writes in bytes.
    pub(super) len: usize,
}

#[derive(Default)]
struct Transaction {
    bytes: Vec<u8>,
    commands: usize,
    db: u32,
    db_max: u32,
}

impl Batch {
    pub(super) const fn new(archive_name: Vec<u8>, unsharded: Option<DatabaseSet>) -> Self {
        Self {
            archive_name,
            unsharded,
            stored: BTreeMap::new(),
            transactions: BTreeMap::new(),
            len: 0,
        }
    }

    /// Makes the next commit write the marker of `slot`.
    pub(super) fn touch(&mut self, slot: Slot) {
        self.transaction(slot);
    }

    fn transaction(&mut self, slot: Slot) -> &mut Transaction {
        self.transactions.entry(slot).or_insert_with(|| {
            let mut transaction = Transaction::default();
            transaction.add(0, &[b"MULTI"]);
            if self.stored.entry(slot).or_default().is_none() {
                match self.unsharded {
                    Some(set) => {
                        // `FLUSHSLOT` would block the node while it deletes a database key by key.
                        if let Some(db) = set.iter().find(|db| set.slot_of(*db) == Some(slot)) {
                            transaction.add(db as u32, &[b"FLUSHDB", b"ASYNC"]);
                        }
                        transaction.add(0, &[b"CLUSTER", b"FLUSHSLOT", slot.to_string().as_bytes()])
                    }
                    None => transaction.add(0, &[b"FLUSHALL", b"ASYNC"]),
                }
                let db = marker::database(self.unsharded, slot);
                transaction.add(db, &[b"RPUSH", &marker::key(slot), &self.archive_name]);
            }
            transaction
        })
    }

    pub(super) fn write(&mut self, slot: Slot, Record { db, args, .. }: Record<'_>) {
        let transaction = self.transaction(slot);
        let before = transaction.bytes.len();
        let owned =
            is(args, 0, "XADD").then(|| Vec::from_iter(args.iter().map(Bytes::copy_from_slice)));
        match owned.and_then(|it| rewrite_idempotent_add(&it)) {
            Some(commands) => commands
                .iter()
                .for_each(|it| transaction.add_args(db, Args::from_bytes(it))),
            None => transaction.add_args(db, args),
        }
        self.len += transaction.bytes.len() - before;
    }

    /// Empties a slot in all databases.
    pub(super) fn clear(&mut self, slot: Slot) {
        self.transactions.remove(&slot);
        self.stored.insert(slot, None);
        self.touch(slot);
    }

    /// Empties a slot in one database, apart from its marker.
    pub(super) fn flush_db(&mut self, slot: Slot, db: u32) {
        let (key, unsharded) = (marker::key(slot), self.unsharded);
        let transaction = self.transaction(slot);
        if unsharded.is_some_and(|it| !it.contains(db as usize)) {
            transaction.add(
                db,
                &[
                    b"EVAL",
                    FLUSH_SCRIPT,
                    b"0",
                    slot.to_string().as_bytes(),
                    &key,
                ],
            );
        } else if db == marker::database(unsharded, slot) {
            transaction.add(db, &[b"EVAL", WHOLE_FLUSH_SCRIPT, b"1", &key]);
        } else {
            transaction.add(db, &[b"FLUSHDB", b"ASYNC"]);
        }
        self.len += FLUSH_SCRIPT.len();
    }

    /// Executes `SWAPDB` on a standalone server, and keeps the marker in database 0.
    pub(super) fn swap_db(&mut self, slot: Slot, record: Record<'_>) {
        self.write(slot, record);
        if let [Some(0), Some(other @ 1..)] | [Some(other @ 1..), Some(0)] =
            [1, 2].map(|at| number(record.args, at))
        {
            self.transaction(slot)
                .add(other, &[b"MOVE", &marker::key(slot), b"0"]);
        }
    }

    /// Executes the transactions, and gives their slots the marker `new`.
    pub(super) async fn commit(&mut self, target: &mut Target, new: Marker) -> Result<()> {
        // A transaction would continue after a failed `SELECT` or `MOVE`, and update its marker.
        let db_max = self.transactions.values().map(|it| it.db_max).max();
        target.check_database(db_max.unwrap_or(0)).await?;
        let (value, mut sent) = (encode(&new), Vec::new());
        let mut outputs = vec![Vec::new(); target.primaries.len()];
        for (slot, mut transaction) in core::mem::take(&mut self.transactions) {
            let (key, old) = (
                marker::key(slot),
                self.stored.insert(slot, Some(new)).flatten(),
            );
            let db = marker::database(self.unsharded, slot);
            transaction.add(db, &[b"RPUSH", &key, &value]);
            if let Some(old) = &old {
                transaction.add(db, &[b"LREM", &key, b"1", &encode(old)]);
            }
            let output = &mut outputs[target.owner(slot)];
            output.extend_from_slice(&transaction.bytes);
            write_command(output, &[b"EXEC"]);
            if db != 0 {
                write_command(output, &[b"SELECT", b"0"]);
            }
            sent.push((slot, db, transaction.commands, old.is_some()));
        }
        self.len = 0;
        for (primary, output) in target.primaries.iter().zip(outputs) {
            primary.connection.send(output);
        }
        let (mut result, mut failed) = (Ok(()), Vec::new());
        for (slot, db, commands, had_marker) in sent {
            let (connection, mut reply) = (target.connection_for(slot), Frame::Null);
            for _ in 0..=commands {
                reply = connection.reply().await?;
                if let Some(error) = reply.as_error()
                    && result.is_ok()
                {
                    result = Err(match error.starts_with(b"STANDBY") {
                        true => Error::NotStandby(connection.address.clone()),
                        false => Error::of_reply(&connection.address, error),
                    });
                }
            }
            let replies = reply.as_items().unwrap_or_default();
            if had_marker && !replies.ends_with(&[Frame::Integer(3), Frame::Integer(1)]) {
                result = result
                    .and_then(|()| Err(connection.unavailable("a slot has an unexpected marker")));
            } else if let Some(error) = replies.iter().find_map(Frame::as_error) {
                let error = Error::of_reply(&connection.address, error);
                result = Err(Error::Replay(format!("a write in slot {slot} on {error}")));
                failed.push(slot);
            }
            if db != 0 {
                connection.success().await?;
            }
        }
        for slot in failed {
            marker::invalidate(target, slot).await?;
        }
        result
    }
}

impl Transaction {
    fn add(&mut self, db: u32, args: &[&[u8]]) {
        self.add_args(db, Args::from_slices(args));
    }

    fn add_args(&mut self, db: u32, args: Args<'_>) {
        self.db_max = self.db_max.max(highest_db(db, args));
        if core::mem::replace(&mut self.db, db) != db {
            write_command(&mut self.bytes, &[b"SELECT", db.to_string().as_bytes()]);
            self.commands += 1;
        }
        write_args(&mut self.bytes, args);
        self.commands += 1;
    }
}
