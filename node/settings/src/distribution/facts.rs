//! A node's knowledge of its cluster.

use std::collections::BTreeSet;

use shoal_record::Position;
use shoal_slots::NodeId;

use super::edition::Revision;

/// The input of [`Distribution::handle_facts`](super::Distribution::handle_facts). The default
/// describes a replica without a cluster.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct Facts {
    /// The ID of this node's cluster, once that is durable.
    pub cluster: Option<String>,
    /// This node's committed record, or `None` unless voter mode is on.
    pub record: Option<RecordFacts>,
    /// All members, including this node.
    pub members: BTreeSet<NodeId>,
    /// The members that are not suspected of having failed, including this node.
    pub reachable: BTreeSet<NodeId>,
    /// The members without data, which adopt the first document of the others.
    pub arbiters: BTreeSet<NodeId>,
    /// Whether this node is a primary.
    pub is_primary: bool,
    /// Whether this node has run outside the protocol since the document that the register names.
    pub was_unmanaged: bool,
}

impl Facts {
    /// Returns the revision that the register names.
    pub(super) fn committed(&self) -> Option<Revision> {
        self.record.as_ref()?.committed
    }

    /// Returns the record, if a majority of its voters are online.
    pub(super) fn record_with_majority(&self) -> Option<&RecordFacts> {
        let record = self.record.as_ref();
        record.filter(|it| it.has_majority(|voter| it.online_voters.contains(voter)))
    }
}

/// The parts of a committed record that concern the settings. The register must be durable.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct RecordFacts {
    /// The ID and the version of the record.
    pub position: Position,
    /// The version of the register, which may be absent.
    pub register: Position,
    /// The value of the register.
    pub committed: Option<Revision>,
    /// All voters.
    pub voters: BTreeSet<NodeId>,
    /// The voters that are reachable, have their stored state, and know this node.
    pub online_voters: BTreeSet<NodeId>,
    /// Whether a voter has reported that it does not know this node.
    pub is_unknown: bool,
    /// Whether this node has stored a change of the voters, and does not know whether it is committed.
    pub is_changing_voters: bool,
    /// The nodes that must agree on the first document.
    pub electorate: Electorate,
}

impl RecordFacts {
    /// Describes a record without voters, whose register is absent and has the version `register`.
    #[must_use]
    pub const fn new(position: Position, register: Position) -> Self {
        Self {
            position,
            register,
            committed: None,
            voters: BTreeSet::new(),
            online_voters: BTreeSet::new(),
            is_unknown: false,
            is_changing_voters: false,
            electorate: Electorate::Undecided,
        }
    }

    /// Returns whether `counts` holds for a majority of the voters.
    pub(super) fn has_majority(&self, counts: impl Fn(&NodeId) -> bool) -> bool {
        self.voters.iter().filter(|it| counts(it)).count() * 2 > self.voters.len()
    }
}

/// The nodes whose local settings must be equal to become the first document.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Electorate {
    /// The record has no cluster ID yet, so no document may be made.
    Undecided,
    /// The online voters, because the cluster is being founded.
    Voters,
    /// All members.
    Members,
}
