//! The options of a proxy.

use core::fmt;
use core::ops::Range;
use core::time::Duration;

use shoal_acl::NodeLogin;
use shoal_acl::audit::Selection;
use shoal_commands::Catalog;
use shoal_slots::Address;

/// The most copies of a request that exist at the same time.
pub(crate) const COPIES_MAX: usize = 3;
/// The most bytes of requests that a client may send without a grant.
pub(crate) const ALLOWANCE_MAX: usize = 64 << 10;

/// The options of a [`Proxy`](crate::Proxy).
#[derive(Clone, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The nodes to ask for the topology first.
    pub seeds: Vec<Address>,
    /// Whether the proxy runs inside the first seed. If so, it asks that node for the topology,
    /// through [`Output::ConnectLocal`](crate::Output::ConnectLocal), and the others only while that
    /// node is silent or cut off.
    pub is_inside_node: bool,
    /// The user for topology queries. Clients' commands never run as this user.
    pub topology_user: Option<Vec<u8>>,
    /// The password for topology queries.
    pub topology_password: Option<Vec<u8>>,
    /// The node login of a managed cluster, which replaces the user and the password for topology
    /// queries.
    pub topology_login: Option<NodeLogin>,
    /// Whether the driver connects to the nodes with TLS, and therefore needs their TLS ports.
    pub tls: bool,
    /// The availability zone whose replicas serve the clients that have sent `READONLY`. Without a
    /// zone, all replicas do.
    pub zone: Option<String>,
    /// The time for which a command may wait for a failover or a migration. Default: 30 seconds.
    pub hold_timeout: Duration,
    /// The cluster's `cluster-node-timeout`, or more. The proxy closes its clients once it has been
    /// cut off from the cluster for this time, or once their primary has not answered for twice this
    /// time without being flagged as failed. Default: 15 seconds.
    pub node_timeout: Duration,
    /// The commands of a client that execute in the order sent. Default: [`Order::Strict`].
    pub order: Order,
    /// The limit in bytes for all buffers and cached scripts. A request, a transaction or a merged
    /// reply may take a third of it. Default: 256 MiB.
    pub max_memory: usize,
    /// The bytes that are available at the moment, if the proxy shares its memory with others. Clients
    /// wait so that it stays below this size, apart from one request. Unlike a lower `max_memory`, a
    /// lower share refuses no request. Default: no limit.
    pub memory_share: usize,
    /// The size to which the driver can raise `max_memory` when it sees
    /// [`Stats::memory_wanted`](crate::Stats::memory_wanted). A request or a transaction of up to a
    /// third of it waits for that, instead of being refused. Default: 0.
    pub max_memory_on_demand: usize,
    /// The size limit of a request or a transaction that is passed to its node as it arrives, and so
    /// needs no memory, but cannot be retried. If this exceeds a third of `max_memory`, it applies from
    /// about that size on, provided that the first arguments determine the node. Default: 0.
    pub max_streamed_request: usize,
    /// Lowers the size above which requests are streamed, for simulations.
    #[doc(hidden)]
    pub streams_above: usize,
    /// The maximum number of clients. Default: 10,000.
    pub max_clients: usize,
    /// The maximum number of bytes that a client may send ahead. Default: 1 GiB.
    pub query_buffer_max: usize,
    /// Whether only local clients are accepted while the `default` user has no password.
    /// Default: `true`.
    pub protected_mode: bool,
    /// The commands that the proxy accepts, which should be those of the nodes. Default: the
    /// built-in commands, without extensions.
    pub catalog: Catalog,
    /// If set, new clients' logins, denials and selected commands cause an
    /// [`Output::Audit`](crate::Output::Audit). Default: `None`.
    pub audit: Option<Selection>,
    /// Whether a command such as `MSET`, `MGET` or `FLUSHDB` may have keys in several slots, and
    /// then runs in parts that are not atomic together. Default: `false`.
    pub splits_commands: bool,
    /// Whether a transaction without `WATCH` may have keys in several slots, and then runs as one
    /// transaction per slot. Implies `splits_commands`. Default: `false`.
    pub splits_transactions: bool,
    /// The time after which a client is closed if it is idle and has no subscription. Default: `None`.
    pub idle_timeout: Option<Duration>,
    /// The maximum number of connections to nodes. At the limit, idle ones are closed, and commands
    /// wait for them. Default: no limit.
    pub max_links: usize,
}

/// The commands of a client that execute in the order sent. Replies are always in that order.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub enum Order {
    /// The commands for one slot, so that a pipeline runs on all shards in parallel.
    Slot,
    /// All commands, which costs a round trip whenever the shard changes.
    #[default]
    Strict,
}

impl Config {
    /// Creates the default options for the cluster of the node `seed`.
    #[must_use]
    pub fn new(seed: Address) -> Self {
        Self {
            seeds: vec![seed],
            is_inside_node: false,
            topology_user: None,
            topology_password: None,
            topology_login: None,
            tls: false,
            zone: None,
            hold_timeout: Duration::from_secs(30),
            node_timeout: Duration::from_secs(15),
            order: Order::Strict,
            max_memory: 256 << 20,
            memory_share: usize::MAX,
            max_memory_on_demand: 0,
            max_streamed_request: 0,
            streams_above: usize::MAX,
            max_clients: 10_000,
            query_buffer_max: 1 << 30,
            protected_mode: true,
            catalog: Catalog::default(),
            audit: None,
            splits_commands: false,
            splits_transactions: false,
            idle_timeout: None,
            max_links: usize::MAX,
        }
    }

    /// Returns whether a command may run in parts that are not atomic together.
    pub(crate) const fn may_split_commands(&self) -> bool {
        self.splits_commands || self.splits_transactions
    }

    /// Returns the size below which the proxy keeps its memory by letting clients wait.
    #[inline]
    pub(crate) fn memory_limit(&self) -> usize {
        self.max_memory.min(self.memory_share)
    }

    /// Returns the size limit of a request or a merged reply that cannot wait for memory.
    pub(crate) const fn request_max(&self) -> usize {
        self.max_memory / COPIES_MAX
    }

    /// Returns the size limit of a request or a transaction that a client is still sending.
    #[inline]
    pub(crate) fn upload_max(&self) -> usize {
        self.max_memory.max(self.max_memory_on_demand) / COPIES_MAX
    }

    /// Returns the sizes of the requests that should not be buffered. They begin one grant below
    /// [`Self::request_max`], so that a growing request never asks the driver for memory.
    pub(crate) fn streamed_sizes(&self) -> Range<usize> {
        if self.max_streamed_request <= self.request_max() {
            return 0..0;
        }
        let buffered = self.request_max() - ALLOWANCE_MAX.min(self.max_memory / 32);
        buffered.min(self.streams_above) + 1..self.max_streamed_request.saturating_add(1)
    }

    /// Returns the size limit of the script cache.
    pub(crate) const fn scripts_max(&self) -> usize {
        self.max_memory / 8
    }
}

/// Omits the login.
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("seeds", &self.seeds)
            .field("hold_timeout", &self.hold_timeout)
            .field("order", &self.order)
            .field("max_memory", &self.max_memory)
            .field("catalog", &self.catalog)
            .finish_non_exhaustive()
    }
}
