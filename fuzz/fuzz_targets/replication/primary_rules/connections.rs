//! `PSYNC`, `SYNC` and `ACK` have their documented outcomes, and each connection receives exactly
//! its lines, its snapshot and the part of the stream that is released for it.

use shoal_replication::{
    PrimaryEvent, PsyncError, PsyncOutcome, PsyncRequest, ReplconfReply, ReplicaKey, ReplicaStage,
    SnapshotFilter, Upstream,
};
use shoal_slots::ReplOffset;

use super::basics::{around, at, replid};
use super::draw::Draw;
use super::model::{MARK, Model, Peer};

impl Model {
    pub fn request_resync(&mut self, draw: &mut Draw, key: ReplicaKey) {
        let upstream = match (self.stream.is_following, draw.one_in(8)) {
            (false, false) => Upstream::None,
            (false, true) => Upstream::FailingOver,
            (true, false) => Upstream::Up,
            (true, true) => Upstream::Down,
        };
        let (stream, unknown) = (&self.stream, replid(draw));
        let previous = stream.previous.unwrap_or(stream.history());
        let start = stream.offset - stream.backlog.as_ref().map_or(0, Vec::len) as u64;
        let offset = draw.pick(&[start, stream.offset, previous.offset.0]);
        let request = (!draw.one_in(6)).then(|| PsyncRequest {
            replid: draw.pick(&[
                None,
                None,
                Some(unknown),
                Some(stream.replid),
                Some(previous.replid),
            ]),
            next: around(draw, offset + 1) as i64,
            failover: draw.one_in(10),
        });
        let found = match request {
            Some(request) => self.primary.psync(at(self.now), key, request, upstream),
            None => self.primary.sync(at(self.now), key, upstream),
        };
        let expected = self.outcome(key, request, upstream);
        assert_eq!(found, expected, "{request:?}");
        match expected {
            PsyncOutcome::Continue => self.resume(key, request.unwrap().next as u64 - 1),
            PsyncOutcome::FullSync => {
                self.stats.full += 1;
                self.stats.partial_refused +=
                    u64::from(request.is_some_and(|it| it.replid.is_some()));
                self.ensure_history();
                self.attach(key, ReplicaStage::WaitingForSnapshot).is_legacy = request.is_none();
                self.join_snapshot(key);
            }
            _ => {}
        }
    }

    fn outcome(
        &mut self,
        key: ReplicaKey,
        request: Option<PsyncRequest>,
        upstream: Upstream,
    ) -> PsyncOutcome {
        self.peer(key);
        let (peer, stream, refused) = (&self.peers[&key], &self.stream, PsyncOutcome::Refused);
        let (replid, hands_over) = request.map_or((None, false), |it| (it.replid, it.failover));
        let offset = request
            .and_then(|it| (it.next as u64).checked_sub(1))
            .unwrap_or(u64::MAX);
        let mut histories = stream.previous.into_iter().chain([stream.history()]);
        let is_known = histories.any(|it| Some(it.replid) == replid && offset <= it.offset.0);
        let lacks_eof =
            peer.options.filter != SnapshotFilter::Everything && !peer.options.has("eof");
        let version = peer.options.version.map_or("", |it| it.0).into();
        let cases = [
            (peer.stage.is_some(), PsyncOutcome::Ignored),
            (
                hands_over && !stream.is_following,
                refused(PsyncError::FailoverToPrimary),
            ),
            (
                hands_over && replid != Some(stream.replid),
                refused(PsyncError::FailoverReplid),
            ),
            (hands_over, PsyncOutcome::BecomePrimary),
            (
                upstream == Upstream::FailingOver,
                refused(PsyncError::FailingOver),
            ),
            (
                upstream == Upstream::Down,
                refused(PsyncError::NoPrimaryLink),
            ),
            (lacks_eof, refused(PsyncError::FilterNeedsEof)),
            (
                is_known && stream.after(offset).is_some(),
                PsyncOutcome::Continue,
            ),
            (
                self.is_too_old(peer),
                refused(PsyncError::NeedsUpgrade(version)),
            ),
        ];
        cases
            .into_iter()
            .find(|it| it.0)
            .map_or(PsyncOutcome::FullSync, |it| it.1)
    }

    fn attach(&mut self, key: ReplicaKey, stage: ReplicaStage) -> &mut Peer {
        let now = self.now;
        self.timers.start(now);
        let peer = self.peer(key);
        (peer.stage, peer.heard, peer.since) = (Some(stage), now, now);
        peer
    }

    fn resume(&mut self, key: ReplicaKey, offset: u64) {
        self.stats.partial += 1;
        self.events.push(PrimaryEvent::Online(key));
        let replid = self.stream.replid;
        let peer = self.attach(key, ReplicaStage::Online);
        peer.queue = match peer.options.has("psync2") {
            true => format!("+CONTINUE {replid}\r\n").into(),
            false => "+CONTINUE\r\n".into(),
        };
        peer.sent = offset;
        peer.acked = peer.options.identity().map_or(offset, |_| 0);
    }

    pub fn acknowledge(&mut self, draw: &mut Draw, key: ReplicaKey) {
        let (now, end) = (self.now, self.stream.offset);
        let is_attached = self.peer(key).stage.is_some();
        if draw.one_in(5) {
            self.primary.touch(at(now), key);
            self.peer(key).heard = now;
            // This option is fixed once a replica is attached.
            self.replconf(draw, key, &[("rdb-only", "1")]);
            return self.peer(key).options.is_snapshot_only |= !is_attached;
        }
        let [ack, fack] =
            [(); 2].map(|()| draw.pick(&[-1, end as i64 - 9, end as i64, end as i64 + 1]));
        let pairs = [("ack", &*ack.to_string()), ("fack", &*fack.to_string())];
        let pairs = &pairs[..=draw.below(2)];
        let (reply, has_fack) = (self.replconf(draw, key, pairs), pairs.len() == 2);
        if !is_attached {
            return assert_eq!(reply, ReplconfReply::Silent);
        }
        assert_eq!(reply, ReplconfReply::Acked);
        let (peer, capped) = (self.peer(key), |offset: i64| {
            offset.clamp(0, end as i64) as u64
        });
        (peer.acked, peer.heard, peer.is_loading) = (peer.acked.max(capped(ack)), now, false);
        peer.fsynced = peer.fsynced.max(has_fack.then(|| capped(fack)));
        if peer.is(ReplicaStage::WaitingForAck) {
            peer.stage = Some(ReplicaStage::Online);
            self.events
                .extend([PrimaryEvent::Online(key), PrimaryEvent::Output(key)]);
        }
    }

    pub fn disconnect(&mut self, key: ReplicaKey) {
        self.primary.detach(at(self.now), key);
        let was_attached = self.peer(key).stage.is_some();
        self.remove(key);
        if was_attached {
            self.restart_idle_time();
        }
    }

    pub fn limit_consumers(&mut self, draw: &mut Draw) {
        let sent = self.peers.values().map(|it| it.sent);
        let offset = draw.pick(&Vec::from_iter(sent.chain([self.stream.offset])));
        let limit = (!draw.one_in(3)).then(|| ReplOffset(around(draw, offset)));
        if std::mem::replace(&mut self.consumer_limit, limit) != limit {
            let keys =
                self.keys(|it| it.options.identity().is_none() && !self.output(it).is_empty());
            self.events
                .extend(keys.into_iter().map(PrimaryEvent::Output));
        }
        assert_eq!(
            self.primary.set_consumer_limit(limit),
            !self.events.is_empty()
        );
    }

    fn limit(&self, peer: &Peer) -> u64 {
        let limit = self
            .consumer_limit
            .filter(|_| peer.options.identity().is_none());
        limit.map_or(u64::MAX, |it| it.0)
    }

    pub fn is_withheld(&self, peer: &Peer) -> bool {
        peer.is(ReplicaStage::Receiving) && peer.sent > self.limit(peer)
    }

    /// Returns the bytes of which the next output is a prefix.
    pub fn output<'a>(&'a self, peer: &'a Peer) -> &'a [u8] {
        if self.is_withheld(peer) {
            &[]
        } else if peer.queue.is_empty() && peer.is(ReplicaStage::Online) {
            let len = self
                .limit(peer)
                .min(self.stream.offset)
                .saturating_sub(peer.sent);
            &self.stream.after(peer.sent).unwrap()[..len as usize]
        } else {
            &peer.queue
        }
    }

    pub fn read(&mut self, draw: &mut Draw, key: ReplicaKey) {
        while let (found @ [_, ..], false) = (self.primary.output(key), draw.one_in(10)) {
            let expected = &self.output(&self.peers[&key])[..found.len()];
            assert!(
                found
                    .iter()
                    .zip(expected)
                    .all(|(it, byte)| it == byte || *byte == MARK),
                "{}",
                found.escape_ascii()
            );
            let (now, len) = (self.now, draw.pick(&[1, found.len(), found.len()]));
            self.primary.output_written(at(now), key, len);
            let peer = self.peer(key);
            if peer.queue.is_empty() {
                peer.sent += len as u64;
            } else {
                peer.queue.drain(..len);
                (peer.heard, peer.queue_sent) = (now, peer.queue_sent + len as u64);
                self.finish_transfer(key);
            }
        }
    }
}
