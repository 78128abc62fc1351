//! What the two planes say to each other, and nothing else passes between them.
//!
//! Both queues keep their order. That is a promise the admin commands build on: when the control plane
//! changes the slot map for `CLUSTER SETSLOT` it sends the new [`ToData::View`] first and the
//! [`ToData::AdminReply`] after it, so the client reads `OK` only when the data plane already routes by
//! the new map. Everything is owned, so that a message can cross threads.

use std::sync::Arc;

use bytes::Bytes;
use shoal_resp::Version;
use shoal_slots::{ClusterView, Instant, NodeId, ReplOffset, Role, SlotSet};

use crate::cluster_request::ClusterCall;
use crate::slot_migration::SlotMigration;

/// Names one admin command until its answer. Drawn by the data plane, echoed by the control plane.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Ticket(pub u64);

/// A message of the control plane to the data plane.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ToData {
    /// Who serves which slot, whole and immutable. In force as soon as it is handled.
    View(Arc<ClusterView>),
    /// This node won an election or was reset: drop the link to the primary, start a history of our own
    /// (the old replication id stays valid up to here), accept writes.
    BecomePrimary,
    /// Replicate that node from now on. Sent again when only its address changed.
    BecomeReplicaOf {
        /// The new primary.
        primary: NodeId,
        /// Its address, as it is to be dialled.
        host: String,
        /// Its client port.
        port: u16,
    },
    /// A manual failover began: hold back writes of clients, so that the offset stands still. The data plane
    /// answers with [`ToControl::PausedAt`] at once: no write is half-way when a message is handled.
    PauseWrites {
        /// When to resume without being told.
        until: Instant,
    },
    /// The manual failover ended: held-back commands go on, in the order in which they came.
    ResumeWrites,
    /// A manual failover waits until this replica has applied its primary's stream up to here: say so at once, with
    /// [`ToControl::Replication`], and not with the next turn of the cron. No client may write meanwhile.
    AwaitOffset(ReplOffset),
    /// These slots belong to another shard now: delete their keys, and tell the replicas.
    DropSlots(Box<SlotSet>),
    /// A `CLUSTER SLOTIMPORT` was refused, committed or undone. The view and the deletions that
    /// result from it precede this message.
    ImportEnded {
        /// The name of the migration.
        name: String,
        /// The reason, if the import had begun and was undone.
        failure: Option<String>,
    },
    /// Say which slots have keys, with [`ToControl::Loaded`]: this node has taken over, and its primary may have been given
    /// keys of slots that it did not have yet, or have given away slots.
    NameSlots,
    /// The disk may not know yet that the slots on the move leave: before a key of theirs does, ask for that with
    /// [`ToControl::SaveMoves`].
    MovesUnsaved,
    /// It knows, of all that were marked before.
    MovesSaved,
    /// Delete every key (`CLUSTER RESET` of a replica).
    FlushAll,
    /// The answer to [`ToControl::Cluster`] with the same ticket.
    AdminReply {
        /// Which command.
        ticket: Ticket,
        /// The reply, encoded in the protocol version of the request.
        reply: Vec<u8>,
    },
    /// What [`ToData::TellSlotChange`] says, with the whole request.
    #[deprecated = "the control plane says `TellSlotChange`"]
    #[expect(deprecated, reason = "it still works")]
    TellReplicas(Box<AdminRequest>),
    /// This `CLUSTER SETSLOT` is in order, and the replicas are to know of it before it takes effect. When they do, it is asked
    /// for again.
    TellSlotChange {
        /// Of the client that waits.
        ticket: Ticket,
        /// What follows the two words.
        args: Vec<Bytes>,
    },
    /// How slots on the move really are, for replicas that cannot know or know something else: what follows
    /// `CLUSTER SETSLOT`.
    OpenSlots(Vec<Vec<Bytes>>),
    /// How many bytes the links of the bus take, with what waits on them.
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

/// A message of the data plane to the control plane.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ToControl {
    /// How far replication is; sent at changes of role or link, once per cron tick while the stream flows, and once a second
    /// while nothing changes.
    Replication(ReplicationStatus),
    /// A `CLUSTER` subcommand that needs the membership. Its client waits.
    Cluster(ClusterCall),
    /// The same in the words of the client.
    #[deprecated = "the data plane says `Cluster`"]
    #[expect(deprecated, reason = "it still works")]
    Admin(AdminRequest),
    /// Writes are held back since [`ToData::PauseWrites`], and the stream ends here.
    PausedAt {
        /// The final offset.
        offset: ReplOffset,
    },
    /// Our primary ends and wants us to take its place. Nothing follows in its stream, and everything before is applied.
    Inherit,
    /// `CONFIG SET` of a `cluster-*` option (or an address to announce), already validated.
    Option {
        /// Canonical name, lower case.
        name: &'static str,
        /// The value as `CONFIG GET` would show it.
        value: String,
    },
    /// A client published: broadcast it (to the shard only for `SPUBLISH`).
    Publish {
        /// The channel.
        channel: Bytes,
        /// The message.
        message: Bytes,
        /// Whether it is for the shard only.
        shard: bool,
    },
    /// The dataset is being loaded at start: until [`ToControl::Loaded`] this node must not look alive to others, who
    /// may have the data.
    Starting,
    /// This node has slots and lost their keys (or that is over): it serves no client, and a replica may take over.
    DataLost(bool),
    /// The dataset was loaded at start, or is the one of a node that has taken over: in these slots there are keys.
    Loaded {
        /// Slots with at least one key.
        slots: Box<SlotSet>,
    },
    /// Our primary is about to carry out a `CLUSTER SETSLOT`, and tells its replicas first.
    SlotChange {
        /// What follows the two words.
        args: Vec<Bytes>,
    },
    /// Some replicas may have heard of a `CLUSTER SETSLOT` that will not take effect.
    ToldInVain {
        /// What follows the two words.
        args: Vec<Bytes>,
    },
    /// A key of a slot on the move is about to leave, or to come into being elsewhere, and a client waits for
    /// [`ToData::MovesSaved`]. A node that forgot with the power where its keys went would deny that they exist.
    SaveMoves,
    /// A `CLUSTER SLOTIMPORT` has lost keys or its connection, and must be undone. Ignored if the
    /// import has already ended.
    AbortImport {
        /// The name of the migration.
        name: String,
        /// The reason, as `CLUSTER GETSLOTMIGRATIONS` reports it.
        reason: String,
    },
    /// All data is a new copy of our primary's, which is about to say which slots are on the move.
    Copied,
    /// The loop of the data plane turned. Sent once per cron tick; a control plane that misses it for a
    /// whole node timeout stops answering on the bus.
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

/// What the control plane must know of replication: it goes into bus headers and decides elections.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ReplicationStatus {
    /// Bytes of the stream produced (as a primary) or applied (as a replica); 0 before the first sync.
    pub offset: ReplOffset,
    /// What the data plane believes to be.
    pub role: Role,
    /// Whom the data plane replicates; `None` if the control plane has not told it to replicate any node.
    pub primary: Option<NodeId>,
    /// The link to the primary.
    pub link: PrimaryLinkStatus,
    /// Whether a dataset is being loaded.
    pub loading: bool,
    /// How many replicas are attached and receive the stream.
    pub replicas_online: u32,
}

/// The link to the primary, as the control plane sees it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum PrimaryLinkStatus {
    /// This node is a primary.
    None,
    /// The stream flows.
    Up {
        /// When the last byte came.
        last_io: Instant,
    },
    /// Not connected, in the handshake, or loading.
    Down {
        /// Since when, if it ever was up since this node became a replica.
        since: Option<Instant>,
        /// Whether there is data that may be our primary's: not before the first synchronisation, nor while another copy
        /// takes its place.
        has_data: bool,
    },
}

/// A `CLUSTER` subcommand in the words of the client, with the facts of the keyspace it may need.
#[derive(Clone, Debug)]
#[deprecated = "the data plane reads the words: see `ClusterCall`"]
pub struct AdminRequest {
    /// To be echoed in [`ToData::AdminReply`].
    pub ticket: Ticket,
    /// The subcommand's canonical name in lower case: `nodes`, `setslot`, … The arity was already checked. What `DEBUG`
    /// asks for has names of its own.
    pub subcommand: &'static str,
    /// The arguments after `CLUSTER <subcommand>`, as they came.
    pub args: Vec<Bytes>,
    /// How to encode the reply.
    pub version: Version,
    /// Whether the client came through TLS (it is shown TLS ports then).
    pub tls: bool,
    /// Whether it came from another network (it may be shown other hosts then).
    pub outside: bool,
    /// How many keys this node holds.
    pub keys_total: u64,
    /// How many keys the slot named by the first argument holds, if that is a slot number.
    pub slot_keys: Option<u64>,
    /// For `setslot`: no replica has to be told of it any more.
    pub replicas_know: bool,
    /// How far replication is at this moment.
    pub replication: ReplicationStatus,
    /// The slots that this node gives or gave to others, if that is what is asked for.
    pub exports: Vec<SlotMigration>,
}
