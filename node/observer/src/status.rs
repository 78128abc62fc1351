//! The rules that derive events from changes of cluster state.

use std::collections::{BTreeMap, BTreeSet};

use shoal_gossip::nodes_conf::NodeLine;
use shoal_gossip::wire::NodeFlags;
use shoal_slots::SLOT_COUNT;

use crate::message::Kind;

/// The state of every node at one time. `N` identifies a node: an ID, a port or a simulated host.
///
/// A program that has its own view of a cluster compares snapshots to get the events that an
/// [`Observer`](crate::Observer) reports.
///
/// ```
/// use shoal_observer::{Kind, Snapshot};
///
/// let before = Snapshot::default();
/// let mut after = before.clone();
/// after.nodes.entry(7000).or_default().failed = true;
/// assert_eq!(after.changes_since(&before), [(Kind::Failed, vec![7000])]);
/// assert_eq!(before.changes_since(&after), [(Kind::Recovered, vec![7000])]);
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Snapshot<N> {
    /// The status of each node. A missing node has the default status.
    pub nodes: BTreeMap<N, Status>,
    /// The number of slots that clients can use.
    pub served: usize,
}

impl<N: Copy + Ord> Snapshot<N> {
    /// Compares this snapshot with the earlier snapshot `before`, and returns each kind of event
    /// that occurred in between, with the affected nodes.
    ///
    /// The kinds are listed in the order in which they occur during a failover, and the nodes in
    /// ascending order.
    #[must_use]
    pub fn changes_since(&self, before: &Self) -> Vec<(Kind, Vec<N>)> {
        let nodes: BTreeSet<&N> = self.nodes.keys().chain(before.nodes.keys()).collect();
        let mut changes = Vec::new();
        for (kind, applies) in RULES {
            let affected = nodes.iter().map(|node| **node);
            let affected = affected.filter(|node| applies(before.status(node), self.status(node)));
            changes.push((kind, Vec::from_iter(affected)));
        }
        changes.retain(|(_, nodes)| !nodes.is_empty());
        changes.extend(coverage_change(before.served, self.served).map(|kind| (kind, Vec::new())));
        changes
    }

    /// Returns the status of a node.
    #[must_use]
    pub fn status(&self, node: &N) -> Status {
        self.nodes.get(node).copied().unwrap_or_default()
    }
}

impl<N> Default for Snapshot<N> {
    fn default() -> Self {
        let nodes = BTreeMap::new();
        Self { nodes, served: 0 }
    }
}

/// The failure flags and slot ownership of a node. A change of any field produces an event.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Status {
    /// Whether the node is suspected down, that is, flagged PFAIL by at least one peer.
    pub suspected: bool,
    /// Whether the node is marked as failed, that is, flagged FAIL by at least one peer.
    pub failed: bool,
    /// Whether the node is a primary that owns slots.
    pub owns_slots: bool,
}

impl Status {
    /// Returns whether the node is flagged PFAIL or FAIL.
    #[must_use]
    pub const fn is_flagged(self) -> bool {
        self.suspected || self.failed
    }

    /// Returns the events that occurred if a node's status changed from `before` to `self`.
    pub(crate) fn changes_since(self, before: Self) -> impl Iterator<Item = Kind> {
        let rules = RULES.into_iter();
        rules.filter_map(move |(kind, applies)| applies(before, self).then_some(kind))
    }
}

impl From<&NodeLine> for Status {
    fn from(line: &NodeLine) -> Self {
        Self {
            suspected: line.flags.contains(NodeFlags::PFAIL),
            failed: line.flags.contains(NodeFlags::FAIL),
            owns_slots: !line.slots.is_empty(),
        }
    }
}

/// An event kind, and a predicate on a node's old and new status that returns `true` if that event
/// has occurred.
type Rule = (Kind, fn(Status, Status) -> bool);

const RULES: [Rule; 5] = [
    (Kind::Suspected, |old, new| {
        !old.is_flagged() && new.suspected
    }),
    (Kind::Failed, |old, new| !old.failed && new.failed),
    (Kind::Recovered, |old, new| {
        old.is_flagged() && !new.is_flagged()
    }),
    (Kind::Promoted, |old, new| !old.owns_slots && new.owns_slots),
    (Kind::Replaced, |old, new| old.owns_slots && !new.owns_slots),
];

/// Returns the kind of event to emit when the number of served slots changes from `old` to `new`.
/// Returns `None` if the numbers are equal.
pub(crate) fn coverage_change(old: usize, new: usize) -> Option<Kind> {
    let full = new == usize::from(SLOT_COUNT);
    (new != old).then_some(if full { Kind::Served } else { Kind::Unserved })
}
