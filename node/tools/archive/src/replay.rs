//! Reads the segments that lead to a point of a track.

use core::ops::Range;
use std::collections::VecDeque;

use bytes::Bytes;
use shoal_slots::SlotSet;

use crate::archive::{Archive, Indexes, READ_AHEAD};
use crate::error::{Error, Result};
use crate::format::{Index, Point, Records, Series, index_name, open, struct_codec};
use crate::io::{Io, Job};

/// A place in a track, between two transactions or two segments of a snapshot.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Place {
    pub(crate) offset: u64,
    /// The number of segments of the snapshot at `offset` that precede the place, or `u32::MAX`.
    pub(crate) part: u32,
    /// The number of an index at or shortly after the one with the next write.
    pub(crate) index: u64,
}

struct_codec!(Place: offset, part, index);

impl Place {
    pub(crate) const fn in_stream(offset: u64, index: u64) -> Self {
        let part = u32::MAX;
        Self {
            offset,
            part,
            index,
        }
    }

    pub(crate) const fn in_snapshot(point: &Point, part: u32) -> Self {
        let (offset, index) = (point.snapshot.offset, point.snapshot.keys.index);
        Self {
            offset,
            part,
            index,
        }
    }

    pub(crate) const fn is_in_snapshot(self) -> bool {
        self.part != u32::MAX
    }

    /// Returns whether a replay from this place needs the record that `after` follows.
    pub(crate) const fn lacks(self, after: Self) -> bool {
        match after.is_in_snapshot() {
            true => self.part < after.part,
            false => self.offset < after.offset,
        }
    }

    /// Returns a start for a replay that has all records that either place lacks.
    pub(crate) fn including(self, other: Self) -> Self {
        let earlier = if other.offset < self.offset {
            other
        } else {
            self
        };
        Self {
            part: self.part.min(other.part),
            ..earlier
        }
    }

    /// Returns a late place on the way to `point` at which `slots` have no keys. For slots that have
    /// just moved to the shard, it is shortly before their import.
    pub(crate) async fn where_empty(
        archive: &Archive,
        point: &Point,
        slots: &SlotSet,
    ) -> Result<Self> {
        let place_in = |index: &Index| {
            let state = index.track(point.track)?;
            let place = Self::in_stream(point.mark.offset.min(state.end.offset.0), index.number);
            (state.snapshot == point.snapshot && !state.used.intersects(slots)).then_some(place)
        };
        if let Some(place) = place_in(&*archive.index(point.index).await?) {
            return Ok(place);
        }
        let is_early = |index: &Index| {
            let state = index.track(point.track);
            state.is_none_or(|it| it.snapshot != point.snapshot) || place_in(index).is_some()
        };
        let last = archive
            .search(point.snapshot.keys.index..point.index, &is_early)
            .await?;
        Ok(last
            .and_then(|it| place_in(&it))
            .unwrap_or(Self::in_snapshot(point, 0)))
    }
}

/// The verified segments from a place to a point. Those at both ends can have further records.
pub(crate) struct Replay<'a> {
    archive: &'a Archive,
    point: &'a Point,
    /// The offset up to which the segments are known.
    known: u64,
    indexes: Indexes<'a>,
    series: Series,
    unrequested_parts: Range<u32>,
    segments: VecDeque<(Series, u32, Job<Result<Bytes>>)>,
}

pub(crate) struct Segment {
    name: String,
    content: Vec<u8>,
    index: u64,
    /// The place after the segment, if it is part of a snapshot.
    snapshot_place: Option<Place>,
}

impl<'a> Replay<'a> {
    pub(crate) async fn new(archive: &'a Archive, point: &'a Point, from: Place) -> Result<Self> {
        let mut first = from.index.min(point.index);
        if from.offset >= point.snapshot.offset {
            first = first.max(point.snapshot.keys.index);
        }
        // A mark can be committed later than the writes that follow it.
        while from.offset < point.mark.offset && first > 0 {
            match archive.index(first).await?.track(point.track) {
                Some(state) if state.start > from.offset => first -= 1,
                _ => break,
            }
        }
        Ok(Self {
            archive,
            point,
            known: from.offset,
            indexes: archive.indexes(first..point.index + 1),
            series: point.snapshot.keys,
            unrequested_parts: from.part..point.snapshot.keys.count,
            segments: VecDeque::new(),
        })
    }

    pub(crate) async fn next(&mut self) -> Result<Option<Segment>> {
        while self.segments.len() < READ_AHEAD {
            if let Some(part) = self.unrequested_parts.next() {
                let read = self.archive.store.clone().get(self.series.name(part));
                self.segments
                    .push_back((self.series, part, Job::start(read)));
            } else if self.known < self.point.mark.offset {
                self.read_index().await?;
            } else {
                break;
            }
        }
        let Some((series, part, read)) = self.segments.pop_front() else {
            return Ok(None);
        };
        let (name, is_snapshot) = (series.name(part), series == self.point.snapshot.keys);
        Ok(Some(Segment {
            content: open(&name, &read.join().await?)?,
            name,
            index: series.index,
            snapshot_place: is_snapshot.then(|| Place::in_snapshot(self.point, part + 1)),
        }))
    }

    async fn read_index(&mut self) -> Result<()> {
        let damaged = |number| Error::Damaged(index_name(number));
        let read = self.indexes.next().await;
        let index = read.ok_or_else(|| damaged(self.point.index))?.1?;
        match index.track(self.point.track) {
            Some(state) if state.start > self.known => return Err(damaged(index.number)),
            Some(state) if state.end.offset.0 > self.known => {
                (self.series, self.unrequested_parts) = (state.writes, 0..state.writes.count);
                self.known = state.end.offset.0;
            }
            _ => {}
        }
        Ok(())
    }

    /// Reports the approximate progress, in bytes from the start of the snapshot.
    pub(crate) fn report(&self, io: &Io, stage: &'static str) {
        let (snapshot, end) = (&self.point.snapshot, self.point.mark.offset);
        let up_to = |offset: u64| {
            snapshot
                .len
                .saturating_add(offset.saturating_sub(snapshot.offset))
        };
        let done = match self.segments.front() {
            Some((series, part, _)) if *series == snapshot.keys => {
                snapshot.len / u64::from(series.count) * u64::from(*part)
            }
            _ => up_to(self.known.min(end)),
        };
        io.progress(stage, done, up_to(end));
    }
}

impl Segment {
    pub(crate) fn records(&self) -> Records<'_> {
        Records::new(&self.name, &self.content)
    }

    /// Returns the first place after the segment's record with this offset.
    pub(crate) fn place_after(&self, offset: u64) -> Place {
        self.snapshot_place
            .unwrap_or(Place::in_stream(offset, self.index))
    }
}
