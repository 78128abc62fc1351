//! The changes that an operator can request.

use core::fmt;
use core::time::Duration;

use shoal_slots::{Address, DatabaseSet, NodeId, SlotSet};

use crate::create::Blueprint;
use crate::error::{Error, refuse};

/// The minimum length of an abbreviated node ID.
pub(crate) const PREFIX_LEN_MIN: usize = 4;
/// The port of a node that is named by its host alone.
const DEFAULT_PORT: u16 = 6379;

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
    /// This node, which owns no slots, has left the cluster. It may be running or down.
    RemoveReplica(NodeRef),
    /// Some shards have a new primary.
    Failover {
        /// The shards.
        shards: Shards,
        /// The means by which a primary that does not serve may be replaced.
        force: Force,
        /// Whether a node outside the sync set may be promoted, which can lose acknowledged writes.
        /// Implies at least [`Force::Election`].
        unclean: bool,
    },
    /// The nodes of the blueprint are in one cluster, which serves all slots. If some of them
    /// already form a cluster, the others become its replicas.
    Create(Blueprint),
    /// These databases are sharded, and have kept their keys. Converting one needs a managed Shoal
    /// cluster with one shard, whose members are all running.
    Shard {
        /// The databases.
        databases: DatabaseSet,
        /// The new value of `cluster-autopilot-shards`. The operation does not wait for the shards.
        shards: Option<u16>,
        /// Whether use that sharding would break is a warning, instead of a reason to refuse.
        force: bool,
    },
    /// These databases are unsharded, under the conditions of [`Self::Shard`]. Before a conversion,
    /// `cluster-autopilot-shards` becomes 1.
    Unshard(DatabaseSet),
}

/// The shards of a [`Goal::Failover`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Shards {
    /// The shard of this primary, which its replica with the newest data replaces.
    From(NodeRef),
    /// The shard of this node, which becomes the primary.
    To(NodeRef),
    /// Every shard whose primary is down or awaits a promotion. The node with the newest data
    /// becomes the primary.
    Stopped,
}

/// The means by which a [`Goal::Failover`] may replace a primary, from the safest to the riskiest.
/// All but the first can lose the writes that the promoted node has not received.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
#[non_exhaustive]
pub enum Force {
    /// The primary is running, and hands over its shard.
    #[default]
    None,
    /// A majority of the primaries or voters elects the replica.
    Election,
    /// The replica promotes itself. Voters still have to agree.
    Takeover,
    /// Like [`Self::Takeover`], but replaces the voters if they have no majority, and forgets the
    /// members that are down. With [`Shards::Stopped`] and `unclean`, the slots of a shard without a
    /// running node go to another shard, without their keys. Without `unclean`, such a shard makes
    /// the operation fail before any change. If the goal names one shard, voter mode stays off while
    /// another has no primary.
    ResetVoters,
}

impl Goal {
    /// Returns the addresses of the nodes that are to join the cluster.
    pub(crate) fn new_nodes(&self) -> Vec<Address> {
        match self {
            Self::AddShard { primary, replicas } => {
                [primary].into_iter().chain(replicas).cloned().collect()
            }
            Self::AddReplica { new, .. } | Self::Replace { new, .. } => vec![new.clone()],
            Self::Create(blueprint) => blueprint.nodes.clone(),
            _ => Vec::new(),
        }
    }

    /// Returns the member that the goal refers to.
    pub(crate) const fn member(&self) -> Option<&NodeRef> {
        match self {
            Self::AddShard { .. } | Self::Rebalance(_) | Self::Create(_) => None,
            Self::Shard { .. } | Self::Unshard(_) => None,
            Self::Failover { shards, .. } => match shards {
                Shards::From(member) | Shards::To(member) => Some(member),
                Shards::Stopped => None,
            },
            Self::AddReplica { of, .. } => of.as_ref(),
            Self::RemoveShard(member)
            | Self::RemoveReplica(member)
            | Self::Replace { old: member, .. }
            | Self::MoveSlots { to: member, .. }
            | Self::Promote(member)
            | Self::ForceFailover(member) => Some(member),
        }
    }

    /// Returns `true` if the goal may replace a primary that does not serve.
    pub(crate) fn is_forced_failover(&self) -> bool {
        match self {
            Self::Failover { force, unclean, .. } => *force != Force::None || *unclean,
            goal => matches!(goal, Self::ForceFailover(_)),
        }
    }

    pub(crate) fn resets_voters(&self) -> bool {
        matches!(self, Self::Failover { force, .. } if *force == Force::ResetVoters)
    }

    /// Returns `true` if the goal only changes roles. Differing options never delay that.
    pub(crate) const fn is_failover(&self) -> bool {
        matches!(
            self,
            Self::Promote(_) | Self::ForceFailover(_) | Self::Failover { .. }
        )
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
    /// Four or more characters that begin exactly one member's ID, or a host name that has a node
    /// on port 6379. Any other word is an error, even for a removal.
    Word(String),
}

impl NodeRef {
    /// Returns the one of `ids` that this name equals or abbreviates, if there is one.
    ///
    /// # Errors
    /// Fails if the name abbreviates several.
    pub fn select(&self, ids: impl IntoIterator<Item = NodeId>) -> Result<Option<NodeId>, Error> {
        let prefix = match self {
            Self::Id(id) => id.to_string(),
            Self::Word(word) if word.len() >= PREFIX_LEN_MIN => word.to_ascii_lowercase(),
            _ => return Ok(None),
        };
        let mut found = ids
            .into_iter()
            .filter(|id| id.as_str().starts_with(&prefix));
        match (found.next(), found.next()) {
            (Some(one), Some(other)) => {
                refuse!("'{self}' is ambiguous: it begins {one} and {other}")
            }
            (id, _) => Ok(id),
        }
    }

    /// Returns the address that this name can stand for. A number is never taken for a host,
    /// because resolvers read it as an IP address.
    #[must_use]
    pub fn address(&self) -> Option<Address> {
        match self {
            Self::Address(address) => Some(address.clone()),
            Self::Word(word) if !word.bytes().all(|byte| byte.is_ascii_digit()) => {
                Some(Address::new(word.as_str(), DEFAULT_PORT))
            }
            _ => None,
        }
    }
}

impl fmt::Display for NodeRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Id(id) => id.fmt(f),
            Self::Word(word) => word.escape_debug().fmt(f),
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
    /// Whether a plan that could make a node evict keys has a warning, instead of being refused. The
    /// default is `false`. Evictions of which the plan has not warned always end the operation.
    pub allow_eviction: bool,
    /// Whether a plan that gives data to a node without the cluster's ACL users or options has a
    /// warning, instead of failing with [`Error::Unfit`](crate::Error::Unfit). The default is
    /// `false`.
    pub allow_differences: bool,
    /// Whether slots may move key by key although the confirmed plan moves them atomically, as when a
    /// node turns out to lack atomic migration. The default is `false`.
    pub allow_key_by_key: bool,
    /// Whether the drain, removal or replacement of a node that is not a member fails, instead of
    /// counting as done. The default is `true`.
    pub require_member: bool,
    /// The description under which the operation holds the topology lock of a managed cluster, such
    /// as `shoal rebalance`. The driver must then obey [`Request::holds_lock`](crate::Request).
    /// The default is `None`, which takes no lock.
    pub lock: Option<String>,
}

impl Config {
    /// The value of [`Self::lock`] that any other holder may take the lock from. Such an operation
    /// never runs without the lock.
    pub const AUTOPILOT: &str = "autopilot";
}

impl Default for Config {
    fn default() -> Self {
        Self {
            timeout: Duration::from_secs(60),
            transfer_timeout: Duration::from_secs(600),
            migrate_auth: Vec::new(),
            allow_eviction: false,
            allow_differences: false,
            allow_key_by_key: false,
            require_member: true,
            lock: None,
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
            .field("allow_differences", &self.allow_differences)
            .field("allow_key_by_key", &self.allow_key_by_key)
            .field("require_member", &self.require_member)
            .field("lock", &self.lock)
            .finish_non_exhaustive()
    }
}
