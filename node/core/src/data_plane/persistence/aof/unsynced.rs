//! Tracks the age of unsynced AOF data, and maps AOF positions to replication offsets.

use core::time::Duration;
use std::collections::VecDeque;

use shoal_slots::{Instant, ReplOffset};

/// The resolution with which the age of unsynced AOF data is tracked. All data appended within one
/// such interval shares a timestamp.
const STEP: Duration = Duration::from_millis(50);

/// The AOF bytes that were appended within one [`STEP`] interval, and so share a timestamp.
#[derive(Clone, Copy, Debug)]
struct Batch {
    /// When the first byte was appended.
    since: Instant,
    /// The AOF position after the last byte.
    end: u64,
}

/// The ages of unsynced changes, oldest first.
#[derive(Debug, Default)]
pub(super) struct UnsyncedAges(VecDeque<Batch>);

impl UnsyncedAges {
    /// Records that the AOF has grown to position `end` at time `now`. Also stops tracking the age
    /// of the data up to position `synced`, because that data is now durable.
    pub(super) fn note(&mut self, now: Instant, end: u64, synced: u64) {
        while self.0.pop_front_if(|batch| batch.end <= synced).is_some() {}
        match self.0.back_mut() {
            Some(last) if last.end >= end => {}
            Some(last) if now < last.since + STEP => last.end = end,
            _ if end > synced => self.0.push_back(Batch { since: now, end }),
            _ => {}
        }
    }

    /// Returns the age of the oldest unsynced change, or zero if there is none.
    pub(super) fn oldest(&self, now: Instant) -> Duration {
        let oldest = self.0.front();
        oldest.map_or(Duration::ZERO, |batch| now.since(batch.since))
    }

    /// Stops tracking the age of the unsynced AOF data. Called while the node does not check for
    /// late fsyncs, for example because `appendfsync` is not `everysec`.
    pub(super) fn forget(&mut self) {
        self.0.clear();
    }
}

/// An AOF position and the corresponding replication offset.
#[derive(Clone, Copy, Debug)]
struct Mark {
    position: u64,
    offset: ReplOffset,
}

/// Tracks the replication offset up to which the AOF is durable, which a replica reports with
/// `REPLCONF ACK … FACK …`.
///
/// AOF positions and replication offsets count different bytes. A [`Mark`] pairs the two, and is
/// recorded whenever the whole AOF buffer has been handed to the disk. When an fsync reaches a
/// mark's position, the mark's offset is durable.
#[derive(Debug, Default)]
pub(super) struct SyncedOffsetTracker {
    synced: ReplOffset,
    /// AOF positions that are not durable yet, each with its replication offset. There are at most
    /// two: the last position that the running fsync covers, and the last position recorded.
    marks: VecDeque<Mark>,
}

impl SyncedOffsetTracker {
    /// Records that AOF `position` corresponds to replication `offset`. `in_flight` is the position
    /// that the running fsync will make durable.
    pub(super) fn note(&mut self, position: u64, offset: ReplOffset, in_flight: Option<u64>) {
        let mark = Mark { position, offset };
        if let Some(last) = self.marks.back_mut()
            && in_flight.is_none_or(|target| last.position > target)
        {
            *last = mark;
        } else {
            self.marks.push_back(mark);
        }
    }

    /// Returns the durable replication offset, given that the AOF is synced up to `synced`.
    pub(super) fn advance(&mut self, synced: u64) -> ReplOffset {
        while let Some(mark) = self.marks.pop_front_if(|mark| mark.position <= synced) {
            self.synced = mark.offset;
        }
        self.synced
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(millis: u64) -> Instant {
        Instant::from_micros(millis * 1000)
    }

    #[test]
    fn age_of_oldest_unsynced_change_shrinks_as_fsyncs_complete() {
        let mut ages = UnsyncedAges::default();
        ages.note(at(0), 10, 10);
        assert_eq!(ages.oldest(at(500)), Duration::ZERO);
        for millis in (100..1000).step_by(10) {
            ages.note(at(millis), millis, 10);
        }
        assert!(ages.0.len() < 20);
        assert_eq!(ages.oldest(at(1000)), Duration::from_millis(900));
        // An fsync up to position 500 completes.
        ages.note(at(1000), 990, 500);
        assert_eq!(ages.oldest(at(1000)), Duration::from_millis(500));
        ages.note(at(1100), 990, 990);
        assert_eq!(ages.oldest(at(2000)), Duration::ZERO);
    }

    #[test]
    fn fsync_covers_only_offsets_written_before_it_started() {
        let mut marks = SyncedOffsetTracker::default();
        marks.note(10, ReplOffset(100), None);
        marks.note(20, ReplOffset(200), None);
        // An fsync up to position 20 starts.
        marks.note(30, ReplOffset(300), Some(20));
        marks.note(40, ReplOffset(400), Some(20));
        assert_eq!(marks.marks.len(), 2);
        assert_eq!(marks.advance(19), ReplOffset(0));
        assert_eq!(marks.advance(20), ReplOffset(200));
        assert_eq!(marks.advance(40), ReplOffset(400));
    }

    #[test]
    fn ping_from_the_primary_advances_the_fsynced_offset_without_an_aof_write() {
        let mut marks = SyncedOffsetTracker::default();
        marks.note(10, ReplOffset(100), None);
        marks.advance(10);
        // A `PING` from the primary advances the offset but not the AOF.
        marks.note(10, ReplOffset(114), None);
        assert_eq!(marks.advance(10), ReplOffset(114));
    }
}
