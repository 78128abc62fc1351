//! Brings each slot of a standby to its newest archived state.

use shoal_commands::Catalog;
use shoal_slots::{SLOT_COUNT, Slot, SlotSet, UnixMillis};

use super::batch::Batch;
use super::layout;
use super::marker::{self, Inventory, Marker};
use crate::archive::Archive;
use crate::command::{Effect, highest_db, replay_error, spans_slots};
use crate::error::{Error, Result};
use crate::format::{Index, Part, Point, Record, Series};
use crate::io::Io;
use crate::mark::{FIRST_SLOT, slot_of};
use crate::replay::{Place, Replay};
use crate::target::Target;

/// The size of the writes at which a batch is committed.
const BATCH_LEN: usize = 8 << 20;
/// The number of indexes after which the marker of an idle slot is rewritten. It limits the reading
/// after a restart.
const MARKER_AGE_MAX: u64 = 30;
/// The number of indexes by which a mark can be later than the write that follows it.
const INDEX_MARGIN: u64 = 16;

/// The state of a standby, which is valid until the first error or change of its primaries.
pub(super) struct Follower<'a> {
    io: &'a Io,
    archive: &'a Archive,
    catalog: Catalog,
    pub(super) target: Target,
    /// The slots that can have a marker.
    pub(super) usable: SlotSet,
    batch: Batch,
    /// The progress of each slot, which is ahead of the stored marker while the slot is idle. Here,
    /// `applied` is the time of the slot itself.
    progress: Vec<Option<Marker>>,
    /// The time that all slots have reached.
    pub(super) applied: Option<UnixMillis>,
    libraries: Option<Vec<Series>>,
}

impl<'a> Follower<'a> {
    /// Reads the markers. Fails if the standby has data that is not from this archive.
    pub(super) async fn open(
        io: &'a Io,
        archive: &'a Archive,
        catalog: Catalog,
        mut target: Target,
        head: &Index,
    ) -> Result<Self> {
        layout::check_placed(&mut target).await?;
        let Inventory {
            markers: found,
            occupied,
        } = marker::read_all(&mut target).await?;
        let name = marker::archive_name(head.archive);
        if found
            .iter()
            .any(|it| it.archive.as_ref().is_some_and(|it| *it != name))
        {
            return Err(Error::Unsuitable(
                "The standby follows another archive. Check the location, or use an empty standby"
                    .into(),
            ));
        }
        if found.is_empty() && target.count_keys().await? > 0 {
            return Err(Error::Unsuitable(
                "The target has keys that are not from this archive. A standby must start empty"
                    .into(),
            ));
        }
        check_not_ahead(found.iter().filter_map(|it| it.marker.as_ref()), head)?;
        let mut batch = Batch::new(name, target.unsharded);
        // A conversion leaves keys in slots that have no marker.
        batch
            .stored
            .extend(occupied.iter().map(|slot| (slot, None)));
        let mut progress = vec![None; SLOT_COUNT.into()];
        let usable = marker::usable_slots(&mut target).await?;
        let applied = marker::applied(&found, &target, &usable);
        for found in found.iter().filter(|it| !it.is_stray) {
            batch.stored.insert(found.slot, found.marker);
            progress[found.slot.index()] = found.marker;
        }
        Ok(Self {
            io,
            archive,
            catalog,
            target,
            usable,
            batch,
            progress,
            applied,
            libraries: None,
        })
    }

    /// Applies the newest state of each slot. Unless `is_final`, a slot that the source is moving
    /// key by key keeps its state, because neither shard has all its keys.
    pub(super) async fn advance(&mut self, head: &Index, is_final: bool) -> Result<()> {
        check_not_ahead(self.batch.stored.values().flatten(), head)?;
        // An operator may have converted the standby since the last call.
        self.target.check_unchanged().await?;
        layout::align(&mut self.target, &head.latest).await?;
        let mut applied = head.latest.time();
        for part in &head.latest.parts {
            if is_final || part.importer.is_none() {
                self.advance_part(head, part).await?;
            } else {
                let times = part
                    .slots
                    .iter()
                    .map(|it| self.progress[it.index()]?.applied);
                applied = times.fold(applied, Ord::min);
            }
        }
        let libraries = Some(head.latest.libraries());
        if self.libraries != libraries && head.latest.missing() == 0 {
            let wanted = self.archive.libraries_at(&head.latest).await?;
            self.target.update_libraries(&|_| wanted.clone()).await?;
            self.libraries = libraries;
        }
        self.target.check_unchanged().await?;
        if applied.is_some() {
            self.applied = applied;
            self.store_applied().await?;
        }
        Ok(())
    }

    /// Stores the time in one marker of each shard, for a promotion that cannot read the archive.
    async fn store_applied(&mut self) -> Result<()> {
        let primaries = self.target.primaries.iter();
        let firsts = primaries.filter_map(|it| it.slots.intersection(&self.usable).first());
        for slot in Vec::from_iter(firsts) {
            if let Some(mut marker) = self.progress[slot.index()] {
                marker.applied = self.applied;
                self.batch.touch(slot);
                self.batch.commit(&mut self.target, marker).await?;
            }
        }
        Ok(())
    }

    async fn advance_part(&mut self, head: &Index, part: &Part) -> Result<()> {
        let (point, end) = (
            &*part.point,
            Place::in_stream(part.point.mark.offset, part.point.index),
        );
        let slots = match self.target.unsharded {
            Some(_) => &part.slots,
            None => &SlotSet::from_iter([FIRST_SLOT]),
        };
        let (mut from, mut rebuilt) = (end, SlotSet::new());
        for slot in slots {
            match &self.progress[slot.index()] {
                Some(marker) if leads_to(marker, point, head) => {
                    from = from.including(marker.place)
                }
                _ => _ = rebuilt.insert(slot),
            }
        }
        if !rebuilt.is_empty() {
            let sources = self.target.unsharded.map_or(&part.slots, |_| &rebuilt);
            let search = Place::where_empty(self.archive, point, sources);
            let start = self.target.keep_alive(search).await?;
            self.verify(point, start).await?;
            self.set_progress(&rebuilt, self.marker(point, start));
            for (_, marker) in self
                .batch
                .stored
                .iter_mut()
                .filter(|it| rebuilt.contains(*it.0))
            {
                *marker = None;
            }
            from = from.including(start);
        }
        self.replay(point, slots, from).await?;

        // After a restart, a used slot without a marker would be rebuilt.
        let used = head
            .track(point.track)
            .map(|it| it.used.intersection(slots).intersection(&self.usable));
        for slot in used.iter().flatten() {
            self.batch.stored.entry(slot).or_default();
        }
        let is_current = |it: &Marker| {
            !it.is_rebuilding() && end.index.saturating_sub(it.place.index) < MARKER_AGE_MAX
        };
        let outdated = self
            .batch
            .stored
            .iter()
            .filter(|it| slots.contains(*it.0) && !it.1.as_ref().is_some_and(is_current));
        for slot in Vec::from_iter(outdated.map(|it| *it.0)) {
            self.batch.touch(slot);
        }
        let (marker, applied) = (self.marker(point, end), Some(point.mark.asked));
        self.batch.commit(&mut self.target, marker).await?;
        self.set_progress(slots, Marker { applied, ..marker });
        Ok(())
    }

    /// Checks that slots can be rebuilt, before their only copy in the standby is deleted.
    async fn verify(&mut self, point: &Point, from: Place) -> Result<()> {
        let (mut replay, mut db_max) = (Replay::new(self.archive, point, from).await?, 0);
        while let Some(segment) = self.target.keep_alive(replay.next()).await? {
            let mut records = segment.records();
            while let Some(record) = records.next()? {
                if from.offset < record.offset && record.offset <= point.mark.offset {
                    self.effect_of(record)?;
                }
                db_max = db_max.max(highest_db(record.db, record.args));
            }
            replay.report(self.io, "Verifying the archive");
        }
        self.target.check_database(db_max).await
    }

    /// Queues the writes to `slots` up to `point`, and commits all batches but the last.
    async fn replay(&mut self, point: &Point, slots: &SlotSet, from: Place) -> Result<()> {
        let mut stored = self.batch.stored.iter().filter(|it| slots.contains(*it.0));
        let is_rebuilding = stored.any(|it| it.1.as_ref().is_none_or(Marker::is_rebuilding));
        let (mut replay, mut last) = (Replay::new(self.archive, point, from).await?, from);
        while let Some(segment) = self.target.keep_alive(replay.next()).await? {
            let mut records = segment.records();
            while let Some(record) = records.next()? {
                let place = segment.place_after(record.offset);
                if place.offset > point.mark.offset || !from.lacks(place) {
                    continue;
                }
                // A batch must not end inside a transaction. The stream can start before the
                // snapshot, and a marker must not go back with it.
                if place != last && (self.batch.len >= BATCH_LEN || place.offset < last.offset) {
                    let mut marker = self.marker(point, last);
                    if is_rebuilding {
                        marker.set_rebuilding();
                    }
                    self.batch.commit(&mut self.target, marker).await?;
                    replay.report(self.io, "Applying the archive");
                }
                last = place;
                self.queue(record, place, slots)?;
            }
        }
        Ok(())
    }

    fn queue(&mut self, record: Record<'_>, place: Place, slots: &SlotSet) -> Result<()> {
        let effect = self.effect_of(record)?;
        let Self {
            batch,
            progress,
            target,
            ..
        } = self;
        let is_due = |slot: &Slot| {
            slots.contains(*slot) && progress[slot.index()].is_some_and(|it| it.place.lacks(place))
        };

        if let Effect::Keys(key, _) = effect {
            let slot = slot_of(target.unsharded, record.db, key);
            if is_due(&slot) {
                batch.write(slot, record);
            }
            return Ok(());
        }
        let only = target
            .unsharded
            .and_then(|it| it.slot_of(record.db as usize));
        for slot in Vec::from_iter(batch.stored.keys().copied().filter(is_due)) {
            match &effect {
                Effect::Clear(cleared) if cleared.contains(slot) => batch.clear(slot),
                Effect::FlushDb if only.is_none_or(|it| it == slot) => {
                    batch.flush_db(slot, record.db)
                }
                Effect::SwapDb => batch.swap_db(slot, record),
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns the effect of a write. Fails unless it keeps to the data of single markers.
    fn effect_of<'r>(&self, record: Record<'r>) -> Result<Effect<'r>> {
        let (effect, unsharded) = (
            Effect::of(&self.catalog, record.args)?,
            self.target.unsharded,
        );
        let across = "only a standalone standby can follow a command across slots";
        let problem = match &effect {
            Effect::Keys(_, command) if spans_slots(command, record, unsharded) => across,
            Effect::SwapDb if unsharded.is_some() => across,
            Effect::Clear(slots) if unsharded.is_none() && !slots.is_full() => {
                "a standalone standby has no slots"
            }
            _ => return Ok(effect),
        };
        Err(replay_error(record.args, problem.as_bytes()))
    }

    const fn marker(&self, point: &Point, place: Place) -> Marker {
        Marker {
            track: point.track,
            place,
            snapshot: point.snapshot.keys.id,
            applied: self.applied,
        }
    }

    fn set_progress(&mut self, slots: &SlotSet, marker: Marker) {
        for range in slots.ranges() {
            self.progress[range.start().index()..=range.end().index()].fill(Some(marker));
        }
    }
}

fn check_not_ahead<'m>(mut markers: impl Iterator<Item = &'m Marker>, head: &Index) -> Result<()> {
    match markers.any(|it| it.place.index > head.number) {
        true => Err(Error::Unsuitable(
            "The standby has newer data than this copy of the archive. Check the location".into(),
        )),
        false => Ok(()),
    }
}

/// Returns whether the archive has the way from a marker to a point.
fn leads_to(marker: &Marker, point: &Point, head: &Index) -> bool {
    let is_kept = match marker.place.is_in_snapshot() {
        true => marker.snapshot == point.snapshot.keys.id,
        false => {
            marker.place.offset >= point.snapshot.offset
                || head.first == 1
                || marker.place.index > head.first + INDEX_MARGIN
        }
    };
    marker.track == point.track && marker.place.offset <= point.mark.offset && is_kept
}
