//! The changes that an operator can request.

use core::fmt;
use core::time::Duration;

use shoal_slots::{Address, NodeId, SlotSet};

/// The state that an [`Operation`](crate::Operation) brings a cluster into.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Goal {
    /// The cluster has a shard of these empty nodes. The shard gets no slots.
    AddShard {
        /// The primary of the new shard.
        primary: Address,
        /// Its replicas.
        replicas: Vec<Address>,
    },
    /// An empty node is a replica with a complete copy of its shard's data.
    AddReplica {
        /// The new node.
        new: Address,
        /// Any node of the shard to join. The default is the shard with the fewest running nodes.
        of: Option<NodeRef>,
    },
    /// All shards have about the same load, and the primaries are spread over the failure
    /// domains.
    Rebalance(Measure),
    /// The slots of this node's shard belong to other shards, and its nodes have left the cluster.
    RemoveShard(NodeRef),
    /// An empty node has taken the role of a member, which has left the cluster.
    Replace {
        /// The member, which may be running or down.
        old: NodeRef,
        /// The new node.
        new: Address,
        /// Whether to replace a primary that is down without an election, which can lose data.
        force: bool,
    },
    /// The shard of `to` owns `slots`.
    MoveSlots {
        /// The slots, which may have several owners.
        slots: Box<SlotSet>,
        /// Any node of the target shard.
        to: NodeRef,
    },
    /// This replica is the primary of its shard, after a manual failover.
    Promote(NodeRef),
    /// This replica has replaced its primary, which is down, without an election. The writes that
    /// the replica has not received are lost.
    ForceFailover(NodeRef),
}

impl Goal {
    /// Returns the addresses of the nodes that are to join the cluster.
    pub(crate) fn new_nodes(&self) -> Vec<Address> {
        match self {
            Self::AddShard { primary, replicas } => {
                [primary].into_iter().chain(replicas).cloned().collect()
            }
            Self::AddReplica { new, .. } | Self::Replace { new, .. } => vec![new.clone()],
            _ => Vec::new(),
        }
    }

    /// Returns the member that the goal refers to.
    pub(crate) const fn member(&self) -> Option<&NodeRef> {
        match self {
            Self::AddShard { .. } | Self::Rebalance(_) => None,
            Self::AddReplica { of, .. } => of.as_ref(),
            Self::RemoveShard(member)
            | Self::Replace { old: member, .. }
            | Self::MoveSlots { to: member, .. }
            | Self::Promote(member)
            | Self::ForceFailover(member) => Some(member),
        }
    }
}

/// A member of a cluster, as an operator names it.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum NodeRef {
    /// Any address of a running member, or the address that the cluster lists for one that is down.
    Address(Address),
    /// The member's node ID.
    Id(NodeId),
}

impl fmt::Display for NodeRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Id(id) => id.fmt(f),
        }
    }
}

/// The quantity that [`Goal::Rebalance`] evens out.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub enum Measure {
    /// The number of slots.
    #[default]
    Slots,
    /// The number of keys in all databases.
    Keys,
    /// The memory usage of the keys, estimated from a sample in each slot.
    Memory,
}

/// The settings of an [`Operation`](crate::Operation).
#[derive(Clone, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The longest wait for nodes to connect, to agree or to fail over. The default is 60 seconds.
    pub timeout: Duration,
    /// The longest wait for a full resync or a slot migration that shows no progress. The default is
    /// ten minutes.
    pub transfer_timeout: Duration,
    /// The `AUTH` or `AUTH2` arguments with which `MIGRATE` logs in to the target.
    pub migrate_auth: Vec<String>,
    /// Whether a plan that would make a node evict keys has a warning, instead of being refused. The
    /// default is `false`. Evictions of which the plan has not warned always end the operation.
    pub allow_eviction: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            timeout: Duration::from_secs(60),
            transfer_timeout: Duration::from_secs(600),
            migrate_auth: Vec::new(),
            allow_eviction: false,
        }
    }
}

impl fmt::Debug for Config {
    /// Omits the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("timeout", &self.timeout)
            .field("transfer_timeout", &self.transfer_timeout)
            .field("allow_eviction", &self.allow_eviction)
            .finish_non_exhaustive()
    }
}
