//! What is known of changes that are not on the disk yet: how long they have been waiting for it, and which place of the
//! stream each place of the log belongs to.

use core::time::Duration;
use std::collections::VecDeque;

use shoal_slots::{Instant, ReplOffset};

/// Changes that came within this time count as equally old.
const STEP: Duration = Duration::from_millis(50);

/// What was appended about the same time.
#[derive(Clone, Copy, Debug)]
struct Batch {
    /// When the first of it came.
    since: Instant,
    /// The position of its end.
    end: u64,
}

/// How old changes are, oldest first.
#[derive(Debug, Default)]
pub(super) struct Ages(VecDeque<Batch>);

impl Ages {
    /// The log now ends at `end` and is synced up to `synced`.
    pub(super) fn note(&mut self, now: Instant, end: u64, synced: u64) {
        while self.0.pop_front_if(|batch| batch.end <= synced).is_some() {}
        match self.0.back_mut() {
            Some(last) if last.end >= end => {}
            Some(last) if now < last.since + STEP => last.end = end,
            _ if end > synced => self.0.push_back(Batch { since: now, end }),
            _ => {}
        }
    }

    /// How old the oldest change is.
    pub(super) fn oldest(&self, now: Instant) -> Duration {
        let oldest = self.0.front();
        oldest.map_or(Duration::ZERO, |batch| now.since(batch.since))
    }

    /// No promise is made of what there is.
    pub(super) fn forget(&mut self) {
        self.0.clear();
    }
}

/// A place of the log and the place of the stream that belongs to it.
#[derive(Clone, Copy, Debug)]
struct Mark {
    position: u64,
    offset: ReplOffset,
}

/// How far the stream is on the disk. Our primary is told (`REPLCONF ACK … FACK …`).
///
/// The log and the stream are counted differently. Whenever the disk has been given everything that was appended, the two
/// places belong together; when a sync gets to that place of the log, that place of the stream is safe.
#[derive(Debug, Default)]
pub(super) struct StreamMarks {
    synced: ReplOffset,
    /// Not synced yet. One that the sync under way will get to, and the last one.
    marks: VecDeque<Mark>,
}

impl StreamMarks {
    /// These places belong together. `under_way` is where the sync that is running will have got to.
    pub(super) fn note(&mut self, position: u64, offset: ReplOffset, under_way: Option<u64>) {
        let mark = Mark { position, offset };
        if let Some(last) = self.marks.back_mut()
            && under_way.is_none_or(|target| last.position > target)
        {
            *last = mark;
        } else {
            self.marks.push_back(mark);
        }
    }

    /// The log is synced up to this position: how far the stream is.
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
    fn what_is_synced_has_no_age() {
        let mut ages = Ages::default();
        ages.note(at(0), 10, 10);
        assert_eq!(ages.oldest(at(500)), Duration::ZERO);
        for millis in (100..1000).step_by(10) {
            ages.note(at(millis), millis, 10);
        }
        assert!(ages.0.len() < 20);
        assert_eq!(ages.oldest(at(1000)), Duration::from_millis(900));
        // A sync that began at 500 has ended.
        ages.note(at(1000), 990, 500);
        assert_eq!(ages.oldest(at(1000)), Duration::from_millis(500));
        ages.note(at(1100), 990, 990);
        assert_eq!(ages.oldest(at(2000)), Duration::ZERO);
    }

    #[test]
    fn a_sync_makes_safe_what_was_given_before_it_began() {
        let mut marks = StreamMarks::default();
        marks.note(10, ReplOffset(100), None);
        marks.note(20, ReplOffset(200), None);
        // A sync of the first twenty begins.
        marks.note(30, ReplOffset(300), Some(20));
        marks.note(40, ReplOffset(400), Some(20));
        assert_eq!(marks.marks.len(), 2);
        assert_eq!(marks.advance(19), ReplOffset(0));
        assert_eq!(marks.advance(20), ReplOffset(200));
        assert_eq!(marks.advance(40), ReplOffset(400));
    }

    #[test]
    fn what_is_not_logged_is_safe_with_what_is_before_it() {
        let mut marks = StreamMarks::default();
        marks.note(10, ReplOffset(100), None);
        marks.advance(10);
        // A PING of the primary enters the stream only.
        marks.note(10, ReplOffset(114), None);
        assert_eq!(marks.advance(10), ReplOffset(114));
    }
}
