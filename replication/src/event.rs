//! What the two PSYNC machines tell their driver.

use bytes::Bytes;
use shoal_slots::{NodeId, ReplId, ReplOffset};

use crate::error::{LineError, StreamError};

/// The driver's name for a connection that is, or may become, a replica: the id of the client.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct ReplicaKey(pub u64);

/// A place in a history of data.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct History {
    /// Which history.
    pub replid: ReplId,
    /// How many of its bytes are contained.
    pub offset: ReplOffset,
}

/// What a [`crate::Primary`] wants done.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum PrimaryEvent {
    /// Close this connection (after that, or instead of it, [`crate::Primary::detach`] is harmless).
    Close {
        /// Which.
        replica: ReplicaKey,
        /// Why.
        reason: CloseReason,
    },
    /// The replica has everything up to now in its socket and is counted as online.
    Online(ReplicaKey),
    /// Replicas wait for a snapshot: see [`crate::Primary::snapshot_wanted`].
    SnapshotWanted,
    /// No replica takes the running snapshot any more: stop producing it.
    SnapshotAbandoned,
    /// The history was forgotten because no replica came for `repl-backlog-ttl`.
    HistoryDropped,
    /// This connection has output though nothing of its own caused it.
    Output(ReplicaKey),
}

/// A method for each [`PrimaryEvent`], so that a driver cannot pass over a new one by mistake.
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
    /// Calls the method that this event has.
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

/// Why a primary closes the connection of a replica.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum CloseReason {
    /// No ACK for `repl-timeout`.
    Timeout,
    /// It took nothing of its snapshot for `repl-timeout`.
    PayloadTimeout,
    /// It lagged behind by more than its limit; it will need a full synchronisation.
    LagLimit {
        /// How far behind it was.
        lag: u64,
    },
    /// It asked for the snapshot only and has got it.
    SnapshotOnly,
    /// The snapshot could not be made.
    SnapshotFailed,
    /// It waited for a snapshot that its version cannot read any more: see [`crate::Primary::set_timed_fields`].
    NeedsUpgrade,
    /// The history changed its name or its content: replicas must ask again.
    HistoryChanged,
}

/// What a [`crate::Replica`] tells.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum ReplicaEvent {
    /// Open a connection to the primary's client port, then call `handle_connected` or `handle_closed`.
    Connect,
    /// Close the connection; `handle_closed` need not be called.
    Disconnect(DisconnectReason),
    /// A full synchronisation is about to begin. What we have stays until it is replaced: see
    /// [`crate::Replica::discard_history`].
    FullSync {
        /// The history the snapshot belongs to; `None` after a plain `SYNC`.
        history: Option<History>,
    },
    /// The payload begins.
    SnapshotStart {
        /// Its length, if it was announced.
        len: Option<u64>,
        /// The history it belongs to; `None` after a plain `SYNC`.
        history: Option<History>,
    },
    /// Bytes of the payload, in order.
    SnapshotBytes(Bytes),
    /// The payload is complete: load it, then call `snapshot_loaded` or `snapshot_failed`.
    SnapshotDone,
    /// The link broke before the payload was complete: forget what came of it.
    SnapshotAborted,
    /// A partial synchronisation: the data set stays. With a new id, our history has been renamed:
    /// call `Primary::rename_history` (own replicas come back with PSYNC).
    Continue {
        /// The new name of the history, if it has one.
        renamed: Option<ReplId>,
    },
    /// The stream flows (after `Continue`, or after the snapshot was loaded).
    LinkUp,
}

/// A method for each [`ReplicaEvent`], so that a driver cannot pass over a new one by mistake.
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
    /// Calls the method that this event has.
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

/// Why a replica leaves its primary.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum DisconnectReason {
    /// The driver reported the connection closed or refused.
    Closed,
    /// Nothing of the stream was received for `repl-timeout`.
    Timeout,
    /// The connection, or an answer of the handshake, did not come in time.
    HandshakeTimeout,
    /// Nothing of a snapshot, and no newline before it, was received for `repl-timeout`.
    PayloadTimeout,
    /// The primary refuses for now (`-LOADING`, `-NOMASTERLINK` …): its line.
    Refused(Bytes),
    /// The other side does not take our role over (`PSYNC … FAILOVER`): its line.
    HandOverRefused(Bytes),
    /// The primary does not take our password: its line.
    AuthRefused(Bytes),
    /// The primary aborted the synchronisation with an error: its line.
    Aborted(Bytes),
    /// A line that is none of the protocol's words.
    Line(LineError),
    /// The stream is not one of commands. The history is given up: asking for the same bytes again would
    /// loop.
    Stream(StreamError),
    /// The driver could not load the snapshot.
    LoadFailed,
    /// The driver could not apply a command of the stream. The history is given up: the data is not the primary's any more.
    NotApplicable,
    /// The driver stopped the machine.
    Stopped,
    /// The server is not the node named by [`Replica::expect_primary`](crate::Replica::expect_primary).
    WrongPrimary {
        /// The server's node ID, or `None` if it does not run in cluster mode.
        found: Option<NodeId>,
    },
    /// The server did not report its node ID, and the driver did not confirm it in time.
    PrimaryUnconfirmed,
}

impl DisconnectReason {
    /// Whether a copy of the primary's data came to nothing with it.
    pub(crate) const fn spoils_copy(&self) -> bool {
        matches!(
            self,
            Self::Stream(_) | Self::LoadFailed | Self::NotApplicable
        )
    }
}
