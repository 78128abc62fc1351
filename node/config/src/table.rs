//! The table of options, used by configuration files and by CONFIG GET, SET and REWRITE.
//!
//! An entry is `(CONSTANT: type, name, alias, format, default, flags)`, optionally followed by
//! `=> getter`. Entries are sorted by name. `UNIMPLEMENTED` marks an option that is stored but has
//! no effect, and logs a warning; remove the flag in the commit that implements the option. `SILENT`
//! omits the warning, and is only for options whose effect no client or operator could miss.
//!
//! The first paragraph of an entry's doc comment is the option's description in the manual, which
//! `reference.rs` generates. State what the option controls, and the unit of a plain number.

use core::time::Duration;

use shoal_slots::{ClusterAuth, EndpointType, UnresolvedAddress};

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
const UNIMPLEMENTED: u16 = Flags::UNIMPLEMENTED.0;
const SILENT: u16 = Flags::SILENT.0;
const LENIENT: u16 = Flags::LENIENT.0;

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
        /// Assigns each option its index in the table.
        #[allow(non_camel_case_types, clippy::upper_case_acronyms, reason = "named as the constants")]
        enum OptionIndex { $($(#[cfg($cfg)])? $id,)* }

        pub(crate) static DEFINITIONS: &[Definition] = &[$($(#[cfg($cfg)])? {
            let Format::<$ty> { kind, validate, .. } = $format;
            let (id, flags) = (Id::$id, Flags($flags));
            Definition { id, name: $name, alias: $alias, kind, default: $default, flags, validate }
        },)*];

        /// The lines of each option's doc comment, in the order of `DEFINITIONS`.
        #[cfg(test)]
        pub(crate) static DOC_COMMENTS: &[&[&str]] = &[$(&[$($doc),*],)*];

        impl Id {$(
            #[doc = concat!("The `", $name, "` option.")]
            $(#[cfg($cfg)])?
            pub const $id: Self = Self(OptionIndex::$id as u16);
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
    // A test-only option that has no variant in the deprecated `OptionId` enum. Because it sorts
    // first, the table index of every other option differs from its `OptionId` in tests.
    #[cfg(test)]
    (A_TEST_PERIOD: Duration, "a-test-period", "a-test-alias", EVEN_SECONDS, "2", MUTABLE),
    /// Whether new ACL users may access all Pub/Sub channels (`allchannels`) or none
    /// (`resetchannels`).
    (ACL_PUBSUB_DEFAULT: &str, "acl-pubsub-default", "", CHANNEL_DEFAULTS, "resetchannels", MUTABLE),
    /// Path of the file that defines ACL users. If empty, no ACL file is used.
    (ACLFILE: Option<String>, "aclfile", "", TEXT_OR_NONE, "", IMMUTABLE) => aclfile,
    /// Maximum number of entries that `ACL LOG` keeps.
    (ACLLOG_MAX_LEN: usize, "acllog-max-len", "", int(0, LONG_MAX), "128", MUTABLE),
    /// Percentage of one CPU core that active defragmentation uses once fragmentation has reached
    /// `active-defrag-threshold-upper`.
    (ACTIVE_DEFRAG_CYCLE_MAX: u32, "active-defrag-cycle-max", "", int(1, 99), "25", MUTABLE),
    /// Percentage of one CPU core that active defragmentation uses while fragmentation is at
    /// `active-defrag-threshold-lower`.
    (ACTIVE_DEFRAG_CYCLE_MIN: u32, "active-defrag-cycle-min", "", int(1, 99), "1", MUTABLE),
    /// Duration of one step of active defragmentation, in microseconds. Clients wait during a step.
    (ACTIVE_DEFRAG_CYCLE_US: u64, "active-defrag-cycle-us", "", int(0, 100_000), "500", MUTABLE),
    /// Minimum number of bytes lost to fragmentation for active defragmentation to start.
    (ACTIVE_DEFRAG_IGNORE_BYTES: u64, "active-defrag-ignore-bytes", "", memory(1, LONG_MAX), "4194304", MUTABLE),
    /// Has no effect, because collections of every size are defragmented in bounded steps.
    (ACTIVE_DEFRAG_MAX_SCAN_FIELDS: u64, "active-defrag-max-scan-fields", "", int(1, LONG_MAX), "1000", UNIMPLEMENTED),
    /// Minimum fragmentation for active defragmentation to start, as a percentage of the allocated
    /// memory.
    (ACTIVE_DEFRAG_THRESHOLD_LOWER: u32, "active-defrag-threshold-lower", "", int(0, 1000), "10", MUTABLE),
    /// Fragmentation at which active defragmentation uses `active-defrag-cycle-max`, as a percentage
    /// of the allocated memory.
    (ACTIVE_DEFRAG_THRESHOLD_UPPER: u32, "active-defrag-threshold-upper", "", int(0, 1000), "100", MUTABLE),
    /// Effort spent on finding and deleting expired keys in the background. Higher values free
    /// memory sooner and use more CPU.
    (ACTIVE_EXPIRE_EFFORT: u32, "active-expire-effort", "", int(1, 10), "1", MUTABLE) => active_expire_effort,
    /// Whether keys and values are moved out of sparsely used pages, so that the pages can be
    /// returned to the operating system. Takes effect only with jemalloc.
    (ACTIVEDEFRAG: bool, "activedefrag", "", BOOL, "yes", MUTABLE),
    /// Has no effect. Hash tables grow incrementally with each write, so no background rehashing is
    /// needed.
    (ACTIVEREHASHING: bool, "activerehashing", "", BOOL, "yes", UNIMPLEMENTED),
    /// Whether the startup logo is printed even if the server log does not go to a terminal.
    (ALWAYS_SHOW_LOGO: bool, "always-show-logo", "", BOOL, "no", IMMUTABLE) => always_show_logo,
    /// Whether AOF files that a rewrite has made obsolete are kept instead of deleted. For tests.
    (AOF_DISABLE_AUTO_GC: bool, "aof-disable-auto-gc", "", BOOL, "no", HIDDEN),
    /// Has no effect. An AOF with a corrupt end prevents startup until `shoal check-aof --fix` has
    /// repaired it.
    (AOF_LOAD_CORRUPT_TAIL_MAX_SIZE: u64, "aof-load-corrupt-tail-max-size", "", int(0, LONG_MAX), "0", UNIMPLEMENTED | LENIENT),
    /// Whether an AOF that ends in the middle of a command is repaired at startup. With `no`,
    /// startup fails.
    (AOF_LOAD_TRUNCATED: bool, "aof-load-truncated", "", BOOL, "yes", MUTABLE),
    /// Whether an AOF rewrite syncs its file at intervals, instead of only at the end.
    (AOF_REWRITE_INCREMENTAL_FSYNC: bool, "aof-rewrite-incremental-fsync", "", BOOL, "yes", MUTABLE),
    /// Whether timestamp annotations are written to the AOF, for point-in-time recovery.
    (AOF_TIMESTAMP_ENABLED: bool, "aof-timestamp-enabled", "", BOOL, "no", MUTABLE),
    /// Whether an AOF rewrite writes its base file in RDB format instead of as commands.
    (AOF_USE_RDB_PREAMBLE: bool, "aof-use-rdb-preamble", "", BOOL, "yes", MUTABLE),
    /// CPUs for the thread that writes snapshots and AOF base files, if `bgsave_cpulist` is empty.
    (AOF_REWRITE_CPULIST: Option<String>, "aof_rewrite_cpulist", "", optional_text(Check::Any), "", IMMUTABLE),
    /// Name of the directory, inside `dir`, that contains the AOF files.
    (APPENDDIRNAME: String, "appenddirname", "", text(Check::DirNameNotEmpty), "appendonlydir", IMMUTABLE),
    /// Prefix of the names of the AOF files.
    (APPENDFILENAME: String, "appendfilename", "", text(Check::FileNameNotEmpty), "appendonly.aof", IMMUTABLE),
    /// When the AOF is synced to disk: once per second, before each write is acknowledged, or when
    /// the operating system decides.
    (APPENDFSYNC: AppendFsync, "appendfsync", "", FSYNC_POLICIES, "everysec", MUTABLE),
    /// Whether writes are appended to the AOF.
    (APPENDONLY: bool, "appendonly", "", BOOL, "no", DENY_LOADING) => appendonly,
    /// Has no effect, because Shoal has no array type.
    (ARRAY_SLICE_SIZE: u32, "array-slice-size", "", int(256, 65536), "4096", SILENT | LENIENT),
    /// Has no effect, because Shoal has no array type.
    (ARRAY_SPARSE_KMAX: u32, "array-sparse-kmax", "", int(0, 256), "10", SILENT | LENIENT),
    /// Has no effect, because Shoal has no array type.
    (ARRAY_SPARSE_KMIN: u32, "array-sparse-kmin", "", int(0, 256), "5", SILENT | LENIENT),
    /// The commands that the audit log records, as ACL rules. The rules after a word `user:NAME` apply
    /// to that user in addition. Logins and denials are always recorded.
    (AUDIT_COMMANDS: Option<String>, "audit-commands", "", TEXT_OR_NONE, "+@admin +@dangerous +function", IMMUTABLE),
    /// Path of the audit log, or `stdout`. If empty, there is none.
    (AUDIT_LOG: Option<String>, "audit-log", "", TEXT_OR_NONE, "", IMMUTABLE),
    /// Size that the AOF must reach before it is rewritten automatically.
    (AUTO_AOF_REWRITE_MIN_SIZE: u64, "auto-aof-rewrite-min-size", "", memory(0, LONG_MAX), "67108864", MUTABLE),
    /// Growth of the AOF since its last rewrite, in percent, that triggers a new rewrite. `0`
    /// disables automatic rewrites.
    (AUTO_AOF_REWRITE_PERCENTAGE: u64, "auto-aof-rewrite-percentage", "", int(0, INT_MAX), "100", MUTABLE),
    /// Name of the zone in which this node runs. Clients can use the zone to choose a nearby
    /// replica.
    (AVAILABILITY_ZONE: Option<String>, "availability-zone", "", TEXT_OR_NONE, "", MUTABLE),
    /// CPUs for the thread that writes snapshots and AOF base files.
    (BGSAVE_CPULIST: Option<String>, "bgsave_cpulist", "", optional_text(Check::Any), "", IMMUTABLE),
    /// Addresses to listen on. `*` means all IPv4 addresses and `::*` all IPv6 addresses. An
    /// address with the prefix `-` is skipped if it is unavailable.
    (BIND: Vec<String>, "bind", "", ADDRESSES, "* -::*", MULTI) => bind,
    /// Source address of outgoing connections. If empty, the operating system chooses the address.
    (BIND_SOURCE_ADDR: Option<String>, "bind-source-addr", "", optional_text(Check::Any), "", MUTABLE) => bind_source_addr,
    /// CPUs for the background threads that write the AOF and free memory.
    (BIO_CPULIST: Option<String>, "bio_cpulist", "", optional_text(Check::Any), "", IMMUTABLE) => bio_cpulist,
    /// Milliseconds that a script may run before other clients receive `BUSY` errors. `0` means no
    /// limit.
    (BUSY_REPLY_THRESHOLD: Duration, "busy-reply-threshold", "lua-time-limit", millis(0, LONG_MAX), "5000", MUTABLE),
    /// Has no effect. The option applies only to a Redis build that validates its own replies.
    (CLIENT_DEFAULT_RESP: u32, "client-default-resp", "", int(2, 3), "2", IMMUTABLE | HIDDEN | UNIMPLEMENTED),
    /// Limits on a client's unsent output, per class of client (`normal`, `replica` or `pubsub`). A
    /// client is disconnected if it exceeds the hard limit, or exceeds the soft limit for the given
    /// number of seconds. `0` disables a limit.
    ///
    /// The array holds the limits for normal clients, replicas and subscribers, in this order.
    (CLIENT_OUTPUT_BUFFER_LIMIT: [BufferLimit; 3], "client-output-buffer-limit", "", BUFFER_LIMITS, "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60", MULTI) => output_buffer_limits,
    /// Maximum size of a client's unprocessed input. A client that exceeds the limit is
    /// disconnected.
    (CLIENT_QUERY_BUFFER_LIMIT: u64, "client-query-buffer-limit", "", memory(1 << 20, LONG_MAX), "1073741824", MUTABLE) => client_query_buffer_limit,
    /// Whether a command, transaction or script may use keys in several slots, provided that one
    /// node owns all of these slots.
    (CLUSTER_ALLOW_CROSS_SLOT_KEYS: bool, "cluster-allow-cross-slot-keys", "", BOOL, "no", MUTABLE),
    /// Whether sharded Pub/Sub keeps working while the cluster is down.
    (CLUSTER_ALLOW_PUBSUBSHARD_WHEN_DOWN: bool, "cluster-allow-pubsubshard-when-down", "", BOOL, "yes", MUTABLE) => cluster_allow_pubsubshard_when_down,
    /// Whether a node keeps serving reads while the cluster is down.
    (CLUSTER_ALLOW_READS_WHEN_DOWN: bool, "cluster-allow-reads-when-down", "", BOOL, "no", MUTABLE) => cluster_allow_reads_when_down,
    /// Whether a replica may move automatically to a primary that has no replicas.
    (CLUSTER_ALLOW_REPLICA_MIGRATION: bool, "cluster-allow-replica-migration", "", BOOL, "yes", MUTABLE) => cluster_allow_replica_migration,
    /// Cluster bus port that this node advertises to other nodes. `0` advertises the port that the
    /// node listens on.
    (CLUSTER_ANNOUNCE_BUS_PORT: Option<u16>, "cluster-announce-bus-port", "", int(0, 65535), "0", MUTABLE) => cluster_announce_bus_port,
    /// IP address of this node in replies to IPv4 clients. Other nodes keep using the node's own
    /// address.
    (CLUSTER_ANNOUNCE_CLIENT_IPV4: Option<String>, "cluster-announce-client-ipv4", "", IPV4_ADDRESS, "", MUTABLE),
    /// IP address of this node in replies to IPv6 clients. Other nodes keep using the node's own
    /// address.
    (CLUSTER_ANNOUNCE_CLIENT_IPV6: Option<String>, "cluster-announce-client-ipv6", "", IPV6_ADDRESS, "", MUTABLE),
    /// Plaintext port of this node in replies to clients. `0` reports the port that other nodes
    /// use.
    (CLUSTER_ANNOUNCE_CLIENT_PORT: u16, "cluster-announce-client-port", "", int(0, 65535), "0", MUTABLE),
    /// TLS port of this node in replies to clients. `0` reports the port that other nodes use.
    (CLUSTER_ANNOUNCE_CLIENT_TLS_PORT: u16, "cluster-announce-client-tls-port", "", int(0, 65535), "0", MUTABLE),
    /// Host name that this node advertises to other nodes and to clients.
    (CLUSTER_ANNOUNCE_HOSTNAME: Option<String>, "cluster-announce-hostname", "", optional_text(Check::Hostname), "", MUTABLE) => cluster_announce_hostname,
    /// Human-readable name that this node advertises in addition to its node ID.
    (CLUSTER_ANNOUNCE_HUMAN_NODENAME: Option<String>, "cluster-announce-human-nodename", "", optional_text(Check::NodeName), "", MUTABLE) => cluster_announce_human_nodename,
    /// IP address that this node advertises instead of its detected address, for example behind
    /// NAT.
    (CLUSTER_ANNOUNCE_IP: Option<String>, "cluster-announce-ip", "", optional_text(Check::Any), "", MUTABLE) => cluster_announce_ip,
    /// Client port that this node advertises. `0` advertises the port that the node listens on.
    (CLUSTER_ANNOUNCE_PORT: Option<u16>, "cluster-announce-port", "", int(0, 65535), "0", MUTABLE) => cluster_announce_port,
    /// TLS client port that this node advertises. `0` advertises the port that the node listens on.
    (CLUSTER_ANNOUNCE_TLS_PORT: Option<u16>, "cluster-announce-tls-port", "", int(0, 65535), "0", MUTABLE) => cluster_announce_tls_port,
    /// Whether this node is an arbiter: a member without slots or data, whose purpose is to be a
    /// voter.
    (CLUSTER_ARBITER: bool, "cluster-arbiter", "", BOOL, "no", IMMUTABLE),
    /// Authentication on the cluster bus. `require` admits only nodes that have
    /// `cluster-auth-secret`, and `prefer` is the intermediate step toward `require`. Use this
    /// option if the cluster bus has no TLS.
    (CLUSTER_AUTH: ClusterAuth, "cluster-auth", "", AUTH_MODES, "off", MUTABLE) => cluster_auth,
    /// A second secret that `cluster-auth` accepts, for use while the secret is rotated.
    (CLUSTER_AUTH_OTHER_SECRET: Option<Vec<u8>>, "cluster-auth-other-secret", "", CREDENTIAL, "", SENSITIVE),
    /// The shared secret for `cluster-auth`, which must be the same on every node.
    (CLUSTER_AUTH_SECRET: Option<Vec<u8>>, "cluster-auth-secret", "", CREDENTIAL, "", SENSITIVE),
    /// Whether the autopilot runs, which keeps the cluster at its target layout. Needs
    /// `cluster-managed`. The configuration file only initializes this option and the next four; change
    /// them with `shoal apply` or `CLUSTER CONFIG-SET`.
    (CLUSTER_AUTOPILOT: bool, "cluster-autopilot", "", BOOL, "no", MUTABLE),
    /// The quantity that the autopilot evens out between the shards, if any.
    (CLUSTER_AUTOPILOT_BALANCE: &str, "cluster-autopilot-balance", "", BALANCE_MODES, "slots", MUTABLE),
    /// Seconds until the autopilot gives up a failed node.
    (CLUSTER_AUTOPILOT_GRACE: Duration, "cluster-autopilot-grace", "", seconds(1, INT_MAX), "600", MUTABLE),
    /// The number of replicas that the autopilot keeps in each shard. With synchronous replication,
    /// it keeps at least one more than `min-sync-replicas`.
    (CLUSTER_AUTOPILOT_REPLICAS: u16, "cluster-autopilot-replicas", "", int(0, 14), "1", MUTABLE),
    /// The number of shards that the autopilot keeps. With `auto`, it adds a shard when enough
    /// nodes are surplus, and never removes one.
    (CLUSTER_AUTOPILOT_SHARDS: Option<u16>, "cluster-autopilot-shards", "", SHARD_COUNT, "auto", MUTABLE),
    /// Seconds during which a node removed with `CLUSTER FORGET` cannot rejoin. As in Valkey.
    (CLUSTER_BLACKLIST_TTL: Duration, "cluster-blacklist-ttl", "", seconds(0, INT_MAX), "60", MUTABLE) => cluster_blacklist_ttl,
    /// Has no effect. A standalone server does not count the commands that a cluster would reject.
    (CLUSTER_COMPATIBILITY_SAMPLE_RATIO: u32, "cluster-compatibility-sample-ratio", "", int(0, 100), "0", UNIMPLEMENTED | LENIENT),
    /// Path of the file in which the node stores its ID, its epochs and its view of the cluster.
    (CLUSTER_CONFIG_FILE: Option<String>, "cluster-config-file", "", TEXT_OR_NONE, "nodes.conf", IMMUTABLE),
    /// Action when nodes.conf cannot be saved. With `sync`, the node exits. With `best-effort`, the
    /// node retries, and stops serving while a vote, an epoch or another change that must be
    /// durable is unsaved.
    (CLUSTER_CONFIG_SAVE_BEHAVIOR: &str, "cluster-config-save-behavior", "", SAVE_BEHAVIORS, "sync", LENIENT),
    /// Number of databases in cluster mode, as in Valkey 9. Use the same number on every node. A
    /// sharded database takes about 800 kB once it is used, and a node refuses to start if that
    /// could exceed its memory. With 1, `SELECT` and `MOVE` are refused as in Redis.
    (CLUSTER_DATABASES: u32, "cluster-databases", "", int(1, INT_MAX), "1", IMMUTABLE | HIDDEN),
    /// Fixed delay in milliseconds before a replica of a failed primary requests votes. `0` means
    /// 500 or a quarter of the node timeout, whichever is less.
    (CLUSTER_ELECTION_DELAY: Option<Duration>, "cluster-election-delay", "", nonzero_millis(0, INT_MAX), "0", MUTABLE) => cluster_election_delay,
    /// Whether a replica that is known to rank first among its primary's replicas skips the
    /// election delay. `no` selects the election timing of Redis, including its fixed delays in
    /// place of those derived from the node timeout.
    (CLUSTER_ELECTION_EARLY_START: bool, "cluster-election-early-start", "", BOOL, "yes", MUTABLE) => cluster_election_early_start,
    /// Maximum random addition to the election delay, in milliseconds. `0` means 500 or a quarter
    /// of the node timeout, whichever is less.
    (CLUSTER_ELECTION_JITTER: Option<Duration>, "cluster-election-jitter", "", nonzero_millis(0, INT_MAX), "0", MUTABLE) => cluster_election_jitter,
    /// Milliseconds added to a replica's election delay for each better-ranked replica of the same
    /// primary. `0` means 1000 or half the node timeout, whichever is less.
    (CLUSTER_ELECTION_RANK_DELAY: Option<Duration>, "cluster-election-rank-delay", "", nonzero_millis(0, INT_MAX), "0", MUTABLE) => cluster_election_rank_delay,
    /// Minimum time in milliseconds for which a candidate collects votes. `0` means 500. A
    /// candidate waits for twice the node timeout if that is longer.
    (CLUSTER_ELECTION_TIMEOUT: Option<Duration>, "cluster-election-timeout", "", nonzero_millis(0, INT_MAX), "0", MUTABLE) => cluster_election_timeout,
    /// Whether the node runs in cluster mode.
    (CLUSTER_ENABLED: bool, "cluster-enabled", "", BOOL, "no", IMMUTABLE) => cluster_enabled,
    /// At least three names, of one node each, that form the cluster on their first start. Needs
    /// `cluster-managed`.
    (CLUSTER_FOUNDERS: Vec<UnresolvedAddress>, "cluster-founders", "", SEEDS, "", MULTI | IMMUTABLE),
    /// Maximum size of the unsent output of one cluster bus connection. `0` means no limit.
    (CLUSTER_LINK_SENDBUF_LIMIT: Option<u64>, "cluster-link-sendbuf-limit", "", memory(0, ULONG_MAX), "0", MUTABLE) => cluster_link_sendbuf_limit,
    /// Seconds for which a primary that restarts with missing or older data waits for a replica to
    /// take over. `auto` means no limit on a managed node with an AOF, and 60 otherwise. With `0`,
    /// the primary immediately serves the data that it has.
    (CLUSTER_LOST_DATA_PATIENCE: Option<Duration>, "cluster-lost-data-patience", "", SECONDS_OR_AUTO, "auto", MUTABLE),
    /// Whether this node joins its cluster through `cluster-seeds`, and obeys the shared users,
    /// options and function libraries. Needs `cluster-name` and `cluster-auth require`.
    (CLUSTER_MANAGED: bool, "cluster-managed", "", BOOL, "no", IMMUTABLE),
    /// Time limit in milliseconds for `CLUSTER FAILOVER`, as in Valkey. Raise the limit for slow
    /// links.
    (CLUSTER_MANUAL_FAILOVER_TIMEOUT: Duration, "cluster-manual-failover-timeout", "", millis(1, INT_MAX), "5000", MUTABLE) => cluster_manual_failover_timeout,
    /// Has no effect. The number of gossip entries in a heartbeat cannot be configured.
    (CLUSTER_MESSAGE_GOSSIP_PERC: u32, "cluster-message-gossip-perc", "", int(1, 100), "10", HIDDEN | UNIMPLEMENTED | LENIENT),
    /// Number of replicas that a primary must keep when one of its replicas moves to a primary
    /// without replicas.
    (CLUSTER_MIGRATION_BARRIER: u32, "cluster-migration-barrier", "", int(0, INT_MAX), "1", MUTABLE) => cluster_migration_barrier,
    /// Name of the cluster. Nodes with different cluster names reject each other. Set a name if two
    /// clusters can reach each other.
    (CLUSTER_NAME: Option<String>, "cluster-name", "", optional_text(Check::Any), "", MUTABLE) => cluster_name,
    /// Milliseconds for which a node may be unreachable before other nodes flag it PFAIL (suspected
    /// down).
    (CLUSTER_NODE_TIMEOUT: Duration, "cluster-node-timeout", "", millis(0, LONG_MAX), "15000", MUTABLE) => cluster_node_timeout,
    /// Host at which clients in other networks reach every node, for example through published
    /// container ports. Those clients receive this host, and clients in the nodes' own network
    /// receive the usual addresses.
    (CLUSTER_OUTSIDE_HOST: Option<String>, "cluster-outside-host", "", optional_text(Check::Hostname), "", MUTABLE) => cluster_outside_host,
    /// Milliseconds after a peer's last PONG at which the peer is pinged again. `0` means half the
    /// node timeout. For tests.
    (CLUSTER_PING_INTERVAL: Option<Duration>, "cluster-ping-interval", "", nonzero_millis(0, LONG_MAX), "0", HIDDEN) => cluster_ping_interval,
    /// Port of the cluster bus. `0` means the client port plus 10000.
    (CLUSTER_PORT: Option<u16>, "cluster-port", "", int(0, 65535), "0", IMMUTABLE),
    /// Kind of node address that redirections and topology replies contain.
    (CLUSTER_PREFERRED_ENDPOINT_TYPE: EndpointType, "cluster-preferred-endpoint-type", "", ENDPOINT_TYPES, "ip", MUTABLE) => cluster_preferred_endpoint_type,
    /// Milliseconds for which a node's port must refuse connections before the node is flagged
    /// PFAIL, without waiting for the node timeout. `0` disables this check; 500 gives fast
    /// failovers after a process crash.
    (CLUSTER_REFUSED_TIMEOUT: Option<Duration>, "cluster-refused-timeout", "", nonzero_millis(0, LONG_MAX), "0", MUTABLE) => cluster_refused_timeout,
    /// Milliseconds for which a shard must be without replicas before a replica from another shard
    /// moves to it.
    (CLUSTER_REPLICA_MIGRATION_DELAY: Duration, "cluster-replica-migration-delay", "", millis(0, INT_MAX), "5000", MUTABLE) => cluster_replica_migration_delay,
    /// Whether this replica refrains from automatic failover. Manual failover remains possible.
    (CLUSTER_REPLICA_NO_FAILOVER: bool, "cluster-replica-no-failover", "cluster-slave-no-failover", BOOL, "no", MUTABLE) => cluster_replica_no_failover,
    /// Decides the failover among replicas that have the same replication offset: the one with the
    /// lowest value is promoted.
    (CLUSTER_REPLICA_PRIORITY: u32, "cluster-replica-priority", "", int(0, INT_MAX), "0", MUTABLE),
    /// Maximum time, as a multiple of the node timeout, for which a replica may be disconnected
    /// from its primary and still start an election. `0` means no limit, and so does the default
    /// on a managed node with an AOF.
    (CLUSTER_REPLICA_VALIDITY_FACTOR: u32, "cluster-replica-validity-factor", "cluster-slave-validity-factor", int(0, INT_MAX), "10", MUTABLE) => cluster_replica_validity_factor,
    /// Whether the whole cluster stops serving keys if any slot has no working primary.
    (CLUSTER_REQUIRE_FULL_COVERAGE: bool, "cluster-require-full-coverage", "", BOOL, "yes", MUTABLE) => cluster_require_full_coverage,
    /// Whether nodes exchange rosters (vectors of when each peer was last seen) instead of pinging
    /// every peer. `no` selects the heartbeats of Redis.
    (CLUSTER_ROSTERS: bool, "cluster-rosters", "", BOOL, "yes", MUTABLE) => cluster_rosters,
    /// Host names at which to find cluster members whose addresses have changed, such as
    /// `db1 db2:7000`.
    (CLUSTER_SEEDS: Vec<UnresolvedAddress>, "cluster-seeds", "", SEEDS, "", MULTI) => cluster_seeds,
    /// Has no effect. The option applies to CLUSTER MIGRATION of Redis, which Shoal lacks. See
    /// `slot-migration-max-failover-repl-bytes`.
    (CLUSTER_SLOT_MIGRATION_HANDOFF_MAX_LAG_BYTES: u64, "cluster-slot-migration-handoff-max-lag-bytes", "", memory(0, LONG_MAX), "1048576", UNIMPLEMENTED | LENIENT),
    /// Maximum number of entries in `CLUSTER GETSLOTMIGRATIONS`, as in Valkey. The oldest finished
    /// migrations are dropped first. Running migrations are always listed.
    (CLUSTER_SLOT_MIGRATION_LOG_MAX_LEN: usize, "cluster-slot-migration-log-max-len", "", int(0, LONG_MAX), "1000", MUTABLE),
    /// Has no effect. The option applies to CLUSTER MIGRATION of Redis, which Shoal lacks. See
    /// `cluster-slot-migration-log-max-len`.
    (CLUSTER_SLOT_MIGRATION_MAX_ARCHIVED_TASKS: u32, "cluster-slot-migration-max-archived-tasks", "", int(1, INT_MAX), "32", HIDDEN | UNIMPLEMENTED | LENIENT),
    /// Has no effect. The option applies to CLUSTER MIGRATION of Redis, which Shoal lacks.
    (CLUSTER_SLOT_MIGRATION_SYNC_BUFFER_DRAIN_TIMEOUT: Duration, "cluster-slot-migration-sync-buffer-drain-timeout", "", millis(0, LONG_MAX), "60000", HIDDEN | UNIMPLEMENTED | LENIENT),
    /// Has no effect. The option applies to CLUSTER MIGRATION of Redis, which Shoal lacks.
    (CLUSTER_SLOT_MIGRATION_WRITE_PAUSE_TIMEOUT: Duration, "cluster-slot-migration-write-pause-timeout", "", millis(0, LONG_MAX), "10000", UNIMPLEMENTED | LENIENT),
    /// Whether CPU time and network traffic are recorded per slot for `CLUSTER SLOT-STATS`, as in
    /// Valkey. Adds a small cost to each command. The values `cpu`, `net` and `mem` of Redis 8 are
    /// stored as `yes`, with a warning.
    (CLUSTER_SLOT_STATS_ENABLED: bool, "cluster-slot-stats-enabled", "", BOOL, "no", MUTABLE),
    /// Whether a new cluster starts like one server: with one shard, and 16 unsharded databases.
    /// Needs `cluster-founders`. An existing cluster keeps its layout and its growth. In any
    /// cluster, the option raises `cluster-databases` from 1 to 16.
    (CLUSTER_START_UNSHARDED: bool, "cluster-start-unsharded", "", BOOL, "no", IMMUTABLE),
    /// Databases that each live in one slot, such as `0-15`. Needs `cluster-managed`. The
    /// configuration file only initializes this cluster-wide option, and then implies enough
    /// `cluster-databases`; change it with `shoal apply` or `CLUSTER CONFIG-SET`.
    (CLUSTER_UNSHARDED_DATABASES: shoal_slots::DatabaseSet, "cluster-unsharded-databases", "", DATABASE_NUMBERS, "", IMMUTABLE),
    /// Number of commands with large replies that `COMMANDLOG` keeps. As in Valkey.
    (COMMANDLOG_LARGE_REPLY_MAX_LEN: usize, "commandlog-large-reply-max-len", "", int(0, LONG_MAX), "128", MUTABLE),
    /// Number of large requests that `COMMANDLOG` keeps.
    (COMMANDLOG_LARGE_REQUEST_MAX_LEN: usize, "commandlog-large-request-max-len", "", int(0, LONG_MAX), "128", MUTABLE),
    /// Reply size in bytes above which `COMMANDLOG` records a command. `-1` disables this log. As
    /// in Valkey.
    (COMMANDLOG_REPLY_LARGER_THAN: i64, "commandlog-reply-larger-than", "", int(-1, LONG_MAX), "1048576", MUTABLE),
    /// Request size in bytes above which `COMMANDLOG` records a command. `-1` disables this log.
    /// Pipelines longer than this size execute slightly more slowly.
    (COMMANDLOG_REQUEST_LARGER_THAN: i64, "commandlog-request-larger-than", "", int(-1, LONG_MAX), "1048576", MUTABLE),
    /// Whether a crash writes a detailed report to the server log.
    (CRASH_LOG_ENABLED: bool, "crash-log-enabled", "", BOOL, "yes", MUTABLE) => crash_log_enabled,
    /// Has no effect. Shoal logs a crash report, but runs no memory test.
    (CRASH_MEMCHECK_ENABLED: bool, "crash-memcheck-enabled", "", BOOL, "yes", UNIMPLEMENTED),
    /// Whether the process detaches from its terminal and runs in the background.
    (DAEMONIZE: bool, "daemonize", "", BOOL, "no", IMMUTABLE) => daemonize,
    /// Number of databases outside cluster mode, or with `sentinel-port`. Otherwise,
    /// `cluster-databases` applies, and this option reports its value.
    (DATABASES: u32, "databases", "", int(1, INT_MAX), "16", IMMUTABLE),
    /// Name of the RDB snapshot file, inside `dir`.
    (DBFILENAME: String, "dbfilename", "", text(Check::FileName), "dump.rdb", PROTECTED) => dbfilename,
    /// Has no effect. Valkey's test suite uses the option to label a server.
    (DEBUG_CONTEXT: String, "debug-context", "", text(Check::Any), "", HIDDEN | SILENT | LENIENT),
    /// Working directory, in which the node stores its data files.
    (DIR: String, "dir", "", DIRECTORY, ".", PROTECTED | DENY_LOADING) => dir,
    /// Whether transparent huge pages are disabled for the process.
    (DISABLE_THP: bool, "disable-thp", "", BOOL, "yes", IMMUTABLE) => disable_thp,
    /// Has no effect. A full resync uses one connection, and the primary buffers the writes that
    /// arrive meanwhile.
    (DUAL_CHANNEL_REPLICATION_ENABLED: bool, "dual-channel-replication-enabled", "", BOOL, "no", UNIMPLEMENTED | LENIENT),
    /// Has no effect. Idle clients cost no CPU time, so `hz` is never scaled.
    (DYNAMIC_HZ: bool, "dynamic-hz", "", BOOL, "yes", UNIMPLEMENTED),
    /// Has no effect. The option enables internal checks of Valkey.
    (ENABLE_DEBUG_ASSERT: bool, "enable-debug-assert", "", BOOL, "no", IMMUTABLE | HIDDEN | SILENT | LENIENT),
    /// Which clients may run `DEBUG`: none, all, or those on this machine.
    (ENABLE_DEBUG_COMMAND: Allowed, "enable-debug-command", "", ACCESS_LEVELS, "no", IMMUTABLE) => enable_debug_command,
    /// Which clients may run the `MODULE` subcommands that load and unload modules: none, all, or
    /// those on this machine. Loading always fails, because Shoal does not support modules.
    (ENABLE_MODULE_COMMAND: Allowed, "enable-module-command", "", ACCESS_LEVELS, "no", IMMUTABLE) => enable_module_command,
    /// Which clients may change protected options, such as `dir`, with `CONFIG SET`: none, all, or
    /// those on this machine.
    (ENABLE_PROTECTED_CONFIGS: Allowed, "enable-protected-configs", "", ACCESS_LEVELS, "no", IMMUTABLE) => enable_protected_configs,
    /// Server version whose encodings Shoal imitates. `7.0` selects the encodings and number
    /// formatting of Redis 7.0, for clients that depend on those. `9.0` writes files and `DUMP`
    /// payloads for Valkey 9, and makes `LATENCY LATEST` reply in Valkey's format.
    (ENCODING_VERSION: &str, "encoding-version", "", ENCODING_VERSIONS, "7.2", MUTABLE),
    /// Has no effect. Shoal activates I/O threads according to their load.
    (EVENTS_PER_IO_THREAD: u32, "events-per-io-thread", "", int(0, INT_MAX), "2", HIDDEN | SILENT | LENIENT),
    /// Has no effect, because Shoal always identifies itself as Redis.
    (EXTENDED_REDIS_COMPATIBILITY: bool, "extended-redis-compatibility", "", BOOL, "no", SILENT | LENIENT),
    /// Maximum number of fields in a hash with the compact `listpack` encoding.
    (HASH_MAX_LISTPACK_ENTRIES: u64, "hash-max-listpack-entries", "hash-max-ziplist-entries", int(0, LONG_MAX), "512", MUTABLE) => hash_max_listpack_entries,
    /// Maximum size of a field or value in a hash with the compact `listpack` encoding.
    (HASH_MAX_LISTPACK_VALUE: u64, "hash-max-listpack-value", "hash-max-ziplist-value", memory(0, LONG_MAX), "64", MUTABLE) => hash_max_listpack_value,
    /// Seed of the hash function for keys, as in Valkey. A `SCAN` cursor is valid on all Shoal
    /// nodes with the same seed, so a scan can continue after a failover. Keep the seed secret,
    /// because it lets an attacker compute keys that collide. If empty, a managed node derives the
    /// seed from `cluster-auth-secret`, and any other node draws a random one.
    (HASH_SEED: Option<String>, "hash-seed", "", optional_text(Check::Any), "", IMMUTABLE),
    /// Whether keys, values, arguments, client names and user names are replaced by `*redacted*` in
    /// the server log. The default is the same in Valkey, and `no` in Redis 8.
    (HIDE_USER_DATA_FROM_LOG: bool, "hide-user-data-from-log", "", BOOL, "yes", LENIENT),
    /// Maximum size of a HyperLogLog in the sparse representation. A larger one is converted to the
    /// dense representation.
    (HLL_SPARSE_MAX_BYTES: usize, "hll-sparse-max-bytes", "", memory(0, LONG_MAX), "3000", MUTABLE),
    /// Percentage of commands that are sampled to find hot keys. As in Valkey 9.2.
    (HOTKEY_SAMPLING_PERCENTAGE: u64, "hotkey-sampling-percentage", "", int(1, 100), "1", MUTABLE),
    /// Number of most-used keys that `HOTKEYS GET` returns. `0` disables hot key detection. As in
    /// Valkey 9.2.
    (HOTKEY_TOP_K: usize, "hotkey-top-k", "", int(0, 1000), "0", MUTABLE),
    /// Seconds over which key accesses are counted before `HOTKEYS GET` reports the counts.
    (HOTKEY_WINDOW_SECONDS: Duration, "hotkey-window-seconds", "", seconds(1, 86400), "10", MUTABLE),
    /// Number of times per second that periodic tasks, such as active expiry, run. The value is
    /// clamped to the range 1 to 500.
    (HZ: u32, "hz", "", int(0, INT_MAX), "10", MUTABLE) => hz,
    /// Has no effect. The warning that this option suppresses in Redis concerns a kernel bug that
    /// affects only programs that fork.
    (IGNORE_WARNINGS: String, "ignore-warnings", "", text(Check::Any), "", UNIMPLEMENTED),
    /// Whether a primary stops expiring and evicting keys, so that a synchronization tool can
    /// replay another server's writes and deletions. See `CLIENT IMPORT-SOURCE`. As in Valkey.
    (IMPORT_MODE: bool, "import-mode", "", BOOL, "no", MUTABLE),
    /// Number of threads that perform client I/O, including the data thread, which executes
    /// commands. `auto` derives the number from the available CPUs.
    (IO_THREADS: Option<usize>, "io-threads", "", int(1, 128), "1", AUTO) => io_threads,
    /// Whether all I/O threads stay active regardless of load, for tests and benchmarks. As in
    /// Valkey 9.1.
    (IO_THREADS_ALWAYS_ACTIVE: bool, "io-threads-always-active", "", BOOL, "no", HIDDEN) => io_threads_always_active,
    /// Has no effect, because I/O threads always perform both reads and writes.
    (IO_THREADS_DO_READS: bool, "io-threads-do-reads", "", BOOL, "no", IMMUTABLE | UNIMPLEMENTED),
    /// Whether io_uring is used to read all ready client sockets with one system call, and to write
    /// them with another. Shoal falls back to ordinary system calls before Linux 6.1, and where
    /// io_uring is denied (most containers). Set `no` if a system call filter kills processes that
    /// try io_uring.
    (IO_URING: bool, "io-uring", "", BOOL, "yes", MUTABLE) => io_uring,
    /// Whether the jemalloc allocator runs background threads, which release unused memory.
    (JEMALLOC_BG_THREAD: bool, "jemalloc-bg-thread", "", BOOL, "yes", MUTABLE) => jemalloc_bg_thread,
    /// Artificial delay in microseconds per loaded key, for tests. A value of `-N` means one
    /// microsecond per N keys.
    (KEY_LOAD_DELAY: i64, "key-load-delay", "", int(INT_MIN, INT_MAX), "0", HIDDEN),
    /// Has no effect. `INFO` has no histograms of the memory usage of keys.
    (KEY_MEMORY_HISTOGRAMS: bool, "key-memory-histograms", "", BOOL, "no", UNIMPLEMENTED | LENIENT),
    /// Duration in milliseconds from which an event is recorded as a spike for the `LATENCY`
    /// command. `0` disables the latency monitor.
    (LATENCY_MONITOR_THRESHOLD: Option<u64>, "latency-monitor-threshold", "", int(0, LONG_MAX), "0", MUTABLE),
    /// Whether a latency histogram is kept for each command, for `LATENCY HISTOGRAM` and
    /// `INFO latencystats`.
    (LATENCY_TRACKING: bool, "latency-tracking", "", BOOL, "yes", MUTABLE),
    /// Percentiles of command latency that `INFO latencystats` reports.
    (LATENCY_TRACKING_INFO_PERCENTILES: Vec<f64>, "latency-tracking-info-percentiles", "", PERCENTILES, "50 99 99.9", MULTI) => percentiles,
    /// Has no effect. `SCAN` and `RANDOMKEY` treat expired keys alike inside and outside
    /// transactions.
    (LAZYEXPIRE_NESTED_ARBITRARY_KEYS: bool, "lazyexpire-nested-arbitrary-keys", "", BOOL, "yes", HIDDEN | UNIMPLEMENTED | LENIENT),
    /// Whether evictions are sent to replicas and the AOF as `UNLINK` instead of `DEL`. Large
    /// values are always freed in the background.
    (LAZYFREE_LAZY_EVICTION: bool, "lazyfree-lazy-eviction", "", BOOL, "no", MUTABLE),
    /// Whether expirations are sent to replicas and the AOF as `UNLINK` instead of `DEL`. Large
    /// values are always freed in the background.
    (LAZYFREE_LAZY_EXPIRE: bool, "lazyfree-lazy-expire", "", BOOL, "no", MUTABLE),
    /// Whether a deletion that is a side effect of a command is sent to replicas and the AOF as
    /// `UNLINK` instead of `DEL`. Large values are always freed in the background.
    (LAZYFREE_LAZY_SERVER_DEL: bool, "lazyfree-lazy-server-del", "", BOOL, "no", MUTABLE),
    /// In Redis, makes `DEL` free values in the background. Shoal frees large values in the
    /// background with either setting.
    (LAZYFREE_LAZY_USER_DEL: bool, "lazyfree-lazy-user-del", "", BOOL, "no", SILENT),
    /// In Redis, makes `FLUSHALL` and `FLUSHDB` default to `ASYNC`. Shoal ignores the setting, and
    /// always frees large values in the background.
    (LAZYFREE_LAZY_USER_FLUSH: bool, "lazyfree-lazy-user-flush", "", BOOL, "no", SILENT),
    /// Minutes without an access after which a key's LFU counter is decremented. `0` disables the
    /// decay.
    (LFU_DECAY_TIME: u32, "lfu-decay-time", "", int(0, INT_MAX), "1", MUTABLE),
    /// Scale of the logarithmic LFU counter. With a higher factor, each increment of the counter
    /// takes more accesses.
    (LFU_LOG_FACTOR: u32, "lfu-log-factor", "", int(0, INT_MAX), "10", MUTABLE),
    /// Has no effect. Lists are not compressed, so all positions in a list have the same cost.
    (LIST_COMPRESS_DEPTH: usize, "list-compress-depth", "", int(0, INT_MAX), "0", UNIMPLEMENTED),
    /// Maximum size of one node of a list. A positive value is a number of elements, and `-1` to
    /// `-5` mean 4, 8, 16, 32 and 64 KiB.
    (LIST_MAX_LISTPACK_SIZE: i64, "list-max-listpack-size", "list-max-ziplist-size", int(INT_MIN, INT_MAX), "-2", MUTABLE) => list_max_listpack_size,
    /// Number of bytes that are loaded from a data file before clients are served again.
    (LOADING_PROCESS_EVENTS_INTERVAL_BYTES: u64, "loading-process-events-interval-bytes", "", int(1024, INT_MAX), "2097152", HIDDEN),
    /// Has no effect, because `SORT … ALPHA` compares bytes.
    (LOCALE_COLLATE: String, "locale-collate", "", text(Check::Any), "", UNIMPLEMENTED),
    /// Format of the lines in the server log. `legacy` is the format of Redis. As in Valkey.
    (LOG_FORMAT: &str, "log-format", "", LOG_FORMATS, "legacy", LENIENT),
    /// Format of the time in the server log: that of Redis, ISO 8601 with the UTC offset, or Unix
    /// time in milliseconds. As in Valkey.
    (LOG_TIMESTAMP_FORMAT: &str, "log-timestamp-format", "", TIMESTAMP_FORMATS, "legacy", LENIENT),
    /// Path of the server log. If empty, the log goes to standard output.
    (LOGFILE: Option<String>, "logfile", "", TEXT_OR_NONE, "", IMMUTABLE) => logfile,
    /// Minimum severity of the messages in the server log.
    (LOGLEVEL: LogLevel, "loglevel", "", LOG_LEVELS, "notice", MUTABLE) => loglevel,
    /// Has no effect. Shoal chooses by itself how many pipelined commands it parses ahead.
    (LOOKAHEAD: u32, "lookahead", "", int(1, INT_MAX), "16", SILENT | LENIENT),
    /// Whether scripts and functions can call `getfenv` and `setfenv`. With them, a script can
    /// affect those of other users. A change resets the local variables of function libraries.
    (LUA_ENABLE_INSECURE_API: bool, "lua-enable-insecure-api", "lua-enable-deprecated-api", BOOL, "no", PROTECTED | HIDDEN | LENIENT),
    /// Password with which a replica authenticates to its primary.
    (MASTERAUTH: Option<Vec<u8>>, "masterauth", "", CREDENTIAL, "", SENSITIVE) => masterauth,
    /// ACL user as which a replica authenticates to its primary. If empty, the `default` user is
    /// used.
    (MASTERUSER: Option<Vec<u8>>, "masteruser", "", CREDENTIAL, "", SENSITIVE) => masteruser,
    /// Number of connections that a listener without TLS accepts before the connected clients are
    /// served again. As in Redis 8 and Valkey.
    (MAX_NEW_CONNECTIONS_PER_CYCLE: u32, "max-new-connections-per-cycle", "", int(1, 1000), "10", LENIENT),
    /// Number of connections that a TLS listener accepts before the connected clients are served
    /// again. As in Redis 8 and Valkey.
    (MAX_NEW_TLS_CONNECTIONS_PER_CYCLE: u32, "max-new-tls-connections-per-cycle", "", int(1, 1000), "1", LENIENT),
    /// Maximum number of connected clients.
    (MAXCLIENTS: u32, "maxclients", "", int(1, UINT_MAX), "10000", MUTABLE) => maxclients,
    /// Limit on `used_memory`, above which `maxmemory-policy` applies. `0` means no limit.
    (MAXMEMORY: u64, "maxmemory", "", memory(0, ULONG_MAX), "0", MUTABLE) => maxmemory,
    /// Limit on the total memory of all client connections, as a size or a percentage of
    /// `maxmemory`. Above the limit, the clients that use the most memory are disconnected. `0`
    /// means no limit.
    ///
    /// A percentage is read as a negative number.
    (MAXMEMORY_CLIENTS: i64, "maxmemory-clients", "", MEMORY_OR_PERCENT, "0", MUTABLE),
    /// Amount of eviction work that is done at a time. Higher values bring memory usage below
    /// `maxmemory` sooner, at the cost of latency.
    (MAXMEMORY_EVICTION_TENACITY: u32, "maxmemory-eviction-tenacity", "", int(0, 100), "10", MUTABLE),
    /// Which keys are evicted when `maxmemory` is exceeded. The `volatile` policies evict only keys
    /// with a TTL. The `lrm` policies evict the least recently modified keys, however often they are
    /// read. `noeviction` instead rejects commands that need more memory.
    (MAXMEMORY_POLICY: &str, "maxmemory-policy", "", EVICTION_POLICIES, "noeviction", MUTABLE),
    /// Limit on the resident memory of the process: a size, `0` for none, or `auto` for the limit of
    /// the container, or else 90% of the machine's memory. Keys may use most of it before
    /// `maxmemory-policy` applies.
    ///
    /// `auto` is read as `None`.
    (MAXMEMORY_RSS: Option<u64>, "maxmemory-rss", "", MEMORY_OR_AUTO, "auto", MUTABLE),
    /// Number of keys that are sampled to choose a key to evict. More samples are more accurate and
    /// use more CPU.
    (MAXMEMORY_SAMPLES: usize, "maxmemory-samples", "", int(1, INT_MAX), "5", MUTABLE),
    /// HTTP port for Prometheus metrics and health probes, on the `bind` addresses. `0` disables
    /// the port.
    (METRICS_PORT: u16, "metrics-port", "", int(0, 65535), "0", MUTABLE) => metrics_port,
    /// Has no effect. Shoal decides by itself which replies it sends without copying.
    (MIN_IO_THREADS_AVOID_COPY_REPLY: u32, "min-io-threads-avoid-copy-reply", "", int(0, INT_MAX), "7", HIDDEN | SILENT | LENIENT),
    /// Maximum number of seconds since a replica's last acknowledgment for the replica to count
    /// toward `min-replicas-to-write`.
    (MIN_REPLICAS_MAX_LAG: Duration, "min-replicas-max-lag", "min-slaves-max-lag", seconds(0, INT_MAX), "10", MUTABLE) => min_replicas_max_lag,
    /// Number of replicas that must be connected, and within `min-replicas-max-lag`, for a primary
    /// to accept writes. `0` disables the check.
    (MIN_REPLICAS_TO_WRITE: u32, "min-replicas-to-write", "min-slaves-to-write", int(0, INT_MAX), "0", MUTABLE) => min_replicas_to_write,
    /// Has no effect. Shoal decides by itself which replies it sends without copying.
    (MIN_STRING_SIZE_AVOID_COPY_REPLY: u32, "min-string-size-avoid-copy-reply", "", int(0, INT_MAX), "16384", HIDDEN | SILENT | LENIENT),
    /// Has no effect. Shoal decides by itself which replies it sends without copying.
    (MIN_STRING_SIZE_AVOID_COPY_REPLY_THREADED: u32, "min-string-size-avoid-copy-reply-threaded", "", int(0, INT_MAX), "65536", HIDDEN | SILENT | LENIENT),
    /// Number of replicas that must store a write before synchronous replication acknowledges it.
    /// The configuration file only initializes this cluster-wide option; change it with
    /// `shoal apply` or `CLUSTER CONFIG-SET`.
    (MIN_SYNC_REPLICAS: u16, "min-sync-replicas", "", int(0, 15), "1", IMMUTABLE),
    /// Has no effect. Listeners do not use Multipath TCP.
    (MPTCP: bool, "mptcp", "", BOOL, "no", IMMUTABLE | UNIMPLEMENTED | LENIENT),
    /// Whether syncing of the AOF is suspended while a snapshot or an AOF rewrite is in progress.
    (NO_APPENDFSYNC_ON_REWRITE: bool, "no-appendfsync-on-rewrite", "", BOOL, "no", MUTABLE),
    /// Classes of keyspace notifications to publish, one letter per class. If empty, notifications
    /// are disabled.
    ///
    /// The value is read as the letters of the enabled classes, with `A` expanded.
    (NOTIFY_KEYSPACE_EVENTS: Vec<u8>, "notify-keyspace-events", "", EVENTS, "", MUTABLE) => notify_keyspace_events,
    /// Whether the node sets its Linux OOM score adjustment from `oom-score-adj-values`. `yes` and
    /// `relative` add the value to the initial adjustment, and `absolute` replaces the initial
    /// adjustment.
    (OOM_SCORE_ADJ: &str, "oom-score-adj", "", OOM_MODES, "no", MUTABLE),
    /// OOM score adjustments for a primary, a replica and a child process. The third value is
    /// unused, because Shoal does not fork.
    (OOM_SCORE_ADJ_VALUES: [i32; 3], "oom-score-adj-values", "", OOM_VALUES, "0 200 800", MULTI),
    /// Path of the file to which the process ID is written.
    (PIDFILE: Option<String>, "pidfile", "", optional_text(Check::Any), "", IMMUTABLE) => pidfile,
    /// TCP port for clients without TLS. `0` disables the port, and is the default on a managed node
    /// whose links use TLS.
    (PORT: u16, "port", "", int(0, 65535), "6379", MUTABLE) => port,
    /// Has no effect. Shoal chooses by itself how many keys it prefetches together.
    (PREFETCH_BATCH_MAX_SIZE: u32, "prefetch-batch-max-size", "", int(0, 128), "16", SILENT | LENIENT),
    /// Template for the process title that `ps` shows. The variables are `{title}`,
    /// `{listen-addr}`, `{server-mode}`, `{port}`, `{tls-port}`, `{unixsocket}` and
    /// `{config-file}`.
    (PROC_TITLE_TEMPLATE: String, "proc-title-template", "", text(Check::ProcTitle), "{title} {listen-addr} {server-mode}", MUTABLE),
    /// Action when a command from the primary or the AOF fails, so that the data may have diverged.
    /// `resync` (not in Redis) makes a replica do a full resync, and `ignore`, the Redis default,
    /// continues. `panic` crashes the process, and `panic-on-replicas` does so only for commands
    /// from the primary.
    (PROPAGATION_ERROR_BEHAVIOR: &str, "propagation-error-behavior", "", ERROR_BEHAVIORS, "resync", MUTABLE),
    /// Whether only clients on this machine are accepted while the `default` user has no password.
    (PROTECTED_MODE: bool, "protected-mode", "", BOOL, "yes", MUTABLE),
    /// Maximum size of one request argument, and of a string value.
    (PROTO_MAX_BULK_LEN: u64, "proto-max-bulk-len", "", memory(1 << 20, LONG_MAX), "536870912", MUTABLE) => proto_max_bulk_len,
    /// Milliseconds for which a command on `proxy-port` may wait for a failover or a migration.
    (PROXY_HOLD_TIMEOUT: Duration, "proxy-hold-timeout", "", millis(0, INT_MAX), "30000", MUTABLE),
    /// Limit for all buffers and cached scripts of the proxy. A request may take a third of it.
    (PROXY_MAXMEMORY: u64, "proxy-maxmemory", "", memory(1 << 20, LONG_MAX), "268435456", MUTABLE),
    /// What the proxy does with a command such as `MSET`, `MGET` or `FLUSHDB` whose keys are in
    /// several slots: refuses it (`atomic`), or runs it in parts that are not atomic together
    /// (`split`). `proxy-transactions split` implies `split`.
    (PROXY_MULTI_KEY: &str, "proxy-multi-key", "", PROXY_SPLIT_MODES, "atomic", MUTABLE),
    /// Which commands of a pipeline the proxy executes in the order sent: all (`strict`), or only
    /// those of one `slot`, so that the shards work in parallel.
    (PROXY_ORDER: &str, "proxy-order", "", PROXY_ORDERS, "strict", MUTABLE),
    /// Port on which the node presents its whole cluster as one standalone server, on the `bind`
    /// addresses. `0` disables the port.
    (PROXY_PORT: u16, "proxy-port", "", int(0, 65535), "0", IMMUTABLE),
    /// What the proxy does with a transaction whose keys are in several slots: refuses it
    /// (`atomic`), or runs one transaction per slot unless it watches keys (`split`).
    (PROXY_TRANSACTIONS: &str, "proxy-transactions", "", PROXY_SPLIT_MODES, "atomic", MUTABLE),
    /// Whether the RDB file of a full resync is deleted after use. Applies only if both `save` and
    /// `appendonly` are off.
    (RDB_DEL_SYNC_FILES: bool, "rdb-del-sync-files", "", BOOL, "no", MUTABLE),
    /// Artificial delay in microseconds per key that a snapshot writes, for tests. A value of `-N`
    /// means one microsecond per N keys.
    (RDB_KEY_SAVE_DELAY: i64, "rdb-key-save-delay", "", int(INT_MIN, INT_MAX), "0", HIDDEN),
    /// Whether an RDB file is synced at intervals while it is written, instead of only at the end.
    (RDB_SAVE_INCREMENTAL_FSYNC: bool, "rdb-save-incremental-fsync", "", BOOL, "yes", MUTABLE),
    /// Whether loading a snapshot skips and logs keys with unsupported values (module types, types
    /// of newer servers) instead of failing. A replica that skipped keys does not start elections.
    (RDB_SKIP_UNKNOWN: bool, "rdb-skip-unknown", "", BOOL, "no", MUTABLE) => rdb_skip_unknown,
    /// Whether RDB files and `DUMP` payloads with an RDB version that Shoal does not know are
    /// refused (`strict`), or loaded if they contain only known types (`relaxed`). As in Valkey.
    (RDB_VERSION_CHECK: &str, "rdb-version-check", "", VERSION_CHECKS, "strict", MUTABLE),
    /// Whether RDB files are written with a CRC64 checksum, and whether loading verifies the
    /// checksum.
    (RDBCHECKSUM: bool, "rdbchecksum", "", BOOL, "yes", IMMUTABLE),
    /// Whether strings in RDB files are compressed with LZF. The values `lz4` and `zstd` are stored
    /// as `yes`, with a warning.
    (RDBCOMPRESSION: bool, "rdbcompression", "", BOOL, "yes", MUTABLE),
    /// Has no effect, because Shoal does not support RDMA.
    (RDMA_BIND: Vec<String>, "rdma-bind", "", ADDRESSES, "", MULTI | SILENT | LENIENT),
    /// Has no effect, because Shoal does not support RDMA.
    (RDMA_COMPLETION_VECTOR: i64, "rdma-completion-vector", "", int(-1, 1024), "-1", IMMUTABLE | SILENT | LENIENT),
    /// Every value except `0` is refused, because Shoal does not support RDMA.
    (RDMA_PORT: u16, "rdma-port", "", RDMA_PORT_NUMBER, "0", UNIMPLEMENTED),
    /// Has no effect, because Shoal does not support RDMA.
    (RDMA_RX_SIZE: u32, "rdma-rx-size", "", int(64 << 10, 16 << 20), "1048576", IMMUTABLE | SILENT | LENIENT),
    /// Size of the replication backlog, which allows a disconnected replica to resume with a
    /// partial resync. `CONFIG SET` raises a smaller value to 16kb. `auto` is 1mb, which a node with
    /// `cluster-managed yes` raises to 1/64 of its memory limit, at most 64mb. `CONFIG GET` shows
    /// `auto` as 1048576, and `INFO replication` has the size in effect.
    (REPL_BACKLOG_SIZE: u64, "repl-backlog-size", "", BACKLOG_SIZE, "auto", AUTO) => repl_backlog_size,
    /// Seconds for which a primary keeps the replication backlog after its last replica
    /// disconnects. `0` keeps the backlog indefinitely.
    (REPL_BACKLOG_TTL: Option<Duration>, "repl-backlog-ttl", "", nonzero_seconds(0, LONG_MAX), "3600", MUTABLE) => repl_backlog_ttl,
    /// Seconds between the comparisons of a primary's data with that of its replicas. With `0`, a
    /// comparison runs only on request.
    (REPL_COMPARE_INTERVAL: Option<Duration>, "repl-compare-interval", "", nonzero_seconds(0, INT_MAX), "3600", MUTABLE),
    /// Whether connections to replicas use Nagle's algorithm, which sends fewer packets but adds
    /// replication lag.
    (REPL_DISABLE_TCP_NODELAY: bool, "repl-disable-tcp-nodelay", "", BOOL, "no", MUTABLE) => repl_disable_tcp_nodelay,
    /// How a replica loads the snapshot of a full resync. `disabled`, the Redis default, writes a
    /// file first. The other modes load from the socket: `on-empty-db` only if the replica has no
    /// keys, `swapdb` while keeping the old data, and `flush-before-load` or its synonym
    /// `flushdb` after deleting the old data.
    (REPL_DISKLESS_LOAD: DisklessLoad, "repl-diskless-load", "", LOAD_MODES, "on-empty-db", DENY_LOADING) => repl_diskless_load,
    /// Whether a primary streams the snapshot of a full resync directly to its replicas, instead of
    /// writing a file first.
    (REPL_DISKLESS_SYNC: bool, "repl-diskless-sync", "", BOOL, "yes", MUTABLE),
    /// Seconds for which a primary delays a diskless full resync, so that more replicas can share
    /// the snapshot.
    (REPL_DISKLESS_SYNC_DELAY: Duration, "repl-diskless-sync-delay", "", seconds(0, INT_MAX), "5", MUTABLE),
    /// Number of waiting replicas at which a diskless full resync starts without the rest of
    /// `repl-diskless-sync-delay`. `0` always waits for the whole delay.
    (REPL_DISKLESS_SYNC_MAX_REPLICAS: usize, "repl-diskless-sync-max-replicas", "", int(0, INT_MAX), "0", MUTABLE),
    /// While a replica or a slot migration falls behind, the primary slows its writers, provided
    /// that the receiver has made progress within this many milliseconds. `0` turns that off.
    (REPL_LAG_PATIENCE: Duration, "repl-lag-patience", "", millis(0, LONG_MAX), "3000", MUTABLE) => repl_lag_patience,
    /// Has no effect. Replicas do not use Multipath TCP.
    (REPL_MPTCP: bool, "repl-mptcp", "", BOOL, "no", IMMUTABLE | UNIMPLEMENTED | LENIENT),
    /// Seconds between the pings that a primary sends to its replicas.
    (REPL_PING_REPLICA_PERIOD: Duration, "repl-ping-replica-period", "repl-ping-slave-period", seconds(1, INT_MAX), "10", MUTABLE) => repl_ping_replica_period,
    /// Has no effect. As with `no`, a full resync uses one connection.
    (REPL_RDB_CHANNEL: bool, "repl-rdb-channel", "", BOOL, "yes", HIDDEN | SILENT | LENIENT),
    /// Seconds without traffic after which a replication connection is closed.
    (REPL_TIMEOUT: Duration, "repl-timeout", "", seconds(1, INT_MAX), "60", MUTABLE) => repl_timeout,
    /// IP address that a replica advertises to its primary instead of its detected address.
    (REPLICA_ANNOUNCE_IP: Option<String>, "replica-announce-ip", "slave-announce-ip", optional_text(Check::Any), "", MUTABLE) => replica_announce_ip,
    /// Port that a replica advertises to its primary. `0` advertises the port that the replica
    /// listens on.
    (REPLICA_ANNOUNCE_PORT: Option<u16>, "replica-announce-port", "slave-announce-port", int(0, 65535), "0", MUTABLE) => replica_announce_port,
    /// Whether Sentinel and `sentinel-port` include this replica in `SENTINEL REPLICAS`.
    (REPLICA_ANNOUNCED: bool, "replica-announced", "", BOOL, "yes", MUTABLE) => replica_announced,
    /// Has no effect, because a replica does not buffer the replication stream during a full
    /// resync.
    (REPLICA_FULL_SYNC_BUFFER_LIMIT: u64, "replica-full-sync-buffer-limit", "", memory(0, LONG_MAX), "0", SILENT | LENIENT),
    /// Has no effect. As with `yes`, a replica keeps running when it cannot write its AOF, except
    /// with `appendfsync always`.
    (REPLICA_IGNORE_DISK_WRITE_ERRORS: bool, "replica-ignore-disk-write-errors", "", BOOL, "no", UNIMPLEMENTED),
    /// Whether a replica ignores `maxmemory`, and leaves eviction to its primary.
    (REPLICA_IGNORE_MAXMEMORY: bool, "replica-ignore-maxmemory", "slave-ignore-maxmemory", BOOL, "yes", MUTABLE),
    /// In Redis, makes a full resync free the replica's old data in the background. Shoal ignores
    /// the setting, and always frees large values in the background.
    (REPLICA_LAZY_FLUSH: bool, "replica-lazy-flush", "slave-lazy-flush", BOOL, "no", SILENT),
    /// Priority of this replica when Sentinel, or a cluster with `sentinel-port`, chooses a replica
    /// to promote. Lower values are preferred, and `0` prevents promotion.
    (REPLICA_PRIORITY: u32, "replica-priority", "slave-priority", int(0, INT_MAX), "100", MUTABLE) => replica_priority,
    /// Whether a replica rejects writes from clients.
    (REPLICA_READ_ONLY: bool, "replica-read-only", "slave-read-only", BOOL, "yes", MUTABLE) => replica_read_only,
    /// Whether a replica serves its possibly outdated data while it is disconnected from its
    /// primary or still synchronizing.
    (REPLICA_SERVE_STALE_DATA: bool, "replica-serve-stale-data", "slave-serve-stale-data", BOOL, "yes", MUTABLE) => replica_serve_stale_data,
    /// Primary from which this server replicates. Not allowed in cluster mode. At run time, use the
    /// `REPLICAOF` command.
    (REPLICAOF: Option<(String, u16)>, "replicaof", "slaveof", PRIMARY, "no one", IMMUTABLE | MULTI) => replicaof,
    /// Has no effect. The option applies only to a Redis build that validates its own replies.
    (REQ_RES_LOGFILE: Option<String>, "req-res-logfile", "", optional_text(Check::Any), "", IMMUTABLE | HIDDEN | UNIMPLEMENTED),
    /// Password of the `default` user. If empty, that user needs no password.
    (REQUIREPASS: Option<Vec<u8>>, "requirepass", "", CREDENTIAL, "", SENSITIVE) => requirepass,
    /// In Redis, selects which RDB and `RESTORE` payloads are fully validated. Shoal validates
    /// every loaded value with any setting.
    (SANITIZE_DUMP_PAYLOAD: &str, "sanitize-dump-payload", "", SANITIZE_MODES, "no", SILENT),
    /// Conditions for automatic snapshots. A snapshot starts when, for any pair, that many seconds
    /// have passed and that many changes were made since the last snapshot. An empty value disables
    /// automatic snapshots.
    (SAVE: Vec<(u64, u64)>, "save", "", SAVE_POINTS, "3600 1 300 100 60 10000", MULTI) => save_points,
    /// Path of the file that defines the ACL users of the Sentinel port, in the format of `aclfile`.
    /// Cannot be combined with `sentinel-requirepass`.
    (SENTINEL_ACLFILE: Option<String>, "sentinel-aclfile", "", TEXT_OR_NONE, "", IMMUTABLE),
    /// Name under which the Sentinel port reports the primary. Use the same name on every node.
    (SENTINEL_MASTER_NAME: String, "sentinel-master-name", "", MASTER_NAME, "mymaster", IMMUTABLE),
    /// Port on which a node of a cluster with one shard answers Sentinel clients, on the `bind`
    /// addresses. The data port then behaves like that of a standalone server. `0` disables both.
    (SENTINEL_PORT: u16, "sentinel-port", "", int(0, 65535), "0", IMMUTABLE) => sentinel_port,
    /// Password of the Sentinel port. If empty, and without `sentinel-aclfile`, that port has the
    /// passwords of the data port's `default` user.
    (SENTINEL_REQUIREPASS: Option<Vec<u8>>, "sentinel-requirepass", "", CREDENTIAL, "", IMMUTABLE | SENSITIVE),
    /// CPUs for the threads that serve clients and the cluster bus.
    (SERVER_CPULIST: Option<String>, "server_cpulist", "", optional_text(Check::Any), "", IMMUTABLE) => server_cpulist,
    /// Maximum number of files in which a node sets aside data that may be the last copy. At the
    /// limit, the node keeps such data and waits. With `0`, it discards the data.
    (SET_ASIDE_MAX_FILES: usize, "set-aside-max-files", "", int(0, 1000), "4", MUTABLE),
    /// Maximum number of members in a set of integers with the compact `intset` encoding.
    (SET_MAX_INTSET_ENTRIES: u64, "set-max-intset-entries", "", int(0, LONG_MAX), "512", MUTABLE) => set_max_intset_entries,
    /// Maximum number of members in a set with the compact `listpack` encoding.
    (SET_MAX_LISTPACK_ENTRIES: u64, "set-max-listpack-entries", "", int(0, LONG_MAX), "128", MUTABLE) => set_max_listpack_entries,
    /// Maximum size in bytes of a member in a set with the compact `listpack` encoding.
    (SET_MAX_LISTPACK_VALUE: u64, "set-max-listpack-value", "", int(0, LONG_MAX), "64", MUTABLE) => set_max_listpack_value,
    /// Whether the process title that `ps` shows is set from `proc-title-template`.
    (SET_PROC_TITLE: bool, "set-proc-title", "", BOOL, "yes", IMMUTABLE),
    /// Options of the `SHUTDOWN` command that apply when the process receives SIGINT.
    (SHUTDOWN_ON_SIGINT: ShutdownFlags, "shutdown-on-sigint", "", SHUTDOWN_FLAGS, "default", MULTI) => shutdown_on_sigint,
    /// Options of the `SHUTDOWN` command that apply when the process receives SIGTERM.
    (SHUTDOWN_ON_SIGTERM: ShutdownFlags, "shutdown-on-sigterm", "", SHUTDOWN_FLAGS, "default", MULTI) => shutdown_on_sigterm,
    /// Maximum number of seconds for which a primary that shuts down waits for its replicas to
    /// catch up.
    (SHUTDOWN_TIMEOUT: Duration, "shutdown-timeout", "", seconds(0, INT_MAX), "10", MUTABLE),
    /// Number of bytes that may still be queued for the target of a slot migration when the source
    /// pauses writes, as in Valkey. Higher values let a migration under heavy writes finish, at the
    /// cost of a longer pause. `-1` means no limit.
    (SLOT_MIGRATION_MAX_FAILOVER_REPL_BYTES: i64, "slot-migration-max-failover-repl-bytes", "", memory(-1, LONG_MAX), "0", MUTABLE),
    /// Maximum number of arguments in an entry of `SLOWLOG` or `COMMANDLOG`. As in Redis 8.8.
    (SLOWLOG_ENTRY_MAX_ARGC: usize, "slowlog-entry-max-argc", "", int(2, INT_MAX), "32", LENIENT),
    /// Maximum number of bytes of each argument in an entry of `SLOWLOG` or `COMMANDLOG`. As in
    /// Redis 8.8.
    (SLOWLOG_ENTRY_MAX_STRING_LEN: usize, "slowlog-entry-max-string-len", "", int(1, LONG_MAX), "128", LENIENT),
    /// Execution time in microseconds from which a command is recorded in the slow log. `-1`
    /// disables the slow log.
    (SLOWLOG_LOG_SLOWER_THAN: i64, "slowlog-log-slower-than", "", int(-1, LONG_MAX), "10000", MUTABLE),
    /// Maximum number of entries that the slow log keeps.
    (SLOWLOG_MAX_LEN: usize, "slowlog-max-len", "", int(0, LONG_MAX), "128", MUTABLE),
    /// Mark (`SO_MARK`) that is set on listening sockets, for routing and firewall rules. `0` sets
    /// no mark.
    (SOCKET_MARK_ID: Option<u32>, "socket-mark-id", "", int(0, UINT_MAX), "0", IMMUTABLE) => socket_mark,
    /// Whether the node belongs to a standby, which `shoal restore --follow` keeps current. The node
    /// is then in `import-mode`, and refuses writes with `STANDBY`, except from a connection that
    /// has sent `CLIENT IMPORT-SOURCE ON`. That command needs the right to run `CONFIG SET`, and the
    /// connection can write only until the option is turned off. Slots move only atomically. Shoal
    /// only.
    (STANDBY: bool, "standby", "", BOOL, "no", MUTABLE),
    /// Whether writes are rejected while `save` is set and the last snapshot has failed.
    (STOP_WRITES_ON_BGSAVE_ERROR: bool, "stop-writes-on-bgsave-error", "", BOOL, "yes", MUTABLE),
    /// Seconds for which a stream retains the idempotent IDs of `XADD IDMP`, unless `XCFGSET` sets
    /// another duration. A change does not affect streams that already use idempotent IDs.
    (STREAM_IDMP_DURATION: u64, "stream-idmp-duration", "", int(1, 86400), "100", LENIENT),
    /// Number of idempotent IDs that a stream retains per producer, unless `XCFGSET` sets another
    /// number. A change does not affect streams that already use idempotent IDs.
    (STREAM_IDMP_MAXSIZE: u64, "stream-idmp-maxsize", "", int(1, 10000), "100", LENIENT),
    /// Maximum size of one node of a stream, which stores a block of consecutive entries. `0` means
    /// no limit.
    (STREAM_NODE_MAX_BYTES: usize, "stream-node-max-bytes", "", memory(0, LONG_MAX), "4096", MUTABLE),
    /// Maximum number of entries in one node of a stream. `0` means no limit.
    (STREAM_NODE_MAX_ENTRIES: usize, "stream-node-max-entries", "", int(0, LONG_MAX), "100", MUTABLE),
    /// Service manager that the process notifies when it is ready. `auto` detects the service
    /// manager from environment variables.
    (SUPERVISED: Supervised, "supervised", "", SUPERVISORS, "no", IMMUTABLE) => supervised,
    /// Whether this replica may join the sync set of its shard.
    (SYNC_ELIGIBLE: bool, "sync-eligible", "", BOOL, "yes", MUTABLE),
    /// Whether a shard without a provably complete copy promotes its newest copy once every member
    /// of its sync set has returned. This can lose acknowledged writes. Set it on all nodes.
    (SYNC_PROMOTE_NEWEST_COPY: bool, "sync-promote-newest-copy", "", BOOL, "no", MUTABLE),
    /// Length in milliseconds of the lease with which a primary answers reads without waiting for
    /// its replicas. `0` means that every read waits. The configuration file only initializes this
    /// cluster-wide option; change it with `shoal apply` or `CLUSTER CONFIG-SET`.
    (SYNC_READ_LEASE: u16, "sync-read-lease", "", int(0, 60_000), "0", IMMUTABLE),
    /// Milliseconds for which a member of the sync set may leave data unacknowledged before the
    /// primary proposes its removal.
    (SYNC_REPLICA_TIMEOUT: Duration, "sync-replica-timeout", "", millis(1, INT_MAX), "1000", MUTABLE),
    /// Whether replies wait until the sync set has stored the data that they reflect. With `optin`,
    /// only connections that send `CLIENT SYNC-REPLICATION ON` wait. Needs voters. The
    /// configuration file only initializes this cluster-wide option; change it with `shoal apply` or
    /// `CLUSTER CONFIG-SET`.
    (SYNC_REPLICATION: shoal_slots::SyncMode, "sync-replication", "", SYNC_MODES, "no", IMMUTABLE),
    /// Whether log messages are also sent to syslog.
    (SYSLOG_ENABLED: bool, "syslog-enabled", "", BOOL, "no", IMMUTABLE),
    /// Facility of the messages that are sent to syslog.
    ///
    /// The value is read as the facility code of RFC 3164.
    (SYSLOG_FACILITY: u8, "syslog-facility", "", FACILITIES, "local0", IMMUTABLE),
    /// Program name in the messages that are sent to syslog.
    (SYSLOG_IDENT: String, "syslog-ident", "", text(Check::Any), "redis", IMMUTABLE),
    /// Maximum number of connections that wait to be accepted on a listening socket.
    (TCP_BACKLOG: u32, "tcp-backlog", "", int(0, INT_MAX), "511", IMMUTABLE) => tcp_backlog,
    /// Seconds for which a connection must be idle before TCP keepalive probes are sent. `0`
    /// disables keepalive.
    (TCP_KEEPALIVE: Option<Duration>, "tcp-keepalive", "", nonzero_seconds(0, INT_MAX), "300", MUTABLE) => tcp_keepalive,
    /// Seconds after which an idle client is disconnected. `0` means never.
    (TIMEOUT: Option<Duration>, "timeout", "", nonzero_seconds(0, INT_MAX), "0", MUTABLE) => timeout,
    /// Whether TLS clients must present a valid certificate. With `optional`, a certificate is
    /// verified only if one is presented.
    (TLS_AUTH_CLIENTS: TlsAuthClients, "tls-auth-clients", "", CLIENT_AUTH_MODES, "yes", MUTABLE) => tls_auth_clients,
    /// Field of a client's certificate that names the ACL user as which the client is
    /// authenticated: the common name, or a URI among the subject alternative names. As in Valkey
    /// 9.1.
    (TLS_AUTH_CLIENTS_USER: &str, "tls-auth-clients-user", "", CERTIFICATE_FIELDS, "off", MUTABLE),
    /// Seconds between checks for changed certificates and keys, which are then reloaded. `0`
    /// disables the checks, and is the default in Valkey.
    (TLS_AUTO_RELOAD_INTERVAL: Option<Duration>, "tls-auto-reload-interval", "", nonzero_seconds(0, INT_MAX), "60", MUTABLE),
    /// Path of a directory of trusted CA certificates.
    (TLS_CA_CERT_DIR: Option<String>, "tls-ca-cert-dir", "", optional_text(Check::Any), "", VOLATILE) => tls_ca_cert_dir,
    /// Path of a file of trusted CA certificates.
    (TLS_CA_CERT_FILE: Option<String>, "tls-ca-cert-file", "", optional_text(Check::Any), "", VOLATILE) => tls_ca_cert_file,
    /// Path of the server's TLS certificate.
    (TLS_CERT_FILE: Option<String>, "tls-cert-file", "", optional_text(Check::Any), "", VOLATILE) => tls_cert_file,
    /// Enabled TLS 1.2 ciphers, in the syntax of OpenSSL.
    (TLS_CIPHERS: Option<String>, "tls-ciphers", "", optional_text(Check::Any), "", MUTABLE) => tls_ciphers,
    /// Enabled TLS 1.3 cipher suites, separated by colons.
    (TLS_CIPHERSUITES: Option<String>, "tls-ciphersuites", "", optional_text(Check::Any), "", MUTABLE) => tls_ciphersuites,
    /// Path of the certificate for outgoing TLS connections. If empty, `tls-cert-file` is used.
    (TLS_CLIENT_CERT_FILE: Option<String>, "tls-client-cert-file", "", optional_text(Check::Any), "", VOLATILE) => tls_client_cert_file,
    /// Path of the private key for `tls-client-cert-file`.
    (TLS_CLIENT_KEY_FILE: Option<String>, "tls-client-key-file", "", optional_text(Check::Any), "", VOLATILE) => tls_client_key_file,
    /// Passphrase of `tls-client-key-file`, if the key is encrypted.
    (TLS_CLIENT_KEY_FILE_PASS: Option<String>, "tls-client-key-file-pass", "", optional_text(Check::Any), "", SENSITIVE) => tls_client_key_file_pass,
    /// Whether the cluster bus uses TLS. On a managed node with a `tls-port`, the default is `yes`.
    (TLS_CLUSTER: bool, "tls-cluster", "", BOOL, "no", MUTABLE) => tls_cluster,
    /// Has no effect, because no supported cipher suite needs DH parameters.
    (TLS_DH_PARAMS_FILE: Option<String>, "tls-dh-params-file", "", optional_text(Check::Any), "", UNIMPLEMENTED),
    /// Path of the private key for `tls-cert-file`.
    (TLS_KEY_FILE: Option<String>, "tls-key-file", "", optional_text(Check::Any), "", VOLATILE) => tls_key_file,
    /// Passphrase of `tls-key-file`, if the key is encrypted.
    (TLS_KEY_FILE_PASS: Option<String>, "tls-key-file-pass", "", optional_text(Check::Any), "", SENSITIVE) => tls_key_file_pass,
    /// TCP port for TLS clients. `0` disables the port.
    (TLS_PORT: u16, "tls-port", "", int(0, 65535), "0", MUTABLE) => tls_port,
    /// Whether the server's order of ciphers takes precedence over the client's.
    (TLS_PREFER_SERVER_CIPHERS: bool, "tls-prefer-server-ciphers", "", BOOL, "no", MUTABLE) => tls_prefer_server_ciphers,
    /// Enabled TLS versions, such as `"TLSv1.2 TLSv1.3"`. If empty, all supported versions are
    /// enabled.
    (TLS_PROTOCOLS: Option<String>, "tls-protocols", "", optional_text(Check::Any), "", MUTABLE) => tls_protocols,
    /// Whether a replica connects to its primary with TLS. On a managed node with a `tls-port`, the
    /// default is `yes`.
    (TLS_REPLICATION: bool, "tls-replication", "", BOOL, "no", MUTABLE) => tls_replication,
    /// Maximum number of cached TLS sessions. `0` means no limit.
    (TLS_SESSION_CACHE_SIZE: u64, "tls-session-cache-size", "", int(0, INT_MAX), "20480", MUTABLE) => tls_session_cache_size,
    /// Seconds for which a cached TLS session can be resumed.
    (TLS_SESSION_CACHE_TIMEOUT: Duration, "tls-session-cache-timeout", "", seconds(0, INT_MAX), "300", MUTABLE) => tls_session_cache_timeout,
    /// Whether clients may resume TLS sessions.
    (TLS_SESSION_CACHING: bool, "tls-session-caching", "", BOOL, "yes", MUTABLE) => tls_session_caching,
    /// Maximum number of keys that are tracked for client-side caching. Above the limit, keys are
    /// invalidated even if unchanged. `0` means no limit.
    (TRACKING_TABLE_MAX_KEYS: usize, "tracking-table-max-keys", "", int(0, LONG_MAX), "1000000", MUTABLE),
    /// Path of a Unix socket to listen on. If empty, no Unix socket is created.
    (UNIXSOCKET: Option<String>, "unixsocket", "", optional_text(Check::Any), "", IMMUTABLE) => unixsocket,
    /// Name of the group that owns the Unix socket. If empty, the socket belongs to the group of
    /// the process. As in Valkey.
    (UNIXSOCKETGROUP: Option<String>, "unixsocketgroup", "", optional_text(Check::Any), "", IMMUTABLE | LENIENT),
    /// File permissions of the Unix socket. With `0`, the umask determines the permissions.
    (UNIXSOCKETPERM: Option<u32>, "unixsocketperm", "", FILE_MODE, "0", IMMUTABLE) => unixsocketperm,
    /// Whether a crash exits with an error status instead of dumping core.
    (USE_EXIT_ON_PANIC: bool, "use-exit-on-panic", "", BOOL, "no", HIDDEN) => use_exit_on_panic,
    /// Has no effect, because Shoal has no vector sets.
    (VSET_FORCE_SINGLE_THREADED_EXECUTION: bool, "vset-force-single-threaded-execution", "", BOOL, "no", SILENT | LENIENT),
    /// Has no effect. The cluster bus thread reports a stalled data thread without this option.
    (WATCHDOG_PERIOD: Duration, "watchdog-period", "", millis(0, INT_MAX), "0", HIDDEN | UNIMPLEMENTED),
    /// Maximum number of members in a sorted set with the compact `listpack` encoding.
    (ZSET_MAX_LISTPACK_ENTRIES: u64, "zset-max-listpack-entries", "zset-max-ziplist-entries", int(0, LONG_MAX), "128", MUTABLE) => zset_max_listpack_entries,
    /// Maximum size of a member in a sorted set with the compact `listpack` encoding.
    (ZSET_MAX_LISTPACK_VALUE: u64, "zset-max-listpack-value", "zset-max-ziplist-value", memory(0, LONG_MAX), "64", MUTABLE) => zset_max_listpack_value,
}
