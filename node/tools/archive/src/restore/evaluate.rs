//! Computes the keys at a point of a track, in bounded memory.
//!
//! The first pass summarizes the writes. The second distributes the snapshot and the writes among
//! partitions in temporary storage, and passes unchanged keys straight to the result. Each partition
//! is then executed in memory, apart from its large values.

use std::collections::BTreeSet;

use shoal_commands::{Catalog, glob_matches};
use shoal_slots::{SlotSet, UnixMillis};

use super::config::RestoreConfig;
use super::pager::Pager;
use super::spool::Spool;
use super::usage::{Usage, hash};
use crate::archive::Archive;
use crate::command::{Effect, number, spans_slots};
use crate::error::Result;
use crate::event::Plan;
use crate::format::{Part, Point, Record, Records};
use crate::io::{Io, suspend};
use crate::mark::{Mark, slot_of};
use crate::piece::Piece;
use crate::replay::{Place, Replay};
use crate::replica::Replica;
use crate::writer::Demand;

const PARTITIONS_MAX: u64 = 4096;
/// The least number of chunks into which a full partition is divided.
const CHUNKS_MIN: usize = 32;

pub(crate) struct Evaluator<'a> {
    io: &'a Io,
    archive: &'a Archive,
    config: &'a RestoreConfig,
    catalog: Catalog,
    /// One record for each key, or for each piece of a large one.
    pub(crate) keys: Spool,
    pub(crate) plan: Plan,
    pub(crate) demand: Demand,
    /// Whether `keys` includes expired ones, which a later write may renew.
    pub(crate) keeps_expired: bool,
    /// If set, the offset for each slot after which its writes are ignored.
    pub(crate) ends: Option<Vec<u64>>,
    /// The least such offset whose slot gets the correct keys. It is that of the snapshot, or of the
    /// last write that concerns several slots.
    pub(crate) end_min: u64,
    /// The greatest database number among `keys`.
    pub(crate) db_max: u32,
    /// The keys so far, while the slots are split between two shards.
    seen: Option<BTreeSet<(u32, Vec<u8>)>>,
    /// Whether the last key, of which more pieces may follow, belongs to the result.
    is_included: bool,
}

impl<'a> Evaluator<'a> {
    pub(crate) fn new(
        io: &'a Io,
        archive: &'a Archive,
        config: &'a RestoreConfig,
        time: UnixMillis,
    ) -> Self {
        Self {
            io,
            archive,
            config,
            catalog: config.extensions.catalog(),
            keys: Spool::new(io, config.partition_len / CHUNKS_MIN),
            plan: Plan {
                time,
                ..Plan::default()
            },
            db_max: 0,
            seen: None,
            demand: Demand::default(),
            keeps_expired: false,
            ends: None,
            end_min: 0,
            is_included: false,
        }
    }

    pub(crate) async fn add_part(&mut self, part: &Part) -> Result<()> {
        // A cluster serves a key from the slot's owner for as long as the owner has it.
        self.seen = part.importer.as_ref().map(|_| BTreeSet::new());
        for point in [&part.point].into_iter().chain(&part.importer) {
            self.add(point, &part.slots).await?;
        }
        Ok(())
    }

    pub(crate) async fn add(&mut self, point: &Point, slots: &SlotSet) -> Result<()> {
        let mut from = Place::where_empty(self.archive, point, slots).await?;
        let mut usage = self.summarize(point, from).await?;
        // The earlier keys of other slots can then matter.
        if usage.spans_slots && !from.is_in_snapshot() {
            from = Place::in_snapshot(point, 0);
            usage = self.summarize(point, from).await?;
        }
        self.end_min = point.snapshot.offset.max(usage.last_wide_write);
        let partitions = self.distribute(point, slots, from, &mut usage).await?;
        let total = partitions.len() as u64;
        for (partition, done) in partitions.into_iter().zip(0..) {
            self.io.progress("Replaying the writes", done, total);
            suspend().await;
            self.execute(partition, usage.db_max, &point.mark, slots)
                .await?;
        }
        Ok(())
    }

    async fn summarize(&self, point: &Point, from: Place) -> Result<Usage> {
        let mut replay = Replay::new(
            self.archive,
            point,
            Place::in_stream(from.offset, from.index),
        )
        .await?;
        let (mut usage, mut writes) =
            (Usage::new(point.mark.offset.saturating_sub(from.offset)), 0);
        while let Some(segment) = replay.next().await? {
            let mut records = segment.records();
            while let Some(record) = records.next()? {
                if from.offset < record.offset && record.offset <= point.mark.offset {
                    writes += 1;
                    let effect = Effect::of(&self.catalog, record.args)?;
                    if let Effect::Keys(_, command) = effect {
                        if spans_slots(command, record, point.mark.unsharded) {
                            (usage.spans_slots, usage.last_wide_write) = (true, record.offset);
                        }
                    } else {
                        usage.last_wide_write = record.offset;
                    }
                    usage.add(writes, record, effect);
                }
            }
            replay.report(self.io, "Verifying the archive");
        }
        Ok(usage)
    }

    async fn distribute(
        &mut self,
        point: &Point,
        slots: &SlotSet,
        from: Place,
        usage: &mut Usage,
    ) -> Result<Vec<Spool>> {
        let snapshot_len = if from.is_in_snapshot() {
            point.snapshot.len
        } else {
            0
        };
        let len = snapshot_len.saturating_add(point.mark.offset.saturating_sub(from.offset));
        let count = len
            .div_ceil(self.config.partition_len.max(1) as u64)
            .clamp(1, PARTITIONS_MAX) as usize;
        let chunk_len = self.config.partition_len / count.max(CHUNKS_MIN);
        let mut partitions = Vec::from_iter((0..count).map(|_| Spool::new(self.io, chunk_len)));
        let (mut replay, mut writes) = (Replay::new(self.archive, point, from).await?, 0);
        while let Some(segment) = replay.next().await? {
            let mut records = segment.records();
            while let Some(record) = records.next()? {
                let place = segment.place_after(record.offset);
                if place.offset > point.mark.offset || !from.lacks(place) {
                    continue;
                }
                let is_key = place.is_in_snapshot();
                writes += u64::from(!is_key);
                usage.db_max = usage.db_max.max(record.db);
                let key = match Effect::of(&self.catalog, record.args)? {
                    Effect::Keys(key, _) => key,
                    Effect::Clear(_) => continue,
                    Effect::FlushDb | Effect::SwapDb => {
                        partitions
                            .iter_mut()
                            .for_each(|it| record.write(&mut it.tail));
                        continue;
                    }
                };
                let slot = slot_of(point.mark.unsharded, record.db, key);
                let is_late = (self.ends.as_ref())
                    .is_some_and(|ends| slots.contains(slot) && record.offset > ends[slot.index()]);
                if is_late || usage.is_cleared_after(slot, writes) {
                    continue;
                }
                let partition = if usage.spans_slots && usage.combined.contains(key) {
                    &mut partitions[0]
                } else if !slots.contains(slot) {
                    continue;
                } else if is_key && !usage.written.contains(key) {
                    self.add_key(record).await?;
                    continue;
                } else if usage.combined.contains(key) {
                    &mut partitions[slot.index() % count]
                } else if self.matches(key) {
                    &mut partitions[hash(key) % count]
                } else {
                    continue;
                };
                match is_key {
                    true => partition.push_key(record, self.config.piece_len).await?,
                    false => record.write(&mut partition.tail),
                }
            }
            for spool in partitions.iter_mut().chain([&mut self.keys]) {
                spool.spill().await?;
            }
            replay.report(self.io, "Reading the archive");
        }
        partitions.retain(|it| !it.is_empty());
        Ok(partitions)
    }

    async fn execute(
        &mut self,
        mut partition: Spool,
        db_max: u32,
        mark: &Mark,
        slots: &SlotSet,
    ) -> Result<()> {
        let replica = Replica::new(db_max, &self.config.extensions, self.io.random(), mark.time)?;
        let (mut pager, mut records) = (Pager::new(self.io, replica, self.config), Vec::new());
        for chunk in 0..partition.chunks() {
            records.extend(partition.read(chunk).await?);
            if records.len() >= pager.window_len() || chunk + 1 == partition.chunks() {
                pager.execute(&records).await?;
                records.clear();
            }
        }
        partition.delete().await?;
        while pager.drain(&mut records).await? {
            self.take_keys(&mut records, mark, slots).await?;
        }
        for db in pager.replica.databases() {
            let mut next = Some(0);
            while let Some(cursor) = next {
                next = pager.replica.dump(db, cursor, &mut records)?;
                self.take_keys(&mut records, mark, slots).await?;
            }
        }
        Ok(())
    }

    /// Adds the keys of `slots` that are in `dumped`, and clears it.
    async fn take_keys(
        &mut self,
        dumped: &mut Vec<u8>,
        mark: &Mark,
        slots: &SlotSet,
    ) -> Result<()> {
        let mut records = Records::new(Spool::NAME, dumped);
        while let Some(record) = records.next()? {
            if slots.contains(slot_of(mark.unsharded, record.db, record.arg(1))) {
                self.add_key(record).await?;
            }
        }
        dumped.clear();
        self.keys.spill().await
    }

    async fn add_key(&mut self, mut record: Record<'_>) -> Result<()> {
        let (key, payload) = (record.arg(1), record.arg(3));
        if Piece::begins_key(payload) {
            self.is_included = self.admit(record);
        }
        if self.is_included {
            record.db = self.config.databases.target_of(record.db)?;
            self.keys.push_key(record, self.config.piece_len).await?;
            self.demand.add_payload(record.db, key, payload);
            self.plan.keys += u64::from(Piece::ends_key(payload));
            self.plan.bytes += (key.len() + payload.len()) as u64;
            self.db_max = self.db_max.max(record.db);
        }
        Ok(())
    }

    /// Returns whether a key belongs to the result.
    fn admit(&mut self, record: Record<'_>) -> bool {
        let key = record.arg(1);
        if !self.matches(key)
            || self
                .seen
                .as_mut()
                .is_some_and(|it| !it.insert((record.db, key.into())))
        {
            return false;
        }
        match number(record.args, 2) {
            Some(expiry @ 1..) if expiry < self.io.unix().0 && !self.keeps_expired => {
                self.plan.expired += u64::from(expiry >= self.plan.time.0);
                false
            }
            _ => true,
        }
    }

    fn matches(&self, key: &[u8]) -> bool {
        let patterns = &self.config.patterns;
        patterns.is_empty() || patterns.iter().any(|it| glob_matches(it, key))
    }
}
