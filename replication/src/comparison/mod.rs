//! The primary's side of the comparison of a shard's copies.
//!
//! A *cycle* covers all keys. It consists of *checks*, in each of which every copy hashes one small
//! range of keys at the same replication offset. The next check waits for all answers, so a slow
//! replica delays only the comparison. A cycle ends early at a difference that two consecutive
//! checks of one range have shown.

mod message;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use shoal_slots::Instant;

use crate::event::ReplicaKey;
pub(crate) use message::CAPABILITY;
pub use message::{ComparisonAnswer, ComparisonMessage};

/// The least time between two checks. It is below the default period of a node's cron tick.
const CHECK_SPACING: Duration = Duration::from_millis(90);
/// The time after which a range with a difference is checked again.
const REPEAT_DELAY: Duration = Duration::from_secs(1);
/// The longest wait for a primary's first cycle, and for the next after one without equal copies.
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// The state of a primary's comparisons.
#[derive(Debug, Default)]
pub struct Comparison {
    cycle: Option<Cycle>,
    /// The time from which the wait for the next cycle counts.
    idle_since: Option<Instant>,
    /// Whether the last cycle has found all copies equal, so that the wait is the whole interval.
    is_settled: bool,
    /// Whether an operator has asked for a new cycle.
    is_requested: bool,
    last_id: u64,
}

#[derive(Debug)]
struct Cycle {
    began: Instant,
    /// Whether each check follows the previous one at once.
    is_urgent: bool,
    /// The replicas that have given the primary's digest in every check.
    covered: BTreeSet<ReplicaKey>,
    check: Check,
}

#[derive(Debug)]
struct Check {
    sent_at: Instant,
    range: RangeDigest,
    answers: BTreeMap<ReplicaKey, Answer>,
    /// The replicas whose digests differed in the previous check, if that had the same range.
    suspects: BTreeSet<ReplicaKey>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Answer {
    Pending,
    Declined,
    Digest(u64),
}

/// The range of keys that the caller must hash.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum WantedRange {
    /// The first range of a new cycle.
    First,
    /// The range after the previous one.
    Next,
    /// The previous range again.
    Same,
}

/// The primary's result for a range.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct RangeDigest {
    /// The digest at the current offset.
    pub digest: u64,
    /// Whether no range follows in this cycle.
    pub is_last: bool,
}

impl RangeDigest {
    /// Creates a result.
    #[must_use]
    pub const fn new(digest: u64, is_last: bool) -> Self {
        Self { digest, is_last }
    }
}

/// The current copies of a shard, and the option that applies to them.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ComparisonContext<'a> {
    /// The replicas that can get a check now.
    pub replicas: &'a [ReplicaKey],
    /// The number of all copies, including the primary and the replicas that are down.
    pub copies: usize,
    /// The time between the starts of two cycles, or `None` for cycles only on request.
    pub interval: Option<Duration>,
}

impl<'a> ComparisonContext<'a> {
    /// Creates a context.
    #[must_use]
    pub const fn new(
        replicas: &'a [ReplicaKey],
        copies: usize,
        interval: Option<Duration>,
    ) -> Self {
        Self {
            replicas,
            copies,
            interval,
        }
    }
}

/// The result of [`Comparison::advance`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum ComparisonStep {
    /// Send the range that was just hashed to all replicas of the context, under this number.
    Check(u64),
    /// These replicas and the primary have had equal data in a whole cycle.
    Equal(Vec<ReplicaKey>),
    /// These replicas differ from a majority of the copies, which includes the primary.
    ReplicasDiffer(Vec<ReplicaKey>),
    /// The primary differs from these replicas, which are a majority of the copies.
    PrimaryDiffers(Vec<ReplicaKey>),
    /// The copies differ, and no majority of them is equal.
    Tie,
}

impl Comparison {
    /// Starts a new cycle as soon as possible, and runs it without pauses.
    pub const fn request(&mut self) {
        self.is_requested = true;
    }

    /// Returns whether a cycle is running, or has been requested.
    #[must_use]
    pub const fn is_running(&self) -> bool {
        self.is_requested || self.cycle.is_some()
    }

    /// Forgets all cycles, because this node is no serving primary.
    pub fn stop(&mut self) {
        *self = Self {
            last_id: self.last_id,
            ..Self::default()
        };
    }

    /// Handles the answer of `replica`.
    pub fn handle_answer(&mut self, replica: ReplicaKey, answer: ComparisonAnswer) {
        if let Some(cycle) = self.cycle.as_mut().filter(|_| answer.id == self.last_id)
            && let Some(pending @ Answer::Pending) = cycle.check.answers.get_mut(&replica)
        {
            *pending = answer.digest.map_or(Answer::Declined, Answer::Digest);
        }
    }

    /// Takes the next step, if one is due. Call this periodically, and after each answer. `hash` is
    /// called only if the result is a check.
    pub fn advance(
        &mut self,
        now: Instant,
        context: ComparisonContext<'_>,
        hash: impl FnOnce(WantedRange) -> RangeDigest,
    ) -> Option<ComparisonStep> {
        let Some(cycle) = &mut self.cycle else {
            return self.begin_if_due(now, context, hash);
        };
        let check = &mut cycle.check;
        (check.answers).retain(|replica, _| context.replicas.contains(replica));
        if check
            .answers
            .values()
            .any(|answer| *answer == Answer::Pending)
        {
            return None;
        }
        let own = check.range.digest;
        let voters: BTreeSet<_> = check.digests().map(|(replica, _)| replica).collect();
        cycle.covered.retain(|replica| voters.contains(replica));
        let suspects = check.digests().filter(|(_, digest)| *digest != own);
        let suspects: BTreeSet<_> = suspects.map(|(replica, _)| replica).collect();
        if !suspects.is_empty() && suspects == check.suspects {
            let verdict = check.judge(context.copies);
            return self.end(now, Some(verdict));
        }
        let is_disabled = context.interval.is_none() && !cycle.is_urgent;
        if cycle.covered.is_empty() || self.is_requested || is_disabled {
            return self.end(now, None);
        }
        if suspects.is_empty() && check.range.is_last {
            // A replica that has joined meanwhile was not compared in full.
            let is_done = |replica| {
                cycle.covered.contains(replica)
                    || check.answers.get(replica) == Some(&Answer::Declined)
            };
            let is_complete = context.replicas.iter().all(is_done);
            let equal = ComparisonStep::Equal(cycle.covered.iter().copied().collect());
            return self.end(now, is_complete.then_some(equal));
        }
        let (range, delay) = match (suspects.is_empty(), cycle.is_urgent) {
            (false, _) => (WantedRange::Same, REPEAT_DELAY),
            (true, false) => (WantedRange::Next, CHECK_SPACING),
            (true, true) => (WantedRange::Next, Duration::ZERO),
        };
        if now.since(check.sent_at) < delay {
            return None;
        }
        *check = Check::new(now, hash(range), context.replicas, suspects);
        self.last_id += 1;
        Some(ComparisonStep::Check(self.last_id))
    }

    fn begin_if_due(
        &mut self,
        now: Instant,
        context: ComparisonContext<'_>,
        hash: impl FnOnce(WantedRange) -> RangeDigest,
    ) -> Option<ComparisonStep> {
        let is_urgent = core::mem::take(&mut self.is_requested);
        let waited = now.since(*self.idle_since.get_or_insert(now));
        let is_due = |interval| waited >= interval || !self.is_settled && waited >= RETRY_DELAY;
        if context.replicas.is_empty() || !is_urgent && !context.interval.is_some_and(is_due) {
            return None;
        }
        let range = hash(WantedRange::First);
        self.cycle = Some(Cycle {
            began: now,
            is_urgent,
            covered: context.replicas.iter().copied().collect(),
            check: Check::new(now, range, context.replicas, BTreeSet::new()),
        });
        self.last_id += 1;
        Some(ComparisonStep::Check(self.last_id))
    }

    fn end(&mut self, now: Instant, result: Option<ComparisonStep>) -> Option<ComparisonStep> {
        let began = self.cycle.take()?.began;
        self.is_settled = matches!(result, Some(ComparisonStep::Equal(_)));
        self.idle_since = Some(if self.is_settled { began } else { now });
        result
    }
}

impl Check {
    fn new(
        now: Instant,
        range: RangeDigest,
        replicas: &[ReplicaKey],
        suspects: BTreeSet<ReplicaKey>,
    ) -> Self {
        let answers = replicas.iter().map(|replica| (*replica, Answer::Pending));
        Self {
            sent_at: now,
            range,
            answers: answers.collect(),
            suspects,
        }
    }

    fn digests(&self) -> impl Iterator<Item = (ReplicaKey, u64)> {
        self.answers
            .iter()
            .filter_map(|(replica, answer)| match answer {
                Answer::Digest(digest) => Some((*replica, *digest)),
                Answer::Pending | Answer::Declined => None,
            })
    }

    /// Decides which copies are wrong, after a check with a difference.
    fn judge(&self, copies: usize) -> ComparisonStep {
        let majority = copies.max(self.answers.len() + 1) / 2 + 1;
        let holders = |wanted: u64| -> Vec<ReplicaKey> {
            let equal = self.digests().filter(|(_, digest)| *digest == wanted);
            equal.map(|(replica, _)| replica).collect()
        };
        if holders(self.range.digest).len() + 1 >= majority {
            return ComparisonStep::ReplicasDiffer(self.suspects.iter().copied().collect());
        }
        let mut groups = self.digests().map(|(_, digest)| holders(digest));
        let largest = groups.find(|group| group.len() >= majority);
        largest.map_or(ComparisonStep::Tie, ComparisonStep::PrimaryDiffers)
    }
}
