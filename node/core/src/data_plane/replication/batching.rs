//! Decides when a replica reads its primary's stream in batches, instead of packet by packet.
//!
//! Waking a thread costs several times as much as applying a small write. A replica that receives
//! packets in quick succession therefore lets them collect in the socket for [`INTERVAL`].

use core::time::Duration;

use shoal_slots::{Instant, ReplOffset};

/// The time for which input may stay in the socket.
pub(crate) const INTERVAL: Duration = Duration::from_millis(2);
/// Batching begins after this many reads that are less than half an interval apart. Only reads that
/// complete a command count, so that a single large write is never delayed.
const QUICK_READS_MIN: u32 = 4;
/// The shortest time without batching after `REPLCONF GETACK`, for whose answer a client waits.
const SUSPENSION_MIN: Duration = Duration::from_secs(1);
/// If two such requests are at most this far apart, a third one is expected within twice their gap.
const REQUEST_GAP_MAX: Duration = Duration::from_secs(30);

/// The recent traffic on the link to the primary.
#[derive(Debug, Default)]
pub(crate) struct Batching {
    quick_reads: u32,
    /// The applied offset, and the time at which it was reached.
    progress: Option<(ReplOffset, Instant)>,
    last_ack_request: Option<Instant>,
    suspended_until: Option<Instant>,
}

impl Batching {
    pub(crate) const fn is_on(&self) -> bool {
        self.quick_reads >= QUICK_READS_MIN
    }

    pub(crate) const fn end(&mut self) {
        self.quick_reads = 0;
    }

    /// Records a read, after which the stream is applied up to `offset`. The read may be empty.
    pub(crate) fn handle_read(&mut self, now: Instant, offset: ReplOffset) {
        let (previous, reached_at) = *self.progress.get_or_insert((offset, now));
        let gap = now.since(reached_at);
        if offset != previous {
            self.progress = Some((offset, now));
            if !self.is_on() {
                self.quick_reads = if gap < INTERVAL / 2 {
                    self.quick_reads + 1
                } else {
                    0
                };
            }
        } else if gap >= INTERVAL {
            self.end();
        }
        if self.suspended_until.is_some_and(|until| now < until) {
            self.end();
        }
    }

    /// Records the time of the latest `REPLCONF GETACK`. Repeated calls have no effect.
    pub(crate) fn note_ack_request(&mut self, at: Instant) {
        let gap = self.last_ack_request.replace(at).map(|last| at.since(last));
        let gap = gap
            .filter(|gap| *gap <= REQUEST_GAP_MAX)
            .unwrap_or_default();
        let until = at + SUSPENSION_MIN.max(gap * 2);
        self.suspended_until = self.suspended_until.max(Some(until));
    }
}
