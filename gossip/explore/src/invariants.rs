//! Cluster-wide invariants.

use core::hash::{BuildHasher, Hash, Hasher};
use std::collections::BTreeSet;

use foldhash::quality::FixedState;
use shoal_gossip::Gossip;
use shoal_slots::{Epoch, Slot, SlotSet};

use crate::member::{Member, name};
use crate::nodes::{NodeName, SIZE};
use crate::record::Record;

/// The parts of a node's state that the invariants depend on.
#[derive(Clone, Debug)]
pub(crate) struct Summary {
    pub(crate) node: NodeName,
    pub(crate) alive: bool,
    pub(crate) epoch: Epoch,
    pub(crate) primary: Option<NodeName>,
    /// The slots that this node owns in its own view.
    pub(crate) serves: SlotSet,
    /// The epochs in which this node was elected.
    pub(crate) elected: BTreeSet<Epoch>,
    /// A hash of this node's slot map.
    table: u64,
    covered: bool,
    /// An error message if this node's state is acceptable only temporarily, for example because
    /// its shard owns no slots. The error is reported if the cluster stops changing in this state.
    final_violation: Option<String>,
    /// This node's slot map as text.
    pub(crate) owners: String,
}

impl Summary {
    pub(crate) fn of(member: &Member) -> Self {
        let mut summary = Self {
            node: member.node,
            alive: member.process.is_some(),
            epoch: Epoch(0),
            primary: None,
            serves: SlotSet::new(),
            elected: member.record.elected.clone(),
            table: 0,
            covered: false,
            final_violation: None,
            owners: "dead".into(),
        };
        let Some(process) = &member.process else {
            return summary;
        };
        let gossip = process.coordinator.gossip();
        let mut table = FixedState::with_seed(0).build_hasher();
        let mut owners = Vec::new();
        for node in gossip.nodes().filter(|node| gossip.is_voter(&node.id)) {
            let slots = gossip.slots_of(&node.id);
            (node.id, &slots).hash(&mut table);
            let (owner, epoch) = (name(&node.id), node.config_epoch);
            owners.push(format!("{owner}@{epoch} owns {}", ranges(&slots)));
        }
        let primary = gossip.my_primary();
        summary.primary = primary.and_then(|primary| NodeName::of(&primary.id));
        summary.epoch = gossip.config_epoch();
        summary.serves = gossip.slots_of(&gossip.my_id()).clone();
        summary.table = table.finish();
        summary.covered = gossip.slot_counts().assigned == 16384;
        summary.final_violation = final_violation(member.node, gossip, &member.record);
        summary.owners = owners.join(", ");
        summary
    }
}

/// Checks that no two nodes were elected in the same epoch.
///
/// If `unique_epochs` is set, also checks that no two nodes serve the same slot with the same
/// config epoch. That second check is valid only if all epochs come from elections. Without an
/// election, two nodes can legitimately take the same epoch.
pub(crate) fn one_primary(members: [&Summary; SIZE], unique_epochs: bool) -> Result<(), String> {
    for (index, one) in members.iter().enumerate() {
        for other in members.iter().skip(index + 1) {
            if let Some(epoch) = one.elected.intersection(&other.elected).next() {
                return Err(format!(
                    "{} and {} were both elected in epoch {epoch}",
                    one.node, other.node
                ));
            }
            let both = one.epoch == other.epoch && one.serves.intersects(&other.serves);
            if unique_epochs && both {
                let epoch = one.epoch;
                return Err(format!(
                    "{} and {} serve the same slot with epoch {epoch}",
                    one.node, other.node
                ));
            }
        }
    }
    Ok(())
}

pub(crate) fn ranges(slots: &SlotSet) -> String {
    let text = |range: core::ops::RangeInclusive<Slot>| {
        if range.start() == range.end() {
            range.start().to_string()
        } else {
            format!("{}-{}", range.start(), range.end())
        }
    };
    slots.ranges().map(text).collect::<Vec<_>>().join(" ")
}

/// Checks a node after the cluster has stopped changing. Returns an error message in these cases:
///
/// - The node's shard owns no slots. This is allowed if `CLUSTER FAILOVER TAKEOVER` made the node a
///   primary without slots.
/// - The node has lost a slot that was migrated to it.
/// - A slot that the node won in an election now belongs to an owner with an older epoch.
fn final_violation(node: NodeName, gossip: &Gossip, record: &Record) -> Option<String> {
    let me = gossip.myself();
    let head = me.primary.unwrap_or(me.id);
    if !gossip.is_voter(&head) && !record.empty {
        return Some(format!("{node} is left in a shard that owns no slots"));
    }
    if let Some(slot) = record
        .moved_here
        .iter()
        .find(|slot| gossip.slot_owner(**slot) != Some(me.id))
    {
        return Some(format!(
            "{node} lost slot {slot}, whose keys were migrated to it"
        ));
    }
    let (epoch, won) = record.won.as_ref()?;
    let older = gossip
        .nodes()
        .find(|peer| peer.config_epoch < *epoch && gossip.slots_of(&peer.id).intersects(won))?;
    let owner = name(&older.id);
    Some(format!(
        "{node} was elected in epoch {epoch}, but {owner} owns its slots with the older epoch {}",
        older.config_epoch
    ))
}

/// Checks the final state: all running nodes have the same slot map, every slot has an owner, and
/// no node has a `final_violation`.
pub(crate) fn agreement(members: [&Summary; SIZE]) -> Result<(), String> {
    let mut living = members.into_iter().filter(|member| member.alive);
    let Some(first) = living.next() else {
        return Ok(());
    };
    if !first.covered {
        return Err(format!(
            "{} sees slots without an owner: {}",
            first.node, first.owners
        ));
    }
    for member in members {
        if let Some(final_violation) = &member.final_violation {
            return Err(final_violation.clone());
        }
    }
    match living.find(|other| other.table != first.table) {
        Some(other) => Err(format!(
            "{} and {} never agree on the slot owners: {} versus {}",
            first.node, other.node, first.owners, other.owners
        )),
        None => Ok(()),
    }
}
