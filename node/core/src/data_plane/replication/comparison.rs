//! The progress and the last result of this primary's comparisons of its shard's copies.
//!
//! [`Comparison`] schedules the checks and counts the votes, the keyspace hashes the ranges, and
//! `workflows/comparison.rs` acts on the results.

use core::time::Duration;

use bytes::Bytes;
use shoal_keyspace::{Keyspace, RangeCursor};
use shoal_replication::{
    Comparison, ComparisonContext, ComparisonStep, Primary, RangeDigest, WantedRange,
};
use shoal_slots::Instant;

use crate::data_plane::base::{Lines, lines};

/// The number of recent full resyncs that a primary remembers.
const COPIERS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct CopyComparison {
    pub(crate) protocol: Comparison,
    cursor: RangeCursor,
    /// The range of the latest check.
    range: Bytes,
    /// The difference that no later cycle has shown to be gone.
    pub(crate) difference: Option<Difference>,
    /// The number of full resyncs that this primary had served when its data became disputed.
    pub(crate) full_resyncs_at_dispute: Option<u64>,
    /// The addresses of the replicas that have copied this primary's keys since the copies were last
    /// equal, the latest last.
    copiers: Vec<String>,
    /// Whether this node's data was already disputed when it became the primary.
    inherits_dispute: bool,
    /// Whether this process has been replaced as the primary because its data differed.
    pub(crate) has_given_way: bool,
    /// The end of the last cycle with equal copies, and their number.
    last_equal: Option<(Instant, usize)>,
    /// The number of such cycles since the node started.
    equal_cycles: u64,
    /// The most replicas that a standalone primary has had recently, and the last time that it had
    /// them. No membership lists those that are disconnected.
    recent_replicas: Option<(usize, Instant)>,
}

/// The kind of a difference between the copies.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Difference {
    Replica,
    Primary,
    Tie,
}

impl CopyComparison {
    pub(crate) fn advance(
        &mut self,
        now: Instant,
        context: ComparisonContext<'_>,
        keyspace: &Keyspace,
    ) -> Option<ComparisonStep> {
        let step = self.protocol.advance(now, context, |wanted| {
            if wanted == WantedRange::First {
                self.cursor = RangeCursor::default();
            }
            let digest = if wanted == WantedRange::Same {
                keyspace.digest_range(&self.range).unwrap_or_default()
            } else {
                let (range, digest) = keyspace.next_range(&mut self.cursor);
                self.range = range.into();
                digest
            };
            RangeDigest::new(digest, self.cursor.is_finished())
        });
        if !self.protocol.is_running() {
            self.free_cycle();
        }
        step
    }

    pub(crate) fn range(&self) -> Bytes {
        self.range.clone()
    }

    /// Returns `false` if a node may have copied disputed data, and so would only repeat its vote.
    pub(crate) fn are_votes_independent(&self, primary: &Primary) -> bool {
        let disputed_at = self.full_resyncs_at_dispute;
        !self.inherits_dispute && disputed_at.is_none_or(|count| count == primary.stats().full)
    }

    /// Records that the replica at `address` is about to copy this primary's keys.
    pub(crate) fn note_full_resync(&mut self, address: String) {
        self.copiers.retain(|copier| *copier != address);
        if self.copiers.len() == COPIERS_MAX {
            self.copiers.remove(0);
        }
        self.copiers.push(address);
    }

    /// Returns how many replicas have copied this primary later than one of the `minority`, without
    /// belonging to it. They may have copied a wrong value, and then only repeat this primary's vote.
    pub(crate) fn count_later_copies(&self, replicas: &[String], minority: &[String]) -> usize {
        let rank = |address| self.copiers.iter().position(|copier| copier == address);
        let oldest = minority.iter().map(rank).min().flatten();
        let majority = replicas
            .iter()
            .filter(|address| !minority.contains(address));
        majority.filter(|address| rank(address) > oldest).count()
    }

    pub(crate) fn note_equal(&mut self, now: Instant, copies: usize) {
        self.copiers.clear();
        self.difference = None;
        self.inherits_dispute = false;
        self.full_resyncs_at_dispute = None;
        self.last_equal = Some((now, copies));
        self.equal_cycles += 1;
    }

    /// Records the number of connected replicas. A lower one counts only once it has lasted for
    /// `patience`.
    pub(crate) fn note_replicas(&mut self, count: usize, now: Instant, patience: Duration) {
        let is_awaiting = (self.recent_replicas)
            .is_some_and(|(most, seen_at)| count < most && now.since(seen_at) < patience);
        if !is_awaiting {
            self.recent_replicas = (count > 0).then_some((count, now));
        }
    }

    /// Ends the comparisons of a node that is no serving primary. Returns their last difference.
    pub(crate) fn stop(&mut self, is_disputed: bool) -> Option<Difference> {
        self.inherits_dispute = is_disputed;
        self.protocol.stop();
        self.copiers.clear();
        self.free_cycle();
        self.last_equal = None;
        self.recent_replicas = None;
        self.full_resyncs_at_dispute = None;
        self.difference.take()
    }

    fn free_cycle(&mut self) {
        self.cursor = RangeCursor::default();
        self.range = Bytes::new();
    }

    /// Returns the fields of `INFO replication`, if there is anything to compare or to report.
    pub(crate) fn lines(&self, primary: &Primary, now: Instant) -> Lines {
        let has_replica = !primary.is_following() && primary.comparable_replicas().next().is_some();
        if !has_replica && self.difference.is_none() && self.last_equal.is_none() {
            return Lines::new();
        }
        let mut lines = lines! {
            "comparison_in_progress": u8::from(self.protocol.is_running()),
            "comparison_equal_cycles": self.equal_cycles,
            "comparison_difference": match self.difference {
                None => "none",
                Some(Difference::Replica) => "replica",
                Some(Difference::Primary) => "primary",
                Some(Difference::Tie) => "tie",
            },
        };
        if let Some((replicas, _)) = self.recent_replicas {
            lines.extend(lines! { "comparison_expected_copies": replicas + 1 });
        }
        if let Some((at, copies)) = self.last_equal {
            lines.extend(lines! {
                "comparison_seconds_ago": now.since(at).as_secs(),
                "comparison_copies": copies,
            });
        }
        lines
    }
}
