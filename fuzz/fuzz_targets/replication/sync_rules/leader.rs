//! Node 0 as the primary of a shard, with a stream that consists only of offsets.

use std::time::Duration;

use shoal_replication::{ShardState, SyncIdentity, SyncMembers, SyncNode, SyncRequest, SyncSet};
use shoal_slots::{Epoch, Incarnation, Instant, ReplOffset, ShardId};

use super::basics::{ms, node};

pub const TIMEOUT: Duration = ms(500);

pub struct Leader {
    pub node: SyncNode,
    pub now: Instant,
    pub end: u64,
}

/// Returns the identity of a node. Its incarnation is its number.
pub fn identity(number: usize) -> SyncIdentity {
    SyncIdentity::new(node(number), Incarnation(number as u64), Epoch(2), true)
}

pub fn members(numbers: impl IntoIterator<Item = usize>) -> SyncMembers {
    numbers
        .into_iter()
        .map(identity)
        .map(|it| (it.node, it.incarnation))
        .collect()
}

/// Returns a shard whose members are the nodes below `size`.
pub fn shard(primary: usize, epoch: u64, size: usize) -> ShardState {
    let id = ShardId::parse(&[b'1'; 40]).unwrap();
    let mut shard = ShardState::new(id, node(primary), Epoch(epoch));
    (shard.members, shard.revision) = (members(0..size), epoch);
    shard
}

impl Leader {
    /// Returns node 0 as a replica in `shard`.
    pub fn replica(shard: ShardState) -> Self {
        let (mut node, now) = (
            SyncNode::new(node(0), Incarnation(0), shard),
            Instant::ORIGIN + ms(9000),
        );
        node.advance(now, false);
        Self { node, now, end: 10 }
    }

    /// Returns a primary whose `replicas` are members, and have acknowledged its stream.
    pub fn new(replicas: usize, min_replicas: usize) -> Self {
        let (mut leader, mut promoted) = (
            Self::replica(shard(1, 1, replicas + 1)),
            shard(0, 2, replicas + 1),
        );
        promoted.min_replicas = min_replicas;
        leader.learn(promoted);
        for number in 1..=replicas {
            leader.connect(identity(number));
            leader.acknowledge(number, 10);
        }
        assert_eq!((leader.advance(), leader.set().committed().0), (None, 10));
        leader
    }

    pub fn set(&mut self) -> &mut SyncSet {
        self.node.set_mut().unwrap()
    }

    pub fn learn(&mut self, shard: ShardState) {
        self.node.handle_shard(self.now, shard);
        self.node.advance(self.now, true);
    }

    /// Commits a change of the shard.
    pub fn change(&mut self, change: impl FnOnce(&mut ShardState)) {
        let mut shard = self.node.shard().clone();
        shard.revision += 1;
        change(&mut shard);
        self.learn(shard);
    }

    pub fn connect(&mut self, identity: SyncIdentity) {
        let (now, end) = (self.now, ReplOffset(self.end));
        self.set().connect(now, &identity, end);
        assert!(self.set().needs_marker(end) && !self.set().needs_marker(end.advance(1)));
    }

    pub fn disconnect(&mut self, number: usize) {
        let now = self.now;
        self.set().disconnect(now, &identity(number));
    }

    pub fn acknowledge(&mut self, number: usize, offset: u64) {
        let (now, end) = (self.now, ReplOffset(self.end));
        self.set()
            .acknowledge(now, &identity(number), ReplOffset(offset), end);
    }

    /// Updates the set, and returns its new proposal.
    pub fn advance(&mut self) -> Option<SyncMembers> {
        let (now, end) = (self.now, ReplOffset(self.end));
        self.set().advance(now, end, end, TIMEOUT);
        let (revision, request) = self.node.poll_request()?;
        assert_eq!(
            (revision, self.node.poll_request()),
            (self.node.shard().revision, None)
        );
        match request {
            SyncRequest::SetMembers(members) => Some(members),
            other => panic!("a leader requests {other:?}"),
        }
    }
}
