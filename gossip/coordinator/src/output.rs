//! The coordinator's outputs, which form a single ordered queue.

use alloc::boxed::Box;
use alloc::string::String;
use core::fmt;

use bytes::Bytes;
use shoal_gossip::{LinkId, Transmit, UnresolvedAddress};
use shoal_replication::{ElectionError, ManualFailoverError, ManualKind, PauseError, VoteError};
use shoal_slots::{ClusterState, Epoch, Instant, NodeId, ReplOffset, SlotSet};

/// An action for the driver. The enum is exhaustive because a driver must handle every variant.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Output {
    /// Write a packet to a cluster bus link.
    Transmit(Transmit),
    /// Open a cluster bus link, then report
    /// [`LinkChange::Connected`](shoal_gossip::LinkChange::Connected) or `ConnectFailed`.
    Connect {
        /// The ID of the new link.
        link: LinkId,
        /// The peer's announced IP address or host name.
        ip: String,
        /// The bus port.
        port: u16,
    },
    /// Close a cluster bus link.
    Close {
        /// The link to close.
        link: LinkId,
    },
    /// Resolve a peer's host name, then report [`Input::LookedUp`](crate::Input::LookedUp).
    LookUp(UnresolvedAddress),
    /// Save nodes.conf. Always sync the new file before it replaces the old one, or a power loss can
    /// destroy both.
    Save {
        /// Whether the file must be synced to disk before any later output is executed.
        fsync: bool,
    },
    /// The nodes or slot owners have changed. Rebuild the routing table for client commands from
    /// [`Cluster::view`](shoal_gossip::Cluster::view).
    View,
    /// Start replicating from this primary. Emitted again if its address changes.
    Replicate {
        /// The primary.
        primary: NodeId,
        /// The primary's IP address or host name.
        host: String,
        /// The primary's client port.
        port: u16,
    },
    /// This node is now a primary. Stop replicating.
    StopReplicating,
    /// This node has left its cluster: delete every key.
    DropAll,
    /// These slots belong to another node: delete their keys.
    DropSlots(Box<SlotSet>),
    /// This replica was promoted, and the driver must report which slots have keys by sending
    /// [`Input::Loaded`](crate::Input::Loaded). If the old primary was migrating slots, the dataset
    /// may have keys in slots that this node does not own.
    NameSlots,
    /// Pause client writes, then report the final offset with
    /// [`Input::WritesPaused`](crate::Input::WritesPaused).
    PauseWrites {
        /// When to resume writes if no [`Output::ResumeWrites`] has arrived by then.
        until: Instant,
    },
    /// Resume the paused writes. This output is omitted if a replica may have won an election whose
    /// result has not arrived, so the driver must also observe the deadline of the pause.
    ResumeWrites,
    /// A manual failover is waiting for this replica to catch up. Report
    /// [`Input::Data`](crate::Input::Data) as soon as the replication offset reaches this value.
    AwaitOffset(ReplOffset),
    /// Deliver a Pub/Sub message to this node's subscribers.
    Deliver {
        /// The channel.
        channel: Bytes,
        /// The message.
        message: Bytes,
        /// Whether the message was sent with `SPUBLISH`.
        shard: bool,
    },
    /// Write a line to the server log.
    Notice(Notice),
}

/// An event for the server log. The messages match Redis where it has an equivalent.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Notice {
    /// A notice from the membership layer.
    Membership(shoal_gossip::Notice),
    /// This node's view of the cluster state changed to `ok` or `fail`.
    StateChanged(ClusterState),
    /// A node was flagged FAIL.
    NodeFailed(NodeId),
    /// A node's FAIL flag was cleared.
    NodeRecovered(NodeId),
    /// Another node is using this node's ID.
    OwnIdSeen {
        /// The other node's IP address.
        ip: String,
    },
    /// This node became a replica of another primary.
    BecameReplica {
        /// The primary.
        primary: NodeId,
    },
    /// This replica is migrating to an orphaned primary (one without working replicas).
    Migrates {
        /// The orphaned primary that this replica moves to.
        to: NodeId,
    },
    /// This replica scheduled an election.
    ElectionScheduled,
    /// This replica cannot run for election, or did not win.
    CannotStand(ElectionError),
    /// This replica requested votes.
    VotesRequested {
        /// The epoch of the election.
        epoch: Epoch,
    },
    /// This replica won the election.
    Elected {
        /// The epoch of the election.
        epoch: Epoch,
    },
    /// This node took over its primary's slots, with or without an election.
    TookOver {
        /// This node's new config epoch.
        epoch: Epoch,
    },
    /// This primary granted its vote.
    Voted {
        /// The candidate.
        to: NodeId,
        /// The epoch of the election.
        epoch: Epoch,
    },
    /// This primary refused its vote.
    VoteDenied {
        /// The candidate.
        to: NodeId,
        /// The reason for the refusal.
        why: VoteError,
    },
    /// This replica accepted `CLUSTER FAILOVER`.
    ManualAccepted(ManualKind),
    /// The primary is shutting down, and this replica is taking over.
    InheritanceAccepted,
    /// The primary is shutting down, but this replica cannot take over.
    InheritanceRefused(ManualFailoverError),
    /// A replica of this primary requested a manual failover.
    ManualRequested {
        /// The replica.
        by: NodeId,
    },
    /// A manual failover request was ignored.
    ManualIgnored {
        /// The sender of the request.
        by: NodeId,
        /// The reason why the manual failover request was ignored.
        why: PauseError,
    },
    /// A manual failover timed out.
    ManualTimedOut,
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Membership(notice) => notice.fmt(f),
            Self::StateChanged(ClusterState::Ok) => f.write_str("Cluster state changed: ok"),
            Self::StateChanged(ClusterState::Fail) => f.write_str("Cluster state changed: fail"),
            Self::NodeFailed(node) => write!(f, "Node {node} is failing now"),
            Self::NodeRecovered(node) => {
                write!(f, "Clear FAIL state for node {node}: is reachable again.")
            }
            Self::OwnIdSeen { ip } => write!(
                f,
                "Ignoring packets from {ip}, which uses this node's ID; check whether nodes.conf was copied"
            ),
            Self::BecameReplica { primary } => {
                write!(f, "Reconfiguring myself as a replica of {primary}")
            }
            Self::Migrates { to } => write!(f, "Migrating to orphaned master {to}"),
            Self::ElectionScheduled => f.write_str("Start of election"),
            Self::CannotStand(why) => write!(f, "Currently unable to failover: {why}"),
            Self::VotesRequested { epoch } => {
                write!(f, "Starting a failover election for epoch {epoch}.")
            }
            Self::Elected { .. } => f.write_str("Failover election won: I'm the new master."),
            Self::TookOver { epoch } => {
                write!(f, "configEpoch set to {epoch} after successful failover")
            }
            Self::Voted { to, epoch } => {
                write!(f, "Failover auth granted to {to} for epoch {epoch}")
            }
            Self::VoteDenied { to, why } => write!(f, "Failover auth denied to {to}: {why}"),
            Self::ManualAccepted(kind) => f.write_str(match kind {
                ManualKind::Plain => "Manual failover user request accepted.",
                ManualKind::Force => "Forced failover user request accepted.",
                ManualKind::Takeover => "Taking over the master (user request).",
            }),
            Self::InheritanceAccepted => f.write_str("Forced failover primary request accepted."),
            Self::InheritanceRefused(why) => write!(
                f,
                "Primary is shutting down, but this replica cannot take over: {why}"
            ),
            Self::ManualRequested { by } => {
                write!(f, "Manual failover requested by replica {by}.")
            }
            Self::ManualIgnored { by, why } => {
                write!(
                    f,
                    "Ignoring the manual failover request from node {by}: {why}"
                )
            }
            Self::ManualTimedOut => f.write_str("Manual failover timed out."),
        }
    }
}
