//! Hooks for the model checker. Requires the `explore` feature and is not part of the API.

use core::fmt::Write;
use core::hash::Hasher;
use core::time::Duration;

use bytes::Bytes;
use shoal_slots::{NodeId, Now};

use crate::coordinator::Coordinator;

#[doc(hidden)]
impl Coordinator {
    /// Resets the random number generator to its initial state.
    pub fn reset_rng(&mut self) {
        self.gossip.reset_rng();
    }

    /// Flags `node` PFAIL, as if it had been unresponsive for the node timeout.
    pub fn expire_node_timeout(&mut self, now: Now, node: &NodeId) {
        self.now = now;
        self.gossip.expire_node_timeout(now, node);
    }

    /// Lets this replica start an election now, as if its election delay or retry delay had
    /// elapsed.
    pub fn expire_election_delay(&mut self, now: Now) {
        self.now = now;
        let timing = self.options.timing;
        let mut no_delay = timing;
        no_delay.election_delay = Duration::ZERO;
        self.election.set_timing(no_delay);
        self.election.reset();
        self.poll_election();
        self.election.set_timing(timing);
    }

    /// Returns the heartbeat that this node would send to `to` now.
    #[must_use]
    pub fn heartbeat(&self, to: NodeId) -> Option<Bytes> {
        let mut gossip = self.gossip.clone();
        gossip.reset_rng();
        gossip.ping(self.now, to);
        core::iter::from_fn(|| gossip.poll_output()).find_map(|output| match output {
            shoal_gossip::Output::Transmit(transmit) => Some(transmit.packet),
            shoal_gossip::Output::Event(_) => None,
        })
    }

    /// Hashes all state that affects future behavior, assuming frozen time and drained outputs.
    pub fn digest(&self, state: &mut (impl Hasher + Write)) {
        self.gossip.digest(state);
        // These state machines are small, so hash their `Debug` output, which also covers any field
        // added later. Writing to a hasher never fails.
        let _ = write!(state, "{:?}{:?}", self.voter, self.election);
        let _ = write!(state, "{:?}{:?}", self.manual, self.unsent_mfstart);
    }
}
