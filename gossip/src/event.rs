//! The outputs of the state machine: packets and events in one ordered queue.
//!
//! A vote or an epoch must be on disk before it is sent, so a call that changes nodes.conf queues
//! [`Event::ConfigChanged`] before its packets. After `ConfigChanged { fsync: true }`, the driver
//! must hold back every later [`Transmit`] until the save completes. Each call queues at most one
//! `ConfigChanged` and one [`Event::ViewChanged`], ahead of all its other outputs.

use alloc::boxed::Box;
use alloc::string::String;

use bytes::Bytes;
use shoal_slots::{ClusterState, Epoch, NodeId, ReplOffset, SlotSet, UnresolvedAddress};

use crate::notice::Notice;

/// Identifies one TCP connection of the cluster bus. IDs are never reused.
///
/// The state machine assigns the IDs of outbound connections ([`Event::Connect`]). The driver
/// assigns those of inbound connections ([`LinkChange::Accepted`]), and must set the
/// [`LinkId::INBOUND`] bit in them.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct LinkId(pub u64);

impl LinkId {
    /// The bit that is set in inbound IDs and clear in outbound IDs.
    pub const INBOUND: u64 = 1 << 63;

    /// Returns the ID of the `n`th inbound connection.
    #[must_use]
    pub const fn inbound(n: u64) -> Self {
        Self(n | Self::INBOUND)
    }

    /// Returns whether the peer opened the connection.
    #[must_use]
    pub const fn is_inbound(self) -> bool {
        self.0 & Self::INBOUND != 0
    }
}

/// A connection event that the driver reports.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum LinkChange {
    /// A peer connected to this node's bus port.
    Accepted {
        /// The remote address of the connection.
        peer_ip: String,
        /// The local address of the connection.
        local_ip: String,
    },
    /// The connection requested by [`Event::Connect`] is established.
    Connected {
        /// The local address of the connection.
        local_ip: String,
    },
    /// The connection requested by [`Event::Connect`] failed.
    ConnectFailed,
    /// Like [`LinkChange::ConnectFailed`], but the host refused the connection (`ECONNREFUSED`).
    ConnectRefused,
    /// The connection was closed by end of file or an error.
    Closed,
    /// The number of bytes waiting to be written to the connection. The driver should report this
    /// whenever the output queue is not empty.
    SendBuffer {
        /// The number of queued bytes.
        bytes: u64,
    },
}

/// A packet to write to a connection.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Transmit {
    /// The connection to write to. It was open when the packet was queued.
    pub link: LinkId,
    /// The whole packet. Broadcasts share one buffer.
    pub packet: Bytes,
}

/// An output that the driver must handle in queue order.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Output {
    /// A packet to write.
    Transmit(Transmit),
    /// An event to handle.
    Event(Event),
}

/// A replica's request for a vote in a failover election (FAILOVER_AUTH_REQUEST).
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct VoteRequest {
    /// The candidate.
    pub from: NodeId,
    /// The candidate's currentEpoch, which is the epoch of the election.
    pub current_epoch: Epoch,
    /// The configEpoch of the candidate's primary.
    pub config_epoch: Epoch,
    /// The slots that the candidate claims.
    pub slots: SlotSet,
    /// FORCEACK: whether to vote even though the primary is up, as in a manual failover.
    pub force: bool,
}

/// A request or notification for the driver.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Event {
    /// Open a connection, and report [`LinkChange::Connected`] or [`LinkChange::ConnectFailed`].
    Connect {
        /// The ID of the new connection.
        link: LinkId,
        /// The peer's announced address, which may be a hostname.
        ip: String,
        /// The bus port.
        port: u16,
    },
    /// Close a connection. The state machine has already removed it.
    Close {
        /// The connection to close.
        link: LinkId,
    },
    /// Resolve a hostname through DNS to find an unreachable member, and pass the addresses to
    /// [`Gossip::handle_dns_result`](crate::Gossip::handle_dns_result).
    LookUp(UnresolvedAddress),
    /// [`Cluster::nodes_conf`](crate::Cluster::nodes_conf) changed and must be saved.
    ///
    /// Always sync the new file before it replaces the old one, or a power loss can destroy both.
    ConfigChanged {
        /// Whether the file must be synced to disk before any later packet is sent.
        fsync: bool,
    },
    /// The nodes or slot owners changed, so the driver must rebuild its routing table with
    /// [`Cluster::view`](crate::Cluster::view).
    ViewChanged,
    /// This node's cluster state changed between `ok` and `fail`.
    StateChanged(ClusterState),
    /// A node was flagged FAIL, by a quorum of failure reports or by a FAIL message.
    NodeFailed(NodeId),
    /// A node's FAIL flag was cleared.
    NodeRecovered(NodeId),
    /// Another node changed its role.
    RoleChanged(NodeId),
    /// A node was removed from the table, for example by `CLUSTER FORGET`.
    NodeRemoved(NodeId),
    /// Another node took over these slots from this node. Their keys must be deleted.
    SlotsLost(Box<SlotSet>),
    /// Start replicating from `primary`. The node table is already updated.
    BecomeReplicaOf {
        /// The new primary.
        primary: NodeId,
    },
    /// `CLUSTER RESET` or `CLUSTER REPLICATE NO ONE` turned this replica into a primary. Stop
    /// replicating and flush the dataset.
    BecomePrimary,
    /// The address of this node's primary changed.
    PrimaryAddressChanged,
    /// A replica requests this node's vote.
    VoteRequested(Box<VoteRequest>),
    /// A voter granted its vote to this node.
    VoteReceived {
        /// The voter.
        from: NodeId,
        /// The voter's currentEpoch.
        epoch: Epoch,
    },
    /// A replica asks this primary to pause writes for a manual failover (MFSTART).
    ManualFailoverRequested {
        /// The replica.
        from: NodeId,
    },
    /// This node's primary has paused its clients for a manual failover.
    PrimaryPaused {
        /// The primary's final replication offset, which this replica must reach.
        offset: ReplOffset,
    },
    /// A Pub/Sub message arrived for delivery to local subscribers.
    Published {
        /// The channel.
        channel: Bytes,
        /// The message.
        message: Bytes,
        /// Whether the message was sent with SPUBLISH.
        shard: bool,
    },
    /// A packet carried this node's own ID, which indicates a copied nodes.conf or a forgery.
    /// Reported once per connection.
    OwnIdSeen {
        /// The source address of the packet.
        ip: String,
    },
    /// A message for the server log that requires no other action.
    Notice(Notice),
    /// A node joined: its handshake completed, or another member's gossip named it. The node's
    /// slots and primary may not be known yet. Not emitted for the nodes in a restored nodes.conf.
    NodeAdded(NodeId),
    /// A member sent a message about the cluster record.
    RecordMessage {
        /// The sender.
        from: NodeId,
        /// The encoded message.
        message: Bytes,
    },
    /// A heartbeat arrived while this node or the sender has a status of the cluster record.
    RecordStatus {
        /// The sender.
        from: NodeId,
        /// The sender's encoded status, if it has one.
        status: Option<Bytes>,
    },
}

/// A handler with one method per [`Event`], so that a new event cannot be overlooked.
pub trait EventHandler {
    /// Opens a connection to a peer's bus port ([`Event::Connect`]).
    fn connect(&mut self, link: LinkId, ip: String, port: u16);
    /// Closes a connection ([`Event::Close`]).
    fn close(&mut self, link: LinkId);
    /// Resolves a hostname through DNS ([`Event::LookUp`]).
    fn look_up(&mut self, target: UnresolvedAddress);
    /// Saves nodes.conf ([`Event::ConfigChanged`]).
    fn config_changed(&mut self, fsync: bool);
    /// Handles a change of the nodes or slot owners ([`Event::ViewChanged`]).
    fn view_changed(&mut self);
    /// Handles a change of the cluster state to `ok` or `fail` ([`Event::StateChanged`]).
    fn state_changed(&mut self, state: ClusterState);
    /// Handles a node being flagged FAIL ([`Event::NodeFailed`]).
    fn node_failed(&mut self, node: NodeId);
    /// Handles a node's FAIL flag being cleared ([`Event::NodeRecovered`]).
    fn node_recovered(&mut self, node: NodeId);
    /// Handles another node's change of role ([`Event::RoleChanged`]).
    fn role_changed(&mut self, node: NodeId);
    /// Handles a node that joined ([`Event::NodeAdded`]). Does nothing by default.
    fn node_added(&mut self, _node: NodeId) {}
    /// Handles [`Event::RecordMessage`]. Does nothing by default.
    fn record_message(&mut self, _from: NodeId, _message: Bytes) {}
    /// Handles [`Event::RecordStatus`]. Does nothing by default.
    fn record_status(&mut self, _from: NodeId, _status: Option<Bytes>) {}
    /// Handles the removal of a node from the node table ([`Event::NodeRemoved`]).
    fn node_removed(&mut self, node: NodeId);
    /// Deletes the keys of slots that another node took over ([`Event::SlotsLost`]).
    fn slots_lost(&mut self, slots: Box<SlotSet>);
    /// Starts replicating from `primary` ([`Event::BecomeReplicaOf`]).
    fn become_replica_of(&mut self, primary: NodeId);
    /// Stops replicating and flushes the dataset after `CLUSTER RESET` ([`Event::BecomePrimary`]).
    fn become_primary(&mut self);
    /// Handles a new address of this node's primary ([`Event::PrimaryAddressChanged`]).
    fn primary_address_changed(&mut self);
    /// Handles a replica's request for a failover vote ([`Event::VoteRequested`]).
    fn vote_requested(&mut self, request: &VoteRequest);
    /// Handles a failover vote granted to this node ([`Event::VoteReceived`]).
    fn vote_received(&mut self, from: NodeId, epoch: Epoch);
    /// Handles a replica's request for a manual failover ([`Event::ManualFailoverRequested`]).
    fn manual_failover_requested(&mut self, from: NodeId);
    /// Handles the final replication offset of a paused primary ([`Event::PrimaryPaused`]).
    fn primary_paused(&mut self, offset: ReplOffset);
    /// Delivers a Pub/Sub message to local subscribers ([`Event::Published`]).
    fn published(&mut self, channel: Bytes, message: Bytes, shard: bool);
    /// Handles a packet from `ip` that carried this node's own ID ([`Event::OwnIdSeen`]).
    fn own_id_seen(&mut self, ip: String);
    /// Writes a message to the server log ([`Event::Notice`]).
    fn notice(&mut self, notice: Notice);
}

impl Event {
    /// Calls the method of `handler` that corresponds to this event.
    pub fn dispatch(self, handler: &mut impl EventHandler) {
        match self {
            Self::Connect { link, ip, port } => handler.connect(link, ip, port),
            Self::Close { link } => handler.close(link),
            Self::LookUp(target) => handler.look_up(target),
            Self::ConfigChanged { fsync } => handler.config_changed(fsync),
            Self::ViewChanged => handler.view_changed(),
            Self::StateChanged(state) => handler.state_changed(state),
            Self::NodeFailed(node) => handler.node_failed(node),
            Self::NodeRecovered(node) => handler.node_recovered(node),
            Self::RoleChanged(node) => handler.role_changed(node),
            Self::NodeAdded(node) => handler.node_added(node),
            Self::RecordMessage { from, message } => handler.record_message(from, message),
            Self::RecordStatus { from, status } => handler.record_status(from, status),
            Self::NodeRemoved(node) => handler.node_removed(node),
            Self::SlotsLost(slots) => handler.slots_lost(slots),
            Self::BecomeReplicaOf { primary } => handler.become_replica_of(primary),
            Self::BecomePrimary => handler.become_primary(),
            Self::PrimaryAddressChanged => handler.primary_address_changed(),
            Self::VoteRequested(request) => handler.vote_requested(&request),
            Self::VoteReceived { from, epoch } => handler.vote_received(from, epoch),
            Self::ManualFailoverRequested { from } => handler.manual_failover_requested(from),
            Self::PrimaryPaused { offset } => handler.primary_paused(offset),
            Self::Published {
                channel,
                message,
                shard,
            } => handler.published(channel, message, shard),
            Self::OwnIdSeen { ip } => handler.own_id_seen(ip),
            Self::Notice(notice) => handler.notice(notice),
        }
    }
}
