//! Finds the slots that may have moved to another shard and back since the start of their replay.
//!
//! Their track deletes their keys and imports them again, so a replay would leave the standby without
//! them for a time. No mark need show the move, but it leaves both shards with a greater epoch
//! than the owner had before.

use std::collections::BTreeMap;

use shoal_slots::{SlotSet, UnixMillis};

use super::marker::Marker;
use crate::archive::Archive;
use crate::error::Result;
use crate::format::{Index, Part, Point};
use crate::replay::Place;

/// Slots whose replay starts at the same index, with the state of their owner in that index.
struct Start {
    slots: SlotSet,
    index: u64,
    epoch: Option<u64>,
    time: UnixMillis,
}

/// Returns those slots of `part`, given the `progress` of every slot, and the `empty` slots that
/// await their first load.
pub(super) async fn find(
    archive: &Archive,
    head: &Index,
    part: &Part,
    progress: &[Option<Marker>],
    empty: &SlotSet,
) -> Result<SlotSet> {
    let (own, mut by_index) = (&*part.point, BTreeMap::<u64, SlotSet>::new());
    if own.mark.epoch == 0 {
        return Ok(SlotSet::new());
    } else if !empty.is_empty() {
        // The marks in the index of a snapshot can be later than the snapshot.
        let place = Place::where_empty(archive, own, empty).await?;
        let number = place.index.saturating_sub(place.is_in_snapshot().into());
        by_index.insert(number, empty.clone());
    }
    for slot in &part.slots {
        if let Some(marker) = progress[slot.index()].filter(|it| it.track == own.track) {
            by_index.entry(marker.place.index).or_default().insert(slot);
        }
    }
    let mut starts = Vec::new();
    for (index, slots) in by_index.into_iter().filter(|it| it.0 < own.index) {
        let old = match archive.index(index).await {
            Err(error) if error.is_loss() => None,
            old => Some(old?),
        };
        let mut points = old.iter().flat_map(|it| it.latest.points());
        let mark = points.find(|it| it.track == own.track).map(|it| &it.mark);
        if mark.is_some_and(|it| it.epoch >= own.mark.epoch) {
            break;
        }
        starts.push(Start {
            slots,
            index,
            epoch: mark.map(|it| it.epoch),
            time: mark.map_or(own.snapshot.time, |it| it.time),
        });
    }
    used_elsewhere(archive, head, own, &starts).await
}

/// Returns the slots that another shard has used since their start. The head alone does not show
/// them after that shard's next snapshot, or after its removal.
async fn used_elsewhere(
    archive: &Archive,
    head: &Index,
    own: &Point,
    starts: &[Start],
) -> Result<SlotSet> {
    let first = starts.first().map_or(head.number, |it| it.index) + 1;
    let mut indexes = archive.indexes(first.max(head.first)..head.number + 1);
    let mut found = SlotSet::new();
    while let Some((_, index)) = indexes.next().await {
        let index = match index {
            Err(error) if error.is_loss() => continue,
            index => index?,
        };
        for other in &index.tracks {
            let points = index.latest.points().chain(&index.points);
            if other.id != own.track
                && other.unsharded == own.mark.unsharded
                && let Some(last) = points.filter(|it| it.track == other.id).last()
            {
                let is_earlier =
                    |it: &&Start| it.time < last.mark.time && it.epoch < Some(last.mark.epoch);
                for start in starts.iter().filter(is_earlier) {
                    found = found.union(&start.slots.intersection(&other.used));
                }
            }
        }
    }
    Ok(found)
}
