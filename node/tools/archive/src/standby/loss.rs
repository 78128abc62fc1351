//! Finds the slots in which the standby may have the only copy of the source's former keys.

use std::collections::BTreeMap;

use shoal_slots::{Slot, SlotSet};

use super::marker::Marker;
use super::rebuild::Goal;
use crate::archive::Archive;
use crate::error::Result;
use crate::format::Index;

/// Returns the slots of `goal` for which nothing shows that their new state descends from their
/// `origin`, which is their last marker.
pub(super) async fn unrelated_slots(
    archive: &Archive,
    head: &Index,
    goal: &Goal<'_>,
    origin: impl Fn(Slot) -> Option<Marker>,
) -> Result<SlotSet> {
    let (point, mut unrelated) = (&goal.part.point, goal.slots.clone());
    let mut tracks = BTreeMap::<_, (u64, SlotSet)>::new();
    for (slot, marker) in goal.slots.iter().filter_map(|it| Some((it, origin(it)?))) {
        let (index, slots) = tracks.entry(marker.track).or_default();
        *index = marker.place.index.max(*index);
        slots.insert(slot);
    }
    for (track, (index, slots)) in tracks {
        // A track that still has other slots has handed these over.
        if head.latest.points().any(|it| it.track == track) {
            unrelated.subtract(&slots);
            continue;
        }
        let then = match archive.index(index).await {
            Err(error) if error.is_loss() => continue,
            then => then?,
        };
        if then
            .track(track)
            .is_some_and(|it| it.end.replid == point.mark.replid)
        {
            unrelated.subtract(&slots);
        } else if let Some(receiver) = then.track(point.track).and(head.track(point.track)) {
            // The last slots of a shard have moved to another, and keys have arrived there.
            unrelated.subtract(&slots.intersection(&receiver.used));
        }
    }
    Ok(unrelated)
}
