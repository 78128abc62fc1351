//! The coordinator's inputs: events and administrative commands.

use alloc::boxed::Box;
use core::net::IpAddr;
use core::time::Duration;

use bytes::Bytes;
use shoal_gossip::{
    Bump, Config, FlushSlotsError, ForgetError, ImportError, LinkChange, LinkDirection, LinkId,
    MeetError, ReplicateError, ResetError, SetConfigEpochError, SetSlot, SetSlotError, SlotsError,
    UnknownNode, UnresolvedAddress,
};
use shoal_replication::{ManualFailoverError, ManualKind, PrimaryLink, Timing};
use shoal_slots::{Instant, NodeId, ReplOffset, Slot, SlotSet};

/// Failover settings. Membership settings are in [`Config`].
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The durations of elections, votes, manual failovers and replica migration.
    pub timing: Timing,
    /// `cluster-migration-barrier`: the number of replicas a primary must keep when one migrates.
    pub migration_barrier: usize,
    /// `tls-replication`: replicas dial the TLS port of their primary.
    pub tls_replication: bool,
    /// The interval at which the data plane, which executes client commands, reports that it is
    /// responsive ([`Input::DataTurned`]).
    pub data_turn: Duration,
}

impl Options {
    /// Returns the Redis defaults with the given `timing`.
    #[must_use]
    pub const fn new(timing: Timing) -> Self {
        Self {
            timing,
            migration_barrier: 1,
            tls_replication: false,
            data_turn: Duration::from_millis(100),
        }
    }
}

/// This node's replication progress. Heartbeats carry the offset, and replicas compare their
/// offsets to decide which one starts an election first.
#[derive(Clone, Copy, Debug)]
pub struct DataStatus {
    /// The primary that this node currently replicates from, if any.
    pub primary: Option<NodeId>,
    /// Bytes of the replication stream that were produced (by a primary) or applied (by a replica).
    pub offset: ReplOffset,
    /// The link to the primary.
    pub link: PrimaryLink,
}

/// An event for the coordinator to handle.
#[derive(Debug)]
pub enum Input<'a> {
    /// A complete packet arrived on a cluster bus link.
    Packet {
        /// The connection.
        link: LinkId,
        /// The packet.
        packet: &'a [u8],
    },
    /// A cluster bus link was opened or closed, or failed to connect.
    Link {
        /// The connection.
        link: LinkId,
        /// The change of state.
        change: LinkChange,
    },
    /// The DNS lookup requested by [`Output::LookUp`](crate::Output::LookUp) has completed.
    LookedUp {
        /// The name that was resolved.
        place: &'a UnresolvedAddress,
        /// The resolved addresses.
        ips: &'a [IpAddr],
    },
    /// The deadline from [`Coordinator::poll_timeout`](crate::Coordinator::poll_timeout) has
    /// passed. Early or repeated timeouts have no effect.
    Timeout,
    /// The configuration changed.
    Options(Box<Config>, Options),
    /// The replication offset or the state of the replication link changed.
    Data(DataStatus),
    /// The data plane, which executes client commands, was responsive at this time.
    ///
    /// If this input does not arrive for a node timeout, the node stops sending on the cluster bus.
    /// The cluster then fails the node over, as it would a hung Redis server.
    DataTurned(Instant),
    /// The dataset is loading at startup. The node sends no packets until [`Input::Loaded`].
    Loading,
    /// The dataset has finished loading, and has keys in these slots.
    ///
    /// A primary takes those slots that have no owner, and marks other nodes' slots as importing.
    /// For slots that it has lost since [`Input::Loading`], it requests
    /// [`Output::DropSlots`](crate::Output::DropSlots) instead.
    Loaded(&'a SlotSet),
    /// Whether this node has lost the keys of its slots. While `true`, it serves no requests and a
    /// replica may take over.
    DataLost(bool),
    /// Writes are paused, as [`Output::PauseWrites`](crate::Output::PauseWrites) requested, with
    /// the replication stream at this offset.
    WritesPaused(ReplOffset),
    /// The primary is shutting down and has asked this replica to take over. That request was the
    /// last command in its replication stream.
    PrimaryEnds,
    /// The primary replicated a `CLUSTER SETSLOT` that it is about to execute.
    PrimarySetsSlot {
        /// The slot.
        slot: Slot,
        /// The `CLUSTER SETSLOT` subcommand, such as `MIGRATING <id>`, as the primary received it.
        action: SetSlot<'a>,
    },
    /// A full resync replaced this replica's dataset. The replica clears the migrating and
    /// importing state of all slots. The primary then sends its current migration state again.
    Copied,
    /// A client of this node published a message.
    Publish {
        /// The channel.
        channel: Bytes,
        /// The message.
        message: Bytes,
        /// Whether the message is only for this shard (`SPUBLISH`).
        shard: bool,
    },
}

/// An administrative command, such as a `CLUSTER` subcommand, with its unvalidated arguments.
#[derive(Clone, Copy, Debug)]
pub enum Command<'a> {
    /// `MEET host port [bus-port]`
    Meet {
        /// The IP address as text. Hostnames are rejected.
        host: &'a str,
        /// The client port.
        port: i64,
        /// The bus port. Defaults to the client port plus 10000.
        bus_port: Option<i64>,
    },
    /// `FORGET node`
    Forget(&'a str),
    /// `REPLICATE node`
    Replicate {
        /// The new primary.
        node: &'a str,
        /// Whether this node has any keys.
        has_keys: bool,
    },
    /// `RESET [HARD | SOFT]`
    Reset {
        /// Whether to also generate a new node ID and reset all epochs to zero.
        hard: bool,
        /// Whether this node has any keys.
        has_keys: bool,
    },
    /// `FAILOVER [FORCE | TAKEOVER]`
    Failover(ManualKind),
    /// `SET-CONFIG-EPOCH epoch`
    SetConfigEpoch(i64),
    /// `BUMPEPOCH`
    BumpEpoch,
    /// `ADDSLOTS slot …`
    AddSlots(&'a [Slot]),
    /// `DELSLOTS slot …`
    DelSlots(&'a [Slot]),
    /// `FLUSHSLOTS`
    FlushSlots {
        /// The number of keys on this node.
        keys: u64,
    },
    /// `SETSLOT slot …`
    SetSlot {
        /// The slot.
        slot: Slot,
        /// The subcommand and its argument.
        action: SetSlot<'a>,
    },
    /// Starts an atomic slot migration to this node.
    BeginImport {
        /// The slots.
        slots: &'a SlotSet,
        /// The current owner of the slots.
        source: NodeId,
    },
    /// Aborts the atomic migration of these slots.
    EndImport(&'a SlotSet),
    /// Completes an atomic slot migration by taking ownership of all the slots in one step.
    TakeImport {
        /// The slots.
        slots: &'a SlotSet,
        /// The current owner of the slots.
        source: NodeId,
    },
    /// `DEBUG DROP-CLUSTER-PACKET-FILTER`: packets of this type are dropped.
    DropPackets(Option<u16>),
    /// `DEBUG CLUSTERLINK KILL`
    CutLinks {
        /// The other node.
        node: &'a str,
        /// The links to close: inbound, outbound or both.
        direction: LinkDirection,
    },
}

/// The result of a successful administrative [`Command`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Reply {
    /// The command succeeded.
    Done,
    /// The command succeeded, and this is the node's config epoch.
    Epoch(Bump),
}

/// The error from a rejected [`Command`], which leaves the state unchanged. The messages match
/// Redis.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum CommandError {
    /// [`Command::Meet`] failed.
    #[error(transparent)]
    Meet(#[from] MeetError),
    /// [`Command::Forget`] failed.
    #[error(transparent)]
    Forget(#[from] ForgetError),
    /// [`Command::Replicate`] failed.
    #[error(transparent)]
    Replicate(#[from] ReplicateError),
    /// [`Command::Reset`] failed.
    #[error(transparent)]
    Reset(#[from] ResetError),
    /// [`Command::Failover`] failed.
    #[error(transparent)]
    Failover(#[from] ManualFailoverError),
    /// [`Command::SetConfigEpoch`] failed.
    #[error(transparent)]
    SetConfigEpoch(#[from] SetConfigEpochError),
    /// [`Command::AddSlots`] or [`Command::DelSlots`] failed.
    #[error(transparent)]
    Slots(#[from] SlotsError),
    /// [`Command::FlushSlots`] failed.
    #[error(transparent)]
    FlushSlots(#[from] FlushSlotsError),
    /// [`Command::SetSlot`] failed.
    #[error(transparent)]
    SetSlot(#[from] SetSlotError),
    /// [`Command::BeginImport`] or [`Command::TakeImport`] failed.
    #[error(transparent)]
    Import(#[from] ImportError),
    /// The command names a node that is not in the node table.
    #[error(transparent)]
    UnknownNode(#[from] UnknownNode),
}
