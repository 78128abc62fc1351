//! When commands must pass more than the usual checks.
//!
//! The conditions change rarely and are asked on every command, so they are kept as one set of bits: as long as it
//! is empty, one comparison is all that the hot path pays for them. The set is derived from what the parts of the plane
//! say, as a whole: at the beginning of every call from outside, after `follow_up`, after a command that is about the node,
//! and before the input of a client that waited. Elsewhere the parts themselves are asked.

use bitflags::bitflags;

use super::refusals::Refusals;
use crate::data_plane::DataPlane;
use crate::data_plane::persistence::loading::LoadState;
use crate::data_plane::replication::Propagator;

bitflags! {
    /// What is unusual at the moment.
    #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
    pub(crate) struct SlowPath: u16 {
        /// Some commands are held back.
        const PAUSED = 1;
        /// A dataset is being loaded.
        const LOADING = 1 << 1;
        /// This node is a replica that must not show what may be old.
        const STALE = 1 << 2;
        /// This node is a replica.
        const REPLICA = 1 << 3;
        /// Writes need replicas (`min-replicas-to-write`).
        const MIN_REPLICAS = 1 << 4;
        /// The memory is over `maxmemory`.
        const MEMORY = 1 << 5;
        /// Keys are on their way to another server.
        const MOVING = 1 << 6;
        /// What was executed cannot be written to the disk.
        const DISK = 1 << 7;
        /// A client sees every command (`MONITOR`).
        const MONITORED = 1 << 8;
        /// A script stands still in the middle.
        const SCRIPT = 1 << 9;
        /// A dataset is being loaded beside an older state of itself, which is shown meanwhile.
        const ASYNC_LOADING = 1 << 10;
        /// A snapshot is running: writes may have to wait for it.
        const SNAPSHOT = 1 << 11;
        /// It is counted what each slot costs.
        const SLOT_STATS = 1 << 12;
    }
}

impl SlowPath {
    /// What concerns reads, too. Writes take the slow path for any of them.
    pub(crate) const READS: Self = Self::PAUSED
        .union(Self::LOADING)
        .union(Self::ASYNC_LOADING)
        .union(Self::STALE)
        .union(Self::MEMORY)
        .union(Self::MONITORED)
        .union(Self::SCRIPT)
        .union(Self::SLOT_STATS);
}

impl DataPlane {
    /// Looks at all conditions again.
    pub(crate) fn update_slow_path(&mut self) {
        let upstream = self.upstream.as_ref();
        let (replica, paused) = (upstream.is_some(), self.pause.is_active());
        let link_is_down = upstream.is_some_and(|upstream| !upstream.is_up());
        let settings = &self.settings;
        let stale = link_is_down && !settings.replica_serve_stale_data;
        let mut slow = SlowPath::empty();
        slow.set(SlowPath::PAUSED, paused);
        slow.set(SlowPath::LOADING, self.is_loading());
        slow.set(
            SlowPath::ASYNC_LOADING,
            LoadState::of(self).is_async_loading(),
        );
        slow.set(SlowPath::STALE, stale);
        slow.set(SlowPath::REPLICA, replica);
        let wants_replicas = settings.wants_replicas() && !replica;
        slow.set(SlowPath::MIN_REPLICAS, wants_replicas);
        slow.set(SlowPath::MEMORY, self.evictor.is_over());
        slow.set(SlowPath::MOVING, self.migrations.holds_keys());
        slow.set(SlowPath::DISK, Refusals::of(self).disk_error().is_some());
        slow.set(SlowPath::MONITORED, !self.monitors.is_empty());
        slow.set(SlowPath::SCRIPT, self.scripts.is_suspended());
        slow.set(SlowPath::SNAPSHOT, self.snapshots.is_writing());
        slow.set(SlowPath::SLOT_STATS, settings.slot_stats);
        self.slow_path = slow;
        self.effects.enabled = Propagator::of(self).is_recorded();
        // While writes are held back nothing may enter the stream, so nothing expires either. What is past its time stays while
        // a log is loaded, too: deletions are in it.
        self.keyspace
            .set_replica(replica || paused || self.aof.is_loading());
        self.keyspace.attend_moving(self.migrations.wants_touched());
    }
}
