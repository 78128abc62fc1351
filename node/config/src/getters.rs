//! The Rust types of enumerated options, and the `Config` getters that combine several options or
//! supply a fallback value.

use core::time::Duration;

use crate::append_only::AppendOnly;
use crate::config::Config;
use crate::options;
use crate::process::{OomScores, Syslog};

/// The minimum severity of logged messages (`loglevel`).
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum LogLevel {
    /// All messages, including those for debugging.
    Debug,
    /// Detailed messages that are rarely needed.
    Verbose,
    /// Messages of interest to an operator.
    Notice,
    /// Only warnings and errors.
    Warning,
    /// No messages.
    Nothing,
}

/// The clients that may use a restricted feature, as set by options such as `enable-debug-command`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Allowed {
    /// No client may use the feature.
    No,
    /// Every client may use the feature.
    Yes,
    /// Only clients that connect from this machine may use the feature.
    Local,
}

/// The way a replica loads the snapshot of a full resync (`repl-diskless-load`).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum DisklessLoad {
    /// Saves the snapshot to a file before loading it.
    Disabled,
    /// Loads directly from the socket if the dataset is empty.
    OnEmptyDb,
    /// Loads directly from the socket, and keeps the old dataset until loading completes.
    SwapDb,
    /// Flushes the old dataset, then loads directly from the socket.
    FlushBeforeLoad,
}

/// The options of a shutdown triggered by a signal.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct ShutdownFlags {
    /// Save a snapshot before exiting, even if no `save` conditions are configured.
    pub save: bool,
    /// Exit without saving a snapshot.
    pub nosave: bool,
    /// Exit without waiting for replicas to catch up.
    pub now: bool,
    /// Exit even if saving fails.
    pub force: bool,
    /// Fail over to a replica before exiting.
    pub failover: bool,
}

/// The service manager that supervises the process (`supervised`).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Supervised {
    /// No service manager.
    No,
    /// The service manager is detected from environment variables.
    Auto,
    /// The process is supervised by systemd.
    Systemd,
    /// The process is supervised by Upstart.
    Upstart,
}

/// The requirement for TLS client certificates (`tls-auth-clients`).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum TlsAuthClients {
    /// No certificate is requested.
    No,
    /// A valid certificate is required.
    Yes,
    /// A certificate is optional, but must be valid if present.
    Optional,
}

impl Config {
    /// The `cluster-databases` that `cluster-start-unsharded` implies.
    #[doc(hidden)]
    pub const UNSHARDED_START_DATABASES: u32 = 16;

    /// Returns the number of databases: `cluster-databases` in cluster mode, otherwise `databases`.
    #[must_use]
    pub fn databases(&self) -> u32 {
        if self.cluster_enabled() {
            return self.read(options::CLUSTER_DATABASES);
        }
        self.read(options::DATABASES)
    }

    /// Returns the AOF options.
    #[must_use]
    #[doc(hidden)]
    pub fn append_only(&self) -> AppendOnly {
        self.into()
    }

    /// Returns the path of the file that stores the cluster state.
    #[must_use]
    pub fn cluster_config_file(&self) -> String {
        let path = self.read(options::CLUSTER_CONFIG_FILE);
        path.unwrap_or_else(|| "nodes.conf".into())
    }

    /// Returns how long a primary that restarts with missing or older data waits for a replica to
    /// take over. [`Duration::MAX`] means no limit.
    #[must_use]
    pub fn cluster_lost_data_patience(&self) -> Duration {
        match self.read(options::CLUSTER_LOST_DATA_PATIENCE) {
            Some(limit) => limit,
            None if self.read(options::CLUSTER_MANAGED) && self.append_only().enabled => {
                Duration::MAX
            }
            None => Duration::from_secs(60),
        }
    }

    /// Returns the bus port to listen on: `cluster-port`, or the client port plus 10000.
    #[must_use]
    pub fn cluster_bus_port(&self) -> u16 {
        match self.read(options::CLUSTER_PORT) {
            Some(port) => port,
            None if self.tls_cluster() => self.tls_port().saturating_add(10_000),
            None => self.port().saturating_add(10_000),
        }
    }

    /// Returns the secrets for authentication on the cluster bus, in this order:
    ///
    /// 1. `cluster-auth-secret`, with which this node authenticates itself.
    /// 2. `cluster-auth-other-secret`, which this node also accepts from peers.
    ///
    /// A secret that is unset is omitted.
    #[must_use]
    pub fn cluster_auth_secrets(&self) -> Vec<Vec<u8>> {
        let own = self.read(options::CLUSTER_AUTH_SECRET);
        let other = self.read(options::CLUSTER_AUTH_OTHER_SECRET);
        own.into_iter().chain(other).collect()
    }

    /// Returns the configured values for the process's Linux `oom_score_adj`, or `None` if
    /// `oom-score-adj` is `no`.
    #[must_use]
    #[doc(hidden)]
    pub fn oom_scores(&self) -> Option<OomScores> {
        let mode = self.read(options::OOM_SCORE_ADJ);
        // The third value of `oom-score-adj-values` is for forked child processes. Shoal does not
        // fork, so the value is unused.
        let [primary, replica, _] = self.read(options::OOM_SCORE_ADJ_VALUES);
        (mode != "no").then_some(OomScores {
            relative: mode != "absolute",
            primary,
            replica,
        })
    }

    /// Returns the syslog options, or `None` if syslog is disabled.
    #[must_use]
    #[doc(hidden)]
    pub fn syslog(&self) -> Option<Syslog> {
        self.read(options::SYSLOG_ENABLED).then(|| Syslog {
            ident: self.read(options::SYSLOG_IDENT),
            facility: self.read(options::SYSLOG_FACILITY),
        })
    }

    /// Returns the CPU affinity list of the thread that writes snapshots and AOF base files. Uses
    /// `bgsave_cpulist` if it is set, and falls back to `aof_rewrite_cpulist`.
    #[must_use]
    #[doc(hidden)]
    pub fn snapshot_cpulist(&self) -> Option<String> {
        let bgsave = self.read(options::BGSAVE_CPULIST);
        bgsave.or_else(|| self.read(options::AOF_REWRITE_CPULIST))
    }
}
