//! Every query of the primary agrees with the model.

use std::time::Duration;

use shoal_replication::{BACKLOG_SIZE_MIN, ReplicaInfo, ReplicaKey, ReplicaStage};
use shoal_slots::{ReplId, ReplOffset};

use super::basics::{around, at};
use super::draw::Draw;
use super::model::{CONNECTIONS, Model, Peer};

impl Model {
    pub fn check_queries(&self, draw: &mut Draw) {
        assert_eq!(self.primary.poll_timeout(), self.deadline());
        assert_eq!(self.primary.stats(), self.stats);
        self.check_stream();
        self.check_snapshot();
        match draw.below(CONNECTIONS as usize + 1) as u64 {
            CONNECTIONS => self.check_counts(draw),
            key => self.check_connection(ReplicaKey(key)),
        }
    }

    fn check_stream(&self) {
        let (primary, stream) = (&self.primary, &self.stream);
        assert_eq!(
            (primary.history(), primary.stream_db()),
            (stream.history(), stream.db)
        );
        assert_eq!(primary.is_following(), stream.is_following);
        assert_eq!(
            primary.replid2(),
            stream.previous.map_or(ReplId::NONE, |it| it.replid)
        );
        assert_eq!(
            primary.second_offset(),
            stream.previous.map(|it| it.offset.advance(1))
        );
        assert_eq!(
            primary.backlog().and_then(|it| it.read(it.start())),
            stream.backlog.as_deref()
        );
        let size = self.config.backlog_size.max(BACKLOG_SIZE_MIN);
        assert!(primary.backlog().is_none_or(|it| it.size() == size));
    }

    fn check_snapshot(&self) {
        let (primary, receivers) = (&self.primary, self.keys(Peer::awaits_chunks));
        let wanted = self.plan().filter(|it| it.0 <= self.now).map(|it| it.1);
        assert_eq!(primary.snapshot_wanted(at(self.now)), wanted);
        assert_eq!(
            (primary.snapshot_running(), primary.receivers()),
            (self.snapshot.is_some(), receivers.len())
        );
        let queued = |key: &ReplicaKey| self.peers[key].queue.len();
        let most = receivers.iter().map(queued).max();
        assert_eq!(
            primary
                .slowest_receiver()
                .map(|(key, len)| [queued(&key), len]),
            most.map(|it| [it; 2])
        );
        let room = most.map_or(0, |it| self.config.snapshot_queue_len.saturating_sub(it));
        assert_eq!(primary.snapshot_room(), room);
    }

    fn check_counts(&self, draw: &mut Draw) {
        let (primary, now) = (&self.primary, self.now);
        let counted = self.keys(|it| !it.options.has("passive"));
        assert!(
            primary
                .replicas()
                .map(|it| it.key)
                .eq(counted.iter().copied())
        );
        assert_eq!(primary.count_attached(), self.keys(|_| true).len());
        assert!(
            primary
                .writable()
                .eq(self.keys(|it| !self.output(it).is_empty()))
        );

        let online = || {
            counted
                .iter()
                .map(|key| &self.peers[key])
                .filter(|it| it.is(ReplicaStage::Online))
        };
        let offsets = online().flat_map(|it| [it.acked, it.fsynced.unwrap_or(0)]);
        for offset in offsets.chain([0]).map(|it| around(draw, it)) {
            assert_eq!(
                primary.count_acked(ReplOffset(offset)),
                online()
                    .filter(|it| !it.is_loading && offset <= it.acked)
                    .count()
            );
            assert_eq!(
                primary.count_fsynced(ReplOffset(offset)),
                online().filter(|it| Some(offset) <= it.fsynced).count()
            );
        }
        let max = Duration::from_secs(draw.pick(&[0, 1, 2]));
        let good = online().filter(|it| now < it.heard + max + Duration::from_secs(1));
        assert_eq!(primary.count_good(at(now), max), good.count());

        let has_begun =
            |it: &Peer| !it.options.is_snapshot_only && !it.is(ReplicaStage::WaitingForSnapshot);
        let readers = self.keys(|it| it.is(ReplicaStage::Online) || has_begun(it));
        assert!(primary.lags(at(now)).map(|it| it.key).eq(readers));
        for lag in primary.lags(at(now)) {
            let peer = &self.peers[&lag.key];
            assert_eq!(
                (lag.len, lag.is_awaited),
                (self.stream.offset - peer.sent, false)
            );
            assert_eq!(
                (lag.snapshot_sent, lag.snapshot_len),
                (peer.queue_sent, peer.snapshot_len)
            );
            assert_eq!(
                lag.has_snapshot,
                peer.has_whole_snapshot && peer.queue.is_empty()
            );
            let is_done = peer.is(ReplicaStage::Online) && (peer.is_legacy || !peer.is_loading);
            assert_eq!(lag.is_resyncing, !is_done);
        }
        assert_eq!(
            primary.slowest_lag(),
            primary.lags(at(now)).map(|it| it.len).max().unwrap_or(0)
        );
    }

    fn check_connection(&self, key: ReplicaKey) {
        let (primary, unknown) = (&self.primary, Peer::default());
        let peer = self.peers.get(&key).unwrap_or(&unknown);
        let options = &peer.options;
        let expected = peer.stage.map(|stage| ReplicaInfo {
            state: match stage {
                ReplicaStage::Online => "online",
                ReplicaStage::WaitingForAck => "send_bulk",
                ReplicaStage::Receiving if peer.snapshot_len.is_some() => "send_bulk",
                _ => "wait_bgsave",
            },
            ip: options.ip.as_deref(),
            port: options.port,
            acked: ReplOffset(peer.acked),
            fsynced: peer.fsynced.map(ReplOffset),
            heard: peer.heard,
            version: options.version.map(|it| it.0),
            node_id: options.node,
            snapshot_only: options.is_snapshot_only,
            key,
            stage,
        });
        assert_eq!(
            (primary.replica(key), primary.is_replica(key)),
            (expected, expected.is_some())
        );
        assert!(
            expected.is_none_or(|it| it.major_version() == options.version.and_then(|it| it.1))
        );
        assert_eq!(
            primary.announced_port_and_id(key),
            (options.port, options.node)
        );
        assert_eq!(primary.sync_identity(key), options.identity());
        assert_eq!(
            primary.supports_coordinated_failover(key),
            options.has("coordinated-failover")
        );
        assert_eq!(primary.declines_failover(key), options.has("no-failover"));
        assert_eq!(primary.has_foreign_data(key), options.has("foreign-data"));
        assert_eq!(primary.has_no_keys(key), options.has("no-keys"));
        assert_eq!(primary.later_output(key).count(), 0);
    }
}
