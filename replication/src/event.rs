//! The events that `Primary` and `Replica` emit to their driver.

use bytes::Bytes;
use shoal_slots::{NodeId, ReplId, ReplOffset};

use crate::error::{LineError, StreamError};

/// Identifies a client connection that is, or may become, a replica. The caller chooses the value,
/// typically the client ID.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct ReplicaKey(pub u64);

/// A position in a replication history: a replication ID and an offset.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct History {
    /// The replication ID.
    pub replid: ReplId,
    /// The replication offset.
    pub offset: ReplOffset,
}

/// An event from a [`crate::Primary`], which the code that performs its I/O must handle.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum PrimaryEvent {
    /// Close this connection. Calling [`crate::Primary::detach`] afterwards is optional.
    Close {
        /// The connection to close.
        replica: ReplicaKey,
        /// The reason for closing it.
        reason: CloseReason,
    },
    /// The replica has finished its resync and is now online.
    Online(ReplicaKey),
    /// Replicas are waiting for a snapshot. See [`crate::Primary::snapshot_wanted`].
    SnapshotWanted,
    /// All replicas that were receiving the snapshot have disconnected. Stop producing it.
    SnapshotAbandoned,
    /// The backlog and replication ID were discarded after `repl-backlog-ttl` without replicas.
    HistoryDropped,
    /// [`crate::Primary::output`] has new bytes for this replica, such as snapshot data or a
    /// keepalive. Write them to the replica's socket.
    ///
    /// This event is not emitted for direct replies to the replica's own commands.
    Output(ReplicaKey),
}

/// A handler with one method per [`PrimaryEvent`] variant.
///
/// Implement this trait to get a compile error when a new event is added. A `match` on the
/// non-exhaustive enum needs a wildcard arm, which would hide the new event.
pub trait PrimaryEventHandler {
    /// Closes the connection to `replica`. See [`PrimaryEvent::Close`].
    fn close(&mut self, replica: ReplicaKey, reason: CloseReason);
    /// Called when `replica` has finished its resync. See [`PrimaryEvent::Online`].
    fn online(&mut self, replica: ReplicaKey);
    /// Called when replicas are waiting for an RDB snapshot. See [`PrimaryEvent::SnapshotWanted`].
    fn snapshot_wanted(&mut self);
    /// Stops producing a snapshot that no replica needs any more. See
    /// [`PrimaryEvent::SnapshotAbandoned`].
    fn snapshot_abandoned(&mut self);
    /// Called when the backlog was freed after `repl-backlog-ttl`. See
    /// [`PrimaryEvent::HistoryDropped`].
    fn history_dropped(&mut self);
    /// Called when there are new bytes to write to `replica`. See [`PrimaryEvent::Output`].
    fn output(&mut self, replica: ReplicaKey);
}

impl PrimaryEvent {
    /// Calls the `handler` method for this event.
    pub fn dispatch(self, handler: &mut impl PrimaryEventHandler) {
        match self {
            Self::Close { replica, reason } => handler.close(replica, reason),
            Self::Online(replica) => handler.online(replica),
            Self::SnapshotWanted => handler.snapshot_wanted(),
            Self::SnapshotAbandoned => handler.snapshot_abandoned(),
            Self::HistoryDropped => handler.history_dropped(),
            Self::Output(replica) => handler.output(replica),
        }
    }
}

/// The reason why a primary closes a replica's connection.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum CloseReason {
    /// The replica sent no ACK for `repl-timeout`.
    Timeout,
    /// The replica read none of its snapshot for `repl-timeout`.
    PayloadTimeout,
    /// The replica exceeded its output buffer limit and will need a full resync.
    LagLimit {
        /// The replica's lag in bytes.
        lag: u64,
    },
    /// The client requested only a snapshot and has received it.
    SnapshotOnly,
    /// The snapshot could not be created.
    SnapshotFailed,
    /// The replica's server version cannot load hash fields with a TTL, and such fields were added
    /// while the replica waited for a snapshot. See [`crate::Primary::set_has_field_ttls`].
    NeedsUpgrade,
    /// This node changed its replication ID or replaced its dataset, so its replicas must reconnect
    /// and send PSYNC again.
    HistoryChanged,
}

/// An event from a [`crate::Replica`], which the code that performs its I/O must handle.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum ReplicaEvent {
    /// Connect to the primary's client port, then call `handle_connected` or `handle_closed`.
    Connect,
    /// Close the connection to the primary. There is no need to call
    /// [`crate::Replica::handle_closed`] afterwards.
    Disconnect(DisconnectReason),
    /// A full resync is about to begin. The current data remains valid until it is replaced. See
    /// [`crate::Replica::discard_history`].
    FullSync {
        /// The snapshot's replication ID and offset, or `None` after a plain `SYNC`.
        history: Option<History>,
    },
    /// The snapshot transfer begins.
    SnapshotStart {
        /// The snapshot's length in bytes, if the primary announced it.
        len: Option<u64>,
        /// The snapshot's replication ID and offset, or `None` after a plain `SYNC`.
        history: Option<History>,
    },
    /// The next bytes of the snapshot.
    SnapshotBytes(Bytes),
    /// The snapshot is complete. Load it, then call `snapshot_loaded` or `snapshot_failed`.
    SnapshotDone,
    /// The link broke during the transfer. Discard the partial snapshot.
    SnapshotAborted,
    /// The primary accepted a partial resync, so the dataset is kept. If the replication ID
    /// changed, call `Primary::switch_replid`, which makes sub-replicas reconnect.
    Continue {
        /// The new replication ID, if it changed.
        renamed: Option<ReplId>,
    },
    /// The link is up, after `Continue` or after the snapshot was loaded.
    LinkUp,
}

/// A handler with one method per [`ReplicaEvent`] variant.
///
/// Implement this trait to get a compile error when a new event is added. A `match` on the
/// non-exhaustive enum needs a wildcard arm, which would hide the new event.
pub trait ReplicaEventHandler {
    /// Opens a connection to the primary. See [`ReplicaEvent::Connect`].
    fn connect(&mut self);
    /// Closes the connection to the primary. See [`ReplicaEvent::Disconnect`].
    fn disconnect(&mut self, reason: DisconnectReason);
    /// Called when a full resync is about to begin. See [`ReplicaEvent::FullSync`].
    fn full_sync(&mut self, history: Option<History>);
    /// Called when the RDB snapshot transfer begins. See [`ReplicaEvent::SnapshotStart`].
    fn snapshot_start(&mut self, len: Option<u64>, history: Option<History>);
    /// Receives the next bytes of the RDB snapshot. See [`ReplicaEvent::SnapshotBytes`].
    fn snapshot_bytes(&mut self, bytes: Bytes);
    /// Called when the snapshot is complete and must be loaded. See [`ReplicaEvent::SnapshotDone`].
    fn snapshot_done(&mut self);
    /// Discards a partially received snapshot. See [`ReplicaEvent::SnapshotAborted`].
    fn snapshot_aborted(&mut self);
    /// Called when the primary accepts a partial resync. `renamed` is the new replication ID, if it
    /// changed. See [`ReplicaEvent::Continue`].
    fn partial_sync(&mut self, renamed: Option<ReplId>);
    /// Called when the resync has finished and the command stream begins. See
    /// [`ReplicaEvent::LinkUp`].
    fn link_up(&mut self);
}

impl ReplicaEvent {
    /// Calls the `handler` method for this event.
    pub fn dispatch(self, handler: &mut impl ReplicaEventHandler) {
        match self {
            Self::Connect => handler.connect(),
            Self::Disconnect(reason) => handler.disconnect(reason),
            Self::FullSync { history } => handler.full_sync(history),
            Self::SnapshotStart { len, history } => handler.snapshot_start(len, history),
            Self::SnapshotBytes(bytes) => handler.snapshot_bytes(bytes),
            Self::SnapshotDone => handler.snapshot_done(),
            Self::SnapshotAborted => handler.snapshot_aborted(),
            Self::Continue { renamed } => handler.partial_sync(renamed),
            Self::LinkUp => handler.link_up(),
        }
    }
}

/// The reason why a replica disconnects from its primary.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum DisconnectReason {
    /// The driver reported the connection closed or refused.
    Closed,
    /// No stream data arrived for `repl-timeout`.
    Timeout,
    /// The connection attempt or a handshake reply timed out.
    HandshakeTimeout,
    /// Neither snapshot data nor a keepalive newline arrived for `repl-timeout`.
    PayloadTimeout,
    /// The primary replied with this temporary error, such as `-LOADING` or `-NOMASTERLINK`.
    Refused(Bytes),
    /// The server rejected `PSYNC … FAILOVER` with this error.
    HandOverRefused(Bytes),
    /// The primary rejected `AUTH` with this error.
    AuthRefused(Bytes),
    /// The primary aborted the full resync with this error.
    Aborted(Bytes),
    /// The primary sent an invalid reply line.
    Line(LineError),
    /// The replication stream is malformed. The replica discards its replication ID and offset to
    /// force a full resync, because a partial resync would deliver the same bytes again.
    Stream(StreamError),
    /// The driver could not load the snapshot.
    LoadFailed,
    /// A replicated command could not be applied, so the data has diverged from the primary. The
    /// replica discards its replication ID and offset to force a full resync.
    NotApplicable,
    /// The driver called [`crate::Replica::stop`].
    Stopped,
    /// The server at the primary's address is not the cluster node that was passed to
    /// [`crate::Replica::expect_primary`].
    WrongPrimary {
        /// The server's node ID, or `None` if it does not run in cluster mode.
        found: Option<NodeId>,
    },
    /// The identity of the server at the primary's address could not be verified. The server did
    /// not report its node ID, and [`crate::Replica::confirm_primary`] was not called in time.
    PrimaryUnconfirmed,
}

impl DisconnectReason {
    /// Returns `true` if the replica should reconnect with exponential backoff, because it could
    /// not use the primary's snapshot or command stream.
    pub(crate) const fn needs_backoff(&self) -> bool {
        matches!(
            self,
            Self::Stream(_) | Self::LoadFailed | Self::NotApplicable
        )
    }
}
