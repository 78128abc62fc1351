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

use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes};
use shoal_slots::Instant;

use super::clients::session::Flags;
use super::event::MemoryFacts;
use super::{ClientId, DataPlane};
use evict::Room;
use expire::Portion;
use memory::Books;

impl DataPlane {
    /// The part of the cron turn.
    pub(crate) fn expire_in_turn(&mut self) {
        self.expiry.end_period();
        self.expire_own_keys();
        self.expire_keys(Portion::Turn);
    }

    /// Keys that clients of this replica gave a time to live.
    fn expire_own_keys(&mut self) {
        let may_change = self.expiry.is_enabled() && !self.pause.is_active() && !self.is_loading();
        if self.own_keys.len() > 0 && may_change {
            self.effects.clear();
            let now = self.outbox.now.unix();
            self.own_keys
                .expire(now, &mut self.keyspace, &mut self.effects);
            self.propagate_effects_of_nobody();
        }
    }

    /// When the next piece of expiry is due; `None` while a script stands still, which must not see that time passes.
    pub(crate) fn expiry_due(&self) -> Option<Instant> {
        let due = self.expiry.due();
        due.filter(|_| !self.scripts.is_suspended())
    }

    /// The next piece, if its time has come.
    pub(crate) fn expire_if_due(&mut self) {
        let now = self.outbox.now.instant;
        if self.expiry_due().is_some_and(|at| at <= now) {
            self.expire_keys(Portion::Piece);
        }
    }

    fn expire_keys(&mut self, portion: Portion) {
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
            self.propagate_changes_of_nobody(db);
        }
        self.watch_memory();
    }

    /// What the allocator says of itself. The shell asks it some times per second.
    pub fn set_memory_facts(&mut self, mut facts: MemoryFacts) {
        // No key is evicted for what clients have only announced.
        facts.allocated = facts
            .allocated
            .saturating_sub(self.clients.memory.reserved());
        self.memory.set_facts(facts, &self.books());
        self.clients.echo.keep(0, self.clients.spare_memory());
        self.watch_memory();
    }

    /// What we ourselves know to hold.
    pub(crate) fn books(&self) -> Books {
        let backlog = self.primary.backlog();
        let stream = backlog.map_or(0, |backlog| backlog.memory() as u64);
        let kept = backlog.map_or(0, shoal_replication::Backlog::size);
        let copies = self.clients.memory.stream();
        let (stream, surplus) = (stream + copies, stream.saturating_sub(kept) + copies);
        Books {
            keyspace: self.keyspace.memory_used() as u64,
            garbage: self.keyspace.graveyard().pending_bytes(),
            snapshot: self.snapshots.memory(&self.keyspace),
            stream,
            surplus,
            replicas: match self.primary.replicas().count() {
                0 => 0,
                _ => surplus,
            },
            clients: self.clients.memory.held(),
            echo: self.clients.echo.memory(),
            aof: self.aof.memory(),
            timing: self.timing.commands().memory(),
        }
    }

    /// Notes whether the memory is over its limit.
    #[inline]
    pub(crate) fn watch_memory(&mut self) {
        if self.settings.maxmemory > 0 {
            self.look_at_memory();
        }
    }

    /// As `watch_memory`, after the limit may have changed.
    pub(crate) fn look_at_memory(&mut self) {
        let limit = self.settings.maxmemory;
        let over = limit > 0 && self.memory.limited(&self.books()) > limit;
        let may_evict = over && self.may_evict();
        if self.evictor.note(over, may_evict, self.outbox.now.instant) {
            // A write on the fast path may have done it.
            self.update_slow_path();
        }
    }

    /// A replica evicts only if it is told so (`replica-ignore-maxmemory no`).
    fn may_evict(&self) -> bool {
        let obeys_primary = self.is_replica() && self.settings.replica_ignore_maxmemory;
        !obeys_primary && !self.pause.is_active() && !self.is_loading()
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
        if !self.evictor.is_over() || !self.may_evict() {
            return Room::Enough;
        }
        // What an eviction makes others say (to replicas, to clients with copies) must not lead to more evictions.
        let excess = self.memory.limited(&self.books());
        let excess = excess.saturating_sub(self.settings.maxmemory);
        let (now, tenacity) = (self.outbox.now, self.settings.eviction_tenacity);
        let (keyspace, effects) = (&mut self.keyspace, &mut self.effects);
        let mut gone = Vec::new();
        let room = self
            .evictor
            .evict(tenacity, excess, now, keyspace, effects, &mut gone);
        self.dirty += gone.len() as u64;
        let command: &[u8] = match self.settings.lazy_eviction {
            true => b"UNLINK",
            false => b"DEL",
        };
        for (db, key) in &gone {
            self.propagate_plain(*db, &[command, key]);
        }
        self.clients.echo.sound(Some((1, 1)));
        self.propagate_effects_of_nobody();
        self.clients.echo.sound(None);
        if room == Room::Enough {
            self.look_at_memory();
        }
        self.evictor.settle(room, now.instant);
        room
    }

    /// When eviction goes on; `None` while a script stands still.
    pub(crate) fn eviction_due(&self) -> Option<Instant> {
        let due = self.evictor.due();
        due.filter(|_| !self.scripts.is_suspended())
    }

    /// Goes on evicting where commands have not made enough room.
    pub(crate) fn evict_if_due(&mut self) {
        let now = self.outbox.now.instant;
        if self.eviction_due().is_some_and(|at| at <= now) {
            self.evictor.rest();
            self.make_room();
        }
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
