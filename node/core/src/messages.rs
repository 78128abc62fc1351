//! The messages between the two planes, which share no other state.
//!
//! Both queues are FIFO, and admin commands rely on that. For `CLUSTER SETSLOT`, the control plane
//! sends the new [`ToData::View`] before the [`ToData::AdminReply`], so the client receives `OK`
//! only when the data plane routes by the new slot map. Messages own their data, so that they can
//! cross threads.

use std::sync::Arc;

use bytes::Bytes;
use shoal_resp::Version;
use shoal_slots::{ClusterView, Instant, NodeId, ReplOffset, Role, SlotSet};

use crate::cluster_request::ClusterCall;
use crate::slot_migration::SlotMigration;

/// An ID that matches a request to its response. The data plane allocates it.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Ticket(pub u64);

/// A message from the control plane to the data plane.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ToData {
    /// An immutable snapshot of the nodes and the slot map, which takes effect immediately.
    View(Arc<ClusterView>),
    /// Become a primary after an election or reset: close the link to the primary and accept writes
    /// under a new replication ID. The old ID stays valid up to the current offset.
    BecomePrimary,
    /// Replicate this node. Also sent when only its address has changed.
    BecomeReplicaOf {
        /// The new primary.
        primary: NodeId,
        /// The host to connect to.
        host: String,
        /// The primary's client port.
        port: u16,
    },
    /// Pause client writes for a manual failover, so that the replication offset stops. The data
    /// plane replies immediately with [`ToControl::PausedAt`], because no write is in progress
    /// while it handles a message.
    PauseWrites {
        /// The time at which to resume if no [`ToData::ResumeWrites`] arrives.
        until: Instant,
    },
    /// The manual failover has ended. Run the paused commands in their arrival order.
    ResumeWrites,
    /// Send [`ToControl::Replication`] as soon as this replica reaches the offset, without waiting
    /// for a cron tick. A manual failover is waiting for it, with client writes paused.
    AwaitOffset(ReplOffset),
    /// Delete the keys of these slots, which belong to another shard, and replicate the deletion.
    DropSlots(Box<SlotSet>),
    /// A `CLUSTER SLOTIMPORT` was refused, committed or undone. The view and the deletions that
    /// result from it precede this message.
    ImportEnded {
        /// The name of the migration.
        name: String,
        /// The reason, if the import had begun and was undone.
        failure: Option<String>,
    },
    /// Report the non-empty slots with [`ToControl::Loaded`]. Sent after a promotion, because the
    /// old primary may have held keys of slots that it did not own yet, or no longer owned.
    NameSlots,
    /// The migrating state of some slots may not be durable. Send [`ToControl::SaveMoves`] before
    /// moving any of their keys.
    MovesUnsaved,
    /// The migrating state is durable for all slots that had it at [`ToControl::SaveMoves`].
    MovesSaved,
    /// Delete every key (`CLUSTER RESET` of a replica).
    FlushAll,
    /// The reply to the [`ToControl::Cluster`] with the same ticket.
    AdminReply {
        /// The ticket of the request.
        ticket: Ticket,
        /// The reply, encoded in the protocol version of the request.
        reply: Vec<u8>,
    },
    /// Like [`ToData::TellSlotChange`], but with the whole request.
    #[deprecated = "the control plane says `TellSlotChange`"]
    #[expect(deprecated, reason = "it still works")]
    TellReplicas(Box<AdminRequest>),
    /// Send this valid `CLUSTER SETSLOT` to the replicas before it takes effect, and resubmit it
    /// once they have it.
    TellSlotChange {
        /// The ticket of the blocked client.
        ticket: Ticket,
        /// The arguments after `CLUSTER SETSLOT`.
        args: Vec<Bytes>,
    },
    /// Argument lists of `CLUSTER SETSLOT` commands to replicate, for replicas whose migrating and
    /// importing state is missing or wrong.
    OpenSlots(Vec<Vec<Bytes>>),
    /// The memory used by cluster bus links, including their send buffers, in bytes.
    BusBuffers(u64),
    /// A message published on another node, for the subscribers of this one.
    Published {
        /// The channel.
        channel: Bytes,
        /// The message.
        message: Bytes,
        /// Whether it came from `SPUBLISH`.
        shard: bool,
    },
    /// The primary answered the PING requested by [`ToControl::ConfirmPrimary`] with this ticket.
    PrimaryConfirmed(Ticket),
}

/// A message from the data plane to the control plane.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ToControl {
    /// The replication status. Sent when the role or link changes, on each cron tick while the
    /// offset advances, and otherwise once per second.
    Replication(ReplicationStatus),
    /// A `CLUSTER` subcommand that needs cluster state. The client is blocked until the reply.
    Cluster(ClusterCall),
    /// Like [`ToControl::Cluster`], but with unparsed arguments.
    #[deprecated = "the data plane says `Cluster`"]
    #[expect(deprecated, reason = "it still works")]
    Admin(AdminRequest),
    /// Writes are paused in response to [`ToData::PauseWrites`].
    PausedAt {
        /// The final replication offset.
        offset: ReplOffset,
    },
    /// The primary is shutting down and has chosen this replica as its successor. Its whole
    /// replication stream has been applied.
    Inherit,
    /// `CONFIG SET` of a `cluster-*` option (or an address to announce), already validated.
    Option {
        /// Canonical name, lower case.
        name: &'static str,
        /// The value as `CONFIG GET` would show it.
        value: String,
    },
    /// Broadcast a Pub/Sub message to the cluster, or only to the shard for `SPUBLISH`.
    Publish {
        /// The channel.
        channel: Bytes,
        /// The message.
        message: Bytes,
        /// Whether it is for the shard only.
        shard: bool,
    },
    /// The dataset is loading at startup. Until [`ToControl::Loaded`], this node must not appear
    /// alive to its peers, which may have the data.
    Starting,
    /// Whether this node has lost the keys of its slots. While it has, it serves no clients and a
    /// replica may take over.
    DataLost(bool),
    /// The non-empty slots, sent after loading at startup and after [`ToData::NameSlots`].
    Loaded {
        /// Slots with at least one key.
        slots: Box<SlotSet>,
    },
    /// The primary has replicated a `CLUSTER SETSLOT` that it is about to execute.
    SlotChange {
        /// The arguments after `CLUSTER SETSLOT`.
        args: Vec<Bytes>,
    },
    /// Some replicas may have received a `CLUSTER SETSLOT` that will not take effect.
    ToldInVain {
        /// The arguments after `CLUSTER SETSLOT`.
        args: Vec<Bytes>,
    },
    /// Sync nodes.conf and reply with [`ToData::MovesSaved`]. Sent before a key of a migrating slot
    /// is moved, or created on the target. A node that lost the migrating state in a power failure
    /// would report such keys as missing.
    SaveMoves,
    /// A `CLUSTER SLOTIMPORT` has lost keys or its connection, and must be undone. Ignored if the
    /// import has already ended.
    AbortImport {
        /// The name of the migration.
        name: String,
        /// The reason, as `CLUSTER GETSLOTMIGRATIONS` reports it.
        reason: String,
    },
    /// A full resync has completed. The primary will send its migrating and importing slots next.
    Copied,
    /// The data plane is responsive. Sent on each cron tick. If none arrives for a whole node
    /// timeout, the control plane stops responding on the cluster bus.
    Heartbeat,
    /// Asks for proof that the replication link leads to this replica's primary. The control plane
    /// pings the primary on the bus and replies with [`ToData::PrimaryConfirmed`] if it answers.
    ConfirmPrimary {
        /// Identifies the request in the reply.
        ticket: Ticket,
        /// The node that the link has to lead to.
        primary: NodeId,
    },
}

/// The replication state that the control plane needs for bus packet headers and elections.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ReplicationStatus {
    /// Bytes of the replication stream produced or applied. 0 before a replica's first sync.
    pub offset: ReplOffset,
    /// The data plane's current role.
    pub role: Role,
    /// The node that the control plane has instructed the data plane to replicate, if any.
    pub primary: Option<NodeId>,
    /// The link to the primary.
    pub link: PrimaryLinkStatus,
    /// Whether a dataset is being loaded.
    pub loading: bool,
    /// How many replicas are attached and receive the stream.
    pub replicas_online: u32,
}

/// The state of the replication link to the primary.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum PrimaryLinkStatus {
    /// This node is a primary.
    None,
    /// The link is receiving the replication stream.
    Up {
        /// The time at which data was last received.
        last_io: Instant,
    },
    /// Not connected, in the handshake, or loading.
    Down {
        /// The time at which the link went down, or `None` if it has never been up in this role.
        since: Option<Instant>,
        /// Whether the dataset may be a copy of the primary's. False before the first sync and
        /// while a full resync replaces the data.
        has_data: bool,
    },
}

/// An unparsed `CLUSTER` subcommand, with the keyspace statistics that it may need.
#[derive(Clone, Debug)]
#[deprecated = "the data plane reads the words: see `ClusterCall`"]
pub struct AdminRequest {
    /// The ticket to echo in [`ToData::AdminReply`].
    pub ticket: Ticket,
    /// The lowercase name of the subcommand, such as `nodes`. Its arity has been checked. `DEBUG`
    /// requests use `debug drop-packets` and `debug cut-links`.
    pub subcommand: &'static str,
    /// The arguments after `CLUSTER <subcommand>`.
    pub args: Vec<Bytes>,
    /// The client's protocol version.
    pub version: Version,
    /// Whether the client uses TLS, and is therefore shown TLS ports.
    pub tls: bool,
    /// Whether the client is on another network, so that `cluster-outside-host` applies.
    pub outside: bool,
    /// The number of keys on this node.
    pub keys_total: u64,
    /// The number of keys in the slot given by the first argument, if that is a slot number.
    pub slot_keys: Option<u64>,
    /// For `setslot`: whether the change has been sent to the replicas, or does not need to be.
    pub replicas_know: bool,
    /// The current replication status.
    pub replication: ReplicationStatus,
    /// For `getslotmigrations`: the migrations that this node is or was the source of.
    pub exports: Vec<SlotMigration>,
}
