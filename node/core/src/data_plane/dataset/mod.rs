//! Active expiry, eviction, defragmentation, memory accounting and scripts.
//!
//! Expiry and eviction change the dataset without a client command. A replica leaves them to its
//! primary, and both stop during a pause so that the replication offset stays fixed.

pub(crate) mod defrag;
pub(crate) mod evict;
pub(crate) mod expire;
pub(crate) mod import_lease;
mod import_mode;
pub(crate) mod large_payloads;
pub(crate) mod memory;
pub(crate) mod replica_ttl_keys;
pub(crate) mod scripts;

use core::time::Duration;

use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes};
use shoal_keyspace::{DefragHint, Propagation};

use super::DataPlane;
use super::base::{ClientId, MemoryStats};
use super::clients::Flags;
use super::replication::Propagator;
use evict::EvictResult;
use expire::ExpireCycle;

pub(crate) use memory::{MemoryLimit, MemoryUsers};

impl DataPlane {
    /// Runs one step of active expiry.
    pub(crate) fn expire_keys(&mut self, cycle: ExpireCycle) {
        if let ExpireCycle::Slow = cycle {
            self.expiry.end_period();
            // A writable replica expires the keys to which its own clients gave a TTL.
            if self.replica_ttl_keys.len() > 0
                && self.expiry.is_enabled()
                && !self.pause.is_active()
                && !self.is_loading()
            {
                self.effects.clear();
                let now = self.outbox.now.unix();
                self.replica_ttl_keys
                    .expire(now, &mut self.keyspace, &mut self.effects);
                self.propagate_background_effects();
            }
        }
        if !self.expiry.is_enabled() || self.is_replica() || self.pause.is_active() {
            return self.expiry.cancel_fast_cycle();
        }
        self.effects.clear();
        let (now, effort) = (self.outbox.now, self.settings.expire_effort);
        let (keyspace, effects) = (&mut self.keyspace, &mut self.effects);
        let mut work = self
            .expiry
            .expire_keys(cycle, effort, now, keyspace, effects);
        self.propagate_background_effects();
        while let Some(db) =
            self.expiry
                .expire_fields(&mut work, now, &mut self.keyspace, &mut self.effects)
        {
            self.dirty += self.effects.dirty;
            if let Propagation::Instead(commands) = core::mem::take(&mut self.effects.propagation) {
                for args in &commands {
                    let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
                    Propagator::of(self).command(db, &args);
                }
            }
            self.propagate_background_effects();
        }
        self.check_maxmemory();
    }

    /// Records a sample of the allocator's statistics. Call this a few times per second.
    pub fn set_memory_stats(&mut self, mut stats: MemoryStats) {
        self.defrag.handle_sample(stats, self.outbox.now.instant);
        // Memory reserved for arguments that have not arrived yet must not cause eviction.
        stats.allocated = stats
            .allocated
            .saturating_sub(self.clients.memory.reserved());
        let usage = MemoryUsers::of(self).usage();
        self.memory.set_allocator_stats(stats, &usage);
        self.clients
            .eviction_output
            .keep(0, self.clients.pooled_memory());
        self.check_maxmemory();
    }

    /// Makes active defragmentation possible. Without a hint from the allocator, `activedefrag` has
    /// no effect. The samples from [`Self::set_memory_stats`] determine when a pass starts.
    pub fn set_defrag_hint(&mut self, hint: Box<dyn DefragHint + Send>) {
        self.defrag.set_hint(hint);
    }

    /// Compares the used memory with `maxmemory`.
    #[inline]
    pub(crate) fn check_maxmemory(&mut self) {
        let has_limit = self.settings.maxmemory > 0 || self.evictor.is_over();
        if has_limit && MemoryLimit::of(self).check() {
            self.update_slow_path();
        }
    }

    /// Evicts keys before a command runs, if memory usage is over `maxmemory`. Returns `true` if
    /// the command must fail with `OOM`.
    ///
    /// Commands fail only when no key can be evicted. This affects commands with the `DENYOOM`
    /// flag, and commands that would be queued in `MULTI`. For `EXEC`, `flags` are those of the
    /// whole transaction.
    pub(crate) fn is_out_of_memory(
        &mut self,
        client: ClientId,
        spec: &CommandSpec,
        flags: CommandFlags,
    ) -> bool {
        if !self.evictor.is_over() {
            return false;
        }
        let result = self.evict_keys();
        self.evictor.has_failed = result == EvictResult::Failed;
        // Send the tracking invalidations for evicted keys before this command's reply begins.
        self.clients.eviction_output.set_share(Some((1, 1)));
        self.clients.send_pending(client, &mut self.outbox);
        self.clients.eviction_output.set_share(None);
        if result != EvictResult::Failed {
            return false;
        }
        let queued = self.clients.flags_of(client).contains(Flags::MULTI)
            && !attributes(spec).intersects(Attributes::NOT_QUEUED | Attributes::QUEUED_WHEN_OOM);
        queued || flags.contains(CommandFlags::DENYOOM)
    }

    /// Evicts a bounded number of keys to get below `maxmemory`.
    pub(crate) fn evict_keys(&mut self) -> EvictResult {
        // First enforce `maxmemory-clients`. Closing clients may free enough memory that no key has
        // to be evicted.
        if self.clients.evict(&mut self.outbox) {
            self.check_maxmemory();
        }
        if !self.evictor.is_over() || !MemoryLimit::of(self).may_evict() {
            return EvictResult::Done;
        }
        if self.is_in_import_mode() {
            self.evictor
                .finish_step(EvictResult::Failed, self.outbox.now.instant);
            return EvictResult::Failed;
        }
        // Compute the amount to free once, before evicting. The notifications that eviction
        // produces use memory too, and must not cause further eviction.
        let excess = self.memory.limited(&MemoryUsers::of(self).usage());
        let excess = excess.saturating_sub(self.settings.maxmemory);
        let (now, tenacity) = (self.outbox.now, self.settings.eviction_tenacity);
        let (keyspace, effects) = (&mut self.keyspace, &mut self.effects);
        let mut evicted = Vec::new();
        let result = self
            .evictor
            .evict(tenacity, excess, now, keyspace, effects, &mut evicted);
        self.dirty += evicted.len() as u64;
        let lazy = self.settings.lazy_eviction;
        for (db, key) in &evicted {
            Propagator::of(self).delete(*db, key, lazy);
        }
        self.clients.eviction_output.set_share(Some((1, 1)));
        self.propagate_background_effects();
        self.clients.eviction_output.set_share(None);
        if result == EvictResult::Done {
            self.check_maxmemory();
        }
        self.evictor.finish_step(result, now.instant);
        result
    }

    /// Reports how long the last [`Self::handle_timeout`] call took. The data plane uses this to
    /// account for the time spent on active expiry and on snapshots.
    pub fn record_timeout_duration(&mut self, time: Duration) {
        self.snapshots.call_took(time);
        if self.expiry.record_duration(time) {
            let nanos = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
            self.timing
                .record_spike(self.outbox.now, "expire-cycle", nanos);
        }
    }
}
