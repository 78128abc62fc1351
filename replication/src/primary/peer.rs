//! The state of one connection that is, or may become, a replica.

use alloc::collections::VecDeque;
use alloc::string::String;
use core::time::Duration;

use bytes::Bytes;
use shoal_slots::{Epoch, Incarnation, Instant, NodeId, Now, ReplOffset};

use crate::event::ReplicaKey;
use crate::replconf::SnapshotFilter;
use crate::sync::SyncIdentity;

use super::snapshot::RdbFlavor;

/// The first major version of Valkey that supports hash field expiration.
const VALKEY_MIN: u32 = 9;

/// The sync stage of an attached replica. The state shown in INFO is in parentheses.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ReplicaStage {
    /// The replica is waiting for a snapshot to start (`wait_bgsave`).
    WaitingForSnapshot,
    /// The snapshot is being sent (`send_bulk`).
    Receiving,
    /// A diskless snapshot and its EOF marker have been sent (`send_bulk` in INFO). The command
    /// stream is withheld until the replica's first ACK, because the replica recognizes the marker
    /// only if no bytes follow it.
    WaitingForAck,
    /// The replica is receiving the stream (`online`).
    Online,
}

impl ReplicaStage {
    /// Returns the name of this stage in INFO.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::WaitingForSnapshot => "wait_bgsave",
            Self::Receiving | Self::WaitingForAck => "send_bulk",
            Self::Online => "online",
        }
    }
}

/// The state of an attached replica, for INFO, ROLE and WAIT.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ReplicaInfo<'a> {
    /// The connection.
    pub key: ReplicaKey,
    /// The announced IP address. If `None`, use the connection's peer address.
    pub ip: Option<&'a str>,
    /// The announced port, or 0 if none.
    pub port: u16,
    /// The sync stage.
    pub stage: ReplicaStage,
    /// The replica's `state` in `INFO replication`. During a full resync, the value is:
    ///
    /// - `wait_bgsave` while the RDB file is being written, and throughout a diskless transfer.
    /// - `send_bulk` while a finished RDB file is being sent.
    pub state: &'static str,
    /// The offset that the replica has acknowledged as processed.
    pub acked: ReplOffset,
    /// The offset that the replica has reported as synced to disk, if any.
    pub fsynced: Option<ReplOffset>,
    /// The time of the replica's last activity.
    pub heard: Instant,
    /// The announced server version, if any.
    pub version: Option<&'a str>,
    /// The announced cluster node ID, if any.
    pub node_id: Option<NodeId>,
    /// Whether the client requested only a snapshot (`REPLCONF rdb-only`).
    pub snapshot_only: bool,
}

impl ReplicaInfo<'_> {
    /// Returns the major number of the announced version, if any.
    #[must_use]
    pub fn major_version(&self) -> Option<u32> {
        major(self.version)
    }
}

fn major(version: Option<&str>) -> Option<u32> {
    version?.split('.').next()?.parse().ok()
}

#[derive(Debug, Default)]
pub(super) struct Peer {
    pub(super) port: u16,
    pub(super) ip: Option<String>,
    pub(super) version: Option<String>,
    pub(super) node_id: Option<NodeId>,
    pub(super) capa_eof: bool,
    pub(super) capa_psync2: bool,
    pub(super) capa_sync_replica: bool,
    pub(super) capa_coordinated_failover: bool,
    pub(super) capa_no_failover: bool,
    pub(super) capa_foreign_data: bool,
    pub(super) capa_no_keys: bool,
    pub(super) capa_lost_aof: bool,
    pub(super) capa_compare: bool,
    /// Whether the client has announced `capa passive`, so that nothing may wait for it.
    pub(super) is_passive: bool,
    /// Whether the caller has decided that writes do not wait for this replica.
    pub(super) is_unpaced: bool,
    pub(super) epoch: Option<Epoch>,
    pub(super) incarnation: Option<Incarnation>,
    pub(super) snapshot_only: bool,
    pub(super) filter: SnapshotFilter,
    /// `None` until the client sends PSYNC or SYNC.
    pub(super) stage: Option<ReplicaStage>,
    /// Whether the client sent plain SYNC. Such a client gets no +FULLRESYNC and sends no ACKs.
    pub(super) legacy_sync: bool,
    /// Whether the whole snapshot has been queued.
    pub(super) payload_done: bool,
    pub(super) payload_marked: bool,
    /// The length in the `$<length>` header, once that has been queued for this replica.
    pub(super) payload_len: Option<u64>,
    /// The bytes of `queue` that have been written to the socket.
    pub(super) payload_sent: u64,
    /// Reply lines and snapshot bytes to send before the stream.
    pub(super) queue: VecDeque<Bytes>,
    /// Total length in bytes of the buffers in `queue`.
    pub(super) queued: usize,
    /// The unsent messages of a comparison, each with the offset at which it interrupts the stream.
    pub(super) insertions: VecDeque<(ReplOffset, Bytes)>,
    /// Offset up to which the stream has been written to the socket.
    pub(super) cursor: ReplOffset,
    /// The stream from `cursor` on, if it had to be read from the spool.
    pub(super) unspooled: Bytes,
    pub(super) acked: ReplOffset,
    pub(super) fsynced: Option<ReplOffset>,
    /// The last time that the replica sent any input or its snapshot transfer made progress.
    pub(super) last_activity: Instant,
    /// The last time that the replica accepted bytes, or showed that it is loading or idle.
    pub(super) progressed: Instant,
    /// Whether the replica has sent no ACK since its full resync began.
    pub(super) is_loading: bool,
    /// The start of the wait for a snapshot, and then of the wait for that snapshot's commit.
    pub(super) waiting_since: Instant,
    pub(super) soft_since: Option<Instant>,
}

impl Peer {
    pub(super) const fn is_attached(&self) -> bool {
        self.stage.is_some()
    }

    pub(super) fn sync_identity(&self) -> Option<SyncIdentity> {
        let (node, incarnation, epoch) = (self.node_id?, self.incarnation?, self.epoch?);
        Some(SyncIdentity::new(
            node,
            incarnation,
            epoch,
            self.capa_sync_replica,
        ))
    }

    pub(super) fn is_online(&self) -> bool {
        self.stage == Some(ReplicaStage::Online)
    }

    /// Returns the time at which the replica counts as stalled, or `None` while it waits for this
    /// node to produce its snapshot.
    pub(super) fn stalls_at(&self, patience: Duration) -> Option<Instant> {
        let waits = self.stage == Some(ReplicaStage::Receiving) && self.queue.is_empty();
        (!waits).then(|| self.progressed + patience)
    }

    pub(super) fn makes_progress(&self, now: Now, patience: Duration) -> bool {
        self.stalls_at(patience).is_none_or(|at| now.instant < at)
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.stage == Some(ReplicaStage::WaitingForSnapshot)
    }

    /// Returns `true` if the backlog must keep the bytes that this replica has not been sent yet.
    /// That is the case while the replica reads the command stream, and while it receives a
    /// snapshot that the stream will follow.
    pub(super) fn reads_stream(&self) -> bool {
        let started =
            matches!(self.stage, Some(stage) if stage != ReplicaStage::WaitingForSnapshot);
        // An `rdb-only` client is online only after a partial resync, which has no snapshot.
        started && (!self.snapshot_only || self.is_online())
    }

    /// Returns `true` if writes slow down when this replica lags.
    pub(super) fn paces_writers(&self) -> bool {
        self.reads_stream() && !self.is_passive && !self.is_unpaced
    }

    /// Returns the RDB encoding of hash field TTLs that this replica can load, or `None` for Valkey
    /// before version 9. A replica that announces no version is assumed to be Redis.
    pub(super) fn rdb_flavor(&self) -> Option<RdbFlavor> {
        let Some(version) = &self.version else {
            return Some(RdbFlavor::Redis);
        };
        (major(Some(version)) >= Some(VALKEY_MIN)).then_some(RdbFlavor::Valkey)
    }

    pub(super) fn push(&mut self, bytes: Bytes) {
        if !bytes.is_empty() {
            self.queued += bytes.len();
            self.queue.push_back(bytes);
        }
    }

    fn state(&self) -> Option<&'static str> {
        let shows_as_waiting = self.payload_marked || self.payload_len.is_none();
        Some(match self.stage? {
            ReplicaStage::Receiving if shows_as_waiting => {
                ReplicaStage::WaitingForSnapshot.as_str()
            }
            stage => stage.as_str(),
        })
    }

    pub(super) fn info(&self, key: ReplicaKey) -> Option<ReplicaInfo<'_>> {
        Some(ReplicaInfo {
            key,
            ip: self.ip.as_deref(),
            port: self.port,
            stage: self.stage?,
            state: self.state()?,
            acked: self.acked,
            fsynced: self.fsynced,
            heard: self.last_activity,
            version: self.version.as_deref(),
            node_id: self.node_id,
            snapshot_only: self.snapshot_only,
        })
    }
}
