//! Cached values of the options that the data plane reads frequently.
//!
//! Reading an option from `shoal-config` costs a match or an allocation, so the options that
//! commands or cron ticks use are copied here at startup and after `CONFIG SET`.

use core::time::Duration;

use shoal_acl::{NodeClaim, NodeLogin};
use shoal_config::{Allowed, AppendFsync, Config, options};
use shoal_keyspace::{EvictionPolicy, Extensions, KeyspaceConfig, Options};
use shoal_rdb::{Crc64, Family, VersionCheck};
use shoal_replication::{Credentials, LagLimit, PrimaryConfig, ReplicaConfig};
use shoal_resp::Limits;

use super::Notifications;

/// A copy of the options that commands and cron ticks use.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) cluster_enabled: bool,
    /// Whether `sentinel-port` is set, which makes the data port behave like a standalone server's.
    pub(crate) has_sentinel_port: bool,
    /// Whether one command may use keys of several slots (`cluster-allow-cross-slot-keys`).
    pub(crate) cross_slot_keys: bool,
    /// `cluster-slot-stats-enabled`. Always `false` outside cluster mode.
    pub(crate) slot_stats: bool,
    pub(crate) databases: usize,
    pub(crate) cron_period: Duration,
    pub(crate) timeout: Option<Duration>,
    pub(crate) clients_max: usize,
    pub(crate) protected_mode: bool,
    pub(crate) limits: Limits,
    /// `client-query-buffer-limit`: the maximum unparsed input per client, in bytes.
    pub(crate) query_buffer_max: usize,
    pub(crate) replica_read_only: bool,
    pub(crate) replica_serve_stale_data: bool,
    pub(crate) min_replicas: usize,
    pub(crate) min_replicas_lag: Duration,
    pub(crate) on_error: OnError,
    pub(crate) debug_command: Allowed,
    /// Whether `encoding-version` is `9.0`.
    pub(crate) imitates_valkey: bool,
    /// Whether the node is in import mode, for any of the reasons in `update_import_mode`.
    pub(crate) import_mode: bool,
    pub(crate) standby: bool,
    pub(crate) expire_effort: u32,
    /// The `maxmemory` limit in bytes, or zero for no limit.
    pub(crate) maxmemory: u64,
    /// Whether `appendfsync` is `always`.
    pub(crate) syncs_always: bool,
    pub(crate) eviction_tenacity: u32,
    /// How long a script may run before other clients receive `BUSY`. Zero means no limit.
    pub(crate) busy_reply_threshold: Duration,
    /// `tracking-table-max-keys`, or zero for no limit.
    pub(crate) tracking_keys_max: usize,
    pub(crate) replica_ignore_maxmemory: bool,
    pub(crate) lazy_eviction: bool,
    pub(crate) notifications: Notifications,
    pub(crate) saving: PersistenceSettings,
    /// The percentiles that `INFO latencystats` reports (`latency-tracking-info-percentiles`).
    pub(crate) percentiles: Vec<f64>,
    /// How long a primary that restarted without its data waits for a replica to take over
    /// (`cluster-lost-data-patience`). Zero disables the wait.
    pub(crate) lost_data_timeout: Duration,
    /// The time limit of one attempt at a failover (`cluster-manual-failover-timeout`).
    pub(crate) manual_failover_timeout: Duration,
}

impl Settings {
    /// Returns whether a replica may change its own data, because it is writable or evicts keys.
    pub(crate) const fn replica_changes_data(&self) -> bool {
        !self.replica_read_only || (self.maxmemory > 0 && !self.replica_ignore_maxmemory)
    }

    /// Returns whether `min-replicas-to-write` applies. A zero count or maximum lag disables it.
    pub(crate) const fn wants_replicas(&self) -> bool {
        self.min_replicas > 0 && !self.min_replicas_lag.is_zero()
    }

    /// Overrides the options that let a replica's data differ from its primary's. Any replica may
    /// become a member of a sync set.
    pub(crate) fn keep_replicas_exact(&mut self) {
        self.replica_read_only = true;
        self.replica_ignore_maxmemory = true;
        if self.on_error == OnError::Ignore {
            self.on_error = OnError::Resync;
        }
    }

    /// Returns whether cluster mode is on and there is more than one database.
    pub(crate) const fn has_cluster_databases(&self) -> bool {
        self.cluster_enabled && self.databases > 1
    }

    pub(crate) fn of(config: &Config) -> Self {
        let cluster_enabled = config.cluster_enabled();
        let has_sentinel_port = config.sentinel_port() != 0;
        let mut limits = Limits::default();
        limits.bulk_len_max = config.proto_max_bulk_len();
        // Disable the parser's own size limit, because it also counts arguments that are already
        // parsed. `client-query-buffer-limit` must apply only to unparsed input. Parsed arguments
        // count toward the client's memory usage instead.
        limits.query_buffer_max = usize::MAX;
        Self {
            cluster_enabled,
            has_sentinel_port,
            query_buffer_max: size(config.client_query_buffer_limit()),
            cross_slot_keys: has_sentinel_port
                || config.read(options::CLUSTER_ALLOW_CROSS_SLOT_KEYS),
            slot_stats: config.cluster_enabled()
                && config.read(options::CLUSTER_SLOT_STATS_ENABLED),
            databases: (config.databases() as usize).min(usize::from(u16::MAX)),
            cron_period: Duration::from_micros(1_000_000 / u64::from(config.hz().clamp(1, 500))),
            timeout: config.timeout(),
            clients_max: config.maxclients() as usize,
            protected_mode: config.read(options::PROTECTED_MODE),
            limits,
            replica_read_only: config.replica_read_only(),
            replica_serve_stale_data: config.replica_serve_stale_data(),
            min_replicas: config.min_replicas_to_write() as usize,
            min_replicas_lag: config.min_replicas_max_lag(),
            on_error: OnError::of(config),
            debug_command: config.enable_debug_command(),
            imitates_valkey: config.read(options::ENCODING_VERSION) == "9.0",
            import_mode: config.read(options::IMPORT_MODE),
            standby: config.read(options::STANDBY),
            expire_effort: config.active_expire_effort(),
            tracking_keys_max: config.read(options::TRACKING_TABLE_MAX_KEYS),
            maxmemory: config.maxmemory(),
            syncs_always: config.append_only().fsync == AppendFsync::Always,
            busy_reply_threshold: config.read(options::BUSY_REPLY_THRESHOLD),
            eviction_tenacity: config.read(options::MAXMEMORY_EVICTION_TENACITY),
            replica_ignore_maxmemory: config.read(options::REPLICA_IGNORE_MAXMEMORY),
            lazy_eviction: config.read(options::LAZYFREE_LAZY_EVICTION),
            notifications: Notifications::of(config),
            saving: PersistenceSettings::of(config),
            percentiles: config.percentiles(),
            lost_data_timeout: config.cluster_lost_data_patience(),
            manual_failover_timeout: config.cluster_manual_failover_timeout(),
        }
    }
}

/// The persistence options.
#[derive(Clone, Debug)]
pub(crate) struct PersistenceSettings {
    /// The `save` points, as pairs of seconds and changes.
    pub(crate) points: Vec<(u64, u64)>,
    pub(crate) stop_writes_on_error: bool,
    pub(crate) compress: bool,
    pub(crate) checksum: bool,
    pub(crate) incremental_fsync: bool,
    /// Whether an AOF rewrite syncs its file as it is written (`aof-rewrite-incremental-fsync`).
    pub(crate) aof_incremental_fsync: bool,
    pub(crate) delete_sync_files: bool,
    /// An artificial delay per saved key, for tests (`rdb-key-save-delay`).
    pub(crate) key_delay: i64,
    /// The number of bytes to load from a file before serving clients again.
    pub(crate) load_interval_bytes: u64,
    /// An artificial delay per loaded key, for tests (`key-load-delay`).
    pub(crate) load_delay: i64,
    pub(crate) shutdown_timeout: Duration,
}

impl PersistenceSettings {
    fn of(config: &Config) -> Self {
        Self {
            points: config.save_points(),
            stop_writes_on_error: config.read(options::STOP_WRITES_ON_BGSAVE_ERROR),
            compress: config.read(options::RDBCOMPRESSION),
            checksum: config.read(options::RDBCHECKSUM),
            incremental_fsync: config.read(options::RDB_SAVE_INCREMENTAL_FSYNC),
            aof_incremental_fsync: config.read(options::AOF_REWRITE_INCREMENTAL_FSYNC),
            delete_sync_files: config.read(options::RDB_DEL_SYNC_FILES),
            key_delay: config.read(options::RDB_KEY_SAVE_DELAY),
            load_interval_bytes: config.read(options::LOADING_PROCESS_EVENTS_INTERVAL_BYTES),
            load_delay: config.read(options::KEY_LOAD_DELAY),
            shutdown_timeout: config.read(options::SHUTDOWN_TIMEOUT),
        }
    }
}

pub(crate) fn keyspace_config(config: &Config, extensions: &Extensions) -> KeyspaceConfig {
    let databases = u16::try_from(config.databases()).unwrap_or(u16::MAX);
    let mut settings = KeyspaceConfig::standalone(databases).with_extensions(extensions.clone());
    settings.cluster = config.cluster_enabled();
    settings.hash_seed = hash_seed(config);
    tune_keyspace(config, &mut settings.options);
    settings
}

/// Returns the seed that this node shares with others, so that their scans have the same order.
///
/// Never change how the seed is derived, so that cursors stay valid during a rolling upgrade.
fn hash_seed(config: &Config) -> Option<u64> {
    if let Some(text) = config.read_bytes(options::HASH_SEED) {
        return Some(Crc64::of(text));
    }
    let secret = config.read(options::CLUSTER_AUTH_SECRET);
    let secret = secret.filter(|_| config.read(options::CLUSTER_MANAGED))?;
    let signature = NodeLogin::new(&secret).sign(NodeClaim::HashSeed);
    Some(Crc64::of(signature.as_bytes()))
}

/// Updates the keyspace options that can change at runtime.
pub(crate) fn tune_keyspace(config: &Config, options: &mut Options) {
    options.hash_max_listpack_entries = size(config.hash_max_listpack_entries());
    options.hash_max_listpack_value = size(config.hash_max_listpack_value());
    options.list_max_listpack_size = config.read(options::LIST_MAX_LISTPACK_SIZE);
    options.list_compress_depth = config.read(options::LIST_COMPRESS_DEPTH);
    options.set_max_intset_entries = size(config.set_max_intset_entries());
    options.set_max_listpack_entries = size(config.set_max_listpack_entries());
    options.set_max_listpack_value = size(config.set_max_listpack_value());
    options.zset_max_listpack_entries = size(config.zset_max_listpack_entries());
    options.zset_max_listpack_value = size(config.zset_max_listpack_value());
    options.hll_sparse_max_bytes = config.read(options::HLL_SPARSE_MAX_BYTES);
    options.stream_node_max_bytes = config.read(options::STREAM_NODE_MAX_BYTES);
    options.stream_node_max_entries = config.read(options::STREAM_NODE_MAX_ENTRIES);
    options.stream_idmp_duration = config.read(options::STREAM_IDMP_DURATION);
    options.stream_idmp_maxsize = config.read(options::STREAM_IDMP_MAXSIZE);
    options.encodings_of_7_0 = config.read(options::ENCODING_VERSION) == "7.0";
    options.family = match config.read(options::ENCODING_VERSION) {
        "9.0" => Family::Valkey,
        _ => Family::Redis,
    };
    options.version_check = match config.read(options::RDB_VERSION_CHECK) {
        "relaxed" => VersionCheck::Relaxed,
        _ => VersionCheck::Strict,
    };
    options.single_shard = config.sentinel_port() != 0;
    // With the option, the bare cursors also work on the nodes of earlier releases. A derived seed
    // still needs the check, because it differs after an upgrade or a change of the secret.
    options.checks_cursors =
        config.cluster_enabled() && config.read_bytes(options::HASH_SEED).is_none();
    options.lazy_expire = config.read(options::LAZYFREE_LAZY_EXPIRE);
    options.lazy_server_del = config.read(options::LAZYFREE_LAZY_SERVER_DEL);
    options.string_len_max = size(config.proto_max_bulk_len());
    options.memory_is_limited = config.maxmemory() > 0;
    options.policy = eviction_policy(config);
    options.tracks_modification = config.read(options::MAXMEMORY_POLICY).ends_with("-lrm");
    options.eviction_samples = config.read(options::MAXMEMORY_SAMPLES);
    options.lfu_log_factor = config.read(options::LFU_LOG_FACTOR);
    options.lfu_decay_minutes = config.read(options::LFU_DECAY_TIME);
}

fn size(value: u64) -> usize {
    usize::try_from(value).unwrap_or(usize::MAX)
}

fn eviction_policy(config: &Config) -> EvictionPolicy {
    match config.read(options::MAXMEMORY_POLICY) {
        "volatile-lru" | "volatile-lrm" => EvictionPolicy::VolatileLru,
        "volatile-lfu" => EvictionPolicy::VolatileLfu,
        "volatile-random" => EvictionPolicy::VolatileRandom,
        "volatile-ttl" => EvictionPolicy::VolatileTtl,
        "allkeys-lru" | "allkeys-lrm" => EvictionPolicy::AllKeysLru,
        "allkeys-lfu" => EvictionPolicy::AllKeysLfu,
        "allkeys-random" => EvictionPolicy::AllKeysRandom,
        _ => EvictionPolicy::NoEviction,
    }
}

/// Builds the configuration of the primary side of replication.
pub(crate) fn primary_config(config: &Config) -> PrimaryConfig {
    let mut settings = PrimaryConfig::new();
    settings.backlog_size = config.repl_backlog_size();
    settings.backlog_ttl = config.repl_backlog_ttl().unwrap_or_default();
    settings.ping_period = config.repl_ping_replica_period();
    settings.timeout = config.repl_timeout();
    settings.diskless_sync = config.read(options::REPL_DISKLESS_SYNC);
    settings.diskless_sync_delay = config.read(options::REPL_DISKLESS_SYNC_DELAY);
    settings.diskless_sync_max_replicas = config.read(options::REPL_DISKLESS_SYNC_MAX_REPLICAS);
    settings.writer_patience = config.repl_lag_patience();
    settings.accept_node_id = config.cluster_enabled();
    // Accept `REPLCONF version`, because a replica's version determines which RDB formats it can
    // read.
    settings.accept_version = true;
    let [_, limit, _] = config.output_buffer_limits();
    settings.lag_limit = LagLimit {
        hard_len: limit.hard,
        soft_len: limit.soft,
        soft_for: Duration::from_secs(limit.soft_seconds),
    };
    settings
}

/// Builds the configuration of the replica side of replication.
pub(crate) fn replica_config(config: &Config) -> ReplicaConfig {
    let port = config.replica_announce_port().unwrap_or_else(|| {
        if config.tls_replication() && config.tls_port() != 0 {
            config.tls_port()
        } else {
            config.port()
        }
    });
    let mut settings = ReplicaConfig::new(port);
    settings.announce_ip = config.replica_announce_ip();
    settings.credentials = config.masterauth().map(|password| Credentials {
        user: config.masteruser(),
        password,
    });
    settings.timeout = config.repl_timeout();
    // As in Redis, retry every second, so that the resync starts as soon as the primary recovers.
    settings.aborted_retry_delay_max = core::time::Duration::ZERO;
    // Announce a Valkey version to the primary. If a replica announces none, a Valkey 9 primary
    // falls back to an older RDB format. It then sends no snapshot at all if that format cannot
    // represent one of its values.
    settings.announce_version = Some(ANNOUNCED_VERSION.to_owned());
    settings
}

/// The `propagation-error-behavior` option, which selects the action to take when a command from
/// the primary or the AOF fails.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum OnError {
    /// Only log the error.
    Ignore,
    /// Panic if the failed command came from either the primary or the AOF.
    Panic,
    /// Panic if the failed command came from the primary, but not if it came from the AOF.
    PanicOnReplicas,
    /// Force a full resync on a replica.
    Resync,
}

impl OnError {
    pub(crate) fn of(config: &Config) -> Self {
        match config.read(options::PROPAGATION_ERROR_BEHAVIOR) {
            "ignore" => Self::Ignore,
            "panic" => Self::Panic,
            "panic-on-replicas" => Self::PanicOnReplicas,
            _ => Self::Resync,
        }
    }
}

/// The Valkey version that this node reports to its primary. The value is 9.0.0 because a Valkey 9
/// primary fails over on shutdown only if all its replicas report that version.
const ANNOUNCED_VERSION: &str = "9.0.0";
