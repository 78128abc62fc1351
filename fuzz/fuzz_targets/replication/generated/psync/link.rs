//! A replica, and the state that it must have.

use shoal_replication::{
    BytesMut, History, LinkState, Replica, ReplicaConfig, ReplicaEvent, SyncIdentity,
};
use shoal_slots::{Epoch, Instant, ReplId, ReplOffset, ShardId};

use super::basics::{at, drain, earliest, ms, node, replid, words};
use super::draw::Draw;
use super::echo::dispatched;
use super::multibulk;

/// The connection has ended, and the replica has asked for the next one.
pub struct Closed;

/// What the replica waits for.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Stage {
    Retry(Instant),
    Connection,
    Replies,
    Confirmation,
    PsyncReply,
    Header,
    Payload,
    Load { is_connected: bool },
    Commands,
}

/// The replica's position, which a full resync replaces.
#[derive(Default)]
pub struct Position {
    pub replid: Option<ReplId>,
    pub offset: u64,
    pub db: u32,
    pub last_write: u64,
    pub committed: Option<ReplOffset>,
    pub is_released: bool,
    pub epoch: Option<(ShardId, Epoch)>,
    pub fsynced: Option<ReplOffset>,
}

pub struct Link<'a> {
    pub draw: &'a mut Draw,
    pub replica: Replica,
    pub config: ReplicaConfig,
    pub now: Instant,
    pub stage: Stage,
    pub position: Position,
    pub identity: Option<SyncIdentity>,
    pub last_io: Instant,
    pub heartbeat: Instant,
    pub up_since: Option<Instant>,
    pub down_since: Option<Instant>,
    pub wants_snapshot: bool,
    pub hands_over: bool,
    pub reports_version: bool,
    pub ack_limit: Option<u64>,
    pub acked: Option<u64>,
    /// The snapshots or streams that were unusable, and the snapshots that the primary aborted.
    pub failures: u32,
    pub aborts: u32,
    /// The bytes that the replica must send next, and the snapshot bytes that it has returned.
    pub output: Vec<u8>,
    pub payload: Vec<u8>,
}

impl<'a> Link<'a> {
    pub fn new(draw: &'a mut Draw) -> Self {
        let mut config = ReplicaConfig::new(draw.short());
        check_defaults(&config);
        config.timeout = ms(draw.pick(&[2300, 60_000]));
        config.handshake_timeout = ms(draw.pick(&[900, 5000]));
        config.ack_period = ms(draw.pick(&[400, 1000]));
        config.retry_delay = ms(draw.pick(&[70, 300]));
        config.retry_delay_max = ms(draw.pick(&[100, 400, 1000]));
        config.aborted_retry_delay_max = ms(draw.pick(&[0, 200, 9000]));
        config.line_len_max = draw.pick(&[100, 4096]);
        let (mut position, now) = (Position::default(), Instant::ORIGIN + ms(draw.number(999)));
        if !draw.one_in(3) {
            (position.replid, position.offset) = (Some(replid(draw)), draw.number(1 << 62));
            (position.last_write, position.db) = (position.offset, draw.short().into());
        }
        let mut link = Self {
            replica: Replica::new(config.clone(), position.history(), at(now)),
            stage: Stage::Connection,
            identity: None,
            last_io: now,
            heartbeat: now,
            up_since: None,
            down_since: draw.maybe(|_| Instant::ORIGIN),
            wants_snapshot: false,
            hands_over: false,
            reports_version: false,
            ack_limit: None,
            acked: None,
            failures: 0,
            aborts: 0,
            output: Vec::new(),
            payload: Vec::new(),
            draw,
            config,
            now,
            position,
        };
        link.replica.select_db(link.position.db);
        if let Some(since) = link.down_since {
            link.replica.set_down_since(since);
        }
        link.expect(&[ReplicaEvent::Connect]);
        link
    }

    /// Delivers `bytes` in one read.
    pub fn read(&mut self, bytes: &[u8]) {
        match self.draw.flag() {
            true => self.replica.handle_slice(at(self.now), bytes),
            false => (self.replica).handle_bytes(at(self.now), &mut BytesMut::from(bytes)),
        }
        if !bytes.is_empty() {
            self.last_io = self.now;
        }
    }

    /// Delivers `bytes` in reads of any size.
    pub fn feed(&mut self, bytes: &[u8]) {
        let size = self.draw.read_size(bytes.len());
        bytes.chunks(size).for_each(|chunk| self.read(chunk));
    }

    pub fn expect_command(&mut self, text: &str) {
        self.output.extend(multibulk(&words(text)));
    }

    /// Returns the offset that an acknowledgment must report.
    pub fn ack_offset(&self) -> u64 {
        let offset = self.position.history().map_or(0, |it| it.offset.0);
        offset.min(self.ack_limit.unwrap_or(u64::MAX))
    }

    pub fn expect_ack(&mut self) {
        if self.position.replid.is_some() {
            let fack = self.position.fsynced.map(|it| format!(" FACK {it}"));
            let offset = *self.acked.insert(self.ack_offset());
            self.expect_command(&format!(
                "REPLCONF ACK {offset}{}",
                fack.unwrap_or_default()
            ));
        }
    }

    /// Compares everything that a driver can observe.
    #[track_caller]
    pub fn expect(&mut self, events: &[ReplicaEvent]) {
        let mut found = Vec::new();
        for event in drain(|| self.replica.poll_event().map(dispatched)) {
            match event {
                ReplicaEvent::SnapshotBytes(bytes) => self.payload.extend(bytes),
                other => found.push(other),
            }
        }
        assert_eq!(found, events, "{:?}", self.stage);
        let sent = drain(|| self.replica.poll_transmit()).concat();
        assert!(
            sent == self.output,
            "{} instead of {}",
            sent.escape_ascii(),
            self.output.escape_ascii()
        );
        self.output.clear();

        let (replica, position) = (&self.replica, &self.position);
        let state = match self.stage {
            Stage::Retry(_) => LinkState::Down,
            Stage::Header | Stage::Payload | Stage::Load { .. } => LinkState::Syncing,
            Stage::Commands => LinkState::Up,
            _ => LinkState::Connecting,
        };
        assert_eq!(replica.link(), state);
        let is_in_handshake = state == LinkState::Connecting && self.stage != Stage::Connection;
        assert_eq!(replica.is_in_handshake(), is_in_handshake);
        let unconfirmed = (self.stage == Stage::Confirmation).then(|| node(0));
        assert_eq!(replica.unconfirmed_primary(), unconfirmed);
        assert_eq!(
            replica.poll_timeout(),
            earliest(&[self.deadline(), self.next_heartbeat()])
        );
        assert_eq!(
            (replica.last_io(), replica.down_since()),
            (self.last_io, self.down_since)
        );
        assert_eq!(
            (replica.history(), replica.selected_db()),
            (position.history(), position.db)
        );
        assert_eq!(
            (replica.committed(), replica.applied_epoch()),
            (position.committed, position.epoch)
        );
        assert_eq!(replica.is_lease_released(), position.is_released);
        assert_eq!(replica.last_write().0, position.last_write);
        assert_eq!(replica.sync_identity(), self.identity);
        assert!(state == LinkState::Up || replica.received_offset() == replica.offset());
    }

    pub fn deadline(&self) -> Option<Instant> {
        match self.stage {
            Stage::Retry(at) => Some(at),
            Stage::Load { .. } => None,
            Stage::Replies | Stage::Confirmation => {
                Some(self.last_io + self.config.handshake_timeout)
            }
            _ => Some(self.last_io + self.config.timeout),
        }
    }

    pub fn next_heartbeat(&self) -> Option<Instant> {
        let stages = [
            Stage::Payload,
            Stage::Load { is_connected: true },
            Stage::Commands,
        ];
        stages.contains(&self.stage).then_some(self.heartbeat)
    }
}

impl Position {
    pub fn history(&self) -> Option<History> {
        let (replid, offset) = (self.replid?, ReplOffset(self.offset));
        Some(History { replid, offset })
    }
}

fn check_defaults(config: &ReplicaConfig) {
    let periods = [config.timeout, config.handshake_timeout, config.ack_period];
    assert_eq!(periods, [60_000, 5000, 1000].map(ms));
    let delays = [
        config.retry_delay,
        config.retry_delay_max,
        config.aborted_retry_delay_max,
    ];
    assert_eq!(delays, [1000, 300_000, 60_000].map(ms));
    assert_eq!(
        (config.line_len_max, config.buffer_len_max),
        (4096, 1 << 20)
    );
    assert!(!config.passive);
}
