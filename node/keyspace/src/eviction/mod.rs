//! Eviction: choosing keys to delete when the memory limit is exceeded.
//!
//! The caller monitors the memory usage and calls [`Keyspace::evict`] until it is within the limit.
//! As in Redis, the order is approximate: each eviction samples a few random keys, adds them to a
//! pool of the best candidates, and deletes the best key in the pool.

mod policy;
mod pool;
mod sampling;

use shoal_slots::{SlotSet, UnixMillis};

pub use policy::EvictionPolicy;
pub(crate) use pool::Pool;

use crate::access::Location;
use crate::effects::Effects;
use crate::entry::Entry;
use crate::events::EventClass;
use crate::hidden::{ExcludedSlots, Population};
use crate::key_counts::KeyFilter;
use crate::keyspace::Keyspace;
use crate::table::END;
use crate::usage;
use policy::Order;
use pool::Candidate;
use sampling::BATCH_SIZE;

/// Number of sampling rounds without a candidate before eviction falls back to a scan.
const ROUNDS: usize = 4;
/// Maximum number of hash table scan steps in one call of `Keyspace::evict`. Eviction scans the
/// tables only if random sampling finds no evictable key.
const SWEEP_STEPS: usize = 1024;

/// The result of one call of [`Keyspace::evict`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Eviction {
    /// A key was deleted.
    Evicted {
        /// The database index.
        db: usize,
        /// The key.
        key: Vec<u8>,
    },
    /// Evictable keys exist, but are so rare that none was found in bounded time. Call again.
    Searching,
    /// No key can be evicted. Either the policy is `noeviction`, or no key is eligible for
    /// eviction.
    Nothing,
}

/// The position at which the fallback scan for evictable keys resumes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sweep {
    db: usize,
    table: usize,
    position: u64,
}

/// The state that is kept between evictions.
#[derive(Debug, Default)]
pub(crate) struct Evictor {
    pool: Pool,
    sweep: Sweep,
    /// The policy under which the candidates in `pool` were scored. The pool is cleared when the
    /// policy changes.
    policy: EvictionPolicy,
    /// The slots that were passed to [`Keyspace::exempt_from_eviction`].
    exempt: ExcludedSlots,
    /// The slots whose keys must not be evicted: the exempt slots and the hidden slots.
    excluded: ExcludedSlots,
}

impl Evictor {
    /// Recomputes the excluded slots after the exempt or the hidden slots have changed.
    pub(crate) fn update_excluded(&mut self, hidden: &ExcludedSlots) {
        self.excluded = ExcludedSlots::new(self.exempt.slots().union(hidden.slots()));
        self.pool.clear();
    }
}

impl Keyspace {
    /// Excludes the keys of `slots` from [`Keyspace::evict`], replacing the previous set. Has no
    /// effect outside of cluster mode. [Hidden](Self::set_hidden_slots) slots are always excluded.
    pub fn exempt_from_eviction(&mut self, slots: SlotSet) {
        if self.cluster {
            self.evictor.exempt = ExcludedSlots::new(slots);
            self.evictor.update_excluded(&self.hidden);
        }
    }

    /// Evicts one key according to `maxmemory-policy`. The caller must propagate the deletion.
    pub fn evict(&mut self, now: UnixMillis, effects: &mut Effects) -> Eviction {
        let Some((filter, order)) = self.options.policy.rule() else {
            return Eviction::Nothing;
        };
        if self.evictor.policy != self.options.policy {
            self.evictor.policy = self.options.policy;
            self.evictor.pool.clear();
        }
        let samples = match order {
            Order::Random => 1,
            _ => self.options.eviction_samples.max(1),
        };
        for _ in 0..ROUNDS {
            if !self.sample_keys(samples, filter, order, now) {
                return Eviction::Nothing;
            }
            if let Some(victim) = self.best_candidate(filter, order, now) {
                return self.evict_candidate(victim, effects);
            }
        }
        self.sweep(filter, order, now);
        match self.best_candidate(filter, order, now) {
            Some(victim) => self.evict_candidate(victim, effects),
            None => Eviction::Searching,
        }
    }

    /// Offers `count` random keys to the pool. Returns `false` if no key is evictable.
    fn sample_keys(
        &mut self,
        count: usize,
        filter: KeyFilter,
        order: Order,
        now: UnixMillis,
    ) -> bool {
        let population = Population::new(&self.databases, &self.evictor.excluded, filter);
        if population.total() == 0 {
            return false;
        }
        let mut pool = core::mem::take(&mut self.evictor.pool);
        for first in (0..count).step_by(BATCH_SIZE) {
            let batch = BATCH_SIZE.min(count - first);
            let samples = sampling::sample(&population, filter, &mut self.rng, batch);
            for found in samples.into_iter().flatten() {
                let score = self.score(found.entry, order, now);
                if pool.wants(score) {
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
        }
        self.evictor.pool = pool;
        true
    }

    /// Returns the eviction score of an entry. The highest score is evicted first.
    fn score(&self, entry: &Entry, order: Order, now: UnixMillis) -> u64 {
        match order {
            Order::LeastRecent => usage::idle_millis(entry, now),
            Order::LeastFrequent => u64::from(255 - self.frequency(entry, now).min(255)),
            Order::SoonestExpiry => u64::MAX - entry.expiry().unwrap_or_default().max(0) as u64,
            Order::Random => 0,
        }
    }

    /// Pops the best eviction candidate that is still valid. A candidate is discarded if its key
    /// was deleted, accessed or made persistent after it entered the pool.
    fn best_candidate(
        &mut self,
        filter: KeyFilter,
        order: Order,
        now: UnixMillis,
    ) -> Option<Location> {
        while let Some(best) = self.evictor.pool.take_best() {
            let position = self
                .databases
                .get(best.db)
                .and_then(|db| db.table(best.table))
                .and_then(|table| table.find(best.hash, &best.key));
            let location = Location {
                db: best.db,
                table: best.table,
                hash: best.hash,
                position,
            };
            let is_valid = self.entry(location).is_some_and(|entry| {
                filter.includes(entry) && self.score(entry, order, now) >= best.score
            });
            if is_valid {
                return Some(location);
            }
        }
        None
    }

    fn evict_candidate(&mut self, location: Location, effects: &mut Effects) -> Eviction {
        let Some(key) = self.entry(location).map(|entry| entry.key().to_vec()) else {
            return Eviction::Searching;
        };
        self.delete(location);
        if !self.signals.is_idle() {
            self.signals.touched(location.hash, location.db, &key);
        }
        self.stats.evicted += 1;
        effects.event(EventClass::EVICTED, "evicted", location.db, &key);
        Eviction::Evicted {
            db: location.db,
            key,
        }
    }

    /// Scans the tables for an evictable key, for a bounded number of steps, and adds that key to
    /// the candidate pool. This is the fallback when random sampling finds none.
    fn sweep(&mut self, filter: KeyFilter, order: Order, now: UnixMillis) {
        let mut found = None;
        for _ in 0..SWEEP_STEPS {
            let Sweep {
                db,
                table,
                position,
            } = self.evictor.sweep;
            let Some(database) = self.databases.get(db) else {
                self.evictor.sweep = Sweep::default();
                continue;
            };
            let database = self.evictor.excluded.view(database);
            let Some(next) = database.next_with(table, filter) else {
                self.evictor.sweep = Sweep {
                    db: db + 1,
                    ..Sweep::default()
                };
                continue;
            };
            let position = if next == table { position } else { 0 };
            let Some(entries) = database.table(next) else {
                return;
            };
            let after = entries.scan_filtered(position, filter, &mut |entry| {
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
