//! The migration's connection, and the cluster state that gossip spreads.

use std::collections::VecDeque;

use shoal_migration::{Bytes, Owner};

use super::Node;

/// One direction of a TCP connection.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Pipe {
    /// Whole commands or replies. `None` is the end of the stream.
    in_flight: VecDeque<Option<Bytes>>,
    is_closed: bool,
}

impl Pipe {
    pub(super) fn send(&mut self, bytes: Bytes) {
        if !self.is_closed {
            self.in_flight.push_back(Some(bytes));
        }
    }

    /// Ends the stream after the data in flight.
    pub(super) fn close(&mut self) {
        if !std::mem::replace(&mut self.is_closed, true) {
            self.in_flight.push_back(None);
        }
    }

    /// Loses the data in flight. The receiver sees the end of the stream only if `is_noticed`.
    pub(super) fn cut(&mut self, is_noticed: bool) {
        self.is_closed = true;
        self.in_flight.clear();
        self.in_flight.extend(is_noticed.then_some(None));
    }

    pub(super) fn is_readable(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Returns the next item of a readable pipe, or `None` at the end of the stream.
    pub(super) fn receive(&mut self) -> Option<Bytes> {
        self.in_flight.pop_front().flatten()
    }
}

/// The cluster state as one node, or the majority of the cluster, knows it.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct View {
    pub(super) owner: Node,
    /// The config epoch of the owner's claim.
    config_epoch: u8,
    current_epoch: u8,
    /// Whether the replica has replaced the target as the primary of their shard.
    pub(super) has_failed_over: bool,
}

impl View {
    pub(super) const INITIAL: Self = Self {
        owner: Node::Source,
        config_epoch: 0,
        current_epoch: 0,
        has_failed_over: false,
    };

    /// Raises the current epoch by `increment`. If `node` is given, claims the slot with that epoch.
    pub(super) fn bump(&mut self, increment: u8, node: Option<Node>) {
        self.current_epoch += increment;
        if let Some(node) = node {
            (self.owner, self.config_epoch) = (node, self.current_epoch);
        }
    }

    /// Combines two views. Equal config epochs are resolved against the source.
    pub(super) fn merge(self, other: Self) -> Self {
        let claim = |view: Self| (view.config_epoch, view.owner);
        let (config_epoch, owner) = claim(self).max(claim(other));
        Self {
            owner,
            config_epoch,
            current_epoch: self.current_epoch.max(other.current_epoch),
            has_failed_over: self.has_failed_over || other.has_failed_over,
        }
    }

    pub(super) fn plan_owner(self) -> Owner {
        match self.owner {
            Node::Source => Owner::Source,
            Node::Target => Owner::Target,
            Node::Replica => Owner::Other,
        }
    }
}
