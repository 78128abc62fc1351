//! One transaction for each slot that has writes, including the update of its marker.

use std::collections::BTreeMap;

use bytes::Bytes;
use shoal_resp::{Args, Frame, write_args, write_command};
use shoal_slots::{DatabaseSet, Slot, SlotSet};

use super::error_counts::ErrorCounts;
use super::marker::{self, Marker};
use super::refusal;
use crate::command::{highest_db, is, number, rewrite_idempotent_add};
use crate::error::{Error, Result};
use crate::format::{Record, encode};
use crate::target::Target;
use crate::writer::Command;

/// The range of the sizes at which a batch is committed.
const LEN_MIN: u64 = 256 << 10;
const LEN_MAX: u64 = 8 << 20;
/// The divisors of a node's memory limit for a batch, whose slots take effect out of order, and for
/// one transaction, of which the node makes several copies.
const DIVISORS: [u64; 2] = [32, 256];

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
    len: usize,
    /// The size of the largest transaction.
    largest: usize,
    /// The limits of `len` and `largest`.
    limits: [usize; 2],
    /// The slots whose first load is incomplete after the next commit.
    pub(super) loading: SlotSet,
    error_counts: ErrorCounts,
}

#[derive(Default)]
struct Transaction {
    bytes: Vec<u8>,
    commands: usize,
    db: u32,
    db_max: u32,
    /// The size of the batch after the last command that may need memory.
    grown_at: usize,
}

/// A transaction that has been sent.
struct Sent {
    slot: Slot,
    /// The number of commands before the one that appends the new value to the marker.
    writes: usize,
    /// The marker's old value, whose removal makes the new one valid.
    old: Vec<u8>,
}

impl Batch {
    pub(super) fn new(
        archive_name: Vec<u8>,
        unsharded: Option<DatabaseSet>,
        memory_limit: u64,
    ) -> Self {
        Self {
            archive_name,
            unsharded,
            stored: BTreeMap::new(),
            transactions: BTreeMap::new(),
            len: 0,
            largest: 0,
            limits: DIVISORS.map(|it| (memory_limit / it).clamp(LEN_MIN, LEN_MAX) as usize),
            loading: SlotSet::new(),
            error_counts: ErrorCounts::default(),
        }
    }

    /// Returns whether to commit before `next`. A large write needs the room of earlier deletions.
    pub(super) fn is_full(&self, next: Args<'_>) -> bool {
        let next: usize = next.iter().map(<[u8]>::len).sum();
        self.len + next >= self.limits[0] || self.largest + next >= self.limits[1]
    }

    /// Drops the queued writes, whose slots must then be rebuilt.
    pub(super) fn discard(&mut self) {
        self.transactions.clear();
        (self.len, self.largest) = (0, 0);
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
                let key = marker::key(slot);
                transaction.add(db, &[b"RPUSH", &key, &self.archive_name, marker::EMPTY]);
            }
            transaction
        })
    }

    /// Queues a write. `grows` is whether it may need memory.
    pub(super) fn write(&mut self, slot: Slot, record: Record<'_>, grows: bool) {
        let (Record { offset, db, args }, len) = (record, self.len);
        let transaction = self.transaction(slot);
        let before = transaction.bytes.len();
        let owned =
            is(args, 0, "XADD").then(|| Vec::from_iter(args.iter().map(Bytes::copy_from_slice)));
        let mut add = |args: Args<'_>| transaction.add_args(db, args);
        if let Some(commands) = owned.and_then(|it| rewrite_idempotent_add(&it)) {
            commands.iter().for_each(|it| add(Args::from_bytes(it)));
        } else if offset == 0 {
            let [name, key, expiry, payload] = [0, 1, 2, 3].map(|it| record.arg(it));
            add(Args::from_slices(&[
                name, key, expiry, payload, b"ABSTTL", b"REPLACE",
            ]));
        } else {
            add(args);
        }
        let after = transaction.bytes.len();
        if grows {
            transaction.grown_at = len + after - before;
        }
        (self.len, self.largest) = (len + after - before, self.largest.max(after));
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
        self.write(slot, record, false);
        if let [Some(0), Some(other @ 1..)] | [Some(other @ 1..), Some(0)] =
            [1, 2].map(|at| number(record.args, at))
        {
            self.transaction(slot)
                .add(other, &[b"MOVE", &marker::key(slot), b"0"]);
        }
    }

    /// Executes the transactions, and gives the marker `new` to the slots whose writes succeed.
    pub(super) async fn commit(&mut self, target: &mut Target, new: Marker) -> Result<()> {
        // A transaction would continue after a failed `SELECT` or `MOVE`, and update its marker.
        let db_max = self.transactions.values().map(|it| it.db_max).max();
        target.check_database(db_max.unwrap_or(0)).await?;
        if self.transactions.values().any(Transaction::has_writes) {
            self.error_counts.refresh(target).await?;
        }
        let mut transactions = Vec::from_iter(core::mem::take(&mut self.transactions));
        // A write that takes the node beyond its limit must not overtake those that still fitted.
        transactions.sort_by_key(|it| it.1.grown_at);
        (self.len, self.largest) = (0, 0);
        let (mut commands, mut sent, mut loading) = (Vec::new(), Vec::new(), new);
        loading.set_rebuilding();
        let values = [new, loading].map(|it| (it, encode(&it)));
        for (slot, mut transaction) in transactions {
            let (new, value) = &values[usize::from(self.loading.contains(slot))];
            let old = self.stored.insert(slot, Some(*new)).flatten();
            let old = old.map_or(marker::EMPTY.into(), |marker| encode(&marker));
            let (key, db) = (marker::key(slot), marker::database(self.unsharded, slot));
            let has_writes = transaction.has_writes();
            transaction.add(db, &[b"RPUSH", &key, value]);
            // `MULTI` has no element in the reply to `EXEC`.
            let writes = transaction.commands - 2;
            let owner = target.owner(slot);
            if !has_writes {
                transaction.add(db, &[b"LREM", &key, b"1", &old]);
            } else if let Some(command) = self.error_counts.remove_if_unchanged(owner, &key, &old) {
                transaction.add(db, &command);
            }
            transaction.add(0, &[b"EXEC"]);
            commands.push(Command::encoded(
                slot,
                transaction.bytes,
                transaction.commands,
            ));
            sent.push(Sent { slot, writes, old });
        }
        let replies = target.exchange(&commands).await?;
        settle(target, sent, replies).await
    }
}

/// Checks the replies, and completes the marker updates that the transactions have left open.
async fn settle(target: &mut Target, sent: Vec<Sent>, replies: Vec<Frame>) -> Result<()> {
    let (mut result, mut open, mut failures) = (Ok(()), Vec::new(), BTreeMap::new());
    for (Sent { slot, writes, old }, reply) in sent.into_iter().zip(replies) {
        if let Some(error) = reply.as_error() {
            result = result.and_then(|()| Err(refusal(target, slot, error)));
            continue;
        }
        let replies = reply.as_items().unwrap_or_default();
        let (writes, update) = replies.split_at_checked(writes).unwrap_or_default();
        let failure = writes.iter().find_map(Frame::as_error);
        let removed = update.get(1).and_then(Frame::as_integer);
        if update.first() != Some(&Frame::Integer(3)) || removed == Some(0) {
            result = result.and(Err(marker::unexpected(target, slot)));
        } else if failure.is_some() || removed.is_none() {
            failures.extend(failure.map(|error| (slot, refusal(target, slot, error))));
            open.push((slot, old));
        }
    }
    // The removal also shows whether a write has failed because its slot was in another state.
    marker::invalidate(target, &failures.keys().copied().collect()).await?;
    let missing = marker::remove_old_values(target, &open).await?;
    if let Some((slot, error)) = failures.iter().find(|(slot, _)| !missing.contains(**slot)) {
        return Err(Error::Replay(format!("a write in slot {slot} on {error}")));
    }
    match missing.first() {
        Some(slot) => result.and(Err(marker::unexpected(target, slot))),
        None => result,
    }
}

impl Transaction {
    /// Returns whether any command follows `MULTI`.
    const fn has_writes(&self) -> bool {
        self.commands > 1
    }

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
