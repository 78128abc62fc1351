//! The steps that plans consist of, and their expected effects.

use core::fmt;
use std::collections::BTreeMap;

use shoal_gossip::nodes_conf::OpenSlot;
use shoal_observer::{SyncState, VoterHealth, Voters};
use shoal_slots::{Address, DatabaseSet, NodeId, Slot, SlotSet};

use crate::cluster::{Cluster, Node, State};
use crate::status::REPLICA_MIGRATION;

/// The number of slot ranges up to which a step's description lists them.
const RANGES_SHOWN_MAX: usize = 4;

/// The steps that an [`Operation`](crate::Operation) expects to take.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Plan {
    /// The steps, in order.
    pub steps: Vec<Step>,
    /// The consequences that the operator should know before confirming.
    pub warnings: Vec<String>,
    /// Sentences that introduce the plan of a [`Goal::Create`](crate::Goal::Create).
    pub notes: Vec<String>,
    /// The options of a [`Target`](crate::Target) that take effect only when the nodes restart.
    pub needs_restart: Vec<&'static str>,
    /// The parts of a [`Target`](crate::Target) that no step can reach now. The operation takes its
    /// steps, and then fails with these sentences.
    pub unmet: Vec<String>,
    /// The members that are down or cut off, and so get the users of a [`Target`](crate::Target) only
    /// when they return.
    pub absent: Vec<Name>,
    /// The lines of a [`Target`](crate::Target) that have no effect, or that could not be compared.
    /// Each sentence has a remedy. The cluster is known to match only the other lines.
    pub unverified: Vec<String>,
    /// A sentence for each group of nodes that a restart with their own files would keep from
    /// matching a complete [`Target`](crate::Target).
    pub outdated_files: Vec<String>,
    /// The values that the steps replace, by the text of each step.
    pub(crate) details: BTreeMap<String, String>,
    /// Whether a warning announces that a node will evict keys.
    pub(crate) expects_eviction: bool,
}

impl Plan {
    /// Returns the text of `step`, followed by the value that it replaces, if that is no secret.
    #[must_use]
    pub fn describe(&self, step: &Step) -> String {
        let text = step.to_string();
        match self.details.get(&text) {
            Some(detail) => format!("{text} ({detail})"),
            None => text,
        }
    }

    /// Returns a sentence about the [absent](Self::absent) members, if there are any.
    #[must_use]
    pub fn absence(&self) -> Option<String> {
        let names = Vec::from_iter(self.absent.iter().map(Name::to_string)).join(", ");
        (!names.is_empty()).then(|| {
            format!(
                "These members are down or cut off, and may lack changes such as a revoked \
                 password until they return: {names}"
            )
        })
    }
}

/// A node in a [`Step`]. Displays as its address, or as its ID if the address is unknown.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Name {
    /// The node ID.
    pub id: NodeId,
    /// The client address.
    pub address: Address,
}

/// One change to a cluster. Displays as an instruction, such as `Join 10.0.0.7:7000 to the cluster`.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Step {
    /// Introduces an empty node to all members.
    Join(Name),
    /// Copies the function libraries to a new primary.
    CopyFunctions {
        /// A primary that has the libraries.
        source: Name,
        /// The new primary.
        target: Name,
    },
    /// Makes a node a replica.
    Replicate {
        /// The new replica.
        replica: Name,
        /// Its primary.
        primary: Name,
    },
    /// Waits until this replica has its primary's data.
    AwaitSync(Name),
    /// Promotes this replica with a manual failover, which loses no write.
    Promote(Name),
    /// Promotes this replica of a primary that is down, without an election.
    TakeOver(Name),
    /// Moves slots with their keys, or completes such a migration.
    Migrate {
        /// The slots.
        slots: Box<SlotSet>,
        /// The owner.
        source: Name,
        /// The new owner.
        target: Name,
        /// `true` for `CLUSTER MIGRATESLOTS`, and `false` for a migration key by key.
        is_atomic: bool,
    },
    /// Gives the slots of a shard whose data is lost to an empty primary.
    AssignSlots {
        /// The slots.
        slots: Box<SlotSet>,
        /// The new owner.
        node: Name,
    },
    /// Clears the migrating or importing state of a slot on a node that has none of its keys.
    CloseSlot {
        /// The slot.
        slot: Slot,
        /// The node.
        node: Name,
    },
    /// Keeps this node from joining another shard when its own shard loses its last slot.
    PinToShard(Name),
    /// Makes this node leave the cluster and delete its data.
    Reset(Name),
    /// Removes this node from the node table of every member.
    Forget(Name),
    /// Makes this node a voter.
    AddVoter(Name),
    /// Takes the vote from this node.
    RemoveVoter(Name),
    /// Starts an election for this replica of a primary that is down.
    Elect(Name),
    /// Promotes this node although it may lack writes that synchronous replication has committed.
    PromoteUnclean(Name),
    /// Turns voter mode off on every running member, without the agreement of the voters.
    ResetVoters,
    /// Gives a node that knows no other node its first config epoch. A refusal is ignored.
    SetEpoch {
        /// The node.
        node: Name,
        /// The epoch.
        epoch: u64,
    },
    /// Gives slots without an owner to an empty primary.
    AddSlots {
        /// The slots.
        slots: Box<SlotSet>,
        /// The new owner.
        node: Name,
    },
    /// Sets an option of the whole cluster, with `CLUSTER CONFIG-SET`.
    SetOption {
        /// The name of the option.
        name: &'static str,
        /// Its new value.
        value: String,
    },
    /// Makes this replica an empty primary without slots.
    Detach(Name),
    /// Gives each key of these unsharded databases the slot of its name.
    Shard(DatabaseSet),
    /// Gives all keys of each of these sharded databases one slot.
    Unshard(DatabaseSet),
    /// Stops sharing this option, so that each node takes it from its file at its next start.
    UnsetOption(&'static str),
    /// Sets an option on single nodes, with `CONFIG SET`.
    #[non_exhaustive]
    SetLocalOption {
        /// The name of the option.
        name: &'static str,
        /// Its new value, unless that is a secret.
        value: Option<String>,
        /// The nodes that have another value.
        nodes: Vec<Name>,
    },
    /// Creates this ACL user, or replaces all its rules.
    SetUser(String),
    /// Replaces the passwords of the user `default`.
    SetPassword,
    /// Lets the user `default` log in without a password.
    RemovePassword,
    /// Changes the cluster secret on all members.
    RotateSecret,
    /// Waits until the autopilot has reached this number of shards.
    AwaitShards(usize),
    /// Waits until every shard commits writes with synchronous replication.
    AwaitCommits,
    /// Has the autopilot retire a member, and waits until it has left.
    #[non_exhaustive]
    Drain {
        /// The member.
        node: Name,
        /// Its announced hostname, or an empty string.
        hostname: String,
    },
    /// Cancels the drain of this member.
    Undrain(Name),
    /// Makes these nodes the only voters, without the agreement of the present ones.
    ReplaceVoters(Vec<Name>),
    /// Deletes this ACL user, and closes its connections.
    DeleteUser(String),
    /// Waits until the AOF of this node holds its data.
    AwaitAof(Name),
    /// Waits until all members have given the keys of a converted database their new slots.
    AwaitConversion,
    /// Waits until the autopilot has given every shard this number of replicas.
    AwaitReplicas(usize),
}

impl Step {
    /// Returns a stable name for the kind of step, such as `join`, for machine-readable output.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Join(_) => "join",
            Self::CopyFunctions { .. } => "copy-functions",
            Self::Replicate { .. } => "replicate",
            Self::AwaitSync(_) => "await-sync",
            Self::Promote(_) => "promote",
            Self::TakeOver(_) => "take-over",
            Self::Migrate { .. } => "migrate",
            Self::AssignSlots { .. } => "assign-slots",
            Self::CloseSlot { .. } => "close-slot",
            Self::PinToShard(_) => "pin-to-shard",
            Self::Reset(_) => "reset",
            Self::Forget(_) => "forget",
            Self::AddVoter(_) => "add-voter",
            Self::RemoveVoter(_) => "remove-voter",
            Self::Elect(_) => "elect",
            Self::PromoteUnclean(_) => "promote-unclean",
            Self::ResetVoters | Self::ReplaceVoters(_) => "reset-voters",
            Self::SetEpoch { .. } => "set-epoch",
            Self::AddSlots { .. } => "add-slots",
            Self::SetOption { .. } => "set-option",
            Self::Detach(_) => "detach",
            Self::Shard(_) => "shard",
            Self::Unshard(_) => "unshard",
            Self::UnsetOption(_) => "unset-option",
            Self::SetLocalOption { .. } => "set-local-option",
            Self::SetUser(_) => "set-user",
            Self::SetPassword => "set-password",
            Self::RemovePassword => "remove-password",
            Self::RotateSecret => "rotate-secret",
            Self::AwaitShards(_) => "await-shards",
            Self::AwaitCommits => "await-commits",
            Self::Drain { .. } => "drain",
            Self::Undrain(_) => "undrain",
            Self::DeleteUser(_) => "delete-user",
            Self::AwaitAof(_) => "await-aof",
            Self::AwaitConversion => "await-conversion",
            Self::AwaitReplicas(_) => "await-replicas",
        }
    }

    /// Changes `cluster` as a successful execution would, so that a plan can be made in advance.
    pub(crate) fn predict(&self, cluster: &mut Cluster) {
        if let Self::Promote(node)
        | Self::TakeOver(node)
        | Self::Elect(node)
        | Self::PromoteUnclean(node) = self
        {
            return promote(cluster, node.id);
        }
        cluster.nodes.retain_mut(|node| {
            self.predict_for(node);
            !matches!(self, Self::Forget(name) if name.id == node.id)
        });
    }

    fn predict_for(&self, node: &mut Node) {
        let (id, status) = (node.id, &mut node.status);
        match self {
            Self::Join(name) if name.id == id => {
                (node.state, node.primary) = (State::Up, None);
                status.is_cluster_ok = true;
            }
            Self::CopyFunctions { target, .. } if target.id == id => status.function_libraries = 1,
            Self::Replicate { replica, primary } if replica.id == id => {
                (node.primary, status.is_synced) = (Some(primary.id), false);
            }
            Self::AwaitSync(name) if name.id == id => status.is_synced = true,
            Self::Migrate { slots, target, .. }
            | Self::AssignSlots {
                slots,
                node: target,
            } => {
                match target.id == id {
                    true => node.slots.union_with(slots),
                    false => node.slots.subtract(slots),
                }
                (status.open_slots).retain(|open| !slots.contains(slot_of(*open)));
                if let Some(running) = &mut status.migrations {
                    running.retain(|migration| !migration.slot_set().intersects(slots));
                }
            }
            Self::CloseSlot { slot, node } if node.id == id => {
                status.open_slots.retain(|open| slot_of(*open) != *slot);
            }
            Self::AddVoter(name) if name.id == id => node.is_voter = true,
            Self::RemoveVoter(name) if name.id == id => node.is_voter = false,
            Self::ResetVoters => {
                (status.voters, status.sync) = (Voters::default(), None);
                (status.has_reset_voters, node.is_voter) = (true, false);
            }
            Self::ReplaceVoters(names) => {
                node.is_voter = names.iter().any(|name| name.id == id);
                status.resets = status.resets.map(|count| count + 1);
                let former = status.voters.voters.first().cloned();
                let voter = |name: &Name| {
                    let mut voter = former.clone()?;
                    voter.id = name.id.as_str().into();
                    voter.health = VoterHealth::Online;
                    Some(voter)
                };
                status.voters.voters = names.iter().filter_map(voter).collect();
            }
            Self::PinToShard(name) if name.id == id => {
                status.options.insert(REPLICA_MIGRATION.into(), "no".into());
            }
            Self::SetEpoch { node, epoch } if node.id == id => status.config_epoch = *epoch,
            Self::AddSlots { slots, node: owner } if owner.id == id => node.slots.union_with(slots),
            Self::SetOption { name, value } => {
                status.options.insert((*name).into(), value.clone());
            }
            Self::Shard(databases) | Self::Unshard(databases) => {
                status.unsharded = status.unsharded.symmetric_difference(databases);
            }
            Self::Detach(name) if name.id == id => node.primary = None,
            Self::Reset(name) if name.id == id => {
                (node.state, node.primary) = (State::Detached, None);
                status.view.retain(|peer, _| *peer == id);
            }
            _ => {}
        }
    }
}

pub(crate) const fn slot_of(open: OpenSlot) -> Slot {
    match open {
        OpenSlot::Migrating { slot, .. } | OpenSlot::Importing { slot, .. } => slot,
    }
}

/// Returns a text such as `database 0` or `databases 1-15`.
pub(crate) fn name_databases(set: &DatabaseSet) -> String {
    let plural = if set.iter().count() == 1 { "" } else { "s" };
    format!("database{plural} {set}")
}

/// Formats a count with the matching form of a noun.
pub(crate) fn plural(count: usize, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

/// Predicts a failover to `replica`.
fn promote(cluster: &mut Cluster, replica: NodeId) {
    if let Some(node) = cluster.node_mut(replica) {
        node.status.awaits_copies = false;
        if let Some(sync) = &mut node.status.sync {
            sync.state = SyncState::Ok;
        }
    }
    let old = cluster
        .node(replica)
        .and_then(|it| cluster.node(it.primary?));
    let Some((old, slots)) = old.map(|node| (node.id, node.slots.clone())) else {
        return;
    };
    for node in &mut cluster.nodes {
        if node.id == replica {
            (node.primary, node.slots) = (None, slots.clone());
        } else if node.id == old || node.primary == Some(old) {
            (node.primary, node.slots) = (Some(replica), SlotSet::new());
            node.status.is_synced = node.is_up();
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.address.host.is_empty() {
            true => self.id.fmt(f),
            false => self.address.fmt(f),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Join(node) => write!(f, "Join {node} to the cluster"),
            Self::CopyFunctions { source, target } => {
                write!(f, "Copy the function libraries from {source} to {target}")
            }
            Self::Replicate { replica, primary } => {
                write!(f, "Make {replica} a replica of {primary}")
            }
            Self::AwaitSync(node) => write!(f, "Wait until {node} has its primary's data"),
            Self::Promote(node) => write!(f, "Promote {node} with a manual failover"),
            Self::TakeOver(node) => write!(f, "Promote {node} without an election"),
            Self::Migrate {
                slots,
                source,
                target,
                is_atomic,
            } => {
                match (slots.len(), slots.ranges().count()) {
                    (1, _) => write!(f, "Move slot {slots}"),
                    (len, ..=RANGES_SHOWN_MAX) => write!(f, "Move {len} slots ({slots})"),
                    (len, ranges) => write!(f, "Move {len} slots ({ranges} ranges)"),
                }?;
                let method = if *is_atomic { "" } else { ", key by key" };
                write!(f, " from {source} to {target}{method}")
            }
            Self::AssignSlots { slots, node } => {
                write!(
                    f,
                    "Assign {} slots to {node}, without their keys",
                    slots.len()
                )
            }
            Self::CloseSlot { slot, node } => write!(f, "Close the open slot {slot} on {node}"),
            Self::PinToShard(node) => write!(f, "Turn off replica migration on {node}"),
            Self::Reset(node) => write!(f, "Reset {node}, which deletes its data"),
            Self::Forget(node) => write!(f, "Make all nodes forget {node}"),
            Self::AddVoter(node) => write!(f, "Make {node} a voter"),
            Self::RemoveVoter(node) => write!(f, "Remove {node} from the voters"),
            Self::Elect(node) => write!(f, "Promote {node} with a forced election"),
            Self::PromoteUnclean(node) => write!(f, "Promote {node}, although it may lack data"),
            Self::ResetVoters => f.write_str("Turn voter mode off on all running nodes"),
            Self::ReplaceVoters(nodes) => {
                let nodes = Vec::from_iter(nodes.iter().map(Name::to_string));
                write!(f, "Replace the voters with {}", nodes.join(", "))
            }
            Self::SetEpoch { node, epoch } => write!(f, "Give {node} the config epoch {epoch}"),
            Self::AddSlots { slots, node } => write!(f, "Assign slots {slots} to {node}"),
            Self::SetOption { name, value } => write!(f, "Set {name} to {value} in the cluster"),
            Self::Detach(node) => write!(f, "Take {node} out of its shard, which deletes its data"),
            Self::Shard(set) => write!(f, "Shard {}, keeping the keys", name_databases(set)),
            Self::Unshard(set) => write!(f, "Unshard {}, keeping the keys", name_databases(set)),
            Self::UnsetOption(name) => write!(f, "Stop sharing {name}, which overrides the file"),
            Self::SetLocalOption { name, value, nodes } => {
                let value = value.as_deref().unwrap_or("the file's value");
                match &nodes[..] {
                    [node] => write!(f, "Set {name} to {value} on {node}"),
                    _ => write!(f, "Set {name} to {value} on {} nodes", nodes.len()),
                }
            }
            Self::SetUser(name) => write!(f, "Give the user {name} the file's rules"),
            Self::SetPassword => f.write_str("Change the password of the user default"),
            Self::RemovePassword => f.write_str("Let anyone log in as the user default"),
            Self::RotateSecret => f.write_str("Change the cluster secret"),
            Self::AwaitShards(count) => {
                let shards = plural(*count, "shard", "shards");
                write!(f, "Wait until the cluster has {shards}")
            }
            Self::AwaitCommits => f.write_str("Wait until every shard commits writes"),
            Self::Drain { node, hostname } => {
                let space = if hostname.is_empty() { "" } else { " " };
                write!(
                    f,
                    "Drain {node} (ID {:.8}){space}{hostname}",
                    node.id.as_str()
                )
            }
            Self::Undrain(node) => write!(f, "Cancel the drain of {node}"),
            Self::DeleteUser(name) => write!(f, "Delete the user {name}, which the file lacks"),
            Self::AwaitAof(node) => write!(f, "Wait until {node} has written its AOF"),
            Self::AwaitConversion => f.write_str("Wait until all keys have their new slots"),
            Self::AwaitReplicas(count) => {
                let replicas = plural(*count, "replica", "replicas");
                write!(f, "Wait until every shard has {replicas}")
            }
        }
    }
}
