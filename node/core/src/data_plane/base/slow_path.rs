//! Node-wide conditions that force commands onto the slow path, which runs the full checks in
//! `execution/checks.rs`. The conditions change rarely but are tested for every command, so they
//! are cached as a bit set. The set is recomputed at the start of every call into the data plane,
//! after `follow_up`, after a command that does not operate on keys, and before an unblocked client
//! resumes. Code that runs at other times must query the components directly. Debug builds check
//! the set before each command of a client.

use bitflags::bitflags;

bitflags! {
    /// The conditions that currently require additional checks.
    #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
    pub(crate) struct SlowPath: u32 {
        /// Clients are paused, by `CLIENT PAUSE` or for an internal reason such as a failover.
        const PAUSED = 1;
        /// A dataset is being loaded.
        const LOADING = 1 << 1;
        /// The link to the primary is down, and `replica-serve-stale-data` is off.
        const STALE = 1 << 2;
        /// This node is a replica.
        const REPLICA = 1 << 3;
        /// `min-replicas-to-write` applies.
        const MIN_REPLICAS = 1 << 4;
        /// Memory usage is over `maxmemory`.
        const MEMORY = 1 << 5;
        /// Keys are being migrated to another server.
        const MOVING = 1 << 6;
        /// Writes are refused because saving a snapshot or writing the AOF has failed.
        const DISK = 1 << 7;
        /// A client is in `MONITOR` mode.
        const MONITORED = 1 << 8;
        /// The gate is closed for a script, a transaction or a reload.
        const GATE = 1 << 9;
        /// A new dataset is being loaded while the old one is still served.
        const ASYNC_LOADING = 1 << 10;
        /// A snapshot is running: writes may have to wait for it.
        const SNAPSHOT = 1 << 11;
        /// Per-slot statistics are enabled.
        const SLOT_STATS = 1 << 12;
        /// Synchronous replication may have to refuse or postpone commands.
        const SYNC = 1 << 13;
        /// Keys have left this replica's shard, and its cluster view does not show that yet.
        const DEPARTED = 1 << 14;
        /// This primary may lack data, and waits for a replica to take over.
        const YIELDING = 1 << 15;
        /// The manager makes this node refuse clients.
        const REFUSING = 1 << 16;
        /// The keys exceed the data limit of `maxmemory-rss`. Reads need not evict any.
        const BUDGET = 1 << 17;
        /// Writes may have to be slowed. A background write, such as an eviction, does not set this.
        const SLOWED = 1 << 18;
        /// `standby` is on.
        const STANDBY = 1 << 19;
        /// Another node of this shard has fewer databases.
        const DATABASES = 1 << 20;
    }
}

impl SlowPath {
    /// The conditions that force read-only commands onto the slow path. All other commands take the
    /// slow path whenever any `SlowPath` flag is set.
    pub(crate) const READS: Self = Self::PAUSED
        .union(Self::LOADING)
        .union(Self::ASYNC_LOADING)
        .union(Self::STALE)
        .union(Self::DEPARTED)
        .union(Self::YIELDING)
        .union(Self::REFUSING)
        .union(Self::MEMORY)
        .union(Self::MONITORED)
        .union(Self::GATE)
        .union(Self::SLOT_STATS)
        .union(Self::SYNC);
}
