//! The table of options, used by configuration files and by CONFIG GET, SET and REWRITE.
//!
//! A row is `(CONSTANT: type, name, alias, format, default, flags)`, optionally followed by
//! `=> getter`. Rows are sorted by name. `LATER` marks an option that is stored but has no effect
//! yet; remove the flag in the commit that implements the option.

use core::time::Duration;

use shoal_slots::{ClusterAuth, EndpointType, NamedPlace};

use crate::format::*;
use crate::options::{Definition, Id, Key};
use crate::{Allowed, AppendFsync, BufferLimit, Check, Config, DisklessLoad, Flags, LogLevel};
use crate::{ShutdownFlags, Supervised, TlsAuthClients};

const MUTABLE: u16 = 0;
const IMMUTABLE: u16 = Flags::IMMUTABLE.0;
const HIDDEN: u16 = Flags::HIDDEN.0;
const PROTECTED: u16 = Flags::PROTECTED.0;
const SENSITIVE: u16 = Flags::SENSITIVE.0;
const MULTI: u16 = Flags::MULTI.0;
const DENY_LOADING: u16 = Flags::DENY_LOADING.0;
const VOLATILE: u16 = Flags::VOLATILE.0;
const AUTO: u16 = Flags::AUTO.0;
const LATER: u16 = Flags::LATER.0;

const INT_MIN: i128 = i32::MIN as i128;
const INT_MAX: i128 = i32::MAX as i128;
const UINT_MAX: i128 = u32::MAX as i128;
const LONG_MAX: i128 = i64::MAX as i128;
const ULONG_MAX: i128 = u64::MAX as i128;

macro_rules! options {
    ($(
        $(#[doc = $doc:literal])* $(#[cfg($cfg:meta)])?
        ($id:ident: $ty:ty, $name:literal, $alias:literal, $format:expr, $default:literal, $flags:expr)
        $(=> $getter:ident)?,
    )*) => {
        /// Numbers the rows.
        #[allow(non_camel_case_types, clippy::upper_case_acronyms, reason = "named as the constants")]
        enum Row { $($(#[cfg($cfg)])? $id,)* }

        pub(crate) static DEFINITIONS: &[Definition] = &[$($(#[cfg($cfg)])? {
            let Format::<$ty> { kind, validate, .. } = $format;
            let (id, flags) = (Id::$id, Flags($flags));
            Definition { id, name: $name, alias: $alias, kind, default: $default, flags, validate }
        },)*];

        impl Id {$(
            #[doc = concat!("The `", $name, "` option.")]
            $(#[cfg($cfg)])?
            pub const $id: Self = Self(Row::$id as u16);
        )*}

        $(
            #[doc = concat!("The `", $name, "` option.")]
            $(#[doc = $doc])* $(#[cfg($cfg)])?
            pub const $id: Key<$ty> = Key::new(Id::$id, $format);
        )*

        impl Config {$($(
            #[doc = concat!("Returns the [`", $name, "`](", stringify!($id), ") option.")]
            #[must_use]
            pub fn $getter(&self) -> $ty { self.read($id) }
        )?)*}
    };
}

#[cfg(test)]
const EVEN_SECONDS: Format<Duration> = Format {
    validate: |value| {
        (value.number() % 2 == 0)
            .then_some(())
            .ok_or("must be even")
    },
    ..seconds(0, 60)
};

#[rustfmt::skip]
options! {
    // Has no `OptionId`, and shifts the row number of every option that has one.
    #[cfg(test)]
    (A_TEST_PERIOD: Duration, "a-test-period", "a-test-alias", EVEN_SECONDS, "2", MUTABLE),
    (ACL_PUBSUB_DEFAULT: &str, "acl-pubsub-default", "", CHANNEL_DEFAULTS, "resetchannels", MUTABLE),
    /// Path of the ACL file, if users are kept in one.
    (ACLFILE: Option<String>, "aclfile", "", TEXT_OR_NONE, "", IMMUTABLE) => aclfile,
    (ACLLOG_MAX_LEN: usize, "acllog-max-len", "", int(0, LONG_MAX), "128", MUTABLE),
    (ACTIVE_DEFRAG_CYCLE_MAX: u32, "active-defrag-cycle-max", "", int(1, 99), "25", LATER),
    (ACTIVE_DEFRAG_CYCLE_MIN: u32, "active-defrag-cycle-min", "", int(1, 99), "1", LATER),
    (ACTIVE_DEFRAG_IGNORE_BYTES: u64, "active-defrag-ignore-bytes", "", memory(1, LONG_MAX), "104857600", LATER),
    (ACTIVE_DEFRAG_MAX_SCAN_FIELDS: u64, "active-defrag-max-scan-fields", "", int(1, LONG_MAX), "1000", LATER),
    (ACTIVE_DEFRAG_THRESHOLD_LOWER: u32, "active-defrag-threshold-lower", "", int(0, 1000), "10", LATER),
    (ACTIVE_DEFRAG_THRESHOLD_UPPER: u32, "active-defrag-threshold-upper", "", int(0, 1000), "100", LATER),
    /// Effort of the active expiry cycle, from 1 to 10.
    (ACTIVE_EXPIRE_EFFORT: u32, "active-expire-effort", "", int(1, 10), "1", MUTABLE) => active_expire_effort,
    (ACTIVEDEFRAG: bool, "activedefrag", "", BOOL, "no", LATER),
    (ACTIVEREHASHING: bool, "activerehashing", "", BOOL, "yes", LATER),
    /// Whether the logo is also written to a log file.
    (ALWAYS_SHOW_LOGO: bool, "always-show-logo", "", BOOL, "no", IMMUTABLE) => always_show_logo,
    (AOF_DISABLE_AUTO_GC: bool, "aof-disable-auto-gc", "", BOOL, "no", HIDDEN),
    (AOF_LOAD_TRUNCATED: bool, "aof-load-truncated", "", BOOL, "yes", MUTABLE),
    (AOF_REWRITE_INCREMENTAL_FSYNC: bool, "aof-rewrite-incremental-fsync", "", BOOL, "yes", MUTABLE),
    (AOF_TIMESTAMP_ENABLED: bool, "aof-timestamp-enabled", "", BOOL, "no", MUTABLE),
    (AOF_USE_RDB_PREAMBLE: bool, "aof-use-rdb-preamble", "", BOOL, "yes", MUTABLE),
    (AOF_REWRITE_CPULIST: Option<String>, "aof_rewrite_cpulist", "", optional_text(Check::Any), "", IMMUTABLE),
    (APPENDDIRNAME: String, "appenddirname", "", text(Check::DirNameNotEmpty), "appendonlydir", IMMUTABLE),
    (APPENDFILENAME: String, "appendfilename", "", text(Check::FileNameNotEmpty), "appendonly.aof", IMMUTABLE),
    (APPENDFSYNC: AppendFsync, "appendfsync", "", FSYNC_POLICIES, "everysec", MUTABLE),
    /// Whether writes are appended to the AOF.
    (APPENDONLY: bool, "appendonly", "", BOOL, "no", DENY_LOADING) => appendonly,
    (AUTO_AOF_REWRITE_MIN_SIZE: u64, "auto-aof-rewrite-min-size", "", memory(0, LONG_MAX), "67108864", MUTABLE),
    (AUTO_AOF_REWRITE_PERCENTAGE: u64, "auto-aof-rewrite-percentage", "", int(0, INT_MAX), "100", MUTABLE),
    (BGSAVE_CPULIST: Option<String>, "bgsave_cpulist", "", optional_text(Check::Any), "", IMMUTABLE),
    /// Addresses to listen on, as written: `*`, `-::1` (optional), `127.0.0.1`.
    (BIND: Vec<String>, "bind", "", ADDRESSES, "* -::*", MULTI) => bind,
    /// Source address of outgoing connections; `None`: the system chooses.
    (BIND_SOURCE_ADDR: Option<String>, "bind-source-addr", "", optional_text(Check::Any), "", MUTABLE) => bind_source_addr,
    /// CPUs for the threads that write the AOF and free memory.
    (BIO_CPULIST: Option<String>, "bio_cpulist", "", optional_text(Check::Any), "", IMMUTABLE) => bio_cpulist,
    (BUSY_REPLY_THRESHOLD: Duration, "busy-reply-threshold", "lua-time-limit", millis(0, LONG_MAX), "5000", MUTABLE),
    (CLIENT_DEFAULT_RESP: u32, "client-default-resp", "", int(2, 3), "2", IMMUTABLE | HIDDEN | LATER),
    /// Limits for normal clients, replicas and subscribers, in this order.
    (CLIENT_OUTPUT_BUFFER_LIMIT: [BufferLimit; 3], "client-output-buffer-limit", "", BUFFER_LIMITS, "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60", MULTI) => output_buffer_limits,
    /// Maximum bytes of unprocessed input per client.
    (CLIENT_QUERY_BUFFER_LIMIT: u64, "client-query-buffer-limit", "", memory(1 << 20, LONG_MAX), "1073741824", MUTABLE) => client_query_buffer_limit,
    (CLUSTER_ALLOW_CROSS_SLOT_KEYS: bool, "cluster-allow-cross-slot-keys", "", BOOL, "no", MUTABLE),
    /// Whether sharded pub/sub continues while the cluster is down.
    (CLUSTER_ALLOW_PUBSUBSHARD_WHEN_DOWN: bool, "cluster-allow-pubsubshard-when-down", "", BOOL, "yes", MUTABLE) => cluster_allow_pubsubshard_when_down,
    /// Whether reads continue while the cluster is down.
    (CLUSTER_ALLOW_READS_WHEN_DOWN: bool, "cluster-allow-reads-when-down", "", BOOL, "no", MUTABLE) => cluster_allow_reads_when_down,
    /// Whether replicas migrate to orphaned primaries.
    (CLUSTER_ALLOW_REPLICA_MIGRATION: bool, "cluster-allow-replica-migration", "", BOOL, "yes", MUTABLE) => cluster_allow_replica_migration,
    /// Bus port to announce; `None`: the listening port.
    (CLUSTER_ANNOUNCE_BUS_PORT: Option<u16>, "cluster-announce-bus-port", "", int(0, 65535), "0", MUTABLE) => cluster_announce_bus_port,
    /// Host name to announce.
    (CLUSTER_ANNOUNCE_HOSTNAME: Option<String>, "cluster-announce-hostname", "", optional_text(Check::Hostname), "", MUTABLE) => cluster_announce_hostname,
    /// Human-readable node name to announce.
    (CLUSTER_ANNOUNCE_HUMAN_NODENAME: Option<String>, "cluster-announce-human-nodename", "", optional_text(Check::NodeName), "", MUTABLE) => cluster_announce_human_nodename,
    /// IP address to announce instead of the node's own.
    (CLUSTER_ANNOUNCE_IP: Option<String>, "cluster-announce-ip", "", optional_text(Check::Any), "", MUTABLE) => cluster_announce_ip,
    /// Client port to announce; `None`: the listening port.
    (CLUSTER_ANNOUNCE_PORT: Option<u16>, "cluster-announce-port", "", int(0, 65535), "0", MUTABLE) => cluster_announce_port,
    /// TLS port to announce; `None`: the listening port.
    (CLUSTER_ANNOUNCE_TLS_PORT: Option<u16>, "cluster-announce-tls-port", "", int(0, 65535), "0", MUTABLE) => cluster_announce_tls_port,
    /// Whether peers must authenticate on the cluster bus.
    (CLUSTER_AUTH: ClusterAuth, "cluster-auth", "", AUTH_MODES, "off", MUTABLE) => cluster_auth,
    (CLUSTER_AUTH_OTHER_SECRET: Option<Vec<u8>>, "cluster-auth-other-secret", "", CREDENTIAL, "", SENSITIVE),
    (CLUSTER_AUTH_SECRET: Option<Vec<u8>>, "cluster-auth-secret", "", CREDENTIAL, "", SENSITIVE),
    /// Time during which a forgotten node cannot rejoin.
    (CLUSTER_BLACKLIST_TTL: Duration, "cluster-blacklist-ttl", "", seconds(0, INT_MAX), "60", MUTABLE) => cluster_blacklist_ttl,
    (CLUSTER_CONFIG_FILE: Option<String>, "cluster-config-file", "", TEXT_OR_NONE, "nodes.conf", IMMUTABLE),
    (CLUSTER_DATABASES: u32, "cluster-databases", "", int(1, INT_MAX), "1", IMMUTABLE | HIDDEN),
    /// Fixed delay before an election; `None`: derived from the node timeout.
    (CLUSTER_ELECTION_DELAY: Option<Duration>, "cluster-election-delay", "", nonzero_millis(0, INT_MAX), "0", MUTABLE) => cluster_election_delay,
    /// Whether the best-ranked replica may skip the fixed election delay.
    (CLUSTER_ELECTION_EARLY_START: bool, "cluster-election-early-start", "", BOOL, "yes", MUTABLE) => cluster_election_early_start,
    /// Maximum random election delay; `None`: derived from the node timeout.
    (CLUSTER_ELECTION_JITTER: Option<Duration>, "cluster-election-jitter", "", nonzero_millis(0, INT_MAX), "0", MUTABLE) => cluster_election_jitter,
    /// Election delay per better replica; `None`: derived from the node timeout.
    (CLUSTER_ELECTION_RANK_DELAY: Option<Duration>, "cluster-election-rank-delay", "", nonzero_millis(0, INT_MAX), "0", MUTABLE) => cluster_election_rank_delay,
    /// Minimum time for collecting votes; `None`: derived from the node timeout.
    (CLUSTER_ELECTION_TIMEOUT: Option<Duration>, "cluster-election-timeout", "", nonzero_millis(0, INT_MAX), "0", MUTABLE) => cluster_election_timeout,
    /// Whether the node runs in cluster mode.
    (CLUSTER_ENABLED: bool, "cluster-enabled", "", BOOL, "no", IMMUTABLE) => cluster_enabled,
    /// Maximum bytes queued on a bus link; `None`: no limit.
    (CLUSTER_LINK_SENDBUF_LIMIT: Option<u64>, "cluster-link-sendbuf-limit", "", memory(0, ULONG_MAX), "0", MUTABLE) => cluster_link_sendbuf_limit,
    /// Time that a primary without its data waits for a replica that has it; zero: no wait.
    (CLUSTER_LOST_DATA_PATIENCE: Duration, "cluster-lost-data-patience", "", seconds(0, INT_MAX), "60", MUTABLE) => cluster_lost_data_patience,
    /// Time limit of a manual failover.
    (CLUSTER_MANUAL_FAILOVER_TIMEOUT: Duration, "cluster-manual-failover-timeout", "", millis(1, INT_MAX), "5000", MUTABLE) => cluster_manual_failover_timeout,
    /// Number of replicas that must remain with a primary when one migrates.
    (CLUSTER_MIGRATION_BARRIER: u32, "cluster-migration-barrier", "", int(0, INT_MAX), "1", MUTABLE) => cluster_migration_barrier,
    /// Name of the cluster. Nodes with a different name cannot join.
    (CLUSTER_NAME: Option<String>, "cluster-name", "", optional_text(Check::Any), "", MUTABLE) => cluster_name,
    /// Time without a reply after which a peer is marked PFAIL.
    (CLUSTER_NODE_TIMEOUT: Duration, "cluster-node-timeout", "", millis(0, LONG_MAX), "15000", MUTABLE) => cluster_node_timeout,
    /// Host at which clients in other networks reach every node.
    (CLUSTER_OUTSIDE_HOST: Option<String>, "cluster-outside-host", "", optional_text(Check::Hostname), "", MUTABLE) => cluster_outside_host,
    /// Overrides the interval between pings, for tests.
    (CLUSTER_PING_INTERVAL: Option<Duration>, "cluster-ping-interval", "", nonzero_millis(0, LONG_MAX), "0", HIDDEN) => cluster_ping_interval,
    (CLUSTER_PORT: Option<u16>, "cluster-port", "", int(0, 65535), "0", IMMUTABLE),
    /// Kind of address that redirects and topology replies contain.
    (CLUSTER_PREFERRED_ENDPOINT_TYPE: EndpointType, "cluster-preferred-endpoint-type", "", ENDPOINT_TYPES, "ip", MUTABLE) => cluster_preferred_endpoint_type,
    /// Time of refused connections before PFAIL; `None`: the node timeout.
    (CLUSTER_REFUSED_TIMEOUT: Option<Duration>, "cluster-refused-timeout", "", nonzero_millis(0, LONG_MAX), "0", MUTABLE) => cluster_refused_timeout,
    /// Time that a primary must be orphaned before a replica migrates to it.
    (CLUSTER_REPLICA_MIGRATION_DELAY: Duration, "cluster-replica-migration-delay", "", millis(0, INT_MAX), "5000", MUTABLE) => cluster_replica_migration_delay,
    /// Whether automatic failover is disabled on this replica.
    (CLUSTER_REPLICA_NO_FAILOVER: bool, "cluster-replica-no-failover", "cluster-slave-no-failover", BOOL, "no", MUTABLE) => cluster_replica_no_failover,
    /// Maximum age of a candidate's data, in node timeouts; 0: no limit.
    (CLUSTER_REPLICA_VALIDITY_FACTOR: u32, "cluster-replica-validity-factor", "cluster-slave-validity-factor", int(0, INT_MAX), "10", MUTABLE) => cluster_replica_validity_factor,
    /// Whether one unserved slot takes the cluster down.
    (CLUSTER_REQUIRE_FULL_COVERAGE: bool, "cluster-require-full-coverage", "", BOOL, "yes", MUTABLE) => cluster_require_full_coverage,
    /// Whether nodes exchange rosters (last-seen vectors) instead of pinging every peer.
    (CLUSTER_ROSTERS: bool, "cluster-rosters", "", BOOL, "yes", MUTABLE) => cluster_rosters,
    /// Addresses at which to find cluster members that have moved.
    (CLUSTER_SEEDS: Vec<NamedPlace>, "cluster-seeds", "", SEEDS, "", MULTI) => cluster_seeds,
    (CLUSTER_SLOT_STATS_ENABLED: bool, "cluster-slot-stats-enabled", "", BOOL, "no", MUTABLE),
    (COMMANDLOG_LARGE_REPLY_MAX_LEN: usize, "commandlog-large-reply-max-len", "", int(0, LONG_MAX), "128", MUTABLE),
    (COMMANDLOG_LARGE_REQUEST_MAX_LEN: usize, "commandlog-large-request-max-len", "", int(0, LONG_MAX), "128", MUTABLE),
    (COMMANDLOG_REPLY_LARGER_THAN: i64, "commandlog-reply-larger-than", "", int(-1, LONG_MAX), "1048576", MUTABLE),
    (COMMANDLOG_REQUEST_LARGER_THAN: i64, "commandlog-request-larger-than", "", int(-1, LONG_MAX), "1048576", MUTABLE),
    /// Whether a crash writes a detailed report.
    (CRASH_LOG_ENABLED: bool, "crash-log-enabled", "", BOOL, "yes", MUTABLE) => crash_log_enabled,
    (CRASH_MEMCHECK_ENABLED: bool, "crash-memcheck-enabled", "", BOOL, "yes", LATER),
    /// Whether the process runs in the background.
    (DAEMONIZE: bool, "daemonize", "", BOOL, "no", IMMUTABLE) => daemonize,
    (DATABASES: u32, "databases", "", int(1, INT_MAX), "16", IMMUTABLE),
    /// Name of the RDB file.
    (DBFILENAME: String, "dbfilename", "", text(Check::FileName), "dump.rdb", PROTECTED) => dbfilename,
    /// Working directory.
    (DIR: String, "dir", "", DIRECTORY, ".", PROTECTED | DENY_LOADING) => dir,
    /// Whether transparent huge pages are disabled for the process.
    (DISABLE_THP: bool, "disable-thp", "", BOOL, "yes", IMMUTABLE) => disable_thp,
    (DYNAMIC_HZ: bool, "dynamic-hz", "", BOOL, "yes", LATER),
    /// Clients that may use DEBUG.
    (ENABLE_DEBUG_COMMAND: Allowed, "enable-debug-command", "", ACCESS_LEVELS, "no", IMMUTABLE) => enable_debug_command,
    /// Clients that may load modules.
    (ENABLE_MODULE_COMMAND: Allowed, "enable-module-command", "", ACCESS_LEVELS, "no", IMMUTABLE) => enable_module_command,
    /// Clients that may set protected options.
    (ENABLE_PROTECTED_CONFIGS: Allowed, "enable-protected-configs", "", ACCESS_LEVELS, "no", IMMUTABLE) => enable_protected_configs,
    (ENCODING_VERSION: &str, "encoding-version", "", ENCODING_VERSIONS, "7.2", MUTABLE),
    /// Maximum number of fields in a listpack-encoded hash.
    (HASH_MAX_LISTPACK_ENTRIES: u64, "hash-max-listpack-entries", "hash-max-ziplist-entries", int(0, LONG_MAX), "512", MUTABLE) => hash_max_listpack_entries,
    /// Maximum bytes of a field or value in a listpack-encoded hash.
    (HASH_MAX_LISTPACK_VALUE: u64, "hash-max-listpack-value", "hash-max-ziplist-value", memory(0, LONG_MAX), "64", MUTABLE) => hash_max_listpack_value,
    (HLL_SPARSE_MAX_BYTES: usize, "hll-sparse-max-bytes", "", memory(0, LONG_MAX), "3000", MUTABLE),
    (HOTKEY_SAMPLING_PERCENTAGE: u64, "hotkey-sampling-percentage", "", int(1, 100), "1", MUTABLE),
    (HOTKEY_TOP_K: usize, "hotkey-top-k", "", int(0, 1000), "0", MUTABLE),
    (HOTKEY_WINDOW_SECONDS: Duration, "hotkey-window-seconds", "", seconds(1, 86400), "10", MUTABLE),
    /// Cron ticks per second.
    (HZ: u32, "hz", "", int(0, INT_MAX), "10", MUTABLE) => hz,
    (IGNORE_WARNINGS: String, "ignore-warnings", "", text(Check::Any), "", LATER),
    /// Number of threads that serve clients, including the data thread; `None`: `auto`.
    (IO_THREADS: Option<usize>, "io-threads", "", int(1, 128), "1", AUTO) => io_threads,
    /// Whether all I/O threads serve clients regardless of load.
    (IO_THREADS_ALWAYS_ACTIVE: bool, "io-threads-always-active", "", BOOL, "no", HIDDEN) => io_threads_always_active,
    (IO_THREADS_DO_READS: bool, "io-threads-do-reads", "", BOOL, "no", IMMUTABLE | LATER),
    /// Whether client sockets use io_uring where it is available.
    (IO_URING: bool, "io-uring", "", BOOL, "yes", MUTABLE) => io_uring,
    /// Whether jemalloc runs background threads.
    (JEMALLOC_BG_THREAD: bool, "jemalloc-bg-thread", "", BOOL, "yes", MUTABLE) => jemalloc_bg_thread,
    (KEY_LOAD_DELAY: i64, "key-load-delay", "", int(INT_MIN, INT_MAX), "0", HIDDEN),
    (LATENCY_MONITOR_THRESHOLD: Option<u64>, "latency-monitor-threshold", "", int(0, LONG_MAX), "0", MUTABLE),
    (LATENCY_TRACKING: bool, "latency-tracking", "", BOOL, "yes", MUTABLE),
    /// Percentiles that `INFO latencystats` reports.
    (LATENCY_TRACKING_INFO_PERCENTILES: Vec<f64>, "latency-tracking-info-percentiles", "", PERCENTILES, "50 99 99.9", MULTI) => percentiles,
    (LAZYFREE_LAZY_EVICTION: bool, "lazyfree-lazy-eviction", "", BOOL, "no", MUTABLE),
    (LAZYFREE_LAZY_EXPIRE: bool, "lazyfree-lazy-expire", "", BOOL, "no", MUTABLE),
    (LAZYFREE_LAZY_SERVER_DEL: bool, "lazyfree-lazy-server-del", "", BOOL, "no", MUTABLE),
    (LAZYFREE_LAZY_USER_DEL: bool, "lazyfree-lazy-user-del", "", BOOL, "no", MUTABLE),
    (LAZYFREE_LAZY_USER_FLUSH: bool, "lazyfree-lazy-user-flush", "", BOOL, "no", MUTABLE),
    (LFU_DECAY_TIME: u32, "lfu-decay-time", "", int(0, INT_MAX), "1", MUTABLE),
    (LFU_LOG_FACTOR: u32, "lfu-log-factor", "", int(0, INT_MAX), "10", MUTABLE),
    (LIST_COMPRESS_DEPTH: usize, "list-compress-depth", "", int(0, INT_MAX), "0", LATER),
    /// Size of a list node: elements if positive, a size class if negative.
    (LIST_MAX_LISTPACK_SIZE: i64, "list-max-listpack-size", "list-max-ziplist-size", int(INT_MIN, INT_MAX), "-2", MUTABLE) => list_max_listpack_size,
    (LOADING_PROCESS_EVENTS_INTERVAL_BYTES: u64, "loading-process-events-interval-bytes", "", int(1024, INT_MAX), "2097152", HIDDEN),
    (LOCALE_COLLATE: String, "locale-collate", "", text(Check::Any), "", LATER),
    /// Path of the log file; `None`: standard output.
    (LOGFILE: Option<String>, "logfile", "", TEXT_OR_NONE, "", IMMUTABLE) => logfile,
    /// Minimum severity of logged messages.
    (LOGLEVEL: LogLevel, "loglevel", "", LOG_LEVELS, "notice", MUTABLE) => loglevel,
    /// Password for authenticating to the primary.
    (MASTERAUTH: Option<Vec<u8>>, "masterauth", "", CREDENTIAL, "", SENSITIVE) => masterauth,
    /// User name for authenticating to the primary.
    (MASTERUSER: Option<Vec<u8>>, "masteruser", "", CREDENTIAL, "", SENSITIVE) => masteruser,
    /// Maximum number of connected clients.
    (MAXCLIENTS: u32, "maxclients", "", int(1, UINT_MAX), "10000", MUTABLE) => maxclients,
    /// Memory limit in bytes; 0: no limit.
    (MAXMEMORY: u64, "maxmemory", "", memory(0, ULONG_MAX), "0", MUTABLE) => maxmemory,
    /// Limit for all clients: bytes, or a percentage of `maxmemory` if negative; 0: no limit.
    (MAXMEMORY_CLIENTS: i64, "maxmemory-clients", "", MEMORY_OR_PERCENT, "0", MUTABLE),
    (MAXMEMORY_EVICTION_TENACITY: u32, "maxmemory-eviction-tenacity", "", int(0, 100), "10", MUTABLE),
    (MAXMEMORY_POLICY: &str, "maxmemory-policy", "", EVICTION_POLICIES, "noeviction", MUTABLE),
    (MAXMEMORY_SAMPLES: usize, "maxmemory-samples", "", int(1, INT_MAX), "5", MUTABLE),
    /// Port of the Prometheus endpoint; 0: disabled.
    (METRICS_PORT: u16, "metrics-port", "", int(0, 65535), "0", MUTABLE) => metrics_port,
    /// Maximum age of a replica's last acknowledgment for `min-replicas-to-write`.
    (MIN_REPLICAS_MAX_LAG: Duration, "min-replicas-max-lag", "min-slaves-max-lag", seconds(0, INT_MAX), "10", MUTABLE) => min_replicas_max_lag,
    /// Number of replicas required to accept writes.
    (MIN_REPLICAS_TO_WRITE: u32, "min-replicas-to-write", "min-slaves-to-write", int(0, INT_MAX), "0", MUTABLE) => min_replicas_to_write,
    (NO_APPENDFSYNC_ON_REWRITE: bool, "no-appendfsync-on-rewrite", "", BOOL, "no", MUTABLE),
    /// Letters of the enabled event classes, with `A` expanded.
    (NOTIFY_KEYSPACE_EVENTS: Vec<u8>, "notify-keyspace-events", "", EVENTS, "", MUTABLE) => notify_keyspace_events,
    (OOM_SCORE_ADJ: &str, "oom-score-adj", "", OOM_MODES, "no", MUTABLE),
    (OOM_SCORE_ADJ_VALUES: [i32; 3], "oom-score-adj-values", "", OOM_VALUES, "0 200 800", MULTI),
    /// Path of the PID file.
    (PIDFILE: Option<String>, "pidfile", "", optional_text(Check::Any), "", IMMUTABLE) => pidfile,
    /// Client port; 0: disabled.
    (PORT: u16, "port", "", int(0, 65535), "6379", MUTABLE) => port,
    (PROC_TITLE_TEMPLATE: String, "proc-title-template", "", text(Check::ProcTitle), "{title} {listen-addr} {server-mode}", MUTABLE),
    (PROPAGATION_ERROR_BEHAVIOR: &str, "propagation-error-behavior", "", ERROR_BEHAVIORS, "resync", MUTABLE),
    (PROTECTED_MODE: bool, "protected-mode", "", BOOL, "yes", MUTABLE),
    /// Maximum bytes of one request argument.
    (PROTO_MAX_BULK_LEN: u64, "proto-max-bulk-len", "", memory(1 << 20, LONG_MAX), "536870912", MUTABLE) => proto_max_bulk_len,
    (RDB_DEL_SYNC_FILES: bool, "rdb-del-sync-files", "", BOOL, "no", MUTABLE),
    (RDB_KEY_SAVE_DELAY: i64, "rdb-key-save-delay", "", int(INT_MIN, INT_MAX), "0", HIDDEN),
    (RDB_SAVE_INCREMENTAL_FSYNC: bool, "rdb-save-incremental-fsync", "", BOOL, "yes", MUTABLE),
    /// Whether loading an RDB file skips unsupported values instead of failing.
    (RDB_SKIP_UNKNOWN: bool, "rdb-skip-unknown", "", BOOL, "no", MUTABLE) => rdb_skip_unknown,
    (RDBCHECKSUM: bool, "rdbchecksum", "", BOOL, "yes", IMMUTABLE),
    (RDBCOMPRESSION: bool, "rdbcompression", "", BOOL, "yes", MUTABLE),
    /// Size of the replication backlog in bytes.
    (REPL_BACKLOG_SIZE: u64, "repl-backlog-size", "", memory(1, LONG_MAX), "1048576", MUTABLE) => repl_backlog_size,
    /// Time to keep the backlog after the last replica disconnects; `None`: forever.
    (REPL_BACKLOG_TTL: Option<Duration>, "repl-backlog-ttl", "", nonzero_seconds(0, LONG_MAX), "3600", MUTABLE) => repl_backlog_ttl,
    /// Whether replica connections use Nagle's algorithm.
    (REPL_DISABLE_TCP_NODELAY: bool, "repl-disable-tcp-nodelay", "", BOOL, "no", MUTABLE) => repl_disable_tcp_nodelay,
    /// How a replica loads the snapshot of a full resync.
    (REPL_DISKLESS_LOAD: DisklessLoad, "repl-diskless-load", "", LOAD_MODES, "on-empty-db", DENY_LOADING) => repl_diskless_load,
    (REPL_DISKLESS_SYNC: bool, "repl-diskless-sync", "", BOOL, "yes", MUTABLE),
    (REPL_DISKLESS_SYNC_DELAY: Duration, "repl-diskless-sync-delay", "", seconds(0, INT_MAX), "5", MUTABLE),
    (REPL_DISKLESS_SYNC_MAX_REPLICAS: usize, "repl-diskless-sync-max-replicas", "", int(0, INT_MAX), "0", MUTABLE),
    /// Time that writers wait for a silent replica near its output limit; zero: no wait.
    (REPL_LAG_PATIENCE: Duration, "repl-lag-patience", "", millis(0, LONG_MAX), "0", MUTABLE) => repl_lag_patience,
    /// Interval between a primary's pings to its replicas.
    (REPL_PING_REPLICA_PERIOD: Duration, "repl-ping-replica-period", "repl-ping-slave-period", seconds(1, INT_MAX), "10", MUTABLE) => repl_ping_replica_period,
    /// Time without traffic after which a replication link is closed.
    (REPL_TIMEOUT: Duration, "repl-timeout", "", seconds(1, INT_MAX), "60", MUTABLE) => repl_timeout,
    /// IP address that a replica announces to its primary.
    (REPLICA_ANNOUNCE_IP: Option<String>, "replica-announce-ip", "slave-announce-ip", optional_text(Check::Any), "", MUTABLE) => replica_announce_ip,
    /// Port that a replica announces to its primary.
    (REPLICA_ANNOUNCE_PORT: Option<u16>, "replica-announce-port", "slave-announce-port", int(0, 65535), "0", MUTABLE) => replica_announce_port,
    /// Whether Sentinel lists this replica.
    (REPLICA_ANNOUNCED: bool, "replica-announced", "", BOOL, "yes", MUTABLE) => replica_announced,
    (REPLICA_IGNORE_DISK_WRITE_ERRORS: bool, "replica-ignore-disk-write-errors", "", BOOL, "no", LATER),
    (REPLICA_IGNORE_MAXMEMORY: bool, "replica-ignore-maxmemory", "slave-ignore-maxmemory", BOOL, "yes", MUTABLE),
    (REPLICA_LAZY_FLUSH: bool, "replica-lazy-flush", "slave-lazy-flush", BOOL, "no", MUTABLE),
    /// Sentinel's promotion priority for this replica.
    (REPLICA_PRIORITY: u32, "replica-priority", "slave-priority", int(0, INT_MAX), "100", MUTABLE) => replica_priority,
    /// Whether a replica rejects writes.
    (REPLICA_READ_ONLY: bool, "replica-read-only", "slave-read-only", BOOL, "yes", MUTABLE) => replica_read_only,
    /// Whether a replica serves clients while its link is down.
    (REPLICA_SERVE_STALE_DATA: bool, "replica-serve-stale-data", "slave-serve-stale-data", BOOL, "yes", MUTABLE) => replica_serve_stale_data,
    /// Host and port of the primary, outside cluster mode.
    (REPLICAOF: Option<(String, u16)>, "replicaof", "slaveof", PRIMARY, "no one", IMMUTABLE | MULTI) => replicaof,
    (REQ_RES_LOGFILE: Option<String>, "req-res-logfile", "", optional_text(Check::Any), "", IMMUTABLE | HIDDEN | LATER),
    /// Password of the default user.
    (REQUIREPASS: Option<Vec<u8>>, "requirepass", "", CREDENTIAL, "", SENSITIVE) => requirepass,
    (SANITIZE_DUMP_PAYLOAD: &str, "sanitize-dump-payload", "", SANITIZE_MODES, "no", MUTABLE),
    /// Pairs of seconds and changes that trigger a snapshot.
    (SAVE: Vec<(u64, u64)>, "save", "", SAVE_POINTS, "3600 1 300 100 60 10000", MULTI) => save_points,
    /// CPUs for the threads that serve clients and the cluster bus.
    (SERVER_CPULIST: Option<String>, "server_cpulist", "", optional_text(Check::Any), "", IMMUTABLE) => server_cpulist,
    /// Maximum number of members in an intset-encoded set.
    (SET_MAX_INTSET_ENTRIES: u64, "set-max-intset-entries", "", int(0, LONG_MAX), "512", MUTABLE) => set_max_intset_entries,
    /// Maximum number of members in a listpack-encoded set.
    (SET_MAX_LISTPACK_ENTRIES: u64, "set-max-listpack-entries", "", int(0, LONG_MAX), "128", MUTABLE) => set_max_listpack_entries,
    /// Maximum bytes of a member in a listpack-encoded set.
    (SET_MAX_LISTPACK_VALUE: u64, "set-max-listpack-value", "", int(0, LONG_MAX), "64", MUTABLE) => set_max_listpack_value,
    (SET_PROC_TITLE: bool, "set-proc-title", "", BOOL, "yes", IMMUTABLE),
    /// Shutdown flags for SIGINT.
    (SHUTDOWN_ON_SIGINT: ShutdownFlags, "shutdown-on-sigint", "", SHUTDOWN_FLAGS, "default", MULTI) => shutdown_on_sigint,
    /// Shutdown flags for SIGTERM.
    (SHUTDOWN_ON_SIGTERM: ShutdownFlags, "shutdown-on-sigterm", "", SHUTDOWN_FLAGS, "default", MULTI) => shutdown_on_sigterm,
    (SHUTDOWN_TIMEOUT: Duration, "shutdown-timeout", "", seconds(0, INT_MAX), "10", MUTABLE),
    (SLOWLOG_LOG_SLOWER_THAN: i64, "slowlog-log-slower-than", "", int(-1, LONG_MAX), "10000", MUTABLE),
    (SLOWLOG_MAX_LEN: usize, "slowlog-max-len", "", int(0, LONG_MAX), "128", MUTABLE),
    /// Routing mark of listening sockets.
    (SOCKET_MARK_ID: Option<u32>, "socket-mark-id", "", int(0, UINT_MAX), "0", IMMUTABLE) => socket_mark,
    (STOP_WRITES_ON_BGSAVE_ERROR: bool, "stop-writes-on-bgsave-error", "", BOOL, "yes", MUTABLE),
    (STREAM_NODE_MAX_BYTES: usize, "stream-node-max-bytes", "", memory(0, LONG_MAX), "4096", MUTABLE),
    (STREAM_NODE_MAX_ENTRIES: usize, "stream-node-max-entries", "", int(0, LONG_MAX), "100", MUTABLE),
    /// Service manager that supervises the process.
    (SUPERVISED: Supervised, "supervised", "", SUPERVISORS, "no", IMMUTABLE) => supervised,
    (SYSLOG_ENABLED: bool, "syslog-enabled", "", BOOL, "no", IMMUTABLE),
    (SYSLOG_FACILITY: u8, "syslog-facility", "", FACILITIES, "local0", IMMUTABLE),
    (SYSLOG_IDENT: String, "syslog-ident", "", text(Check::Any), "redis", IMMUTABLE),
    /// Length of the accept queue.
    (TCP_BACKLOG: u32, "tcp-backlog", "", int(0, INT_MAX), "511", IMMUTABLE) => tcp_backlog,
    /// Interval between keepalive probes of idle connections.
    (TCP_KEEPALIVE: Option<Duration>, "tcp-keepalive", "", nonzero_seconds(0, INT_MAX), "300", MUTABLE) => tcp_keepalive,
    /// Time after which an idle client is closed.
    (TIMEOUT: Option<Duration>, "timeout", "", nonzero_seconds(0, INT_MAX), "0", MUTABLE) => timeout,
    /// Whether clients must present a certificate.
    (TLS_AUTH_CLIENTS: TlsAuthClients, "tls-auth-clients", "", CLIENT_AUTH_MODES, "yes", MUTABLE) => tls_auth_clients,
    /// Directory of trusted CA certificates.
    (TLS_CA_CERT_DIR: Option<String>, "tls-ca-cert-dir", "", optional_text(Check::Any), "", VOLATILE) => tls_ca_cert_dir,
    /// File of trusted CA certificates.
    (TLS_CA_CERT_FILE: Option<String>, "tls-ca-cert-file", "", optional_text(Check::Any), "", VOLATILE) => tls_ca_cert_file,
    /// Server certificate.
    (TLS_CERT_FILE: Option<String>, "tls-cert-file", "", optional_text(Check::Any), "", VOLATILE) => tls_cert_file,
    /// TLS 1.2 ciphers, in OpenSSL's syntax.
    (TLS_CIPHERS: Option<String>, "tls-ciphers", "", optional_text(Check::Any), "", MUTABLE) => tls_ciphers,
    /// TLS 1.3 cipher suites, separated by colons.
    (TLS_CIPHERSUITES: Option<String>, "tls-ciphersuites", "", optional_text(Check::Any), "", MUTABLE) => tls_ciphersuites,
    /// Certificate for outgoing connections; `None`: the server certificate.
    (TLS_CLIENT_CERT_FILE: Option<String>, "tls-client-cert-file", "", optional_text(Check::Any), "", VOLATILE) => tls_client_cert_file,
    /// Private key for `tls-client-cert-file`.
    (TLS_CLIENT_KEY_FILE: Option<String>, "tls-client-key-file", "", optional_text(Check::Any), "", VOLATILE) => tls_client_key_file,
    /// Passphrase of `tls-client-key-file`.
    (TLS_CLIENT_KEY_FILE_PASS: Option<String>, "tls-client-key-file-pass", "", optional_text(Check::Any), "", SENSITIVE) => tls_client_key_file_pass,
    /// Whether the cluster bus uses TLS.
    (TLS_CLUSTER: bool, "tls-cluster", "", BOOL, "no", MUTABLE) => tls_cluster,
    (TLS_DH_PARAMS_FILE: Option<String>, "tls-dh-params-file", "", optional_text(Check::Any), "", LATER),
    /// Private key for `tls-cert-file`.
    (TLS_KEY_FILE: Option<String>, "tls-key-file", "", optional_text(Check::Any), "", VOLATILE) => tls_key_file,
    /// Passphrase of `tls-key-file`.
    (TLS_KEY_FILE_PASS: Option<String>, "tls-key-file-pass", "", optional_text(Check::Any), "", SENSITIVE) => tls_key_file_pass,
    /// Client port for TLS; 0: disabled.
    (TLS_PORT: u16, "tls-port", "", int(0, 65535), "0", MUTABLE) => tls_port,
    /// Whether the server's cipher order overrides the client's.
    (TLS_PREFER_SERVER_CIPHERS: bool, "tls-prefer-server-ciphers", "", BOOL, "no", MUTABLE) => tls_prefer_server_ciphers,
    /// Enabled TLS versions, separated by spaces; `None`: all supported versions.
    (TLS_PROTOCOLS: Option<String>, "tls-protocols", "", optional_text(Check::Any), "", MUTABLE) => tls_protocols,
    /// Whether replication uses TLS.
    (TLS_REPLICATION: bool, "tls-replication", "", BOOL, "no", MUTABLE) => tls_replication,
    /// Maximum number of cached TLS sessions; 0: no limit.
    (TLS_SESSION_CACHE_SIZE: u64, "tls-session-cache-size", "", int(0, INT_MAX), "20480", MUTABLE) => tls_session_cache_size,
    /// Lifetime of a cached TLS session.
    (TLS_SESSION_CACHE_TIMEOUT: Duration, "tls-session-cache-timeout", "", seconds(0, INT_MAX), "300", MUTABLE) => tls_session_cache_timeout,
    /// Whether clients may resume TLS sessions.
    (TLS_SESSION_CACHING: bool, "tls-session-caching", "", BOOL, "yes", MUTABLE) => tls_session_caching,
    (TRACKING_TABLE_MAX_KEYS: usize, "tracking-table-max-keys", "", int(0, LONG_MAX), "1000000", MUTABLE),
    /// Path of the Unix socket.
    (UNIXSOCKET: Option<String>, "unixsocket", "", optional_text(Check::Any), "", IMMUTABLE) => unixsocket,
    /// File mode of the Unix socket; `None`: determined by the umask.
    (UNIXSOCKETPERM: Option<u32>, "unixsocketperm", "", FILE_MODE, "0", IMMUTABLE) => unixsocketperm,
    /// Whether a crash exits with an error status instead of dumping core.
    (USE_EXIT_ON_PANIC: bool, "use-exit-on-panic", "", BOOL, "no", HIDDEN) => use_exit_on_panic,
    (WATCHDOG_PERIOD: Duration, "watchdog-period", "", millis(0, INT_MAX), "0", HIDDEN | LATER),
    /// Maximum number of members in a listpack-encoded sorted set.
    (ZSET_MAX_LISTPACK_ENTRIES: u64, "zset-max-listpack-entries", "zset-max-ziplist-entries", int(0, LONG_MAX), "128", MUTABLE) => zset_max_listpack_entries,
    /// Maximum bytes of a member in a listpack-encoded sorted set.
    (ZSET_MAX_LISTPACK_VALUE: u64, "zset-max-listpack-value", "zset-max-ziplist-value", memory(0, LONG_MAX), "64", MUTABLE) => zset_max_listpack_value,
}
