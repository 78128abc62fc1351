//! The next index, and the list of restorable periods and flushes in it.

use std::collections::BTreeSet;
use std::rc::Rc;

use shoal_slots::UnixMillis;

use crate::event::{Flush, Listing};
use crate::format::{Cut, Index, PRECISION_MS, Point};
use crate::mark::{Mark, TrackId};

/// The number of periods and flushes after which the next index starts a new list.
const LISTING_LEN: usize = 128;
/// The number of marks at which reading waits for the next index.
const POINTS_MAX: usize = 2048;

pub(super) struct Draft {
    pub(super) index: Index,
    /// The committed marks that can stand for a time that is not settled.
    recent: Vec<Rc<Point>>,
    /// The incomplete successor of the newest cut, after a change of the unsharded databases.
    converted: Cut,
    /// The time up to which no further second is listed.
    withdrawn_until: UnixMillis,
}

impl Draft {
    pub(super) fn after(head: &Index) -> Self {
        let mut draft = Self {
            index: head.clone(),
            recent: head.points.clone(),
            converted: Cut::default(),
            withdrawn_until: UnixMillis(0),
        };
        draft.begin();
        draft
    }

    fn begin(&mut self) {
        let index = &mut self.index;
        if index.listing.periods.len() + index.listing.flushes.len() >= LISTING_LEN {
            (index.listing, index.earlier_listing) = (Listing::default(), Some(index.number));
        }
        index.number += 1;
        index.points.clear();
        for track in &mut index.tracks {
            (track.start, track.writes.count) = (track.end.offset.0, 0);
        }
    }

    pub(super) const fn is_full(&self) -> bool {
        self.index.points.len() >= POINTS_MAX
    }

    /// Returns the time of a node's previous mark, if `mark` starts another history of its slots.
    pub(super) fn replaced_history(&self, track: TrackId, mark: &Mark) -> Option<UnixMillis> {
        let points = self.index.latest.points().chain(&self.index.points);
        let own = points.filter(|it| it.mark.node == mark.node);
        let last = own.max_by_key(|it| it.mark.time)?;
        let is_replaced = last.track != track && last.mark.replid != mark.replid;
        (is_replaced && last.mark.slots.intersects(&mark.slots)).then_some(last.mark.time)
    }

    /// Lists a flush. The flush of a cluster reaches each shard separately, and is listed once.
    pub(super) fn add_flush(&mut self, flush: Flush) {
        let flushes = &mut self.index.listing.flushes;
        let is_same =
            |it: &&mut Flush| it.db == flush.db && (it.time.0 - flush.time.0).abs() < PRECISION_MS;
        match flushes.iter_mut().rfind(is_same) {
            Some(same) => *same = flush.min(*same),
            None => flushes.push(flush),
        }
    }

    /// Turns the time from the whole second `since` up to `now` into a gap.
    pub(super) fn withdraw(&mut self, since: UnixMillis, now: UnixMillis) {
        self.index
            .listing
            .periods
            .push(since..=UnixMillis(since.0 - 1000));
        self.withdrawn_until = UnixMillis(now.0 + PRECISION_MS);
    }

    /// Returns the finished index, and begins the next. `needs` is the index number of the oldest
    /// unfinished snapshot.
    pub(super) fn finish(
        &mut self,
        time: UnixMillis,
        settled: UnixMillis,
        needs: u64,
    ) -> Rc<Index> {
        let index = &mut self.index;
        index
            .latest
            .advance_or_replace(&mut self.converted, &mut index.points);
        let points = index
            .points
            .iter()
            .chain(index.latest.points())
            .chain(self.converted.points())
            .map(|it| it.snapshot);
        let snapshots = points.chain(index.tracks.iter().map(|it| it.snapshot));
        index.needs = snapshots.fold(needs, |needs, it| needs.min(it.keys.index));
        index.time = time;
        self.recent.extend_from_slice(&index.points);
        self.settle(settled);
        let finished = Rc::new(self.index.clone());
        self.begin();
        finished
    }

    /// Lists the restorable seconds up to `settled`.
    fn settle(&mut self, settled: UnixMillis) {
        let (index, mut seconds) = (&mut self.index, BTreeSet::new());
        seconds.extend(
            self.recent
                .iter()
                .map(|it| UnixMillis((it.mark.time.0 + 999) / 1000 * 1000)),
        );
        for second in seconds {
            if index.settled.max(self.withdrawn_until) < second
                && second <= settled
                && Cut::at(second, &self.recent).is_restorable()
            {
                let periods = &mut index.listing.periods;
                let continued = periods.pop_if(|it| it.end().0 + 1000 == second.0);
                periods.push(continued.map_or(second, |it| *it.start())..=second);
            }
        }
        index.settled = index.settled.max(settled);
        self.recent
            .retain(|it| it.mark.time.0 + PRECISION_MS > settled.0);
    }
}
