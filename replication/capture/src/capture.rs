//! The capture state machine, which turns the events and commands of a replica into changes.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::{Bytes, BytesMut};
use shoal_replication::{Credentials, History, Replica, ReplicaConfig, ReplicaEvent};
use shoal_slots::{Instant, Now, SlotSet};

use crate::change::{Change, Command};
use crate::error::CaptureError;
use crate::migration::MigrationEvent;
use crate::position::Position;
use crate::record::{command_event, is_internal};
use crate::snapshot::Snapshot;

/// The Valkey version that the capture reports. Valkey 9 sends hash field TTLs only to replicas of
/// this version or later.
const ANNOUNCED_VERSION: &str = "9.0.0";

/// Change data capture over one connection to a server.
///
/// After each call to a `handle_*` method, drain [`Self::poll_change`] and then
/// [`Self::poll_transmit`]. To slow the server's stream down, stop reading from the connection.
///
/// ```
/// use shoal_capture::{Capture, Change, Config, Instant, Position};
///
/// let saved: Position = "8371b4fb1155b71f4a04d3e1bc3e18c4a990aeeb:100:0".parse().unwrap();
/// let now = Instant::ORIGIN;
/// let mut capture = Capture::new(Config::default(), Some(saved), now);
///
/// // The server's replies to the handshake, and one write.
/// capture.handle_bytes(now, b"+PONG\r\n+OK\r\n+OK\r\n+OK\r\n+CONTINUE\r\n");
/// capture.handle_bytes(now, b"*2\r\n$3\r\nDEL\r\n$1\r\nk\r\n");
///
/// assert_eq!(capture.poll_change(now), Ok(Some(Change::Resumed { position: saved })));
/// let Ok(Some(Change::Transaction { commands, position })) = capture.poll_change(now) else {
///     panic!("expected a transaction");
/// };
/// assert_eq!(commands[0].args, ["DEL", "k"]);
/// assert_eq!(position.offset.0, 120);
/// ```
#[derive(Debug)]
pub struct Capture {
    replica: Replica,
    change_len_max: usize,
    keep_encoding: bool,
    keep_extended_streams: bool,
    keep_module_values: bool,
    keep_parts: bool,
    snapshot: Option<Snapshot>,
    /// The changes of the last command or `MULTI` block that have not been returned.
    queued: VecDeque<Change>,
    position: Option<Position>,
    error: Option<CaptureError>,
}

impl Capture {
    /// Starts a capture on a newly opened connection. The capture resumes at `position` if the
    /// server can, and otherwise starts with a snapshot.
    #[must_use]
    pub fn new(config: Config, position: Option<Position>, now: Instant) -> Self {
        // Announce port 0, because a capture accepts no connections.
        let mut link = ReplicaConfig::new(0);
        link.announce_version = Some(ANNOUNCED_VERSION.into());
        link.credentials = config.credentials;
        link.passive = config.passive;
        link.timeout = config.timeout;
        link.handshake_timeout = config.timeout;
        let history = position.map(|Position { replid, offset, .. }| History { replid, offset });
        let mut replica = Replica::new(link, history, at(now));
        replica.select_db(position.map_or(0, |position| position.db));
        replica.handle_connected(at(now));
        Self {
            replica,
            change_len_max: config.change_len_max,
            keep_encoding: config.keep_encoding,
            keep_module_values: config.keep_module_values,
            keep_extended_streams: (config.keep_encoding || config.keep_parts)
                && config.keep_extended_streams,
            keep_parts: config.keep_parts,
            snapshot: None,
            queued: VecDeque::new(),
            position,
            error: None,
        }
    }

    /// Handles the bytes of one read from the connection. Ignores them after an error.
    pub fn handle_bytes(&mut self, now: Instant, bytes: &[u8]) {
        self.replica
            .handle_bytes(at(now), &mut BytesMut::from(bytes));
    }

    /// Sends the periodic acknowledgment and detects a silent server. Early or repeated calls have
    /// no effect.
    pub fn handle_timeout(&mut self, now: Instant) {
        // An acknowledgment would include the queued changes.
        if self.queued.is_empty() {
            self.replica.handle_timeout(at(now));
        }
    }

    /// Returns the next change, or `None` if more input is needed.
    ///
    /// # Errors
    /// Returns a [`CaptureError`] if the capture cannot continue. All later calls return the same
    /// error.
    pub fn poll_change(&mut self, now: Instant) -> Result<Option<Change>, CaptureError> {
        if let Some(error) = &self.error {
            return Err(error.clone());
        }
        self.next_change(at(now)).inspect_err(|error| {
            self.error = Some(error.clone());
            self.snapshot = None;
            self.replica.stop();
        })
    }

    /// Returns the next bytes to write to the connection.
    #[must_use]
    pub fn poll_transmit(&mut self) -> Option<Bytes> {
        self.replica.poll_transmit()
    }

    /// Returns the deadline for the next call to [`Self::handle_timeout`].
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.replica.poll_timeout()
    }

    /// Returns the position after all changes that were returned, also after an error. Returns
    /// `None` from [`Change::FullResync`] until [`Change::SnapshotEnd`].
    ///
    /// The server's keepalive messages advance this position too, so it stays in the server's
    /// backlog while there are no writes.
    #[must_use]
    pub const fn position(&self) -> Option<Position> {
        self.position
    }

    fn next_change(&mut self, now: Now) -> Result<Option<Change>, CaptureError> {
        if let Some(change) = self.next_queued() {
            return Ok(Some(change));
        }
        loop {
            if let Some(snapshot) = &mut self.snapshot
                && let Some(change) = snapshot.poll()?
            {
                return Ok(Some(change));
            }
            let Some(event) = self.replica.poll_event() else {
                return self.next_in_stream(now);
            };
            if let Some(change) = self.handle_event(now, event)? {
                return Ok(Some(change));
            }
        }
    }

    fn handle_event(
        &mut self,
        now: Now,
        event: ReplicaEvent,
    ) -> Result<Option<Change>, CaptureError> {
        Ok(match event {
            ReplicaEvent::Disconnect(reason) => return Err(CaptureError::of_disconnect(reason)),
            ReplicaEvent::FullSync { history: None } => return Err(CaptureError::PsyncRejected),
            ReplicaEvent::FullSync { .. } => {
                self.replica.discard_history();
                self.position = None;
                let mut snapshot = Snapshot::new(self.change_len_max, self.keep_encoding);
                if self.keep_extended_streams {
                    snapshot.keep_extended_streams();
                }
                if self.keep_module_values {
                    snapshot.keep_module_values();
                }
                if self.keep_parts {
                    snapshot.keep_parts();
                }
                self.snapshot = Some(snapshot);
                Some(Change::FullResync)
            }
            ReplicaEvent::SnapshotBytes(bytes) => {
                if let Some(snapshot) = &mut self.snapshot {
                    snapshot.feed(&bytes);
                }
                None
            }
            ReplicaEvent::SnapshotDone => {
                let stream_db = self.snapshot.take().map_or(Ok(None), Snapshot::finish)?;
                self.replica.snapshot_loaded(now, stream_db);
                let position = self.update_position();
                position.map(|position| Change::SnapshotEnd { position })
            }
            ReplicaEvent::Continue { .. } => {
                let position = self.update_position();
                position.map(|position| Change::Resumed { position })
            }
            _ => None,
        })
    }

    /// Returns the first change of the next command or `MULTI` block that has any, and queues its
    /// other changes.
    fn next_in_stream(&mut self, now: Now) -> Result<Option<Change>, CaptureError> {
        while let Some(Block { events, commands }) = self.read_block(now)? {
            let position = self.stream_position();
            // Only the last change has a position, because a capture cannot resume inside a block.
            let last = commands.is_empty().then_some(events.len());
            for (event, number) in events.into_iter().zip(1..) {
                let position = position.filter(|_| last == Some(number));
                self.queued.push_back(Change::Migration { event, position });
            }
            if let Some(position) = position.filter(|_| !commands.is_empty()) {
                self.queued
                    .push_back(Change::Transaction { commands, position });
            }
            if let Some(change) = self.next_queued() {
                return Ok(Some(change));
            }
        }
        self.update_position();
        // All buffered bytes belong to one incomplete command or transaction.
        self.check_len(self.replica.received_offset().0 - self.replica.offset().0)?;
        Ok(None)
    }

    /// Consumes the next command or `MULTI` block. Returns `None` if it is incomplete.
    fn read_block(&mut self, now: Now) -> Result<Option<Block>, CaptureError> {
        let (mut block, mut len) = (Block::default(), 0);
        let mut next = self.replica.next_command(now);
        while let Some(command) = next {
            len += command.raw.len() as u64;
            block.events.extend(command_event(command.args)?);
            if !is_internal(command.args) {
                block.commands.push(Command {
                    db: command.db,
                    args: command.args.iter().map(Bytes::copy_from_slice).collect(),
                });
            }
            // A short record becomes a whole slot set, so a block of many could exhaust the memory.
            let sets_len = block.events.len().saturating_sub(1) * size_of::<SlotSet>();
            self.check_len(len + sets_len as u64)?;
            self.replica.applied();
            next = self.replica.next_in_transaction(now);
        }
        // The replica keeps the processed bytes for its own replicas, which a capture has none of.
        while self.replica.poll_stream_part().is_some() {}
        if let Some(ReplicaEvent::Disconnect(reason)) = self.replica.poll_event() {
            return Err(CaptureError::of_disconnect(reason));
        }
        Ok((len > 0).then_some(block))
    }

    fn next_queued(&mut self) -> Option<Change> {
        let change = self.queued.pop_front()?;
        if self.queued.is_empty() {
            self.update_position();
        }
        Some(change)
    }

    fn check_len(&self, len: u64) -> Result<(), CaptureError> {
        let max = self.change_len_max;
        if len > max as u64 {
            return Err(CaptureError::TooLarge { key: None, max });
        }
        Ok(())
    }

    fn update_position(&mut self) -> Option<Position> {
        self.position = Some(self.stream_position()?);
        self.position
    }

    fn stream_position(&self) -> Option<Position> {
        let History { replid, offset } = self.replica.history()?;
        let db = self.replica.selected_db();
        Some(Position { replid, offset, db })
    }
}

/// The settings of a [`Capture`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// The user and password for `AUTH`. The user needs the commands `PING`, `REPLCONF` and
    /// `PSYNC`.
    pub credentials: Option<Credentials>,
    /// The time without input after which the capture fails. Defaults to 60 seconds. Keep it above
    /// the server's `repl-ping-replica-period`.
    pub timeout: Duration,
    /// The size limit in bytes for one decoded value of the snapshot, and for one transaction as
    /// received. Defaults to 1 GiB. The memory that a capture uses is proportional to the largest
    /// value or transaction.
    pub change_len_max: usize,
    /// Whether the keys of a snapshot are returned as [`Change::EncodedKey`] instead of being
    /// decoded, which suits a program that copies them to another server. Defaults to `false`.
    pub keep_encoding: bool,
    /// Whether a [`Change::EncodedKey`] keeps the `XADD IDMP` and `XNACK` state of a stream, as a
    /// [`shoal_rdb::Value::ExtendedStream`]. Has no effect without [`Self::keep_encoding`].
    /// Defaults to `false`, which [converts](shoal_rdb::ExtendedStream::into_plain) such a stream.
    pub keep_extended_streams: bool,
    /// Whether the keys of module types, such as JSON documents, are returned with their values:
    /// as [`Value::Module`](crate::Value::Module), or as [`shoal_rdb::Value::Module`] with
    /// [`Self::keep_encoding`]. Defaults to `false`, which reports them as [`Change::Unsupported`].
    pub keep_module_values: bool,
    /// Whether a Shoal server must not treat the capture as a replica. The capture then does not
    /// count for `WAIT` or `min-replicas-to-write`, and its lag delays no write, failover or
    /// shutdown. Redis and Valkey ignore this. Defaults to `true`.
    pub passive: bool,
    /// Whether the keys of a snapshot are returned as [`Change::KeyPart`], so that the capture never
    /// holds a large value. Implies [`Self::keep_encoding`]. Defaults to `false`.
    pub keep_parts: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            credentials: None,
            timeout: Duration::from_secs(60),
            change_len_max: 1 << 30,
            keep_encoding: false,
            keep_extended_streams: false,
            keep_module_values: false,
            passive: true,
            keep_parts: false,
        }
    }
}

/// The content of one command or `MULTI` block of the stream.
#[derive(Default)]
struct Block {
    events: Vec<MigrationEvent>,
    commands: Vec<Command>,
}

/// Returns the time for a [`Replica`], which does not use the wall clock.
const fn at(instant: Instant) -> Now {
    Now {
        instant,
        unix_micros: 0,
    }
}
