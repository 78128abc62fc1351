//! A linearizability checker for client histories of an append-only log.
//!
//! Checking a general history is NP-complete. If every append adds a unique entry and every read
//! returns the whole log, the reads determine the order of the appends, and the check only has to
//! compare that order with real time.

use core::fmt;
use core::time::Duration;
use std::collections::BTreeMap;

/// The history of one log, such as a list that clients change with `RPUSH` and read with `LRANGE`.
///
/// Record every operation that may have been executed, in any order, with times from one clock.
/// Omit operations that the server has refused, and reads without a reply. End with a read after all
/// faults are repaired, because only a later read can show that an append is lost.
///
/// ```
/// use core::time::Duration;
/// use shoal_simworld::{Anomaly, LogHistory};
///
/// let at = Duration::from_millis;
/// let mut history = LogHistory::default();
/// history.append(7, at(0), Some(at(1)));
/// history.read(vec![7], at(2), at(3));
/// assert_eq!(history.check(), Ok(()));
/// history.read(vec![], at(4), at(5));
/// assert!(matches!(history.check(), Err(Anomaly::Stale { entry: 7, .. })));
/// ```
#[derive(Clone, Debug, Default)]
pub struct LogHistory {
    appends: BTreeMap<u64, Interval>,
    /// The longest log that a read has returned.
    longest: Vec<u64>,
    /// The number of entries that each read returned.
    reads: Vec<(usize, Interval)>,
    /// The first conflict between two reads.
    fork: Option<Anomaly>,
}

#[derive(Clone, Copy, Debug)]
struct Interval {
    sent: Duration,
    /// `Duration::MAX` if there was no reply.
    answered: Duration,
}

/// The reason why a history is not linearizable.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Anomaly {
    /// Two reads returned different entries at one index, so one of the entries was lost.
    Fork {
        /// The index in the log.
        index: usize,
        /// The two entries.
        entries: [u64; 2],
    },
    /// A read returned an entry that was appended less often, or only after that read.
    Phantom {
        /// The entry.
        entry: u64,
    },
    /// An operation missed an entry, although an earlier operation had already appended or read it.
    /// The entry is lost, the read is stale, or the appends are in the wrong order.
    Stale {
        /// The missed entry.
        entry: u64,
        /// When the later operation was sent.
        at: Duration,
    },
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fork { index, entries } => {
                write!(
                    f,
                    "reads returned both of the entries {entries:?} at index {index}"
                )
            }
            Self::Phantom { entry } => write!(f, "entry {entry} was read without being appended"),
            Self::Stale { entry, at } => {
                write!(
                    f,
                    "the operation sent at {at:?} missed the earlier entry {entry}"
                )
            }
        }
    }
}

impl std::error::Error for Anomaly {}

impl LogHistory {
    /// Records the append of `entry`, which must be unique. `answered` is `None` if there was no
    /// reply, in which case the append may take effect at any later time or never.
    pub fn append(&mut self, entry: u64, sent: Duration, answered: Option<Duration>) {
        let answered = answered.unwrap_or(Duration::MAX);
        self.appends.insert(entry, Interval { sent, answered });
    }

    /// Records a read that returned `log`.
    pub fn read(&mut self, log: Vec<u64>, sent: Duration, answered: Duration) {
        self.reads.push((log.len(), Interval { sent, answered }));
        let mut pairs = self.longest.iter().zip(&log).enumerate();
        if let Some((index, (one, other))) = pairs.find(|(_, (one, other))| one != other) {
            let entries = [*one, *other];
            self.fork.get_or_insert(Anomaly::Fork { index, entries });
        } else if log.len() > self.longest.len() {
            self.longest = log;
        }
    }

    /// Checks that the history is linearizable, in O(n log n) time for n operations.
    ///
    /// # Errors
    /// Returns one of the history's anomalies.
    pub fn check(&self) -> Result<(), Anomaly> {
        self.fork.map_or(Ok(()), Err)?;
        let mut unread = self.appends.clone();
        let appends = self.longest.iter().map(|&entry| {
            let interval = unread.remove(&entry).ok_or(Anomaly::Phantom { entry })?;
            Ok((entry, interval))
        });
        let appends: Vec<(u64, Interval)> = appends.collect::<Result<_, _>>()?;

        // Walk the only possible order backward. The appends that no read saw come last, and each
        // other append precedes the reads that saw it. No operation may be sent after one that
        // follows it in this order has been answered.
        let mut reads = self.reads.clone();
        reads.sort_by_key(|(len, _)| *len);
        let mut first_reply = unread.iter().map(|(it, at)| (at.answered, *it)).min();
        for len in (0..=appends.len()).rev() {
            let check = |first_reply: Option<(Duration, u64)>, at: Duration| match first_reply {
                Some((answered, entry)) if answered < at => Err(Anomaly::Stale { entry, at }),
                _ => Ok(()),
            };
            // Reads of the same log may take effect in any order among themselves.
            let mut first_read = Duration::MAX;
            while let Some((_, read)) = reads.pop_if(|(seen, _)| *seen == len) {
                check(first_reply, read.sent)?;
                first_read = first_read.min(read.answered);
            }
            let Some(&(entry, append)) = len.checked_sub(1).map(|last| &appends[last]) else {
                break;
            };
            if first_read < append.sent {
                return Err(Anomaly::Phantom { entry });
            }
            check(first_reply, append.sent)?;
            let reply = (append.answered.min(first_read), entry);
            first_reply = Some(first_reply.map_or(reply, |first| first.min(reply)));
        }
        Ok(())
    }
}
