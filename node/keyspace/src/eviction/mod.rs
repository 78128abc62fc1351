//! Eviction: choosing keys to delete when the memory is over its limit.
//!
//! Whether it is over is not known here: a caller that watches the memory calls [`Keyspace::evict`] until it is not.
//! The order is approximated as the reference server does it: a few random keys are looked at per eviction, the
//! best of all looks so far stand in a pool, and the best of the pool goes.

mod policy;
mod pool;
mod sampling;

use shoal_slots::{Slot, SlotSet, UnixMillis};

pub use policy::EvictionPolicy;
pub(crate) use pool::Pool;

use crate::census::Among;
use crate::effects::Effects;
use crate::entry::Entry;
use crate::events::EventClass;
use crate::keyspace::{Keyspace, Place};
use crate::table::END;
use crate::usage;
use policy::Order;
use pool::Candidate;
use sampling::TOGETHER;

/// How often samples are taken before keys count as rare.
const ROUNDS: usize = 4;
/// How many tables or places of tables the sweep for rare keys passes per call.
const SWEPT: usize = 1024;

/// What became of one call of [`Keyspace::evict`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Eviction {
    /// This key is deleted.
    Evicted {
        /// The database it was in.
        db: usize,
        /// The key.
        key: Vec<u8>,
    },
    /// There are keys to evict, but they are rare, and none was found in bounded time. Call again.
    Searching,
    /// The policy allows no key to go.
    Nothing,
}

/// Where the sweep for rare keys goes on.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sweep {
    db: usize,
    table: usize,
    position: u64,
}

/// What eviction remembers.
#[derive(Debug, Default)]
pub(crate) struct Evictor {
    pool: Pool,
    sweep: Sweep,
    /// The policy whose scores are in the pool.
    policy: EvictionPolicy,
    /// The slots whose keys are not evicted, if there are any.
    exempt: Option<Box<SlotSet>>,
}

impl Evictor {
    fn is_exempt(&self, table: usize) -> bool {
        self.exempt.as_ref().is_some_and(|slots| {
            let slot = u16::try_from(table).ok().and_then(Slot::new);
            slot.is_some_and(|slot| slots.contains(slot))
        })
    }
}

impl Keyspace {
    /// Excludes the keys of `slots` from [`Keyspace::evict`], replacing the previous set. Has no
    /// effect outside of cluster mode.
    pub fn exempt_from_eviction(&mut self, slots: SlotSet) {
        self.evictor.exempt = (self.cluster && !slots.is_empty()).then(|| Box::new(slots));
        self.evictor.pool.clear();
    }

    /// Deletes the key that `maxmemory-policy` would rather lose than others. The caller tells replicas.
    pub fn evict(&mut self, now: UnixMillis, effects: &mut Effects) -> Eviction {
        let Some((among, order)) = self.options.policy.rule() else {
            return Eviction::Nothing;
        };
        if self.databases.iter().all(|db| db.count(among) == 0) {
            return Eviction::Nothing;
        }
        if self.evictor.policy != self.options.policy {
            self.evictor.policy = self.options.policy;
            self.evictor.pool.clear();
        }
        let samples = match order {
            Order::Chance => 1,
            _ => self.options.eviction_samples.max(1),
        };
        for _ in 0..ROUNDS {
            for first in (0..samples).step_by(TOGETHER) {
                let count = TOGETHER.min(samples - first);
                self.look_at_random_keys(count, among, order, now);
            }
            if let Some(victim) = self.best_candidate(among, order, now) {
                return self.evict_candidate(victim, effects);
            }
        }
        if self.evictor.exempt.is_some() && !self.has_evictable(among) {
            return Eviction::Nothing;
        }
        self.sweep(among, order, now);
        match self.best_candidate(among, order, now) {
            Some(victim) => self.evict_candidate(victim, effects),
            None => Eviction::Searching,
        }
    }

    /// Returns `true` if a slot that is not exempt has a key that the policy may evict.
    fn has_evictable(&self, among: Among) -> bool {
        self.databases.iter().any(|db| {
            let next = |table: &usize| db.next_with(table + 1, among);
            core::iter::successors(db.next_with(0, among), next)
                .any(|table| !self.evictor.is_exempt(table))
        })
    }

    fn look_at_random_keys(&mut self, count: usize, among: Among, order: Order, now: UnixMillis) {
        let mut pool = core::mem::take(&mut self.evictor.pool);
        let samples = sampling::sample(&self.databases, among, &mut self.rng, count);
        for found in samples.into_iter().flatten() {
            let score = self.score(found.entry, order, now);
            if pool.wants(score) && !self.evictor.is_exempt(found.table) {
                let key = found.entry.key();
                pool.add(Candidate {
                    score,
                    db: found.db,
                    table: found.table,
                    hash: self.hasher.hash(key),
                    key: key.to_vec(),
                });
            }
        }
        self.evictor.pool = pool;
    }

    /// How good it is to evict this entry.
    fn score(&self, entry: &Entry, order: Order, now: UnixMillis) -> u64 {
        match order {
            Order::LeastRecent => usage::idle_millis(entry, now),
            Order::LeastFrequent => u64::from(255 - self.frequency(entry, now).min(255)),
            Order::SoonestExpiry => u64::MAX - entry.expiry().unwrap_or_default().max(0) as u64,
            Order::Chance => 0,
        }
    }

    /// The best candidate that still is one: keys of the pool may have been deleted, used or made persistent since.
    fn best_candidate(&mut self, among: Among, order: Order, now: UnixMillis) -> Option<Place> {
        while let Some(best) = self.evictor.pool.take_best() {
            let position = self
                .databases
                .get(best.db)
                .and_then(|db| db.table(best.table))
                .and_then(|table| table.find(best.hash, &best.key));
            let place = Place {
                db: best.db,
                table: best.table,
                hash: best.hash,
                position,
            };
            let stands = self.entry(place).is_some_and(|entry| {
                among.includes(entry) && self.score(entry, order, now) >= best.score
            });
            if stands {
                return Some(place);
            }
        }
        None
    }

    fn evict_candidate(&mut self, place: Place, effects: &mut Effects) -> Eviction {
        let Some(entry) = self.remove(place) else {
            return Eviction::Searching;
        };
        let key = entry.key().to_vec();
        self.graveyard.bury_entry(entry);
        if !self.signals.is_idle() {
            self.signals.touched(place.hash, place.db, &key);
        }
        self.stats.evicted += 1;
        effects.event(EventClass::EVICTED, "evicted", place.db, &key);
        Eviction::Evicted { db: place.db, key }
    }

    /// Goes on through all tables, a bounded way, until it meets a key that may go.
    fn sweep(&mut self, among: Among, order: Order, now: UnixMillis) {
        let mut found = None;
        for _ in 0..SWEPT {
            let Sweep {
                db,
                table,
                position,
            } = self.evictor.sweep;
            let Some(database) = self.databases.get(db) else {
                self.evictor.sweep = Sweep::default();
                continue;
            };
            let Some(next) = database.next_with(table, among) else {
                self.evictor.sweep = Sweep {
                    db: db + 1,
                    ..Sweep::default()
                };
                continue;
            };
            if self.evictor.is_exempt(next) {
                self.evictor.sweep = Sweep {
                    db,
                    table: next + 1,
                    position: 0,
                };
                continue;
            }
            let position = if next == table { position } else { 0 };
            let Some(entries) = database.table(next) else {
                return;
            };
            let after = entries.scan_among(position, among, &mut |entry| {
                let score = self.score(entry, order, now);
                found = Some((db, next, entry.key().to_vec(), score));
            });
            self.evictor.sweep = match after {
                END => Sweep {
                    db,
                    table: next + 1,
                    position: 0,
                },
                position => Sweep {
                    db,
                    table: next,
                    position,
                },
            };
            if found.is_some() {
                break;
            }
        }
        if let Some((db, table, key, score)) = found {
            let hash = self.hasher.hash(&key);
            self.evictor.pool.add(Candidate {
                score,
                db,
                table,
                hash,
                key,
            });
        }
    }
}
