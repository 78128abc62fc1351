//! The data plane: clients, commands, the keyspace and replication as one state machine.
//!
//! This file holds the state and the public interface. Each call with an input records the time,
//! does a bounded amount of work, and then resumes unblocked clients and propagates new writes
//! (`pending_work.rs`). A blocked client's input stays unparsed, so its replies keep their order.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `execution` | parsing input, checks, routing, and calling a command's handler |
//! | `commands` | the dispatch table and handlers of commands that do not operate on keys |
//! | `clients` | sessions, the reply barrier, ACL, Pub/Sub, tracking, blocking, transactions |
//! | `dataset` | expiry, eviction, memory accounting, scripts |
//! | `persistence` | the AOF, snapshots, loading, shutdown |
//! | `replication` | roles, the stream, both ends of a link, the sync set, migrations |
//! | `sentinel` | the Sentinel interface |
//! | `stats` | counters, latency, the slow log, hot keys |
//! | `gate` | the inputs that wait for a long script, a transaction or a reload |
//! | `control`, `cron` | messages from the control plane; timers |
//!
//! Each field of [`DataPlane`] is a *component* that owns its state and borrows the other
//! components that it needs. Code that coordinates several components borrows them together as a
//! context struct (`context.rs`). A component that needs work from code above it queues a request
//! in the outbox (`followup.rs`). Only code that executes commands or sequences the components is a
//! method of [`DataPlane`].
//!
//! The *data thread* is the thread that normally calls the data plane. In *inline execution*, an
//! I/O thread runs simple commands itself instead of waking the data thread.

#[macro_use]
mod context;

mod base;
mod clients;
mod commands;
mod control;
mod cron;
mod dataset;
mod driver_options;
mod execution;
mod followup;
mod gate;
mod pending_work;
mod persistence;
mod replication;
mod sentinel;
mod stats;

use core::cell::Cell;
use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_acl::{Policy, User};
use shoal_config::{Commit, Config};
use shoal_keyspace::command::CommandSpec;
use shoal_keyspace::{Effects, Keyspace};
use shoal_replication::Primary;
use shoal_resp::{Limits, RequestBatch, RequestParser};
use shoal_slots::{ClusterView, Instant, NodeId, Now, ReplId, ViewNode};

use crate::link::{DataLinkId, LinkInput};
use crate::messages::{ToControl, ToData};
use base::{Names, Outbox, Redaction, Settings, SlowPath, settings};
use clients::pause::Pause;
use clients::{Clients, Flags, Written, acl, blocking, monitor, pubsub, tracking, transactions};
use dataset::defrag::Defragmenter;
use dataset::expire::Expiry;
use dataset::memory::MemoryTracker;
use dataset::{evict, import_lease, large_payloads, replica_ttl_keys, scripts};
use execution::prefetch::Batch;
use execution::prepared::PreparedRequests;
use gate::{Gate, Input};
use pending_work::PendingWork;
use persistence::{aof, loading, lost_data, shutdown, snapshots};
use replication::primary_link::PrimaryLink;
use replication::{StatusReporter, handover, key_of, migration, slot_changes, stream};
use stats::hot_keys::HotKeyOptions;
use stats::{Stats, hot_keys, slot_stats, timing};

#[doc(hidden)]
#[expect(deprecated, reason = "kept for compatibility")]
pub use crate::compat::{MemoryFacts, ProcessFacts, ShellOption};
pub use base::{
    AllocatorAnswer, AllocatorRequest, ClientId, ClientInput, Concern, DataEvent, DataEventHandler,
    DriverOption, LogLevel, MemoryStats, NotApplied, PeerInfo, PrimaryLinkInput, ProcessInfo,
    Rejected, ShutdownRequest,
};
pub use commands::info::tls::CertificateInfo;
pub use execution::prepared::PreparedInputs;
pub use stats::timing::Stopwatch;

pub(crate) use base::{is_word, parse_i64};

/// The Redis version whose behavior clients may expect.
pub const REDIS_VERSION: &str = shoal_config::REDIS_VERSION;
/// The version of Shoal.
pub const SHOAL_VERSION: &str = env!("CARGO_PKG_VERSION");

const PROTECTED_MODE: &str = "DENIED Shoal is running in protected mode because protected mode is enabled and no \
     password is set for the default user. In this mode connections are only accepted from the loopback interface. If \
     you want to connect from external computers you may adopt one of the following solutions: 1) Disable protected \
     mode by sending the command 'CONFIG SET protected-mode no' from the loopback interface, and make sure the server \
     is not publicly accessible from the internet if you do so. Use CONFIG REWRITE to make this change permanent. 2) \
     Set the option in the configuration file, and restart. 3) Start the server with '--protected-mode no'. 4) Set up \
     an authentication password for the default user.";

/// The state of inline execution, in which an I/O thread runs commands instead of the data thread.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Inline {
    Off,
    Running,
    /// The I/O thread has stopped running commands, because it has left a command or a blocked
    /// client to the data thread. Any later command must wait for that work, to preserve the
    /// execution order.
    Stopped,
}

/// The state machine for the clients, dataset and replication stream of one node.
///
/// A driver passes in one input, drains the `poll_*` methods, waits, and repeats.
///
/// - **Inputs** report an event and its time. Clients: [`connect`](Self::connect),
///   [`connect_sentinel`](Self::connect_sentinel),
///   [`handle_input`](Self::handle_input) or the batched [`handle_inputs`](Self::handle_inputs),
///   [`receive_argument`](Self::receive_argument), [`output_written`](Self::output_written),
///   [`report_buffered_output`](Self::report_buffered_output),
///   [`handle_closed`](Self::handle_closed). Other connections:
///   [`handle_primary_link`](Self::handle_primary_link), [`handle_link`](Self::handle_link).
///   Control plane: [`handle_control`](Self::handle_control). Timers:
///   [`handle_timeout`](Self::handle_timeout). Signals:
///   [`request_shutdown`](Self::request_shutdown).
/// - **Completions** report the result of a [`DataEvent`]:
///   [`handle_disk_result`](Self::handle_disk_result), [`options_applied`](Self::options_applied),
///   [`config_rewritten`](Self::config_rewritten),
///   [`handle_allocator_result`](Self::handle_allocator_result).
/// - **Polls** follow each input or completion: drain [`poll_event`](Self::poll_event), then drain
///   [`poll_to_control`](Self::poll_to_control), then call [`poll_timeout`](Self::poll_timeout).
///   After writing a client's [`output`](Self::output), poll the timeout again if
///   [`take_timeout_changed`](Self::take_timeout_changed) returns `true`.
/// - **Measurements** feed `INFO` and the limits: [`set_process_info`](Self::set_process_info),
///   [`set_memory_stats`](Self::set_memory_stats),
///   [`record_timeout_duration`](Self::record_timeout_duration),
///   [`set_stopwatch`](Self::set_stopwatch), [`set_io_threads`](Self::set_io_threads),
///   [`set_defrag_hint`](Self::set_defrag_hint), [`record_lock_time`](Self::record_lock_time).
/// - **Getters** have no side effects: [`config`](Self::config),
///   [`rewritten_config`](Self::rewritten_config), [`acl_path`](Self::acl_path),
///   [`keyspace`](Self::keyspace), [`view`](Self::view),
///   [`replication_status`](Self::replication_status), [`clients`](Self::clients),
///   [`has_output`](Self::has_output), [`missing_input_len`](Self::missing_input_len),
///   [`is_shutting_down`](Self::is_shutting_down),
///   [`unfinished_snapshot`](Self::unfinished_snapshot).
///
/// # Threads
///
/// A `DataPlane` can be moved to, used on and dropped on any thread. Lua state cannot move, so a
/// move resets the variables of function libraries and aborts a paused script. See the [crate
/// documentation](crate#threads).
///
/// # Ordering of replies
///
/// After a call, a driver handles the events first, then writes the output of
/// [replicas](Self::is_replica_client), and then that of other clients. This order ensures that a
/// killed process has acknowledged only writes that it had passed to the AOF and the replicas. A
/// driver with I/O threads keeps the order with [`may_reply_inline`](Self::may_reply_inline) and
/// [`needs_catch_up`](Self::needs_catch_up).
///
/// ```
/// use shoal_core::{Config, DataPlane, Now, PeerInfo};
///
/// let now = Now::default();
/// let mut plane = DataPlane::new(Config::new(), 1, now);
/// let peer = PeerInfo { addr: "127.0.0.1:50000".into(), ..PeerInfo::default() };
/// let client = plane.connect(now, peer).unwrap();
/// plane.handle_input(now, client, b"INCR visits\r\n");
/// assert_eq!(plane.output(client), b":1\r\n");
/// ```
pub struct DataPlane {
    // Fields that every command uses.
    keyspace: Keyspace,
    clients: Clients,
    view: Arc<ClusterView>,
    /// The node-wide conditions, such as a pause or loading, that currently make commands need the
    /// full checks.
    slow_path: SlowPath,
    inline: Inline,
    /// Work that an I/O thread has left for the data thread after executing commands itself.
    deferred: PendingWork,
    effects: Effects,
    stats: Stats,
    slot_stats: slot_stats::SlotStats,
    timing: timing::Timing,
    hot_keys: hot_keys::HotKeys,
    names: Names,
    primary: Primary,
    // Fields used less often.
    /// ACL users and the ACL log.
    access: acl::Access,
    settings: Settings,
    config: Config,
    /// The request parser shared by all clients that have no partial request. It is taken out of
    /// this field while in use.
    parser: RequestParser,
    /// Scratch space for parsing a pipeline before executing it. It is taken out of this field
    /// while in use.
    batch: Batch,
    /// The requests that an I/O thread has parsed. Empty outside of `with_prepared`.
    prepared: PreparedRequests,
    pause: Pause,
    gate: Gate,
    slot_changes: slot_changes::SlotChanges,
    slots_cache: commands::cluster_slots::SlotsCache,
    /// The last replication status sent to the control plane, and when it was sent.
    reported: Option<(crate::messages::ReplicationStatus, Instant)>,
    /// Bytes in the buffers of cluster bus links, as last reported by the control plane.
    bus_buffers: u64,
    /// The voters of the cluster, as last reported by the control plane.
    voters: Vec<NodeId>,
    /// Present only if `sentinel-port` is set.
    sentinel: Option<Box<sentinel::Sentinel>>,
    pubsub: pubsub::PubSub,
    blocked_clients: blocking::BlockedClients,
    watched_keys: transactions::WatchedKeys,
    tracking: tracking::Tracking,
    monitors: monitor::Monitors,
    scripts: scripts::Scripting,
    /// `MIGRATE` commands in progress.
    migrations: migration::Migrations,
    slot_migrations: replication::slot_migration::SlotMigrations,
    large_payloads: large_payloads::LargePayloads,
    import_lease: Option<import_lease::ImportLease>,
    /// Writes to propagate to the replicas and the AOF.
    stream: stream::Stream,
    /// Present only while `sync-replication` is on.
    sync: Option<Box<replication::sync::SyncReplication>>,
    /// The replication link to the primary. Present only while this node is a replica.
    upstream: Option<Box<PrimaryLink>>,
    /// The last command applied from the primary or the AOF.
    last_applied: Option<&'static CommandSpec>,
    /// The state of the `FAILOVER` command.
    handover: handover::Handover,
    outbox: Outbox,
    aof: aof::Aof,
    process: ProcessInfo,
    commit: Commit,
    /// The server, client and CA certificates, for `INFO tls`.
    certificates: [Option<CertificateInfo>; 3],
    io_threads: usize,
    /// `CONFIG SET` changes that the driver has not applied yet.
    pending_options: driver_options::PendingChanges,
    rng: Pcg64Mcg,
    run_id: ReplId,
    started: Now,
    next_cron: Instant,
    /// The last result of `poll_timeout`. The driver calls `handle_timeout` by that time.
    polled_timeout: Cell<Option<Instant>>,
    /// The number of changes to the dataset since the last snapshot.
    dirty: u64,
    /// Set by `DEBUG PAUSE-CRON 1`.
    cron_paused: bool,
    /// Recovery state for a node that owns slots but started without their keys.
    lost_data: lost_data::LostData,
    lineage: replication::lineage::Lineage,
    shutdown: shutdown::Shutdown,
    snapshots: snapshots::Snapshots,
    loading: loading::Loading,
    /// Whether `poll_timeout` may now return an earlier time. Set after output is written to a
    /// replica, because a snapshot or paused writes may be waiting for that buffer space.
    timeout_changed: bool,
    memory: MemoryTracker,
    evictor: evict::Evictor,
    expiry: Expiry,
    defrag: Defragmenter,
    /// Keys that were given a TTL by clients of this writable replica.
    replica_ttl_keys: replica_ttl_keys::ReplicaTtlKeys,
}

impl core::fmt::Debug for DataPlane {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("DataPlane")
            .field("sessions", &self.clients.len())
            .field("now", &self.outbox.now)
            .finish_non_exhaustive()
    }
}

impl DataPlane {
    /// Creates an empty primary. If `replicaof` is configured and cluster mode is off, the node
    /// starts replicating at the first `handle_timeout`.
    #[must_use]
    pub fn new(config: Config, seed: u64, now: Now) -> Self {
        Self::make(config, seed, now, false)
    }

    /// Creates a node that loads its dataset from disk. The node accepts input while loading.
    #[must_use]
    pub fn from_disk(config: Config, seed: u64, now: Now) -> Self {
        let mut plane = Self::make(config, seed, now, true);
        if plane.settings.cluster_enabled {
            // What to load depends on whether this node is a primary or a replica, so wait until
            // the control plane has reported the role.
            plane.outbox.send_to_control(ToControl::Starting);
        } else {
            plane.aof.find(&mut plane.outbox);
        }
        plane
    }

    fn make(config: Config, seed: u64, now: Now, from_disk: bool) -> Self {
        let mut rng = Pcg64Mcg::seed_from_u64(seed);
        let settings = Settings::of(&config);
        let aof = aof::Aof::new(config.append_only(), config.dir());
        let access = acl::Access::new(&config, seed);
        let names = Names::of(&config);
        let sentinel = sentinel::Sentinel::new(&config, seed);
        let primary = Primary::new(settings::primary_config(&config), rng.next_u64());
        let run_id = ReplId::random(&mut rng);
        let mut plane = Self {
            keyspace: Keyspace::new(settings::keyspace_config(&config), rng.next_u64()),
            clients: Clients::default(),
            view: Arc::new(
                ClusterView::builder(ViewNode::new(NodeId::ZERO, "", config.port())).build(),
            ),
            slow_path: SlowPath::default(),
            inline: Inline::Off,
            deferred: PendingWork::None,
            effects: Effects::new(false),
            slot_stats: slot_stats::SlotStats::default(),
            stats: Stats::default(),
            timing: timing::Timing::default(),
            hot_keys: hot_keys::HotKeys::new(HotKeyOptions::of(&config), now.instant),
            names,
            primary,
            access,
            settings,
            config,
            parser: RequestParser::new(Limits::default()),
            batch: Batch::default(),
            prepared: PreparedRequests::default(),
            pause: Pause::default(),
            gate: Gate::default(),
            slot_changes: slot_changes::SlotChanges::default(),
            slots_cache: commands::cluster_slots::SlotsCache::default(),
            reported: None,
            bus_buffers: 0,
            voters: Vec::new(),
            sentinel,
            pubsub: pubsub::PubSub::default(),
            blocked_clients: blocking::BlockedClients::default(),
            watched_keys: transactions::WatchedKeys::default(),
            tracking: tracking::Tracking::default(),
            monitors: monitor::Monitors::default(),
            scripts: scripts::Scripting::default(),
            migrations: migration::Migrations::default(),
            slot_migrations: replication::slot_migration::SlotMigrations::default(),
            large_payloads: large_payloads::LargePayloads::default(),
            import_lease: None,
            stream: stream::Stream::default(),
            sync: None,
            upstream: None,
            last_applied: None,
            handover: handover::Handover::None,
            outbox: Outbox::new(now),
            aof,
            process: ProcessInfo::default(),
            commit: Commit::default(),
            certificates: Default::default(),
            io_threads: 1,
            pending_options: driver_options::PendingChanges::new(),
            rng,
            run_id,
            started: now,
            next_cron: now.instant,
            polled_timeout: Cell::new(Some(now.instant)),
            dirty: 0,
            cron_paused: false,
            lost_data: lost_data::LostData::default(),
            lineage: replication::lineage::Lineage::default(),
            shutdown: shutdown::Shutdown::default(),
            snapshots: snapshots::Snapshots::new(now),
            loading: loading::Loading::default(),
            timeout_changed: false,
            memory: MemoryTracker::default(),
            evictor: evict::Evictor::default(),
            expiry: Expiry::default(),
            defrag: Defragmenter::default(),
            replica_ttl_keys: replica_ttl_keys::ReplicaTtlKeys::default(),
        };
        plane.effects.wanted_events = plane.settings.notifications.classes();
        plane.timing.reconfigure(&plane.config, &plane.settings);
        plane.clients.reconfigure(&plane.config, &plane.settings);
        plane.scripts.reconfigure(&plane.config);
        plane.outbox.redaction = Redaction::of(&plane.config);
        plane.slot_migrations.reconfigure(&plane.config, false);
        plane.defrag.reconfigure(&plane.config, now.instant);
        plane.slot_stats.set_enabled(plane.settings.slot_stats);
        sentinel::standalone::warn_about_writable_replica(&plane.settings, &mut plane.outbox);
        let in_cluster = plane.settings.cluster_enabled;
        if from_disk {
            plane.loading.begin_start(in_cluster);
        }
        // In a cluster, the control plane assigns the primary.
        if !in_cluster && let Some((host, port)) = plane.config.replicaof() {
            plane.follow(&host, port);
        }
        plane
    }

    /// Creates the configured ACL users. Call this before accepting clients.
    ///
    /// `file` is the result of reading the file at [`Self::acl_path`].
    ///
    /// # Errors
    /// Returns the message to log before exiting if the users cannot be loaded.
    pub fn load_acl_users(&mut self, file: Option<Result<Vec<u8>, String>>) -> Result<(), String> {
        let lines = &self.config.directives().users;
        let path = self.acl_path();
        self.access.start(lines, path, file, &mut self.outbox)
    }

    /// Returns the path of the ACL file, if one is configured.
    #[must_use]
    pub fn acl_path(&self) -> Option<String> {
        self.access.file_path(&self.config)
    }

    /// Seeds `ACL GENPASS`. `secret` must come from the operating system's random number generator.
    pub fn set_secret(&mut self, secret: [u8; 32]) {
        self.access.set_secret(secret);
    }

    /// Registers a new client connection.
    ///
    /// # Errors
    /// Returns [`Rejected`] if `maxclients` is reached or protected mode forbids the peer.
    pub fn connect(&mut self, now: Now, peer: PeerInfo) -> Result<ClientId, Rejected> {
        let users = self.access.users();
        let (user, has_password) = (Arc::clone(users.default_user()), users.must_authenticate());
        let mut flags = Flags::empty();
        flags.set(Flags::STANDALONE, self.settings.has_sentinel_port);
        self.admit(now, peer, &user, has_password, flags)
    }

    /// Applies `tls-auth-clients-user` to a client from [`Self::connect`], before its first input.
    /// `names` are the values of that field in the client's verified certificate.
    pub fn authenticate_certificate(&mut self, client: ClientId, names: &[Vec<u8>]) {
        let (clients, outbox) = (&mut self.clients, &mut self.outbox);
        self.access
            .authenticate_certificate(clients, client, names, outbox);
    }

    /// Creates a session with `flags`, unless `maxclients` or protected mode forbids it.
    fn admit(
        &mut self,
        now: Now,
        peer: PeerInfo,
        user: &Arc<User>,
        has_password: bool,
        flags: Flags,
    ) -> Result<ClientId, Rejected> {
        self.outbox.now = now;
        let admitted = if self.clients.len() >= self.settings.clients_max {
            Err(Rejected::because("ERR max number of clients reached"))
        } else {
            check_protected_mode(&self.settings, has_password, &peer)
        };
        if let Err(rejected) = admitted {
            self.stats.connections_rejected += 1;
            return Err(rejected);
        }
        self.stats.connections_received += 1;
        let client = self.clients.connect(peer, user, now);
        self.clients.set_flag(client, flags, true);
        Ok(client)
    }

    /// Registers an internal client that collects metrics on behalf of `peer`. The client has all
    /// permissions. It is exempt from `maxclients`, so that a full server can still be monitored.
    ///
    /// The client's monitoring queries ignore `rename-command`, pauses and running scripts. They
    /// are not counted as commands or errors. These queries are `PING`, `INFO`, `CLUSTER INFO`,
    /// `CONFIG GET`, and reads of the slow log and latency data.
    ///
    /// # Errors
    /// Returns [`Rejected`] if protected mode forbids the peer.
    pub fn connect_internal(&mut self, now: Now, peer: PeerInfo) -> Result<ClientId, Rejected> {
        self.outbox.now = now;
        let has_password = self.access.users().must_authenticate();
        check_protected_mode(&self.settings, has_password, &peer)?;
        let user = Arc::new(User::default_user(Policy::default()));
        let client = self.clients.connect(peer, &user, now);
        if let Some(session) = self.clients.get_mut(client) {
            session.flags.insert(Flags::INTERNAL);
        }
        Ok(client)
    }

    /// Executes the complete requests in a client's input. [`Self::output`] returns the replies.
    pub fn handle_input(&mut self, now: Now, client: ClientId, bytes: &[u8]) {
        self.run_timed_call(now, |plane| plane.process_input(client, bytes));
    }

    /// Like [`Self::handle_input`] for each of `inputs` in order, but faster, because the keys of
    /// all commands are prefetched together.
    pub fn handle_inputs(&mut self, now: Now, buffer: &[u8], inputs: &[ClientInput]) {
        self.run_timed_call(now, |plane| plane.process_inputs(buffer, inputs));
    }

    fn process_inputs(&mut self, buffer: &[u8], inputs: &[ClientInput]) {
        for inputs in inputs.chunks(RequestBatch::CAPACITY) {
            if !self.prepared.are_prefetched() {
                let (clients, names) = (&self.clients, &self.names);
                self.batch
                    .prefetch(&self.parser, buffer, inputs, clients, names, &self.keyspace);
            }
            for input in inputs {
                let bytes = buffer.get(input.range.clone()).unwrap_or_default();
                self.process_input(input.client, bytes);
            }
        }
    }

    /// Returns `true` if an I/O thread may execute commands itself now, by calling
    /// [`Self::handle_inputs_inline`].
    #[must_use]
    pub fn can_execute_inline(&self) -> bool {
        self.pending_work() < PendingWork::Propagate
            && !self.slow_path.intersects(SlowPath::READS)
            && !self.aof.holds_output()
            && self.sync.is_none()
    }

    /// Executes client input directly on an I/O thread, which is faster than waking the data
    /// thread.
    ///
    /// Only keyspace commands that need no special checks run here. Execution stops at the first
    /// command of any other kind. That command and all later input, from any client, are left to
    /// the data thread.
    ///
    /// Afterward, the caller may send the replies if [`Self::may_reply_inline`] returns `true`. If
    /// not, the caller must call [`Self::announce_output`].
    ///
    /// Returns `true` if the data thread must call [`Self::catch_up`] and then drain the `poll_*`
    /// methods.
    pub fn handle_inputs_inline(
        &mut self,
        now: Now,
        buffer: &[u8],
        inputs: &[ClientInput],
    ) -> bool {
        let dirty = self.dirty;
        // Do not use `run_call` here. It would perform deferred work, which only the data thread
        // may do.
        self.outbox.now = now;
        self.update_slow_path();
        self.timing.begin_iteration(self.stats.commands);
        self.inline = Inline::Running;
        self.process_inputs(buffer, inputs);
        self.inline = Inline::Off;
        self.reconcile_clients();
        self.timing.end_iteration(now.instant, self.stats.commands);
        self.deferred = self.pending_work();
        // Commands on keys can advance a timer, such as that of eviction, only by changing data.
        let is_earlier = |next| self.polled_timeout.get().is_none_or(|polled| next < polled);
        self.needs_catch_up()
            || self.outbox.has_queued()
            || self.dirty != dirty && self.next_timer().is_some_and(is_earlier)
    }

    /// Returns `true` if an I/O thread may send replies to clients now.
    ///
    /// Returns `false` while a write command has yet to reach the AOF or a replica's socket. Any
    /// reply sent in that time could acknowledge or reveal the write too early.
    #[must_use]
    pub fn may_reply_inline(&self) -> bool {
        self.deferred < PendingWork::Propagate && self.primary.writable().next().is_none()
    }

    /// Returns `true` if an I/O thread has left work for the data thread. The data thread must then
    /// call [`Self::catch_up`] and drain the `poll_*` methods before it takes any client's output.
    #[must_use]
    pub fn needs_catch_up(&self) -> bool {
        self.deferred != PendingWork::None
    }

    /// Returns `true` if `client` is a replica, whose output is the replication stream.
    #[must_use]
    pub fn is_replica_client(&self, client: ClientId) -> bool {
        self.clients.flags_of(client).contains(Flags::REPLICA)
    }

    /// Hands the sending of a client's replies over to the data thread, by queuing a
    /// [`DataEvent::Output`]. An I/O thread calls this when it may not send the replies itself.
    /// Returns `false` if the client has no output.
    pub fn announce_output(&mut self, client: ClientId) -> bool {
        let is_left = !self.output(client).is_empty();
        if is_left {
            self.clients.announce(client, &mut self.outbox);
            self.reconcile_clients();
        }
        is_left
    }

    /// Performs the work that an I/O thread deferred in [`Self::handle_inputs_inline`], such as
    /// running the remaining commands and writing the AOF.
    ///
    /// If the data thread handles another input first, that call performs the deferred work.
    pub fn catch_up(&mut self, now: Now) {
        self.deferred = PendingWork::None;
        self.run_timed_call(now, |_| {});
    }

    /// Returns the number of bytes missing from the argument that a client is sending, according to
    /// its length prefix. No command of the client runs until they arrive.
    #[must_use]
    pub fn missing_input_len(&self, client: ClientId) -> usize {
        let session = self.clients.get(client);
        let pending = session.and_then(|session| session.pending.as_deref());
        pending.map_or(0, clients::pending::Pending::missing)
    }

    /// Returns the next bytes to write to a client. More may follow, so call this again after
    /// [`Self::output_written`].
    pub fn output(&self, client: ClientId) -> &[u8] {
        // For a replica, pending replies come first. The replication stream follows, and is read
        // directly from the replication backlog.
        let output = self.clients.output(client);
        output.unwrap_or_else(|| self.primary.output(key_of(client)))
    }

    /// Returns the pieces of a client's output that follow [`Self::output`], for a vectored write.
    /// Their bytes may be included in the count for [`Self::output_written`].
    #[inline]
    pub fn later_output(&self, client: ClientId) -> impl Iterator<Item = &[u8]> {
        self.clients.later_output(client).into_iter().flatten()
    }

    /// Removes and returns up to `max` bytes of a client's output, for a driver that writes on
    /// another thread. Combines [`Self::output`] and [`Self::output_written`]. Pub/Sub messages and
    /// large replies are not copied.
    pub fn take_output(&mut self, client: ClientId, max: usize) -> Option<Bytes> {
        let len = self.output(client).len().min(max);
        if len == 0 {
            return None;
        }
        let bytes = match self.clients.share_output(client) {
            Some(shared) => shared.slice(..len),
            None => Bytes::copy_from_slice(self.output(client).get(..len)?),
        };
        self.output_written(client, len);
        Some(bytes)
    }

    /// Reports that the driver is buffering `len` bytes from [`Self::take_output`] because the
    /// client is not reading. These bytes count toward the client's output limits.
    pub fn report_buffered_output(&mut self, now: Now, client: ClientId, len: usize) {
        self.run_call(now, |plane| {
            plane
                .clients
                .report_buffered_output(client, len, &mut plane.outbox)
        });
    }

    /// Returns whether the driver must discard the client's unsent output after
    /// [`DataEvent::Close`], instead of waiting for the client to read it.
    #[must_use]
    pub fn should_discard_output(&self, client: ClientId) -> bool {
        self.clients
            .flags_of(client)
            .contains(Flags::DISCARD_OUTPUT)
    }

    /// Reports that the first `n` bytes of [`Self::output`] were written.
    pub fn output_written(&mut self, client: ClientId, n: usize) {
        let now = self.outbox.now;
        match self.clients.output_written(client, n, now.instant) {
            None => return,
            Some(Written::Replies) => self.stats.net_output += n as u64,
            Some(Written::Stream) => {
                self.stats.repl_output += n as u64;
                self.primary.output_written(now, key_of(client), n);
                self.timeout_changed |=
                    self.primary.snapshot_running() || self.pause.for_replicas();
            }
        }
        self.stats.writes += 1;
        self.reconcile_clients();
    }

    /// Reports that a client connection has closed for any reason, including [`DataEvent::Close`].
    pub fn handle_closed(&mut self, now: Now, client: ClientId) {
        self.run_call(now, |plane| plane.submit(Input::Closed(client)));
    }

    fn remove_client(&mut self, client: ClientId) {
        let Some(session) = self.clients.disconnect(client) else {
            return;
        };
        self.tracking.schedule_cleanup(client);
        if let Some(lease) = &mut self.import_lease {
            lease.handle_closed(client, self.outbox.now.instant);
        }
        if self.large_payloads.forget(Some(client), &mut self.keyspace) {
            self.pause.release(&mut self.clients, &self.outbox);
        }
        if session.is_replica() {
            self.primary.detach(self.outbox.now, key_of(client));
            let text = format!(
                "Connection with replica client id #{} lost.",
                session.number
            );
            self.outbox.log(LogLevel::Notice, text);
            StatusReporter::of(self).report();
        }
    }

    /// Handles an event on the link to the primary.
    pub fn handle_primary_link(&mut self, now: Now, input: PrimaryLinkInput<'_>) {
        self.run_timed_call(now, |plane| {
            // Copy the bytes only if they have to wait.
            if plane.gate.is_closed() {
                let (generation, event) = (plane.outbox.primary_link_generation(), input.into());
                plane.submit(Input::PrimaryLink { generation, event });
            } else {
                plane.apply_link_input(input);
            }
        });
    }

    /// Handles an event on a connection requested by [`DataEvent::LinkConnect`].
    pub fn handle_link(&mut self, now: Now, link: DataLinkId, input: LinkInput<'_>) {
        self.run_call(now, |plane| {
            if !plane.slot_migrations.handle_link(now, link, input) {
                plane.migrations.handle_link(link, input, &mut plane.outbox);
                plane.advance_migrations();
            }
        });
    }

    /// Handles a message from the control plane.
    pub fn handle_control(&mut self, now: Now, message: ToData) {
        self.run_call(now, |plane| plane.submit(Input::Control(message)));
    }

    /// Returns the next message for the control plane.
    #[must_use]
    pub fn poll_to_control(&mut self) -> Option<ToControl> {
        self.outbox.poll_to_control()
    }

    /// Runs the timers that are due. Early or repeated calls have no effect.
    pub fn handle_timeout(&mut self, now: Now) {
        self.run_timed_call(now, |plane| plane.fire_timers());
    }

    /// Returns the time at which to call [`Self::handle_timeout`] next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.polled_timeout.set(self.next_timer());
        self.polled_timeout.get()
    }

    /// Returns whether the driver must call [`Self::poll_timeout`] again, and clears that flag.
    /// Writing output to a replica sets the flag, because it can make the next timeout earlier.
    pub const fn take_timeout_changed(&mut self) -> bool {
        core::mem::replace(&mut self.timeout_changed, false)
    }

    /// Returns the next event for the driver.
    #[must_use]
    pub fn poll_event(&mut self) -> Option<DataEvent> {
        debug_assert!(
            !self.clients.has_changes(),
            "a call returned without running `reconcile_clients`"
        );
        let event = self.outbox.poll_event()?;
        if let DataEvent::Output(client) = &event
            && let Some(session) = self.clients.get_mut(*client)
        {
            session.flags.remove(Flags::ANNOUNCED);
        }
        Some(event)
    }

    /// Sets the clock that times commands. Without one, all durations are zero.
    pub fn set_stopwatch(&mut self, stopwatch: Stopwatch) {
        self.timing.set_stopwatch(stopwatch);
    }

    /// Adds `time` to the time for which the driver has held the data plane's lock, which `INFO`
    /// reports as `lock_held_usec`.
    #[inline]
    pub fn record_lock_time(&mut self, time: Duration) {
        self.stats.lock_held = self.stats.lock_held.saturating_add(time);
    }

    /// Sets the process information that `INFO` reports.
    pub fn set_process_info(&mut self, info: ProcessInfo) {
        self.aof.set_pid(info.pid);
        self.process = info;
    }

    /// Sets the commit that `INFO` reports as `redis_git_sha1` and `redis_git_dirty`.
    pub const fn set_commit(&mut self, commit: Commit) {
        self.commit = commit;
    }

    /// Sets the certificates that `INFO tls` reports. `ca` is the CA certificate that expires
    /// first.
    pub fn set_certificates(
        &mut self,
        server: Option<CertificateInfo>,
        client: Option<CertificateInfo>,
        ca: Option<CertificateInfo>,
    ) {
        self.certificates = [server, client, ca];
    }

    /// Sets the thread count that `INFO` reports for `io-threads`.
    pub const fn set_io_threads(&mut self, count: usize) {
        self.io_threads = count;
    }

    /// Starts a shutdown on a signal. Acts like `SHUTDOWN` without a client to reply to. The
    /// shutdown is deferred while `DEBUG PAUSE-CRON` is on.
    pub fn request_shutdown(&mut self, now: Now, request: ShutdownRequest) {
        self.request_shutdown_with(now, request.into());
    }

    /// Starts a shutdown on a signal, with the behavior of `SHUTDOWN SAFE`. A cluster primary that
    /// owns slots exits only if `request.force` is set, or if `request.failover` is set and a
    /// replica catches up. Otherwise the same as [`Self::request_shutdown`].
    pub fn request_safe_shutdown(&mut self, now: Now, request: ShutdownRequest) {
        let safe = true;
        self.request_shutdown_with(now, shutdown::ShutdownOptions { request, safe });
    }

    fn request_shutdown_with(&mut self, now: Now, options: shutdown::ShutdownOptions) {
        self.run_call(now, |plane| {
            if plane.cron_paused {
                plane.shutdown.want(options);
            } else {
                plane.begin_shutdown(options);
            }
        });
    }

    /// Returns whether a shutdown has been requested and not aborted.
    #[must_use]
    pub const fn is_shutting_down(&self) -> bool {
        self.shutdown.is_wanted()
    }

    /// Returns the path of a partial snapshot, which a driver should remove on an immediate exit.
    #[must_use]
    pub fn unfinished_snapshot(&self) -> Option<&str> {
        self.snapshots.unfinished_file()
    }

    /// Returns the current configuration.
    #[must_use]
    pub const fn config(&self) -> &Config {
        &self.config
    }

    /// Returns the dataset.
    #[must_use]
    pub const fn keyspace(&self) -> &Keyspace {
        &self.keyspace
    }

    /// Returns whether any client other than a replica has unsent output.
    #[must_use]
    pub fn has_output(&self) -> bool {
        let mut clients = self.clients.iter();
        clients.any(|session| !session.is_replica() && session.unsent() > 0)
    }

    /// Returns the number of connected clients.
    #[must_use]
    pub const fn clients(&self) -> usize {
        self.clients.len()
    }
}

/// Rejects clients from other machines while protected mode is on and no password is required.
fn check_protected_mode(
    settings: &Settings,
    has_password: bool,
    peer: &PeerInfo,
) -> Result<(), Rejected> {
    if settings.protected_mode && !has_password && !peer.is_local() {
        return Err(Rejected::because(PROTECTED_MODE));
    }
    Ok(())
}
