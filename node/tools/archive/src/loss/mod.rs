//! Searches an archive for a loss of data at the source, of which a standby or the archive may
//! have the only copy.
//!
//! A loss needs a *handover*, in which slots pass from one track to another. Each is judged by the
//! archived states directly around it, so later writes and the follower's lag do not matter.
//! This module collects those states, and [`Origin`] decides.

mod key_counts;

use std::rc::Rc;

use shoal_slots::{Slot, SlotSet, UnixMillis};

use crate::archive::Archive;
use crate::error::{Error, Result};
use crate::format::{Index, PRECISION_MS, Part, Point};
use crate::io::Io;
use crate::mark::Mark;
use crate::origin::{Evidence, Holder, Origin};
use crate::replay::Place;
use crate::restore::RestoreConfig;
use crate::standby::Marker;
use crate::target::Target;
use key_counts::KeyCounts;

/// The number of indexes after a migration within which the former owner reports it.
const REPORT_DELAY_MAX: u64 = 2;

pub(crate) enum Verdict {
    Intact,
    /// Keys are missing, but one of the next indexes may show that the source has deleted them.
    Suspect(String),
    Lost(String),
}

/// A handover that has lost most keys.
pub(crate) struct Loss {
    pub(crate) evidence: String,
    /// The time of the first mark without the keys.
    pub(crate) time: UnixMillis,
    is_restart: bool,
}

/// The search for a loss before `head`.
pub(crate) struct Search<'a> {
    pub(crate) io: &'a Io,
    pub(crate) archive: &'a Archive,
    /// The settings with which states are computed. They must select all keys.
    pub(crate) config: RestoreConfig,
    pub(crate) head: &'a Index,
    /// Limits the search to the handovers that a standby has not passed.
    pub(crate) standby: Option<StandbyCopy<'a>>,
}

/// The state of a standby.
pub(crate) struct StandbyCopy<'a> {
    pub(crate) target: &'a mut Target,
    /// Returns the last marker of a slot of the source.
    pub(crate) origin: &'a dyn Fn(Slot) -> Option<Marker>,
}

struct Handover {
    /// The last state before the handover, if the archive still has it.
    old: Option<Part>,
    /// The first state after it, for the same slots.
    new: Part,
    /// Whether the new history does not continue the old one, so that other keys cannot make up for
    /// the old keys.
    is_foreign: bool,
    /// Whether the new track has had slots before, so that its own start has been judged.
    is_other_shard: bool,
    /// The place in the new track from which its writes may be an import.
    import: Option<Place>,
}

/// The empty starts that the primaries before and after a handover have recorded.
#[derive(Clone, Copy, Default)]
struct EmptyStarts {
    old: Option<u64>,
    new: Option<u64>,
}

impl Search<'_> {
    /// Judges the indexes from the number `first` on. Leaves the last one without a loss in `intact`.
    pub(crate) async fn run(
        mut self,
        first: u64,
        intact: &mut Option<Rc<Index>>,
    ) -> Result<Verdict> {
        let numbers = first.max(self.head.first)..self.head.number + 1;
        let mut indexes = self.archive.indexes(numbers);
        while let Some((_, index)) = self.keep_alive(async { Ok(indexes.next().await) }).await? {
            let index = match index {
                Err(error) if error.is_loss() => continue,
                index => index?,
            };
            if let Some(loss) = self.between(intact.as_deref(), &index).await? {
                let is_recent = self.head.number < index.number + REPORT_DELAY_MAX;
                return Ok(match is_recent && !loss.is_restart {
                    true => Verdict::Suspect(loss.evidence),
                    false => Verdict::Lost(loss.evidence),
                });
            }
            *intact = Some(index);
        }
        Ok(Verdict::Intact)
    }

    /// Returns the first loss between `index` and the last readable index before it.
    pub(crate) async fn between(
        &mut self,
        previous: Option<&Index>,
        index: &Index,
    ) -> Result<Option<Loss>> {
        let handovers = match previous {
            Some(previous) => self.handovers(previous, index),
            None => self.pruned_handovers(index),
        };
        for mut handover in handovers {
            if let Some(previous) = previous {
                let work =
                    handover.trace_migration(self.archive, previous, index.number, self.head);
                unless_broken(self.keep_alive(work).await)?;
            }
            if let Some(evidence) = self.judge(&handover).await? {
                return Ok(Some(Loss {
                    evidence,
                    time: handover.new.point.mark.time,
                    is_restart: handover.is_restart(),
                }));
            }
        }
        Ok(None)
    }

    /// Awaits `work`, and keeps the connections to a standby open meanwhile.
    async fn keep_alive<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        match &mut self.standby {
            Some(standby) => standby.target.keep_alive(work).await,
            None => work.await,
        }
    }

    /// Returns those of `slots` whose marker precedes `index`, and passes `test`. Without a standby,
    /// returns all.
    fn behind(&self, index: &Index, slots: &SlotSet, test: impl Fn(Marker) -> bool) -> SlotSet {
        let Some(standby) = &self.standby else {
            return slots.clone();
        };
        let is_behind = |it: Marker| it.place.index < index.number && test(it);
        slots
            .iter()
            .filter(|it| (standby.origin)(*it).is_some_and(is_behind))
            .collect()
    }

    /// Returns the handovers between two indexes that have changed the replication ID.
    fn handovers(&self, previous: &Index, index: &Index) -> Vec<Handover> {
        let (mut all, parts) = (Vec::new(), &index.latest.parts);
        let pairs = previous
            .latest
            .parts
            .iter()
            .flat_map(|old| parts.iter().map(move |new| (old, new)));
        for (old, new) in pairs.filter(|(old, new)| {
            old.point.track != new.point.track && old.slots.intersects(&new.slots)
        }) {
            let track = new.point.track;
            let is_older = |it: Marker| it.track != track || !it.is_rebuilding();
            let mut rest = self.behind(index, &old.slots.intersection(&new.slots), is_older);
            let is_other_shard = previous.latest.points().any(|it| it.track == track);
            for first in points_of(index, new).chain([&new.point]) {
                let slots = rest.intersection(&first.mark.slots);
                rest.subtract(&slots);
                let last =
                    points_of(index, old).rfind(|it| slots.difference(&it.mark.slots).is_empty());
                let last = last.unwrap_or(&old.point);
                if slots.is_empty() || last.mark.replid == first.mark.replid {
                    continue;
                }
                let (first, offset_min) = match first.mark.node == last.mark.node {
                    // Clients refill a restarted node before its first mark counts.
                    true => (
                        moved(first, first.snapshot.offset, first.index),
                        last.mark.offset,
                    ),
                    // A replica may lag when it takes over.
                    false => (first.clone(), last.mark.offset / 2),
                };
                all.push(Handover {
                    import: None,
                    is_foreign: is_other_shard || first.mark.offset <= offset_min,
                    is_other_shard,
                    old: Some(Part {
                        slots: slots.clone(),
                        point: last.clone(),
                        importer: old.importer.clone(),
                    }),
                    new: Part {
                        slots,
                        point: first,
                        importer: new.importer.clone(),
                    },
                });
            }
        }
        all
    }

    /// Returns the handovers that precede the oldest readable index. Only a standby shows those.
    fn pruned_handovers(&self, index: &Index) -> Vec<Handover> {
        let Some(standby) = &self.standby else {
            return Vec::new();
        };
        Vec::from_iter(index.latest.parts.iter().map(|part| {
            // A track that still gives marks either has the slots, or has handed them over.
            let has_ended = |marker: Marker| {
                let points = index.points.iter().chain([&part.point]);
                points.map(|it| it.track).all(|it| it != marker.track)
            };
            let slots = self.behind(index, &part.slots, has_ended);
            // The marker of an idle slot has an old offset.
            let mut origins = slots.iter().filter_map(standby.origin);
            let is_foreign = origins.any(|it| part.point.mark.offset <= it.place.offset);
            Handover {
                old: None,
                import: None,
                new: Part {
                    slots: slots.clone(),
                    ..part.clone()
                },
                is_foreign,
                is_other_shard: false,
            }
        }))
    }

    /// Returns the evidence if a handover has lost most keys.
    async fn judge(&mut self, handover: &Handover) -> Result<Option<String>> {
        if handover.new.slots.is_empty() {
            return Ok(None);
        }
        let starts = self.keep_alive(handover.empty_starts(self.archive)).await;
        let starts = unless_broken(starts)?.unwrap_or_default();
        // A standby is cheaper to read than the old state, but may have keys that the source had deleted.
        let archived = handover.old.as_ref().filter(|_| self.standby.is_none());
        let (mut new, mut import) = (vec![handover.new.clone()], handover.import);
        let mut counts = KeyCounts::take(self, archived, &new, import).await;
        if counts.as_ref().is_err_and(Error::is_break) {
            new = Vec::from_iter(self.head.latest.parts.iter().map(|it| Part {
                slots: it.slots.intersection(&handover.new.slots),
                ..it.clone()
            }));
            new.retain(|it| !it.slots.is_empty());
            import = None;
            counts = KeyCounts::take(self, archived, &new, import).await;
        }
        match (handover.evidence(starts, &counts?), &handover.old) {
            (Some(evidence), Some(old)) if archived.is_none() => {
                let exact = KeyCounts::take(self, Some(old), &new, import).await;
                Ok(unless_broken(exact)?
                    .map_or(Some(evidence), |it| handover.evidence(starts, &it)))
            }
            (evidence, _) => Ok(evidence),
        }
    }
}

impl Handover {
    fn is_restart(&self) -> bool {
        self.old
            .as_ref()
            .is_some_and(|it| it.point.mark.node == self.new.point.mark.node)
    }

    async fn empty_starts(&self, archive: &Archive) -> Result<EmptyStarts> {
        let Some(old) = &self.old else {
            return Ok(EmptyStarts::default());
        };
        let snapshot = &self.new.point.snapshot;
        let [from, until] = [old, &self.new].map(|part| part.point.mark.time.0.unsigned_abs());
        // The former owner may have started empty, and passed on its slots, between the two marks.
        let imported = archive.imported_empty_start(snapshot, from).await?;
        if imported.is_some_and(|start| start <= until) {
            return Ok(EmptyStarts {
                old: Some(0),
                new: imported,
            });
        }
        if self.is_other_shard {
            return Ok(EmptyStarts::default());
        }
        let Some(start) = archive.empty_start(snapshot).await? else {
            return Ok(EmptyStarts::default());
        };
        // An earlier release stores none, so its absence says nothing about an earlier start.
        let is_later = start > from;
        let known = archive.empty_start(&old.point.snapshot).await?;
        Ok(EmptyStarts {
            old: known.or(is_later.then_some(0)),
            new: Some(start),
        })
    }

    fn evidence(&self, starts: EmptyStarts, counts: &KeyCounts) -> Option<String> {
        let KeyCounts { old, new, missing } = *counts;
        let others = if self.is_foreign { 0 } else { new };
        let kept = others.max(old - missing);
        let before = Origin::from_iter([Holder::new("old", old, starts.old)]);
        let after = Origin::from_iter([Holder::new("new", kept, starts.new)]);
        Some(match before.evidence_of_loss(&after)? {
            Evidence::MissingKeys => {
                format!("a new replication history lacks {missing} of {old} keys")
            }
            Evidence::EmptyStart => format!("a shard with {old} keys has started without its data"),
        })
    }

    /// Adds the evidence of a migration between `previous` and the index `number`.
    async fn trace_migration(
        &mut self,
        archive: &Archive,
        previous: &Index,
        number: u64,
        head: &Index,
    ) -> Result<()> {
        let (Some(old), new) = (&mut self.old, &mut self.new) else {
            return Ok(());
        };
        let last = old.point.clone();
        // A node that becomes a replica with its last slots gives no further mark. If it has served
        // until the handover, the writes between the two marks account for every key.
        let is_seamless = new.point.mark.time.0 - last.mark.time.0 < PRECISION_MS;
        let receiver = previous.track(new.point.track).filter(|_| is_seamless);
        self.import = receiver.map(|it| Place::in_stream(it.start, previous.number));
        for number in number..=head.number.min(number + REPORT_DELAY_MAX) {
            let index = archive.index(number).await?;
            if let Some(state) = receiver.and(index.track(last.track)) {
                old.point = moved(&last, state.end.offset.0, number);
            }
            for Point { track, mark, .. } in index.points.iter().map(Rc::as_ref) {
                // The former owner has continued its history without the slots.
                if mark.time > last.mark.time
                    && (*track == last.track || mark.replid == last.mark.replid)
                {
                    new.slots = new.slots.intersection(&mark.slots);
                    old.slots.clone_from(&new.slots);
                }
            }
        }
        Ok(())
    }
}

/// Returns the points of `index` that can stand for the point of `part`, in the order of time.
fn points_of<'a>(
    index: &'a Index,
    part: &'a Part,
) -> impl DoubleEndedIterator<Item = &'a Rc<Point>> {
    index
        .points
        .iter()
        .filter(|it| it.track == part.point.track && part.importer.is_none())
}

/// Returns `point` at another offset of its track, which the index `index` has committed.
fn moved(point: &Point, offset: u64, index: u64) -> Rc<Point> {
    let mark = Mark {
        offset,
        ..point.mark.clone()
    };
    Rc::new(Point {
        mark,
        index,
        ..*point
    })
}

fn unless_broken<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.is_break() => Ok(None),
        result => result.map(Some),
    }
}
