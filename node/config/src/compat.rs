//! Deprecated items, kept so that existing programs compile.
//!
//! Programs may match [`OptionId`] exhaustively, so it never gets new variants. The items that use
//! `OptionId` treat an option without a variant as unknown.

#![allow(deprecated, reason = "these items refer to each other")]

use std::fmt;

use crate::config::redact;
use crate::error::lossy;
use crate::options::{self, Definition, Id};
use crate::{Config, Flags, Kind, SetContext, SetError, Value};

#[doc(hidden)]
#[deprecated = "renamed to `UnresolvedAddress`"]
pub type Seed = crate::UnresolvedAddress;

#[doc(hidden)]
#[deprecated = "renamed to `UnresolvedAddress`"]
pub type NamedPlace = crate::UnresolvedAddress;

#[doc(hidden)]
#[deprecated = "renamed to `parse_cpu_list`"]
#[must_use]
pub fn processors(list: &str) -> Option<Vec<usize>> {
    crate::parse_cpu_list(list)
}

#[doc(hidden)]
#[deprecated = "renamed to `split_args`"]
#[must_use]
pub fn split_words(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    crate::split_args(line)
}

impl Flags {
    #[doc(hidden)]
    #[deprecated = "renamed to `UNIMPLEMENTED`"]
    pub const LATER: Self = Self::UNIMPLEMENTED;
}

impl Definition {
    #[doc(hidden)]
    #[deprecated = "renamed to `is_implemented`"]
    #[must_use]
    pub const fn is_built(&self) -> bool {
        self.is_implemented()
    }
}

/// An option's index in [`TABLE`].
///
/// This enum is frozen: options added later have only an [`Id`].
#[doc(hidden)]
#[deprecated = "use the constants in `options`, or `options::Id`"]
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub enum OptionId {
    AclPubsubDefault = 0,
    Aclfile = 1,
    AcllogMaxLen = 2,
    ActiveDefragCycleMax = 3,
    ActiveDefragCycleMin = 4,
    ActiveDefragIgnoreBytes = 5,
    ActiveDefragMaxScanFields = 6,
    ActiveDefragThresholdLower = 7,
    ActiveDefragThresholdUpper = 8,
    ActiveExpireEffort = 9,
    Activedefrag = 10,
    Activerehashing = 11,
    AlwaysShowLogo = 12,
    AofDisableAutoGc = 13,
    AofLoadTruncated = 14,
    AofRewriteIncrementalFsync = 15,
    AofTimestampEnabled = 16,
    AofUseRdbPreamble = 17,
    AofRewriteCpulist = 18,
    Appenddirname = 19,
    Appendfilename = 20,
    Appendfsync = 21,
    Appendonly = 22,
    AutoAofRewriteMinSize = 23,
    AutoAofRewritePercentage = 24,
    BgsaveCpulist = 25,
    Bind = 26,
    BindSourceAddr = 27,
    BioCpulist = 28,
    BusyReplyThreshold = 29,
    ClientDefaultResp = 30,
    ClientOutputBufferLimit = 31,
    ClientQueryBufferLimit = 32,
    ClusterAllowCrossSlotKeys = 33,
    ClusterAllowPubsubshardWhenDown = 34,
    ClusterAllowReadsWhenDown = 35,
    ClusterAllowReplicaMigration = 36,
    ClusterAnnounceBusPort = 37,
    ClusterAnnounceHostname = 38,
    ClusterAnnounceHumanNodename = 39,
    ClusterAnnounceIp = 40,
    ClusterAnnouncePort = 41,
    ClusterAnnounceTlsPort = 42,
    ClusterAuth = 43,
    ClusterAuthOtherSecret = 44,
    ClusterAuthSecret = 45,
    ClusterBlacklistTtl = 46,
    ClusterConfigFile = 47,
    ClusterDatabases = 48,
    ClusterElectionDelay = 49,
    ClusterElectionEarlyStart = 50,
    ClusterElectionJitter = 51,
    ClusterElectionRankDelay = 52,
    ClusterElectionTimeout = 53,
    ClusterEnabled = 54,
    ClusterLinkSendbufLimit = 55,
    ClusterLostDataPatience = 56,
    ClusterManualFailoverTimeout = 57,
    ClusterMigrationBarrier = 58,
    ClusterName = 59,
    ClusterNodeTimeout = 60,
    ClusterOutsideHost = 61,
    ClusterPingInterval = 62,
    ClusterPort = 63,
    ClusterPreferredEndpointType = 64,
    ClusterRefusedTimeout = 65,
    ClusterReplicaMigrationDelay = 66,
    ClusterReplicaNoFailover = 67,
    ClusterReplicaValidityFactor = 68,
    ClusterRequireFullCoverage = 69,
    ClusterRosters = 70,
    ClusterSeeds = 71,
    ClusterSlotStatsEnabled = 72,
    CommandlogLargeReplyMaxLen = 73,
    CommandlogLargeRequestMaxLen = 74,
    CommandlogReplyLargerThan = 75,
    CommandlogRequestLargerThan = 76,
    CrashLogEnabled = 77,
    CrashMemcheckEnabled = 78,
    Daemonize = 79,
    Databases = 80,
    Dbfilename = 81,
    Dir = 82,
    DisableThp = 83,
    DynamicHz = 84,
    EnableDebugCommand = 85,
    EnableModuleCommand = 86,
    EnableProtectedConfigs = 87,
    EncodingVersion = 88,
    HashMaxListpackEntries = 89,
    HashMaxListpackValue = 90,
    HllSparseMaxBytes = 91,
    HotkeySamplingPercentage = 92,
    HotkeyTopK = 93,
    HotkeyWindowSeconds = 94,
    Hz = 95,
    IgnoreWarnings = 96,
    IoThreads = 97,
    IoThreadsAlwaysActive = 98,
    IoThreadsDoReads = 99,
    IoUring = 100,
    JemallocBgThread = 101,
    KeyLoadDelay = 102,
    LatencyMonitorThreshold = 103,
    LatencyTracking = 104,
    LatencyTrackingInfoPercentiles = 105,
    LazyfreeLazyEviction = 106,
    LazyfreeLazyExpire = 107,
    LazyfreeLazyServerDel = 108,
    LazyfreeLazyUserDel = 109,
    LazyfreeLazyUserFlush = 110,
    LfuDecayTime = 111,
    LfuLogFactor = 112,
    ListCompressDepth = 113,
    ListMaxListpackSize = 114,
    LoadingProcessEventsIntervalBytes = 115,
    LocaleCollate = 116,
    Logfile = 117,
    Loglevel = 118,
    Masterauth = 119,
    Masteruser = 120,
    Maxclients = 121,
    Maxmemory = 122,
    MaxmemoryClients = 123,
    MaxmemoryEvictionTenacity = 124,
    MaxmemoryPolicy = 125,
    MaxmemorySamples = 126,
    MetricsPort = 127,
    MinReplicasMaxLag = 128,
    MinReplicasToWrite = 129,
    NoAppendfsyncOnRewrite = 130,
    NotifyKeyspaceEvents = 131,
    OomScoreAdj = 132,
    OomScoreAdjValues = 133,
    Pidfile = 134,
    Port = 135,
    ProcTitleTemplate = 136,
    PropagationErrorBehavior = 137,
    ProtectedMode = 138,
    ProtoMaxBulkLen = 139,
    RdbDelSyncFiles = 140,
    RdbKeySaveDelay = 141,
    RdbSaveIncrementalFsync = 142,
    RdbSkipUnknown = 143,
    Rdbchecksum = 144,
    Rdbcompression = 145,
    ReplBacklogSize = 146,
    ReplBacklogTtl = 147,
    ReplDisableTcpNodelay = 148,
    ReplDisklessLoad = 149,
    ReplDisklessSync = 150,
    ReplDisklessSyncDelay = 151,
    ReplDisklessSyncMaxReplicas = 152,
    ReplLagPatience = 153,
    ReplPingReplicaPeriod = 154,
    ReplTimeout = 155,
    ReplicaAnnounceIp = 156,
    ReplicaAnnouncePort = 157,
    ReplicaAnnounced = 158,
    ReplicaIgnoreDiskWriteErrors = 159,
    ReplicaIgnoreMaxmemory = 160,
    ReplicaLazyFlush = 161,
    ReplicaPriority = 162,
    ReplicaReadOnly = 163,
    ReplicaServeStaleData = 164,
    Replicaof = 165,
    ReqResLogfile = 166,
    Requirepass = 167,
    SanitizeDumpPayload = 168,
    Save = 169,
    ServerCpulist = 170,
    SetMaxIntsetEntries = 171,
    SetMaxListpackEntries = 172,
    SetMaxListpackValue = 173,
    SetProcTitle = 174,
    ShutdownOnSigint = 175,
    ShutdownOnSigterm = 176,
    ShutdownTimeout = 177,
    SlowlogLogSlowerThan = 178,
    SlowlogMaxLen = 179,
    SocketMarkId = 180,
    StopWritesOnBgsaveError = 181,
    StreamNodeMaxBytes = 182,
    StreamNodeMaxEntries = 183,
    Supervised = 184,
    SyslogEnabled = 185,
    SyslogFacility = 186,
    SyslogIdent = 187,
    TcpBacklog = 188,
    TcpKeepalive = 189,
    Timeout = 190,
    TlsAuthClients = 191,
    TlsCaCertDir = 192,
    TlsCaCertFile = 193,
    TlsCertFile = 194,
    TlsCiphers = 195,
    TlsCiphersuites = 196,
    TlsClientCertFile = 197,
    TlsClientKeyFile = 198,
    TlsClientKeyFilePass = 199,
    TlsCluster = 200,
    TlsDhParamsFile = 201,
    TlsKeyFile = 202,
    TlsKeyFilePass = 203,
    TlsPort = 204,
    TlsPreferServerCiphers = 205,
    TlsProtocols = 206,
    TlsReplication = 207,
    TlsSessionCacheSize = 208,
    TlsSessionCacheTimeout = 209,
    TlsSessionCaching = 210,
    TrackingTableMaxKeys = 211,
    Unixsocket = 212,
    Unixsocketperm = 213,
    UseExitOnPanic = 214,
    WatchdogPeriod = 215,
    ZsetMaxListpackEntries = 216,
    ZsetMaxListpackValue = 217,
}

/// The definition of an option that has an [`OptionId`].
#[doc(hidden)]
#[deprecated = "use `options::Definition`"]
#[derive(Clone, Copy, Debug)]
pub struct OptionSpec {
    /// The option's identifier.
    pub id: OptionId,
    /// The name that CONFIG REWRITE writes.
    pub name: &'static str,
    /// An older name (`slave-…`, `…-ziplist-…`), or empty.
    pub alias: &'static str,
    /// The syntax of the value.
    pub kind: Kind,
    /// The default value, as text.
    pub default: &'static str,
    /// Restrictions and other attributes.
    pub flags: Flags,
}

impl OptionSpec {
    const fn new(id: OptionId, option: Id) -> Self {
        let definition = option.definition();
        Self {
            id,
            name: definition.name,
            alias: definition.alias,
            kind: definition.kind,
            default: definition.default,
            flags: definition.flags,
        }
    }

    fn of(id: Id) -> Option<&'static Self> {
        TABLE.iter().find(|spec| Id::from(spec.id) == id)
    }

    /// Returns whether the option has an effect in this version.
    #[must_use]
    pub const fn is_built(&self) -> bool {
        !self.flags.contains(Flags::UNIMPLEMENTED)
    }

    /// Returns whether the option takes several arguments.
    #[must_use]
    pub const fn is_multi(&self) -> bool {
        self.flags.contains(Flags::MULTI)
    }

    /// Returns whether the value must be kept out of logs.
    #[must_use]
    pub const fn is_sensitive(&self) -> bool {
        self.flags.contains(Flags::SENSITIVE)
    }
}

/// Finds an option by name, like [`options::find`], but returns `None` for an option that has no
/// [`OptionId`].
#[doc(hidden)]
#[deprecated = "use `options::find`"]
#[must_use]
pub fn lookup(name: &[u8]) -> Option<(&'static OptionSpec, &'static str)> {
    let (definition, spelling) = options::find(name)?;
    Some((OptionSpec::of(definition.id)?, spelling))
}

/// An option that [`Config::set`] changed.
#[doc(hidden)]
#[deprecated = "use `Update`"]
#[derive(Clone, PartialEq)]
pub struct Change {
    /// The option.
    pub id: OptionId,
    /// The name or alias that the caller used.
    pub name: &'static str,
    /// The previous value.
    pub old: Value,
    /// Whether the option has an effect in this version.
    pub built: bool,
}

impl fmt::Debug for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Change")
            .field("id", &self.id)
            .field("name", &self.name)
            .field("old", redact(self.name, &self.old))
            .field("built", &self.built)
            .finish()
    }
}

impl Config {
    /// Returns the stored value of an option.
    #[doc(hidden)]
    #[deprecated = "use `Config::raw`"]
    #[must_use]
    pub fn value(&self, id: OptionId) -> &Value {
        self.raw(id.into())
    }

    /// Returns whether a `yes`/`no` option is on.
    #[doc(hidden)]
    #[deprecated = "use `Config::read`"]
    #[must_use]
    pub fn is_on(&self, id: OptionId) -> bool {
        matches!(self.value(id), Value::Bool(true))
    }

    /// Returns a numeric option, saturated at `i64::MAX`; 0 for other kinds.
    #[doc(hidden)]
    #[deprecated = "use `Config::read`"]
    #[must_use]
    pub fn number(&self, id: OptionId) -> i64 {
        i64::try_from(self.value(id).number()).unwrap_or(i64::MAX)
    }

    /// Returns a numeric option; 0 for negative values and other kinds.
    #[doc(hidden)]
    #[deprecated = "use `Config::read`"]
    #[must_use]
    pub fn size(&self, id: OptionId) -> u64 {
        u64::try_from(self.value(id).number()).unwrap_or(0)
    }

    /// Returns a text option, or `None` if it is unset or empty.
    #[doc(hidden)]
    #[deprecated = "use `Config::read`"]
    #[must_use]
    pub fn text(&self, id: OptionId) -> Option<&[u8]> {
        self.value(id).bytes()
    }

    /// Like [`Config::text`], but converts to UTF-8 and replaces invalid bytes.
    #[doc(hidden)]
    #[deprecated = "use `Config::read`"]
    #[must_use]
    pub fn string(&self, id: OptionId) -> Option<String> {
        self.value(id).string()
    }

    /// Returns the number that represents the keyword of an enumerated option. For an option with
    /// several keywords, returns the bitwise OR of their numbers.
    #[doc(hidden)]
    #[deprecated = "use `Config::read`"]
    #[must_use]
    pub fn word(&self, id: OptionId) -> u32 {
        self.value(id).keyword()
    }

    /// Returns an option as CONFIG GET formats it.
    #[doc(hidden)]
    #[deprecated = "use `Config::display`"]
    #[must_use]
    pub fn shown(&self, id: OptionId) -> Vec<u8> {
        self.display(id.into())
    }

    /// Returns whether an option has its default value.
    #[doc(hidden)]
    #[deprecated = "use `Config::has_default`"]
    #[must_use]
    pub fn is_default(&self, id: OptionId) -> bool {
        self.has_default(id.into())
    }

    /// Like [`Config::update`], for options that have an [`OptionId`].
    ///
    /// # Errors
    /// As for `update`. An option without an `OptionId` is [`SetError::Unknown`], because no
    /// [`Change`] could describe or undo it.
    #[doc(hidden)]
    #[deprecated = "use `Config::update`"]
    pub fn set(
        &mut self,
        pairs: &[(&[u8], &[u8])],
        context: SetContext,
    ) -> Result<Vec<Change>, SetError> {
        let lacks_option_id = |name| options::find(name).is_some() && lookup(name).is_none();
        if let Some((name, _)) = pairs.iter().find(|(name, _)| lacks_option_id(name)) {
            return Err(SetError::Unknown(lossy(name)));
        }
        let updates = self.update(pairs, context)?.into_iter();
        let changes = updates.filter_map(|update| {
            let spec = OptionSpec::of(update.id)?;
            Some(Change {
                id: spec.id,
                name: update.name,
                old: update.old,
                built: spec.is_built(),
            })
        });
        Ok(changes.collect())
    }

    /// Restores the values that [`Config::set`] replaced.
    #[doc(hidden)]
    #[deprecated = "use `Config::revert`"]
    pub fn undo(&mut self, changes: Vec<Change>) {
        for change in changes.into_iter().rev() {
            self.put(change.id.into(), change.old);
        }
    }
}

macro_rules! frozen {
    ($($variant:ident => $id:ident,)*) => {
        /// The options that have an [`OptionId`], sorted by name and indexed by it.
        #[doc(hidden)]
        #[deprecated = "use `options::all`, which includes later options"]
        pub static TABLE: &[OptionSpec] = &[$(OptionSpec::new(OptionId::$variant, Id::$id),)*];

        impl From<OptionId> for Id {
            fn from(id: OptionId) -> Self {
                match id {
                    $(OptionId::$variant => Self::$id,)*
                }
            }
        }
    };
}

frozen! {
    AclPubsubDefault => ACL_PUBSUB_DEFAULT,
    Aclfile => ACLFILE,
    AcllogMaxLen => ACLLOG_MAX_LEN,
    ActiveDefragCycleMax => ACTIVE_DEFRAG_CYCLE_MAX,
    ActiveDefragCycleMin => ACTIVE_DEFRAG_CYCLE_MIN,
    ActiveDefragIgnoreBytes => ACTIVE_DEFRAG_IGNORE_BYTES,
    ActiveDefragMaxScanFields => ACTIVE_DEFRAG_MAX_SCAN_FIELDS,
    ActiveDefragThresholdLower => ACTIVE_DEFRAG_THRESHOLD_LOWER,
    ActiveDefragThresholdUpper => ACTIVE_DEFRAG_THRESHOLD_UPPER,
    ActiveExpireEffort => ACTIVE_EXPIRE_EFFORT,
    Activedefrag => ACTIVEDEFRAG,
    Activerehashing => ACTIVEREHASHING,
    AlwaysShowLogo => ALWAYS_SHOW_LOGO,
    AofDisableAutoGc => AOF_DISABLE_AUTO_GC,
    AofLoadTruncated => AOF_LOAD_TRUNCATED,
    AofRewriteIncrementalFsync => AOF_REWRITE_INCREMENTAL_FSYNC,
    AofTimestampEnabled => AOF_TIMESTAMP_ENABLED,
    AofUseRdbPreamble => AOF_USE_RDB_PREAMBLE,
    AofRewriteCpulist => AOF_REWRITE_CPULIST,
    Appenddirname => APPENDDIRNAME,
    Appendfilename => APPENDFILENAME,
    Appendfsync => APPENDFSYNC,
    Appendonly => APPENDONLY,
    AutoAofRewriteMinSize => AUTO_AOF_REWRITE_MIN_SIZE,
    AutoAofRewritePercentage => AUTO_AOF_REWRITE_PERCENTAGE,
    BgsaveCpulist => BGSAVE_CPULIST,
    Bind => BIND,
    BindSourceAddr => BIND_SOURCE_ADDR,
    BioCpulist => BIO_CPULIST,
    BusyReplyThreshold => BUSY_REPLY_THRESHOLD,
    ClientDefaultResp => CLIENT_DEFAULT_RESP,
    ClientOutputBufferLimit => CLIENT_OUTPUT_BUFFER_LIMIT,
    ClientQueryBufferLimit => CLIENT_QUERY_BUFFER_LIMIT,
    ClusterAllowCrossSlotKeys => CLUSTER_ALLOW_CROSS_SLOT_KEYS,
    ClusterAllowPubsubshardWhenDown => CLUSTER_ALLOW_PUBSUBSHARD_WHEN_DOWN,
    ClusterAllowReadsWhenDown => CLUSTER_ALLOW_READS_WHEN_DOWN,
    ClusterAllowReplicaMigration => CLUSTER_ALLOW_REPLICA_MIGRATION,
    ClusterAnnounceBusPort => CLUSTER_ANNOUNCE_BUS_PORT,
    ClusterAnnounceHostname => CLUSTER_ANNOUNCE_HOSTNAME,
    ClusterAnnounceHumanNodename => CLUSTER_ANNOUNCE_HUMAN_NODENAME,
    ClusterAnnounceIp => CLUSTER_ANNOUNCE_IP,
    ClusterAnnouncePort => CLUSTER_ANNOUNCE_PORT,
    ClusterAnnounceTlsPort => CLUSTER_ANNOUNCE_TLS_PORT,
    ClusterAuth => CLUSTER_AUTH,
    ClusterAuthOtherSecret => CLUSTER_AUTH_OTHER_SECRET,
    ClusterAuthSecret => CLUSTER_AUTH_SECRET,
    ClusterBlacklistTtl => CLUSTER_BLACKLIST_TTL,
    ClusterConfigFile => CLUSTER_CONFIG_FILE,
    ClusterDatabases => CLUSTER_DATABASES,
    ClusterElectionDelay => CLUSTER_ELECTION_DELAY,
    ClusterElectionEarlyStart => CLUSTER_ELECTION_EARLY_START,
    ClusterElectionJitter => CLUSTER_ELECTION_JITTER,
    ClusterElectionRankDelay => CLUSTER_ELECTION_RANK_DELAY,
    ClusterElectionTimeout => CLUSTER_ELECTION_TIMEOUT,
    ClusterEnabled => CLUSTER_ENABLED,
    ClusterLinkSendbufLimit => CLUSTER_LINK_SENDBUF_LIMIT,
    ClusterLostDataPatience => CLUSTER_LOST_DATA_PATIENCE,
    ClusterManualFailoverTimeout => CLUSTER_MANUAL_FAILOVER_TIMEOUT,
    ClusterMigrationBarrier => CLUSTER_MIGRATION_BARRIER,
    ClusterName => CLUSTER_NAME,
    ClusterNodeTimeout => CLUSTER_NODE_TIMEOUT,
    ClusterOutsideHost => CLUSTER_OUTSIDE_HOST,
    ClusterPingInterval => CLUSTER_PING_INTERVAL,
    ClusterPort => CLUSTER_PORT,
    ClusterPreferredEndpointType => CLUSTER_PREFERRED_ENDPOINT_TYPE,
    ClusterRefusedTimeout => CLUSTER_REFUSED_TIMEOUT,
    ClusterReplicaMigrationDelay => CLUSTER_REPLICA_MIGRATION_DELAY,
    ClusterReplicaNoFailover => CLUSTER_REPLICA_NO_FAILOVER,
    ClusterReplicaValidityFactor => CLUSTER_REPLICA_VALIDITY_FACTOR,
    ClusterRequireFullCoverage => CLUSTER_REQUIRE_FULL_COVERAGE,
    ClusterRosters => CLUSTER_ROSTERS,
    ClusterSeeds => CLUSTER_SEEDS,
    ClusterSlotStatsEnabled => CLUSTER_SLOT_STATS_ENABLED,
    CommandlogLargeReplyMaxLen => COMMANDLOG_LARGE_REPLY_MAX_LEN,
    CommandlogLargeRequestMaxLen => COMMANDLOG_LARGE_REQUEST_MAX_LEN,
    CommandlogReplyLargerThan => COMMANDLOG_REPLY_LARGER_THAN,
    CommandlogRequestLargerThan => COMMANDLOG_REQUEST_LARGER_THAN,
    CrashLogEnabled => CRASH_LOG_ENABLED,
    CrashMemcheckEnabled => CRASH_MEMCHECK_ENABLED,
    Daemonize => DAEMONIZE,
    Databases => DATABASES,
    Dbfilename => DBFILENAME,
    Dir => DIR,
    DisableThp => DISABLE_THP,
    DynamicHz => DYNAMIC_HZ,
    EnableDebugCommand => ENABLE_DEBUG_COMMAND,
    EnableModuleCommand => ENABLE_MODULE_COMMAND,
    EnableProtectedConfigs => ENABLE_PROTECTED_CONFIGS,
    EncodingVersion => ENCODING_VERSION,
    HashMaxListpackEntries => HASH_MAX_LISTPACK_ENTRIES,
    HashMaxListpackValue => HASH_MAX_LISTPACK_VALUE,
    HllSparseMaxBytes => HLL_SPARSE_MAX_BYTES,
    HotkeySamplingPercentage => HOTKEY_SAMPLING_PERCENTAGE,
    HotkeyTopK => HOTKEY_TOP_K,
    HotkeyWindowSeconds => HOTKEY_WINDOW_SECONDS,
    Hz => HZ,
    IgnoreWarnings => IGNORE_WARNINGS,
    IoThreads => IO_THREADS,
    IoThreadsAlwaysActive => IO_THREADS_ALWAYS_ACTIVE,
    IoThreadsDoReads => IO_THREADS_DO_READS,
    IoUring => IO_URING,
    JemallocBgThread => JEMALLOC_BG_THREAD,
    KeyLoadDelay => KEY_LOAD_DELAY,
    LatencyMonitorThreshold => LATENCY_MONITOR_THRESHOLD,
    LatencyTracking => LATENCY_TRACKING,
    LatencyTrackingInfoPercentiles => LATENCY_TRACKING_INFO_PERCENTILES,
    LazyfreeLazyEviction => LAZYFREE_LAZY_EVICTION,
    LazyfreeLazyExpire => LAZYFREE_LAZY_EXPIRE,
    LazyfreeLazyServerDel => LAZYFREE_LAZY_SERVER_DEL,
    LazyfreeLazyUserDel => LAZYFREE_LAZY_USER_DEL,
    LazyfreeLazyUserFlush => LAZYFREE_LAZY_USER_FLUSH,
    LfuDecayTime => LFU_DECAY_TIME,
    LfuLogFactor => LFU_LOG_FACTOR,
    ListCompressDepth => LIST_COMPRESS_DEPTH,
    ListMaxListpackSize => LIST_MAX_LISTPACK_SIZE,
    LoadingProcessEventsIntervalBytes => LOADING_PROCESS_EVENTS_INTERVAL_BYTES,
    LocaleCollate => LOCALE_COLLATE,
    Logfile => LOGFILE,
    Loglevel => LOGLEVEL,
    Masterauth => MASTERAUTH,
    Masteruser => MASTERUSER,
    Maxclients => MAXCLIENTS,
    Maxmemory => MAXMEMORY,
    MaxmemoryClients => MAXMEMORY_CLIENTS,
    MaxmemoryEvictionTenacity => MAXMEMORY_EVICTION_TENACITY,
    MaxmemoryPolicy => MAXMEMORY_POLICY,
    MaxmemorySamples => MAXMEMORY_SAMPLES,
    MetricsPort => METRICS_PORT,
    MinReplicasMaxLag => MIN_REPLICAS_MAX_LAG,
    MinReplicasToWrite => MIN_REPLICAS_TO_WRITE,
    NoAppendfsyncOnRewrite => NO_APPENDFSYNC_ON_REWRITE,
    NotifyKeyspaceEvents => NOTIFY_KEYSPACE_EVENTS,
    OomScoreAdj => OOM_SCORE_ADJ,
    OomScoreAdjValues => OOM_SCORE_ADJ_VALUES,
    Pidfile => PIDFILE,
    Port => PORT,
    ProcTitleTemplate => PROC_TITLE_TEMPLATE,
    PropagationErrorBehavior => PROPAGATION_ERROR_BEHAVIOR,
    ProtectedMode => PROTECTED_MODE,
    ProtoMaxBulkLen => PROTO_MAX_BULK_LEN,
    RdbDelSyncFiles => RDB_DEL_SYNC_FILES,
    RdbKeySaveDelay => RDB_KEY_SAVE_DELAY,
    RdbSaveIncrementalFsync => RDB_SAVE_INCREMENTAL_FSYNC,
    RdbSkipUnknown => RDB_SKIP_UNKNOWN,
    Rdbchecksum => RDBCHECKSUM,
    Rdbcompression => RDBCOMPRESSION,
    ReplBacklogSize => REPL_BACKLOG_SIZE,
    ReplBacklogTtl => REPL_BACKLOG_TTL,
    ReplDisableTcpNodelay => REPL_DISABLE_TCP_NODELAY,
    ReplDisklessLoad => REPL_DISKLESS_LOAD,
    ReplDisklessSync => REPL_DISKLESS_SYNC,
    ReplDisklessSyncDelay => REPL_DISKLESS_SYNC_DELAY,
    ReplDisklessSyncMaxReplicas => REPL_DISKLESS_SYNC_MAX_REPLICAS,
    ReplLagPatience => REPL_LAG_PATIENCE,
    ReplPingReplicaPeriod => REPL_PING_REPLICA_PERIOD,
    ReplTimeout => REPL_TIMEOUT,
    ReplicaAnnounceIp => REPLICA_ANNOUNCE_IP,
    ReplicaAnnouncePort => REPLICA_ANNOUNCE_PORT,
    ReplicaAnnounced => REPLICA_ANNOUNCED,
    ReplicaIgnoreDiskWriteErrors => REPLICA_IGNORE_DISK_WRITE_ERRORS,
    ReplicaIgnoreMaxmemory => REPLICA_IGNORE_MAXMEMORY,
    ReplicaLazyFlush => REPLICA_LAZY_FLUSH,
    ReplicaPriority => REPLICA_PRIORITY,
    ReplicaReadOnly => REPLICA_READ_ONLY,
    ReplicaServeStaleData => REPLICA_SERVE_STALE_DATA,
    Replicaof => REPLICAOF,
    ReqResLogfile => REQ_RES_LOGFILE,
    Requirepass => REQUIREPASS,
    SanitizeDumpPayload => SANITIZE_DUMP_PAYLOAD,
    Save => SAVE,
    ServerCpulist => SERVER_CPULIST,
    SetMaxIntsetEntries => SET_MAX_INTSET_ENTRIES,
    SetMaxListpackEntries => SET_MAX_LISTPACK_ENTRIES,
    SetMaxListpackValue => SET_MAX_LISTPACK_VALUE,
    SetProcTitle => SET_PROC_TITLE,
    ShutdownOnSigint => SHUTDOWN_ON_SIGINT,
    ShutdownOnSigterm => SHUTDOWN_ON_SIGTERM,
    ShutdownTimeout => SHUTDOWN_TIMEOUT,
    SlowlogLogSlowerThan => SLOWLOG_LOG_SLOWER_THAN,
    SlowlogMaxLen => SLOWLOG_MAX_LEN,
    SocketMarkId => SOCKET_MARK_ID,
    StopWritesOnBgsaveError => STOP_WRITES_ON_BGSAVE_ERROR,
    StreamNodeMaxBytes => STREAM_NODE_MAX_BYTES,
    StreamNodeMaxEntries => STREAM_NODE_MAX_ENTRIES,
    Supervised => SUPERVISED,
    SyslogEnabled => SYSLOG_ENABLED,
    SyslogFacility => SYSLOG_FACILITY,
    SyslogIdent => SYSLOG_IDENT,
    TcpBacklog => TCP_BACKLOG,
    TcpKeepalive => TCP_KEEPALIVE,
    Timeout => TIMEOUT,
    TlsAuthClients => TLS_AUTH_CLIENTS,
    TlsCaCertDir => TLS_CA_CERT_DIR,
    TlsCaCertFile => TLS_CA_CERT_FILE,
    TlsCertFile => TLS_CERT_FILE,
    TlsCiphers => TLS_CIPHERS,
    TlsCiphersuites => TLS_CIPHERSUITES,
    TlsClientCertFile => TLS_CLIENT_CERT_FILE,
    TlsClientKeyFile => TLS_CLIENT_KEY_FILE,
    TlsClientKeyFilePass => TLS_CLIENT_KEY_FILE_PASS,
    TlsCluster => TLS_CLUSTER,
    TlsDhParamsFile => TLS_DH_PARAMS_FILE,
    TlsKeyFile => TLS_KEY_FILE,
    TlsKeyFilePass => TLS_KEY_FILE_PASS,
    TlsPort => TLS_PORT,
    TlsPreferServerCiphers => TLS_PREFER_SERVER_CIPHERS,
    TlsProtocols => TLS_PROTOCOLS,
    TlsReplication => TLS_REPLICATION,
    TlsSessionCacheSize => TLS_SESSION_CACHE_SIZE,
    TlsSessionCacheTimeout => TLS_SESSION_CACHE_TIMEOUT,
    TlsSessionCaching => TLS_SESSION_CACHING,
    TrackingTableMaxKeys => TRACKING_TABLE_MAX_KEYS,
    Unixsocket => UNIXSOCKET,
    Unixsocketperm => UNIXSOCKETPERM,
    UseExitOnPanic => USE_EXIT_ON_PANIC,
    WatchdogPeriod => WATCHDOG_PERIOD,
    ZsetMaxListpackEntries => ZSET_MAX_LISTPACK_ENTRIES,
    ZsetMaxListpackValue => ZSET_MAX_LISTPACK_VALUE,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deprecated_option_id_enum_keeps_its_218_variants_and_each_matches_an_option_name() {
        // `TABLE` contains every variant: it is generated from the same list as the exhaustive
        // `match` in `From<OptionId> for Id`.
        assert_eq!(TABLE.len(), 218, "OptionId is frozen");
        assert!(TABLE.is_sorted_by(|a, b| a.name < b.name));
        let config = Config::new();
        for (index, spec) in TABLE.iter().enumerate() {
            assert_eq!(spec.id as usize, index, "{}", spec.name);
            let variant = format!("{:?}", spec.id).to_lowercase();
            assert_eq!(variant, spec.name.replace(['-', '_'], ""));
            assert_eq!(lookup(spec.name.as_bytes()).unwrap().0.id, spec.id);
            let expected = [(spec.name.into(), config.shown(spec.id))];
            assert_eq!(config.get(&[spec.name.as_bytes()]), expected);
            assert!(config.is_default(spec.id));
        }
    }

    /// A newer option is one without an `OptionId` variant.
    #[test]
    fn deprecated_config_api_rejects_newer_options_as_unknown() {
        assert!(TABLE.iter().all(|spec| spec.name != "a-test-period"));
        assert!(lookup(b"a-test-period").is_none());
        let mut config = Config::new();
        let pairs: [(&[u8], &[u8]); 2] = [(b"port", b"1"), (b"a-test-period", b"4")];
        let result = config.set(&pairs, SetContext::default());
        assert_eq!(result, Err(SetError::Unknown("a-test-period".into())));
        assert_eq!(config, Config::new());
    }

    #[test]
    fn option_change_made_through_the_deprecated_api_can_be_undone() {
        let mut config = Config::new();
        let changes = config.set(&[(b"slave-priority", b"7")], SetContext::default());
        let expected = vec![Change {
            id: OptionId::ReplicaPriority,
            name: "slave-priority",
            old: Value::Number(100),
            built: true,
        }];
        assert_eq!(changes.unwrap(), expected);
        assert_eq!(config.size(OptionId::ReplicaPriority), 7);
        config.undo(expected);
        assert_eq!(config, Config::new());
    }

    #[test]
    fn deprecated_getters_return_the_option_value_or_zero_for_an_option_of_another_type() {
        let config = Config::new();
        assert!(config.is_on(OptionId::ProtectedMode));
        assert_eq!(config.number(OptionId::ListMaxListpackSize), -2);
        assert_eq!(config.size(OptionId::ListMaxListpackSize), 0);
        assert_eq!(config.word(OptionId::MaxmemoryPolicy), 7);
        assert_eq!(config.string(OptionId::Dbfilename).unwrap(), "dump.rdb");
        assert_eq!(config.text(OptionId::Logfile), None);
        assert_eq!(config.number(OptionId::Dbfilename), 0);
    }
}
