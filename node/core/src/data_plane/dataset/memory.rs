//! Memory accounting.
//!
//! Querying the allocator takes longer than a command, so the driver samples it only a few times
//! per second. The components (keyspace, clients and so on) also count their own memory. Current
//! usage is estimated as the last sample plus the change in those counts since then. A simulation
//! has no allocator samples and uses the counts alone.

use shoal_keyspace::Keyspace;
use shoal_replication::Primary;

use super::evict::Evictor;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{MemoryStats, Outbox, Settings};
use crate::data_plane::clients::Clients;
use crate::data_plane::clients::pause::Pause;
use crate::data_plane::persistence::aof::Aof;
use crate::data_plane::persistence::loading::{LoadState, Loading};
use crate::data_plane::persistence::lost_data::LostData;
use crate::data_plane::persistence::snapshots::Snapshots;
use crate::data_plane::replication::primary_link::PrimaryLink;
use crate::data_plane::replication::slot_migration::SlotMigrations;
use crate::data_plane::stats::timing::Timing;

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
    const fn sum(&self) -> u64 {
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
    /// The allocated bytes at the first sample, before any data was loaded.
    startup: Option<u64>,
    peak: u64,
}

impl MemoryTracker {
    /// Records an allocator sample.
    pub(crate) fn set_allocator_stats(&mut self, stats: MemoryStats, usage: &MemoryUsage) {
        self.stats = stats;
        self.usage = usage.sum();
        self.startup.get_or_insert(stats.allocated);
        self.update_peak(usage);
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
        self.used(usage)
            .saturating_sub(usage.not_counted_for_evict())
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

context! {
    /// The components whose memory is accounted for.
    pub(crate) struct MemoryUsers from DataPlane, MemoryLimit<'_> {
        ref {
            keyspace: Keyspace, clients: Clients, primary: Primary, snapshots: Snapshots, aof: Aof,
            timing: Timing, slot_migrations: SlotMigrations,
        }
    }
}

impl MemoryUsers<'_> {
    /// Returns the memory that each component reports.
    pub(crate) fn usage(self) -> MemoryUsage {
        let backlog = self.primary.backlog();
        let stream = backlog.map_or(0, |backlog| backlog.memory() as u64);
        let kept = backlog.map_or(0, shoal_replication::Backlog::size);
        let copies = self.clients.memory.stream();
        let (stream, surplus) = (stream + copies, stream.saturating_sub(kept) + copies);
        MemoryUsage {
            keyspace: self.keyspace.memory_used() as u64,
            lazy_free: self.keyspace.lazy_free_queue().pending_bytes(),
            snapshot: self.snapshots.memory(self.keyspace) + self.slot_migrations.memory(),
            stream,
            surplus,
            replicas: match self.primary.replicas().count() {
                0 => 0,
                _ => surplus,
            },
            clients: self.clients.memory.held(),
            eviction_output: self.clients.eviction_output.memory(),
            delayed_output: self.clients.delayed_memory(),
            aof: self.aof.memory(),
            timing: self.timing.commands().memory(),
        }
    }
}

context! {
    /// The parts of the data plane needed to compare the used memory with `maxmemory`.
    pub(crate) struct MemoryLimit from DataPlane {
        mut { evictor: Evictor }
        ref {
            memory: MemoryTracker, keyspace: Keyspace, clients: Clients, primary: Primary,
            snapshots: Snapshots, aof: Aof, timing: Timing, loading: Loading, pause: Pause,
            upstream: Option<Box<PrimaryLink>>, settings: Settings, outbox: Outbox,
            slot_migrations: SlotMigrations, lost_data: LostData,
        }
    }
}

impl MemoryLimit<'_> {
    /// Compares the used memory with `maxmemory`, and schedules eviction if needed. Returns whether
    /// usage has crossed the limit in either direction since the last check.
    #[inline]
    pub(super) fn check(&mut self) -> bool {
        let limit = self.settings.maxmemory;
        let over = limit > 0 && self.memory.limited(&MemoryUsers::of(self).usage()) > limit;
        let may_evict = over && self.may_evict();
        self.evictor.note(over, may_evict, self.outbox.now.instant)
    }

    /// Returns whether keys may be evicted now. Eviction is disabled during a pause, during
    /// loading, on a restarted primary that waits for its replicas, and on a replica with
    /// `replica-ignore-maxmemory yes`.
    pub(super) fn may_evict(&self) -> bool {
        let ignores = self.upstream.is_some() && self.settings.replica_ignore_maxmemory;
        !ignores
            && !self.lost_data.is_lost()
            && !self.pause.is_active()
            && !LoadState::of(self).is_loading()
    }
}
