//! The settings of a cluster.

use std::time::Duration;

use shoal_sim::{Faults, Options};

use crate::driver::Driver;
use crate::{Error, ErrorKind, TestCluster};

/// The maximum number of nodes. One thread must keep up with all of them in real time.
const MAX_NODES: u32 = 100;

/// The configuration lines that precede the user's.
const BASE_CONFIG: &str = "\
cluster-allow-reads-when-down no
cluster-allow-replica-migration no
cluster-lost-data-patience 5
";

/// Configures and starts a [`TestCluster`].
///
/// ```
/// use shoal_test_cluster::TestCluster;
///
/// let cluster = TestCluster::builder(3, 1)
///     .config("appendonly yes")
///     .config("requirepass secret\nmasterauth secret")
///     .start()
///     .unwrap();
/// assert_eq!(cluster.nodes().len(), 6);
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Builder {
    shards: u16,
    replicas: u16,
    node_timeout: Duration,
    timeout: Duration,
    config: String,
}

impl Builder {
    pub(crate) fn new(shards: u16, replicas: u16) -> Self {
        Self {
            shards,
            replicas,
            node_timeout: Duration::from_millis(500),
            timeout: Duration::from_secs(30),
            config: BASE_CONFIG.to_owned(),
        }
    }

    /// Appends lines to the redis.conf of every node. `port` and `cluster-port` are overridden.
    pub fn config(mut self, lines: &str) -> Self {
        self.config.push_str(lines);
        self.config.push('\n');
        self
    }

    /// Sets `cluster-node-timeout`: how long a node must be unreachable before it is flagged as
    /// failed. The default is 500 ms.
    pub const fn node_timeout(mut self, timeout: Duration) -> Self {
        self.node_timeout = timeout;
        self
    }

    /// Sets how long each step of an operation waits before it fails with
    /// [`ErrorKind::TimedOut`]. The default is 30 seconds. The timeout does not apply to
    /// [`start`](Self::start), which gives up after two minutes of virtual time.
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Starts the cluster, and returns once all slots are served and all replicas are in sync.
    ///
    /// # Errors
    /// Returns [`ErrorKind::InvalidInput`] if the cluster would have no shards or more than 100
    /// nodes, or if the configuration is invalid. Returns [`ErrorKind::Io`] if the ports cannot be
    /// opened.
    pub fn start(self) -> Result<TestCluster, Error> {
        let nodes = u32::from(self.shards) * (u32::from(self.replicas) + 1);
        if !(1..=MAX_NODES).contains(&nodes) {
            let message = format!("a test cluster needs 1 to {MAX_NODES} nodes, not {nodes}");
            return Err(ErrorKind::InvalidInput.error(message));
        }
        let options = Options {
            nodes,
            node_timeout: self.node_timeout,
            // Without latency, an exchange between nodes completes within one iteration of the
            // event loop, however slow the machine is.
            faults: Faults {
                delay_min: Duration::ZERO,
                delay_max: Duration::ZERO,
                retransmit: Duration::from_millis(50),
                ..Faults::default()
            },
            disk_delay: Duration::ZERO,
            conf: self.config,
            ..Options::default()
        };
        TestCluster::new(Driver::spawn(options, self.shards, self.timeout)?)
    }
}
