//! The state of one client connection.
//!
//! Fields that every command uses are stored inline. Rarely used state is boxed, and an idle
//! connection has no input or output buffer (see `buffers.rs`), which keeps it small.

use core::time::Duration;
use std::sync::Arc;

use bitflags::bitflags;
use bytes::Bytes;
use shoal_acl::User;
use shoal_keyspace::command::CommandSpec;
use shoal_resp::{Limits, RequestParser, Version};
use shoal_slots::{Instant, Now, ReplOffset};

use super::Blocked;
use super::acl::{Credential, may_run};
use super::blocking::Waiter;
use super::memory::ClientUsage;
use super::node_logins::is_management_traffic;
use super::pending::Pending;
use super::pubsub::{Subscriptions, Topic};
use super::replies::barrier::HeldOutput;
use super::replies::shared_output::SharedOutput;
use super::room::Place;
use super::tracking::ClientTracking;
use super::transactions::Transaction;
use crate::data_plane::base::{ClientId, PeerInfo};

bitflags! {
    /// The state flags of a connection.
    #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
    pub(crate) struct Flags: u64 {
        /// The client must still authenticate.
        const UNAUTHENTICATED = 1;
        /// `ASKING` was received, and applies to the next command.
        const ASKING = 1 << 1;
        /// The client has sent `READONLY`, so a cluster replica may serve its reads.
        const READONLY = 1 << 2;
        /// The client has sent `CLIENT REPLY OFF`.
        const REPLY_OFF = 1 << 3;
        /// `CLIENT REPLY SKIP` was received, so the next command gets no reply.
        const REPLY_SKIP_NEXT = 1 << 4;
        /// The current command gets no reply.
        const REPLY_SKIP = 1 << 5;
        /// The client is a replica of this node.
        const REPLICA = 1 << 6;
        /// The client has sent `CLIENT NO-EVICT ON`.
        const NO_EVICT = 1 << 7;
        /// The client has sent `CLIENT NO-TOUCH ON`.
        const NO_TOUCH = 1 << 8;
        /// Further input is ignored, and the connection closes once its output is written.
        const CLOSING = 1 << 9;
        /// A `DataEvent::Output`, which makes the driver write this client's output, is already
        /// queued.
        const ANNOUNCED = 1 << 10;
        /// The client has been unblocked, and is queued to have its buffered input executed.
        const RESUMING = 1 << 11;
        /// The client is inside `MULTI`.
        const MULTI = 1 << 12;
        /// The client is subscribed to a channel or pattern.
        const SUBSCRIBED = 1 << 14;
        /// The client's `EXEC` has stopped partway, and continues when the queued command that
        /// blocked has completed.
        const EXECUTING = 1 << 13;
        /// The client has sent `CLIENT TRACKING ON`.
        const TRACKING = 1 << 15;
        /// The client is in `MONITOR` mode.
        const MONITOR = 1 << 16;
        /// The client's ACL user is restricted, so its commands need permission checks.
        const ACL_RESTRICTED = 1 << 17;
        /// `CLIENT TRACKING` is on in the default mode, which records every key that the client
        /// reads.
        const TRACKS_READS = 1 << 18;
        /// The client has sent `SELECT` or read the `cluster-databases` option, so it knows that
        /// there can be several databases. Only such a client may run `CLUSTER GETKEYSINSLOT` on a
        /// migrating slot that also has keys in another database.
        const MULTI_DB_AWARE = 1 << 19;
        /// `CLIENT CAPA redirect`: the client follows a `REDIRECT` from a replica to its primary.
        const CAPA_REDIRECT = 1 << 20;
        /// The client is being closed, and its unsent output is discarded.
        const DISCARD_OUTPUT = 1 << 21;
        /// The client has sent `CLIENT IMPORT-SOURCE ON`.
        const IMPORT_SOURCE = 1 << 22;
        /// The client is the source of an atomic slot migration to this node.
        const SLOT_IMPORT = 1 << 23;
        /// The client has sent `CLIENT SYNC-REPLICATION ON`.
        const SYNC_ON = 1 << 24;
        /// The client has sent `CLIENT SYNC-REPLICATION OFF`.
        const SYNC_OFF = 1 << 25;
        /// So much output waits for a commit that the client's further commands are postponed.
        const THROTTLED = 1 << 26;
        /// The client is logged in as `shoal-node`, the user of the nodes of a managed cluster.
        const NODE = 1 << 27;
        /// The client is this node's own manager. Implies `NODE`.
        const MANAGER = 1 << 28;
        /// The cluster is hidden from this client, because `sentinel-port` is set and the client
        /// has not sent `CLIENT CAPA cluster`.
        const STANDALONE = 1 << 29;
        /// The client is connected to `sentinel-port`.
        const SENTINEL = 1 << 30;
        /// An internal connection that the node opened for metrics or a health probe
        /// (`internal_queries.rs`).
        const INTERNAL = 1 << 31;
        /// The client has sent `CLIENT ORDERED ON`.
        const ORDERED = 1 << 32;
        /// A command was rejected under `CLIENT ORDERED ON`, so all later ones are skipped.
        const SKIPPING = 1 << 33;
        /// The client has connected beyond `maxclients` (`reserve.rs`).
        const RESERVE = 1 << 34;
        /// The transaction of the client's last `EXEC` has a write command.
        const EXEC_WRITES = 1 << 35;
        /// The connection comes from a proxy, whose clients take the cluster for one server.
        const PROXIED = 1 << 36;
        /// Several clients of a proxy share the connection.
        const SHARED = 1 << 37;
        /// The client has sent `CLIENT IMPORT-SOURCE ON` to a standby. It may write exactly as long
        /// as `standby` is on.
        const FOLLOWER = 1 << 38;
        /// The client has used up its turn, and waits for the next one (`turns.rs`).
        const YIELDED = 1 << 39;
        /// The client's input has ended while its requests were waiting (`departure.rs`).
        const INPUT_ENDED = 1 << 40;
        /// The same client has also lost its connection.
        const DETACHED = 1 << 45;
        /// The client has sent `REPLCONF`, as a replica does before a `PSYNC` that may wait.
        const HANDSHAKE = 1 << 46;
        /// The client's script has failed to overtake the slowed writes, and does not try again.
        const SCRIPT_WAITS = 1 << 48;
        /// The client's next request is a stub (`stub.rs`), which must not be executed.
        const STUB = 1 << 41;
        /// The client has connected to `proxy-port`, and sees the cluster as one server (`relay`).
        const ONE_SERVER = 1 << 42;
        /// The session only forwards the bytes of such a client to its host, or waits for one.
        const RELAYING = 1 << 43;
        /// Another node holds the socket of such a client.
        const GUEST = 1 << 44;
        /// The connection carries the frames of another node's guests.
        const RELAY_LINK = 1 << 47;
        /// The client is about to leave this host, and no further command of it begins.
        const LEAVING = 1 << 49;
        /// A guest's entry may not know its current state.
        const STATE_CHANGED = 1 << 50;
        /// A client of `proxy-port` has sent `READONLY`, so it moves to the proxy before it uses data.
        const SEEKS_REPLICA = 1 << 51;
    }
}

impl Flags {
    /// Returns whether the client is executing a transaction with a write command. Its reads may return
    /// data that it then removes.
    #[inline]
    pub(crate) const fn is_in_writing_transaction(self) -> bool {
        self.contains(Self::MULTI.union(Self::EXEC_WRITES))
    }

    /// If a client has any of these flags, all its commands take the slow path, which runs every
    /// pre-execution check.
    pub(crate) const SLOW_PATH: Self = Self::UNAUTHENTICATED
        .union(Self::ASKING)
        .union(Self::REPLY_OFF)
        .union(Self::DETACHED)
        .union(Self::REPLY_SKIP_NEXT)
        .union(Self::REPLY_SKIP)
        .union(Self::REPLICA)
        .union(Self::SLOT_IMPORT)
        .union(Self::THROTTLED)
        .union(Self::SENTINEL)
        .union(Self::CLOSING)
        .union(Self::MULTI)
        .union(Self::SKIPPING)
        .union(Self::STUB)
        .union(Self::RESERVE)
        .union(Self::FOLLOWER)
        .union(Self::LEAVING)
        .union(Self::SEEKS_REPLICA)
        .union(Self::SUBSCRIBED);
    /// If a client has any of these flags, at least some of its commands take the slow path, which
    /// runs every pre-execution check.
    pub(crate) const SPECIAL: Self = Self::SLOW_PATH
        .union(Self::TRACKING)
        .union(Self::ACL_RESTRICTED)
        .union(Self::CAPA_REDIRECT);

    /// A client with any of these flags is in the client list of Pub/Sub, `CLIENT TRACKING` or
    /// `MONITOR`.
    pub(crate) const REGISTERED: Self = Self::SUBSCRIBED
        .union(Self::TRACKING)
        .union(Self::TRACKS_READS)
        .union(Self::MONITOR);

    /// The sessions whose bytes are not requests and replies of their own. The limits and the reply
    /// barrier apply to the sessions on whose behalf they forward.
    pub(crate) const FORWARDS: Self = Self::RELAYING.union(Self::RELAY_LINK);

    /// The clients that take the whole cluster for one server.
    pub(crate) const SEES_ONE_SERVER: Self = Self::PROXIED.union(Self::ONE_SERVER);

    /// Returns whether a client with the flags `caller` knows of this session. One server has no
    /// connections from other nodes.
    pub(crate) const fn is_visible_to(self, caller: Self) -> bool {
        let of_cluster = Self::NODE.union(Self::REPLICA).union(Self::HANDSHAKE);
        let is_hidden = self.intersects(of_cluster.union(Self::INTERNAL).union(Self::PROXIED));
        !(is_hidden && caller.difference(self).contains(Self::ONE_SERVER))
    }

    /// Returns whether this node's users of the data port decide what the client may do.
    pub(crate) const fn depends_on_users(self) -> bool {
        let trusted = Self::NODE.union(Self::INTERNAL);
        !self.intersects(trusted.union(Self::SENTINEL).union(Self::RELAYING))
    }

    /// Returns whether a cluster replica may serve the client's reads.
    pub(crate) const fn reads_from_replicas(self) -> bool {
        self.intersects(Self::READONLY.union(Self::STANDALONE))
    }

    /// Returns whether the reply to the current command must be discarded.
    pub(crate) const fn suppresses_reply(self) -> bool {
        self.intersects(
            Self::REPLY_OFF
                .union(Self::REPLY_SKIP)
                .union(Self::DETACHED),
        )
    }
}

/// Per-client traffic counters, updated once per read or write.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Traffic {
    /// Bytes received.
    pub(crate) input: u64,
    /// Bytes written.
    pub(crate) output: u64,
    /// Commands executed.
    pub(crate) commands: u64,
}

/// Rarely used client metadata, mainly for `CLIENT LIST`.
#[derive(Debug)]
pub(crate) struct ClientInfo {
    pub(crate) peer: PeerInfo,
    pub(crate) name: Vec<u8>,
    pub(crate) lib_name: Vec<u8>,
    pub(crate) lib_version: Vec<u8>,
    pub(crate) created: Instant,
    /// The time for which the client had been connected when this session was created.
    pub(crate) earlier_age: Duration,
    /// The password of the last login on `proxy-port`, in case the client moves to the proxy.
    pub(crate) password: Option<Box<[u8]>>,
    pub(crate) credential: Credential,
}

/// One client connection.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) id: ClientId,
    pub(crate) flags: Flags,
    pub(crate) version: Version,
    pub(crate) db: usize,
    /// The authenticated ACL user.
    pub(crate) user: Arc<User>,
    /// The output buffer. The bytes from offset `sent` have not been written yet.
    pub(crate) output: Vec<u8>,
    pub(crate) sent: usize,
    /// Reference-counted output, such as Pub/Sub messages, that is sent before `output`.
    pub(super) shared: SharedOutput,
    /// The time until which `maxmemory-rss` does not close the client.
    pub(super) spared_until: Instant,
    pub(crate) place: Place,
    /// Bytes of output that the driver has taken but not written yet.
    pub(super) in_driver: usize,
    pub(crate) last_command: Option<&'static CommandSpec>,
    /// The replication offset after the client's last write, for `WAIT`.
    pub(crate) write_offset: ReplOffset,
    /// Whether a failover may have lost one of the client's writes, and no `WAIT` has reported that.
    pub(crate) has_lost_write: bool,
    /// The AOF position after the client's last write, for `WAITAOF`.
    pub(crate) write_position: u64,
    /// The time of the last read or write on the connection.
    pub(crate) last_active: Instant,
    pub(crate) traffic: Traffic,
    pub(crate) pending: Option<Box<Pending>>,
    pub(crate) blocked: Option<Blocked>,
    /// The blocking command, such as `BLPOP`, to execute again when the client is woken.
    pub(crate) waiter: Option<Box<Waiter>>,
    /// The queued commands and watched keys.
    pub(crate) transaction: Option<Box<Transaction>>,
    pub(crate) subscriptions: Option<Box<Subscriptions>>,
    /// Records which part of `output` the reply barrier withholds.
    pub(super) held: Option<Box<HeldOutput>>,
    /// The `CLIENT TRACKING` settings.
    pub(crate) tracking: Option<Box<ClientTracking>>,
    /// This client's memory usage at its last recount. The total for all clients includes this
    /// amount, so the next recount adjusts the total by the difference.
    pub(super) counted: ClientUsage,
    /// The time at which the output exceeded its soft limit.
    pub(super) soft_limit_since: Option<Instant>,
    /// The ID that `CLIENT ID` returns.
    pub(crate) number: u64,
    pub(crate) info: Box<ClientInfo>,
}

impl Session {
    /// The minimum memory usage of a connection, in bytes.
    pub(crate) const FIXED_MEMORY: usize = size_of::<Self>() + size_of::<ClientInfo>();

    pub(crate) fn new(
        id: ClientId,
        number: u64,
        peer: PeerInfo,
        user: &Arc<User>,
        now: Now,
    ) -> Self {
        let mut flags = Flags::default();
        flags.set(Flags::ACL_RESTRICTED, !user.is_unrestricted());
        Self {
            id,
            flags,
            version: Version::Resp2,
            db: 0,
            user: Arc::clone(user),
            output: Vec::new(),
            sent: 0,
            shared: SharedOutput::default(),
            spared_until: Instant::ORIGIN,
            place: Place::default(),
            in_driver: 0,
            last_command: None,
            write_offset: ReplOffset::default(),
            has_lost_write: false,
            write_position: 0,
            last_active: now.instant,
            traffic: Traffic::default(),
            pending: None,
            blocked: None,
            waiter: None,
            transaction: None,
            subscriptions: None,
            held: None,
            tracking: None,
            counted: ClientUsage::default(),
            soft_limit_since: None,
            number,
            info: Box::new(ClientInfo {
                peer,
                name: Vec::new(),
                lib_name: Vec::new(),
                lib_version: Vec::new(),
                created: now.instant,
                earlier_age: Duration::ZERO,
                password: None,
                credential: Credential::None,
            }),
        }
    }

    /// Returns the number of output bytes that the driver has not taken yet.
    pub(crate) fn unsent(&self) -> usize {
        self.shared.len() + self.output.len() - self.sent.min(self.output.len())
    }

    /// Moves the unsent part of the output buffer to the reference-counted output.
    pub(super) fn freeze_output(&mut self) {
        let output = Bytes::from(core::mem::take(&mut self.output));
        let sent = core::mem::take(&mut self.sent);
        self.shared.push_buffer(output, sent, []);
    }

    /// Returns the output in bytes that counts toward `client-output-buffer-limit`:
    /// [`Self::unsent`] plus the bytes that the driver has buffered. A replica's buffered bytes are
    /// excluded, because the replication stream has its own limit.
    pub(crate) fn limited_output_len(&self) -> usize {
        self.unsent() + if self.is_replica() { 0 } else { self.in_driver }
    }

    /// Returns the output memory in bytes. A shared message counts in full for each subscriber.
    pub(super) const fn output_memory(&self) -> usize {
        self.output.capacity() + self.shared.len() + self.in_driver
    }

    /// Returns the number of input bytes that have not been executed yet.
    pub(crate) fn unread(&self) -> usize {
        self.pending.as_ref().map_or(0, |pending| pending.len())
    }

    /// Returns the bytes that are missing from the argument that the client is sending.
    pub(crate) fn missing_input_len(&self) -> usize {
        let pending = self.pending.as_deref();
        pending.map_or(0, |it| it.discarding().unwrap_or_else(|| it.missing()))
    }

    /// Returns the time since the client has connected.
    pub(crate) fn age(&self, now: Instant) -> Duration {
        now.since(self.info.created)
            .saturating_add(self.info.earlier_age)
    }

    pub(crate) const fn is_replica(&self) -> bool {
        self.flags.contains(Flags::REPLICA)
    }

    /// Returns whether the client may only send Pub/Sub commands. That applies to a RESP2
    /// subscriber, which could not tell replies from messages.
    pub(crate) fn is_in_subscriber_mode(&self) -> bool {
        self.flags.contains(Flags::SUBSCRIBED) && self.version == Version::Resp2
    }

    /// Returns whether the last command is excluded from the statistics as a manager's.
    #[inline]
    pub(crate) fn is_managing(&self) -> bool {
        self.last_command
            .is_some_and(|spec| is_management_traffic(self.flags, spec))
    }

    pub(crate) const fn is_closing(&self) -> bool {
        self.flags.contains(Flags::CLOSING)
    }

    /// Returns the idle time to compare with the `timeout` option. Returns zero for clients that
    /// are expected to be silent, such as subscribers, replicas and blocked clients.
    pub(crate) fn idle_for(&self, now: Instant) -> Duration {
        let listens = Flags::REPLICA | Flags::SUBSCRIBED | Flags::MONITOR;
        let quiet = listens | Flags::CLOSING | Flags::FORWARDS;
        let must_read = self.need().is_some() && self.limited_output_len() > 0;
        let waits = (self.blocked.is_some() || self.place.is_unread) && !must_read;
        if self.flags.intersects(quiet) || waits {
            Duration::ZERO
        } else {
            now.since(self.last_active)
        }
    }

    pub(crate) fn become_user(&mut self, user: &Arc<User>) {
        self.flags
            .set(Flags::ACL_RESTRICTED, !user.is_unrestricted());
        self.flags.remove(Flags::NODE | Flags::MANAGER);
        if self.flags.contains(Flags::FOLLOWER) && !may_run(user, "config|set") {
            self.flags.remove(Flags::FOLLOWER | Flags::IMPORT_SOURCE);
        }
        self.user = Arc::clone(user);
    }

    /// Returns the approximate memory usage in bytes.
    pub(crate) fn memory(&self) -> usize {
        let pending = self.pending.as_ref().map_or(0, |pending| pending.memory());
        let waiter = self.waiter.as_ref().map_or(0, |waiter| waiter.memory());
        let subscriptions = self.subscriptions.as_ref().map_or(0, |all| all.memory());
        Self::FIXED_MEMORY
            + subscriptions
            + self
                .tracking
                .as_ref()
                .map_or(0, |tracking| tracking.memory())
            + self.output_memory()
            + pending
            + waiter
            + self.transaction_memory()
    }

    /// Returns the additional bytes that the query buffer needs to hold the rest of a partially
    /// received argument.
    pub(crate) fn announced(&self) -> usize {
        self.pending
            .as_ref()
            .map_or(0, |pending| pending.announced())
    }

    /// Returns the memory of the queued commands and watched keys, in bytes.
    pub(crate) fn transaction_memory(&self) -> usize {
        self.transaction
            .as_ref()
            .map_or(0, |transaction| transaction.memory())
    }

    pub(crate) fn subscribed_to(&self, topic: Topic) -> usize {
        self.subscriptions
            .as_ref()
            .map_or(0, |all| all.of(topic).len())
    }

    /// Restores the flags, protocol, database and name of a new connection, for `RESET`.
    pub(crate) fn reset(&mut self) {
        let kept = Flags::ACL_RESTRICTED
            | Flags::CLOSING
            | Flags::ANNOUNCED
            | Flags::RESUMING
            | Flags::CAPA_REDIRECT
            | Flags::STANDALONE
            | Flags::RESERVE
            | Flags::INPUT_ENDED
            | Flags::DETACHED
            | Flags::ONE_SERVER
            | Flags::GUEST
            | Flags::STATE_CHANGED
            | Flags::LEAVING;
        // After `CLIENT REPLY SKIP`, the reply to `RESET` itself must still be skipped.
        self.flags &= kept | Flags::REPLY_SKIP;
        self.version = Version::Resp2;
        self.db = 0;
        self.info.name.clear();
        self.info.password = None;
    }

    /// Returns whether the client has an unfinished command that must run before any further input.
    /// That is either a blocking command whose retry was postponed, or an `EXEC` in which a queued
    /// command blocked.
    pub(crate) const fn has_stored_command(&self) -> bool {
        self.waiter.is_some() || self.flags.contains(Flags::EXECUTING)
    }

    /// Updates the parser's request size limits if the client's authentication state has changed,
    /// as after `AUTH` or `RESET`. Returns whether it has.
    #[inline]
    pub(crate) fn update_parser_limits(
        &self,
        parser: &mut RequestParser,
        authenticated: &Limits,
    ) -> bool {
        let unauthenticated = self.flags.contains(Flags::UNAUTHENTICATED);
        let changed = unauthenticated != parser.limits().unauthenticated;
        if changed {
            *parser.limits_mut() = self.limits(authenticated);
        }
        changed
    }

    /// Returns the request size limits, which are lower before authentication.
    pub(crate) fn limits(&self, authenticated: &Limits) -> Limits {
        if self.flags.contains(Flags::UNAUTHENTICATED) {
            Limits::unauthenticated()
        } else {
            *authenticated
        }
    }
}
