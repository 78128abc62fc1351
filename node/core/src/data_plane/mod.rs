//! The data plane: clients, commands, the keyspace and replication as one state machine.
//!
//! Each call with an input records the time, does a bounded amount of work, and then resumes
//! unblocked clients and propagates new writes (`workflows/pending_work.rs`). A blocked client's
//! input stays unparsed, so its replies keep their order.
//!
//! The *data thread* is the thread that normally calls the data plane. In *inline execution*, an
//! I/O thread runs simple commands itself instead of waking the data thread.
//!
//! # Layers
//!
//! The private modules form a stack, in which each imports only those below it. The test
//! `layers.rs` enforces the order in this drawing.
//!
//! ```text
//! api           the public methods of DataPlane
//! context       borrows the contexts from DataPlane
//! commands      the dispatch table, and the handlers of commands that do not operate on keys
//! workflows     reacts to control messages, timers, the disk and links: role changes, startup
//! execution     runs the commands of clients, transactions, scripts, the primary and the AOF
//! services      propagation, expiry, eviction, snapshots, full resyncs; never runs a command
//! ------------- above: functions of the whole DataPlane; below: components -------------
//! sentinel      the state of the Sentinel interface
//! relay         the links over which the clients of proxy-port reach the primary
//! resharding    key migration (MIGRATE), atomic slot migration, CLUSTER SETSLOT
//! replication   the stream, both ends of a link, synchronous replication
//! persistence   the AOF, snapshots, loading, shutdown
//! gate          the inputs that wait for a long script, a transaction or a reload
//! dataset       expiry, eviction, defragmentation, memory accounting, function libraries
//! stats         counters, latency, the slow log, hot keys
//! clients       sessions, the reply barrier, ACL, Pub/Sub, tracking, blocking, transactions
//! base          requests, replies, options, and the outbox with all output queues
//! ```
//!
//! A *component* is a type that owns its state, and borrows the other components that it needs,
//! singly or as a *context* (`context.rs`). The components of a module are grouped in one field of
//! [`DataPlane`], which the modules below the line cannot name. A component that needs work from a
//! higher layer returns a value, or queues a request in the outbox (`base/followup.rs`).

mod api;
mod base;
mod clients;
mod commands;
mod context;
mod dataset;
mod execution;
mod gate;
mod persistence;
mod relay;
mod replication;
mod resharding;
mod sentinel;
mod services;
mod stats;
mod workflows;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_config::Config;
use shoal_keyspace::{Extensions, Keyspace};
use shoal_replication::Primary;
use shoal_slots::{Now, ReplId};

use crate::messages::ToControl;
use base::{Consumer, Env, Outbox, SlowPath, settings};
use clients::Clients;
use clients::acl::Access;
use clients::pause::Pause;
use clients::registry::Registry;
use dataset::Dataset;
use execution::Executor;
use gate::Gate;
use persistence::Persistence;
use persistence::aof::AofContext;
use relay::Relays;
use replication::Replication;
use resharding::Resharding;
use sentinel::Sentinel;
use stats::Telemetry;
use workflows::{Schedule, configure_components, follow, load_settings};

#[doc(hidden)]
#[expect(deprecated, reason = "kept for compatibility")]
pub use crate::compat::{MemoryFacts, ProcessFacts, ShellOption};
pub use base::{
    AllocatorAnswer, AllocatorRequest, CertificateInfo, ClientId, ClientInput, Concern, DataEvent,
    DataEventHandler, DriverOption, LogLevel, MemoryGauge, MemoryStats, NotApplied, PeerInfo,
    PrimaryLinkInput, ProcessInfo, Rejected, ShutdownRequest,
};

pub use execution::PreparedInputs;
pub use relay::ProxyPortStats;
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
///   [`connect_with_reserve`](Self::connect_with_reserve),
///   [`connect_sentinel`](Self::connect_sentinel),
///   [`connect_proxy_port`](Self::connect_proxy_port),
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
///   [`set_memory_gauge`](Self::set_memory_gauge),
///   [`set_container_memory`](Self::set_container_memory),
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
    env: Env,
    outbox: Outbox,
    /// The node-wide conditions, such as a pause or loading, that currently make commands need the
    /// full checks.
    slow_path: SlowPath,
    keyspace: Keyspace,
    clients: Clients,
    pause: Pause,
    registry: Registry,
    telemetry: Telemetry,
    dataset: Dataset,
    gate: Gate,
    persistence: Persistence,
    replication: Replication,
    resharding: Resharding,
    relays: Relays,
    /// Present only if `sentinel-port` is set.
    sentinel: Option<Box<Sentinel>>,
    executor: Executor,
    schedule: Schedule,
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
        Self::with_extensions(config, Extensions::default(), seed, now)
    }

    /// Like [`Self::new`], with further commands and value types.
    #[must_use]
    pub fn with_extensions(config: Config, extensions: Extensions, seed: u64, now: Now) -> Self {
        Self::make(config, extensions, seed, now, false)
    }

    /// Creates a node that loads its dataset from disk. The node accepts input while loading.
    #[must_use]
    pub fn from_disk(config: Config, seed: u64, now: Now) -> Self {
        Self::from_disk_with_extensions(config, Extensions::default(), seed, now)
    }

    /// Like [`Self::from_disk`], with further commands and value types.
    #[must_use]
    pub fn from_disk_with_extensions(
        config: Config,
        extensions: Extensions,
        seed: u64,
        now: Now,
    ) -> Self {
        let mut plane = Self::make(config, extensions, seed, now, true);
        if plane.env.settings.cluster_enabled {
            // What to load depends on whether this node is a primary or a replica, so wait until
            // the control plane has reported the role.
            plane.outbox.send_to_control(ToControl::Starting);
        } else {
            plane.persistence.aof.find(&mut plane.outbox);
        }
        plane
    }

    fn make(config: Config, extensions: Extensions, seed: u64, now: Now, from_disk: bool) -> Self {
        let mut rng = Pcg64Mcg::seed_from_u64(seed);
        let primary = Primary::new(settings::primary_config(&config), rng.next_u64());
        let run_id = ReplId::random(&mut rng);
        let mut plane = Self {
            outbox: Outbox::new(now),
            slow_path: SlowPath::default(),
            keyspace: Keyspace::new(
                settings::keyspace_config(&config, &extensions),
                rng.next_u64(),
            ),
            clients: Clients::default(),
            pause: Pause::default(),
            registry: Registry::new(Access::new(&config, extensions.catalog(), seed)),
            telemetry: Telemetry::new(&config, now.instant),
            dataset: Dataset::new(),
            gate: Gate::default(),
            persistence: Persistence::new(&config, now),
            replication: Replication::new(primary),
            resharding: Resharding::default(),
            relays: Relays::default(),
            sentinel: Sentinel::new(&config, &commands::sentinel::table::EXTRA_NAMES, seed),
            executor: Executor::new(commands::DISPATCH),
            schedule: Schedule::new(now.instant),
            env: Env::new(config, extensions, run_id, rng, now),
        };
        load_settings(&mut plane);
        configure_components(&mut plane);
        services::update_import_mode(&mut plane);
        workflows::one_server::update_scope(&mut plane);
        services::budget::warn_about_limits(&mut plane);
        sentinel::standalone::warn_about_writable_replica(&plane.env.settings, &mut plane.outbox);
        let in_cluster = plane.env.settings.cluster_enabled;
        if from_disk {
            plane.persistence.loading.begin_start(in_cluster);
        }
        // In a cluster, the control plane assigns the primary.
        if !in_cluster && let Some((host, port)) = plane.env.config.replicaof() {
            follow(&mut plane, &host, port);
        }
        plane
    }

    /// Returns whether this node is a replica.
    const fn is_replica(&self) -> bool {
        self.replication.upstream.is_some()
    }

    /// Returns whether a dataset is being loaded. Most commands get a `-LOADING` error meanwhile.
    fn is_loading(&self) -> bool {
        self.persistence.is_loading_files() || self.replication.serves_old_data() == Some(false)
    }

    /// Returns whether a full resync is being loaded while the old dataset is still served.
    fn is_async_loading(&self) -> bool {
        self.replication.serves_old_data() == Some(true)
    }

    fn aof_context(&self) -> AofContext {
        let memory_max = self.dataset.budget.pool.limit(Consumer::Aof);
        let is_leading = (self.replication.sync.as_ref()).is_some_and(|sync| sync.is_leading());
        let snapshots = &self.persistence.snapshots;
        AofContext::new(snapshots, self.is_replica(), is_leading, memory_max)
    }
}
