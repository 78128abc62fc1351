//! The primary's side of replication: the stream, its backlog and the attached replicas.
//!
//! Every node has a `Primary`, even a replica. A replica passes the stream that it receives to
//! [`Primary::feed_stream`], which forwards it to sub-replicas. If the replica is promoted, its
//! sub-replicas can then resume with a partial resync.
//!
//! The submodules are:
//!
//! - `stream`: the replication IDs and the backlog.
//! - `replid`: the generation of replication IDs.
//! - `peer`: the state of each replica.
//! - `sync`: the commands with which replicas attach.
//! - `snapshot`: full resyncs.
//! - `consumers`: the commit limit for replicas outside synchronous replication.
//! - `lag`: the measurement and the spooling of unsent bytes.
//! - `comparison`: the messages that interrupt the stream of a single replica.

mod comparison;
mod consumers;
mod lag;
mod peer;
mod replid;
mod snapshot;
mod stream;
mod successor;
mod sync;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use bytes::{Buf, Bytes};
use rand_core::SeedableRng;
use rand_pcg::Pcg64Mcg;
use shoal_resp::write_command;
use shoal_slots::{Epoch, Instant, NodeId, Now, ReplId, ReplOffset, ShardId};

use crate::backlog::Backlog;
use crate::config::PrimaryConfig;
use crate::event::{CloseReason, History, PrimaryEvent, ReplicaKey};
use crate::sync::SyncIdentity;
pub use lag::ReplicaLag;
use peer::Peer;
pub use peer::{ReplicaInfo, ReplicaStage};
use snapshot::Snapshot;
pub use snapshot::{FullSync, RdbFlavor, SnapshotFraming, SnapshotRequest};
use stream::Stream;
pub use sync::{PsyncOutcome, ReplconfReply};

/// The PING and `REPLCONF GETACK` commands that a primary inserts into the replication stream,
/// encoded exactly as in Redis.
const PING: &[u8] = b"*1\r\n$4\r\nping\r\n";
const GETACK: &[u8] = b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n";

/// The state of this node's link to its own primary, if it has one. This determines whether the
/// node can serve PSYNC.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Upstream {
    /// This node is a primary.
    None,
    /// This node is a replica, and its link is up.
    Up,
    /// This node is a replica whose link is down, so it cannot serve sub-replicas.
    Down,
    /// This node is handing over the primary role (`FAILOVER`).
    FailingOver,
}

/// Interval between keepalive newlines to waiting replicas, and between timeout checks.
const TICK: Duration = Duration::from_secs(1);

/// The bytes by which a replica must catch up before paused writes resume.
const RESUME_GAP: u64 = 256 * 1024;

/// Resync counters for INFO (`sync_full`, `sync_partial_ok`, `sync_partial_err`).
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct SyncStats {
    /// The number of full resyncs.
    pub full: u64,
    /// The number of accepted partial resyncs.
    pub partial: u64,
    /// The number of rejected partial resync requests.
    pub partial_refused: u64,
    /// The number of replicas disconnected for exceeding the output buffer limit.
    pub lag_cuts: u64,
}

/// The state machine that serves replicas. See the crate documentation for the call sequences.
///
/// ```
/// use shoal_replication::{Now, Primary, PrimaryConfig, PsyncOutcome, PsyncRequest};
/// use shoal_replication::{ReplicaKey, Upstream};
///
/// let mut primary = Primary::new(PrimaryConfig::new(), 42);
/// // A replica without a history sends `PSYNC ? -1`.
/// let request = PsyncRequest::new(None);
/// let outcome = primary.psync(Now::default(), ReplicaKey(1), request, Upstream::None);
/// assert_eq!(outcome, PsyncOutcome::FullSync);
/// ```
#[derive(Debug)]
pub struct Primary {
    config: PrimaryConfig,
    rng: Pcg64Mcg,
    /// `None` outside a cluster.
    stamp: Option<replid::Stamp>,
    stream: Stream,
    following: bool,
    stream_db: Option<u32>,
    peers: BTreeMap<ReplicaKey, Peer>,
    snapshot: Option<Snapshot>,
    /// Whether the dataset has hash fields with a TTL, which not every replica version can load.
    has_field_ttls: bool,
    /// The planned start time of the snapshot that the last `SnapshotWanted` event requested. Used
    /// to suppress duplicate events. It is cleared once a second, so that the event repeats until
    /// the caller starts the snapshot.
    snapshot_asked: Option<Instant>,
    paused: bool,
    /// Whether the backlog outlives `repl-backlog-ttl`.
    keeps_backlog: bool,
    consumer_limit: Option<ReplOffset>,
    /// Start of the current PING period, while replicas are attached.
    ping_base: Option<Instant>,
    next_tick: Option<Instant>,
    no_replicas_since: Option<Instant>,
    /// Whether client writes are paused so that a lagging replica can catch up.
    writers_paused: bool,
    is_near_lag_limit: bool,
    stats: SyncStats,
    events: VecDeque<PrimaryEvent>,
}

impl Primary {
    /// Creates a primary with a random replication ID, offset 0 and no backlog. `seed` determines
    /// all replication IDs and EOF markers.
    #[must_use]
    pub fn new(config: PrimaryConfig, seed: u64) -> Self {
        let mut rng = Pcg64Mcg::seed_from_u64(seed);
        Self {
            config,
            stream: Stream::new(ReplId::random(&mut rng)),
            rng,
            stamp: None,
            following: false,
            stream_db: None,
            peers: BTreeMap::new(),
            snapshot: None,
            has_field_ttls: false,
            snapshot_asked: None,
            paused: false,
            keeps_backlog: false,
            consumer_limit: None,
            ping_base: None,
            next_tick: None,
            no_replicas_since: None,
            writers_paused: false,
            is_near_lag_limit: false,
            stats: SyncStats::default(),
            events: VecDeque::new(),
        }
    }

    /// Returns the configuration.
    #[must_use]
    pub const fn config(&self) -> &PrimaryConfig {
        &self.config
    }

    /// Replaces the configuration, as after `CONFIG SET`.
    pub fn set_config(&mut self, config: PrimaryConfig) {
        self.stream.resize(config.backlog_size);
        self.config = config;
        self.trim();
    }

    /// Returns the resync counters.
    #[must_use]
    pub const fn stats(&self) -> SyncStats {
        self.stats
    }

    /// Returns the backlog, if one is allocated.
    #[must_use]
    pub const fn backlog(&self) -> Option<&Backlog> {
        self.stream.backlog()
    }

    /// Returns the database of the last SELECT in the replication stream, or `None` if a SELECT
    /// must precede the next command.
    #[must_use]
    pub const fn stream_db(&self) -> Option<u32> {
        self.stream_db
    }

    /// Returns `true` if a backlog exists. Without one, [`Primary::feed`] does nothing and the
    /// offset does not advance.
    #[must_use]
    pub const fn has_backlog(&self) -> bool {
        self.stream.backlog().is_some()
    }

    /// Returns `true` if this node is a replica that forwards its primary's stream.
    #[must_use]
    pub const fn is_following(&self) -> bool {
        self.following
    }

    /// Returns the replication ID (`master_replid`).
    #[must_use]
    pub const fn replid(&self) -> ReplId {
        self.stream.replid()
    }

    /// Returns the previous replication ID (`master_replid2`), or [`ReplId::NONE`].
    #[must_use]
    pub fn replid2(&self) -> ReplId {
        let previous = self.stream.previous();
        previous.map_or(ReplId::NONE, |(replid, _)| replid)
    }

    /// Returns `second_repl_offset`, the first offset that the previous replication ID does not
    /// cover. Returns `None` if there is no previous ID, which INFO shows as -1.
    #[must_use]
    pub fn second_offset(&self) -> Option<ReplOffset> {
        let previous = self.stream.previous();
        previous.map(|(_, first)| ReplOffset(first))
    }

    /// Returns the number of stream bytes produced or forwarded (`master_repl_offset`).
    #[must_use]
    pub fn offset(&self) -> ReplOffset {
        self.stream.offset()
    }

    /// Returns the replication ID and offset, which this node stores in snapshots and sends in
    /// PSYNC when it becomes a replica.
    #[must_use]
    pub fn history(&self) -> History {
        self.stream.history()
    }

    /// Turns this node into a replica, which forwards its primary's stream instead of producing
    /// one. Attached replicas stay connected. The replication ID and offset are kept; pass
    /// [`Primary::history`] to [`crate::Replica::new`] to attempt a partial resync.
    pub fn become_replica(&mut self) {
        self.following = true;
        self.stream_db = None;
        self.stream.open(self.config.backlog_size);
    }

    /// Promotes this node and generates a new replication ID; the old ID stays valid up to the
    /// current offset. Disconnects all replicas, which can then resume with a partial resync.
    pub fn become_primary(&mut self, now: Now) {
        let new_replid = self.next_replid();
        self.lead(now, new_replid);
    }

    fn lead(&mut self, now: Now, new_replid: ReplId) {
        self.switch_replid(new_replid);
        self.following = false;
        self.restart_backlog_ttl(now);
    }

    /// Switches to the replication ID `new_replid`, as after `+CONTINUE <id>` or a promotion.
    /// Disconnects all replicas, so that they learn the new ID when they reconnect and send PSYNC.
    pub fn switch_replid(&mut self, new_replid: ReplId) {
        if new_replid == self.replid() {
            return;
        }
        self.stream.switch_replid(new_replid);
        self.stream_db = None;
        self.close_all(CloseReason::HistoryChanged);
    }

    /// Disconnects all replicas and frees the backlog before a full resync replaces the dataset.
    pub fn abandon_history(&mut self) {
        self.stream.close();
        self.close_all(CloseReason::HistoryChanged);
    }

    /// Adopts the replication ID and offset of this node's primary after a full resync.
    pub fn adopt(&mut self, history: History) {
        self.close_all(CloseReason::HistoryChanged);
        self.stream = Stream::new(history.replid);
        self.stream.set_offset(history.offset);
        self.stream_db = None;
        self.stream.open(self.config.backlog_size);
    }

    /// Starts over with a random replication ID and offset 0. Call this instead of
    /// [`Primary::adopt`] after a full resync by plain `SYNC`, which does not report the primary's
    /// ID or offset.
    pub fn adopt_without_replid(&mut self) {
        let replid = self.next_replid();
        let offset = ReplOffset(0);
        self.adopt(History { replid, offset });
    }

    /// Restores the replication ID and offset from an RDB file after a restart.
    ///
    /// A replica (`as_replica`) keeps the restored ID, and the caller must also call
    /// [`Primary::become_replica`]. A primary switches to a new ID, but still accepts partial
    /// resyncs that name the restored one.
    pub fn restore(&mut self, now: Now, history: History, as_replica: bool) {
        self.adopt(history);
        self.following = as_replica;
        if !as_replica {
            let new_replid = self.next_replid();
            self.switch_replid(new_replid);
            self.restart_backlog_ttl(now);
        }
    }

    /// Starts a new replication history: generates a replication ID, clears `master_replid2` and
    /// allocates the backlog. Used when the first replica attaches and for `DEBUG CHANGE-REPL-ID`.
    pub fn start_history(&mut self) {
        let replid = self.next_replid();
        self.stream.reset_replid(replid);
        self.stream_db = None;
        self.stream.open(self.config.backlog_size);
    }

    /// Frees the backlog and changes the replication ID. Called once this primary has had no
    /// replicas for `repl-backlog-ttl`.
    fn drop_history(&mut self) {
        self.stream.close();
        let replid = self.next_replid();
        self.stream.reset_replid(replid);
        self.no_replicas_since = None;
    }

    /// Appends a command that modified database `db`, encoded as an array of bulk strings.
    ///
    /// Does nothing if there is no backlog or this node is a replica.
    pub fn feed(&mut self, db: u32, command: &[u8]) {
        if self.following || !self.has_backlog() {
            return;
        }
        self.select(db);
        self.append(command);
    }

    /// Like [`Primary::feed`], for a piece of a large transaction, which the backlog shares. The
    /// piece can begin and end inside a command. `command_len` is the length of the transaction's
    /// longest command, by which a replica may exceed its lag limit.
    #[doc(hidden)]
    pub fn feed_shared(&mut self, db: u32, piece: &Bytes, command_len: usize) {
        if !self.following && self.has_backlog() {
            self.select(db);
            self.append_shared(piece, command_len);
        }
    }

    /// Appends a command to the replication stream without first selecting a database. Use this for
    /// commands such as the MULTI and EXEC around a transaction.
    pub fn feed_without_select(&mut self, command: &[u8]) {
        if !self.following && self.has_backlog() {
            self.append(command);
        }
    }

    fn select(&mut self, db: u32) {
        if self.stream_db != Some(db) {
            let mut select = Vec::new();
            write_command(
                &mut select,
                &[b"SELECT", itoa::Buffer::new().format(db).as_bytes()],
            );
            self.append(&select);
            self.stream_db = Some(db);
        }
    }

    /// Appends bytes from this node's primary unchanged, so that sub-replicas get the same offsets.
    pub fn feed_stream(&mut self, raw: &[u8]) {
        if self.following {
            self.append(raw);
        }
    }

    /// Like [`Primary::feed_stream`], for bytes that the backlog shares.
    #[doc(hidden)]
    pub fn feed_stream_shared(&mut self, raw: &Bytes) {
        if self.following {
            self.append_shared(raw, raw.len());
        }
    }

    /// Makes this primary's replication offset nonzero, if it is still zero.
    ///
    /// A replica that has never synced reports offset zero. If its primary were also at zero, that
    /// empty replica would appear up to date and could be promoted.
    pub fn begin_stream(&mut self) {
        if self.following || self.offset().0 > 0 {
            return;
        }
        if self.has_backlog() {
            self.append(PING);
        } else {
            self.stream.set_offset(ReplOffset(1));
        }
    }

    /// Asks all replicas for an immediate ACK by appending `REPLCONF GETACK` to the replication
    /// stream, for `WAIT` or `WAITAOF`.
    ///
    /// Does nothing and returns `false` in these cases:
    ///
    /// - This node is a replica.
    /// - No replica is attached.
    /// - A manual failover has paused writes, so the replication offset must not advance.
    pub fn request_acks(&mut self) -> bool {
        let useful = !self.following && !self.paused && self.attached().next().is_some();
        if useful {
            self.append(GETACK);
        }
        useful
    }

    /// Appends the marker of synchronous replication, `REPLCONF COMMIT <committed>`. Does nothing and
    /// returns `false` on a replica, without a backlog, or while the stream is paused.
    pub fn append_commit(&mut self, committed: ReplOffset) -> bool {
        self.append_marker(committed, false)
    }

    /// Like [`Self::append_commit`], with a marker that also announces a
    /// [released lease](crate::SyncSet::release_lease).
    pub fn append_release(&mut self, committed: ReplOffset) -> bool {
        self.append_marker(committed, true)
    }

    fn append_marker(&mut self, committed: ReplOffset, releases_lease: bool) -> bool {
        let may_append = !self.following && !self.paused && self.has_backlog();
        if may_append {
            let (mut marker, mut digits) = (Vec::with_capacity(64), itoa::Buffer::new());
            let offset = digits.format(committed.0).as_bytes();
            let args: [&[u8]; 5] = [b"REPLCONF", b"COMMIT", offset, b"LEASE", b"0"];
            write_command(&mut marker, &args[..if releases_lease { 5 } else { 3 }]);
            self.append(&marker);
        }
        may_append
    }

    /// Appends `REPLCONF PRIMARY-EPOCH <shard> <epoch>`, which states that the preceding stream has all
    /// writes that the shard committed in earlier epochs. Returns `false` like [`Self::append_commit`].
    #[doc(hidden)]
    pub fn append_epoch(&mut self, shard: ShardId, epoch: Epoch) -> bool {
        let may_append = !self.following && !self.paused && self.has_backlog();
        if may_append {
            let (mut command, mut digits) = (Vec::new(), itoa::Buffer::new());
            let epoch = digits.format(epoch.0).as_bytes();
            let args = [
                b"REPLCONF".as_slice(),
                b"PRIMARY-EPOCH",
                shard.as_bytes(),
                epoch,
            ];
            write_command(&mut command, &args);
            self.append(&command);
        }
        may_append
    }

    /// Sets whether a backlog must exist even without replicas. Synchronous replication needs one,
    /// because the offset advances only with a backlog.
    pub fn keep_backlog(&mut self, keep: bool) {
        self.keeps_backlog = keep;
        if keep && !self.has_backlog() && !self.following {
            self.start_history();
        }
    }

    /// Suppresses or resumes the PING, GETACK and COMMIT commands in the replication stream. A manual
    /// failover suppresses them, because the offset must not advance while writes are paused.
    pub fn set_paused(&mut self, paused: bool) {
        self.paused = paused;
    }

    fn append(&mut self, bytes: &[u8]) {
        if self.stream.append(bytes) {
            self.trim();
        }
    }

    fn append_shared(&mut self, piece: &Bytes, command_len: usize) {
        if self.stream.append_shared(piece, command_len) {
            self.trim();
        }
    }

    /// Disconnects the replicas whose lag exceeds the hard output buffer limit, then trims the
    /// backlog.
    fn trim(&mut self) {
        self.close_over_hard_limit();
        self.is_near_lag_limit = self.pause_lag().is_some_and(|max| self.slowest_lag() > max);
        self.stream.trim(self.slowest());
        self.check_invariants();
    }

    /// Returns the attached replicas, except the [passive](crate::ReplicaConfig::passive) ones.
    pub fn replicas(&self) -> impl Iterator<Item = ReplicaInfo<'_>> {
        let counted = self.peers.iter().filter(|(_, peer)| !peer.is_passive);
        counted.filter_map(|(key, peer)| peer.info(*key))
    }

    /// Returns the number of attached replicas, including the passive ones.
    #[must_use]
    pub fn count_attached(&self) -> usize {
        self.attached().count()
    }

    /// Returns the attached replica with this key.
    #[must_use]
    pub fn replica(&self, key: ReplicaKey) -> Option<ReplicaInfo<'_>> {
        self.peers.get(&key).and_then(|peer| peer.info(key))
    }

    /// Returns `true` if this connection is an attached replica.
    #[must_use]
    pub fn is_replica(&self, key: ReplicaKey) -> bool {
        self.peers.get(&key).is_some_and(Peer::is_attached)
    }

    /// Returns the listening port (0 if none) and cluster node ID that a connection announced with
    /// REPLCONF. Unlike [`Primary::replica`], this also works before the connection has sent PSYNC.
    #[must_use]
    pub fn announced_port_and_id(&self, key: ReplicaKey) -> (u16, Option<NodeId>) {
        let peer = self.peers.get(&key);
        peer.map_or((0, None), |peer| (peer.port, peer.node_id))
    }

    /// Returns whether a connection has introduced itself as a server that is no cluster node, or
    /// names no node ID. Tools that only read the stream announce no port, or lack `capa psync2`.
    #[must_use]
    pub fn is_standalone_server(&self, key: ReplicaKey) -> bool {
        self.peers.get(&key).is_some_and(|peer| {
            let is_tool = peer.snapshot_only || peer.is_passive;
            peer.port != 0 && peer.capa_psync2 && peer.node_id.is_none() && !is_tool
        })
    }

    /// Returns whether a connection has announced `capa coordinated-failover`.
    #[doc(hidden)]
    #[must_use]
    pub fn supports_coordinated_failover(&self, key: ReplicaKey) -> bool {
        self.peers
            .get(&key)
            .is_some_and(|peer| peer.capa_coordinated_failover)
    }

    /// Returns whether a connection has announced `capa no-failover`.
    #[doc(hidden)]
    #[must_use]
    pub fn declines_failover(&self, key: ReplicaKey) -> bool {
        self.peers.get(&key).is_some_and(|it| it.capa_no_failover)
    }

    /// Returns whether a connection has announced `capa foreign-data`.
    #[doc(hidden)]
    #[must_use]
    pub fn has_foreign_data(&self, key: ReplicaKey) -> bool {
        self.peers.get(&key).is_some_and(|it| it.capa_foreign_data)
    }

    /// Returns whether a connection has announced `capa no-keys`.
    #[doc(hidden)]
    #[must_use]
    pub fn has_no_keys(&self, key: ReplicaKey) -> bool {
        self.peers.get(&key).is_some_and(|it| it.capa_no_keys)
    }

    /// Returns the identity that a connection has announced for synchronous replication. This also
    /// works before the connection has sent PSYNC.
    #[must_use]
    pub fn sync_identity(&self, key: ReplicaKey) -> Option<SyncIdentity> {
        self.peers.get(&key)?.sync_identity()
    }

    /// Returns the number of online replicas that have acknowledged `offset`.
    #[must_use]
    pub fn count_acked(&self, offset: ReplOffset) -> usize {
        // A replica is online once its RDB file is sent. Writes that precede the backlog can have
        // offset 0, so its initial offset would confirm them before it has loaded that file.
        self.online()
            .filter(|peer| !peer.is_loading && peer.acked >= offset)
            .count()
    }

    /// Returns the number of online replicas that have synced `offset` to disk.
    #[must_use]
    pub fn count_fsynced(&self, offset: ReplOffset) -> usize {
        self.online()
            .filter(|peer| peer.fsynced.is_some_and(|fsynced| fsynced >= offset))
            .count()
    }

    /// Returns the number of online replicas that were last active at most `max_lag` ago, for
    /// `min-replicas-to-write`.
    ///
    /// The comparison uses whole seconds, as INFO does. ACKs arrive slightly more than a second
    /// apart, so an exact comparison with one second would reject healthy replicas.
    #[must_use]
    pub fn count_good(&self, now: Now, max_lag: Duration) -> usize {
        self.online()
            .filter(|peer| (now.instant - peer.last_activity).as_secs() <= max_lag.as_secs())
            .count()
    }

    fn attached(&self) -> impl Iterator<Item = &Peer> {
        self.peers.values().filter(|peer| peer.is_attached())
    }

    /// Returns the replicas whose acknowledgments count.
    fn online(&self) -> impl Iterator<Item = &Peer> {
        self.peers
            .values()
            .filter(|peer| peer.is_online() && !peer.is_passive)
    }

    /// Removes the replica `key` after its connection has closed. Does nothing if the connection is
    /// unknown.
    pub fn detach(&mut self, now: Now, key: ReplicaKey) {
        let Some(peer) = self.peers.remove(&key) else {
            return;
        };
        if peer.is_attached() {
            self.leave_snapshot(key);
            self.restart_backlog_ttl(now);
            self.trim();
        }
    }

    fn close(&mut self, key: ReplicaKey, reason: CloseReason) {
        if self.peers.remove(&key).is_some() {
            self.leave_snapshot(key);
            self.events.push_back(PrimaryEvent::Close {
                replica: key,
                reason,
            });
        }
    }

    fn close_all(&mut self, reason: CloseReason) {
        let keys: Vec<ReplicaKey> = self
            .peers
            .iter()
            .filter(|(_, peer)| peer.is_attached())
            .map(|(key, _)| *key)
            .collect();
        for key in keys {
            self.close(key, reason);
        }
    }

    fn restart_backlog_ttl(&mut self, now: Now) {
        let no_replicas = !self.following && self.has_backlog() && self.attached().next().is_none();
        self.no_replicas_since = no_replicas.then_some(now.instant);
    }

    /// Returns the next bytes to write to the connection `key`, or an empty slice if there are
    /// none. A replica is sent its reply lines first, then the snapshot, and then the replication
    /// stream.
    ///
    /// First write any ordinary replies that the caller has buffered for this connection. Then
    /// write these bytes and call [`Primary::output_written`].
    #[must_use]
    pub fn output(&self, key: ReplicaKey) -> &[u8] {
        let Some(peer) = self.peers.get(&key) else {
            return &[];
        };
        if self.is_snapshot_withheld(peer) {
            return &[];
        }
        if let Some(front) = peer.queue.front() {
            return front;
        }
        if !peer.is_online() {
            return &[];
        }
        match peer.due_insertion() {
            Some(bytes) => bytes,
            None => self.released_stream(peer, peer.cursor),
        }
    }

    /// Returns the pieces of the replication stream that follow [`Primary::output`], for a vectored
    /// write. Their bytes may be included in the count for [`Primary::output_written`].
    pub fn later_output(&self, key: ReplicaKey) -> impl Iterator<Item = &[u8]> {
        let peer = self.peers.get(&key);
        let peer = peer.filter(|peer| peer.is_online() && peer.queue.is_empty());
        let mut len = 0;
        let pieces = core::iter::from_fn(move || {
            let piece = self.released_stream(peer?, peer?.cursor.advance(len));
            len += piece.len() as u64;
            (!piece.is_empty()).then_some(piece)
        });
        pieces.skip(1)
    }

    /// Records that `written` bytes of [`Primary::output`] were written to the socket.
    pub fn output_written(&mut self, now: Now, key: ReplicaKey, written: usize) {
        let Some(peer) = self.peers.get_mut(&key) else {
            return;
        };
        peer.progressed = now.instant;
        let Some(front) = peer.queue.front_mut() else {
            if peer.due_insertion().is_some() {
                return peer.advance_insertion(written);
            }
            peer.cursor = peer.cursor.advance(written as u64);
            if !peer.unspooled.is_empty() {
                peer.unspooled = match written < peer.unspooled.len() {
                    true => peer.unspooled.slice(written..),
                    false => Bytes::new(),
                };
            }
            // Free the backlog data that has now been sent. The backlog may have grown beyond its
            // configured size to keep that data for a slow replica. The next write command would
            // also trim it, but may not come for a long time.
            if self.stream.is_overfull() {
                self.stream.trim(self.slowest());
                self.check_invariants();
            }
            return;
        };
        let written = written.min(front.len());
        front.advance(written);
        peer.queued -= written;
        peer.payload_sent += written as u64;
        peer.last_activity = now.instant;
        if front.is_empty() {
            peer.queue.pop_front();
            self.payload_progress(now, key);
        }
    }

    /// Returns the replicas with pending output. Poll this once per event-loop iteration.
    pub fn writable(&self) -> impl Iterator<Item = ReplicaKey> {
        self.peers
            .keys()
            .copied()
            .filter(|key| !self.output(*key).is_empty())
    }

    /// Returns the number of stream bytes not yet written to the slowest replica.
    #[must_use]
    pub fn slowest_lag(&self) -> u64 {
        self.slowest()
            .map_or(0, |slowest| self.offset().0.saturating_sub(slowest.0))
    }

    fn slowest(&self) -> Option<ReplOffset> {
        self.peers
            .values()
            .filter(|peer| peer.reads_stream())
            .map(|peer| peer.cursor)
            .min()
    }

    /// Returns `true` if client writes should be paused so that a slow replica can catch up.
    /// Without the pause, the replica would exceed the hard output buffer limit, be disconnected
    /// and need a full resync.
    ///
    /// The pause starts when the replica's lag exceeds three quarters of that limit. It ends when
    /// the lag has fallen by 256 KiB or to half the limit, or when the replica has made no progress
    /// for [`crate::PrimaryConfig::writer_patience`].
    ///
    /// The lag cannot fall during a full resync, so a caller should let some writes through.
    pub fn should_pause_writers(&mut self, now: Now) -> bool {
        self.writers_paused = self.has_lagging_replica(now);
        self.is_near_lag_limit = self.writers_paused;
        self.writers_paused
    }

    /// Returns `true` if client writes were paused for a lagging replica and can now resume.
    #[must_use]
    pub fn can_resume_writers(&self, now: Now) -> bool {
        self.writers_paused && !self.has_lagging_replica(now)
    }

    /// Returns `true` if [`Self::should_pause_writers`] is worth a call. The result is updated with
    /// every few kilobytes of the stream.
    #[must_use]
    #[inline]
    #[doc(hidden)]
    pub const fn is_near_lag_limit(&self) -> bool {
        self.is_near_lag_limit
    }

    /// Returns `true` if a replica that makes progress lags so far that writes should be paused.
    fn has_lagging_replica(&self, now: Now) -> bool {
        self.pause_lag().is_some_and(|max| {
            let (end, patience) = (self.offset().0, self.config.writer_patience);
            let mut readers = self.peers.values().filter(|peer| peer.paces_writers());
            readers.any(|peer| {
                end.saturating_sub(peer.cursor.0) > max && peer.makes_progress(now, patience)
            })
        })
    }

    /// Returns the lag in bytes above which writes should be paused, or `None` if they never are.
    fn pause_lag(&self) -> Option<u64> {
        if self.config.writer_patience.is_zero() || self.following || self.peers.is_empty() {
            return None;
        }
        let quarter = self.hard_limit()? / 4;
        let gap = u64::from(self.writers_paused) * quarter.min(RESUME_GAP);
        Some(3 * quarter - gap)
    }

    /// Returns the lag in bytes above which a replica is disconnected, or `None` if there is no
    /// limit.
    ///
    /// This is the hard output buffer limit or the backlog size, whichever is larger, plus the
    /// length of the longest unsent command. That allowance keeps one huge value from forcing every
    /// replica into a full resync.
    fn hard_limit(&self) -> Option<u64> {
        let hard = self.config.lag_limit.hard_len;
        (hard > 0).then(|| {
            hard.max(self.config.backlog_size)
                .saturating_add(self.stream.longest())
        })
    }

    fn close_over_hard_limit(&mut self) {
        let (end, hard) = (self.offset().0, self.hard_limit());
        let Some(hard) = hard else { return };
        let lags = |peer: &Peer| {
            peer.reads_stream()
                .then(|| end.saturating_sub(peer.cursor.0))
        };
        while let Some((key, lag)) = self
            .peers
            .iter()
            .find_map(|(key, peer)| lags(peer).filter(|lag| *lag > hard).map(|lag| (*key, lag)))
        {
            self.stats.lag_cuts += 1;
            self.close(key, CloseReason::LagLimit { lag });
        }
    }

    fn close_over_soft_limit(&mut self, now: Now) {
        let (end, limit) = (self.offset().0, self.config.lag_limit);
        if limit.soft_len == 0 {
            return;
        }
        let soft = limit
            .soft_len
            .max(self.config.backlog_size)
            .saturating_add(self.stream.longest());
        // Flow control holds a lagging replica just below the hard limit.
        let patience = self.pause_lag().map(|_| self.config.writer_patience);
        let mut cut = Vec::new();
        for (key, peer) in self
            .peers
            .iter_mut()
            .filter(|(_, peer)| peer.reads_stream())
        {
            let lag = end.saturating_sub(peer.cursor.0);
            let since = *peer.soft_since.get_or_insert(now.instant);
            if lag <= soft || patience.is_some_and(|it| peer.makes_progress(now, it)) {
                peer.soft_since = None;
            } else if now.instant - since > limit.soft_for {
                cut.push((*key, lag));
            }
        }
        for (key, lag) in cut {
            self.stats.lag_cuts += 1;
            self.close(key, CloseReason::LagLimit { lag });
        }
    }

    /// Returns the next pending event.
    #[must_use]
    pub fn poll_event(&mut self) -> Option<PrimaryEvent> {
        self.events.pop_front()
    }

    /// Returns the deadline for the next call to [`Primary::handle_timeout`].
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let ping = self.ping_due().filter(|_| self.may_ping());
        [
            self.snapshot_deadline(),
            ping,
            self.next_tick,
            self.history_deadline(),
            self.writer_pause_deadline(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Processes expired timers. Early or repeated calls have no effect.
    pub fn handle_timeout(&mut self, now: Now) {
        self.ping_if_due(now);
        if self.next_tick.is_some_and(|due| due <= now.instant) {
            self.next_tick = Some(now.instant + TICK);
            self.tick(now);
        }
        self.request_if_due(now);
        if self
            .history_deadline()
            .is_some_and(|due| due <= now.instant)
        {
            self.drop_history();
            self.events.push_back(PrimaryEvent::HistoryDropped);
        }
        self.check_invariants();
    }

    fn tick(&mut self, now: Now) {
        self.close_timed_out(now);
        self.close_blocking_consumers(now);
        self.close_over_soft_limit(now);
        self.send_newlines();
        // Let the `SnapshotWanted` event be emitted again. The caller may have been unable to start
        // the snapshot after the previous event.
        self.snapshot_asked = None;
        if self.attached().next().is_none() {
            self.next_tick = None;
            self.ping_base = None;
            self.start_backlog_ttl(now);
        }
        self.trim();
    }

    /// Disconnects replicas that have sent no ACK, or read none of their snapshot, for
    /// `repl-timeout`.
    ///
    /// An online client that used plain SYNC never times out, because it sends no ACKs. A replica
    /// also cannot time out while it waits for this node to produce snapshot data.
    fn close_timed_out(&mut self, now: Now) {
        let silent: Vec<(ReplicaKey, CloseReason)> = self
            .peers
            .iter()
            .filter(|(_, peer)| match peer.stage {
                Some(ReplicaStage::Online | ReplicaStage::WaitingForAck) => !peer.legacy_sync,
                Some(ReplicaStage::Receiving) => !peer.queue.is_empty(),
                Some(ReplicaStage::WaitingForSnapshot) | None => false,
            })
            .filter(|(_, peer)| now.instant - peer.last_activity > self.config.timeout)
            .map(|(key, peer)| match peer.stage {
                Some(ReplicaStage::Receiving) => (*key, CloseReason::PayloadTimeout),
                _ => (*key, CloseReason::Timeout),
            })
            .collect();
        for (key, reason) in silent {
            self.close(key, reason);
        }
    }

    /// Sends a keepalive newline to each replica that is waiting for its snapshot transfer to
    /// begin.
    fn send_newlines(&mut self) {
        let waiting: Vec<ReplicaKey> = self
            .peers
            .keys()
            .copied()
            .filter(|key| self.expects_header(*key))
            .collect();
        for key in waiting {
            if let Some(peer) = self.peers.get_mut(&key) {
                peer.push(Bytes::from_static(b"\n"));
                self.events.push_back(PrimaryEvent::Output(key));
            }
        }
    }

    /// Returns the time at which the next PING is due in the replication stream. The time is
    /// recomputed on each call, so that a change of `repl-ping-replica-period` takes effect
    /// immediately.
    fn ping_due(&self) -> Option<Instant> {
        self.ping_base.map(|base| base + self.config.ping_period)
    }

    fn may_ping(&self) -> bool {
        !self.following && !self.paused && self.attached().next().is_some()
    }

    fn ping_if_due(&mut self, now: Now) {
        let Some(due) = self.ping_due().filter(|due| *due <= now.instant) else {
            return;
        };
        if self.may_ping() {
            self.append(PING);
        }
        // Count the next PING period from `due` rather than from now, so that small delays do not
        // accumulate. If this PING is a whole period late, count from now instead, to avoid a burst
        // of overdue PINGs.
        let late = now.instant - due >= self.config.ping_period;
        self.ping_base = Some(if late { now.instant } else { due });
    }

    fn history_deadline(&self) -> Option<Instant> {
        let ttl = self.config.backlog_ttl;
        self.no_replicas_since
            .filter(|_| !self.following && !self.keeps_backlog && !ttl.is_zero())
            .map(|since| since + ttl)
    }

    /// Returns the time at which a pause of client writes ends unless a replica makes progress.
    fn writer_pause_deadline(&self) -> Option<Instant> {
        let reading = self.peers.values().filter(|peer| peer.paces_writers());
        let stalls = reading.map(|peer| peer.stalls_at(self.config.writer_patience));
        let mut stalls = self.writers_paused.then_some(stalls)?;
        stalls.try_fold(Instant::ORIGIN, |latest, at| Some(latest.max(at?)))
    }

    fn start_backlog_ttl(&mut self, now: Now) {
        if self.no_replicas_since.is_none() {
            self.restart_backlog_ttl(now);
        }
    }

    /// In debug builds, panics if the state of a replica contradicts the stream.
    #[inline]
    fn check_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let end = self.offset();
        for peer in self.attached() {
            // An offset beyond the stream would confirm later writes that the replica lacks.
            assert!(peer.acked <= end && peer.fsynced <= Some(end));
            // The backlog or the spool must keep all unsent bytes, or the stream would have a gap.
            let is_kept =
                |backlog: &Backlog| backlog.start() <= peer.cursor || self.spooled().is_some();
            assert!(!peer.reads_stream() || self.backlog().is_some_and(is_kept));
        }
    }
}
