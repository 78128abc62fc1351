//! Turns the replication stream of one source shard into commands for the target.
//!
//! A key is *stale* if the target's copy is wrong, because a write to it could not be replayed. A
//! *sample* is a key's value as read from the source, with the replication offset at that moment.
//! Writes to a stale key are skipped until the stream reaches the offset of a sample, which then
//! replaces the key. Every write therefore takes effect once: in the sample or after it.
//!
//! A sample of a key that is not stale is compared with the target at the same offset. That
//! verifies the copy while clients keep writing.

use core::ops::AddAssign;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use shoal_capture::{MigrationEvent, Position, ReplId};
use shoal_commands::{Args, Command};
use shoal_keyspace::Extensions;
use shoal_observer::Info;
use shoal_slots::{DatabaseSet, SlotSet};

use super::batch::{Batch, Defect, Operation, Purpose};
use super::key::Key;
use super::ranges::Range;
use super::slots::Slots;
use super::spooled::Spooled;
use crate::DatabaseMap;
use crate::command::{
    Class, Dialect, Effect, KeyAccess, accesses, is_client_write, is_deletion, removed_slots,
    rewrite_idempotent_add,
};
use crate::import::KeyError;
use crate::piece::Piece;

/// The databases that are copied.
#[derive(Clone, Copy, Debug)]
pub(super) enum Scope {
    /// All databases. The target has this many.
    All(u32),
    OnlyDb0,
}

impl Scope {
    pub(super) const fn includes(self, db: u32) -> bool {
        db == 0 || matches!(self, Self::All(_))
    }
}

#[derive(Debug)]
pub(super) struct Sample {
    pub(super) key: Key,
    pub(super) offset: u64,
    pub(super) content: Content,
}

/// The state of a key in the source.
#[derive(Debug)]
pub(super) enum Content {
    Missing,
    /// A value in `DUMP` format or a piece of one, and its expiry time in Unix milliseconds.
    Value(Bytes, Option<i64>),
    /// A value that is too large for `DUMP`: a command such as `LLEN`, its reply, and the expiry time.
    Length(&'static str, i64, Option<i64>),
    /// A part of such a value.
    Range(Range),
    /// A large value that replaces a stale key.
    Spooled(Spooled),
    /// A value that cannot be copied, for this reason.
    Unsupported(String),
}

impl Content {
    /// Returns the length of the value in bytes.
    pub(super) fn size(&self) -> usize {
        match self {
            Self::Value(payload, _) => payload.len(),
            Self::Range(range) => range.size(),
            Self::Spooled(value) => value.len,
            _ => 0,
        }
    }
}

/// Work that the session must finish before it passes the next command.
#[derive(Debug, Eq, PartialEq)]
pub(super) enum Action {
    /// Delete the shard's keys in one database or in all, and call [`Replay::handle_flushed`].
    Flush(Option<u32>),
    /// Query the source for the keys of this command, and call [`Replay::invalidate`] for each.
    FindKeys(Vec<Bytes>),
    CopyFunctions,
    /// Copy all data again, because the source has swapped two databases.
    StartOver,
}

#[derive(Debug, Eq, PartialEq, thiserror::Error)]
pub(super) enum ReplayError {
    #[error(
        "The source has keys in database {0}, which the cluster lacks. Restart the nodes with a \
         higher cluster-databases, or add --databases skip"
    )]
    NoSuchDatabase(u32),
    #[error("{0}, and add --flush")]
    Collision(#[from] crate::Error),
    #[error(
        "The source replicates scripts instead of their writes. Set lua-replicate-commands yes on \
         the source, then run the command again with --flush"
    )]
    Script,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counters {
    /// The number of keys read from snapshots.
    pub(super) loaded: u64,
    /// The number of commands read from the stream.
    pub(super) commands: u64,
    /// The number of those commands for which [`is_client_write`] holds.
    pub(super) client_writes: u64,
    /// The number of Pub/Sub messages, which are not forwarded.
    pub(super) messages: u64,
    pub(super) compared: u64,
    /// The number of keys whose comparison failed.
    pub(super) differed: u64,
}

impl AddAssign for Counters {
    fn add_assign(&mut self, other: Self) {
        self.loaded += other.loaded;
        self.commands += other.commands;
        self.client_writes += other.client_writes;
        self.messages += other.messages;
        self.compared += other.compared;
        self.differed += other.differed;
    }
}

#[derive(Debug)]
pub(super) struct Replay {
    slots: Slots,
    scope: Scope,
    pub(super) databases: DatabaseMap,
    /// The target's databases in which a command can combine any keys.
    pub(super) unsharded: DatabaseSet,
    /// The replication ID and the offset up to which the stream is handled. `None` until the
    /// snapshot is complete.
    position: Option<(ReplId, u64)>,
    stale: BTreeSet<Key>,
    /// The stale keys for which no sample has been read.
    wanted: BTreeSet<Key>,
    /// The samples that are ahead of the stream, in offset order.
    samples: VecDeque<Sample>,
    sample_bytes: usize,
    /// The keys that cannot be copied and are missing in the target, each with the reason.
    refused: BTreeMap<Key, String>,
    pub(super) counters: Counters,
    pub(super) dialect: Dialect,
    /// Whether the target has denied a comparison by ranges.
    pub(super) needs_dumps: bool,
}

impl Replay {
    pub(super) fn new(slots: Slots, scope: Scope) -> Self {
        Self {
            slots,
            scope,
            databases: DatabaseMap::default(),
            unsharded: DatabaseSet::default(),
            position: None,
            stale: BTreeSet::new(),
            wanted: BTreeSet::new(),
            samples: VecDeque::new(),
            sample_bytes: 0,
            refused: BTreeMap::new(),
            counters: Counters::default(),
            dialect: Dialect::new(&Extensions::default(), &Info::default()),
            needs_dumps: false,
        }
    }

    pub(super) const fn slots(&self) -> &Slots {
        &self.slots
    }

    /// Stops following `slots`, and leaves their keys in the target as they are.
    pub(super) fn release(&mut self, slots: &SlotSet) {
        if !self.slots.followed().intersects(slots) {
            return;
        }
        self.slots.release(slots);
        let is_kept = |key: &Key| self.slots.follows(key.db, &key.name);
        self.stale.retain(is_kept);
        self.wanted.retain(is_kept);
        self.refused.retain(|key, _| is_kept(key));
        self.samples.retain(|it| is_kept(&it.key));
        self.sample_bytes = self.samples.iter().map(Sample::size).sum();
    }

    /// Follows `slots`, in which any key of the target may be wrong until [`Self::finish_copy`].
    pub(super) fn adopt(&mut self, slots: &SlotSet) {
        self.slots.adopt(slots);
    }

    pub(super) fn start_copy(&mut self) {
        self.slots.start_copy();
    }

    /// Records that all wrong keys of the slots adopted before [`Self::start_copy`] are stale.
    pub(super) fn finish_copy(&mut self) {
        self.slots.finish_copy();
    }

    pub(super) const fn position(&self) -> Option<(ReplId, u64)> {
        self.position
    }

    /// Returns the number of bytes by which the stream is behind the source's `offset`, or `None`
    /// if the snapshot is incomplete.
    pub(super) fn lag(&self, offset: u64) -> Option<u64> {
        let (_, handled) = self.position?;
        Some(offset.saturating_sub(handled))
    }

    /// Returns whether the target equals the source at the current offset, except for refused keys.
    pub(super) fn is_exact(&self) -> bool {
        self.position.is_some()
            && self.slots.adopted().is_empty()
            && self.stale.is_empty()
            && self.samples.is_empty()
    }

    /// Returns the memory that the samples use, in bytes.
    pub(super) const fn sample_bytes(&self) -> usize {
        self.sample_bytes
    }

    /// Returns the number of stale keys for which no sample has been read.
    pub(super) fn wanted_count(&self) -> usize {
        self.wanted.len()
    }

    /// Returns a database, and at most `max` of its stale keys for which to read samples.
    pub(super) fn wanted(&self, max: usize) -> Option<(u32, Vec<Bytes>)> {
        let db = self.position.and(self.wanted.first())?.db;
        let keys = self.wanted.iter().take_while(|key| key.db == db).take(max);
        Some((db, keys.map(|key| key.name.clone()).collect()))
    }

    /// Returns the database and an error message for each key that cannot be copied.
    pub(super) fn refused(&self) -> impl Iterator<Item = (u32, String)> {
        let message = |key: &Key, why: &str| KeyError::new(key.db, &key.name, why).to_string();
        (self.refused.iter()).map(move |(key, why)| (key.db, message(key, why)))
    }

    /// Takes over from a replay whose stream cannot continue. A snapshot of `slots` follows.
    pub(super) fn succeed(&mut self, old: &mut Self, slots: Slots) {
        old.release(&SlotSet::full());
        self.counters += Counters {
            loaded: 0,
            compared: 0,
            ..core::mem::take(&mut old.counters)
        };
        (self.slots, self.dialect) = (slots, old.dialect.clone());
    }

    pub(super) fn handle_migration(&mut self, event: MigrationEvent) {
        if let MigrationEvent::ImportStarted { slots, .. } = &event {
            self.release(slots);
        }
        self.slots.handle_migration(event);
    }

    pub(super) fn handle_snapshot_key(
        &mut self,
        key: Key,
        content: Content,
        batch: &mut Batch,
    ) -> Result<(), ReplayError> {
        if self.admit(key.db, &key.name)? {
            let is_partial = matches!(&content, Content::Value(it, _) if !Piece::ends_key(it));
            self.counters.loaded += u64::from(!is_partial);
            self.replace(key, content, batch);
        } else if !self.slots.follows(key.db, &key.name) {
            self.slots.explain([self.slots.of(key.db, &key.name)]);
        }
        Ok(())
    }

    /// Starts or resumes the stream at `position`. Returns `true` if the replication ID has
    /// changed, which discards the samples: the new primary may lack writes that they contain.
    pub(super) fn handle_stream_start(&mut self, position: Position) -> bool {
        let before = self.position.replace((position.replid, position.offset.0));
        let is_new = before.is_none_or(|(replid, _)| replid != position.replid);
        if is_new {
            let keys = self.samples.drain(..).map(|sample| sample.key);
            (self.wanted).extend(keys.filter(|key| self.stale.contains(key)));
            self.sample_bytes = 0;
        }
        is_new
    }

    /// Records that all commands up to `offset` are handled, and uses the samples that are due.
    ///
    /// Before the commands of a transaction, call this with the offset of its last byte but one.
    pub(super) fn advance(&mut self, offset: u64, batch: &mut Batch) {
        let Some((_, handled)) = &mut self.position else {
            return;
        };
        *handled = offset.max(*handled);
        let handled = *handled;
        while self.samples.front().is_some_and(|it| it.offset <= handled)
            && let Some(sample) = self.samples.pop_front()
        {
            self.sample_bytes -= sample.size();
            self.use_sample(sample, batch);
        }
    }

    /// Accepts samples from the primary whose replication ID is that of [`Self::position`].
    pub(super) fn handle_samples(&mut self, samples: Vec<Sample>, batch: &mut Batch) {
        for sample in samples {
            self.wanted.remove(&sample.key);
            self.sample_bytes += sample.size();
            self.samples.push_back(sample);
        }
        self.advance(0, batch);
    }

    /// Handles one command. A transaction is replayed command by command, because no client reads
    /// the target before the cut-over.
    pub(super) fn handle_command(
        &mut self,
        db: u32,
        args: Vec<Bytes>,
        batch: &mut Batch,
    ) -> Result<Option<Action>, ReplayError> {
        self.counters.commands += 1;
        self.counters.client_writes += u64::from(is_client_write(&args));
        let request = Args::from_bytes(&args);
        match Class::of(self.dialect.catalog(), request) {
            Class::Write(Effect::Keys(_, command)) => {
                self.handle_write(command, db, args, batch)?
            }
            Class::Write(Effect::Clear(slots)) if removed_slots(request).is_some() => {
                self.recopy(&slots)
            }
            Class::Write(Effect::Clear(_)) => return Ok(Some(Action::Flush(None))),
            Class::Write(Effect::FlushDb) => return Ok(Some(Action::Flush(Some(db)))),
            Class::Write(Effect::SwapDb) => return Ok(Some(Action::StartOver)),
            Class::Split(name, width) => {
                for group in args[1..].chunks_exact(width) {
                    let args = [name.into()].into_iter().chain(group.iter().cloned());
                    self.write(db, args.collect(), 1, batch)?;
                }
            }
            Class::Functions => return Ok(Some(Action::CopyFunctions)),
            Class::MigratedKey => {
                self.slots.explain([self.slots.of(db, &args[1])]);
                self.invalidate(Key::new(db, &args[1]))?;
            }
            Class::Script => return Err(ReplayError::Script),
            Class::Publish => self.counters.messages += 1,
            Class::Nothing => {}
            _ => return Ok(Some(Action::FindKeys(args))),
        }
        Ok(None)
    }

    /// Replays a command with keys. If the cluster cannot execute it as the source did, the keys
    /// that it writes become stale instead.
    fn handle_write(
        &mut self,
        command: &'static Command,
        db: u32,
        args: Vec<Bytes>,
        batch: &mut Batch,
    ) -> Result<(), ReplayError> {
        if command.name == "xadd"
            && let Some(commands) = rewrite_idempotent_add(&args)
        {
            return (commands.into_iter()).try_for_each(|args| self.write(db, args, 1, batch));
        }
        let is_replayable = match command.name {
            // The patterns read keys in any slot, and the order depends on the server's locale.
            "sort" => false,
            // The option `DB` has the source's number of the database.
            "copy" => args.len() < 5,
            _ => self.dialect.is_exact(command),
        };
        let all = || accesses(command, db, Args::from_bytes(&args));
        let last = all().enumerate().last();
        if let (Some((0, only)), true) = (last, is_replayable) {
            return self.write(db, args, only.index, batch);
        }
        let key = |it: KeyAccess| Key::new(it.db, &args[it.index]);
        let written = Vec::from_iter(all().filter(|it| it.is_write).map(key));
        let target = self.databases.target_of(db).unwrap_or(db) as usize;
        let slot = |key: &Key| self.unsharded.slot_of_key(target, &key.name);
        let home = written.first().map(|it| (db, slot(it)));
        let is_usable = |it: Key| {
            Some((it.db, slot(&it))) == home
                && self.slots.follows(db, &it.name)
                && !self.is_wrong(&it)
        };
        if !(is_replayable && all().map(key).all(is_usable)) {
            return written.into_iter().try_for_each(|it| self.invalidate(it));
        }
        if self.admit(db, &written[0].name)? {
            let purpose = Purpose::MultiKeyWrite(written);
            batch.push(Operation { db, args, purpose });
        }
        Ok(())
    }

    /// Like [`Self::handle_command`], if the shard may have lost slots before the command. Instead of
    /// deleting keys, this reads them again, which only their owner permits.
    pub(super) fn handle_unconfirmed(
        &mut self,
        db: u32,
        args: Vec<Bytes>,
        batch: &mut Batch,
    ) -> Result<Option<Action>, ReplayError> {
        if is_deletion(&args)
            && let Class::Split(..) = Class::of(self.dialect.catalog(), Args::from_bytes(&args))
        {
            (args[1..].iter()).try_for_each(|name| self.invalidate(Key::new(db, name)))?;
        }
        let action = self.handle_command(db, args, batch)?;
        if let Some(Action::Flush(_)) = action {
            self.recopy(&SlotSet::full());
            return Ok(None);
        }
        Ok(action)
    }

    pub(super) fn handle_flushed(&mut self, db: Option<u32>) {
        (self.refused).retain(|key, _| db.is_some_and(|db| db != key.db));
    }

    pub(super) fn handle_defect(
        &mut self,
        key: Key,
        defect: Defect,
        batch: &mut Batch,
    ) -> Result<(), ReplayError> {
        match defect {
            Defect::Rejected(why) if !self.stale.contains(&key) => {
                self.replace(key, Content::Unsupported(why), batch);
                return Ok(());
            }
            Defect::Unreadable => {
                self.needs_dumps = true;
                return Ok(());
            }
            Defect::Differs if !self.stale.contains(&key) => self.counters.differed += 1,
            _ => {}
        }
        self.invalidate(key)
    }

    /// Marks a key as stale.
    pub(super) fn invalidate(&mut self, key: Key) -> Result<(), ReplayError> {
        if self.admit(key.db, &key.name)? && self.stale.insert(key.clone()) {
            self.refused.remove(&key);
            self.wanted.insert(key);
        }
        Ok(())
    }

    /// Copies those of `slots` again that the shard follows, because it has emptied them.
    fn recopy(&mut self, slots: &SlotSet) {
        let slots = slots.intersection(self.slots.followed());
        self.release(&slots);
        self.slots.adopt(&slots);
        self.slots.explain(&slots);
    }

    /// Returns whether a key is copied from this shard.
    fn admit(&self, db: u32, name: &[u8]) -> Result<bool, ReplayError> {
        match self.scope {
            _ if !self.slots.follows(db, name) => Ok(false),
            Scope::All(count) if self.databases.target_of(db)? >= count => {
                Err(ReplayError::NoSuchDatabase(db))
            }
            scope => Ok(scope.includes(db)),
        }
    }

    fn is_wrong(&self, key: &Key) -> bool {
        self.stale.contains(key)
            || self.refused.contains_key(key)
            || self.is_adopted(key.db, &key.name)
    }

    fn is_adopted(&self, db: u32, name: &[u8]) -> bool {
        self.slots.adopted().contains(self.slots.of(db, name))
    }

    /// Replays a command whose only key is argument `index`.
    fn write(
        &mut self,
        db: u32,
        args: Vec<Bytes>,
        index: usize,
        batch: &mut Batch,
    ) -> Result<(), ReplayError> {
        if !(self.stale.is_empty() && self.refused.is_empty()) || self.is_adopted(db, &args[index])
        {
            let key = Key::new(db, &args[index]);
            if self.is_wrong(&key) {
                return self.invalidate(key);
            }
        }
        if self.admit(db, &args[index])? {
            let purpose = Purpose::Write(index);
            batch.push(Operation { db, args, purpose });
        }
        Ok(())
    }

    fn use_sample(&mut self, Sample { key, content, .. }: Sample, batch: &mut Batch) {
        if matches!(content, Content::Length(..) | Content::Range(_)) && self.stale.contains(&key) {
            self.wanted.insert(key);
            return;
        }
        if self.stale.remove(&key) {
            self.wanted.remove(&key);
            return self.replace(key, content, batch);
        }
        let (name, purpose, expires) = match content {
            _ if self.is_wrong(&key) => return,
            Content::Value(payload, expires) => ("DUMP", Purpose::CompareValue(payload), expires),
            Content::Length(name, len, expires) => (name, Purpose::CompareLength(len), expires),
            Content::Range(range) => {
                let (db, args) = (key.db, range.args.clone());
                let purpose = Purpose::CompareRange(range);
                return batch.push(Operation { db, args, purpose });
            }
            // An earlier sample has replaced the key.
            Content::Spooled(_) => return,
            // A missing key is not compared. Reading it may have expired it, and the stream has
            // that deletion only after the sample's offset.
            Content::Missing | Content::Unsupported(_) => return,
        };
        self.counters.compared += 1;
        batch.push(operation(name, &key, purpose));
        batch.push(operation(
            "PEXPIRETIME",
            &key,
            Purpose::CompareExpiry(expires),
        ));
    }

    fn replace(&mut self, key: Key, content: Content, batch: &mut Batch) {
        if let Content::Value(payload, expires) = content {
            return batch.push(operation(
                "RESTORE",
                &key,
                Purpose::Restore(payload, expires),
            ));
        }
        if let Content::Spooled(value) = content {
            return batch.push(operation("RESTORE", &key, Purpose::RestoreSpooled(value)));
        }
        batch.push(operation("UNLINK", &key, Purpose::Write(1)));
        if let Content::Unsupported(why) = content {
            self.refused.insert(key, why);
        }
    }
}

impl Sample {
    /// Returns the memory that the sample uses, in bytes.
    pub(super) fn size(&self) -> usize {
        size_of::<Self>() + self.key.name.len() + self.content.size()
    }
}

fn operation(name: &'static str, key: &Key, purpose: Purpose) -> Operation {
    Operation {
        db: key.db,
        args: vec![name.into(), key.name.clone()],
        purpose,
    }
}

#[cfg(test)]
mod command_tests;
#[cfg(test)]
mod tests;
