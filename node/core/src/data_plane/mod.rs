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

mod api;
mod base;
mod clients;
mod commands;
mod dataset;
mod execution;
mod gate;
mod persistence;
mod replication;
mod sentinel;
mod services;
mod stats;
mod workflows;

use core::cell::Cell;
use std::sync::Arc;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_config::{Commit, Config};
use shoal_keyspace::command::CommandSpec;
use shoal_keyspace::{Effects, Keyspace};
use shoal_replication::Primary;
use shoal_resp::{Limits, RequestParser};
use shoal_slots::{ClusterView, Instant, NodeId, Now, ReplId, ViewNode};

use crate::messages::ToControl;
use base::{Names, Outbox, Redaction, Settings, SlowPath, settings};
use clients::pause::Pause;
use clients::{Clients, acl, blocking, monitor, pubsub, tracking, transactions};
use commands::config::PendingChanges;
use dataset::defrag::Defragmenter;
use dataset::expire::Expiry;
use dataset::memory::MemoryTracker;
use dataset::{evict, import_lease, large_payloads, replica_ttl_keys};
use execution::prefetch::Batch;
use execution::prepared::PreparedRequests;
use execution::{Inline, scripts};
use gate::Gate;
use persistence::{aof, loading, lost_data, shutdown, snapshots};
use replication::primary_link::PrimaryLink;
use replication::{handover, migration, slot_changes, stream};
use stats::hot_keys::HotKeyOptions;
use stats::{Stats, hot_keys, slot_stats, timing};
use workflows::pending_work::PendingWork;
use workflows::role::follow;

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
    pending_options: PendingChanges,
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
            pending_options: PendingChanges::new(),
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
            follow(&mut plane, &host, port);
        }
        plane
    }

    /// Returns whether this node is a replica.
    const fn is_replica(&self) -> bool {
        self.upstream.is_some()
    }

    /// Returns whether this node is a primary that neither starts, nor waits for a promotion or a
    /// successor.
    fn is_serving_primary(&self) -> bool {
        !self.is_replica()
            && !self.loading.is_starting()
            && !self.lost_data.is_lost()
            && self.sync.as_ref().is_none_or(|it| it.node.set().is_some())
    }

    /// Returns whether a dataset is being loaded. Most commands get a `-LOADING` error meanwhile.
    fn is_loading(&self) -> bool {
        self.loading.is_loading() || self.aof.is_loading() || self.serves_old_data() == Some(false)
    }

    /// Returns whether a full resync is being loaded while the old dataset is still served.
    fn is_async_loading(&self) -> bool {
        self.serves_old_data() == Some(true)
    }

    fn serves_old_data(&self) -> Option<bool> {
        self.upstream.as_ref()?.incoming.as_ref()?.serves_old_data()
    }

    /// Returns whether this replica is receiving or loading the snapshot of a full resync.
    fn is_resyncing(&self) -> bool {
        self.upstream
            .as_ref()
            .is_some_and(|it| it.incoming.is_some())
    }
}
