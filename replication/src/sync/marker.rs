//! Decides when a primary appends `REPLCONF COMMIT` to its replication stream.
//!
//! A marker has two purposes. Its acknowledgment proves that the primary still led after it had
//! produced a reply, and its argument tells the replicas which writes they may reveal.

use core::time::Duration;

use shoal_slots::{Instant, ReplOffset};

/// The wait before a marker whose only purpose is to announce a commit. A busy primary appends a
/// marker for its clients sooner, and so saves a round trip per write. A much shorter wait would
/// make a driver poll instead of sleeping.
const ANNOUNCEMENT_DELAY: Duration = Duration::from_millis(3);

#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Markers {
    /// The offset that the stream must reach.
    required: ReplOffset,
    /// The end of the last marker.
    marker_end: ReplOffset,
    /// The end of the last bytes that replicas may be waiting to see committed.
    write_end: ReplOffset,
    /// The commit offset in the last marker.
    announced: ReplOffset,
    announce_at: Option<Instant>,
}

impl Markers {
    /// Returns an offset beyond `end`, and makes the stream reach it (S2).
    pub(super) fn barrier(&mut self, end: ReplOffset) -> ReplOffset {
        self.required = end.advance(1);
        self.required
    }

    /// Repeats the announcement for a replica that has resynchronized up to `end` at most.
    pub(super) fn announce_again(&mut self, end: ReplOffset) {
        (self.write_end, self.announced) = (end, ReplOffset(0));
    }

    pub(super) fn advance(&mut self, now: Instant, end: ReplOffset, committed: ReplOffset) {
        self.note_end(end);
        if self.announced < self.write_end && self.announced < committed {
            self.announce_at.get_or_insert(now + ANNOUNCEMENT_DELAY);
        }
    }

    pub(super) fn is_required(&self, end: ReplOffset) -> bool {
        self.required > end
    }

    pub(super) const fn announce_at(&self) -> Option<Instant> {
        self.announce_at
    }

    pub(super) fn appended(&mut self, start: ReplOffset, end: ReplOffset, committed: ReplOffset) {
        self.note_end(start);
        (self.marker_end, self.announced, self.announce_at) = (end, committed, None);
    }

    fn note_end(&mut self, end: ReplOffset) {
        if end != self.marker_end {
            self.write_end = end;
        }
    }

    pub(super) fn check_invariants(&self, committed: ReplOffset) {
        assert!(self.announced <= committed);
        assert!(self.announce_at.is_none() || self.announced < committed);
    }
}
