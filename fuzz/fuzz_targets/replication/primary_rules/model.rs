//! The state that a primary must have, and the run that compares the two after every step. The
//! stream stays short, so the backlog never drops a byte and no replica reaches a lag limit.

use std::collections::BTreeMap;

use shoal_replication::{
    CloseReason, Primary, PrimaryConfig, PrimaryEvent, ReplicaKey, ReplicaStage, SyncStats,
};
use shoal_slots::{Instant, ReplOffset};

use super::basics::{drain, ms};
use super::draw::Draw;
use super::echo::dispatched;
use super::history::Stream;
use super::replconf::Options;
use super::snapshots::Snapshot;
use super::timers::Timers;

pub const CONNECTIONS: u64 = 3;
/// Stands for any byte of an EOF marker in [`Peer::queue`].
pub const MARK: u8 = b'?';

#[derive(Default)]
pub struct Peer {
    pub options: Options,
    pub stage: Option<ReplicaStage>,
    pub is_legacy: bool,
    /// The unsent bytes before the stream, and the number of such bytes that were sent.
    pub queue: Vec<u8>,
    pub queue_sent: u64,
    pub is_marked: bool,
    pub snapshot_len: Option<u64>,
    pub has_whole_snapshot: bool,
    pub is_loading: bool,
    /// The offset up to which the stream was sent.
    pub sent: u64,
    pub acked: u64,
    pub fsynced: Option<u64>,
    pub heard: Instant,
    /// The time at which the replica began to wait for a snapshot, or to receive it.
    pub since: Instant,
}

pub struct Model {
    pub primary: Primary,
    pub config: PrimaryConfig,
    pub now: Instant,
    pub peers: BTreeMap<ReplicaKey, Peer>,
    pub stream: Stream,
    pub snapshot: Option<Snapshot>,
    pub timers: Timers,
    pub has_field_ttls: bool,
    pub consumer_limit: Option<ReplOffset>,
    pub stats: SyncStats,
    pub events: Vec<PrimaryEvent>,
}

pub fn check(draw: &mut Draw) {
    check_defaults(&PrimaryConfig::default());
    let config = config(draw);
    let primary = Primary::new(config.clone(), draw.word());
    let mut model = Model {
        stream: Stream::new(primary.replid()),
        now: Instant::ORIGIN + ms(1000),
        peers: BTreeMap::new(),
        snapshot: None,
        timers: Timers::default(),
        has_field_ttls: false,
        consumer_limit: None,
        stats: SyncStats::default(),
        events: Vec::new(),
        primary,
        config,
    };
    for _ in 0..80 {
        model.step(draw);
        let (found, expected) = (
            drain(|| model.primary.poll_event().map(dispatched)),
            &model.events,
        );
        let includes = |one: &[_], other: &[_]| other.iter().all(|it| one.contains(it));
        assert!(
            includes(&found, expected) && includes(expected, &found),
            "{found:?} instead of {expected:?}"
        );
        model.events.clear();
        model.check_queries(draw);
    }
}

fn check_defaults(config: &PrimaryConfig) {
    let limit = config.lag_limit;
    let times = [
        config.backlog_ttl,
        config.ping_period,
        config.timeout,
        config.diskless_sync_delay,
        limit.soft_for,
        config.writer_patience,
    ];
    assert_eq!(times, [3_600_000, 10_000, 60_000, 5000, 60_000, 0].map(ms));
    assert_eq!(
        [config.backlog_size, limit.hard_len, limit.soft_len],
        [1 << 20, 256 << 20, 64 << 20]
    );
    assert_eq!(
        (config.snapshot_queue_len, config.diskless_sync_max_replicas),
        (1 << 20, 0)
    );
    assert!(config.diskless_sync && !config.accept_version && !config.accept_node_id);
}

fn config(draw: &mut Draw) -> PrimaryConfig {
    let mut config = PrimaryConfig::new();
    config.backlog_size = draw.number(1 << 20);
    config.backlog_ttl = ms(draw.pick(&[0, 700, 3000]));
    config.ping_period = ms(draw.pick(&[300, 2000]));
    config.timeout = ms(draw.pick(&[1000, 2000, 60_000]));
    (config.diskless_sync, config.diskless_sync_delay) =
        (draw.flag(), ms(draw.pick(&[0, 200, 1500])));
    config.diskless_sync_max_replicas = draw.below(4);
    config.snapshot_queue_len = draw.below(300);
    (config.accept_version, config.accept_node_id) = (!draw.one_in(5), !draw.one_in(5));
    config
}

impl Model {
    fn step(&mut self, draw: &mut Draw) {
        let key = ReplicaKey(draw.word() % CONNECTIONS);
        let is_attached = self.peers.get(&key).is_some_and(|it| it.stage.is_some());
        match draw.below(32) {
            0..=7 if !is_attached => {
                self.announce(draw, key);
                if !draw.one_in(6) {
                    self.request_resync(draw, key);
                }
            }
            0..=7 => self.read(draw, key),
            8..=10 => self.acknowledge(draw, key),
            11..=16 => self.advance_snapshot(draw),
            17..=21 => self.wait(draw),
            22..=25 => self.write(draw),
            26 => self.change_history(draw),
            27 => self.change_flag(draw),
            28 => self.limit_consumers(draw),
            29 => self.set_field_ttls(draw.flag()),
            30 => self.disconnect(key),
            _ if draw.flag() => self.request_resync(draw, key),
            _ => {
                self.config = config(draw);
                self.primary.set_config(self.config.clone());
            }
        }
    }

    /// Returns the attached replicas for which `test` holds.
    pub fn keys(&self, test: impl Fn(&Peer) -> bool) -> Vec<ReplicaKey> {
        let peers = self
            .peers
            .iter()
            .filter(|(_, it)| it.stage.is_some() && test(it));
        peers.map(|(key, _)| *key).collect()
    }

    pub fn has_replicas(&self) -> bool {
        self.peers.values().any(|it| it.stage.is_some())
    }

    pub fn peer(&mut self, key: ReplicaKey) -> &mut Peer {
        self.peers.entry(key).or_default()
    }

    pub fn close(&mut self, keys: Vec<ReplicaKey>, reason: CloseReason) {
        for replica in keys {
            self.remove(replica);
            self.events.push(PrimaryEvent::Close { replica, reason });
        }
    }

    pub fn remove(&mut self, key: ReplicaKey) {
        self.peers.remove(&key);
        if self.keys(Peer::awaits_chunks).is_empty() && self.snapshot.take().is_some() {
            self.events.push(PrimaryEvent::SnapshotAbandoned);
        }
    }
}

impl Peer {
    pub fn is(&self, stage: ReplicaStage) -> bool {
        self.stage == Some(stage)
    }

    /// Returns whether the replica receives the running snapshot.
    pub fn awaits_chunks(&self) -> bool {
        self.is(ReplicaStage::Receiving) && !self.has_whole_snapshot
    }
}
