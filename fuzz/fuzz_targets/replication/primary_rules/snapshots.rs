//! A snapshot is requested when it is due, suits the replica that has waited longest, and is shared
//! by exactly the replicas that can use it.

use shoal_replication::{
    CloseReason, FullSync, PrimaryEvent, ReplicaKey, ReplicaStage, SnapshotFilter, SnapshotFraming,
    SnapshotRequest,
};
use shoal_slots::Instant;

use super::basics::at;
use super::draw::Draw;
use super::model::{MARK, Model, Peer};

#[derive(Clone, Copy)]
pub struct Snapshot {
    request: SnapshotRequest,
    offset: u64,
    pub has_header: bool,
}

fn suits(request: SnapshotRequest, peer: &Peer) -> bool {
    let can_load = request
        .reader
        .is_none_or(|it| peer.options.flavor() == Some(it));
    can_load && peer.options.filter == request.filter
}

impl Model {
    fn sends_field_ttls(&self, peer: &Peer) -> bool {
        self.has_field_ttls && peer.options.filter == SnapshotFilter::Everything
    }

    pub fn is_too_old(&self, peer: &Peer) -> bool {
        self.sends_field_ttls(peer) && peer.options.flavor().is_none()
    }

    pub fn set_field_ttls(&mut self, has_field_ttls: bool) {
        self.primary.set_has_field_ttls(has_field_ttls);
        self.has_field_ttls = has_field_ttls;
        let keys = self.keys(|it| it.is(ReplicaStage::WaitingForSnapshot) && self.is_too_old(it));
        self.close(keys, CloseReason::NeedsUpgrade);
    }

    /// Returns the time and the parameters of the next snapshot, unless one is running.
    pub fn plan(&self) -> Option<(Instant, SnapshotRequest)> {
        let mut group = Vec::from_iter(
            self.peers
                .values()
                .filter(|it| it.is(ReplicaStage::WaitingForSnapshot)),
        );
        group.sort_by_key(|it| it.since);
        let (first, config) = (
            *group.first().filter(|_| self.snapshot.is_none())?,
            &self.config,
        );
        let mut request = SnapshotRequest {
            form: SnapshotFraming::Counted,
            filter: first.options.filter,
            reader: first
                .options
                .flavor()
                .filter(|_| self.sends_field_ttls(first)),
        };
        group.retain(|it| suits(request, it));
        let count = |capability| group.iter().filter(|it| it.options.has(capability)).count();
        let needs_file = !config.diskless_sync && request.filter == SnapshotFilter::Everything;
        if !needs_file && count("eof") == group.len() {
            request.form = SnapshotFraming::Marked;
            let is_full = (1..=group.len()).contains(&config.diskless_sync_max_replicas);
            if !is_full && count("sync-replica") == 0 {
                return Some((first.since + config.diskless_sync_delay, request));
            }
        }
        Some((group.last()?.since, request))
    }

    pub fn ask_for_snapshot(&mut self) {
        if let Some((due, _)) = self.plan().filter(|it| it.0 <= self.now)
            && self.timers.asked.replace(due) != Some(due)
        {
            self.events.push(PrimaryEvent::SnapshotWanted);
        }
    }

    /// Lets a new replica share a snapshot that is still being written to disk.
    pub fn join_snapshot(&mut self, key: ReplicaKey) {
        let peer = &self.peers[&key];
        match self.snapshot {
            Some(it)
                if !it.has_header
                    && suits(it.request, peer)
                    && peer.options.identity().is_none() =>
            {
                self.begin_transfer(key, it);
            }
            _ => self.ask_for_snapshot(),
        }
    }

    fn begin_transfer(&mut self, key: ReplicaKey, snapshot: Snapshot) {
        let (now, replid, offset) = (self.now, self.stream.replid, snapshot.offset);
        self.events.push(PrimaryEvent::Output(key));
        let peer = self.peer(key);
        (peer.stage, peer.sent) = (Some(ReplicaStage::Receiving), offset);
        (peer.heard, peer.since) = (now, now);
        (peer.is_loading, peer.is_marked) = (true, snapshot.has_header);
        if !peer.is_legacy {
            peer.queue
                .extend(format!("+FULLRESYNC {replid} {offset}\r\n").bytes());
        }
        if peer.is_marked {
            peer.queue
                .extend([b"$EOF:", &[MARK; 40][..], b"\r\n"].concat());
        }
    }

    pub fn advance_snapshot(&mut self, draw: &mut Draw) {
        let Some(snapshot) = self.snapshot.filter(|_| !draw.one_in(10)) else {
            return self.start_snapshot(draw);
        };
        let (receivers, now) = (self.keys(Peer::awaits_chunks), at(self.now));
        if draw.one_in(12) {
            self.primary.snapshot_failed(now);
            self.snapshot = None;
            self.close(receivers, CloseReason::SnapshotFailed);
            self.restart_idle_time();
        } else if !snapshot.has_header || draw.one_in(8) {
            // Only the first length counts.
            let len = draw.number(1 << 40);
            self.primary.snapshot_length(len);
            if !snapshot.has_header {
                self.snapshot = Some(Snapshot {
                    has_header: true,
                    ..snapshot
                });
                self.send(&receivers, format!("${len}\r\n").as_bytes());
                receivers
                    .iter()
                    .for_each(|it| self.peer(*it).snapshot_len = Some(len));
            }
        } else if draw.one_in(3) {
            let chunk = draw.bytes(100);
            self.send(&receivers, &chunk);
            self.primary.snapshot_chunk(chunk.into());
        } else {
            self.primary.snapshot_done(now);
            self.snapshot = None;
            let is_marked = snapshot.request.form == SnapshotFraming::Marked;
            self.send(&receivers, if is_marked { &[MARK; 40] } else { &[] });
            for key in receivers {
                self.peer(key).has_whole_snapshot = true;
                self.finish_transfer(key);
            }
            self.ask_for_snapshot();
        }
    }

    pub fn send(&mut self, keys: &[ReplicaKey], bytes: &[u8]) {
        for key in keys {
            self.peer(*key).queue.extend(bytes);
            self.events.push(PrimaryEvent::Output(*key));
        }
    }

    fn start_snapshot(&mut self, draw: &mut Draw) {
        let plan = self.plan();
        if plan.is_some_and(|it| it.0 > self.now || draw.one_in(3)) {
            return;
        }
        let found = self.primary.full_sync_started(at(self.now));
        let Some((_, request)) = plan else {
            return assert_eq!(found, None);
        };
        let keys = self.keys(|it| it.is(ReplicaStage::WaitingForSnapshot) && suits(request, it));
        let (history, receivers) = (self.stream.history(), keys.len());
        assert_eq!(
            found,
            Some(FullSync {
                request,
                history,
                receivers
            })
        );
        let (offset, has_header) = (history.offset.0, request.form == SnapshotFraming::Marked);
        let snapshot = *self.snapshot.insert(Snapshot {
            request,
            offset,
            has_header,
        });
        keys.into_iter()
            .for_each(|key| self.begin_transfer(key, snapshot));
        (self.stream.db, self.timers.asked) = (None, None);
        self.stream.backlog.get_or_insert_default();
    }

    /// Moves a replica to its next stage once its whole snapshot has been sent.
    pub fn finish_transfer(&mut self, key: ReplicaKey) {
        let (now, peer) = (self.now, self.peers.get_mut(&key).unwrap());
        if !(peer.is(ReplicaStage::Receiving) && peer.has_whole_snapshot && peer.queue.is_empty()) {
            return;
        }
        (peer.heard, peer.stage) = (now, Some(ReplicaStage::WaitingForAck));
        if peer.options.is_snapshot_only {
            self.close(vec![key], CloseReason::SnapshotOnly);
            self.restart_idle_time();
        } else if !peer.is_marked {
            peer.stage = Some(ReplicaStage::Online);
            self.events.push(PrimaryEvent::Online(key));
        }
    }
}
