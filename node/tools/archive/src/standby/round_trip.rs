//! Finds the slots that may have moved to another shard and back since their markers.
//!
//! Their track deletes their keys and imports them again, so a replay would leave the standby without
//! them for a time. No mark need show the move, but it leaves both shards with a greater epoch
//! than the owner had before.

use std::collections::BTreeMap;

use shoal_slots::{Slot, SlotSet};

use super::marker::Marker;
use crate::archive::Archive;
use crate::error::Result;
use crate::format::{Index, Part};

/// Returns those slots of `part`, given the `progress` of every slot.
pub(super) async fn find(
    archive: &Archive,
    head: &Index,
    part: &Part,
    progress: &[Option<Marker>],
) -> Result<Vec<Slot>> {
    let (own, mut found) = (&*part.point, Vec::new());
    let others = head.latest.points().filter(|it| it.track != own.track);
    let others = Vec::from_iter(others.filter_map(|it| Some((it, head.track(it.track)?))));
    let mut by_index = BTreeMap::<u64, SlotSet>::new();
    for (_, state) in &others {
        for slot in &state.used.intersection(&part.slots) {
            if let Some(marker) = progress[slot.index()]
                && marker.track == own.track
                && marker.place.index < own.index
                && !marker.is_rebuilding()
            {
                by_index.entry(marker.place.index).or_default().insert(slot);
            }
        }
    }
    for (number, slots) in by_index {
        let old = match archive.index(number).await {
            Err(error) if error.is_loss() => None,
            index => Some(index?),
        };
        let mut points = old.iter().flat_map(|it| it.latest.points());
        let epoch = points
            .find(|it| it.track == own.track)
            .map(|it| it.mark.epoch);
        for (other, state) in &others {
            if epoch.is_none_or(|it| it < own.mark.epoch.min(other.mark.epoch)) {
                found.extend(&slots.intersection(&state.used));
            }
        }
    }
    Ok(found)
}
