//! What is worth a line in the log though no operator has to act on it.

use alloc::string::String;
use core::fmt;

use shoal_slots::{Epoch, NodeId};

use crate::peer::Peer;

/// Things an operator may want to read in the log.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Notice {
    /// A handshake ended without an answer.
    HandshakeTimedOut {
        /// Where we tried.
        address: String,
    },
    /// A node answers under another id: its address is not its own any more.
    WrongId {
        /// The node that we expected.
        expected: NodeId,
        /// Who answered.
        seen: NodeId,
    },
    /// A connection that we opened led back to us.
    ReachedMyself {
        /// Where we dialled.
        address: String,
        /// The node that should be there; `None` if the operator named the address (`CLUSTER MEET`).
        node: Option<NodeId>,
    },
    /// A peer has the same configEpoch; we took a new one.
    EpochCollision {
        /// The peer.
        with: NodeId,
        /// Our new configEpoch.
        epoch: Epoch,
    },
    /// A peer's epoch is too far ahead to be honest; its packet was ignored.
    EpochImplausible {
        /// The peer.
        from: NodeId,
        /// What it said.
        epoch: Epoch,
    },
    /// FAIL was decided here.
    FailDecided {
        /// About whom.
        node: NodeId,
        /// How many voted, ourselves included.
        votes: usize,
        /// How many were needed.
        quorum: usize,
    },
    /// A slot owner of a newer epoch took slots.
    SlotsTaken {
        /// The new owner.
        by: NodeId,
        /// How many.
        count: usize,
    },
    /// Slots that we were importing are ours: their owner had given them up, and no other node wanted them.
    ImportsClosed {
        /// How many.
        count: usize,
    },
    /// A voter began, or stopped, to say that it cannot reach a node.
    Reported {
        /// About whom.
        node: NodeLabel,
        /// The voter.
        by: NodeLabel,
        /// What it says now.
        failing: bool,
    },
    /// A node of a cluster with another name was not let in.
    KeptOut {
        /// Who it is.
        node: NodeId,
        /// Where it is.
        ip: String,
    },
    /// A peer speaks on the bus and has not shown that it knows the secret (`cluster-auth`).
    Unproven {
        /// Where it is.
        ip: String,
    },
    /// The table is full; a node was not added.
    TableFull,
    /// A peer told us to forget a node, and we did.
    ForgottenByPeer {
        /// Whom.
        node: NodeId,
        /// Who said so.
        told_by: NodeId,
    },
    /// A connection's output queue was over `cluster-link-sendbuf-limit`.
    SendBufferExceeded {
        /// To whom.
        node: NodeId,
    },
    /// A node was marked FAIL because no member supplied its address for a node timeout.
    LostNodeFailed {
        /// The failed node.
        node: NodeId,
    },
}

/// A node as an operator knows it: its id, and the name that it announces for humans.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct NodeLabel {
    /// Its id.
    pub id: NodeId,
    /// `cluster-announce-human-nodename`; often empty.
    pub name: String,
}

impl From<&Peer> for NodeLabel {
    fn from(peer: &Peer) -> Self {
        Self {
            id: peer.id,
            name: peer.human_name.clone(),
        }
    }
}

impl fmt::Display for NodeLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.id, self.name)
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::HandshakeTimedOut { address } => {
                write!(
                    f,
                    "Handshake with {address} timed out: nothing answered there as a cluster node"
                )
            }
            Self::WrongId { expected, seen } => {
                write!(
                    f,
                    "Node {expected} is not at its address any more: {seen} answered there"
                )
            }
            Self::EpochCollision { with, epoch } => {
                write!(
                    f,
                    "WARNING: configEpoch collision with node {with}. configEpoch set to {epoch}"
                )
            }
            Self::EpochImplausible { from, epoch } => {
                write!(
                    f,
                    "Ignoring a packet of {from}: epoch {epoch} is too far ahead to be true"
                )
            }
            Self::LostNodeFailed { node } => write!(
                f,
                "Marking node {node} as failing (no address for longer than the node timeout)"
            ),
            Self::FailDecided {
                node,
                votes,
                quorum,
            } => {
                write!(
                    f,
                    "Marking node {node} as failing (quorum reached: {votes} of {quorum})"
                )
            }
            Self::SlotsTaken { by, count } => write!(f, "Node {by} now owns {count} more slots"),
            Self::ImportsClosed { count } => {
                write!(
                    f,
                    "Took {count} slots that were being imported and that no node claims any more"
                )
            }
            Self::Reported { node, by, failing } => {
                let what = if *failing {
                    "as not reachable"
                } else {
                    "is back online"
                };
                write!(f, "Node {by} reported node {node} {what}.")
            }
            Self::ReachedMyself {
                address,
                node: Some(node),
            } => write!(
                f,
                "At {address}, where node {node} says it is, I reach myself: check its cluster-announce-ip and ports"
            ),
            Self::ReachedMyself {
                address,
                node: None,
            } => write!(f, "The node to meet at {address} is I myself"),
            Self::KeptOut { node, ip } => write!(
                f,
                "Node {node} at {ip} has another cluster-name and is not let in"
            ),
            Self::Unproven { ip } => write!(
                f,
                "A packet of {ip} is not sealed with the cluster's secret (cluster-auth)"
            ),
            Self::TableFull => f.write_str("The node table is full: a node was not added"),
            Self::ForgottenByPeer { node, told_by } => {
                write!(f, "Forgetting node {node}, as told by {told_by}")
            }
            Self::SendBufferExceeded { node } => {
                write!(
                    f,
                    "Freeing the link to {node}: its send buffer is over the limit"
                )
            }
        }
    }
}
