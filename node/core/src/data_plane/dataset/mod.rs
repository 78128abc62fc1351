//! What keeps the dataset within its bounds: keys whose time is over are deleted, and others are evicted while the memory is over
//! `maxmemory`.
//!
//! Both change the data without a command of a client. A replica leaves them to its primary, and while writes are held back the
//! stream must stand still.

pub(crate) mod evict;
pub(crate) mod expire;
pub(crate) mod large_payloads;
pub(crate) mod memory;
pub(crate) mod own_keys;
pub(crate) mod scripts;

use core::time::Duration;

use shoal_keyspace::Propagation;
use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes};

use super::clients::session::Flags;
use super::event::MemoryFacts;
use super::replication::Propagator;
use super::{ClientId, DataPlane};
use evict::Room;
use expire::Portion;
pub(crate) use memory::{MemoryLimit, MemoryUsers};

impl DataPlane {
    /// Runs one step of active expiry.
    pub(crate) fn expire_keys(&mut self, portion: Portion) {
        if let Portion::Turn = portion {
            self.expiry.end_period();
            // A writable replica expires the keys to which its own clients gave a TTL.
            if self.own_keys.len() > 0
                && self.expiry.is_enabled()
                && !self.pause.is_active()
                && !self.is_loading()
            {
                self.effects.clear();
                let now = self.outbox.now.unix();
                self.own_keys
                    .expire(now, &mut self.keyspace, &mut self.effects);
                self.propagate_effects_of_nobody();
            }
        }
        if !self.expiry.is_enabled() || self.is_replica() || self.pause.is_active() {
            return self.expiry.rest();
        }
        self.effects.clear();
        let (now, effort) = (self.outbox.now, self.settings.expire_effort);
        let (keyspace, effects) = (&mut self.keyspace, &mut self.effects);
        let mut work = self
            .expiry
            .expire_keys(portion, effort, now, keyspace, effects);
        self.propagate_effects_of_nobody();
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
            self.propagate_effects_of_nobody();
        }
        self.watch_memory();
    }

    /// What the allocator says of itself. The shell asks it some times per second.
    pub fn set_memory_facts(&mut self, mut facts: MemoryFacts) {
        // No key is evicted for what clients have only announced.
        facts.allocated = facts
            .allocated
            .saturating_sub(self.clients.memory.reserved());
        let books = MemoryUsers::of(self).books();
        self.memory.set_facts(facts, &books);
        self.clients.echo.keep(0, self.clients.spare_memory());
        self.watch_memory();
    }

    /// Compares the used memory with `maxmemory`.
    #[inline]
    pub(crate) fn watch_memory(&mut self) {
        let has_limit = self.settings.maxmemory > 0 || self.evictor.is_over();
        if has_limit && MemoryLimit::of(self).check() {
            self.update_slow_path();
        }
    }

    /// Makes room before a command. True if there is none, and the command needs some: as it says itself, or because
    /// it would be queued. `flags` are those of the command, or of all that a transaction is made of.
    pub(crate) fn is_out_of_memory(
        &mut self,
        client: ClientId,
        spec: &CommandSpec,
        flags: CommandFlags,
    ) -> bool {
        if !self.evictor.is_over() {
            return false;
        }
        let room = self.make_room();
        // If it has copies of evicted keys, it hears so before the reply, which has not begun.
        self.clients.echo.sound(Some((1, 1)));
        self.clients.send_pending(client, &mut self.outbox);
        self.clients.echo.sound(None);
        if room != Room::None {
            return false;
        }
        let queued = self.clients.flags_of(client).contains(Flags::MULTI)
            && !attributes(spec).intersects(Attributes::NOT_QUEUED | Attributes::QUEUED_WHEN_OOM);
        queued || flags.contains(CommandFlags::DENYOOM)
    }

    /// Evicts keys until there is room, but not too many at once.
    pub(crate) fn make_room(&mut self) -> Room {
        // Clients that take too much go before any key does.
        if self.clients.evict(&mut self.outbox) {
            self.watch_memory();
        }
        if !self.evictor.is_over() || !MemoryLimit::of(self).may_evict() {
            return Room::Enough;
        }
        // What an eviction makes others say (to replicas, to clients with copies) must not lead to more evictions.
        let excess = self.memory.limited(&MemoryUsers::of(self).books());
        let excess = excess.saturating_sub(self.settings.maxmemory);
        let (now, tenacity) = (self.outbox.now, self.settings.eviction_tenacity);
        let (keyspace, effects) = (&mut self.keyspace, &mut self.effects);
        let mut gone = Vec::new();
        let room = self
            .evictor
            .evict(tenacity, excess, now, keyspace, effects, &mut gone);
        self.dirty += gone.len() as u64;
        let lazy = self.settings.lazy_eviction;
        for (db, key) in &gone {
            Propagator::of(self).delete(*db, key, lazy);
        }
        self.clients.echo.sound(Some((1, 1)));
        self.propagate_effects_of_nobody();
        self.clients.echo.sound(None);
        if room == Room::Enough {
            self.watch_memory();
        }
        self.evictor.settle(room, now.instant);
        room
    }

    /// The shell says how long the last `handle_timeout` took: the only way to know what expiry and snapshots cost.
    pub fn timeout_took(&mut self, time: Duration) {
        self.snapshots.call_took(time);
        if self.expiry.took(time) {
            let nanos = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
            self.timing
                .note_spike(self.outbox.now, "expire-cycle", nanos);
        }
    }
}
