//! Brings each slot of a standby to its newest archived state.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use shoal_commands::{Catalog, CommandFlags};
use shoal_resp::Frame;
use shoal_slots::{SLOT_COUNT, Slot, SlotSet, UnixMillis};

use super::batch::Batch;
use super::marker::{self, Inventory, Marker};
use super::note::Note;
use super::rebuild::{Goal, Rebuild};
use super::{Standby, layout, memory, refusal, round_trip};
use crate::checksum::Server;
use crate::command::{Effect, number, replay_error, spans_slots};
use crate::error::{Error, Result};
use crate::event::Event;
use crate::format::{Index, Part, Point, Record, Series};
use crate::loss::{Search, StandbyCopy, Verdict};
use crate::mark::{FIRST_SLOT, slot_of};
use crate::piece::{Piece, staging_name};
use crate::replay::{Place, Replay};
use crate::store::Store;
use crate::target::Target;
use crate::writer::{Command, Conflict, Entry, Outcome, Watch, Writer, is_forbidden};

/// The number of batches after a connection that end with their first deletions. A node that has
/// refused a write may need those, and refuses them too if they share its transaction.
const SHORT_BATCHES: u32 = 4;
/// The number of indexes after which the marker of an idle slot is rewritten. It limits the reading
/// after a restart.
const MARKER_AGE_MAX: u64 = 30;
/// The number of indexes by which a mark can be later than the write that follows it.
const INDEX_MARGIN: u64 = 16;
/// The writer's ID in the temporary names of a first load. It is fixed, so that a later follower
/// replaces an unfinished value.
const LOAD_OWNER: u64 = 0;

/// The state of a standby, which is valid until the first error or change of its primaries.
pub(super) struct Follower<'a> {
    pub(super) standby: &'a Standby,
    catalog: Catalog,
    watch: Watch,
    short_batches: u32,
    /// The last values of the markers at the start, including invalid ones and strays, and of those
    /// that a comparison has invalidated since.
    origins: BTreeMap<Slot, Marker>,
    /// The slots that had no whole state at the start, as after an interrupted rebuild, or that have
    /// differed from the archive.
    unfinished: SlotSet,
    /// The last index up to which the source has lost no data.
    intact: Option<Rc<Index>>,
    pub(super) target: Target,
    /// The slots that can have a marker.
    pub(super) usable: SlotSet,
    batch: Batch,
    /// The progress of each slot, which is ahead of the stored marker while the slot is idle. Here,
    /// `applied` is the time of the slot itself.
    progress: Vec<Option<Marker>>,
    /// The time that all slots have reached.
    applied: Option<UnixMillis>,
    libraries: Option<Vec<Series>>,
}

impl<'a> Follower<'a> {
    /// Reads the markers. Fails if the standby has data that is not from this archive.
    pub(super) async fn open(
        standby: &'a Standby,
        mut target: Target,
        head: &Index,
    ) -> Result<Self> {
        layout::check_placed(&mut target).await?;
        match Note::HALTED.read(&mut target).await? {
            Some(_) if standby.config.accepts_loss => Note::HALTED.delete(&mut target).await?,
            Some(evidence) => return Err(Error::SourceLostData(evidence)),
            None => {}
        }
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
                "The target has keys that are not from this archive. A standby must start empty, so \
                 flush it before you set `standby yes`"
                    .into(),
            ));
        }
        check_not_ahead(found.iter().filter_map(|it| it.marker.as_ref()), head)?;
        let mut batch = Batch::new(name, target.unsharded, memory::limit(&mut target).await?);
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
        let (evicted, mut watch) = (memory::evicting_slots(&mut target).await?, Watch::default());
        let damaged = SlotSet::from_iter(found.iter().map(|it| it.slot)).intersection(&evicted);
        marker::invalidate(&mut target, &damaged).await?;
        damaged.iter().for_each(|it| progress[it.index()] = None);
        memory::forget_evictions(&mut target, &evicted).await?;
        watch.observe(&mut target).await?;
        let unfinished = found.iter().filter(|it| !is_whole(it.marker));
        Ok(Self {
            unfinished: SlotSet::from_iter(unfinished.map(|it| it.slot)).union(&damaged),
            standby,
            watch,
            catalog: standby.config.extensions.catalog(),
            short_batches: SHORT_BATCHES,
            origins: found
                .iter()
                .filter_map(|it| Some((it.slot, it.origin?)))
                .collect(),
            target,
            usable,
            batch,
            progress,
            applied,
            libraries: None,
            intact: None,
        })
    }

    /// Returns the time that all slots have reached, unless one of them has no whole state.
    pub(super) fn reached(&self) -> Option<UnixMillis> {
        let mut slots = self.unfinished.iter();
        self.applied
            .filter(|_| slots.all(|it| is_whole(self.progress[it.index()])))
    }

    /// Applies the newest state of each slot. Unless `is_final`, a slot that the source is moving
    /// key by key keeps its state, because neither shard has all its keys.
    pub(super) async fn advance(&mut self, head: &Index, is_final: bool) -> Result<()> {
        check_not_ahead(self.batch.stored.values().flatten(), head)?;
        // An operator may have converted the standby since the last call.
        self.check_target().await?;
        layout::align(&mut self.target, &head.latest).await?;
        if self.batch.stored.is_empty() && self.applied.is_none() {
            memory::check_room(&self.standby.archive, &mut self.target, &head.latest).await?;
        }
        if !self.standby.config.accepts_loss && !self.check_loss(head, is_final).await? {
            return Ok(());
        }
        let is_due = |part: &&Part| is_final || part.importer.is_none();
        let mut goals = Vec::new();
        for part in head.latest.parts.iter().filter(is_due) {
            let slots = self.slots_to_rebuild(head, part).await?;
            goals.extend((!slots.is_empty()).then(|| self.goal(part, slots)));
        }
        self.rebuild(head, &goals).await?;
        let mut applied = head.latest.time();
        for part in &head.latest.parts {
            if is_due(&part) {
                if !self.advance_part(head, part).await? {
                    self.rebuild(head, &[self.goal(part, self.slots_of(part))])
                        .await?;
                }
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
            let wanted = self
                .standby
                .archive
                .libraries_at(&head.latest)
                .await?
                .codes();
            // Functions have no marker that would show whether they are only behind.
            if self.libraries.is_none()
                && self.applied.is_some()
                && self.target.has_libraries(&wanted).await? == Some(false)
            {
                let text = "Replacing the standby's functions, which are not those of the archive";
                self.standby.io.notice(text.into());
            }
            self.target
                .load_libraries(&wanted, Conflict::Mirror)
                .await?
                .complete()?;
            self.libraries = libraries;
        }
        self.check_target().await?;
        if applied.is_some() {
            self.applied = applied;
            self.store_applied().await?;
        }
        Ok(())
    }

    /// Returns the slots that have exactly the state of `part`.
    pub(super) fn slots_at(&self, part: &Part) -> SlotSet {
        let is_at = |marker: Marker| {
            marker.track == part.point.track
                && marker.place.offset == part.point.mark.offset
                && !marker.place.is_in_snapshot()
        };
        let slots = self.slots_of(part);
        let current = (slots.iter()).filter(|slot| self.progress[slot.index()].is_some_and(is_at));
        current.collect()
    }

    /// Records in the standby that `slots` have wrong data, so that the next advance of any follower
    /// or promotion rebuilds them.
    pub(super) async fn invalidate(&mut self, slots: &SlotSet) -> Result<()> {
        marker::invalidate(&mut self.target, &slots.intersection(&self.usable)).await?;
        for slot in slots {
            let last = self.progress[slot.index()].take();
            self.origins.extend(last.map(|marker| (slot, marker)));
            self.batch.stored.insert(slot, None);
            self.unfinished.insert(slot);
        }
        Ok(())
    }

    /// Replaces the standby's functions if they have changed since the advance to `head`, and returns
    /// whether they had.
    pub(super) async fn compare_libraries(&mut self, head: &Index) -> Result<bool> {
        if self.libraries != Some(head.latest.libraries()) {
            return Ok(false);
        }
        let libraries = self.standby.archive.libraries_at(&head.latest).await?;
        let wanted = libraries.codes();
        let differs = self.target.has_libraries(&wanted).await? == Some(false);
        if differs {
            self.standby.io.emit(Event::DifferingFunctions);
        }
        let loaded = self.target.load_libraries(&wanted, Conflict::Mirror);
        loaded.await?.complete().map(|()| differs)
    }

    /// Fails if the standby may have lost writes. The markers reveal any loss but an eviction, which
    /// needs a node that has been without `standby yes`.
    async fn check_target(&mut self) -> Result<()> {
        self.target.check_unchanged().await?;
        let result = self.watch.observe(&mut self.target).await;
        if let Err(Error::Evicted(_)) = result {
            marker::invalidate(
                &mut self.target,
                &self.batch.stored.keys().copied().collect(),
            )
            .await?;
        }
        result
    }

    /// Stores the time in one marker of each shard, for a promotion that cannot read the archive.
    async fn store_applied(&mut self) -> Result<()> {
        let primaries = self.target.primaries.iter();
        let firsts = primaries.filter_map(|primary| {
            // A promotion invalidates the marker of a slot that the source was moving.
            let slots = primary.slots.intersection(&self.usable);
            let whole = slots.iter().find(|it| is_whole(self.progress[it.index()]));
            whole.or(slots.first())
        });
        for slot in Vec::from_iter(firsts) {
            if let Some(mut marker) = self.progress[slot.index()] {
                marker.applied = self.applied;
                self.batch.touch(slot);
                self.batch.commit(&mut self.target, marker).await?;
            }
        }
        Ok(())
    }

    /// Returns the slots of the standby that hold the keys of `part`.
    pub(super) fn slots_of(&self, part: &Part) -> SlotSet {
        match self.target.unsharded {
            Some(_) => part.slots.clone(),
            None => SlotSet::from_iter([FIRST_SLOT]),
        }
    }

    /// Returns the slots from whose state no writes lead to `part`.
    fn detached_slots(&self, head: &Index, part: &Part) -> SlotSet {
        let is_detached = |it: &Slot| {
            self.progress[it.index()].is_none_or(|it| !leads_to(&it, &part.point, head))
        };
        self.slots_of(part).iter().filter(is_detached).collect()
    }

    /// Returns the slots of `part` that a replay cannot advance without giving up keys.
    async fn slots_to_rebuild(&mut self, head: &Index, part: &Part) -> Result<SlotSet> {
        let detached = self.detached_slots(head, part);
        let has_keys = detached
            .iter()
            .any(|it| self.batch.stored.contains_key(&it));
        let (occupied, empty) = match has_keys {
            true => (detached, SlotSet::new()),
            false => (SlotSet::new(), detached),
        };
        let search = round_trip::find(
            &self.standby.archive,
            &self.catalog,
            part,
            &self.progress,
            &empty,
        );
        Ok(self.target.keep_alive(search).await?.union(&occupied))
    }

    fn goal<'p>(&self, part: &'p Part, slots: SlotSet) -> Goal<'p> {
        let marker = self.last_marker(part);
        Goal {
            part,
            slots,
            marker,
        }
    }

    async fn rebuild(&mut self, head: &Index, goals: &[Goal<'_>]) -> Result<()> {
        if goals.is_empty() {
            return Ok(());
        }
        let rebuild = Rebuild::prepare(self.standby, &mut self.target, goals).await?;
        let occupied = rebuild.occupied.clone();
        rebuild.apply(&mut self.target, head.archive, goals).await?;
        for Goal { slots, marker, .. } in goals {
            self.batch.stored.retain(|slot, _| !slots.contains(*slot));
            let written = slots.intersection(&occupied);
            self.batch
                .stored
                .extend(written.iter().map(|it| (it, Some(*marker))));
            self.set_progress(slots, *marker);
        }
        self.target
            .keep_alive(Store::clear_scratch(&self.standby.io))
            .await
    }

    /// Halts the standby, at the last state before the loss, if the source has lost data. Returns
    /// `false` if only a later head can decide that.
    async fn check_loss(&mut self, head: &Index, is_final: bool) -> Result<bool> {
        // An empty slot has no marker, and a conversion moves keys away from theirs.
        let newest = self.origins.values().max_by_key(|it| it.place.index);
        let unsharded = self.target.unsharded;
        let origin = |slot| {
            let slot = unsharded.map_or(FIRST_SLOT, |_| slot);
            self.progress[slot.index()].or(self.origins.get(&slot).or(newest).copied())
        };
        let first = match &self.intact {
            Some(index) => index.number + 1,
            None => self
                .origins
                .values()
                .fold(head.number, |min, it| min.min(it.place.index)),
        };
        let search = Search {
            io: &self.standby.io,
            archive: &self.standby.archive,
            config: self.standby.config.for_restore(),
            head,
            standby: Some(StandbyCopy {
                target: &mut self.target,
                origin: &origin,
            }),
        };
        let evidence = match search.run(first, &mut self.intact).await? {
            Verdict::Intact => return Ok(true),
            Verdict::Suspect(_) if !is_final => return Ok(false),
            Verdict::Suspect(evidence) | Verdict::Lost(evidence) => evidence,
        };
        if let Some(last) = self.intact.clone() {
            self.catch_up(&last).await?;
        }
        Note::HALTED.write(&mut self.target, &evidence).await?;
        Err(Error::SourceLostData(evidence))
    }

    /// Applies an earlier index, as far as the archive still has its objects.
    async fn catch_up(&mut self, index: &Index) -> Result<()> {
        let mut applied = index.latest.time();
        for part in &index.latest.parts {
            match self.catch_up_part(index, part).await {
                Ok(true) => {}
                Ok(false) => applied = None,
                // A permanent obstacle must not prevent the halt.
                Err(error)
                    if error.is_break()
                        || matches!(error, Error::Unsuitable(_) | Error::Store(_)) =>
                {
                    let text = format!("Cannot apply the last writes before the loss. {error}");
                    self.standby.io.notice(text);
                    applied = None;
                }
                Err(error) => return Err(error),
            }
        }
        if applied > self.applied {
            self.applied = applied;
            self.store_applied().await?;
        }
        Ok(())
    }

    /// Returns whether the slots of `part` have reached it.
    async fn catch_up_part(&mut self, index: &Index, part: &Part) -> Result<bool> {
        // A rebuild must neither take a slot back, nor use the slots of an earlier layout.
        let marker = |slot: Slot| self.progress[slot.index()].or(self.origins.get(&slot).copied());
        let is_ahead = |slot| marker(slot).is_some_and(|it| it.place.index > index.number);
        if part.importer.is_some()
            || self.slots_of(part).iter().any(is_ahead)
            || !layout::fits(&self.target, part)
        {
            return Ok(false);
        }
        let slots = self.slots_to_rebuild(index, part).await?;
        if !slots.is_empty() {
            self.rebuild(index, &[self.goal(part, slots)]).await?;
        }
        if !self.advance_part(index, part).await? {
            self.rebuild(index, &[self.goal(part, self.slots_of(part))])
                .await?;
        }
        Ok(true)
    }

    /// Replays the archive up to `part`. Its detached slots must be empty. Returns `false` if only a
    /// rebuild can continue.
    async fn advance_part(&mut self, head: &Index, part: &Part) -> Result<bool> {
        let (point, slots) = (&*part.point, &self.slots_of(part));
        let (end, empty) = (
            Place::in_stream(point.mark.offset, point.index),
            self.detached_slots(head, part),
        );
        if !empty.is_empty() {
            let sources = self.target.unsharded.map_or(&part.slots, |_| &empty);
            let search = Place::where_empty(&self.standby.archive, point, sources);
            let start = self.target.keep_alive(search).await?;
            self.set_progress(&empty, self.marker(point, start));
        }
        let mut from = end;
        self.batch.loading = empty;
        for (slot, marker) in slots
            .iter()
            .filter_map(|it| Some((it, self.progress[it.index()]?)))
        {
            from = from.including(marker.place);
            if marker.is_rebuilding() || part.importer.is_some() {
                self.batch.loading.insert(slot);
            }
        }
        let result = self.replay(point, slots, from).await;
        self.batch.loading = SlotSet::new();
        if result != Ok(true) {
            self.batch.discard();
            let has_later_snapshot =
                from.offset < point.snapshot.offset && !point.snapshot.is_broken();
            return match result {
                Err(error) if error.is_break() && has_later_snapshot => {
                    self.standby
                        .io
                        .notice(format!("Rebuilding from a later snapshot. {error}"));
                    Ok(false)
                }
                result => result,
            };
        }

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
        let (marker, applied) = (self.last_marker(part), Some(point.mark.asked));
        self.batch.commit(&mut self.target, marker).await?;
        self.set_progress(slots, Marker { applied, ..marker });
        Ok(true)
    }

    /// Queues the writes to `slots` up to `point`, and commits all batches but the last. Returns
    /// `false` if only a rebuild can continue.
    async fn replay(&mut self, point: &Point, slots: &SlotSet, from: Place) -> Result<bool> {
        let mut replay = Replay::new(&self.standby.archive, point, from).await?;
        let (mut last, mut may_have_freed) = (from, false);
        let mut writer = Writer::for_standby(&self.target).with_owner(LOAD_OWNER);
        while let Some(segment) = self.target.keep_alive(replay.next()).await? {
            let mut records = segment.records();
            while let Some(record) = records.next()? {
                let place = segment.place_after(record.offset);
                if place.offset > point.mark.offset || !from.lacks(place) {
                    continue;
                }
                if place.is_in_snapshot() && writer.is_large_payload(record.arg(3)) {
                    if !self
                        .load_large(&mut writer, record, point, place, slots)
                        .await?
                    {
                        return Ok(false);
                    }
                    replay.report(&self.standby.io, "Applying the archive");
                    last = place;
                    continue;
                }
                let effect = self.effect_of(record)?;
                let is_short = self.short_batches > 0 && may_have_freed && grows(&effect);
                // A batch must not end inside a transaction. The stream can start before the
                // snapshot, and a marker must not go back with it.
                if place != last
                    && (is_short || self.batch.is_full(record.args) || place.offset < last.offset)
                {
                    let marker = self.marker(point, last);
                    self.batch.commit(&mut self.target, marker).await?;
                    replay.report(&self.standby.io, "Applying the archive");
                    (self.short_batches, may_have_freed) =
                        (self.short_batches - u32::from(is_short), false);
                } else if place.is_in_snapshot() && self.batch.is_full(record.args) {
                    // Keys can be written twice, so the marker may stay before their segment.
                    let marker = self.marker(point, Place::in_snapshot(point, place.part - 1));
                    self.batch.commit(&mut self.target, marker).await?;
                }
                last = place;
                may_have_freed |= self.queue(record, &effect, place, slots) && !grows(&effect);
            }
        }
        Ok(true)
    }

    /// Writes a large value of a snapshot, or its next piece. The marker stays before the value until
    /// that is complete. Returns `false` for a value that an earlier release may have left
    /// unfinished, with a marker inside it.
    async fn load_large(
        &mut self,
        writer: &mut Writer,
        record: Record<'_>,
        point: &Point,
        place: Place,
        slots: &SlotSet,
    ) -> Result<bool> {
        let db = record.db;
        let key = record.arg(1);
        let payload = record.arg(3);
        let slot = slot_of(self.target.unsharded, db, key);
        if !self.is_due(slot, place, slots) {
            return Ok(true);
        } else if Piece::begins_key(payload) {
            // A slot must be emptied and get its marker before any other write.
            self.batch.touch(slot);
            let marker = self.marker(point, Place::in_snapshot(point, place.part - 1));
            self.batch.commit(&mut self.target, marker).await?;
        } else if !writer.has_begun(db, key) {
            // The slot's marker follows the first piece.
            let name = Bytes::from(staging_name(LOAD_OWNER, key));
            let exists = [Command::new(db, &name, &[b"EXISTS", &name[..]])];
            let replies = self.target.ask(db, &exists).await?;
            self.target.select(0).await?;
            return match replies[0].as_error() {
                Some(error) if is_forbidden(&String::from_utf8_lossy(error)) => Ok(false),
                Some(error) => Err(refusal(&self.target, slot, error)),
                None => Ok(replies[0] == Frame::Integer(0)),
            };
        }
        let entries = [Entry {
            database: db,
            key: Bytes::copy_from_slice(key),
            payload: Bytes::copy_from_slice(payload),
            expires: number(record.args, 2).filter(|time| *time != 0),
        }];
        self.target.ping_if_due().await?;
        // An existing key is from an interrupted load of this snapshot, and two copies may not fit.
        let put = async |writer: &mut Writer| writer.put(&entries, false).await;
        if let [Outcome::Rejected(why)] = &writer.using(&mut self.target, put).await?[..] {
            return Err(refusal(&self.target, slot, why.as_bytes()));
        }
        if Piece::ends_key(payload) {
            self.target.select(0).await?;
            self.batch.touch(slot);
        }
        Ok(true)
    }

    fn is_due(&self, slot: Slot, place: Place, slots: &SlotSet) -> bool {
        slots.contains(slot) && self.progress[slot.index()].is_some_and(|it| it.place.lacks(place))
    }

    /// Queues a write, and returns whether any of `slots` lacks it.
    fn queue(
        &mut self,
        record: Record<'_>,
        effect: &Effect<'_>,
        place: Place,
        slots: &SlotSet,
    ) -> bool {
        let unsharded = self.target.unsharded;
        if let Effect::Keys(key, _) = effect {
            let slot = slot_of(unsharded, record.db, key);
            let is_due = self.is_due(slot, place, slots);
            if is_due {
                self.batch.write(slot, record, grows(effect));
            }
            return is_due;
        }
        let only = unsharded.and_then(|it| it.slot_of(record.db as usize));
        let stored = self.batch.stored.keys().copied();
        let due = Vec::from_iter(stored.filter(|it| self.is_due(*it, place, slots)));
        for &slot in &due {
            match effect {
                Effect::Clear(cleared) if cleared.contains(slot) => self.batch.clear(slot),
                Effect::FlushDb if only.is_none_or(|it| it == slot) => {
                    self.batch.flush_db(slot, record.db)
                }
                Effect::SwapDb => self.batch.swap_db(slot, record),
                _ => {}
            }
        }
        !due.is_empty()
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

    /// Returns the marker at the end of `part`, whose slots lack any keys that its importer has.
    fn last_marker(&self, part: &Part) -> Marker {
        let end = Place::in_stream(part.point.mark.offset, part.point.index);
        let mut marker = self.marker(&part.point, end);
        if part.importer.is_some() {
            marker.set_rebuilding();
        }
        marker
    }

    fn set_progress(&mut self, slots: &SlotSet, marker: Marker) {
        for range in slots.ranges() {
            self.progress[range.start().index()..=range.end().index()].fill(Some(marker));
        }
    }
}

fn is_whole(marker: Option<Marker>) -> bool {
    marker.is_some_and(|it| !it.is_rebuilding())
}

fn grows(effect: &Effect<'_>) -> bool {
    matches!(effect, Effect::Keys(_, command) if command.flags.contains(CommandFlags::DENYOOM))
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
