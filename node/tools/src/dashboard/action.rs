//! The changes that an operator can request, and their translation into lifecycle goals.

use serde::Deserialize;
use shoal_lifecycle::{Goal, Measure, NodeId, NodeRef};
use shoal_observer::{Health, Node, Role};
use shoal_slots::{Slot, SlotSet};

use crate::remote::Address;

/// An action requested by the browser. Members are named by node ID, and new nodes by address.
#[derive(Debug, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Action {
    /// Starts a manual failover. If `node` is a replica, it is promoted. If `node` is a primary,
    /// its replica with the least lag is promoted.
    HandOver { node: String },
    /// Promotes the replica `node`, whose primary is down, without an election.
    ForceFailover { node: String },
    /// Migrates `slots` slots to another primary while the cluster keeps serving clients.
    MoveSlots {
        from: String,
        to: String,
        slots: u16,
    },
    /// Adds an empty node as a replica of `primary`, or else to the shard with the fewest nodes.
    AddReplica {
        address: String,
        primary: Option<String>,
    },
    /// Adds a shard of empty nodes.
    AddShard {
        primary: String,
        replicas: Vec<String>,
    },
    /// Evens out the shards.
    Rebalance { by: Quantity },
    /// Drains and removes the shard of `node`.
    RemoveShard { node: String },
    /// Replaces the member `node` by the empty node at `address`.
    Replace {
        node: String,
        address: String,
        force: bool,
    },
}

/// The quantity that a rebalance evens out.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Quantity {
    Slots,
    Keys,
    Memory,
}

/// The goal of an [`Action`], with the texts that describe it to the operator.
#[derive(Debug)]
pub(super) struct Task {
    pub(super) goal: Goal,
    pub(super) title: String,
    /// The message after success.
    pub(super) done: String,
    /// The reason why the plan is empty, if it is.
    pub(super) unneeded: String,
    /// The nodes for which the observer reports the result as a promotion or a slot migration.
    pub(super) nodes: Vec<String>,
}

impl Action {
    /// Resolves the action against the cluster's current `nodes`.
    ///
    /// # Errors
    /// Returns a message for the operator if the action names an unknown or unsuitable node.
    pub(super) fn resolve(&self, nodes: &[Node]) -> Result<Task, String> {
        Ok(match self {
            Self::HandOver { node } => {
                let replica = failover_candidate(nodes, find(nodes, node)?)?;
                promotion(Goal::Promote(node_ref(replica)?), "Fail over", replica)
            }
            Self::ForceFailover { node } => {
                let replica = find(nodes, node)?;
                let goal = Goal::ForceFailover(node_ref(replica)?);
                promotion(goal, "Force a failover", replica)
            }
            Self::MoveSlots { from, to, slots } => {
                let (from, to) = (find(nodes, from)?, find(nodes, to)?);
                let slots = Box::new(choose_slots(from, to, *slots)?);
                let route = format!("from {} to {}", from.address, to.address);
                Task {
                    title: format!("Migrate slots {slots} {route}"),
                    done: format!("Slots {slots} moved {route}"),
                    unneeded: format!("{} already owns these slots", to.address),
                    nodes: vec![from.id.clone(), to.id.clone()],
                    goal: Goal::MoveSlots {
                        slots,
                        to: node_ref(to)?,
                    },
                }
            }
            Self::AddReplica { address, primary } => Task {
                goal: Goal::AddReplica {
                    new: parse(address)?,
                    of: (primary.as_ref().map(|id| node_ref(find(nodes, id)?))).transpose()?,
                },
                title: format!("Add {address} as a replica"),
                done: format!("Added {address} as a replica"),
                unneeded: format!("{address} already belongs to a cluster"),
                nodes: Vec::new(),
            },
            Self::AddShard { primary, replicas } => Task {
                goal: Goal::AddShard {
                    primary: parse(primary)?,
                    replicas: (replicas.iter().map(|it| parse(it))).collect::<Result<_, _>>()?,
                },
                title: format!("Add a shard with the primary {primary}"),
                done: format!("Added the shard of {primary}. Rebalance to give it slots"),
                unneeded: "The shard is already in the cluster".into(),
                nodes: Vec::new(),
            },
            Self::Rebalance { by } => {
                let (measure, name) = match by {
                    Quantity::Slots => (Measure::Slots, "slots"),
                    Quantity::Keys => (Measure::Keys, "keys"),
                    Quantity::Memory => (Measure::Memory, "memory"),
                };
                Task {
                    goal: Goal::Rebalance(measure),
                    title: format!("Rebalance by {name}"),
                    done: format!("Rebalanced the cluster by {name}"),
                    unneeded: "No migration would make the shards more even".into(),
                    nodes: Vec::new(),
                }
            }
            Self::RemoveShard { node } => {
                let node = find(nodes, node)?;
                let address = &node.address;
                Task {
                    goal: Goal::RemoveShard(node_ref(node)?),
                    title: format!("Remove the shard of {address}"),
                    done: format!("Removed the shard of {address}. Its nodes can be stopped"),
                    unneeded: format!("{address} is not a member of this cluster"),
                    nodes: Vec::new(),
                }
            }
            Self::Replace {
                node,
                address,
                force,
            } => {
                let old = find(nodes, node)?;
                Task {
                    goal: Goal::Replace {
                        old: node_ref(old)?,
                        new: parse(address)?,
                        force: *force,
                    },
                    title: format!("Replace {} with {address}", old.address),
                    done: format!("Replaced {} with {address}", old.address),
                    unneeded: format!("{} is not a member of this cluster", old.address),
                    nodes: Vec::new(),
                }
            }
        })
    }

    /// Returns a healthy node that stays in the cluster, from which the operation discovers the
    /// others. If there is none, returns any healthy node, so that the planner reports the reason.
    pub(super) fn entry_point<'a>(&self, nodes: &'a [Node]) -> Result<&'a Node, String> {
        let shard = |node: &'a Node| node.primary.as_ref().unwrap_or(&node.id);
        let is_leaving = |member: &'a Node| match self {
            Self::RemoveShard { node } => find(nodes, node).map(shard) == Ok(shard(member)),
            Self::Replace { node, .. } => *node == member.id,
            _ => false,
        };
        let healthy = nodes.iter().filter(|node| node.health == Health::Well);
        let best = healthy.min_by_key(|node| is_leaving(node));
        best.ok_or_else(|| "No node of the cluster is reachable and healthy".into())
    }
}

pub(super) fn find<'a>(nodes: &'a [Node], id: &str) -> Result<&'a Node, String> {
    let node = nodes.iter().find(|node| node.id == id);
    node.ok_or_else(|| format!("Node {id} is not in this cluster"))
}

pub(super) fn parse(address: &str) -> Result<shoal_lifecycle::Address, String> {
    address.parse::<Address>().map(Into::into)
}

fn node_ref(node: &Node) -> Result<NodeRef, String> {
    let id = NodeId::parse(node.id.as_bytes());
    id.map(NodeRef::Id).map_err(|error| error.to_string())
}

fn promotion(goal: Goal, verb: &str, replica: &Node) -> Task {
    let address = &replica.address;
    Task {
        goal,
        title: format!("{verb} to {address}"),
        done: format!("Failover complete: {address} is now the primary"),
        unneeded: format!("{address} is already a primary"),
        nodes: vec![replica.id.clone()],
    }
}

/// Returns `node` if it is a replica, or else its healthy replica with the least lag.
fn failover_candidate<'a>(nodes: &'a [Node], node: &'a Node) -> Result<&'a Node, String> {
    if node.role == Role::Replica {
        return Ok(node);
    }
    let replicas = nodes.iter().filter(|other| {
        other.primary.as_ref() == Some(&node.id)
            && other.health == Health::Well
            && other.connected != Some(false)
    });
    let best = replicas.min_by_key(|replica| replica.lag.unwrap_or(u64::MAX));
    best.ok_or_else(|| format!("{} has no healthy, connected replica", node.address))
}

/// Selects the slots to migrate: the `count` highest slots of `from`, so that its remaining slots
/// stay in few ranges.
fn choose_slots(from: &Node, to: &Node, count: u16) -> Result<SlotSet, String> {
    for node in [from, to] {
        if node.role != Role::Primary {
            return Err(format!("{} is not a primary", node.address));
        }
    }
    if from.id == to.id {
        return Err("The source and the target are the same node".into());
    }
    let slots = from.slots.iter().rev();
    let slots = slots.flat_map(|(first, last)| (*first..=*last).rev());
    let slots: SlotSet = slots.take(count.into()).filter_map(Slot::new).collect();
    if slots.is_empty() {
        return Err(format!("{} has no slots to migrate", from.address));
    }
    Ok(slots)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slot_migration_selects_highest_slots_and_rejects_invalid_requests() {
        let mut from = Node::new("a", "10.0.0.1:7000");
        from.slots = vec![(0, 99), (200, 209)];
        let to = Node::new("b", "10.0.0.2:7000");
        let slots = choose_slots(&from, &to, 15).unwrap();
        assert_eq!(slots.to_string(), "95-99 200-209");
        assert!(choose_slots(&from, &from, 15).is_err());
        assert!(choose_slots(&to, &from, 15).is_err());
        assert!(choose_slots(&from, &to, 0).is_err());
    }

    #[test]
    fn entry_point_is_a_healthy_node_outside_the_removed_shard() {
        let mut nodes = ["a", "b", "c", "d"].map(|id| Node::new(id, "10.0.0.1:7000"));
        nodes[1].primary = Some("a".into());
        nodes[2].health = Health::Failed;
        let action = Action::RemoveShard { node: "b".into() };
        assert_eq!(action.entry_point(&nodes).unwrap().id, "d");
    }
}
