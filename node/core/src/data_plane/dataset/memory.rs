//! Memory accounting.
//!
//! Querying the allocator takes longer than a command, so the driver samples it only a few times
//! per second. The components (keyspace, clients and so on) also count their own memory. Current
//! usage is estimated as the last sample plus the change in those counts since then. A simulation
//! has no allocator samples and uses the counts alone.

use core::time::Duration;

use crate::data_plane::base::MemoryStats;

/// The change in the counted bytes that outdates a sample.
const CHANGE_MAX: u64 = 256 * 1024;
/// The working time that outdates a sample, because some memory, such as Lua's, is not counted.
const WORK_MAX: Duration = Duration::from_millis(40);

/// The memory usage that each component reports, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MemoryUsage {
    pub(crate) keyspace: u64,
    /// Deleted values that have not been freed yet.
    pub(crate) lazy_free: u64,
    /// Data retained for a running snapshot, or queued for the target of a slot migration.
    pub(crate) snapshot: u64,
    /// The replication stream, including the backlog.
    pub(crate) stream: u64,
    /// The memory of the replication stream beyond `repl-backlog-size`. It consists of allocation
    /// overhead and data that replicas have not read yet. Also included in `stream`.
    pub(crate) surplus: u64,
    /// The memory that `INFO` attributes to replica connections. Equal to `surplus`, or zero if
    /// there are no replicas.
    pub(crate) replicas: u64,
    /// Client buffers and other per-client state.
    pub(crate) clients: u64,
    /// Client output that consists of notifications about evicted keys. Also included in `clients`.
    pub(crate) eviction_output: u64,
    /// Client output that has waited for the sync set. Also included in `clients`.
    pub(crate) delayed_output: u64,
    /// AOF data that has not been written yet.
    pub(crate) aof: u64,
    /// Command latency statistics.
    pub(crate) timing: u64,
}

impl MemoryUsage {
    pub(crate) const fn sum(&self) -> u64 {
        self.keyspace
            + self.lazy_free
            + self.snapshot
            + self.stream
            + self.clients
            + self.aof
            + self.timing
    }

    /// Returns the bytes that do not count toward `maxmemory`.
    ///
    /// Evicting a key can increase these: its `DEL` is buffered for replicas and the AOF, and a
    /// running snapshot may retain its value. If they counted, eviction would cause more eviction.
    /// Delayed output is exempt so that a stalled replica does not evict the dataset.
    pub(crate) const fn not_counted_for_evict(&self) -> u64 {
        self.surplus
            + self.aof
            + self.snapshot
            + self.eviction_output
            + self.delayed_output
            + self.lazy_free
    }
}

/// Estimates `used_memory` from the allocator's statistics, which the driver samples periodically.
#[derive(Debug, Default)]
pub(crate) struct MemoryTracker {
    stats: MemoryStats,
    /// The sum of [`MemoryUsage`] at the time of the last allocator sample, in bytes.
    usage: u64,
    /// The total working time of the data plane at the last allocator sample.
    worked: Duration,
    /// The allocated bytes at the first sample, before any data was loaded.
    startup: Option<u64>,
    peak: u64,
}

impl MemoryTracker {
    /// Records an allocator sample.
    pub(crate) fn set_allocator_stats(
        &mut self,
        stats: MemoryStats,
        usage: &MemoryUsage,
        worked: Duration,
    ) {
        self.stats = stats;
        self.worked = worked;
        self.usage = usage.sum();
        self.startup.get_or_insert(stats.allocated);
        self.update_peak(usage);
    }

    /// Returns whether enough has happened since the last sample to make the estimate inexact.
    pub(crate) fn is_outdated(&self, usage: &MemoryUsage, worked: Duration) -> bool {
        usage.sum().abs_diff(self.usage) >= CHANGE_MAX || worked.abs_diff(self.worked) >= WORK_MAX
    }

    pub(crate) const fn allocator_stats(&self) -> MemoryStats {
        self.stats
    }

    /// Returns `used_memory`, in bytes.
    pub(crate) fn used(&self, usage: &MemoryUsage) -> u64 {
        (self.stats.allocated + usage.sum())
            .saturating_sub(self.usage)
            .max(usage.sum())
    }

    /// Returns the bytes that count toward `maxmemory`.
    pub(crate) fn limited(&self, usage: &MemoryUsage) -> u64 {
        // The exemption includes pooled buffers, which only an allocator sample counts.
        self.used(usage)
            .saturating_sub(usage.not_counted_for_evict())
            .max(usage.keyspace)
    }

    pub(crate) fn update_peak(&mut self, usage: &MemoryUsage) {
        self.peak = self.peak.max(self.used(usage));
    }

    pub(crate) const fn peak(&self) -> u64 {
        self.peak
    }

    /// Returns the bytes used before any data was loaded, or zero if unknown.
    pub(crate) fn startup(&self) -> u64 {
        self.startup.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_count_toward_the_limit_whatever_is_exempt() {
        let usage = MemoryUsage {
            keyspace: 1000,
            eviction_output: 300,
            ..MemoryUsage::default()
        };
        assert_eq!(MemoryTracker::default().limited(&usage), 1000);
    }
}
