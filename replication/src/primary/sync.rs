//! Handlers for `REPLCONF`, `PSYNC` and `SYNC`.

use alloc::vec::Vec;

use bytes::Bytes;
use shoal_resp::Args;
use shoal_slots::{Now, ReplOffset};

use super::peer::Peer;
use super::{Primary, ReplicaStage, TICK, Upstream};
use crate::error::PsyncError;
use crate::event::{PrimaryEvent, ReplicaKey};
use crate::psync::{PsyncReply, PsyncRequest};
use crate::replconf::{ReplconfOption, SnapshotFilter};

/// The outcome of `PSYNC` or `SYNC`. Any success reply is already queued in [`Primary::output`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum PsyncOutcome {
    /// The connection is already a replica. Send no reply.
    Ignored,
    /// A partial resync: `+CONTINUE` is followed by the stream.
    Continue,
    /// A full resync: the replica now waits for a snapshot.
    FullSync,
    /// `PSYNC … FAILOVER` is valid. Promote this node, then call [`Primary::psync`] again with
    /// `failover` cleared.
    BecomePrimary,
    /// Reply with this error. The connection remains a normal client.
    Refused(PsyncError),
}

/// The reply to send to a `REPLCONF` command.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum ReplconfReply {
    /// Reply with `+OK`.
    Ok,
    /// Send no reply. This applies to `REPLCONF GETACK`, and to `REPLCONF ACK` from a client that
    /// is not a replica.
    Silent,
    /// No reply. The replica acknowledged an offset, so recheck the clients blocked in `WAIT`.
    Acked,
    /// Reply with this error.
    Refused(PsyncError),
}

impl Primary {
    /// Returns whether a connection has announced `capa lost-aof`.
    #[must_use]
    pub fn has_lost_aof(&self, key: ReplicaKey) -> bool {
        self.peers.get(&key).is_some_and(|peer| peer.capa_lost_aof)
    }

    /// Handles `REPLCONF`. `args` excludes the command name.
    pub fn replconf(&mut self, now: Now, key: ReplicaKey, args: Args<'_>) -> ReplconfReply {
        if !args.len().is_multiple_of(2) {
            return ReplconfReply::Refused(PsyncError::Syntax);
        }
        let mut reply = ReplconfReply::Ok;
        let mut tokens = args.iter();
        while let (Some(name), Some(value)) = (tokens.next(), tokens.next()) {
            let option = match ReplconfOption::parse(name, value) {
                Ok(option) if !self.accepts(&option) => {
                    let name = alloc::string::String::from_utf8_lossy(name).into_owned();
                    return ReplconfReply::Refused(PsyncError::UnknownOption(name));
                }
                Ok(option) => option,
                Err(error) => return ReplconfReply::Refused(error),
            };
            match option {
                ReplconfOption::Ack(offset) => reply = self.acknowledged(now, key, offset),
                ReplconfOption::FsyncedAck(offset) => self.fsynced(key, offset),
                ReplconfOption::GetAck => reply = ReplconfReply::Silent,
                other => self.peers.entry(key).or_default().apply(other),
            }
        }
        reply
    }

    /// Returns whether this primary accepts the `REPLCONF` option. Only the Valkey options
    /// `version` and `set-cluster-node-id` can be disabled in the configuration.
    const fn accepts(&self, option: &ReplconfOption) -> bool {
        match option {
            ReplconfOption::Version(_) => self.config.accept_version,
            ReplconfOption::ClusterNodeId(_) => self.config.accept_node_id,
            _ => true,
        }
    }

    /// Handles `PSYNC` from connection `key`. Grants a partial resync if the backlog allows it, and
    /// otherwise queues the replica for a full resync.
    pub fn psync(
        &mut self,
        now: Now,
        key: ReplicaKey,
        request: PsyncRequest,
        upstream: Upstream,
    ) -> PsyncOutcome {
        if self.is_replica(key) {
            return PsyncOutcome::Ignored;
        }
        if request.failover {
            return self.take_over(request, upstream);
        }
        if let Some(error) = self.sync_error(key, upstream) {
            return PsyncOutcome::Refused(error);
        }
        if let Some(offset) = self.stream.continuation(request) {
            self.stats.partial += 1;
            self.attach_online(now, key, offset);
            return PsyncOutcome::Continue;
        }
        if let Some(error) = self.upgrade_error(key) {
            return PsyncOutcome::Refused(error);
        }
        if request.replid.is_some() {
            self.stats.partial_refused += 1;
        }
        self.attach_waiting(now, key, false)
    }

    /// Handles plain `SYNC`, which old replicas, `redis-cli --rdb` and `--cluster backup` send. The
    /// snapshot is sent without a `+FULLRESYNC` line.
    pub fn sync(&mut self, now: Now, key: ReplicaKey, upstream: Upstream) -> PsyncOutcome {
        if self.is_replica(key) {
            return PsyncOutcome::Ignored;
        }
        let error = self.sync_error(key, upstream);
        match error.or_else(|| self.upgrade_error(key)) {
            Some(error) => PsyncOutcome::Refused(error),
            None => self.attach_waiting(now, key, true),
        }
    }

    /// Resets a replica's timeout. Call this for any input, including keepalive newlines.
    pub fn touch(&mut self, now: Now, key: ReplicaKey) {
        if let Some(peer) = self.peers.get_mut(&key) {
            peer.last_activity = now.instant;
            if peer.is_loading {
                peer.progressed = now.instant;
            }
        }
    }

    fn take_over(&self, request: PsyncRequest, upstream: Upstream) -> PsyncOutcome {
        if matches!(upstream, Upstream::None | Upstream::FailingOver) {
            PsyncOutcome::Refused(PsyncError::FailoverToPrimary)
        } else if request.replid != Some(self.replid()) {
            PsyncOutcome::Refused(PsyncError::FailoverReplid)
        } else {
            PsyncOutcome::BecomePrimary
        }
    }

    fn sync_error(&self, key: ReplicaKey, upstream: Upstream) -> Option<PsyncError> {
        let peer = self.peers.get(&key);
        let filtered =
            peer.is_some_and(|peer| peer.filter != SnapshotFilter::Everything && !peer.capa_eof);
        match upstream {
            Upstream::FailingOver => Some(PsyncError::FailingOver),
            Upstream::Down => Some(PsyncError::NoPrimaryLink),
            Upstream::None | Upstream::Up => filtered.then_some(PsyncError::FilterNeedsEof),
        }
    }

    fn upgrade_error(&self, key: ReplicaKey) -> Option<PsyncError> {
        let peer = self.peers.get(&key)?;
        let version = peer.version.clone().unwrap_or_default();
        self.needs_upgrade(peer)
            .then_some(PsyncError::NeedsUpgrade(version))
    }

    fn attach_online(&mut self, now: Now, key: ReplicaKey, offset: ReplOffset) {
        let replid = self.replid();
        let peer = self.peers.entry(key).or_default();
        let mut line = Vec::new();
        PsyncReply::Continue {
            replid: peer.capa_psync2.then_some(replid),
        }
        .write(&mut line);
        peer.push(Bytes::from(line));
        peer.stage = Some(ReplicaStage::Online);
        peer.cursor = offset;
        // A replica with `appendfsync always` acknowledges less than it has applied, so the offset
        // in PSYNC proves nothing to a sync set.
        if peer.sync_identity().is_none() {
            peer.acked = offset;
        }
        peer.last_activity = now.instant;
        self.start_timers(now);
        self.events.push_back(PrimaryEvent::Online(key));
        self.check_invariants();
    }

    fn attach_waiting(&mut self, now: Now, key: ReplicaKey, legacy_sync: bool) -> PsyncOutcome {
        if !self.has_backlog() && !self.following {
            self.start_history();
        }
        self.stats.full += 1;
        let peer = self.peers.entry(key).or_default();
        peer.stage = Some(ReplicaStage::WaitingForSnapshot);
        peer.legacy_sync = legacy_sync;
        peer.last_activity = now.instant;
        peer.waiting_since = now.instant;
        self.start_timers(now);
        self.join_or_request(now, key);
        self.check_invariants();
        PsyncOutcome::FullSync
    }

    fn start_timers(&mut self, now: Now) {
        self.no_replicas_since = None;
        // Shift the PING schedule by half a second, so that PINGs do not always coincide with the
        // once-per-second timers that also start now, such as the replica's ACK timer.
        let (ping, tick) = (now.instant + TICK / 2, now.instant + TICK);
        self.ping_base.get_or_insert(ping);
        self.next_tick.get_or_insert(tick);
    }

    fn acknowledged(&mut self, now: Now, key: ReplicaKey, offset: ReplOffset) -> ReplconfReply {
        let end = self.offset();
        let Some(peer) = self.peers.get_mut(&key).filter(|peer| peer.is_attached()) else {
            return ReplconfReply::Silent;
        };
        peer.last_activity = now.instant;
        if offset > peer.acked || offset >= peer.cursor {
            peer.progressed = now.instant;
        }
        peer.is_loading = false;
        // Cap the acknowledged offset at this primary's own, because a replica cannot have
        // processed bytes that were never sent.
        peer.acked = peer.acked.max(offset.min(end));
        if peer.stage == Some(ReplicaStage::WaitingForAck) && peer.queue.is_empty() {
            peer.stage = Some(ReplicaStage::Online);
            self.events.push_back(PrimaryEvent::Online(key));
            self.events.push_back(PrimaryEvent::Output(key));
        }
        self.check_invariants();
        ReplconfReply::Acked
    }

    fn fsynced(&mut self, key: ReplicaKey, offset: ReplOffset) {
        let end = self.offset();
        if let Some(peer) = self.peers.get_mut(&key).filter(|peer| peer.is_attached()) {
            peer.fsynced = peer.fsynced.max(Some(offset.min(end)));
        }
    }
}

impl Peer {
    fn apply(&mut self, option: ReplconfOption) {
        match option {
            ReplconfOption::ListeningPort(port) => self.port = port,
            ReplconfOption::IpAddress(ip) => self.ip = (!ip.is_empty()).then_some(ip),
            ReplconfOption::CapaEof => self.capa_eof = true,
            ReplconfOption::CapaPsync2 => self.capa_psync2 = true,
            // The option determines whether the backlog keeps this replica's unsent bytes, so a
            // change after PSYNC could leave a gap in its stream.
            ReplconfOption::SnapshotOnly(_) if self.is_attached() => {}
            ReplconfOption::SnapshotOnly(only) => self.snapshot_only = only,
            ReplconfOption::Filter(filter) => self.filter = filter,
            ReplconfOption::Version(version) => self.version = Some(version),
            ReplconfOption::ClusterNodeId(id) => self.node_id = Some(id),
            ReplconfOption::CapaSyncReplica => self.capa_sync_replica = true,
            ReplconfOption::CapaCoordinatedFailover => self.capa_coordinated_failover = true,
            ReplconfOption::CapaNoFailover => self.capa_no_failover = true,
            ReplconfOption::CapaForeignData => self.capa_foreign_data = true,
            ReplconfOption::CapaNoKeys => self.capa_no_keys = true,
            ReplconfOption::CapaLostAof => self.capa_lost_aof = true,
            ReplconfOption::CapaCompare => self.capa_compare = true,
            ReplconfOption::CapaPassive => self.is_passive = true,
            ReplconfOption::Epoch(epoch) => self.epoch = Some(epoch),
            ReplconfOption::Incarnation(incarnation) => self.incarnation = Some(incarnation),
            ReplconfOption::CapaOther
            | ReplconfOption::Ack(_)
            | ReplconfOption::FsyncedAck(_)
            | ReplconfOption::GetAck => {}
        }
    }
}
