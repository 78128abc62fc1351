//! Decides when to repeat a proposal or the write of a register.
//!
//! A retry can start a new term, which cancels the work of a voter that is still saving. No fixed
//! wait can tell when that voter is done. However, a node answers a probe only after it has saved
//! and sent everything that earlier messages have caused, so the answers keep pace with its disk.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use rand_core::Rng;
use rand_pcg::Pcg64Mcg;
use shoal_gossip::{Gossip, Peer};
use shoal_record::Agreement;
use shoal_slots::{Instant, NodeId};

use super::voter_changes::has_lost_state;

/// The wait before the first retry. It covers two round trips and four fsyncs.
const FIRST_RETRY: Duration = Duration::from_millis(200);
/// The number of attempts after which the wait doubles.
const ATTEMPTS_PER_DOUBLING: u32 = 2;
const MAX_DOUBLINGS: u32 = 4;
/// One round for each save of a voter in a decision: its term, the copy and the commit.
const ROUNDS: u32 = 3;

/// Waits for a backoff, and for the voters to finish their saves.
#[derive(Clone, Debug, Default)]
pub(super) struct RetryTimer {
    /// The next tick. Without `probes`, that is the retry.
    tick_at: Option<Instant>,
    probes: Option<ProbeRounds>,
}

impl RetryTimer {
    pub(super) const fn poll_timeout(&self) -> Option<Instant> {
        self.tick_at
    }

    /// Schedules the next tick, unless one is pending. `attempts` counts the earlier retries, and
    /// `can_start_term` says whether the next one could disturb the voters.
    pub(super) fn schedule(
        &mut self,
        now: Instant,
        attempts: u32,
        can_start_term: bool,
        gossip: &Gossip,
        rng: &mut Pcg64Mcg,
    ) {
        if self.tick_at.is_some() {
            return;
        }
        if can_start_term && gossip.reaches_majority() && is_connected_to_majority(gossip) {
            self.probes.get_or_insert_default();
        }
        // The rounds fit into the backoff if the voters answer at once.
        let ticks = if self.probes.is_some() { ROUNDS + 1 } else { 1 };
        self.tick_at = Some(now + backoff(attempts, rng) / ticks);
    }

    /// Performs a tick if one is due. Returns `true` if the wait has ended.
    pub(super) fn advance(
        &mut self,
        now: Instant,
        gossip: &Gossip,
        agreement: &mut Agreement,
    ) -> bool {
        if self.tick_at.take_if(|at| *at <= now).is_none() {
            return false;
        }
        self.probes.take_if(|it| it.tick(now, gossip, agreement));
        self.probes.is_none()
    }

    /// Handles a status message, with which a node answers a probe.
    pub(super) fn handle_status(&mut self, from: NodeId) {
        if let Some(probes) = &mut self.probes {
            probes.answered.insert(from);
        }
    }
}

/// Rounds of probes, each of which ends when a majority of the voters has answered.
///
/// Any status message counts as an answer, because none names its probe. A slow voter answers all
/// queued probes at once. Rounds begin only at ticks, so that one such burst rarely ends two.
#[derive(Clone, Debug, Default)]
struct ProbeRounds {
    /// The number of rounds that have begun.
    round: u32,
    /// When the current round began.
    began: Instant,
    /// The nodes that have answered in the current round.
    answered: BTreeSet<NodeId>,
}

impl ProbeRounds {
    /// Begins the next round, or repeats the unanswered probes. Returns `true` after the last round.
    fn tick(&mut self, now: Instant, gossip: &Gossip, agreement: &mut Agreement) -> bool {
        let mut voters: Vec<NodeId> = match agreement.record() {
            Some(record) => record.voters().keys().copied().collect(),
            None => return true,
        };
        // The copy that removes a voter needs a majority of the others.
        voters.retain(|voter| agreement.pending_removal() != Some(*voter));
        let counts = |it: &&NodeId| self.answered.contains(it) && !has_lost_state(agreement, it);
        let answers = voters.iter().filter(counts);
        if self.round == 0 || answers.count() > voters.len() / 2 {
            self.round += 1;
            self.began = now;
            self.answered = BTreeSet::from([gossip.my_id()]);
        }
        // A connection can lose packets unnoticed. Another voter may have one that works.
        if self.round > ROUNDS || now.since(self.began) > gossip.config().node_timeout {
            return true;
        }
        for voter in voters {
            if !self.answered.contains(&voter) && gossip.node(&voter).is_some_and(Peer::is_alive) {
                agreement.probe(voter);
            }
        }
        false
    }
}

/// Returns whether probes can reach a majority. If not, a retry through another voter may still work.
fn is_connected_to_majority(gossip: &Gossip) -> bool {
    let voters = gossip.authority().voters().unwrap_or_default();
    let is_connected = |id: &&NodeId| {
        **id == gossip.my_id() || gossip.node(id).is_some_and(|it| gossip.is_connected_to(it))
    };
    voters.iter().filter(is_connected).count() > voters.len() / 2
}

/// Returns the least wait before the next retry, after `attempts` earlier ones.
fn backoff(attempts: u32, rng: &mut Pcg64Mcg) -> Duration {
    let doublings = (attempts / ATTEMPTS_PER_DOUBLING).min(MAX_DOUBLINGS);
    let wait = FIRST_RETRY * (1 << doublings);
    // Jitter keeps two candidates from interrupting each other repeatedly.
    wait + wait * (rng.next_u32() % 100) / 200
}
