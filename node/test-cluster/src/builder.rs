//! The settings of a cluster.

use std::io::{self, Write};
use std::time::Duration;

use crate::driver::Driver;
use crate::setup::Settings;
use crate::{Error, Extensions, TestCluster};
#[cfg(doc)]
use crate::{ErrorKind, Node};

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
    settings: Settings,
    timeout: Duration,
}

impl Builder {
    pub(crate) fn new(shards: u16, replicas: u16) -> Self {
        Self {
            settings: Settings {
                shards,
                replicas,
                node_timeout: Duration::from_millis(500),
                ..Settings::default()
            },
            timeout: Duration::from_secs(30),
        }
    }

    /// Appends lines to the redis.conf of every node. `port` and `cluster-port` are overridden.
    ///
    /// Three options affect the setup:
    ///
    /// - `cluster-enabled no` acts like [`standalone`](Self::standalone).
    /// - `sync-replication yes` or `optin` takes effect once there are [voters](Self::voters), as
    ///   on a real node, and causes a warning if the builder adds none. If the test sends its own
    ///   `CLUSTER ADDVOTER`, `voters(0)` removes the warning.
    /// - `sentinel-port` opens the Sentinel port at [`Node::sentinel_address`], whatever its value.
    ///   Unlike [`sentinel`](Self::sentinel), it adds no voters, and causes a warning.
    ///
    /// Warnings go to standard error and to [`TestCluster::log`].
    pub fn config(mut self, lines: &str) -> Self {
        self.settings.config.push(lines);
        self
    }

    /// Gives every node the commands and value types of `extensions`, instead of those of an earlier
    /// call. By default, the nodes have none, not even JSON documents and Bloom filters.
    ///
    /// [`shoal_keyspace::extension`](mod@crate::shoal_keyspace::extension) describes how to write
    /// an extension.
    pub fn extensions(mut self, extensions: Extensions) -> Self {
        self.settings.extensions = extensions;
        self
    }

    /// Starts a server without cluster mode, and its replicas. The builder must have one shard.
    ///
    /// No replica replaces a failed primary. For automatic failover with clients that do not
    /// support Redis Cluster, use [`sentinel`](Self::sentinel).
    pub const fn standalone(mut self) -> Self {
        self.settings.standalone = true;
        self
    }

    /// Makes the first `count` of [`TestCluster::nodes`] voters, at most 15.
    ///
    /// A failover then needs a majority of the voters instead of the primaries, so even a single
    /// shard fails over. A primary that cannot reach that majority stops serving.
    pub const fn voters(mut self, count: u16) -> Self {
        self.settings.voters = Some(count);
        self
    }

    /// Turns synchronous replication on, so that no failover loses an acknowledged write.
    ///
    /// A shard needs `min-sync-replicas` replicas, by default one, to accept commands. Give it two
    /// if it must keep serving after a node has failed.
    ///
    /// Unless you call [`voters`](Self::voters), the first three nodes are voters. In a smaller
    /// cluster, only the first node is, and no replica can replace it automatically.
    pub const fn sync_replication(mut self) -> Self {
        self.settings.sync_replication = true;
        self
    }

    /// Makes each node answer Sentinel clients at [`Node::sentinel_address`], and behave like a
    /// standalone server on its data port. The builder must have one shard.
    ///
    /// The primary's name is `mymaster`, unless the configuration sets `sentinel-master-name`. The
    /// voters are chosen as for [`sync_replication`](Self::sync_replication).
    pub const fn sentinel(mut self) -> Self {
        self.settings.sentinel = true;
        self
    }

    /// Sets `cluster-node-timeout`: how long a node must be unreachable before it is flagged as
    /// failed. The default is 500 ms.
    pub const fn node_timeout(mut self, timeout: Duration) -> Self {
        self.settings.node_timeout = timeout;
        self
    }

    /// Sets how long each step of an operation waits before it fails with
    /// [`ErrorKind::TimedOut`]. The default is 30 seconds. The timeout does not apply to
    /// [`start`](Self::start), which gives up after two minutes of virtual time.
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Starts the cluster, and returns once all slots are served and all replicas are in sync. With
    /// synchronous replication, all replicas are then in their sync sets.
    ///
    /// # Errors
    /// Returns [`ErrorKind::InvalidInput`] if the cluster would have no shards or more than 100
    /// nodes, if the configuration is invalid, or if the settings cannot work together. Returns
    /// [`ErrorKind::Io`] if the ports cannot be opened.
    pub fn start(self) -> Result<TestCluster, Error> {
        let (setup, warnings) = self.settings.validate()?;
        let warnings: String = warnings
            .iter()
            .map(|it| format!("shoal-test-cluster: warning: {it}\n"))
            .collect();
        // The test harness would hide the output of `eprint!` unless the test fails.
        let _ = io::stderr().write_all(warnings.as_bytes());
        TestCluster::new(Driver::spawn(setup, self.timeout)?, warnings)
    }
}
