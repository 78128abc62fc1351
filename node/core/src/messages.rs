//! The messages between the data plane and the control plane, which share no other state.
//!
//! There is one FIFO queue in each direction. Messages own their data, so that they can cross
//! threads.
//!
//! `CLUSTER` commands rely on the FIFO order. For `CLUSTER SETSLOT`, the control plane sends the
//! new slot map ([`ToData::View`]) before the reply ([`ToData::AdminReply`]). The data plane
//! therefore already routes by the new map when the client receives `OK`.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use shoal_coordinator::{ClusterOption, LocalCopy, SyncView};
use shoal_migration::{MigrationId, Plan};
use shoal_replication::SyncRequest;
use shoal_resp::Version;
use shoal_slots::{ClusterView, Incarnation, Instant, NodeId, ReplOffset, Role, SlotSet};

use crate::cluster_request::ClusterCall;
#[doc(hidden)]
#[expect(deprecated, reason = "kept for compatibility")]
pub use crate::compat::AdminRequest;
use crate::management::{RegisterWrite, ToManager};
use crate::sentinel::SentinelReport;
pub use crate::topology::{ShardPlace, Topology};

/// An ID that matches a request to its response. The data plane allocates it.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Ticket(pub u64);

/// A time within which the data plane sends a heartbeat, even with `hz 1`. A plane that has not run
/// for longer has been *frozen*, and its next call is a *thaw*.
pub(crate) const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_millis(1500);

/// A message from the control plane to the data plane.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ToData {
    /// Replace the data plane's copy of the node list and the slot map with this immutable
    /// snapshot, effective immediately.
    View(Arc<ClusterView>),
    /// Become a primary after an election or reset: close the link to the primary and accept writes
    /// under a new replication ID. The old ID stays valid up to the current offset.
    BecomePrimary,
    /// Like [`Self::BecomePrimary`], after an election that an earlier process has won. That process
    /// may have served writes that this node's files lack.
    InheritPromotion,
    /// Become a replica of `primary`. Also sent when only the address of the current primary has
    /// changed.
    BecomeReplicaOf {
        /// The new primary.
        primary: NodeId,
        /// The host to connect to.
        host: String,
        /// The primary's client port.
        port: u16,
    },
    /// Pause client writes for a manual failover, so that the replication offset stops. The data
    /// plane replies with [`ToControl::PausedAt`] once no write is in progress.
    PauseWrites {
        /// The time at which to resume if no [`ToData::ResumeWrites`] arrives.
        until: Instant,
    },
    /// The manual failover has ended. Run the paused commands in their arrival order.
    ResumeWrites,
    /// Send [`ToControl::Replication`] as soon as this replica reaches the given replication
    /// offset, without waiting for a cron tick.
    ///
    /// In a manual failover, the primary pauses writes until the replica has caught up and taken
    /// over. Reporting the offset promptly shortens that pause.
    AwaitOffset(ReplOffset),
    /// Delete the keys of these slots, which belong to another shard, and replicate the deletion.
    DropSlots(Box<SlotSet>),
    /// The response to [`ToControl::TakeOverSlots`]. The resulting slot map ([`ToData::View`])
    /// precedes this message.
    ImportEnded {
        /// The name of the migration.
        name: String,
        /// The reason why this node did not take the slots, or `None` if it did.
        failure: Option<String>,
    },
    /// The response to [`ToControl::FenceTarget`]: the new config epoch is saved.
    TargetFenced(MigrationId),
    /// Whether the cluster has forgotten this node. Sent when that changes.
    Forgotten(bool),
    /// Whether this replica has not synchronized since it joined its shard. Sent when that changes,
    /// before the [`Self::BecomeReplicaOf`] that it concerns.
    ForeignData(bool),
    /// This replica has reached an offset that its primary announced after this process started. Sent
    /// at most once.
    CaughtUp,
    /// This node's place in its shard. Sent when that changes, before the messages that it concerns,
    /// and on a primary after nodes.conf lists all nodes of the shard.
    Shard(Box<ShardPlace>),
    /// Asks the data plane which slots contain keys. It replies with [`ToControl::Loaded`].
    ///
    /// Sent after this node is promoted, because the old primary may have replicated keys of slots
    /// that it did not own.
    NameSlots,
    /// Some slots are marked as migrating, but nodes.conf may not record that durably yet. Before
    /// moving a key of such a slot, the data plane must request an fsync with
    /// [`ToControl::SaveMoves`].
    MovesUnsaved,
    /// The response to [`ToControl::SaveMoves`]: nodes.conf is synced, and includes every slot that
    /// was migrating at the time of that request.
    MovesSaved,
    /// Delete every key (`CLUSTER RESET` or `CLUSTER REPLICATE NO ONE` on a replica).
    FlushAll,
    /// The reply to the `CLUSTER` subcommand that was sent in [`ToControl::Cluster`] with the same
    /// ticket.
    AdminReply {
        /// The ticket of the request.
        ticket: Ticket,
        /// The reply, encoded in the protocol version of the request.
        reply: Vec<u8>,
    },
    /// Deprecated form of [`ToData::TellSlotChange`] that carries the whole request.
    #[doc(hidden)]
    #[deprecated = "the control plane sends `TellSlotChange` instead"]
    #[expect(deprecated, reason = "kept for compatibility")]
    TellReplicas(Box<AdminRequest>),
    /// Asks the data plane to send a `CLUSTER SETSLOT` to the replicas. The control plane has
    /// validated the command but not executed it. Once the replicas have acknowledged the command,
    /// the data plane returns it to the control plane for execution.
    TellSlotChange {
        /// The ticket of the blocked client.
        ticket: Ticket,
        /// The arguments after `CLUSTER SETSLOT`.
        args: Vec<Bytes>,
    },
    /// Send these `CLUSTER SETSLOT` commands to the replicas, to correct their record of which
    /// slots are migrating or importing. Each command is a list of arguments.
    OpenSlots(Vec<Vec<Bytes>>),
    /// The memory used by cluster bus links, including their send buffers, in bytes.
    BusBuffers(u64),
    /// A message published on another node, for the subscribers of this one.
    Published {
        /// The channel.
        channel: Bytes,
        /// The message.
        message: Bytes,
        /// Whether the message was published with `SPUBLISH`.
        shard: bool,
    },
    /// The primary has answered the cluster bus PING that [`ToControl::ConfirmPrimary`] requested
    /// with this ticket, so the replication link leads to the right node.
    PrimaryConfirmed(Ticket),
    /// The IDs of all voters, including this node if it is one. Empty while the cluster has no
    /// voters. The Sentinel interface lists the voters as Sentinels.
    Voters(Vec<NodeId>),
    /// Whether this shard may still receive slots that it requested before a restart or
    /// `CLUSTER RESETVOTERS`. While `true`, the keys of an interrupted import must be kept.
    MayReceiveSlots(bool),
    /// The state of synchronous replication, or `None` if the cluster has no voters.
    Sync(Option<Box<SyncView>>),
    /// A role change, [`ToData::View`] and [`ToData::Sync`] that result from the same event, and
    /// must take effect together.
    Topology(Box<Topology>),
    /// The state of the nodes for `sentinel-port`. Sent when it changes, and once per second.
    Sentinel(Box<SentinelReport>),
    /// A message that the data plane passes on to the manager.
    Manager(ToManager),
    /// The response to [`ToControl::Thawed`], with its time. Sent after the current view.
    ThawHandled(Instant),
    /// The control plane of a managed node has run this much too late, so the whole process has
    /// probably been frozen.
    Frozen(Duration),
    /// Whether a majority of the voters have quarantined this node.
    Quarantined(bool),
    /// The response to [`ToControl::DrainBus`].
    BusDrained,
    /// The driver has had to drop a [`Self::Published`]. Its subscribers are closed, so that they
    /// notice the gap.
    MessageLost {
        /// The channel or shard channel, or `None` for any.
        channel: Option<Bytes>,
    },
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
    /// Deprecated form of [`ToControl::Cluster`] with unparsed arguments.
    #[doc(hidden)]
    #[deprecated = "the data plane sends `Cluster` instead"]
    #[expect(deprecated, reason = "kept for compatibility")]
    Admin(AdminRequest),
    /// Writes are paused in response to [`ToData::PauseWrites`].
    PausedAt {
        /// The replication offset, which stays fixed while writes are paused.
        offset: ReplOffset,
    },
    /// Take over from the primary, which is shutting down and has chosen this replica as its
    /// successor. This replica has applied the primary's whole replication stream.
    Inherit,
    /// `CONFIG SET` has changed a `cluster-*` option or an address that this node announces. The
    /// value is already validated.
    Option {
        /// The option's canonical name, in lowercase.
        name: &'static str,
        /// The value as `CONFIG GET` would show it, in the form of
        /// [`raw_text`](shoal_gossip::raw_text).
        value: String,
    },
    /// Broadcast a Pub/Sub message to the cluster, or only to the shard for `SPUBLISH`.
    Publish {
        /// The channel.
        channel: Bytes,
        /// The message.
        message: Bytes,
        /// Whether to send the message only to the nodes of this shard (`SPUBLISH`).
        shard: bool,
    },
    /// This node is starting up and loading its dataset. The control plane must keep the node from
    /// appearing alive to its peers until [`ToControl::Loaded`] arrives. That lets a replica that
    /// already has the data take over in the meantime.
    Starting,
    /// Whether this primary restarted without its data, and so lost the keys of its slots. While
    /// this is `true`, the primary serves no clients, and a replica may take over.
    DataLost(bool),
    /// Reports which slots contain keys. Sent after loading at startup, and in response to
    /// [`ToData::NameSlots`].
    Loaded {
        /// Slots with at least one key.
        slots: Box<SlotSet>,
    },
    /// This replica has received a `CLUSTER SETSLOT` from its primary. A primary replicates the
    /// command before executing it.
    SlotChange {
        /// The arguments after `CLUSTER SETSLOT`.
        args: Vec<Bytes>,
    },
    /// A `CLUSTER SETSLOT` was sent to the replicas, but this primary will not execute it. The
    /// control plane must undo it on the replicas by sending them the slot's actual state.
    ToldInVain {
        /// The arguments after `CLUSTER SETSLOT`.
        args: Vec<Bytes>,
    },
    /// Write nodes.conf durably, so that it records which slots are migrating, and reply with
    /// [`ToData::MovesSaved`].
    ///
    /// The data plane sends this before a key of a migrating slot is moved to the target node or
    /// created there. Without the fsync, this node could forget the migration in a power failure.
    /// It would then report the key as missing instead of redirecting the client to the target.
    SaveMoves,
    /// Take ownership of the slots of an atomic slot migration to this node, and reply with
    /// [`ToData::ImportEnded`].
    TakeOverSlots {
        /// The slots and their current owner.
        plan: Box<Plan>,
        /// The takeover must fail at or after this time, because the source may resume writes.
        deadline: Instant,
    },
    /// The target of an atomic slot migration from this node has accepted, and will claim the slots.
    ExportAccepted(Box<Plan>),
    /// Take a config epoch above any that the unreachable target of this atomic slot migration can
    /// have taken, and reply with [`ToData::TargetFenced`].
    FenceTarget(MigrationId),
    /// Has no effect.
    #[doc(hidden)]
    #[deprecated = "the control plane no longer tracks imports"]
    AbortImport {
        /// The name of the migration.
        name: String,
        /// The reason, as `CLUSTER GETSLOTMIGRATIONS` reports it.
        reason: String,
    },
    /// This replica has completed a full resync. A `SlotChange` message follows for each slot that
    /// its primary is migrating or importing.
    Copied,
    /// Shows that the data plane is responsive. Sent on each cron tick. If no heartbeat arrives for
    /// `cluster-node-timeout`, the control plane stops responding on the cluster bus.
    Heartbeat,
    /// The data plane of a managed node has continued after a freeze or a long command. Its view may
    /// be outdated, so it pauses writes until [`ToData::ThawHandled`].
    #[non_exhaustive]
    Thawed {
        /// The time at which the data plane continued.
        at: Instant,
        /// For how long its cron tick was overdue.
        gap: Duration,
    },
    /// Asks the control plane to verify that the replication link leads to this replica's primary.
    /// The control plane pings the primary on the cluster bus. If the primary answers, the control
    /// plane replies with [`ToData::PrimaryConfirmed`].
    ConfirmPrimary {
        /// Identifies the request in the reply.
        ticket: Ticket,
        /// The node ID that the server at the other end of the replication link should have.
        primary: NodeId,
    },
    /// Like [`Self::ConfirmPrimary`], for the primary of a shard that this replica has left. There is
    /// no reply if that node may have restarted since this replica last received its stream.
    ConfirmFormerPrimary(Ticket, NodeId),
    /// `CLUSTER REPLICATE NO ONE`. The client is blocked until the [`ToData::AdminReply`] with this
    /// ticket.
    DetachFromPrimary(Ticket),
    /// Reset the cluster bus counters (`CONFIG RESETSTAT`).
    ResetStats,
    /// A `CLUSTER` subcommand about voters. The client is blocked until the [`ToData::AdminReply`]
    /// with this ticket.
    Voters {
        /// Identifies the request in the reply.
        ticket: Ticket,
        /// The client's protocol version.
        version: Version,
        /// The subcommand.
        request: VoterRequest,
    },
    /// The incarnation with which this node may be promoted, or `None` while it lacks its data.
    Incarnation(Option<Incarnation>),
    /// Asks the voters to change this primary's sync set or role.
    SyncRequest {
        /// The revision of the shard's state for which the request is valid.
        revision: u64,
        /// The change.
        request: SyncRequest,
    },
    /// Like [`ToControl::TakeOverSlots`], with synchronous replication.
    TakeOverSlotsSince {
        /// The slots and their current owner.
        plan: Box<Plan>,
        /// The time at which to give up.
        deadline: Instant,
        /// The version of the cluster record when the import began. The takeover must fail if the
        /// source has been fenced since.
        record_version: u64,
    },
    /// Start a manual failover, because the primary has chosen this replica as its successor. Unlike
    /// with [`ToControl::Inherit`], the primary must confirm its final offset first.
    StartManualFailover,
    /// Precedes [`ToControl::Loaded`] if a member of a cluster may have written the loaded files. Their
    /// keys then give this node no right to any slot.
    LoadedMemberData,
    /// No longer sent.
    #[deprecated = "has no effect"]
    ReplicaBusy,
    /// This node's data while its shard is vacant and `sync-promote-newest-copy` is on.
    #[doc(hidden)]
    LocalCopy(Option<LocalCopy>),
    /// Asks for `reply` to be returned in a [`ToData::AdminReply`], which then follows the effects of
    /// all earlier [`ToControl::Option`] messages.
    ConfirmOptions {
        /// The ticket of the client that is blocked in `CONFIG SET`.
        ticket: Ticket,
        /// The encoded reply to that command.
        reply: Vec<u8>,
    },
    /// `SENTINEL FAILOVER`. The client is blocked until the [`ToData::AdminReply`] with this ticket.
    SentinelFailover {
        /// Identifies the request in the reply.
        ticket: Ticket,
        /// Whether the client has sent `COORDINATED`, which rules out a forced failover.
        is_coordinated: bool,
    },
    /// The manager's write of a register.
    Register(RegisterWrite),
    /// The manager's lines of `CLUSTER INFO`.
    ManagerInfo(String),
    /// The manager's [`Quarantine`](crate::management::FromManager::Quarantine).
    Quarantine(Option<NodeId>),
    /// A client of a managed node has sent a topology command without a token of the lock.
    ManualChange,
    /// Whether this replica's data may differ from its primary's. While it may, a manual failover
    /// without `FORCE` or `TAKEOVER` times out.
    #[doc(hidden)]
    RefuseFailover(bool),
    /// Reply with [`ToData::BusDrained`] once the bus links have at most this many unsent bytes, and
    /// close those that make no progress until then.
    DrainBus(u64),
}

/// A `CLUSTER` subcommand about voters, with its unvalidated node IDs.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum VoterRequest {
    /// `ADDVOTER node-id...`
    Add(Vec<String>),
    /// `DELVOTER node-id`
    Remove(String),
    /// `VOTERS`
    List,
    /// `RESETVOTERS`
    Reset,
    /// `CONFIG-SET parameter value`
    SetOption(ClusterOption),
    /// `FAILOVER UNCLEAN`
    FailoverUnclean,
    /// `RESETVOTERS node-id...`
    Replace(Vec<String>),
}

/// The replication state that the control plane needs for bus packet headers and elections.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ReplicationStatus {
    /// The replication offset: the bytes of the replication stream produced or applied. 0 before a
    /// replica's first sync.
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
    /// The link is not receiving the replication stream. This includes the handshake and the
    /// loading of the primary's snapshot.
    Down {
        /// The time at which the link went down, or `None` if it has not been up since this node
        /// became a replica.
        since: Option<Instant>,
        /// Whether this replica holds data from its primary, however stale. `false` before the
        /// first sync, and while a full resync replaces the data.
        has_data: bool,
    },
}
