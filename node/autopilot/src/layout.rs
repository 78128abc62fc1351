//! The description of a cluster from which the autopilot decides.

use core::fmt;

use shoal_lifecycle::{Change, Memory};
use shoal_slots::{Address, NodeId};

/// The number of hash slots.
pub(crate) const SLOTS: usize = 16384;

/// The members of a cluster and their roles.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Layout {
    /// The members, in any state. Their order breaks ties, so it should be stable.
    pub members: Vec<Member>,
    /// The reason why this description is not a reliable basis for a change, if there is one.
    pub disagreement: Option<String>,
    /// The value of `min-sync-replicas`, or `None` if synchronous replication is off.
    pub min_sync_replicas: Option<usize>,
}

/// A node of a [`Layout`]. Displays as the first label of its hostname and its address, or its ID if
/// the address is unknown.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Member {
    /// The node ID.
    pub id: NodeId,
    /// The last known client address. Its host is empty if there is none.
    pub address: Address,
    /// The value of `cluster-announce-hostname`, which can be empty.
    pub hostname: String,
    /// The failure domain: a zone or a host.
    pub domain: String,
    /// Whether the node is running.
    pub health: Health,
    /// Whether the node is a voter.
    pub vote: Vote,
    /// The node's primary. For a node that is down, the current primary of its shard, if known.
    pub primary: Option<NodeId>,
    /// The number of slots that the node owns.
    pub slots: usize,
    /// The memory usage of the node's data.
    pub bytes: u64,
    /// Whether the node has any key.
    pub has_keys: bool,
    /// Whether the node votes only, and never stores data.
    pub is_arbiter: bool,
    /// Whether `CLUSTER AUTOPILOT DRAIN` has named the node.
    pub is_draining: bool,
    /// Whether the node is a replica that has its primary's data, and no sync set left to join.
    pub is_synced: bool,
    /// `false` if the node never joins a sync set. As a replica, it then counts as no copy.
    pub is_sync_eligible: bool,
    /// Whether the node's options ask that it is not promoted.
    pub avoids_failover: bool,
    /// Whether the node is a primary that has restarted, and serves only once promoted.
    pub awaits_promotion: bool,
    /// Whether the node reports `cluster_state:ok`.
    pub is_cluster_ok: bool,
    /// Whether the node is the source or the target of a slot migration.
    pub is_migrating: bool,
    /// Whether the node has applied the committed users and options.
    pub has_settings: bool,
    /// Whether the node has failed to write the shared settings to its disk.
    pub(crate) cannot_save_settings: bool,
    /// Whether the node, if it is a primary, has the committed function libraries.
    pub has_libraries: bool,
    /// The number of topology commands that the node has received without the lock.
    pub manual_changes: u64,
    /// A text that changes when the node restarts.
    pub run_id: String,
    pub(crate) memory: Memory,
    /// Whether the node is a replica that would evict keys or refuse writes if it were promoted. It
    /// then counts as no copy.
    pub(crate) is_too_small: bool,
}

/// The condition of a [`Member`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Health {
    /// The node replies, and knows the cluster.
    Up,
    /// The node does not reply, and other members report that too.
    Down,
    /// The node has been reset, so it has no data and knows no other node.
    Reset,
    /// The node is joining, or has failed without being reported yet.
    Unclear,
}

/// The part of a [`Member`] in the decisions of the voters.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Vote {
    /// The node is not a voter.
    None,
    /// The node is a voter.
    Held,
    /// The node is a voter that has lost its voting state.
    Lost,
}

impl Layout {
    /// Returns the member with this ID.
    #[must_use]
    pub fn member(&self, id: NodeId) -> Option<&Member> {
        self.members.iter().find(|it| it.id == id)
    }

    /// Changes the layout as a successful `change` would. A new replica is not yet synchronized.
    pub fn apply(&mut self, change: &Change) {
        let mut update = |id: NodeId, update: &dyn Fn(&mut Member)| {
            (self.members.iter_mut().filter(|it| it.id == id)).for_each(update);
        };
        match *change {
            Change::Attach { node, primary } => {
                update(node, &|it| {
                    (it.primary, it.is_synced) = (Some(primary), false)
                });
            }
            Change::Detach(node) => update(node, &|it| {
                (it.primary, it.is_synced, it.has_keys, it.bytes) = (None, false, false, 0);
            }),
            Change::AddVoters(ref nodes) => {
                (nodes.iter()).for_each(|id| update(*id, &|it| it.vote = Vote::Held));
            }
            Change::RemoveVoter(node) => update(node, &|it| it.vote = Vote::None),
            Change::Reset(node) => update(node, &|it| it.health = Health::Reset),
            Change::Forget(node) => self.members.retain(|it| it.id != node),
            Change::Promote(node) => self.promote(node),
            Change::MoveSlots {
                from, to, count, ..
            } => self.move_slots(from, to, count),
            Change::MergeShards {
                ref from,
                ref to,
                count,
            } => {
                if let Some((from, to)) = from.first().zip(to.first()) {
                    self.move_slots(*from, *to, count);
                }
            }
            _ => {}
        }
    }

    fn promote(&mut self, node: NodeId) {
        let old = self.member(node).and_then(|it| self.member(it.primary?));
        let Some((old, slots, bytes)) = old.map(|it| (it.id, it.slots, it.bytes)) else {
            return;
        };
        for it in &mut self.members {
            if it.id == node {
                (it.primary, it.slots, it.bytes) = (None, slots, bytes);
            } else if it.id == old || it.primary == Some(old) {
                (it.primary, it.slots) = (Some(node), 0);
                it.is_synced |= it.id == old;
            }
        }
    }

    fn move_slots(&mut self, from: NodeId, to: NodeId, count: usize) {
        let Some(source) = self.member(from).filter(|it| it.slots > 0) else {
            return;
        };
        let count = count.min(source.slots);
        let bytes = source.bytes / source.slots as u64 * count as u64;
        for it in &mut self.members {
            if it.id == from {
                (it.slots, it.bytes) = (it.slots - count, it.bytes - bytes);
                it.has_keys &= it.slots > 0;
            } else if it.id == to {
                (it.slots, it.bytes) = (it.slots + count, it.bytes.saturating_add(bytes));
            }
        }
    }

    pub(crate) fn up(&self) -> impl Iterator<Item = &Member> + Clone {
        self.members.iter().filter(|it| it.is_up())
    }

    pub(crate) fn voters(&self) -> impl Iterator<Item = &Member> + Clone {
        self.members.iter().filter(|it| it.is_voter())
    }

    /// Returns the replicas of `primary`, in any state.
    pub(crate) fn replicas_of(&self, primary: NodeId) -> impl Iterator<Item = &Member> + Clone {
        (self.members.iter()).filter(move |it| it.primary == Some(primary))
    }

    /// Returns the number of synchronized copies in the shard of `primary`, including its own.
    pub(crate) fn copies(&self, primary: &Member) -> usize {
        let shard = self.replicas_of(primary.id).chain([primary]);
        shard.filter(|it| it.is_copy()).count()
    }

    /// Returns the number of slots whose primary is missing or does not serve.
    pub(crate) fn unserved_slots(&self) -> usize {
        let serving = self.members.iter().filter(|it| it.serves());
        SLOTS.saturating_sub(serving.map(|it| it.slots).sum())
    }

    /// Returns the *replacement* of a member that is down: the only running node with its name.
    pub(crate) fn replacement_of(&self, old: &Member) -> Option<&Member> {
        if old.health != Health::Down {
            return None;
        }
        let mut replacements = self.up().filter(|it| it.has_name_of(old));
        replacements
            .next()
            .filter(|_| replacements.next().is_none())
    }
}

impl Member {
    /// Creates a running, empty primary that has the current settings.
    #[must_use]
    pub fn new(id: NodeId, address: Address) -> Self {
        Self {
            id,
            domain: address.host.clone(),
            address,
            hostname: String::new(),
            health: Health::Up,
            vote: Vote::None,
            primary: None,
            slots: 0,
            bytes: 0,
            has_keys: false,
            is_arbiter: false,
            is_draining: false,
            is_synced: false,
            is_sync_eligible: true,
            avoids_failover: false,
            awaits_promotion: false,
            is_cluster_ok: true,
            is_migrating: false,
            has_settings: true,
            cannot_save_settings: false,
            has_libraries: true,
            manual_changes: 0,
            run_id: String::new(),
            memory: Memory::default(),
            is_too_small: false,
        }
    }

    /// Returns `true` if this node has the hostname and the port of `old`, or if neither has a
    /// hostname and this node has its address.
    #[must_use]
    pub fn has_name_of(&self, old: &Self) -> bool {
        // The members erase the address of a node once another node replies there.
        let is_erased = old.address.host.is_empty();
        self.hostname == old.hostname
            && match self.hostname.is_empty() {
                true => !is_erased && self.address == old.address,
                false => is_erased || self.address.port == old.address.port,
            }
    }

    pub(crate) fn is_up(&self) -> bool {
        self.health == Health::Up
    }

    pub(crate) fn is_voter(&self) -> bool {
        self.vote != Vote::None
    }

    /// Returns `true` if the node is a running primary that needs no promotion.
    pub(crate) fn serves(&self) -> bool {
        self.is_up() && self.primary.is_none() && !self.awaits_promotion
    }

    /// Returns `true` if the node has enough memory for the data of `primary`.
    pub(crate) fn can_hold(&self, primary: &Self) -> bool {
        self.memory.can_replace(&primary.memory)
    }

    /// Returns `true` if the node, once it is synchronized, could take the place of its primary.
    pub(crate) const fn is_fit_replica(&self) -> bool {
        self.is_sync_eligible && !self.is_too_small && !self.memory.is_disk_failing()
    }

    /// Returns `true` if the node has the current data of its shard, and can serve it.
    pub(crate) fn is_copy(&self) -> bool {
        match self.primary {
            None => self.serves(),
            Some(_) => self.is_up() && self.is_synced && self.is_fit_replica(),
        }
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let label = self.hostname.split('.').next();
        if let Some(label) = label.filter(|it| it.contains(char::is_alphabetic)) {
            let separator = if self.address.host.is_empty() {
                "with ID"
            } else {
                "at"
            };
            write!(f, "{label} {separator} ")?;
        }
        match (self.address.host.is_empty(), self.health) {
            (true, _) => self.id.fmt(f),
            (false, Health::Up) => self.address.fmt(f),
            // Another node may have the address by now.
            (false, _) => write!(f, "{} (ID {:.8})", self.address, self.id.as_str()),
        }
    }
}
