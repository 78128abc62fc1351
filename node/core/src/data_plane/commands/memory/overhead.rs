//! The memory breakdown for `INFO memory`, `MEMORY STATS` and `MEMORY DOCTOR`.

use crate::data_plane::DataPlane;
use crate::data_plane::services::memory_usage;

/// Memory usage by category, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Overhead {
    pub(crate) used: u64,
    pub(crate) peak: u64,
    /// Memory in use before any data was loaded.
    pub(crate) startup: u64,
    /// The replication backlog.
    pub(crate) backlog: u64,
    /// The part of the replication stream that is older than the backlog, but is kept because a
    /// slow replica has not received it yet.
    pub(crate) replicas: u64,
    pub(crate) clients: u64,
    /// The AOF write buffer.
    pub(crate) log: u64,
    /// The buffers of cluster bus links, and Pub/Sub messages that are queued for them.
    pub(crate) cluster_links: u64,
    /// The cache of `EVAL` scripts, excluding the Lua state.
    pub(crate) scripts: u64,
    /// The function libraries, excluding the Lua state.
    pub(crate) functions: u64,
    pub(crate) keys: u64,
    /// All memory other than the dataset.
    pub(crate) total: u64,
}

impl Overhead {
    pub(crate) fn of(plane: &DataPlane) -> Self {
        let keyspace = &plane.keyspace;
        let usage = memory_usage(plane);
        let used = plane.dataset.memory.used(&usage);
        let clients = plane
            .clients
            .iter()
            .map(|session| session.memory() as u64)
            .sum();
        let startup = plane.dataset.memory.startup().min(used);
        let tables: u64 = (0..keyspace.database_count())
            .filter(|db| keyspace.db_size(*db) > 0)
            .map(|db| keyspace.table_memory(db) as u64)
            .sum();
        let log = plane.persistence.aof.buffered() as u64;
        let cluster_links = plane.env.bus_buffers + plane.outbox.queued_publish_bytes();
        let caches = plane.executor.scripts.stats(&plane.dataset.functions);
        let (scripts, functions) = (caches.scripts_memory as u64, caches.functions_memory as u64);
        let buffers = usage.stream + clients + log + cluster_links + usage.snapshot;
        let known = startup + buffers + tables + scripts + functions;
        Self {
            used,
            peak: plane.dataset.memory.peak().max(used),
            startup,
            backlog: usage.stream - usage.replicas,
            replicas: usage.replicas,
            clients,
            log,
            cluster_links,
            scripts,
            functions,
            keys: keyspace.total_keys() as u64,
            total: known.min(used),
        }
    }

    pub(crate) const fn dataset(&self) -> u64 {
        self.used - self.total
    }

    /// Returns the growth of memory usage since startup, in bytes. The result is at least 1, so
    /// that it can be used as a divisor.
    const fn net(&self) -> u64 {
        let net = self.used - self.startup;
        if net == 0 { 1 } else { net }
    }

    pub(crate) fn dataset_percent(&self) -> f64 {
        ratio(self.dataset() * 100, self.net())
    }

    pub(crate) fn peak_percent(&self) -> f64 {
        ratio(self.used * 100, self.peak)
    }

    pub(crate) fn bytes_per_key(&self) -> u64 {
        self.net().checked_div(self.keys).unwrap_or_default()
    }
}

/// Returns `a / b`, or 1 if `b` is 0.
pub(crate) fn ratio(a: u64, b: u64) -> f64 {
    if b == 0 { 1.0 } else { a as f64 / b as f64 }
}
