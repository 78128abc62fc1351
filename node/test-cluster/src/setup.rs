//! The validation of a builder's settings, and the kind of cluster that they describe.

use std::time::Duration;

use shoal_config::Config;
use shoal_config::options::{self, Id};
use shoal_sim::shoal_core::shoal_coordinator::shoal_record::Record;
use shoal_sim::{Extensions, Faults, Options};

use crate::config::UserConfig;
use crate::{Error, ErrorKind};

/// The maximum number of nodes. One thread must keep up with all of them in real time.
const MAX_NODES: u32 = 100;

/// The configuration lines that precede the user's.
const BASE_CONFIG: &str = "\
cluster-allow-reads-when-down no
cluster-allow-replica-migration no
cluster-lost-data-patience 5
";

/// The arguments of a [`Builder`](crate::Builder)'s methods.
#[derive(Clone, Debug, Default)]
pub(crate) struct Settings {
    pub(crate) shards: u16,
    pub(crate) replicas: u16,
    pub(crate) node_timeout: Duration,
    pub(crate) config: UserConfig,
    pub(crate) extensions: Extensions,
    pub(crate) standalone: bool,
    pub(crate) voters: Option<u16>,
    pub(crate) sync_replication: bool,
    pub(crate) sentinel: bool,
}

/// A valid description of the nodes to start.
pub(crate) struct Setup {
    pub(crate) options: Options,
    pub(crate) extensions: Extensions,
    pub(crate) shards: u16,
    pub(crate) is_standalone: bool,
    /// The number of voters, which are the first nodes.
    pub(crate) voters: usize,
    pub(crate) has_sentinel_port: bool,
}

impl Settings {
    /// Returns the setup, and a warning for each line of the configuration that cannot have its
    /// full effect. Such a line is no error, because a test may complete the setup with its own
    /// commands.
    pub(crate) fn validate(&self) -> Result<(Setup, Vec<String>), Error> {
        let nodes = self.nodes();
        if !(1..=MAX_NODES).contains(&nodes) {
            let message = format!("a test cluster needs 1 to {MAX_NODES} nodes, not {nodes}");
            return Err(invalid(message));
        }
        let mut base = BASE_CONFIG.to_owned();
        base += if self.standalone {
            "cluster-enabled no\n"
        } else {
            "cluster-enabled yes\n"
        };
        if self.sync_replication {
            if self.standalone {
                return Err(needs_cluster_mode());
            }
            base += "sync-replication yes\n";
        }
        let config = self.config.parse(&base, &self.extensions)?;
        self.check_mode(&config)?;
        let mut warnings = Vec::from_iter(self.check_sentinel(&config)?);
        for option in [Id::TLS_PORT, Id::UNIXSOCKET, Id::METRICS_PORT] {
            warnings.extend(self.config.position_of(option).map(|position| {
                format!("the listener at {position} is not opened; only plain TCP is served")
            }));
        }
        let voters = self.voters(&config, &mut warnings)?;
        let timeout = self.sync_replica_timeout(&config).as_millis();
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
            conf: format!(
                "{base}sync-replica-timeout {timeout}\n{}\n",
                self.config.text()
            ),
            ..Options::default()
        };
        let setup = Setup {
            options,
            extensions: self.extensions.clone(),
            shards: self.shards,
            is_standalone: !config.cluster_enabled(),
            voters,
            has_sentinel_port: self.sentinel || config.sentinel_port() != 0,
        };
        Ok((setup, warnings))
    }

    fn nodes(&self) -> u32 {
        u32::from(self.shards) * (u32::from(self.replicas) + 1)
    }

    /// Checks the choice between cluster mode and a standalone server.
    fn check_mode(&self, config: &Config) -> Result<(), Error> {
        if config.cluster_enabled() {
            if self.standalone {
                let reason = "cluster-enabled yes contradicts Builder::standalone; remove one";
                return Err(self.config.option_error(Id::CLUSTER_ENABLED, reason));
            }
            return Ok(());
        }
        if self.shards > 1 {
            return Err(invalid(format!(
                "a standalone server (cluster-enabled no) has one shard, not {}; start from \
                 TestCluster::builder(1, replicas)",
                self.shards
            )));
        }
        if self.sentinel || self.voters.is_some_and(|count| count > 0) {
            return Err(needs_cluster_mode());
        }
        if config.replicaof().is_some() {
            let reason = "replicaof cannot reach another server; pass the number of replicas to \
                          TestCluster::builder";
            return Err(self.config.option_error(Id::REPLICAOF, reason));
        }
        Ok(())
    }

    /// Returns a warning if only the configuration asks for the Sentinel port.
    fn check_sentinel(&self, config: &Config) -> Result<Option<String>, Error> {
        let one_shard = format!(
            "the Sentinel port supports one shard, not {}; start from TestCluster::builder(1, 2)",
            self.shards
        );
        if self.sentinel && self.shards > 1 {
            return Err(invalid(one_shard));
        }
        if self.sentinel || config.sentinel_port() == 0 {
            return Ok(None);
        }
        let position = self.config.position_of(Id::SENTINEL_PORT);
        let advice = match self.shards {
            1 => "call Builder::sentinel instead, which also adds the voters that a failover needs",
            _ => &one_shard,
        };
        Ok(Some(format!(
            "sentinel-port at {} is replaced by the port of Node::sentinel_address; {advice}",
            position.unwrap_or_default()
        )))
    }

    /// Returns the number of voters. The first `CLUSTER ADDVOTER` also puts `sync-replication` into
    /// effect.
    fn voters(&self, config: &Config, warnings: &mut Vec<String>) -> Result<usize, Error> {
        let nodes = self.nodes() as usize;
        let is_sync = config.sync_options().mode.is_on();
        if self.sync_replication && !is_sync {
            let reason = "sync-replication no contradicts Builder::sync_replication; remove one";
            return Err(self.config.option_error(Id::SYNC_REPLICATION, reason));
        }
        let count = match self.voters.map(usize::from) {
            Some(count) => count,
            None if !self.sync_replication && !self.sentinel => 0,
            // Two voters are worse than one, because both must be up.
            None if nodes < 3 => 1,
            None => 3,
        };
        let max = nodes.min(Record::MAX_VOTERS);
        if count > max {
            return Err(invalid(format!(
                "this cluster can have at most {max} voters, not {count}; pass a smaller number \
                 to Builder::voters"
            )));
        }
        if count == 0 && self.sync_replication {
            return Err(invalid(
                "synchronous replication needs voters; remove the call of Builder::voters",
            ));
        }
        if is_sync && count > 0 {
            self.check_sync_replicas(config)?;
        } else if is_sync && self.voters.is_none() {
            let position = self.config.position_of(Id::SYNC_REPLICATION);
            warnings.push(format!(
                "sync-replication at {} has no effect without voters; call \
                 Builder::sync_replication or Builder::voters",
                position.unwrap_or_default()
            ));
        }
        Ok(count)
    }

    /// Checks that the shards have enough replicas to commit a write.
    fn check_sync_replicas(&self, config: &Config) -> Result<(), Error> {
        let needed = u16::from(config.sync_options().min_replicas);
        if self.replicas < needed {
            return Err(invalid(format!(
                "min-sync-replicas is {needed}, but the number of replicas is {}; add replicas, \
                 or lower that option",
                self.replicas
            )));
        }
        if needed > 0 && !config.read(options::SYNC_ELIGIBLE) {
            return Err(invalid(
                "sync-eligible no keeps every replica out of the sync set; set it on one node with \
                 CONFIG SET instead",
            ));
        }
        Ok(())
    }

    /// Returns the default of `sync-replica-timeout`. A primary closes a connection whose reply has
    /// waited for the node timeout, so it must give up on a failed replica before that.
    fn sync_replica_timeout(&self, config: &Config) -> Duration {
        let node_timeout = match self.config.position_of(Id::CLUSTER_NODE_TIMEOUT) {
            Some(_) => config.read(options::CLUSTER_NODE_TIMEOUT),
            None => self.node_timeout,
        };
        (node_timeout / 2).clamp(Duration::from_millis(1), Duration::from_secs(1))
    }
}

fn needs_cluster_mode() -> Error {
    invalid(
        "voters, synchronous replication and the Sentinel port need cluster mode; remove \
         Builder::standalone or cluster-enabled no. With Builder::sentinel, the data port still \
         behaves like a standalone server",
    )
}

fn invalid(message: impl Into<String>) -> Error {
    ErrorKind::InvalidInput.error(message)
}
