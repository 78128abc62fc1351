//! The one table of redis.conf: every option of Redis 7.2, read by the file's grammar, CONFIG GET, SET and REWRITE.
//!
//! A row is: variant, name, alias, kind, default, flags. `LATER` marks an option that is known and kept but that
//! nothing in this node acts on yet; take the flag away in the commit that builds it.

use crate::option::{Check, Flags, Kind::*, OptionSpec};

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

type Words = &'static [(&'static str, u32)];
const MAXMEMORY_POLICY: Words = &[
    ("volatile-lru", 0),
    ("volatile-lfu", 1),
    ("volatile-random", 2),
    ("volatile-ttl", 3),
    ("allkeys-lru", 4),
    ("allkeys-lfu", 5),
    ("allkeys-random", 6),
    ("noeviction", 7),
];
const SYSLOG_FACILITY: Words = &[
    ("user", 8),
    ("local0", 0),
    ("local1", 1),
    ("local2", 2),
    ("local3", 3),
    ("local4", 4),
    ("local5", 5),
    ("local6", 6),
    ("local7", 7),
];
const LOGLEVEL: Words = &[
    ("debug", 0),
    ("verbose", 1),
    ("notice", 2),
    ("warning", 3),
    ("nothing", 4),
];
const SUPERVISED: Words = &[("upstart", 3), ("systemd", 2), ("auto", 1), ("no", 0)];
const APPENDFSYNC: Words = &[("everysec", 2), ("always", 1), ("no", 0)];
const SHUTDOWN_ON_SIGNAL: Words = &[
    ("default", 0),
    ("save", 1),
    ("nosave", 2),
    ("now", 4),
    ("force", 8),
    ("failover", 16),
];
const CLUSTER_AUTH: Words = &[("off", 0), ("prefer", 1), ("require", 2)];
const DISKLESS_LOAD: Words = &[
    ("disabled", 0),
    ("on-empty-db", 1),
    ("swapdb", 2),
    ("flush-before-load", 3),
];
const TLS_AUTH_CLIENTS: Words = &[("no", 0), ("yes", 1), ("optional", 2)];
const OOM_SCORE_ADJ: Words = &[("no", 0), ("yes", 1), ("relative", 1), ("absolute", 2)];
const ENCODING_VERSION: Words = &[("7.2", 0), ("7.0", 1), ("9.0", 2)];
const ACL_PUBSUB_DEFAULT: Words = &[("allchannels", 1), ("resetchannels", 0)];
const SANITIZE_DUMP: Words = &[("no", 0), ("yes", 1), ("clients", 2)];
const PROTECTED_ACTION: Words = &[("no", 0), ("yes", 1), ("local", 2)];
const ENDPOINT_TYPE: Words = &[("ip", 0), ("hostname", 1), ("unknown-endpoint", 2)];
const PROPAGATION_ERRORS: Words = &[
    ("ignore", 0),
    ("panic", 1),
    ("panic-on-replicas", 2),
    ("resync", 3),
];

macro_rules! options {
    ($(($id:ident, $name:literal, $alias:literal, $kind:expr, $default:literal, $flags:expr),)*) => {
        /// The options by number; also their index in [`TABLE`].
        #[allow(missing_docs, reason = "each variant is named after its option; the table says the rest")]
        #[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
        pub enum OptionId { $($id,)* }

        /// Every option, in the order of names.
        pub static TABLE: &[OptionSpec] = &[
            $(OptionSpec { id: OptionId::$id, name: $name, alias: $alias, kind: $kind, default: $default, flags: Flags($flags) },)*
        ];
    };
}

#[rustfmt::skip]
options! {
    (AclPubsubDefault, "acl-pubsub-default", "", Enum(ACL_PUBSUB_DEFAULT), "resetchannels", MUTABLE),
    (Aclfile, "aclfile", "", Text(Check::Any), "", IMMUTABLE),
    (AcllogMaxLen, "acllog-max-len", "", Int(0, LONG_MAX), "128", MUTABLE),
    (ActiveDefragCycleMax, "active-defrag-cycle-max", "", Int(1, 99), "25", LATER),
    (ActiveDefragCycleMin, "active-defrag-cycle-min", "", Int(1, 99), "1", LATER),
    (ActiveDefragIgnoreBytes, "active-defrag-ignore-bytes", "", Memory(1, LONG_MAX), "104857600", LATER),
    (ActiveDefragMaxScanFields, "active-defrag-max-scan-fields", "", Int(1, LONG_MAX), "1000", LATER),
    (ActiveDefragThresholdLower, "active-defrag-threshold-lower", "", Int(0, 1000), "10", LATER),
    (ActiveDefragThresholdUpper, "active-defrag-threshold-upper", "", Int(0, 1000), "100", LATER),
    (ActiveExpireEffort, "active-expire-effort", "", Int(1, 10), "1", MUTABLE),
    (Activedefrag, "activedefrag", "", Bool, "no", LATER),
    (Activerehashing, "activerehashing", "", Bool, "yes", LATER),
    (AlwaysShowLogo, "always-show-logo", "", Bool, "no", IMMUTABLE),
    (AofDisableAutoGc, "aof-disable-auto-gc", "", Bool, "no", HIDDEN),
    (AofLoadTruncated, "aof-load-truncated", "", Bool, "yes", MUTABLE),
    (AofRewriteIncrementalFsync, "aof-rewrite-incremental-fsync", "", Bool, "yes", MUTABLE),
    (AofTimestampEnabled, "aof-timestamp-enabled", "", Bool, "no", MUTABLE),
    (AofUseRdbPreamble, "aof-use-rdb-preamble", "", Bool, "yes", MUTABLE),
    (AofRewriteCpulist, "aof_rewrite_cpulist", "", OptionalText(Check::Any), "", IMMUTABLE),
    (Appenddirname, "appenddirname", "", Text(Check::DirNameNotEmpty), "appendonlydir", IMMUTABLE),
    (Appendfilename, "appendfilename", "", Text(Check::FileNameNotEmpty), "appendonly.aof", IMMUTABLE),
    (Appendfsync, "appendfsync", "", Enum(APPENDFSYNC), "everysec", MUTABLE),
    (Appendonly, "appendonly", "", Bool, "no", DENY_LOADING),
    (AutoAofRewriteMinSize, "auto-aof-rewrite-min-size", "", Memory(0, LONG_MAX), "67108864", MUTABLE),
    (AutoAofRewritePercentage, "auto-aof-rewrite-percentage", "", Int(0, INT_MAX), "100", MUTABLE),
    (BgsaveCpulist, "bgsave_cpulist", "", OptionalText(Check::Any), "", IMMUTABLE),
    (Bind, "bind", "", Bind, "* -::*", MULTI),
    (BindSourceAddr, "bind-source-addr", "", OptionalText(Check::Any), "", MUTABLE),
    (BioCpulist, "bio_cpulist", "", OptionalText(Check::Any), "", IMMUTABLE),
    (BusyReplyThreshold, "busy-reply-threshold", "lua-time-limit", Int(0, LONG_MAX), "5000", MUTABLE),
    (ClientDefaultResp, "client-default-resp", "", Int(2, 3), "2", IMMUTABLE | HIDDEN | LATER),
    (ClientOutputBufferLimit, "client-output-buffer-limit", "", BufferLimits, "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60", MULTI),
    (ClientQueryBufferLimit, "client-query-buffer-limit", "", Memory(1 << 20, LONG_MAX), "1073741824", MUTABLE),
    (ClusterAllowCrossSlotKeys, "cluster-allow-cross-slot-keys", "", Bool, "no", MUTABLE),
    (ClusterAllowPubsubshardWhenDown, "cluster-allow-pubsubshard-when-down", "", Bool, "yes", MUTABLE),
    (ClusterAllowReadsWhenDown, "cluster-allow-reads-when-down", "", Bool, "no", MUTABLE),
    (ClusterAllowReplicaMigration, "cluster-allow-replica-migration", "", Bool, "yes", MUTABLE),
    (ClusterAnnounceBusPort, "cluster-announce-bus-port", "", Int(0, 65535), "0", MUTABLE),
    (ClusterAnnounceHostname, "cluster-announce-hostname", "", OptionalText(Check::Hostname), "", MUTABLE),
    (ClusterAnnounceHumanNodename, "cluster-announce-human-nodename", "", OptionalText(Check::NodeName), "", MUTABLE),
    (ClusterAnnounceIp, "cluster-announce-ip", "", OptionalText(Check::Any), "", MUTABLE),
    (ClusterAnnouncePort, "cluster-announce-port", "", Int(0, 65535), "0", MUTABLE),
    (ClusterAnnounceTlsPort, "cluster-announce-tls-port", "", Int(0, 65535), "0", MUTABLE),
    (ClusterAuth, "cluster-auth", "", Enum(CLUSTER_AUTH), "off", MUTABLE),
    (ClusterAuthOtherSecret, "cluster-auth-other-secret", "", OptionalText(Check::Any), "", SENSITIVE),
    (ClusterAuthSecret, "cluster-auth-secret", "", OptionalText(Check::Any), "", SENSITIVE),
    (ClusterBlacklistTtl, "cluster-blacklist-ttl", "", Int(0, INT_MAX), "60", MUTABLE),
    (ClusterConfigFile, "cluster-config-file", "", Text(Check::Any), "nodes.conf", IMMUTABLE),
    (ClusterDatabases, "cluster-databases", "", Int(1, INT_MAX), "1", IMMUTABLE | HIDDEN),
    (ClusterElectionDelay, "cluster-election-delay", "", Int(0, INT_MAX), "0", MUTABLE),
    (ClusterElectionEarlyStart, "cluster-election-early-start", "", Bool, "yes", MUTABLE),
    (ClusterElectionJitter, "cluster-election-jitter", "", Int(0, INT_MAX), "0", MUTABLE),
    (ClusterElectionRankDelay, "cluster-election-rank-delay", "", Int(0, INT_MAX), "0", MUTABLE),
    (ClusterElectionTimeout, "cluster-election-timeout", "", Int(0, INT_MAX), "0", MUTABLE),
    (ClusterEnabled, "cluster-enabled", "", Bool, "no", IMMUTABLE),
    (ClusterLinkSendbufLimit, "cluster-link-sendbuf-limit", "", Memory(0, ULONG_MAX), "0", MUTABLE),
    (ClusterLostDataPatience, "cluster-lost-data-patience", "", Int(0, INT_MAX), "60", MUTABLE),
    (ClusterManualFailoverTimeout, "cluster-manual-failover-timeout", "", Int(1, INT_MAX), "5000", MUTABLE),
    (ClusterMigrationBarrier, "cluster-migration-barrier", "", Int(0, INT_MAX), "1", MUTABLE),
    (ClusterName, "cluster-name", "", OptionalText(Check::Any), "", MUTABLE),
    (ClusterNodeTimeout, "cluster-node-timeout", "", Int(0, LONG_MAX), "15000", MUTABLE),
    (ClusterOutsideHost, "cluster-outside-host", "", OptionalText(Check::Hostname), "", MUTABLE),
    (ClusterPingInterval, "cluster-ping-interval", "", Int(0, LONG_MAX), "0", HIDDEN),
    (ClusterPort, "cluster-port", "", Int(0, 65535), "0", IMMUTABLE),
    (ClusterPreferredEndpointType, "cluster-preferred-endpoint-type", "", Enum(ENDPOINT_TYPE), "ip", MUTABLE),
    (ClusterRefusedTimeout, "cluster-refused-timeout", "", Int(0, LONG_MAX), "0", MUTABLE),
    (ClusterReplicaMigrationDelay, "cluster-replica-migration-delay", "", Int(0, INT_MAX), "5000", MUTABLE),
    (ClusterReplicaNoFailover, "cluster-replica-no-failover", "cluster-slave-no-failover", Bool, "no", MUTABLE),
    (ClusterReplicaValidityFactor, "cluster-replica-validity-factor", "cluster-slave-validity-factor", Int(0, INT_MAX), "10", MUTABLE),
    (ClusterRequireFullCoverage, "cluster-require-full-coverage", "", Bool, "yes", MUTABLE),
    (ClusterRosters, "cluster-rosters", "", Bool, "yes", MUTABLE),
    (ClusterSeeds, "cluster-seeds", "", Seeds, "", MULTI),
    (ClusterSlotStatsEnabled, "cluster-slot-stats-enabled", "", Bool, "no", MUTABLE),
    (CommandlogLargeReplyMaxLen, "commandlog-large-reply-max-len", "", Int(0, LONG_MAX), "128", MUTABLE),
    (CommandlogLargeRequestMaxLen, "commandlog-large-request-max-len", "", Int(0, LONG_MAX), "128", MUTABLE),
    (CommandlogReplyLargerThan, "commandlog-reply-larger-than", "", Int(-1, LONG_MAX), "1048576", MUTABLE),
    (CommandlogRequestLargerThan, "commandlog-request-larger-than", "", Int(-1, LONG_MAX), "1048576", MUTABLE),
    (CrashLogEnabled, "crash-log-enabled", "", Bool, "yes", MUTABLE),
    (CrashMemcheckEnabled, "crash-memcheck-enabled", "", Bool, "yes", LATER),
    (Daemonize, "daemonize", "", Bool, "no", IMMUTABLE),
    (Databases, "databases", "", Int(1, INT_MAX), "16", IMMUTABLE),
    (Dbfilename, "dbfilename", "", Text(Check::FileName), "dump.rdb", PROTECTED),
    (Dir, "dir", "", Dir, ".", PROTECTED | DENY_LOADING),
    (DisableThp, "disable-thp", "", Bool, "yes", IMMUTABLE),
    (DynamicHz, "dynamic-hz", "", Bool, "yes", LATER),
    (EnableDebugCommand, "enable-debug-command", "", Enum(PROTECTED_ACTION), "no", IMMUTABLE),
    (EnableModuleCommand, "enable-module-command", "", Enum(PROTECTED_ACTION), "no", IMMUTABLE),
    (EnableProtectedConfigs, "enable-protected-configs", "", Enum(PROTECTED_ACTION), "no", IMMUTABLE),
    (EncodingVersion, "encoding-version", "", Enum(ENCODING_VERSION), "7.2", MUTABLE),
    (HashMaxListpackEntries, "hash-max-listpack-entries", "hash-max-ziplist-entries", Int(0, LONG_MAX), "512", MUTABLE),
    (HashMaxListpackValue, "hash-max-listpack-value", "hash-max-ziplist-value", Memory(0, LONG_MAX), "64", MUTABLE),
    (HllSparseMaxBytes, "hll-sparse-max-bytes", "", Memory(0, LONG_MAX), "3000", MUTABLE),
    (HotkeySamplingPercentage, "hotkey-sampling-percentage", "", Int(1, 100), "1", MUTABLE),
    (HotkeyTopK, "hotkey-top-k", "", Int(0, 1000), "0", MUTABLE),
    (HotkeyWindowSeconds, "hotkey-window-seconds", "", Int(1, 86400), "10", MUTABLE),
    (Hz, "hz", "", Int(0, INT_MAX), "10", MUTABLE),
    (IgnoreWarnings, "ignore-warnings", "", Text(Check::Any), "", LATER),
    (IoThreads, "io-threads", "", Int(1, 128), "1", AUTO),
    (IoThreadsAlwaysActive, "io-threads-always-active", "", Bool, "no", HIDDEN),
    (IoThreadsDoReads, "io-threads-do-reads", "", Bool, "no", IMMUTABLE | LATER),
    (IoUring, "io-uring", "", Bool, "yes", MUTABLE),
    (JemallocBgThread, "jemalloc-bg-thread", "", Bool, "yes", MUTABLE),
    (KeyLoadDelay, "key-load-delay", "", Int(INT_MIN, INT_MAX), "0", HIDDEN),
    (LatencyMonitorThreshold, "latency-monitor-threshold", "", Int(0, LONG_MAX), "0", MUTABLE),
    (LatencyTracking, "latency-tracking", "", Bool, "yes", MUTABLE),
    (LatencyTrackingInfoPercentiles, "latency-tracking-info-percentiles", "", Percentiles, "50 99 99.9", MULTI),
    (LazyfreeLazyEviction, "lazyfree-lazy-eviction", "", Bool, "no", MUTABLE),
    (LazyfreeLazyExpire, "lazyfree-lazy-expire", "", Bool, "no", MUTABLE),
    (LazyfreeLazyServerDel, "lazyfree-lazy-server-del", "", Bool, "no", MUTABLE),
    (LazyfreeLazyUserDel, "lazyfree-lazy-user-del", "", Bool, "no", MUTABLE),
    (LazyfreeLazyUserFlush, "lazyfree-lazy-user-flush", "", Bool, "no", MUTABLE),
    (LfuDecayTime, "lfu-decay-time", "", Int(0, INT_MAX), "1", MUTABLE),
    (LfuLogFactor, "lfu-log-factor", "", Int(0, INT_MAX), "10", MUTABLE),
    (ListCompressDepth, "list-compress-depth", "", Int(0, INT_MAX), "0", LATER),
    (ListMaxListpackSize, "list-max-listpack-size", "list-max-ziplist-size", Int(INT_MIN, INT_MAX), "-2", MUTABLE),
    (LoadingProcessEventsIntervalBytes, "loading-process-events-interval-bytes", "", Int(1024, INT_MAX), "2097152", HIDDEN),
    (LocaleCollate, "locale-collate", "", Text(Check::Any), "", LATER),
    (Logfile, "logfile", "", Text(Check::Any), "", IMMUTABLE),
    (Loglevel, "loglevel", "", Enum(LOGLEVEL), "notice", MUTABLE),
    (Masterauth, "masterauth", "", OptionalText(Check::Any), "", SENSITIVE),
    (Masteruser, "masteruser", "", OptionalText(Check::Any), "", SENSITIVE),
    (Maxclients, "maxclients", "", Int(1, UINT_MAX), "10000", MUTABLE),
    (Maxmemory, "maxmemory", "", Memory(0, ULONG_MAX), "0", MUTABLE),
    (MaxmemoryClients, "maxmemory-clients", "", MemoryOrPercent(100), "0", MUTABLE),
    (MaxmemoryEvictionTenacity, "maxmemory-eviction-tenacity", "", Int(0, 100), "10", MUTABLE),
    (MaxmemoryPolicy, "maxmemory-policy", "", Enum(MAXMEMORY_POLICY), "noeviction", MUTABLE),
    (MaxmemorySamples, "maxmemory-samples", "", Int(1, INT_MAX), "5", MUTABLE),
    (MetricsPort, "metrics-port", "", Int(0, 65535), "0", MUTABLE),
    (MinReplicasMaxLag, "min-replicas-max-lag", "min-slaves-max-lag", Int(0, INT_MAX), "10", MUTABLE),
    (MinReplicasToWrite, "min-replicas-to-write", "min-slaves-to-write", Int(0, INT_MAX), "0", MUTABLE),
    (NoAppendfsyncOnRewrite, "no-appendfsync-on-rewrite", "", Bool, "no", MUTABLE),
    (NotifyKeyspaceEvents, "notify-keyspace-events", "", Events, "", MUTABLE),
    (OomScoreAdj, "oom-score-adj", "", Enum(OOM_SCORE_ADJ), "no", MUTABLE),
    (OomScoreAdjValues, "oom-score-adj-values", "", OomValues, "0 200 800", MULTI),
    (Pidfile, "pidfile", "", OptionalText(Check::Any), "", IMMUTABLE),
    (Port, "port", "", Int(0, 65535), "6379", MUTABLE),
    (ProcTitleTemplate, "proc-title-template", "", Text(Check::ProcTitle), "{title} {listen-addr} {server-mode}", MUTABLE),
    (PropagationErrorBehavior, "propagation-error-behavior", "", Enum(PROPAGATION_ERRORS), "resync", MUTABLE),
    (ProtectedMode, "protected-mode", "", Bool, "yes", MUTABLE),
    (ProtoMaxBulkLen, "proto-max-bulk-len", "", Memory(1 << 20, LONG_MAX), "536870912", MUTABLE),
    (RdbDelSyncFiles, "rdb-del-sync-files", "", Bool, "no", MUTABLE),
    (RdbKeySaveDelay, "rdb-key-save-delay", "", Int(INT_MIN, INT_MAX), "0", HIDDEN),
    (RdbSaveIncrementalFsync, "rdb-save-incremental-fsync", "", Bool, "yes", MUTABLE),
    (RdbSkipUnknown, "rdb-skip-unknown", "", Bool, "no", MUTABLE),
    (Rdbchecksum, "rdbchecksum", "", Bool, "yes", IMMUTABLE),
    (Rdbcompression, "rdbcompression", "", Bool, "yes", MUTABLE),
    (ReplBacklogSize, "repl-backlog-size", "", Memory(1, LONG_MAX), "1048576", MUTABLE),
    (ReplBacklogTtl, "repl-backlog-ttl", "", Int(0, LONG_MAX), "3600", MUTABLE),
    (ReplDisableTcpNodelay, "repl-disable-tcp-nodelay", "", Bool, "no", MUTABLE),
    (ReplDisklessLoad, "repl-diskless-load", "", Enum(DISKLESS_LOAD), "on-empty-db", DENY_LOADING),
    (ReplDisklessSync, "repl-diskless-sync", "", Bool, "yes", MUTABLE),
    (ReplDisklessSyncDelay, "repl-diskless-sync-delay", "", Int(0, INT_MAX), "5", MUTABLE),
    (ReplDisklessSyncMaxReplicas, "repl-diskless-sync-max-replicas", "", Int(0, INT_MAX), "0", MUTABLE),
    (ReplLagPatience, "repl-lag-patience", "", Int(0, LONG_MAX), "0", MUTABLE),
    (ReplPingReplicaPeriod, "repl-ping-replica-period", "repl-ping-slave-period", Int(1, INT_MAX), "10", MUTABLE),
    (ReplTimeout, "repl-timeout", "", Int(1, INT_MAX), "60", MUTABLE),
    (ReplicaAnnounceIp, "replica-announce-ip", "slave-announce-ip", OptionalText(Check::Any), "", MUTABLE),
    (ReplicaAnnouncePort, "replica-announce-port", "slave-announce-port", Int(0, 65535), "0", MUTABLE),
    (ReplicaAnnounced, "replica-announced", "", Bool, "yes", MUTABLE),
    (ReplicaIgnoreDiskWriteErrors, "replica-ignore-disk-write-errors", "", Bool, "no", LATER),
    (ReplicaIgnoreMaxmemory, "replica-ignore-maxmemory", "slave-ignore-maxmemory", Bool, "yes", MUTABLE),
    (ReplicaLazyFlush, "replica-lazy-flush", "slave-lazy-flush", Bool, "no", MUTABLE),
    (ReplicaPriority, "replica-priority", "slave-priority", Int(0, INT_MAX), "100", MUTABLE),
    (ReplicaReadOnly, "replica-read-only", "slave-read-only", Bool, "yes", MUTABLE),
    (ReplicaServeStaleData, "replica-serve-stale-data", "slave-serve-stale-data", Bool, "yes", MUTABLE),
    (Replicaof, "replicaof", "slaveof", ReplicaOf, "no one", IMMUTABLE | MULTI),
    (ReqResLogfile, "req-res-logfile", "", OptionalText(Check::Any), "", IMMUTABLE | HIDDEN | LATER),
    (Requirepass, "requirepass", "", OptionalText(Check::Any), "", SENSITIVE),
    (SanitizeDumpPayload, "sanitize-dump-payload", "", Enum(SANITIZE_DUMP), "no", MUTABLE),
    (Save, "save", "", Save, "3600 1 300 100 60 10000", MULTI),
    (ServerCpulist, "server_cpulist", "", OptionalText(Check::Any), "", IMMUTABLE),
    (SetMaxIntsetEntries, "set-max-intset-entries", "", Int(0, LONG_MAX), "512", MUTABLE),
    (SetMaxListpackEntries, "set-max-listpack-entries", "", Int(0, LONG_MAX), "128", MUTABLE),
    (SetMaxListpackValue, "set-max-listpack-value", "", Int(0, LONG_MAX), "64", MUTABLE),
    (SetProcTitle, "set-proc-title", "", Bool, "yes", IMMUTABLE),
    (ShutdownOnSigint, "shutdown-on-sigint", "", Enum(SHUTDOWN_ON_SIGNAL), "default", MULTI),
    (ShutdownOnSigterm, "shutdown-on-sigterm", "", Enum(SHUTDOWN_ON_SIGNAL), "default", MULTI),
    (ShutdownTimeout, "shutdown-timeout", "", Int(0, INT_MAX), "10", MUTABLE),
    (SlowlogLogSlowerThan, "slowlog-log-slower-than", "", Int(-1, LONG_MAX), "10000", MUTABLE),
    (SlowlogMaxLen, "slowlog-max-len", "", Int(0, LONG_MAX), "128", MUTABLE),
    (SocketMarkId, "socket-mark-id", "", Int(0, UINT_MAX), "0", IMMUTABLE),
    (StopWritesOnBgsaveError, "stop-writes-on-bgsave-error", "", Bool, "yes", MUTABLE),
    (StreamNodeMaxBytes, "stream-node-max-bytes", "", Memory(0, LONG_MAX), "4096", MUTABLE),
    (StreamNodeMaxEntries, "stream-node-max-entries", "", Int(0, LONG_MAX), "100", MUTABLE),
    (Supervised, "supervised", "", Enum(SUPERVISED), "no", IMMUTABLE),
    (SyslogEnabled, "syslog-enabled", "", Bool, "no", IMMUTABLE),
    (SyslogFacility, "syslog-facility", "", Enum(SYSLOG_FACILITY), "local0", IMMUTABLE),
    (SyslogIdent, "syslog-ident", "", Text(Check::Any), "redis", IMMUTABLE),
    (TcpBacklog, "tcp-backlog", "", Int(0, INT_MAX), "511", IMMUTABLE),
    (TcpKeepalive, "tcp-keepalive", "", Int(0, INT_MAX), "300", MUTABLE),
    (Timeout, "timeout", "", Int(0, INT_MAX), "0", MUTABLE),
    (TlsAuthClients, "tls-auth-clients", "", Enum(TLS_AUTH_CLIENTS), "yes", MUTABLE),
    (TlsCaCertDir, "tls-ca-cert-dir", "", OptionalText(Check::Any), "", VOLATILE),
    (TlsCaCertFile, "tls-ca-cert-file", "", OptionalText(Check::Any), "", VOLATILE),
    (TlsCertFile, "tls-cert-file", "", OptionalText(Check::Any), "", VOLATILE),
    (TlsCiphers, "tls-ciphers", "", OptionalText(Check::Any), "", MUTABLE),
    (TlsCiphersuites, "tls-ciphersuites", "", OptionalText(Check::Any), "", MUTABLE),
    (TlsClientCertFile, "tls-client-cert-file", "", OptionalText(Check::Any), "", VOLATILE),
    (TlsClientKeyFile, "tls-client-key-file", "", OptionalText(Check::Any), "", VOLATILE),
    (TlsClientKeyFilePass, "tls-client-key-file-pass", "", OptionalText(Check::Any), "", SENSITIVE),
    (TlsCluster, "tls-cluster", "", Bool, "no", MUTABLE),
    (TlsDhParamsFile, "tls-dh-params-file", "", OptionalText(Check::Any), "", LATER),
    (TlsKeyFile, "tls-key-file", "", OptionalText(Check::Any), "", VOLATILE),
    (TlsKeyFilePass, "tls-key-file-pass", "", OptionalText(Check::Any), "", SENSITIVE),
    (TlsPort, "tls-port", "", Int(0, 65535), "0", MUTABLE),
    (TlsPreferServerCiphers, "tls-prefer-server-ciphers", "", Bool, "no", MUTABLE),
    (TlsProtocols, "tls-protocols", "", OptionalText(Check::Any), "", MUTABLE),
    (TlsReplication, "tls-replication", "", Bool, "no", MUTABLE),
    (TlsSessionCacheSize, "tls-session-cache-size", "", Int(0, INT_MAX), "20480", MUTABLE),
    (TlsSessionCacheTimeout, "tls-session-cache-timeout", "", Int(0, INT_MAX), "300", MUTABLE),
    (TlsSessionCaching, "tls-session-caching", "", Bool, "yes", MUTABLE),
    (TrackingTableMaxKeys, "tracking-table-max-keys", "", Int(0, LONG_MAX), "1000000", MUTABLE),
    (Unixsocket, "unixsocket", "", OptionalText(Check::Any), "", IMMUTABLE),
    (Unixsocketperm, "unixsocketperm", "", Octal(0o777), "0", IMMUTABLE),
    (UseExitOnPanic, "use-exit-on-panic", "", Bool, "no", HIDDEN),
    (WatchdogPeriod, "watchdog-period", "", Int(0, INT_MAX), "0", HIDDEN | LATER),
    (ZsetMaxListpackEntries, "zset-max-listpack-entries", "zset-max-ziplist-entries", Int(0, LONG_MAX), "128", MUTABLE),
    (ZsetMaxListpackValue, "zset-max-listpack-value", "zset-max-ziplist-value", Memory(0, LONG_MAX), "64", MUTABLE),
}
