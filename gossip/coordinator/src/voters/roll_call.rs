//! Finds out whether a proposal or write is lost, or only delayed by a slow voter.
//!
//! A retry can start a new term, which cancels the work of a voter that is still saving. No timer
//! can tell when that voter is done. However, a node answers a probe only after it has saved and
//! sent everything that earlier messages have caused, so the answers keep pace with its disk.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use shoal_gossip::{Gossip, Peer};
use shoal_record::Agreement;
use shoal_slots::{Instant, NodeId};

use super::voter_changes::has_lost_state;

/// One round for each save of a voter in a decision: its term, the copy and the commit.
const ROUNDS: u32 = 3;
/// The number of ticks of a roll call that all voters answer at once.
pub(super) const MIN_TICKS: u32 = ROUNDS + 1;

/// Rounds of probes, each of which ends when a majority of the voters has answered.
///
/// Any status message counts as an answer, because none names its probe. A slow voter answers all
/// queued probes at once. Rounds begin only at ticks, so that one such burst rarely ends two.
#[derive(Clone, Debug, Default)]
pub(super) struct RollCall {
    /// The number of rounds that have begun.
    round: u32,
    /// When the current round began.
    began: Instant,
    /// The nodes that have answered in the current round.
    answered: BTreeSet<NodeId>,
}

impl RollCall {
    pub(super) fn handle_answer(&mut self, from: NodeId) {
        if self.round > 0 {
            self.answered.insert(from);
        }
    }

    /// Begins the next round, or repeats the unanswered probes. Returns `true` if the roll call
    /// has ended, after which the next tick begins another.
    pub(super) fn tick(
        &mut self,
        now: Instant,
        gossip: &Gossip,
        agreement: &mut Agreement,
    ) -> bool {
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
        // Rosters can report voters that this node cannot reach. Another voter may reach them.
        if self.round > ROUNDS || now.since(self.began) > gossip.config().node_timeout {
            *self = Self::default();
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
