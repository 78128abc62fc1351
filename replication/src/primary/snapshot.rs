//! Full resyncs. The driver produces one snapshot, which all compatible waiting replicas share.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::Bytes;
use shoal_slots::{Instant, Now, ReplOffset};

use super::{Peer, Primary, ReplicaStage};
use crate::event::{CloseReason, History, PrimaryEvent, ReplicaKey};
use crate::psync::{EofMark, PayloadHeader, PsyncReply};
use crate::replconf::SnapshotFilter;

/// The framing of a snapshot on the replication link.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SnapshotFraming {
    /// The snapshot is preceded by `$<length>`. Replicas that did not announce `capa eof` need this
    /// framing. The caller must call [`Primary::snapshot_length`] before passing in any data.
    Counted,
    /// The snapshot is preceded by `$EOF:<mark>` and followed by the same 40-byte mark. Its length
    /// need not be known, so it can be sent while it is being produced.
    Marked,
}

/// The RDB variant that a snapshot must use for hash fields with a TTL, which Redis and Valkey
/// encode differently.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RdbFlavor {
    /// The encoding of Redis 7.4 and newer. It is used for replicas that announce no version,
    /// because Redis never announces one.
    Redis,
    /// The encoding of Valkey 9 and newer.
    Valkey,
}

/// The parameters of a snapshot that replicas are waiting for.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SnapshotRequest {
    /// How the end of the snapshot is indicated: by a length prefix or by an EOF marker.
    pub form: SnapshotFraming,
    /// The data to include.
    pub filter: SnapshotFilter,
    /// The RDB variant (Redis or Valkey) that the replicas need, or `None` if either will do. The
    /// variants differ only for hash fields with a TTL; see [`Primary::set_has_field_ttls`].
    pub reader: Option<RdbFlavor>,
}

/// A full resync that has started.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct FullSync {
    /// The parameters of the snapshot.
    pub request: SnapshotRequest,
    /// The replication ID and offset that the snapshot must match exactly. The RDB file stores them
    /// in the aux fields `repl-id` and `repl-offset`.
    pub history: History,
    /// The number of replicas that receive the snapshot.
    pub receivers: usize,
}

#[derive(Debug)]
pub(super) struct Snapshot {
    request: SnapshotRequest,
    offset: ReplOffset,
    mark: EofMark,
    /// Whether the snapshot's `$<length>` or `$EOF:` header has been queued. After that, no further
    /// replica can share this snapshot.
    announced: bool,
    members: BTreeSet<ReplicaKey>,
}

impl Primary {
    /// Records whether the dataset has hash fields with a TTL. Call this before handling a sync
    /// request and before starting a snapshot.
    ///
    /// Such fields restrict which replicas can load a snapshot. Redis and Valkey encode them
    /// incompatibly, and Valkey before version 9 cannot load them at all. Waiting replicas that
    /// cannot load the dataset are disconnected.
    pub fn set_has_field_ttls(&mut self, has_field_ttls: bool) {
        self.has_field_ttls = has_field_ttls;
        let unsupported = |(key, peer): (&ReplicaKey, &Peer)| {
            let unsupported = peer.is_waiting() && self.needs_upgrade(peer);
            unsupported.then_some(*key)
        };
        let unsupported: Vec<ReplicaKey> = self.peers.iter().filter_map(unsupported).collect();
        for key in unsupported {
            self.close(key, CloseReason::NeedsUpgrade);
        }
    }

    /// Returns `true` if the replica's version cannot load the current dataset.
    pub(super) fn needs_upgrade(&self, peer: &Peer) -> bool {
        self.needs_specific_flavor(peer) && peer.rdb_flavor().is_none()
    }

    fn needs_specific_flavor(&self, peer: &Peer) -> bool {
        self.has_field_ttls && peer.filter == SnapshotFilter::Everything
    }

    /// Returns `true` if `peer` can use a snapshot made for `request`.
    fn is_compatible(&self, request: SnapshotRequest, peer: &Peer) -> bool {
        request.filter == peer.filter
            && (request.reader.is_none() || request.reader == peer.rdb_flavor())
    }

    /// Returns the parameters of the snapshot that should start now, or `None` if none is due or
    /// one is already running. Call this after [`PrimaryEvent::SnapshotWanted`], and call
    /// [`Primary::full_sync_started`] when starting the snapshot.
    #[must_use]
    pub fn snapshot_wanted(&self, now: Now) -> Option<SnapshotRequest> {
        let (due, request) = self.next_snapshot()?;
        (self.snapshot.is_none() && due <= now.instant).then_some(request)
    }

    /// Starts a full resync for all waiting replicas that can share one snapshot. The snapshot must
    /// capture the dataset exactly as it is at this call. Commands passed to [`Primary::feed`]
    /// afterwards are sent after the snapshot.
    pub fn full_sync_started(&mut self, now: Now) -> Option<FullSync> {
        let (_, request) = self.next_snapshot()?;
        if self.snapshot.is_some() {
            return None;
        }
        self.stream.open(self.config.backlog_size);
        // Some waiting replicas may be unable to use this snapshot. Let `SnapshotWanted` be emitted
        // again, so that they get a snapshot of their own.
        self.snapshot_asked = None;
        let members: BTreeSet<ReplicaKey> = self
            .peers
            .iter()
            .filter(|(_, peer)| peer.is_waiting() && self.is_compatible(request, peer))
            .map(|(key, _)| *key)
            .collect();
        let marked = request.form == SnapshotFraming::Marked;
        let (history, mark) = (self.history(), EofMark::random(&mut self.rng));
        // Emit a SELECT before the next command, because the replicas that load this snapshot do
        // not know which database the stream has selected.
        self.stream_db = None;
        for key in &members {
            self.begin_payload(now, *key, history, marked.then_some(mark));
        }
        let receivers = members.len();
        self.snapshot = Some(Snapshot {
            request,
            offset: history.offset,
            mark,
            announced: marked,
            members,
        });
        Some(FullSync {
            request,
            history,
            receivers,
        })
    }

    /// Sends the `$<length>` header of a length-prefixed ([`SnapshotFraming::Counted`]) snapshot
    /// that has been fully produced. Pass the snapshot's data to [`Primary::snapshot_chunk`] next.
    pub fn snapshot_length(&mut self, len: u64) {
        let Some(snapshot) = self
            .snapshot
            .as_mut()
            .filter(|snapshot| !snapshot.announced)
        else {
            return;
        };
        snapshot.announced = true;
        for key in &snapshot.members {
            if let Some(peer) = self.peers.get_mut(key) {
                peer.payload_len = Some(len);
            }
        }
        let mut line = Vec::new();
        PayloadHeader::Length(len).write(&mut line);
        self.snapshot_chunk(Bytes::from(line));
    }

    /// Queues the next bytes of the running snapshot for every replica that receives it. Does
    /// nothing if all those replicas have disconnected.
    pub fn snapshot_chunk(&mut self, chunk: Bytes) {
        let Some(snapshot) = &self.snapshot else {
            return;
        };
        for key in &snapshot.members {
            if let Some(peer) = self.peers.get_mut(key) {
                debug_assert!(
                    peer.stage == Some(ReplicaStage::Receiving) && !peer.payload_done,
                    "a replica would parse late snapshot bytes as commands"
                );
                peer.push(chunk.clone());
                self.events.push_back(PrimaryEvent::Output(*key));
            }
        }
    }

    /// Returns the number of bytes that [`Primary::snapshot_chunk`] has room for now. This is the
    /// free space in the send queue of the slowest replica. Returns zero if no snapshot is running.
    #[must_use]
    pub fn snapshot_room(&self) -> usize {
        if self.snapshot.is_none() {
            return 0;
        }
        let queued = self.slowest_receiver().map_or(0, |(_, queued)| queued);
        self.config.snapshot_queue_len.saturating_sub(queued)
    }

    /// Returns the replica that has the most unsent bytes of the running snapshot, and the number
    /// of those bytes.
    #[must_use]
    pub fn slowest_receiver(&self) -> Option<(ReplicaKey, usize)> {
        let members = self.snapshot.as_ref()?.members.iter();
        members
            .filter_map(|key| Some((*key, self.peers.get(key)?.queued)))
            .max_by_key(|(_, queued)| *queued)
    }

    /// Returns the number of replicas that receive the running snapshot.
    #[must_use]
    pub fn receivers(&self) -> usize {
        let snapshot = self.snapshot.as_ref();
        snapshot.map_or(0, |snapshot| snapshot.members.len())
    }

    /// Returns `true` if a snapshot is in progress.
    #[must_use]
    pub const fn snapshot_running(&self) -> bool {
        self.snapshot.is_some()
    }

    /// Finishes the running snapshot after its last chunk.
    pub fn snapshot_done(&mut self, now: Now) {
        let Some(snapshot) = self.snapshot.take() else {
            return;
        };
        let marked = snapshot.request.form == SnapshotFraming::Marked;
        for key in snapshot.members {
            let Some(peer) = self.peers.get_mut(&key) else {
                continue;
            };
            if marked {
                peer.push(Bytes::copy_from_slice(snapshot.mark.as_bytes()));
            }
            peer.payload_done = true;
            self.events.push_back(PrimaryEvent::Output(key));
            self.payload_progress(now, key);
        }
        self.request_if_due(now);
    }

    /// Aborts the running snapshot, and disconnects the replicas that were receiving it.
    pub fn snapshot_failed(&mut self, now: Now) {
        let Some(snapshot) = self.snapshot.take() else {
            return;
        };
        for key in snapshot.members {
            self.close(key, CloseReason::SnapshotFailed);
        }
        self.restart_backlog_ttl(now);
    }

    /// Finds a snapshot for a replica that needs a full resync. The replica shares the snapshot
    /// that is being written to disk, if it can use that one. If not, it waits for the next
    /// snapshot.
    pub(super) fn join_or_request(&mut self, now: Now, key: ReplicaKey) {
        let Some(peer) = self.peers.get(&key) else {
            return;
        };
        // Rule S9: an earlier snapshot could roll back data that a member has acknowledged.
        let may_join = peer.sync_identity().is_none();
        let joined = self.snapshot.as_ref().filter(|snapshot| {
            may_join
                && !snapshot.announced
                && self.is_compatible(snapshot.request, peer)
                && self.stream.covers(snapshot.offset)
        });
        match joined.map(|snapshot| snapshot.offset) {
            Some(offset) => {
                let history = History {
                    replid: self.replid(),
                    offset,
                };
                self.begin_payload(now, key, history, None);
                if let Some(snapshot) = &mut self.snapshot {
                    snapshot.members.insert(key);
                }
            }
            None => self.request_if_due(now),
        }
    }

    /// Removes a replica from the running snapshot's recipients, and abandons the snapshot if it
    /// was the last one.
    pub(super) fn leave_snapshot(&mut self, key: ReplicaKey) {
        let Some(snapshot) = &mut self.snapshot else {
            return;
        };
        if snapshot.members.remove(&key) && snapshot.members.is_empty() {
            self.snapshot = None;
            self.events.push_back(PrimaryEvent::SnapshotAbandoned);
        }
    }

    /// Plans the next snapshot for the replicas that are waiting for a full resync. Returns when it
    /// should start and its parameters, or `None` if no replica is waiting. Does not check whether
    /// another snapshot is still running.
    fn next_snapshot(&self) -> Option<(Instant, SnapshotRequest)> {
        let waiting = || self.peers.values().filter(|peer| peer.is_waiting());
        let first = waiting().min_by_key(|peer| peer.waiting_since)?;
        let mut request = SnapshotRequest {
            form: SnapshotFraming::Counted,
            filter: first.filter,
            reader: first
                .rdb_flavor()
                .filter(|_| self.needs_specific_flavor(first)),
        };
        let group = || waiting().filter(|peer| self.is_compatible(request, peer));
        let since = || group().map(|peer| peer.waiting_since);
        let marked = group().all(|peer| peer.capa_eof)
            && (self.config.diskless_sync || first.filter != SnapshotFilter::Everything);
        let max_replicas = self.config.diskless_sync_max_replicas;
        // Commits may be waiting for a replica that can join the sync set.
        let is_urgent = group().any(|peer| peer.capa_sync_replica);
        let immediate =
            !marked || is_urgent || (max_replicas > 0 && group().count() >= max_replicas);
        // A diskless snapshot starts `repl-diskless-sync-delay` after the first replica began to
        // wait. Replicas that arrive later do not extend the delay.
        let due = if immediate {
            since().max()?
        } else {
            since().min()? + self.config.diskless_sync_delay
        };
        if marked {
            request.form = SnapshotFraming::Marked;
        }
        Some((due, request))
    }

    /// Emits the `SnapshotWanted` event if a snapshot should start now. Does not emit a duplicate
    /// for a snapshot that was already requested.
    pub(super) fn request_if_due(&mut self, now: Now) {
        let due = self.next_snapshot().map(|(due, _)| due);
        if self.snapshot_wanted(now).is_some() && due != self.snapshot_asked {
            self.snapshot_asked = due;
            self.events.push_back(PrimaryEvent::SnapshotWanted);
        }
    }

    /// Returns the time at which to emit the next `SnapshotWanted` event, which asks the caller to
    /// start a snapshot for the waiting replicas.
    pub(super) fn snapshot_deadline(&self) -> Option<Instant> {
        let due = self.next_snapshot().map(|(due, _)| due);
        due.filter(|due| self.snapshot.is_none() && self.snapshot_asked != Some(*due))
    }

    /// Returns `true` if the replica is still waiting for the `$<length>` or `$EOF:` header of its
    /// snapshot. Keepalive newlines may be sent only before that header.
    pub(super) fn expects_header(&self, key: ReplicaKey) -> bool {
        let unannounced = self
            .snapshot
            .as_ref()
            .is_some_and(|snapshot| !snapshot.announced && snapshot.members.contains(&key));
        unannounced || self.peers.get(&key).is_some_and(Peer::is_waiting)
    }

    fn begin_payload(
        &mut self,
        now: Now,
        key: ReplicaKey,
        history: History,
        mark: Option<EofMark>,
    ) {
        let Some(peer) = self.peers.get_mut(&key) else {
            return;
        };
        let mut lines = Vec::new();
        if !peer.legacy_sync {
            PsyncReply::FullResync(history).write(&mut lines);
        }
        if let Some(mark) = mark {
            PayloadHeader::Marked(mark).write(&mut lines);
        }
        peer.push(Bytes::from(lines));
        peer.stage = Some(ReplicaStage::Receiving);
        peer.payload_marked = mark.is_some();
        peer.payload_len = None;
        peer.payload_done = false;
        debug_assert!(
            peer.sync_identity().is_none() || history.offset == self.stream.offset(),
            "S9: an earlier snapshot could roll back data that a member has acknowledged"
        );
        peer.cursor = history.offset;
        peer.waiting_since = now.instant;
        peer.last_activity = now.instant;
        (peer.progressed, peer.is_loading) = (now.instant, true);
        self.events.push_back(PrimaryEvent::Output(key));
    }

    /// Ends a replica's snapshot transfer if the whole snapshot has been written to its socket. The
    /// next step depends on the transfer:
    ///
    /// - A client that requested `rdb-only` is disconnected.
    /// - After a snapshot with an EOF marker, the replica goes online at its first ACK.
    /// - After a length-prefixed snapshot, the replica goes online immediately.
    pub(super) fn payload_progress(&mut self, now: Now, key: ReplicaKey) {
        let Some(peer) = self.peers.get_mut(&key) else {
            return;
        };
        let complete = peer.stage == Some(ReplicaStage::Receiving)
            && peer.payload_done
            && peer.queue.is_empty();
        if !complete {
            return;
        }
        peer.last_activity = now.instant;
        if peer.snapshot_only {
            self.close(key, CloseReason::SnapshotOnly);
            self.restart_backlog_ttl(now);
        } else if peer.payload_marked {
            peer.stage = Some(ReplicaStage::WaitingForAck);
        } else {
            peer.stage = Some(ReplicaStage::Online);
            self.events.push_back(PrimaryEvent::Online(key));
        }
    }
}
