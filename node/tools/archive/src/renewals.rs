//! Compares the replay of an archive with the source's own data.
//!
//! A later snapshot of a track is an independent copy of the state that the previous snapshot and the
//! writes yield at its offset. An archive needs no further objects for this check.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use shoal_slots::{SlotSet, UnixMillis};

use crate::archive::Archive;
use crate::checksum::{HORIZON, SlotSums};
use crate::error::{Error, Result};
use crate::format::{Index, Point, Snapshot};
use crate::io::Io;
use crate::mark::{TrackId, slot_of};
use crate::restore::{Evaluator, RestoreConfig};
use crate::store::Store;

/// Collects the renewals in consecutive indexes.
#[derive(Default)]
pub(crate) struct Renewals {
    /// The snapshot of each track's last mark.
    current: BTreeMap<TrackId, Snapshot>,
    /// The IDs of the snapshots after which the archiver has reported a gap.
    broken: BTreeSet<u64>,
    pub(crate) found: Vec<Renewal>,
}

/// The replacement of a track's snapshot.
pub(crate) struct Renewal {
    pub(crate) previous: Snapshot,
    /// The first mark with the new snapshot.
    first: Rc<Point>,
}

impl Renewals {
    pub(crate) fn add(&mut self, index: &Index) {
        let of_points = index.points.iter().map(|point| point.snapshot);
        let all = of_points.chain(index.tracks.iter().map(|state| state.snapshot));
        let broken = all.filter(Snapshot::is_broken);
        self.broken.extend(broken.map(|snapshot| snapshot.keys.id));
        for point in &index.points {
            if let Some(previous) = self.current.insert(point.track, point.snapshot)
                && previous.keys != point.snapshot.keys
                && !self.broken.contains(&previous.keys.id)
                && !self.broken.contains(&point.snapshot.keys.id)
            {
                let first = point.clone();
                self.found.push(Renewal { previous, first });
            }
        }
    }
}

impl Renewal {
    /// Fails with [`Error::Replay`] unless both snapshots lead to the same keys.
    pub(crate) async fn compare(
        &self,
        io: &Io,
        archive: &Archive,
        config: &RestoreConfig,
    ) -> Result<()> {
        let Point { mark, snapshot, .. } = &*self.first;
        let slots = self.stable_slots(archive).await?;
        let sums = async |start: Snapshot| {
            let mut point = Point {
                mark: mark.clone(),
                snapshot: start,
                ..*self.first
            };
            point.mark.offset = snapshot.offset;
            let mut replay = Evaluator::new(io, archive, config, mark.time);
            replay.keeps_expired = true;
            replay.add(&point, &slots).await?;
            let sums = SlotSums::of_spool(io, &config.extensions, &mut replay.keys, |entry| {
                let slot = slot_of(mark.unsharded, entry.database, &entry.key);
                Some((slot, mark.time + HORIZON))
            });
            let sums = sums.await?;
            Store::clear_scratch(io).await.map(|()| sums)
        };
        let replayed = sums(self.previous).await?;
        let copied = sums(*snapshot).await?;
        let differing = slots
            .iter()
            .filter(|slot| replayed.of(*slot) != copied.of(*slot));
        let differing = SlotSet::from_iter(differing);
        let keys = match (differing.first(), mark.unsharded) {
            (None, _) => return Ok(()),
            (Some(_), None) => "the keys".into(),
            (Some(slot), _) if differing.len() == 1 => format!("the keys of slot {slot}"),
            (Some(slot), _) => format!("the keys of {} slots, from {slot} on,", differing.len()),
        };
        let [from, to] = [self.previous.time, mark.time].map(UnixMillis::secs);
        Err(Error::Replay(format!(
            "the writes between the Unix times {from} and {to} correctly: {keys} then differ from \
             the source's next snapshot. Restores to that period may have wrong values"
        )))
    }

    /// Returns the slots that the shard has owned throughout the new snapshot. A snapshot need not
    /// have the keys of any other slot.
    async fn stable_slots(&self, archive: &Archive) -> Result<SlotSet> {
        let mut slots = SlotSet::clone(&self.first.mark.slots);
        let start = self.first.snapshot.keys.index.saturating_sub(1);
        let mut indexes =
            archive.indexes(start.max(self.previous.keys.index)..self.first.index + 1);
        while let Some((_, index)) = indexes.next().await {
            for point in &index?.points {
                if point.track == self.first.track {
                    slots = slots.intersection(&point.mark.slots);
                }
            }
        }
        Ok(slots)
    }
}
