//! Fuzzes the primary side of replication: `Primary` and its backlog, with three connections.
//!
//! The input controls the replicas' commands, how fast each replica reads, writes, snapshots,
//! promotions and time. These properties must hold:
//!
//! - A partial resync is granted only for an offset that the backlog holds and that belongs to the
//!   named replication ID. With the current ID, such a request is always granted.
//! - Each replica receives its handshake, its snapshot, and then exactly the stream from its offset.
//! - The backlog holds the latest bytes of the stream, and all bytes that an online replica lacks.
//! - A replica cannot acknowledge bytes that the primary has not produced.
#![no_main]

use std::time::Duration;

use bytes::Bytes;
use libfuzzer_sys::arbitrary::{self, Arbitrary, Unstructured};
use libfuzzer_sys::fuzz_target;
use shoal_replication::{
    BACKLOG_SIZE_MIN, LagLimit, PayloadHeader, Primary, PrimaryConfig, PrimaryEvent, PsyncOutcome,
    PsyncReply, PsyncRequest, ReplicaKey, ReplicaStage, SnapshotFraming, Upstream,
};
use shoal_resp::Args;
use shoal_slots::{Now, ReplId, ReplOffset};

const CONNECTIONS: usize = 3;
const STEPS_MAX: usize = 200;
/// The maximum length of a command. A step appends less than the smallest backlog holds, so the
/// model can read every new byte from the backlog.
const COMMAND_LEN_MAX: usize = 12_000;
const OPTIONS: [[&str; 2]; 9] = [
    ["capa", "eof"],
    ["capa", "psync2"],
    ["rdb-only", "0"],
    ["rdb-only", "1"],
    ["rdb-filter-only", "functions"],
    ["listening-port", "6379"],
    ["version", "8.0.0"],
    ["version", "9.0.0"],
    ["getack", "*"],
];

/// The first `u8` of a step selects a connection, unless the step concerns only the primary.
#[derive(Arbitrary, Debug)]
enum Step {
    /// Sends `REPLCONF` with an entry of [`OPTIONS`].
    Replconf(u8, u8),
    /// Sends `REPLCONF` with arbitrary arguments.
    RawReplconf(u8, Vec<u8>, Vec<u8>),
    /// Sends `REPLCONF ACK` and `FACK` with an offset relative to the primary's.
    Ack(u8, i16),
    /// Sends `PSYNC` with one of the replication IDs so far, and an offset near `anchor`.
    Psync {
        connection: u8,
        age: u8,
        anchor: Anchor,
        distance: i8,
    },
    Sync(u8),
    /// Lets a replica read up to this number of bytes.
    Read(u8, u16),
    Disconnect(u8),
    Write {
        db: bool,
        len: u16,
    },
    RequestAcks,
    /// Starts the snapshot that is due, or finishes the running one.
    Snapshot,
    FailSnapshot,
    /// Demotes and promotes the primary, which changes its replication ID.
    Promote,
    /// Sets the backlog size, in multiples of the minimum.
    Resize(u8),
    SetFieldTtls(bool),
    /// Advances the time by this multiple of 20 ms.
    Wait(u8),
}

/// An offset at which the answer to `PSYNC` changes.
#[derive(Arbitrary, Debug)]
enum Anchor {
    BacklogStart,
    /// The last offset of the requested replication ID.
    HistoryEnd,
    Any(i64),
}

/// A replica's connection.
#[derive(Default)]
struct Connection {
    /// `None` until the primary has accepted `PSYNC` or `SYNC`.
    resync: Option<Resync>,
    received: Vec<u8>,
}

#[derive(Clone, Copy)]
enum Resync {
    Partial(usize),
    Full,
    /// A full resync by `SYNC`, which has no `+FULLRESYNC` line.
    Legacy,
}

struct World {
    primary: Primary,
    connections: [Connection; CONNECTIONS],
    /// The whole replication stream. An index into it is a replication offset.
    stream: Vec<u8>,
    /// Each replication ID so far with its last offset. The last entry is the current ID.
    histories: Vec<(ReplId, usize)>,
    /// The framing and the offset of the latest snapshot. The snapshot's content is that offset.
    snapshot: (SnapshotFraming, u64),
    now: Now,
}

impl World {
    fn new(diskless_sync: bool) -> Self {
        let mut config = PrimaryConfig::new();
        config.backlog_size = BACKLOG_SIZE_MIN;
        config.backlog_ttl = Duration::from_secs(8);
        config.ping_period = Duration::from_secs(2);
        config.timeout = Duration::from_secs(20);
        config.diskless_sync = diskless_sync;
        config.diskless_sync_delay = Duration::from_millis(500);
        config.accept_version = true;
        config.lag_limit = LagLimit {
            hard_len: 4 * BACKLOG_SIZE_MIN,
            soft_len: 2 * BACKLOG_SIZE_MIN,
            soft_for: Duration::from_secs(3),
        };
        let primary = Primary::new(config, 1);
        Self {
            histories: vec![(primary.replid(), 0)],
            primary,
            connections: Default::default(),
            stream: Vec::new(),
            snapshot: (SnapshotFraming::Counted, 0),
            now: Now::default(),
        }
    }

    fn step(&mut self, step: Step) {
        let key = |number: u8| ReplicaKey(u64::from(number) % CONNECTIONS as u64);
        match step {
            Step::Replconf(number, option) => {
                let option = OPTIONS[usize::from(option) % OPTIONS.len()];
                self.replconf(key(number), &option.map(str::as_bytes));
            }
            Step::RawReplconf(number, name, value) => self.replconf(key(number), &[&name, &value]),
            Step::Ack(number, distance) => {
                let offset = (self.stream.len() as i64 + i64::from(distance)).to_string();
                let args = ["ack", &offset, "fack", &offset];
                self.replconf(key(number), &args.map(str::as_bytes));
            }
            Step::Psync {
                connection,
                age,
                anchor,
                distance,
            } => {
                self.psync(key(connection), age.into(), &anchor, distance % 4);
            }
            Step::Sync(number) => {
                let outcome = self.primary.sync(self.now, key(number), Upstream::None);
                if outcome == PsyncOutcome::FullSync {
                    self.connection(key(number)).resync = Some(Resync::Legacy);
                }
            }
            Step::Read(number, len) => self.read(key(number), len.into()),
            Step::Disconnect(number) => {
                self.primary.detach(self.now, key(number));
                self.close(key(number));
            }
            Step::Write { db, len } => self.write(db.into(), usize::from(len) % COMMAND_LEN_MAX),
            Step::RequestAcks => _ = self.primary.request_acks(),
            Step::Snapshot => self.advance_snapshot(),
            Step::FailSnapshot => self.primary.snapshot_failed(self.now),
            Step::Promote => {
                self.primary.become_replica();
                self.primary.become_primary(self.now);
            }
            Step::Resize(size) => {
                let mut config = self.primary.config().clone();
                config.backlog_size = u64::from(size % 4) * BACKLOG_SIZE_MIN;
                self.primary.set_config(config);
            }
            Step::SetFieldTtls(has_ttls) => self.primary.set_has_field_ttls(has_ttls),
            Step::Wait(time) => {
                self.now.instant += Duration::from_millis(20) * time.into();
                self.primary.handle_timeout(self.now);
            }
        }
        self.record_stream();
        while let Some(event) = self.primary.poll_event() {
            if let PrimaryEvent::Close { replica, .. } = event {
                self.close(replica);
            }
        }
        for replica in self.primary.replicas() {
            let acked = replica.acked.max(replica.fsynced.unwrap_or_default());
            assert!(
                acked <= self.primary.offset(),
                "an ACK is ahead of the stream"
            );
        }
    }

    fn connection(&mut self, key: ReplicaKey) -> &mut Connection {
        &mut self.connections[key.0 as usize]
    }

    fn replconf(&mut self, key: ReplicaKey, args: &[&[u8]]) {
        self.primary
            .replconf(self.now, key, Args::from_slices(args));
    }

    fn psync(&mut self, key: ReplicaKey, age: usize, anchor: &Anchor, distance: i8) {
        let age = age % self.histories.len().min(3);
        let (replid, end) = self.histories[self.histories.len() - 1 - age];
        let start = self.primary.backlog().map(|it| it.start().0 as i64);
        let offset = match *anchor {
            Anchor::BacklogStart => start.unwrap_or(0) + i64::from(distance),
            Anchor::HistoryEnd => end as i64 + i64::from(distance),
            Anchor::Any(offset) => offset,
        };
        let request = PsyncRequest {
            replid: Some(replid),
            next: offset.saturating_add(1),
            failover: false,
        };
        let is_held = start.is_some_and(|start| (start..=end as i64).contains(&offset));
        match self.primary.psync(self.now, key, request, Upstream::None) {
            PsyncOutcome::Continue => {
                assert!(is_held, "a partial resync is granted for {request:?}");
                self.connection(key).resync = Some(Resync::Partial(offset as usize));
            }
            PsyncOutcome::FullSync => {
                assert!(
                    !is_held || age > 0,
                    "a partial resync is denied for {request:?}"
                );
                self.connection(key).resync = Some(Resync::Full);
            }
            _ => {}
        }
    }

    fn write(&mut self, db: u32, len: usize) {
        // The period of the content is a prime, so that bytes from a wrong offset differ.
        let pattern: Vec<u8> = (0..251).collect();
        let mut command = pattern.repeat(len / pattern.len() + 1);
        command.truncate(len);
        self.primary.feed(db, &command);
        self.record_stream();
        assert!(!self.primary.has_backlog() || self.stream.ends_with(&command));
    }

    fn advance_snapshot(&mut self) {
        if self.primary.snapshot_running() {
            let (framing, offset) = self.snapshot;
            let content = Bytes::copy_from_slice(&offset.to_be_bytes());
            if framing == SnapshotFraming::Counted {
                self.primary.snapshot_length(content.len() as u64);
            }
            self.primary.snapshot_chunk(content);
            self.primary.snapshot_done(self.now);
        } else if self.primary.snapshot_wanted(self.now).is_some() {
            let sync = self.primary.full_sync_started(self.now).unwrap();
            self.snapshot = (sync.request.form, self.stream.len() as u64);
        }
    }

    /// Copies the new bytes of the backlog to the model, and records a new replication ID.
    fn record_stream(&mut self) {
        while self.stream.len() < self.primary.offset().0 as usize {
            let offset = ReplOffset(self.stream.len() as u64);
            let bytes = self.primary.backlog().and_then(|it| it.read(offset));
            let bytes = bytes.filter(|bytes| !bytes.is_empty());
            self.stream
                .extend_from_slice(bytes.expect("the backlog lacks the latest bytes"));
        }
        assert_eq!(self.primary.offset().0, self.stream.len() as u64);
        let current = (self.primary.replid(), self.stream.len());
        self.histories.pop_if(|(replid, _)| *replid == current.0);
        self.histories.push(current);
    }

    fn read(&mut self, key: ReplicaKey, mut room: usize) {
        while let output @ [_, ..] = self.primary.output(key)
            && room > 0
        {
            let len = output.len().min(room);
            let received = &mut self.connections[key.0 as usize].received;
            received.extend_from_slice(&output[..len]);
            self.primary.output_written(self.now, key, len);
            room -= len;
        }
    }

    fn close(&mut self, key: ReplicaKey) {
        let connection = std::mem::take(self.connection(key));
        self.check_received(&connection);
    }

    /// Checks the bytes that a connection has received. Returns the offset that the replica has
    /// reached, or `None` if its resync is incomplete.
    fn check_received(&self, connection: &Connection) -> Option<usize> {
        let mut rest = &connection.received[..];
        let start = match connection.resync {
            None => {
                assert!(rest.is_empty(), "a client receives replication data");
                return None;
            }
            Some(Resync::Partial(offset)) => {
                let reply = PsyncReply::parse(next_line(&mut rest)?);
                assert!(
                    matches!(reply, Ok(PsyncReply::Continue { .. })),
                    "{reply:?}"
                );
                offset
            }
            Some(Resync::Full) => {
                let reply = PsyncReply::parse(next_line(&mut rest)?);
                let Ok(PsyncReply::FullResync(history)) = reply else {
                    panic!("a full resync starts with {reply:?}");
                };
                let offset = snapshot_offset(&mut rest)?;
                assert_eq!(
                    history.offset.0, offset as u64,
                    "the snapshot has another offset"
                );
                offset
            }
            Some(Resync::Legacy) => snapshot_offset(&mut rest)?,
        };
        assert!(
            self.stream[start..].starts_with(rest),
            "a replica receives a wrong stream"
        );
        Some(start + rest.len())
    }

    /// Lets every replica read all its output. An online replica must then have the whole stream.
    fn finish(&mut self) {
        for key in (0..CONNECTIONS as u64).map(ReplicaKey) {
            self.read(key, usize::MAX);
            let reached = self.check_received(&self.connections[key.0 as usize]);
            if self
                .primary
                .replica(key)
                .is_some_and(|it| it.stage == ReplicaStage::Online)
            {
                assert_eq!(
                    reached,
                    Some(self.stream.len()),
                    "an online replica is stuck"
                );
            }
        }
    }
}

/// Removes keepalive newlines and the next line from `rest`. Returns `None` if the line is
/// incomplete.
fn next_line<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    *rest = &rest[rest.iter().position(|byte| *byte != b'\n')?..];
    let len = rest.iter().position(|byte| *byte == b'\n')?;
    Some(rest.split_off(..=len)?.trim_ascii_end())
}

/// Removes a snapshot and its framing from `rest`, and returns the offset that the snapshot holds.
fn snapshot_offset(rest: &mut &[u8]) -> Option<usize> {
    let header = PayloadHeader::parse(next_line(rest)?);
    let content = rest.split_off(..8)?;
    match header {
        Ok(PayloadHeader::Marked(mark)) => assert_eq!(rest.split_off(..40)?, mark.as_bytes()),
        other => assert_eq!(other, Ok(PayloadHeader::Length(8))),
    }
    Some(u64::from_be_bytes(content.try_into().unwrap()) as usize)
}

fuzz_target!(|data: &[u8]| {
    let mut input = Unstructured::new(data);
    let mut world = World::new(bool::arbitrary(&mut input).unwrap());
    for _ in 0..STEPS_MAX {
        let (false, Ok(step)) = (input.is_empty(), Step::arbitrary(&mut input)) else {
            break;
        };
        world.step(step);
    }
    world.finish();
});
