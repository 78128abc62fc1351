//! Chooses the one copy of each slot that counts at a given time.

use std::collections::BTreeMap;
use std::rc::Rc;

use shoal_slots::{SlotSet, UnixMillis};

use super::codec::struct_codec;
use super::object::Series;
use crate::mark::{Mark, TrackId};

/// The greatest age of the state that stands for a requested time.
pub(crate) const PRECISION_MS: i64 = 1000;

/// A state of the cluster: disjoint sets of slots, each at one point of one track.
#[derive(Clone, Default)]
pub(crate) struct Cut {
    pub(crate) parts: Vec<Part>,
}

#[derive(Clone)]
pub(crate) struct Part {
    pub(crate) slots: SlotSet,
    pub(crate) point: Rc<Point>,
    /// If the slots are migrating key by key, a later point of their target. It has the keys that
    /// had left `point`.
    pub(crate) importer: Option<Rc<Point>>,
}

/// A mark, with the location of its data.
pub(crate) struct Point {
    pub(crate) track: TrackId,
    pub(crate) mark: Mark,
    /// The newest snapshot at or before the mark's offset.
    pub(crate) snapshot: Snapshot,
    pub(crate) libraries: Option<Series>,
    /// The number of the index that has committed the mark.
    pub(crate) index: u64,
}

#[derive(Clone, Copy, Default, Eq, PartialEq)]
pub(crate) struct Snapshot {
    pub(crate) keys: Series,
    pub(crate) offset: u64,
    /// The time of the request, or 0 if the snapshot [is broken](Self::is_broken).
    pub(crate) time: UnixMillis,
    /// The size of the records before compression.
    pub(crate) len: u64,
}

struct_codec!(Cut: parts);
struct_codec!(Part: slots, point, importer);
struct_codec!(Point: track, mark, snapshot, libraries, index);
struct_codec!(Snapshot: keys, offset, time, len);

impl Cut {
    /// Returns the state at `time`, without the slots that have no mark in the second before it.
    pub(crate) fn at(time: UnixMillis, points: &[Rc<Point>]) -> Self {
        let mut recent = Vec::from_iter(points.iter().filter(|it| it.stands_for(time)).cloned());
        // After a change of the unsharded databases, a key could otherwise be in two slots.
        let newest = recent.iter().max_by_key(|it| (it.mark.time, it.track));
        let unsharded = newest.and_then(|it| it.mark.unsharded);
        recent.retain(|it| it.mark.unsharded == unsharded);
        let mut cut = Self::default();
        cut.advance(&mut recent);
        cut
    }

    /// Sorts `points`, and moves each slot to the best of them, unless its current one is better.
    pub(crate) fn advance(&mut self, points: &mut [Rc<Point>]) {
        points.sort_by_key(|it| (it.mark.time, it.track));
        for point in points.iter() {
            let mut stable = SlotSet::clone(&point.mark.slots);
            let mut open = Vec::<(SlotSet, &Rc<Point>)>::new();
            for (slot, target) in &point.mark.migrating {
                // A key that moves between the two marks must be in both, and not in neither.
                let importer = points.iter().find(|it| {
                    it.mark.asked >= point.mark.time
                        && it.track != point.track
                        && (it.mark.node == *target || it.mark.importing.contains(slot))
                });
                if stable.remove(*slot)
                    && let Some(importer) = importer
                {
                    match open.iter_mut().find(|it| Rc::ptr_eq(it.1, importer)) {
                        Some((slots, _)) => _ = slots.insert(*slot),
                        None => open.push((SlotSet::from_iter([*slot]), importer)),
                    }
                }
            }
            self.insert(stable, point, None);
            for (slots, importer) in open {
                self.insert(slots, point, Some(importer.clone()));
            }
        }
    }

    /// Like [`Self::advance`], but never mixes two settings of the unsharded databases, under which
    /// a key could be in no part. Points with another setting wait in `next` until that is complete.
    pub(crate) fn advance_or_replace(&mut self, next: &mut Self, points: &mut [Rc<Point>]) {
        points.sort_by_key(|it| (it.mark.time, it.track));
        let with = |unsharded| {
            Vec::from_iter(
                points
                    .iter()
                    .filter(|it| it.mark.unsharded == unsharded)
                    .cloned(),
            )
        };
        let oldest = self.points().min_by_key(|it| it.mark.time);
        let Some(current) = oldest.or(points.last()).map(|it| it.mark.unsharded) else {
            return;
        };
        self.advance(&mut with(current));
        if let Some(newest) = points.iter().rfind(|it| it.mark.unsharded != current) {
            let unsharded = newest.mark.unsharded;
            next.parts.retain(|it| it.point.mark.unsharded == unsharded);
            next.advance(&mut with(unsharded));
        }
        next.parts
            .retain(|it| Some(it.point.mark.asked) > self.time());
        if next.missing() <= self.missing() {
            *self = core::mem::take(next);
        }
    }

    fn insert(&mut self, mut slots: SlotSet, point: &Rc<Point>, importer: Option<Rc<Point>>) {
        for part in &mut self.parts {
            match point.replaces(&part.point) {
                true => part.slots.subtract(&slots),
                false => slots.subtract(&part.slots),
            }
        }
        let point = point.clone();
        self.parts.push(Part {
            slots,
            point,
            importer,
        });
        self.parts.retain(|it| !it.slots.is_empty());
    }

    /// Returns the number of slots without a state.
    pub(crate) fn missing(&self) -> usize {
        let mut missing = SlotSet::full();
        self.parts.iter().for_each(|it| missing.subtract(&it.slots));
        missing.len()
    }

    /// Returns whether every slot has a state, and none of those is known to be broken.
    pub(crate) fn is_restorable(&self) -> bool {
        self.missing() == 0 && !self.points().any(|it| it.snapshot.is_broken())
    }

    /// Returns the time of the oldest state, or `None` if a slot has none.
    pub(crate) fn time(&self) -> Option<UnixMillis> {
        let oldest = self.parts.iter().map(|it| it.point.mark.asked).min();
        oldest.filter(|_| self.missing() == 0)
    }

    /// Returns the segments with function libraries, in the order of the slots.
    pub(crate) fn libraries(&self) -> Vec<Series> {
        let by_slot = self
            .parts
            .iter()
            .map(|it| (it.slots.first(), it.point.libraries));
        let mut sorted = BTreeMap::new();
        sorted.extend(by_slot);
        sorted.into_values().flatten().collect()
    }

    pub(crate) fn points(&self) -> impl Iterator<Item = &Rc<Point>> {
        (self.parts.iter()).flat_map(|it| it.importer.iter().chain([&it.point]))
    }
}

impl Point {
    pub(crate) fn stands_for(&self, time: UnixMillis) -> bool {
        time.0.saturating_sub(self.mark.asked.0) < PRECISION_MS && self.mark.time <= time
    }

    /// Returns whether this point counts instead of `other` for a slot that both claim.
    fn replaces(&self, other: &Self) -> bool {
        let (new, old) = (&self.mark, &other.mark);
        // A replaced primary claims its slots until it receives the news.
        let are_rivals =
            self.track != other.track && (new.time.0 - old.time.0).abs() < PRECISION_MS;
        match are_rivals {
            true => (new.epoch, new.time) >= (old.epoch, old.time),
            false => new.time >= old.time,
        }
    }
}

impl Snapshot {
    /// Returns the name of the object with the empty start of the data, which exists only if there
    /// was one. No index refers to it, so that earlier releases still read the archive, and prune it.
    pub(crate) fn empty_start_name(&self) -> String {
        format!("{}-empty-start", self.keys.name(0))
    }

    /// Returns the name of the object that records an imported empty start at `time`. A track can
    /// import several, so the names contain the time, and sort by it.
    pub(crate) fn imported_empty_start_name(&self, time: u64) -> String {
        let prefix = self.imported_empty_start_prefix();
        format!("{prefix}{time:020}-empty-start")
    }

    pub(crate) fn imported_empty_start_prefix(&self) -> String {
        format!("{}-imported-", self.keys.name(0))
    }

    /// Returns whether the archiver has found that a replay from this snapshot would fail.
    pub(crate) const fn is_broken(&self) -> bool {
        self.time.0 == 0
    }

    pub(crate) const fn set_broken(&mut self) {
        self.time = UnixMillis(0);
    }
}

#[cfg(test)]
mod tests {
    use shoal_slots::NodeId;

    use super::*;
    use crate::mark::FIRST_SLOT;

    fn point(time: i64, slots: SlotSet, unsharded: &str) -> Rc<Point> {
        let mark = Mark {
            asked: UnixMillis(time),
            time: UnixMillis(time),
            node: NodeId::ZERO,
            epoch: 0,
            replid: "0".repeat(40).parse().unwrap(),
            offset: 0,
            slots: Rc::new(slots),
            migrating: Vec::new(),
            importing: Vec::new(),
            unsharded: unsharded.parse().ok(),
            empty_start: None,
            imported_empty_start: None,
        };
        Rc::new(Point {
            track: TrackId(time.unsigned_abs()),
            mark,
            snapshot: Snapshot::default(),
            libraries: None,
            index: 1,
        })
    }

    #[test]
    fn cut_omits_marks_from_before_a_change_of_the_unsharded_databases() {
        for (earlier, missing) in [("1-3", 0), ("1", 1)] {
            let first = SlotSet::from_iter([FIRST_SLOT]);
            let others = SlotSet::full().difference(&first);
            let points = [point(100, first, earlier), point(200, others, "1-3")];
            assert_eq!(Cut::at(UnixMillis(300), &points).missing(), missing);
        }
    }
}
