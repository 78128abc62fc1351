//! An ideal cluster record with one entry, which changes by compare-and-set.

use std::time::Duration;

use shoal_replication::{ShardState, SyncRequest};
use shoal_slots::{Epoch, NodeId, ShardId};

use super::id;

pub struct Voters {
    pub state: ShardState,
    /// The states that the undecided proposals would lead to.
    pub proposals: Vec<ShardState>,
}

impl Voters {
    pub fn new() -> Self {
        let shard = ShardId::parse(&[b'1'; 40]).unwrap();
        Self {
            state: ShardState::new(shard, id(0), Epoch(1)),
            proposals: Vec::new(),
        }
    }

    /// Queues a proposal of `node`, unless its revision is outdated. [`SyncRequest::Reelect`] also
    /// represents the promotion of a replica.
    pub fn propose(&mut self, node: NodeId, revision: u64, request: SyncRequest) {
        let mut next = self.state.clone();
        match request {
            SyncRequest::SetMembers(members) => {
                (next.members, next.longest_lease) = (members, next.read_lease)
            }
            SyncRequest::Reelect(_) => {
                (next.primary, next.is_vacant) = (node, false);
                next.epoch.0 += 1;
            }
            SyncRequest::Resign => next.is_vacant = true,
        }
        if revision == self.state.revision {
            self.proposals.push(next);
        }
    }

    /// Commits one of the proposals. Returns `false` if there is none.
    pub fn decide(&mut self, number: usize) -> bool {
        let Some(index) = number.checked_rem(self.proposals.len()) else {
            return false;
        };
        let mut next = self.proposals.swap_remove(index);
        next.min_replicas = self.state.min_replicas;
        self.state = next;
        self.invalidate();
        true
    }

    pub fn set_lease(&mut self, lease: Duration) {
        self.state.read_lease = lease;
        self.state.longest_lease = self.state.longest_lease.max(lease);
        self.invalidate();
    }

    pub fn invalidate(&mut self) {
        self.state.revision += 1;
        self.proposals.clear();
    }
}
