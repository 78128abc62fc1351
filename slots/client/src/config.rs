//! The settings of a client.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use shoal_resp::{Limits, Version};
use shoal_slots::Address;

use crate::request::encode;

/// The settings of a [`ClusterClient`](crate::ClusterClient).
///
/// ```
/// use shoal_client::{Address, Config, Credentials, Version};
///
/// let mut config = Config::new(Address::new("10.0.0.1", 7000));
/// config.extra_seed_nodes.push(Address::new("10.0.0.2", 7000));
/// config.credentials = Some(Credentials::user("app", "secret"));
/// config.protocol = Version::Resp3;
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// The first node to query for the slot map.
    pub seed_node: Address,
    /// Further nodes to query if `seed_node` fails. Default: none.
    pub extra_seed_nodes: Vec<Address>,
    /// Whether `seed_node` is a server without cluster mode. The slot map then assigns every slot to
    /// it, and a refresh sends `PING` instead of `CLUSTER SLOTS`. After READONLY, the client
    /// replaces its connections and retries once, because the name may have a new primary.
    /// Default: `false`.
    pub standalone: bool,
    /// The arguments of the AUTH command that starts each connection. Default: none.
    pub credentials: Option<Credentials>,
    /// The protocol version. RESP3 needs Redis 6 or later. Default: RESP2.
    pub protocol: Version,
    /// The database to select. Redis Cluster has only database 0, the default.
    pub database: u32,
    /// Whether [read-only](crate::Request::read_only) requests go to replicas, which may return
    /// stale data. Default: `false`.
    pub read_from_replicas: bool,
    /// Whether each connection starts with `CLIENT CAPA cluster`. Shoal nodes with `sentinel-port`
    /// need the command, and Redis refuses it. Default: `false`.
    pub announce_cluster_capability: bool,
    /// The time allowed for opening a connection, and for each reply of the handshake.
    /// Default: 5 seconds.
    pub connect_timeout: Duration,
    /// The time after which a connection is closed if its oldest request makes no progress. A
    /// [blocking](crate::Request::blocking) request adds its own timeout. Default: 10 seconds.
    pub response_timeout: Duration,
    /// The time without progress after which a reply is *late*. The client then refreshes the slot
    /// map from another node, and repeats that at this interval. Default: 1 second.
    pub late_after: Duration,
    /// The time since its submission after which a request is no longer retried. The default of 30
    /// seconds covers a failover with the default `cluster-node-timeout`.
    pub retry_timeout: Duration,
    /// The maximum number of attempts per request, including redirections. Default: 100.
    pub max_attempts: u32,
    /// The longest delay before the first retry. The delay doubles with each attempt.
    /// Default: 8 milliseconds.
    pub min_backoff: Duration,
    /// The longest delay before any retry. Default: 512 milliseconds.
    pub max_backoff: Duration,
    /// The minimum time between two refreshes of the slot map. Default: 200 milliseconds.
    pub min_refresh_interval: Duration,
    /// Whether every request is [ordered across slots](crate::Request::across_slots). If not, only
    /// the requests for one key execute in submission order, and the shards work in parallel.
    /// Default: `true`.
    pub strict_order: bool,
    /// Whether replies are returned in submission order. If not, each is returned as soon as its
    /// request finishes, so a slow node does not delay the replies of other nodes. Default: `true`.
    pub ordered_replies: bool,
    /// Whether `max_requests`, `max_request_bytes` and `max_connections` apply to each node
    /// separately, so that the requests for a slow node cannot fill the client. Default: `false`.
    pub limits_per_node: bool,
    /// The maximum number of requests whose replies have not been polled. Default: 16384.
    pub max_requests: usize,
    /// The maximum total size of the unfinished requests, in bytes. A larger request is accepted if
    /// it is the only one. Default: 64 MiB.
    pub max_request_bytes: usize,
    /// The maximum number of bytes to buffer for an incomplete reply. Default: 1 GiB.
    pub max_reply_bytes: usize,
    /// The maximum number of pushes to keep until they are polled. Default: 4096.
    pub max_pushes: usize,
    /// The number of connections at which opening another one closes the connection that has been
    /// idle longest. If none is idle, a request that needs a connection of its own fails.
    /// Default: 1024.
    pub max_connections: usize,
    /// The age from which a connection gets no new requests, and is closed once it is idle. Its
    /// successor logs in again. An age below one second counts as one second. Default: no limit.
    pub max_connection_age: Option<Duration>,
    /// The limits of the reply decoder.
    pub limits: Limits,
}

impl Config {
    /// Returns the default settings for the cluster that `seed_node` belongs to.
    #[must_use]
    pub fn new(seed_node: Address) -> Self {
        Self {
            seed_node,
            extra_seed_nodes: Vec::new(),
            standalone: false,
            credentials: None,
            protocol: Version::Resp2,
            database: 0,
            read_from_replicas: false,
            announce_cluster_capability: false,
            connect_timeout: Duration::from_secs(5),
            response_timeout: Duration::from_secs(10),
            late_after: Duration::from_secs(1),
            retry_timeout: Duration::from_secs(30),
            max_attempts: 100,
            min_backoff: Duration::from_millis(8),
            max_backoff: Duration::from_millis(512),
            min_refresh_interval: Duration::from_millis(200),
            strict_order: true,
            ordered_replies: true,
            limits_per_node: false,
            max_requests: 16_384,
            max_request_bytes: 64 << 20,
            max_reply_bytes: 1 << 30,
            max_pushes: 4096,
            max_connections: 1024,
            max_connection_age: None,
            limits: Limits::default(),
        }
    }
}

/// A password and an optional ACL user name. The `Debug` output omits the password.
#[derive(Clone)]
pub struct Credentials {
    user: Option<String>,
    password: Vec<u8>,
}

impl Credentials {
    /// Returns the credentials of the default user, as set with `requirepass`.
    #[must_use]
    pub fn password(password: impl Into<Vec<u8>>) -> Self {
        Self {
            user: None,
            password: password.into(),
        }
    }

    /// Returns the credentials of an ACL user.
    #[must_use]
    pub fn user(name: impl Into<String>, password: impl Into<Vec<u8>>) -> Self {
        Self {
            user: Some(name.into()),
            password: password.into(),
        }
    }

    /// Returns the encoded AUTH command.
    #[doc(hidden)]
    #[must_use]
    pub fn auth_command(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        encode(&self.auth_args(), &mut bytes);
        bytes
    }

    pub(crate) fn auth_args(&self) -> Vec<&[u8]> {
        let user = self.user.as_ref().map(String::as_bytes);
        let args = [Some(&b"AUTH"[..]), user, Some(&self.password)];
        args.into_iter().flatten().collect()
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}
