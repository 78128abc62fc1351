//! Getters with the types that the planes and the shell use.

use core::time::Duration;

use shoal_slots::{ClusterAuth, EndpointType, NamedPlace};

use crate::append_only::AppendOnly;
use crate::config::Config;
use crate::option::OptionId as Id;
use crate::process::{OomScores, Syslog};
use crate::value::Value;

/// How much is logged (`loglevel`): lines that matter at least so much.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum LogLevel {
    /// Everything.
    Debug,
    /// Much, but not everything.
    Verbose,
    /// What an operator wants to know.
    Notice,
    /// Only what is wrong.
    Warning,
    /// Nothing at all.
    Nothing,
}

/// Who may use a command or an option that is closed by default.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Allowed {
    /// No client.
    No,
    /// Every client.
    Yes,
    /// Clients on this machine.
    Local,
}

/// What becomes of the payload of a full synchronisation (`repl-diskless-load`).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum DisklessLoad {
    /// It goes to a file first.
    Disabled,
    /// It is loaded as it comes, if there is no data yet.
    OnEmptyDb,
    /// It is loaded as it comes, beside the old data.
    SwapDb,
    /// It is loaded as it comes, and the old data goes before.
    FlushBeforeLoad,
}

/// What a signal asks of the shutdown.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct ShutdownFlags {
    /// Save a snapshot even if none is configured.
    pub save: bool,
    /// Save no snapshot.
    pub nosave: bool,
    /// Do not wait for replicas.
    pub now: bool,
    /// Exit even if saving fails.
    pub force: bool,
    /// A replica takes over first.
    pub failover: bool,
}

/// Which program watches over the process (`supervised`).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Supervised {
    /// None.
    No,
    /// Whichever the environment names.
    Auto,
    /// systemd.
    Systemd,
    /// upstart.
    Upstart,
}

/// What is asked of a client's certificate.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum TlsAuthClients {
    /// Nothing.
    No,
    /// That there is one and that it is valid.
    Yes,
    /// That it is valid if there is one.
    Optional,
}

macro_rules! getters {
    ($($(#[$doc:meta])* $name:ident -> $ty:ty = $body:expr;)*) => {
        impl Config {
            $($(#[$doc])* #[must_use] pub fn $name(&self) -> $ty { let body: fn(&Config) -> $ty = $body; body(self) })*
        }
    };
}

fn port(config: &Config, id: Id) -> u16 {
    u16::try_from(config.number(id)).unwrap_or(0)
}

fn count(config: &Config, id: Id) -> u32 {
    u32::try_from(config.number(id)).unwrap_or(u32::MAX)
}

fn seconds(config: &Config, id: Id) -> Duration {
    Duration::from_secs(config.size(id))
}

fn nonzero_seconds(config: &Config, id: Id) -> Option<Duration> {
    Some(seconds(config, id)).filter(|duration| !duration.is_zero())
}

fn millis(config: &Config, id: Id) -> Duration {
    Duration::from_millis(config.size(id))
}

fn nonzero_millis(config: &Config, id: Id) -> Option<Duration> {
    Some(millis(config, id)).filter(|duration| !duration.is_zero())
}

fn allowed(config: &Config, id: Id) -> Allowed {
    match config.word(id) {
        0 => Allowed::No,
        1 => Allowed::Yes,
        _ => Allowed::Local,
    }
}

fn shutdown(config: &Config, id: Id) -> ShutdownFlags {
    let bits = config.word(id);
    ShutdownFlags {
        save: bits & 1 != 0,
        nosave: bits & 2 != 0,
        now: bits & 4 != 0,
        force: bits & 8 != 0,
        failover: bits & 16 != 0,
    }
}

getters! {
    /// The port for clients; 0: none.
    port -> u16 = |c| port(c, Id::Port);
    /// The port for clients over TLS; 0: none.
    tls_port -> u16 = |c| port(c, Id::TlsPort);
    /// Where Prometheus asks for metrics, if anywhere.
    metrics_port -> u16 = |c| port(c, Id::MetricsPort);
    /// The working directory.
    dir -> String = |c| c.string(Id::Dir).unwrap_or_else(|| ".".into());
    /// The default user's password.
    requirepass -> Option<Vec<u8>> = |c| c.text(Id::Requirepass).map(<[u8]>::to_vec);
    /// The password for our primary.
    masterauth -> Option<Vec<u8>> = |c| c.text(Id::Masterauth).map(<[u8]>::to_vec);
    /// The file with users, if they are in one.
    aclfile -> Option<String> = |c| c.string(Id::Aclfile).filter(|path| !path.is_empty());
    /// The user name for our primary.
    masteruser -> Option<Vec<u8>> = |c| c.text(Id::Masteruser).map(<[u8]>::to_vec);
    /// After how long an idle client is closed.
    timeout -> Option<Duration> = |c| nonzero_seconds(c, Id::Timeout);
    /// Connections that may wait to be accepted.
    tcp_backlog -> u32 = |c| count(c, Id::TcpBacklog);
    /// How often an idle client's connection is probed.
    tcp_keepalive -> Option<Duration> = |c| nonzero_seconds(c, Id::TcpKeepalive);
    /// How many threads serve clients, the one that executes included; `None`: `auto`.
    io_threads -> Option<usize> = |c| Some(count(c, Id::IoThreads) as usize).filter(|count| *count > 0);
    /// Whether all of these threads serve clients, however little there is to do.
    io_threads_always_active -> bool = |c| c.is_on(Id::IoThreadsAlwaysActive);
    /// Whether the sockets of a turn are read and written by io_uring, where the system has it.
    io_uring -> bool = |c| c.is_on(Id::IoUring);
    /// Clients at most.
    maxclients -> u32 = |c| count(c, Id::Maxclients);
    /// How much is logged.
    loglevel -> LogLevel = |c| match c.word(Id::Loglevel) {
        0 => LogLevel::Debug,
        1 => LogLevel::Verbose,
        2 => LogLevel::Notice,
        3 => LogLevel::Warning,
        _ => LogLevel::Nothing,
    };
    /// Where the log goes; `None`: standard output.
    logfile -> Option<String> = |c| c.string(Id::Logfile);
    /// The file that holds our process id.
    pidfile -> Option<String> = |c| c.string(Id::Pidfile);
    /// Whether to run in the background.
    daemonize -> bool = |c| c.is_on(Id::Daemonize);
    /// How many databases there are; in a cluster that is an option of its own.
    databases -> u32 = |c| match c.cluster_enabled() {
        true => count(c, Id::ClusterDatabases),
        false => count(c, Id::Databases),
    };
    /// Turns of the background work per second.
    hz -> u32 = |c| count(c, Id::Hz);
    /// Where local clients connect.
    unixsocket -> Option<String> = |c| c.string(Id::Unixsocket);
    /// Who watches over the process.
    supervised -> Supervised = |c| match c.word(Id::Supervised) {
        0 => Supervised::No,
        1 => Supervised::Auto,
        2 => Supervised::Systemd,
        _ => Supervised::Upstart,
    };
    /// Where connections to other nodes come from; `None`: as the system thinks best.
    bind_source_addr -> Option<String> = |c| c.string(Id::BindSourceAddr);
    /// The mode of the Unix socket; `None`: as the process makes it.
    unixsocketperm -> Option<u32> = |c| Some(count(c, Id::Unixsocketperm)).filter(|mode| *mode != 0);
    /// Whether to draw the logo in a log file too.
    always_show_logo -> bool = |c| c.is_on(Id::AlwaysShowLogo);
    /// The letters of `notify-keyspace-events`, each by itself: `A` is spelt out.
    notify_keyspace_events -> Vec<u8> = |c| match c.value(Id::NotifyKeyspaceEvents) {
        Value::Events(bits) => crate::special::event_letters(*bits),
        _ => Vec::new(),
    };
    /// Who may use DEBUG.
    enable_debug_command -> Allowed = |c| allowed(c, Id::EnableDebugCommand);
    /// Who may load modules.
    enable_module_command -> Allowed = |c| allowed(c, Id::EnableModuleCommand);
    /// Who may set protected options.
    enable_protected_configs -> Allowed = |c| allowed(c, Id::EnableProtectedConfigs);
    /// What SIGTERM asks of the shutdown.
    shutdown_on_sigterm -> ShutdownFlags = |c| shutdown(c, Id::ShutdownOnSigterm);
    /// What SIGINT asks of the shutdown.
    shutdown_on_sigint -> ShutdownFlags = |c| shutdown(c, Id::ShutdownOnSigint);
    /// The longest argument of a request.
    proto_max_bulk_len -> u64 = |c| c.size(Id::ProtoMaxBulkLen);
    /// The most that a client may send without a command being complete.
    client_query_buffer_limit -> u64 = |c| c.size(Id::ClientQueryBufferLimit);
    /// Fields of a compactly stored hash.
    hash_max_listpack_entries -> u64 = |c| c.size(Id::HashMaxListpackEntries);
    /// Bytes of a field or value in a compactly stored hash.
    hash_max_listpack_value -> u64 = |c| c.size(Id::HashMaxListpackValue);
    /// Members of a set stored as an intset.
    set_max_intset_entries -> u64 = |c| c.size(Id::SetMaxIntsetEntries);
    /// Members of a compactly stored set.
    set_max_listpack_entries -> u64 = |c| c.size(Id::SetMaxListpackEntries);
    /// Bytes of a member in a compactly stored set.
    set_max_listpack_value -> u64 = |c| c.size(Id::SetMaxListpackValue);
    /// Members of a compactly stored sorted set.
    zset_max_listpack_entries -> u64 = |c| c.size(Id::ZsetMaxListpackEntries);
    /// Bytes of a member in a compactly stored sorted set.
    zset_max_listpack_value -> u64 = |c| c.size(Id::ZsetMaxListpackValue);
    /// Elements (positive) or kilobyte classes (negative) of a node of a list.
    list_max_listpack_size -> i64 = |c| c.number(Id::ListMaxListpackSize);
    /// How hard the expiry cycle works, 1 to 10.
    active_expire_effort -> u32 = |c| count(c, Id::ActiveExpireEffort);
    /// Bytes of all data at most; 0: no limit.
    maxmemory -> u64 = |c| c.size(Id::Maxmemory);
    /// The options of the append-only log.
    append_only -> AppendOnly = |c| AppendOnly::from(c);
    /// Whether every write is logged to the append-only file.
    appendonly -> bool = |c| c.is_on(Id::Appendonly);
    /// The name of the snapshot file.
    dbfilename -> String = |c| c.string(Id::Dbfilename).unwrap_or_default();
    /// Seconds and changes after which a snapshot is taken.
    save_points -> Vec<(u64, u64)> = |c| match c.value(Id::Save) {
        Value::SavePoints(points) => points.clone(),
        _ => Vec::new(),
    };
    /// The primary that this node follows outside of a cluster.
    replicaof -> Option<(String, u16)> = |c| match c.value(Id::Replicaof) {
        Value::Primary(Some((host, port))) => Some((String::from_utf8_lossy(host).into_owned(), *port)),
        _ => None,
    };
    /// Silence on a replication link that counts as its loss.
    repl_timeout -> Duration = |c| seconds(c, Id::ReplTimeout);
    /// How often a primary pings its replicas.
    repl_ping_replica_period -> Duration = |c| seconds(c, Id::ReplPingReplicaPeriod);
    /// Bytes of recent history kept for replicas that come back.
    repl_backlog_size -> u64 = |c| c.size(Id::ReplBacklogSize);
    /// How long the backlog outlives the last replica; `None`: forever.
    repl_backlog_ttl -> Option<Duration> = |c| nonzero_seconds(c, Id::ReplBacklogTtl);
    /// Whether values that cannot be held are left out when a snapshot is loaded, instead of ending that.
    rdb_skip_unknown -> bool = |c| c.is_on(Id::RdbSkipUnknown);
    /// What becomes of the payload of a full synchronisation.
    repl_diskless_load -> DisklessLoad = |c| match c.word(Id::ReplDisklessLoad) {
        3 => DisklessLoad::FlushBeforeLoad,
        2 => DisklessLoad::SwapDb,
        1 => DisklessLoad::OnEmptyDb,
        _ => DisklessLoad::Disabled,
    };
    /// How long a primary that starts without its data waits for a replica that has it; zero: it serves at once.
    cluster_lost_data_patience -> Duration = |c| Duration::from_secs(c.size(Id::ClusterLostDataPatience));
    /// How long writers wait for a replica near its output limit that is not heard of; zero: they never wait.
    repl_lag_patience -> Duration = |c| Duration::from_millis(c.size(Id::ReplLagPatience));
    /// Whether small writes to replicas wait for bigger ones.
    repl_disable_tcp_nodelay -> bool = |c| c.is_on(Id::ReplDisableTcpNodelay);
    /// Whether a replica whose link is down answers.
    replica_serve_stale_data -> bool = |c| c.is_on(Id::ReplicaServeStaleData);
    /// Whether a replica refuses writes.
    replica_read_only -> bool = |c| c.is_on(Id::ReplicaReadOnly);
    /// The rank of a replica for Sentinel.
    replica_priority -> u32 = |c| count(c, Id::ReplicaPriority);
    /// Whether replicas are listed to Sentinel.
    replica_announced -> bool = |c| c.is_on(Id::ReplicaAnnounced);
    /// The address that a replica names to its primary.
    replica_announce_ip -> Option<String> = |c| c.string(Id::ReplicaAnnounceIp);
    /// The port that a replica names to its primary.
    replica_announce_port -> Option<u16> = |c| Some(port(c, Id::ReplicaAnnouncePort)).filter(|port| *port != 0);
    /// Replicas that must be there for writes.
    min_replicas_to_write -> u32 = |c| count(c, Id::MinReplicasToWrite);
    /// How recently they must have acknowledged.
    min_replicas_max_lag -> Duration = |c| seconds(c, Id::MinReplicasMaxLag);
    /// Whether this node is part of a cluster.
    cluster_enabled -> bool = |c| c.is_on(Id::ClusterEnabled);
    /// The file that holds the cluster's state.
    cluster_config_file -> String = |c| c.string(Id::ClusterConfigFile).unwrap_or_else(|| "nodes.conf".into());
    /// Silence after which a peer is doubted.
    cluster_node_timeout -> Duration = |c| millis(c, Id::ClusterNodeTimeout);
    /// How often a random peer is pinged, if set (for tests).
    cluster_ping_interval -> Option<Duration> = |c| nonzero_millis(c, Id::ClusterPingInterval);
    /// How long a peer's port may refuse connections before it is doubted; `None`: as long as a silent one.
    cluster_refused_timeout -> Option<Duration> = |c| nonzero_millis(c, Id::ClusterRefusedTimeout);
    /// Whether nodes that can tell each other whom they have heard of, instead of asking every node.
    cluster_rosters -> bool = |c| c.is_on(Id::ClusterRosters);
    /// How long a forgotten node is not let in again.
    cluster_blacklist_ttl -> Duration = |c| seconds(c, Id::ClusterBlacklistTtl);
    /// The bus port that we listen on: `cluster-port`, or the client port plus 10000.
    cluster_bus_port -> u16 = |c| match port(c, Id::ClusterPort) {
        0 if c.is_on(Id::TlsCluster) => c.tls_port().saturating_add(10_000),
        0 => c.port().saturating_add(10_000),
        own => own,
    };
    /// The address to announce instead of our own.
    cluster_announce_ip -> Option<String> = |c| c.string(Id::ClusterAnnounceIp);
    /// What other nodes have to prove.
    cluster_auth -> ClusterAuth = |c| match c.word(Id::ClusterAuth) {
        0 => ClusterAuth::Off,
        1 => ClusterAuth::Prefer,
        _ => ClusterAuth::Require,
    };
    /// The secrets of the bus: first the one that we use, then the one that is good as well.
    cluster_auth_secrets -> Vec<Vec<u8>> = |c| {
        let secrets = [Id::ClusterAuthSecret, Id::ClusterAuthOtherSecret];
        secrets.iter().filter_map(|id| c.text(*id)).map(<[u8]>::to_vec).collect()
    };
    /// The cluster's name: nodes of one with another name are not let in.
    cluster_name -> Option<String> = |c| c.string(Id::ClusterName);
    /// The host name to announce.
    cluster_announce_hostname -> Option<String> = |c| c.string(Id::ClusterAnnounceHostname);
    /// The name for people to announce.
    cluster_announce_human_nodename -> Option<String> = |c| c.string(Id::ClusterAnnounceHumanNodename);
    /// The client port to announce; `None`: our own.
    cluster_announce_port -> Option<u16> = |c| Some(port(c, Id::ClusterAnnouncePort)).filter(|port| *port != 0);
    /// The TLS port to announce; `None`: our own.
    cluster_announce_tls_port -> Option<u16> =
        |c| Some(port(c, Id::ClusterAnnounceTlsPort)).filter(|port| *port != 0);
    /// The bus port to announce; `None`: our own.
    cluster_announce_bus_port -> Option<u16> =
        |c| Some(port(c, Id::ClusterAnnounceBusPort)).filter(|port| *port != 0);
    /// How old a replica's data may be for an election, in node timeouts; 0: any age.
    cluster_replica_validity_factor -> u32 = |c| count(c, Id::ClusterReplicaValidityFactor);
    /// Whether this replica never stands for election by itself.
    cluster_replica_no_failover -> bool = |c| c.is_on(Id::ClusterReplicaNoFailover);
    /// Replicas that a primary keeps when one leaves for an orphan.
    cluster_migration_barrier -> u32 = |c| count(c, Id::ClusterMigrationBarrier);
    /// Whether a replica that knows to be the best may stand without the fixed delay (an option of ours).
    cluster_election_early_start -> bool = |c| c.is_on(Id::ClusterElectionEarlyStart);
    /// The fixed part of an election's delay; `None`: what suits the node timeout.
    cluster_election_delay -> Option<Duration> = |c| nonzero_millis(c, Id::ClusterElectionDelay);
    /// The random part of it; `None`: what suits the node timeout.
    cluster_election_jitter -> Option<Duration> = |c| nonzero_millis(c, Id::ClusterElectionJitter);
    /// What each better replica adds to it; `None`: what suits the node timeout.
    cluster_election_rank_delay -> Option<Duration> = |c| nonzero_millis(c, Id::ClusterElectionRankDelay);
    /// The least time for collecting votes; `None`: what suits the node timeout.
    cluster_election_timeout -> Option<Duration> = |c| nonzero_millis(c, Id::ClusterElectionTimeout);
    /// How long a manual failover may take.
    cluster_manual_failover_timeout -> Duration = |c| millis(c, Id::ClusterManualFailoverTimeout);
    /// How long a primary is an orphan before a replica moves to it.
    cluster_replica_migration_delay -> Duration = |c| millis(c, Id::ClusterReplicaMigrationDelay);
    /// Whether replicas move to orphaned primaries.
    cluster_allow_replica_migration -> bool = |c| c.is_on(Id::ClusterAllowReplicaMigration);
    /// Whether one uncovered slot stops the cluster.
    cluster_require_full_coverage -> bool = |c| c.is_on(Id::ClusterRequireFullCoverage);
    /// Whether reads go on while the cluster is down.
    cluster_allow_reads_when_down -> bool = |c| c.is_on(Id::ClusterAllowReadsWhenDown);
    /// Whether sharded publish and subscribe go on while the cluster is down.
    cluster_allow_pubsubshard_when_down -> bool = |c| c.is_on(Id::ClusterAllowPubsubshardWhenDown);
    /// Bytes that may wait on a bus link; `None`: no limit.
    cluster_link_sendbuf_limit -> Option<u64> = |c| Some(c.size(Id::ClusterLinkSendbufLimit)).filter(|n| *n != 0);
    /// What clients are told to connect to.
    cluster_preferred_endpoint_type -> EndpointType = |c| match c.word(Id::ClusterPreferredEndpointType) {
        0 => EndpointType::Ip,
        1 => EndpointType::Hostname,
        _ => EndpointType::Unknown,
    };
    /// The host at which clients of other networks reach every node.
    cluster_outside_host -> Option<String> = |c| c.string(Id::ClusterOutsideHost);
    /// The certificate that clients are shown.
    tls_cert_file -> Option<String> = |c| c.string(Id::TlsCertFile);
    /// Its key.
    tls_key_file -> Option<String> = |c| c.string(Id::TlsKeyFile);
    /// The password of the key's file.
    tls_key_file_pass -> Option<String> = |c| c.string(Id::TlsKeyFilePass);
    /// The certificate that nodes are shown whom we dial; `None`: the same.
    tls_client_cert_file -> Option<String> = |c| c.string(Id::TlsClientCertFile);
    /// Its key.
    tls_client_key_file -> Option<String> = |c| c.string(Id::TlsClientKeyFile);
    /// The password of that key's file.
    tls_client_key_file_pass -> Option<String> = |c| c.string(Id::TlsClientKeyFilePass);
    /// The file of the authorities whom we trust.
    tls_ca_cert_file -> Option<String> = |c| c.string(Id::TlsCaCertFile);
    /// A directory of such files.
    tls_ca_cert_dir -> Option<String> = |c| c.string(Id::TlsCaCertDir);
    /// What is asked of a client's certificate.
    tls_auth_clients -> TlsAuthClients = |c| match c.word(Id::TlsAuthClients) {
        0 => TlsAuthClients::No,
        1 => TlsAuthClients::Yes,
        _ => TlsAuthClients::Optional,
    };
    /// Whether replication is spoken over TLS.
    tls_replication -> bool = |c| c.is_on(Id::TlsReplication);
    /// Whether the bus is spoken over TLS.
    tls_cluster -> bool = |c| c.is_on(Id::TlsCluster);
    /// The versions of TLS, separated by spaces; `None`: all that there are.
    tls_protocols -> Option<String> = |c| c.string(Id::TlsProtocols);
    /// OpenSSL's rules for the ciphers of TLS 1.2.
    tls_ciphers -> Option<String> = |c| c.string(Id::TlsCiphers);
    /// Names of the cipher suites of TLS 1.3, separated by colons.
    tls_ciphersuites -> Option<String> = |c| c.string(Id::TlsCiphersuites);
    /// Whether our order of ciphers counts, not the client's.
    tls_prefer_server_ciphers -> bool = |c| c.is_on(Id::TlsPreferServerCiphers);
    /// Whether clients may come back to a session without agreeing on keys anew.
    tls_session_caching -> bool = |c| c.is_on(Id::TlsSessionCaching);
    /// How many sessions are remembered; zero: as many as there are.
    tls_session_cache_size -> u64 = |c| c.size(Id::TlsSessionCacheSize);
    /// For how long.
    tls_session_cache_timeout -> Duration = |c| Duration::from_secs(c.size(Id::TlsSessionCacheTimeout));
    /// How willingly the system is to end this process; `None`: as it likes.
    oom_scores -> Option<OomScores> = |c| match (c.word(Id::OomScoreAdj), c.value(Id::OomScoreAdjValues)) {
        // The third value is for children, and there are none.
        (mode @ 1.., Value::OomValues([primary, replica, _])) => {
            Some(OomScores { relative: mode == 1, primary: *primary, replica: *replica })
        }
        _ => None,
    };
    /// The system's log, if lines go there too.
    syslog -> Option<Syslog> = |c| {
        let facility = match c.word(Id::SyslogFacility) {
            local @ 0..=7 => 16 + local as u8,
            _ => 1,
        };
        let ident = c.string(Id::SyslogIdent).unwrap_or_default();
        c.is_on(Id::SyslogEnabled).then_some(Syslog { ident, facility })
    };
    /// Processors for the threads that answer clients and other nodes, as written.
    server_cpulist -> Option<String> = |c| c.string(Id::ServerCpulist);
    /// Processors for threads that write logs and free memory.
    bio_cpulist -> Option<String> = |c| c.string(Id::BioCpulist);
    /// Processors for the thread that writes snapshots and new bases of the log.
    snapshot_cpulist -> Option<String> = |c| c.string(Id::BgsaveCpulist).or_else(|| c.string(Id::AofRewriteCpulist));
    /// The mark of listening sockets, for the system's rules of routing.
    socket_mark -> Option<u32> = |c| u32::try_from(c.size(Id::SocketMarkId)).ok().filter(|mark| *mark != 0);
    /// Whether the system is to give this process small pages only.
    disable_thp -> bool = |c| c.is_on(Id::DisableThp);
    /// Whether the allocator has threads of its own.
    jemalloc_bg_thread -> bool = |c| c.is_on(Id::JemallocBgThread);
    /// Whether a crash is described at length.
    crash_log_enabled -> bool = |c| c.is_on(Id::CrashLogEnabled);
    /// Whether a crash is an ordinary end with an error, without a core file.
    use_exit_on_panic -> bool = |c| c.is_on(Id::UseExitOnPanic);
}

impl Config {
    /// Which percentiles `INFO latencystats` shows.
    #[must_use]
    pub fn percentiles(&self) -> Vec<f64> {
        match self.value(Id::LatencyTrackingInfoPercentiles) {
            Value::Percentiles(percentiles) => percentiles.clone(),
            _ => Vec::new(),
        }
    }

    /// Where members of the cluster may be found that have moved.
    #[must_use]
    pub fn cluster_seeds(&self) -> Vec<NamedPlace> {
        match self.value(Id::ClusterSeeds) {
            Value::List(words) => words
                .iter()
                .filter_map(|word| NamedPlace::parse(word))
                .collect(),
            _ => Vec::new(),
        }
    }

    /// Addresses to listen on, as written: `*`, `-::1` (optional), `127.0.0.1`.
    #[must_use]
    pub fn bind(&self) -> Vec<String> {
        match self.value(Id::Bind) {
            Value::List(words) => words
                .iter()
                .map(|word| String::from_utf8_lossy(word).into_owned())
                .collect(),
            _ => Vec::new(),
        }
    }
}
