//! The events that `Primary` and `Replica` emit to their driver.

use bytes::Bytes;
use shoal_slots::{NodeId, ReplId, ReplOffset};

use crate::error::{LineError, StreamError};

/// The client ID of a connection that is, or may become, a replica.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct ReplicaKey(pub u64);

/// A position in a replication history: a replication ID and an offset.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct History {
    /// The replication ID.
    pub replid: ReplId,
    /// The replication offset.
    pub offset: ReplOffset,
}

/// An event that the driver of a [`crate::Primary`] must handle.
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
    /// The running snapshot has no receivers left. Stop producing it.
    SnapshotAbandoned,
    /// The backlog and replication ID were discarded after `repl-backlog-ttl` without replicas.
    HistoryDropped,
    /// This connection has new output that is not a reply to one of its commands.
    Output(ReplicaKey),
}

/// A handler with one method per [`PrimaryEvent`], so that a new variant cannot be overlooked.
pub trait PrimaryEventHandler {
    /// [`PrimaryEvent::Close`]
    fn close(&mut self, replica: ReplicaKey, reason: CloseReason);
    /// [`PrimaryEvent::Online`]
    fn online(&mut self, replica: ReplicaKey);
    /// [`PrimaryEvent::SnapshotWanted`]
    fn snapshot_wanted(&mut self);
    /// [`PrimaryEvent::SnapshotAbandoned`]
    fn snapshot_abandoned(&mut self);
    /// [`PrimaryEvent::HistoryDropped`]
    fn history_dropped(&mut self);
    /// [`PrimaryEvent::Output`]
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
    /// The replica was waiting for a snapshot that its version can no longer load. See
    /// [`crate::Primary::set_timed_fields`].
    NeedsUpgrade,
    /// The replication ID or the dataset was replaced, so replicas must send PSYNC again.
    HistoryChanged,
}

/// An event that the driver of a [`crate::Replica`] must handle.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum ReplicaEvent {
    /// Connect to the primary's client port, then call `handle_connected` or `handle_closed`.
    Connect,
    /// Close the connection; `handle_closed` need not be called.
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
    /// changed, call `Primary::rename_history`, which makes sub-replicas reconnect.
    Continue {
        /// The new replication ID, if it changed.
        renamed: Option<ReplId>,
    },
    /// The link is up, after `Continue` or after the snapshot was loaded.
    LinkUp,
}

/// A handler with one method per [`ReplicaEvent`], so that a new variant cannot be overlooked.
pub trait ReplicaEventHandler {
    /// [`ReplicaEvent::Connect`]
    fn connect(&mut self);
    /// [`ReplicaEvent::Disconnect`]
    fn disconnect(&mut self, reason: DisconnectReason);
    /// [`ReplicaEvent::FullSync`]
    fn full_sync(&mut self, history: Option<History>);
    /// [`ReplicaEvent::SnapshotStart`]
    fn snapshot_start(&mut self, len: Option<u64>, history: Option<History>);
    /// [`ReplicaEvent::SnapshotBytes`]
    fn snapshot_bytes(&mut self, bytes: Bytes);
    /// [`ReplicaEvent::SnapshotDone`]
    fn snapshot_done(&mut self);
    /// [`ReplicaEvent::SnapshotAborted`]
    fn snapshot_aborted(&mut self);
    /// [`ReplicaEvent::Continue`]
    fn partial_sync(&mut self, renamed: Option<ReplId>);
    /// [`ReplicaEvent::LinkUp`]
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
    /// The stream is malformed. The history is discarded, so that those bytes are not resent.
    Stream(StreamError),
    /// The driver could not load the snapshot.
    LoadFailed,
    /// The driver could not apply a command. The data has diverged, so the history is discarded.
    NotApplicable,
    /// The driver called [`crate::Replica::stop`].
    Stopped,
    /// The server is not the node named by [`crate::Replica::expect_primary`].
    WrongPrimary {
        /// The server's node ID, or `None` if it does not run in cluster mode.
        found: Option<NodeId>,
    },
    /// The server did not report its node ID, and the driver did not confirm it in time.
    PrimaryUnconfirmed,
}

impl DisconnectReason {
    /// Returns `true` if the data from the primary was unusable, so that retries should back off.
    pub(crate) const fn needs_backoff(&self) -> bool {
        matches!(
            self,
            Self::Stream(_) | Self::LoadFailed | Self::NotApplicable
        )
    }
}
