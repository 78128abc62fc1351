//! Finds the slots that may have moved to another shard and back since the start of their replay.
//!
//! Their track deletes their keys and imports them again, so a replay would leave the standby without
//! them for a time. The archive may have neither a mark nor a track of the other shard. The import
//! raises the owner's epoch, however, and the owner's own writes then show which keys come back.

use core::hash::{BuildHasher, BuildHasherDefault};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::DefaultHasher;

use shoal_commands::Catalog;
use shoal_slots::SlotSet;

use super::marker::Marker;
use crate::archive::Archive;
use crate::command::{Effect, is};
use crate::error::Result;
use crate::format::{Part, Point};
use crate::mark::slot_of;
use crate::replay::{Place, Replay};

/// The number of deleted names that a search remembers. A further deletion stands for its whole slot.
const NAMES_MAX: usize = 1 << 20;

/// Slots whose replay starts at the same index, and the earliest place among them.
struct Start {
    slots: SlotSet,
    place: Place,
}

/// Returns those slots of `part`, given the `progress` of every slot, and the `empty` slots that
/// await their first load.
pub(super) async fn find(
    archive: &Archive,
    catalog: &Catalog,
    part: &Part,
    progress: &[Option<Marker>],
    empty: &SlotSet,
) -> Result<SlotSet> {
    let own = &*part.point;
    let mut by_index = BTreeMap::<u64, Start>::new();
    if own.mark.epoch == 0 {
        return Ok(SlotSet::new());
    } else if !empty.is_empty() {
        // The marks in the index of a snapshot can be later than the snapshot.
        let place = Place::where_empty(archive, own, empty).await?;
        let number = place.index.saturating_sub(place.is_in_snapshot().into());
        let slots = empty.clone();
        by_index.insert(number, Start { slots, place });
    }
    for slot in &part.slots {
        if let Some(Marker { place, track, .. }) = progress[slot.index()]
            && track == own.track
        {
            let start = by_index.entry(place.index).or_insert_with(|| Start {
                slots: SlotSet::new(),
                place,
            });
            start.slots.insert(slot);
            start.place = start.place.including(place);
        }
    }
    let (mut slots, mut from) = (SlotSet::new(), Place::in_stream(own.mark.offset, own.index));
    for (&index, start) in by_index.range(..own.index) {
        let old = match archive.index(index).await {
            Err(error) if error.is_loss() => None,
            old => Some(old?),
        };
        let mut points = old.iter().flat_map(|old| old.latest.points());
        let point = points.find(|point| point.track == own.track);
        if point.is_some_and(|point| point.mark.epoch >= own.mark.epoch) {
            break;
        }
        slots.union_with(&start.slots);
        from = from.including(start.place);
    }
    if slots.is_empty() {
        return Ok(slots);
    }
    let from = Place::in_stream(from.offset, from.index);
    match recreating_slots(archive, catalog, own, from).await {
        // The replay stops at the same place, and then decides how to continue.
        Err(error) if error.is_break() => Ok(SlotSet::new()),
        found => Ok(found?.intersection(&slots)),
    }
}

/// Returns the slots in which the writes between `from` and `point` delete a key, and use it again.
async fn recreating_slots(
    archive: &Archive,
    catalog: &Catalog,
    point: &Point,
    from: Place,
) -> Result<SlotSet> {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    let mut deleted_names = BTreeSet::new();
    let mut emptied = SlotSet::new();
    let mut found = SlotSet::new();
    let mut replay = Replay::new(archive, point, from).await?;
    while let Some(segment) = replay.next().await? {
        let mut records = segment.records();
        while let Some(record) = records.next()? {
            if record.offset <= from.offset || record.offset > point.mark.offset {
                continue;
            }
            let slot_of = |key| slot_of(point.mark.unsharded, record.db, key);
            match Effect::of(catalog, record.args)? {
                Effect::Keys(key, _) => {
                    let name = hasher.hash_one((record.db, key));
                    if !is(record.args, 0, "UNLINK") {
                        if emptied.contains(slot_of(key)) || deleted_names.contains(&name) {
                            found.insert(slot_of(key));
                        }
                    } else if deleted_names.len() < NAMES_MAX {
                        deleted_names.insert(name);
                    } else {
                        emptied.insert(slot_of(key));
                    }
                }
                Effect::Clear(slots) => emptied.union_with(&slots),
                Effect::FlushDb => {
                    let unsharded = point.mark.unsharded.unwrap_or_default();
                    if let Some(slot) = unsharded.slot_of(record.db as usize) {
                        emptied.insert(slot);
                    }
                }
                Effect::SwapDb => {}
            }
        }
    }
    Ok(found)
}
