//! The reasons why an edit fails, a node refuses clients, or a cluster has no document.

use core::fmt;

use shoal_slots::NodeId;

use super::edition::Edition;

/// The maximum number of nodes that a message names.
const NAMED_MAX: usize = 10;

/// The reason why an edit has no ordinary reply. The text is a RESP error. Clients repeat a command
/// after `TRYAGAIN` and `CLUSTERDOWN`, so only edits without an effect have those codes.
#[derive(Clone, Debug, Eq, Hash, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum EditError {
    /// Voter mode is off.
    #[error("ERR The shared settings cannot change without voters. Run CLUSTER ADDVOTER first")]
    NoVoters,
    /// A majority of the voters are offline or do not respond.
    #[error(
        "CLUSTERDOWN The shared settings were not changed: this node cannot reach a majority of \
         the voters"
    )]
    NoMajority,
    /// The new document would be longer than [`Edition::MAX_LEN`].
    #[error(
        "ERR The shared settings were not changed: they would exceed {} bytes. Delete users or \
         libraries first",
        Edition::MAX_LEN
    )]
    TooLarge,
    /// The edit has timed out for this reason before it could be committed.
    #[error("TRYAGAIN The shared settings were not changed: {0}")]
    NotCommitted(&'static str),
    /// The edit may be committed, now or later.
    #[error(
        "ERR The voters have not confirmed the change in time. It may still take effect, so check \
         the settings or repeat the command"
    )]
    Unknown,
    /// The edit is committed in this version, but these nodes have not confirmed it.
    #[error(
        "ERR The change is committed in settings version {}, but is not known to be in force on \
         {}. Check cluster_settings_version in CLUSTER INFO there",
        .0,
        Nodes(.1)
    )]
    Lagging(u64, Vec<NodeId>),
}

/// The reason why a node must not serve clients.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The node does not know the newest version.
    #[error("it is asking the voters for the version of the shared settings")]
    AwaitsVoters,
    /// The node lacks the document with this version.
    #[error("it is fetching version {0} of the shared settings")]
    Fetching(u64),
    /// The node has the document, which is not in force yet.
    #[error("it is applying the shared settings")]
    Applying,
    /// The cluster has forgotten the node, which therefore cannot learn the newest version.
    #[error("the voters do not know it, so its shared settings may be outdated")]
    Forgotten,
}

/// The reason why a record names no document.
#[derive(Clone, Debug, Eq, Hash, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Obstacle {
    /// These nodes do not take part in the protocol.
    #[error("'cluster-managed yes' or the cluster's secret is missing on {}", Nodes(.0))]
    Unmanaged(Vec<NodeId>),
    /// These nodes have not reported their settings.
    #[error("no settings were received from {}; start or forget each such node", Nodes(.0))]
    Silent(Vec<NodeId>),
    /// The settings of these nodes are too large for a document.
    #[error("the users and libraries exceed {} bytes on {}", Edition::MAX_LEN, Nodes(.0))]
    TooLarge(Vec<NodeId>),
    /// The settings of the listed nodes differ from those of the first.
    #[error(
        "the users, libraries or cluster-autopilot options on {} differ from those on {}; make \
         them equal",
        Nodes(.1),
        .0
    )]
    Disagreement(NodeId, Vec<NodeId>),
}

struct Nodes<'a>(&'a [NodeId]);

impl fmt::Display for Nodes<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, node) in self.0.iter().take(NAMED_MAX).enumerate() {
            write!(f, "{}{node}", if index == 0 { "" } else { ", " })?;
        }
        match self.0.len().saturating_sub(NAMED_MAX) {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}
