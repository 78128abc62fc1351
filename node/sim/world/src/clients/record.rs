//! The write history of one key group (the keys that one write changes together), and the values
//! that those keys may hold as a result.
//!
//! Each write stores a greater number than the previous one, so a lost write shows as a number that
//! is too small. The history includes `FLUSHALL`, because flushed values must not reappear.

use shoal_slots::Instant;

#[derive(Clone, Copy, Debug)]
struct Acknowledged {
    number: u64,
    sent: Instant,
    at: Instant,
}

/// A `FLUSHALL` that was sent and not refused.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Flush {
    pub(crate) sent: Instant,
    pub(crate) answered: Option<Instant>,
}

/// The values that a group of keys may hold without violating durability. Each value is the
/// sequence number of the write that stored it.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[doc(hidden)]
pub struct Allowed {
    /// The lowest write sequence number that the keys may hold. A lower one means that a write was
    /// lost. If this is zero, the keys may also be absent.
    pub(crate) least: u64,
    /// The sequence number of the last write that `FLUSHALL` deleted. That write and all earlier
    /// ones must not reappear.
    pub(crate) flushed: u64,
    /// The sequence number of the last write that was sent.
    pub(crate) most: u64,
}

impl Allowed {
    pub const fn contains(self, found: u64) -> bool {
        match found {
            0 => self.least == 0,
            _ => found >= self.least && found > self.flushed && found <= self.most,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Record {
    sent: u64,
    /// The sequence number that the keys held after the node's last restart. That write was loaded
    /// from disk, so it must survive later crashes too.
    base: u64,
    acknowledged: Vec<Acknowledged>,
}

impl Record {
    pub(crate) const fn next(&mut self) -> u64 {
        self.sent += 1;
        self.sent
    }

    pub(crate) fn acknowledge(&mut self, number: u64, sent: Instant, at: Instant) {
        self.acknowledged.push(Acknowledged { number, sent, at });
    }

    /// Resets the write history after a node has restarted. `found` is the sequence number that the
    /// keys held after the node loaded its data. Later checks treat a lower number as a lost write.
    pub(crate) fn reset_to(&mut self, found: u64) {
        self.base = found;
        self.acknowledged.clear();
    }

    /// Permits all writes acknowledged so far to be lost, entirely or in part.
    pub(crate) fn allow_loss(&mut self) {
        self.reset_to(0);
    }

    /// Returns whether the history contains a write that is required to survive.
    pub(crate) const fn is_certain(&self) -> bool {
        !self.acknowledged.is_empty() || self.base > 0
    }

    /// Returns the values that the keys may hold without violating durability.
    ///
    /// Every write acknowledged by the time `until` must survive, unless one of the `FLUSHALL`
    /// commands in `flushes` may have deleted it.
    pub(crate) fn allowed(&self, until: Instant, flushes: &[Flush]) -> Allowed {
        let survives = |sent: Instant| {
            flushes
                .iter()
                .all(|flush| flush.answered.is_some_and(|answered| answered <= sent))
        };
        let base = if flushes.is_empty() { self.base } else { 0 };
        let certain = self.acknowledged.iter().filter(|write| write.at <= until);
        let kept = certain
            .filter(|write| survives(write.sent))
            .map(|write| write.number);
        let gone = flushes
            .iter()
            .filter(|flush| flush.answered.is_some_and(|answered| answered <= until))
            .map(|flush| self.last_before(flush.sent));
        Allowed {
            least: kept.chain([base]).max().unwrap_or(0),
            flushed: gone.max().unwrap_or(0),
            most: self.sent,
        }
    }

    /// Returns the most permissive set of allowed values: the keys may be absent, or hold the value
    /// of any write that was sent.
    pub(crate) fn anything(&self) -> Allowed {
        Allowed {
            most: self.sent,
            ..Allowed::default()
        }
    }

    /// Returns the sequence number of the latest write known to have completed by `time`.
    fn last_before(&self, time: Instant) -> u64 {
        let earlier = self.acknowledged.iter().filter(|write| write.at <= time);
        earlier
            .map(|write| write.number)
            .max()
            .unwrap_or(0)
            .max(self.base)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Instant {
        Instant::from_micros(seconds * 1_000_000)
    }

    fn three_writes() -> Record {
        let mut record = Record::default();
        for second in [1, 2, 3] {
            let number = record.next();
            record.acknowledge(number, at(second), at(second));
        }
        record
    }

    /// Only writes acknowledged by the given time are required to survive.
    #[test]
    fn durability_checker_accepts_only_states_that_include_every_acknowledged_write() {
        let record = three_writes();
        let allowed = record.allowed(at(2), &[]);
        assert_eq!(
            [0, 1, 2, 3, 4].map(|found| allowed.contains(found)),
            [false, false, true, true, false]
        );
    }

    #[test]
    fn checker_rejects_values_written_before_an_acknowledged_flush() {
        let mut record = three_writes();
        let flush = |answered| Flush {
            sent: at(2),
            answered,
        };
        // An unanswered flush may have run before or after the third write.
        let open = record.allowed(at(9), &[flush(None)]);
        assert!(open.contains(0) && open.contains(1) && open.contains(3));
        let flushed = record.allowed(at(9), &[flush(Some(at(3)))]);
        assert!(!flushed.contains(0) && !flushed.contains(2) && flushed.contains(3));
        let number = record.next();
        record.acknowledge(number, at(4), at(5));
        let later = record.allowed(at(9), &[flush(Some(at(3)))]);
        assert!(!later.contains(3) && later.contains(4));
    }

    #[test]
    fn checker_requires_a_write_that_survived_one_restart_to_survive_later_crashes() {
        let mut record = three_writes();
        record.reset_to(2);
        let allowed = record.allowed(at(0), &[]);
        assert!(!allowed.contains(1) && allowed.contains(2) && allowed.contains(3));
    }
}
