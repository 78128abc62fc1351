//! The public handle of a cluster, with its queries and operations.

use std::fmt::Write;
use std::ops::RangeInclusive;

use shoal_sim::HostId;

use crate::driver::Driver;
use crate::open_slot::OpenSlot;
use crate::{Builder, Error, ErrorKind, Node, migration, standalone};

/// A Redis Cluster that runs on a background thread and serves clients on loopback ports.
///
/// Dropping the handle stops all nodes, closes their connections and frees their ports.
///
/// Methods block the calling thread, but never depend on it or on an async runtime. The handle is
/// `Send` and `Sync`.
///
/// # Convergence
///
/// Several methods wait until the cluster has *converged*. Among the nodes that are running, are
/// not paused and can reach each other, this means:
///
/// - No node flags another as failing, and all agree on each other's roles and slots.
/// - Each replica has caught up with its primary.
/// - If these nodes own all slots and include a majority of any [voters](Builder::voters), each of
///   them reports `cluster_state:ok`.
/// - With [synchronous replication](Builder::sync_replication) and that majority, each replica is
///   in its sync set, and each primary with enough replicas accepts writes.
///
/// With synchronous replication, a shard stays down after all members of its sync set have lost
/// their data. The cluster then counts as converged, and a test can send `CLUSTER FAILOVER
/// UNCLEAN`.
///
/// # Errors
///
/// In addition to the errors that it lists, a method returns [`ErrorKind::InvalidInput`] for a node
/// of another cluster, and [`ErrorKind::TimedOut`] if a wait exceeds
/// [`Builder::timeout`]. A timeout does not undo the operation.
///
/// # Examples
///
/// ```
/// use shoal_test_cluster::TestCluster;
///
/// let cluster = TestCluster::start(3, 1).unwrap();
/// let old = cluster.primary_of("user:1").unwrap();
/// cluster.partition(&[old]).unwrap();
/// let new = cluster.wait_for_failover(old).unwrap();
/// cluster.heal().unwrap();
/// assert_eq!(cluster.replicas_of(new).unwrap(), [old]);
/// ```
#[derive(Debug)]
#[must_use = "dropping the handle stops the cluster"]
pub struct TestCluster {
    nodes: Vec<Node>,
    driver: Driver,
    /// The warnings about the configuration, one per line.
    warnings: String,
}

impl TestCluster {
    /// Starts a cluster of `shards` primaries, each with `replicas` replicas and an equal share of
    /// the slots. Returns once all slots are served and all replicas are in sync.
    ///
    /// # Errors
    /// See [`Builder::start`].
    pub fn start(shards: u16, replicas: u16) -> Result<Self, Error> {
        Self::builder(shards, replicas).start()
    }

    /// Returns a builder for a cluster of `shards` primaries, each with `replicas` replicas.
    pub fn builder(shards: u16, replicas: u16) -> Builder {
        Builder::new(shards, replicas)
    }

    pub(crate) fn new(driver: Driver, warnings: String) -> Result<Self, Error> {
        let nodes = driver.call(|bridge| Ok(bridge.nodes().to_vec()))?;
        Ok(Self {
            nodes,
            driver,
            warnings,
        })
    }

    /// Returns all nodes, including those that are down. The initial primaries come first, in the
    /// order of their slots.
    #[must_use]
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Returns the [URL](Node::url) of each node.
    #[must_use]
    pub fn urls(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.url()).collect()
    }

    /// Returns the URL of each node's [Sentinel port](Builder::sentinel), if the nodes have one.
    #[must_use]
    pub fn sentinel_urls(&self) -> Vec<String> {
        let addresses = self.nodes.iter().filter_map(|node| node.sentinel_address());
        addresses.map(|it| format!("redis://{it}")).collect()
    }

    /// Returns the primary that owns the slot of `key`. A paused or partitioned primary owns its
    /// slots until a replica replaces it. A standalone primary owns all keys.
    ///
    /// # Errors
    /// Returns [`ErrorKind::InvalidState`] if the owner is down and has not been replaced.
    pub fn primary_of(&self, key: impl AsRef<[u8]>) -> Result<Node, Error> {
        let key = key.as_ref().to_vec();
        self.driver.call(move |it| it.topology().primary_of(&key))
    }

    /// Returns the running nodes that have the primary role. This includes a paused or partitioned
    /// primary that has not yet learned of its replacement.
    pub fn primaries(&self) -> Result<Vec<Node>, Error> {
        self.driver.call(|bridge| Ok(bridge.topology().primaries()))
    }

    /// Returns the running nodes that replicate `primary`.
    pub fn replicas_of(&self, primary: Node) -> Result<Vec<Node>, Error> {
        self.driver.call(move |bridge| {
            bridge.topology().member(primary)?;
            Ok(bridge.topology().replicas_of(primary))
        })
    }

    /// Stops a node without saving, like `kill -9`. When this returns, the node's connections are
    /// closed and its port refuses new ones.
    ///
    /// This does not wait for a failover, so that clients experience the outage. To wait, call
    /// [`Self::wait_for_failover`].
    ///
    /// # Errors
    /// Returns [`ErrorKind::InvalidState`] if the node is already down.
    pub fn kill(&self, node: Node) -> Result<(), Error> {
        self.driver.call(move |bridge| {
            bridge.topology().running(node)?;
            bridge.kill(node);
            Ok(())
        })
    }

    /// Starts a node again with its port, node ID and files, and waits for
    /// [convergence](Self#convergence). A node that is still running is killed first.
    ///
    /// The node loads its AOF or RDB file, if it has written one. Changes made with `CONFIG SET`
    /// are lost.
    ///
    /// # Errors
    /// Returns [`ErrorKind::Io`] if the port cannot be opened.
    pub fn restart(&self, node: Node) -> Result<(), Error> {
        self.driver.call(move |bridge| {
            bridge.topology().member(node)?;
            bridge.kill(node);
            bridge.start(node)
        })?;
        self.driver.converge(&format!("{node} to rejoin"))
    }

    /// Freezes a node, like `SIGSTOP`. Its connections stay open and new ones are queued, but the
    /// node responds neither to clients nor to other nodes.
    ///
    /// # Errors
    /// Returns [`ErrorKind::InvalidState`] if the node is down or already paused.
    pub fn pause(&self, node: Node) -> Result<(), Error> {
        self.driver.call(move |bridge| {
            bridge.topology().active(node)?;
            bridge.world.suspend_process(node.host);
            Ok(())
        })
    }

    /// Resumes a paused node, and waits for [convergence](Self#convergence). The node executes the
    /// commands that clients have sent meanwhile.
    ///
    /// # Errors
    /// Returns [`ErrorKind::InvalidState`] if the node is not paused.
    pub fn resume(&self, node: Node) -> Result<(), Error> {
        self.driver.call(move |bridge| {
            bridge.topology().running(node)?;
            if !bridge.world.is_process_suspended(node.host) {
                return Err(ErrorKind::InvalidState.error(format!("{node} is not paused")));
            }
            let result = bridge.world.resume_process(node.host);
            result.map_err(Error::simulation)
        })?;
        self.driver.converge(&format!("{node} to rejoin"))
    }

    /// Blocks all traffic between `nodes` and the other nodes, in addition to earlier partitions.
    /// Clients can still reach every node.
    ///
    /// # Errors
    /// Returns [`ErrorKind::InvalidInput`] if `nodes` is empty or contains all nodes.
    pub fn partition(&self, nodes: &[Node]) -> Result<(), Error> {
        let (inside, mut outside) = (nodes.to_vec(), self.nodes.clone());
        outside.retain(|node| !inside.contains(node));
        if inside.is_empty() || outside.is_empty() {
            return Err(ErrorKind::InvalidInput.error("a partition needs a node on each side"));
        }
        self.driver.call(move |bridge| {
            let topology = bridge.topology();
            inside.iter().try_for_each(|node| topology.member(*node))?;
            for node in inside {
                let others = outside.iter().map(|other| other.host);
                bridge.world.network_mut().isolate(node.host, others);
            }
            Ok(())
        })
    }

    /// Removes all partitions, if there are any, and waits for [convergence](Self#convergence).
    pub fn heal(&self) -> Result<(), Error> {
        self.driver.call(|bridge| {
            bridge.world.network_mut().heal();
            Ok(())
        })?;
        self.driver.converge("the partitions to heal")
    }

    /// Swaps the roles of `primary` and one of its replicas with `CLUSTER FAILOVER`, which loses no
    /// writes. Waits for [convergence](Self#convergence), and returns the new primary.
    ///
    /// Standalone servers swap with `FAILOVER`, and keep their new roles after a restart. A paused
    /// standalone replica stays attached to the old primary, which relays the writes.
    ///
    /// # Errors
    /// Returns [`ErrorKind::InvalidState`] if `primary` is down, is paused, is a replica, owns no
    /// slots, has no reachable replica or cannot reach a majority of the voters. Returns
    /// [`ErrorKind::Rejected`] if a node rejects the command.
    pub fn failover(&self, primary: Node) -> Result<Node, Error> {
        let driver = &self.driver;
        let replica = driver.call(move |bridge| bridge.topology().successor(primary))?;
        if primary.is_standalone() {
            standalone::failover(driver, primary, replica)?;
            return Ok(replica);
        }
        driver.command(replica, &["CLUSTER", "FAILOVER"])?;
        self.wait_for_failover(primary)
    }

    /// Waits until another node is the primary of the shard of `old`, and the cluster has
    /// [converged](Self#convergence). Returns the new primary.
    ///
    /// Call this after killing, pausing or partitioning a primary. An automatic failover needs a
    /// majority of the primaries, and therefore at least three shards, unless the cluster has
    /// [voters](Builder::voters). If `old` is a replica already, this returns its primary.
    ///
    /// With synchronous replication, a new primary that has too few replicas does not serve. It
    /// replies `NOSYNCREPLICAS`, or closes a connection whose reply cannot be committed.
    ///
    /// # Errors
    /// Returns [`ErrorKind::InvalidState`] if all other nodes of the shard are down or paused, or
    /// if `old` is a standalone server.
    pub fn wait_for_failover(&self, old: Node) -> Result<Node, Error> {
        let check = || {
            self.driver
                .call(move |it| it.convergence().check_replaced(old))
        };
        self.driver.wait_for(&format!("a failover of {old}"), check)
    }

    /// Moves `slots` and their keys to the primary `target` with `CLUSTER MIGRATESLOTS`, and waits
    /// for [convergence](Self#convergence). The slots may have several owners, including `target`.
    ///
    /// # Errors
    /// Returns [`ErrorKind::InvalidInput`] if the range is empty or exceeds 16383, and
    /// [`ErrorKind::InvalidState`] if `target` is a replica or a standalone server, or if it or an
    /// owner is unavailable, or if it lacks the replicas that synchronous replication needs.
    /// Returns [`ErrorKind::Rejected`] if a slot is already migrating, or if a migration fails. The
    /// slots of other owners may have moved by then.
    pub fn move_slots(&self, slots: RangeInclusive<u16>, target: Node) -> Result<(), Error> {
        migration::move_slots(&self.driver, slots, target)
    }

    /// Starts to migrate `slot` key by key to the primary `target`, without moving a key yet.
    ///
    /// Until [`Self::finish_migration`], the owner replies `ASK` to a command whose keys it does
    /// not have, and `TRYAGAIN` if it has only some of them. [`Self::migrate_keys`] moves keys. The
    /// migration continues after a failover of either primary.
    ///
    /// # Errors
    /// Returns [`ErrorKind::InvalidInput`] if `slot` exceeds 16383, and [`ErrorKind::Rejected`] if
    /// it is already migrating. Returns [`ErrorKind::InvalidState`] if `target` is a replica or the
    /// owner, if either primary is unavailable or has a paused or partitioned replica, with
    /// synchronous replication, and for a standalone server.
    pub fn start_migration(&self, slot: u16, target: Node) -> Result<(), Error> {
        OpenSlot::open(&self.driver, slot, target)
    }

    /// Moves `keys` of database 0 to the targets of their [migrating](Self::start_migration) slots,
    /// and waits for [convergence](Self#convergence).
    ///
    /// # Errors
    /// Returns [`ErrorKind::InvalidState`] if a key's slot is not migrating, if either primary is
    /// unavailable, or if the owner does not have a key. Returns [`ErrorKind::Rejected`] if
    /// `MIGRATE` fails. In the last two cases, the preceding keys have moved.
    pub fn migrate_keys(&self, keys: &[impl AsRef<[u8]>]) -> Result<(), Error> {
        let keys = keys.iter().map(|key| key.as_ref().to_vec());
        OpenSlot::move_keys(&self.driver, keys.collect())
    }

    /// Moves the remaining keys of a [migrating](Self::start_migration) slot, assigns the slot to
    /// the target, and waits for [convergence](Self#convergence).
    ///
    /// # Errors
    /// Returns [`ErrorKind::InvalidInput`] if `slot` exceeds 16383. Returns
    /// [`ErrorKind::InvalidState`] if it is not migrating, or if either primary is unavailable or
    /// has a paused or partitioned replica. Returns [`ErrorKind::Rejected`] if a node rejects a
    /// step, after which the call can be repeated.
    pub fn finish_migration(&self, slot: u16) -> Result<(), Error> {
        OpenSlot::finish(&self.driver, slot)
    }

    /// Returns the warnings about the configuration and the most recent lines of all nodes' logs,
    /// for diagnosing a failed test.
    pub fn log(&self) -> Result<String, Error> {
        let log = self.driver.call(|it| Ok(it.world.log().to_string()))?;
        let mut text = self.warnings.clone();
        for line in log.lines() {
            // The second column is the node's address on the simulated network.
            let ip = line.split_whitespace().nth(1).unwrap_or_default();
            let node = HostId::from_ip(ip).and_then(|host| self.nodes.get(host.0 as usize));
            let name = node.map_or_else(|| ip.to_owned(), |node| format!("{node}:"));
            let _ = writeln!(text, "{}", line.replacen(ip, &name, 1));
        }
        Ok(text)
    }
}
