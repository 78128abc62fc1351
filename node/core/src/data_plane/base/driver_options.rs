//! Options that the driver applies, for example by rebinding a port or loading certificates.
//! Applying them can fail, so `CONFIG SET` blocks until the driver reports the result, and is
//! reverted on failure.

use std::collections::BTreeMap;

use shoal_config::options::Id;
use shoal_config::{Config, Update, options};

use crate::messages::Ticket;

/// The options that concern the driver only if it runs a proxy. Their [`Concern`] is the one that
/// costs other drivers the least.
const PROXY_OPTIONS: [Id; 10] = [
    Id::AVAILABILITY_ZONE,
    Id::CLIENT_QUERY_BUFFER_LIMIT,
    Id::PROTECTED_MODE,
    Id::PROXY_HOLD_TIMEOUT,
    Id::PROXY_MAXMEMORY,
    Id::PROXY_MULTI_KEY,
    Id::PROXY_ORDER,
    Id::PROXY_TRANSACTIONS,
    Id::TCP_KEEPALIVE,
    Id::TIMEOUT,
];

/// A changed option that the driver must apply.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct DriverOption {
    /// The canonical name of the option.
    pub name: &'static str,
    /// The part of the driver that the option affects.
    pub concern: Concern,
}

impl DriverOption {
    pub(crate) fn named(name: &'static str) -> Option<Self> {
        let (spec, _) = options::find(name.as_bytes())?;
        let concern = Concern::of(spec.id)?;
        Some(Self { name, concern })
    }
}

/// The part of the driver that must be reconfigured when an option changes.
///
/// A driver may be asked to reconfigure a part although none of the options that it knows has
/// changed. Doing so must be harmless.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Concern {
    /// The addresses to listen on (`bind`).
    Addresses,
    /// The TCP port for clients (`port`).
    Port,
    /// The TLS port for clients (`tls-port`).
    TlsPort,
    /// The port of the metrics listener (`metrics-port`).
    MetricsPort,
    /// The TLS settings (`tls-*`) and the source address of outgoing connections
    /// (`bind-source-addr`).
    Tls,
    /// The limit on open file descriptors, which depends on `maxclients`.
    Descriptors,
    /// The working directory (`dir`).
    Directory,
    /// The verbosity and format of the server log (`loglevel`, `log-format`,
    /// `log-timestamp-format`).
    LogLevel,
    /// The report that a crash writes to the server log (`crash-log-enabled`,
    /// `hide-user-data-from-log`).
    CrashLog,
    /// The allocator's background threads (`jemalloc-bg-thread`).
    Allocator,
    /// The process's OOM killer score (`oom-score-adj`, `oom-score-adj-values`).
    OomScore,
    /// The process title (`proc-title-template`).
    ProcessTitle,
    /// The I/O threads (`io-threads`, `io-threads-always-active`, `io-uring`).
    IoThreads,
    /// The file that keeps an unmanaged node's `cluster-auth` and its secrets across restarts.
    BusAuth,
}

impl Concern {
    /// Returns the part of the driver that the option `id` affects, or `None` if it affects none.
    fn of(id: Id) -> Option<Self> {
        Some(match id {
            Id::BIND => Self::Addresses,
            Id::PORT => Self::Port,
            Id::TLS_PORT => Self::TlsPort,
            Id::METRICS_PORT => Self::MetricsPort,
            Id::BIND_SOURCE_ADDR => Self::Tls,
            Id::MAXCLIENTS => Self::Descriptors,
            Id::CLUSTER_AUTH | Id::CLUSTER_AUTH_SECRET | Id::CLUSTER_AUTH_OTHER_SECRET => {
                Self::BusAuth
            }
            Id::DIR => Self::Directory,
            Id::LOGLEVEL | Id::LOG_FORMAT | Id::LOG_TIMESTAMP_FORMAT => Self::LogLevel,
            Id::CRASH_LOG_ENABLED | Id::HIDE_USER_DATA_FROM_LOG => Self::CrashLog,
            Id::JEMALLOC_BG_THREAD => Self::Allocator,
            Id::OOM_SCORE_ADJ | Id::OOM_SCORE_ADJ_VALUES => Self::OomScore,
            Id::PROC_TITLE_TEMPLATE => Self::ProcessTitle,
            Id::IO_THREADS | Id::IO_THREADS_ALWAYS_ACTIVE | Id::IO_URING => Self::IoThreads,
            _ if PROXY_OPTIONS.contains(&id) => Self::ProcessTitle,
            _ if id.definition().name.starts_with("tls-") => Self::Tls,
            _ => return None,
        })
    }
}

/// The error that the driver reports if it cannot apply a `CONFIG SET`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct NotApplied {
    /// The canonical name of the option that failed.
    pub option: &'static str,
    /// The reason to include in the error reply.
    pub reason: String,
}

/// Returns the names of the changed options that the driver has to apply.
pub(crate) fn driver_option_names(changes: &[Update], config: &Config) -> Vec<&'static str> {
    let changes = changes.iter().filter(|it| Concern::of(it.id).is_some());
    let has_proxy = config.read(options::PROXY_PORT) != 0;
    let changes = changes.filter(|it| has_proxy || !PROXY_OPTIONS.contains(&it.id));
    let is_unmanaged = config.cluster_enabled() && !config.read(options::CLUSTER_MANAGED);
    let changes =
        changes.filter(|update| is_unmanaged || Concern::of(update.id) != Some(Concern::BusAuth));
    changes.map(|it| it.id.definition().name).collect()
}

/// `CONFIG SET` changes that the driver has not applied yet, by the ticket of the blocked client.
pub(crate) type PendingChanges = BTreeMap<Ticket, Vec<Update>>;
