//! What a writer was told about one of its keys, and what may therefore be found there later.
//!
//! A writer counts: every write of a key carries a greater number than the one before. So a history is a number, and
//! "nothing was lost" means that no smaller one is found. `FLUSHALL` is part of the history: what it removed must not
//! come back.

use shoal_slots::Instant;

/// An acknowledged write.
#[derive(Clone, Copy, Debug)]
struct Acknowledged {
    number: u64,
    sent: Instant,
    at: Instant,
}

/// A `FLUSHALL`, which may not have been answered (yet).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Flush {
    pub(crate) sent: Instant,
    pub(crate) answered: Option<Instant>,
}

/// What may be found.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Allowed {
    /// At least this number; zero allows that there is nothing.
    pub(crate) least: u64,
    /// Nothing up to this number: it was flushed.
    pub(crate) flushed: u64,
    /// At most this number: more was never sent.
    pub(crate) most: u64,
}

impl Allowed {
    pub(crate) const fn contains(self, found: u64) -> bool {
        match found {
            0 => self.least == 0,
            _ => found >= self.least && found > self.flushed && found <= self.most,
        }
    }
}

/// See the module.
#[derive(Clone, Debug, Default)]
pub(crate) struct Record {
    sent: u64,
    /// What was found when the node last started: that is on its disk.
    base: u64,
    acknowledged: Vec<Acknowledged>,
}

impl Record {
    /// The number of the next write.
    pub(crate) const fn next(&mut self) -> u64 {
        self.sent += 1;
        self.sent
    }

    pub(crate) fn acknowledge(&mut self, number: u64, sent: Instant, at: Instant) {
        self.acknowledged.push(Acknowledged { number, sent, at });
    }

    /// The node started anew, and this is what it has.
    pub(crate) fn begin_anew(&mut self, found: u64) {
        self.base = found;
        self.acknowledged.clear();
    }

    /// What was acknowledged up to now may be gone, or half of it.
    pub(crate) fn excuse(&mut self) {
        self.begin_anew(0);
    }

    /// Whether anything is certain.
    pub(crate) const fn is_certain(&self) -> bool {
        !self.acknowledged.is_empty() || self.base > 0
    }

    /// What may be found if everything that was acknowledged up to a time is there.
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

    /// What may be found if nothing need be there.
    pub(crate) fn anything(&self) -> Allowed {
        Allowed {
            most: self.sent,
            ..Allowed::default()
        }
    }

    /// The last number that was certainly written by then.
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

    #[test]
    fn what_was_acknowledged_in_time_must_be_there() {
        let record = three_writes();
        let allowed = record.allowed(at(2), &[]);
        assert_eq!(
            [0, 1, 2, 3, 4].map(|found| allowed.contains(found)),
            [false, false, true, true, false]
        );
    }

    #[test]
    fn what_was_flushed_must_not_come_back() {
        let mut record = three_writes();
        let flush = |answered| Flush {
            sent: at(2),
            answered,
        };
        // It is not known whether it came before the third write.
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
    fn a_start_is_a_new_beginning() {
        let mut record = three_writes();
        record.begin_anew(2);
        let allowed = record.allowed(at(0), &[]);
        assert!(!allowed.contains(1) && allowed.contains(2) && allowed.contains(3));
    }
}
