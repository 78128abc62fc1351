//! Configuration of primaries and replicas. The defaults are those of Redis, and the fields are
//! public so that redis.conf options can override them.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use shoal_slots::NodeId;

/// Minimum backlog size in bytes, as in Redis. The backlog also allocates its memory in chunks of
/// this size.
pub const BACKLOG_SIZE_MIN: u64 = 16 * 1024;

/// Limits on a replica's unsent bytes (`client-output-buffer-limit replica`). Zero means no limit.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct LagLimit {
    /// Lag in bytes above which the replica is disconnected immediately.
    pub hard_len: u64,
    /// Lag in bytes above which the replica is disconnected after [`LagLimit::soft_for`].
    pub soft_len: u64,
    /// How long the soft limit may be exceeded.
    pub soft_for: Duration,
}

/// Settings of a [`crate::Primary`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct PrimaryConfig {
    /// `repl-backlog-size`: number of recent bytes kept for partial resyncs.
    pub backlog_size: u64,
    /// `repl-backlog-ttl`: time without replicas after which the backlog is freed. Zero keeps the
    /// backlog forever.
    pub backlog_ttl: Duration,
    /// `repl-ping-replica-period`: interval between PINGs in the replication stream.
    pub ping_period: Duration,
    /// `repl-timeout`: time of inactivity after which a replica is disconnected.
    pub timeout: Duration,
    /// `repl-diskless-sync`: whether snapshots may use the `$EOF:` format, which needs no length in
    /// advance. If `false`, `$<length>` is used.
    pub diskless_sync: bool,
    /// `repl-diskless-sync-delay`: how long to wait for further replicas to share a snapshot.
    pub diskless_sync_delay: Duration,
    /// `repl-diskless-sync-max-replicas`: once this many replicas are waiting, the snapshot starts
    /// without waiting out `repl-diskless-sync-delay`. Zero means always wait for the delay.
    pub diskless_sync_max_replicas: usize,
    /// `client-output-buffer-limit replica`: how many unsent bytes a replica may accumulate before
    /// it is disconnected.
    pub lag_limit: LagLimit,
    /// How long a lagging replica may make no progress before the primary stops pausing client
    /// writes for it.
    ///
    /// The primary pauses client writes when a replica's lag nears the hard output buffer limit, so
    /// that the replica can catch up. A replica makes progress while it receives, loads or applies
    /// data, and the soft limit does not apply to it meanwhile.
    ///
    /// Zero disables pausing, so a replica that reaches the limit is disconnected.
    pub writer_patience: Duration,
    /// Maximum number of snapshot bytes to queue for the slowest replica during a full resync. At
    /// this limit, [`crate::Primary::snapshot_room`] returns zero and the caller should stop
    /// producing data.
    pub snapshot_queue_len: usize,
    /// Whether the primary accepts `REPLCONF version`, with which a replica reports its server
    /// version. That version determines which snapshots the replica can load. Valkey 8 accepts the
    /// option, and Redis 7.2 rejects it.
    pub accept_version: bool,
    /// Whether to accept `REPLCONF set-cluster-node-id`, as Valkey 9 does in cluster mode. Redis
    /// 7.2 rejects this option.
    pub accept_node_id: bool,
}

impl PrimaryConfig {
    /// Returns the defaults of Redis 7.2.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            backlog_size: 1024 * 1024,
            backlog_ttl: Duration::from_secs(3600),
            ping_period: Duration::from_secs(10),
            timeout: Duration::from_secs(60),
            diskless_sync: true,
            diskless_sync_delay: Duration::from_secs(5),
            diskless_sync_max_replicas: 0,
            lag_limit: LagLimit {
                hard_len: 256 * 1024 * 1024,
                soft_len: 64 * 1024 * 1024,
                soft_for: Duration::from_secs(60),
            },
            writer_patience: Duration::ZERO,
            snapshot_queue_len: 1024 * 1024,
            accept_version: false,
            accept_node_id: false,
        }
    }
}

impl Default for PrimaryConfig {
    fn default() -> Self {
        Self::new()
    }
}

/// The credentials with which a replica authenticates to its primary.
#[derive(Clone, Eq, PartialEq)]
pub struct Credentials {
    /// The ACL user to authenticate as (`masteruser`), or `None` for the default user.
    pub user: Option<Vec<u8>>,
    /// The password to authenticate with (`masterauth`).
    pub password: Vec<u8>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep the password out of logs.
        f.debug_struct("Credentials")
            .field("user", &self.user.as_deref().map(String::from_utf8_lossy))
            .finish_non_exhaustive()
    }
}

/// Settings of a [`crate::Replica`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct ReplicaConfig {
    /// This node's client port (`replica-announce-port`, or else the TLS or plaintext port).
    pub listening_port: u16,
    /// The IP address to report to the primary (`replica-announce-ip`), if set.
    pub announce_ip: Option<String>,
    /// The user and password for the primary (`masteruser` and `masterauth`), if set.
    pub credentials: Option<Credentials>,
    /// The server version that the replica reports with `REPLCONF version`, as in Valkey 8. If the
    /// primary rejects the option, the handshake continues.
    ///
    /// While any hash has a field TTL, a Valkey 9 primary aborts the full resync of a replica that
    /// has not reported version 9 or later. With `None`, the replica therefore reports no version
    /// at first, and `9.0.0` after an aborted snapshot, until the driver fails to load a snapshot.
    ///
    /// Set this to `9.0.0` to avoid the aborted attempt. If the driver cannot load the RDB format
    /// of Valkey 9, set an older version, such as `7.2.0`.
    pub announce_version: Option<String>,
    /// This replica's cluster node ID, which it sends with `REPLCONF set-cluster-node-id` as in
    /// Valkey 9. The primary needs the ID to fail over to this replica at shutdown. If the primary
    /// rejects the option, the handshake continues.
    pub node_id: Option<NodeId>,
    /// `repl-timeout`: time without data from the primary after which the replica reconnects.
    pub timeout: Duration,
    /// Timeout for each reply during the handshake.
    pub handshake_timeout: Duration,
    /// Interval between ACKs, and between keepalive newlines while a snapshot loads.
    pub ack_period: Duration,
    /// Delay before reconnecting after a failed attempt.
    pub retry_delay: Duration,
    /// Maximum delay before reconnecting to the primary.
    ///
    /// The delay doubles each time the replica cannot load the primary's snapshot or use its
    /// replication stream. The delay resets to [`ReplicaConfig::retry_delay`] once a link has
    /// stayed up for `retry_delay_max`.
    pub retry_delay_max: Duration,
    /// Maximum delay before reconnecting after the primary has aborted a snapshot, by an error or
    /// by closing the connection.
    ///
    /// The delay starts at [`ReplicaConfig::retry_delay`], and doubles with each aborted snapshot
    /// until the link is up. Zero keeps the delay constant, as in Redis.
    pub aborted_retry_delay_max: Duration,
    /// Maximum length in bytes of a reply line from the primary.
    pub line_len_max: usize,
    /// Limit on the bytes received from the primary but not yet processed. At this limit,
    /// [`crate::Replica::wants_bytes`] returns `false`, and the caller should stop reading from the
    /// socket. A longer transaction is still received, into several smaller buffers.
    pub buffer_len_max: usize,
    /// Whether to announce `capa passive`, for a reader of the stream that can never replace the
    /// primary. A Shoal primary neither counts nor waits for such a replica. Redis and Valkey
    /// ignore the capability.
    pub passive: bool,
}

impl ReplicaConfig {
    /// Returns the defaults of Redis 7.2.
    #[must_use]
    pub const fn new(listening_port: u16) -> Self {
        Self {
            listening_port,
            announce_ip: None,
            credentials: None,
            announce_version: None,
            node_id: None,
            timeout: Duration::from_secs(60),
            handshake_timeout: Duration::from_secs(5),
            ack_period: Duration::from_secs(1),
            retry_delay: Duration::from_secs(1),
            retry_delay_max: Duration::from_secs(300),
            aborted_retry_delay_max: Duration::from_secs(60),
            line_len_max: 4096,
            buffer_len_max: 1024 * 1024,
            passive: false,
        }
    }
}
