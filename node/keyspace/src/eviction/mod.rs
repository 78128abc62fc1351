//! Eviction: choosing keys to delete when the memory limit is exceeded.
//!
//! The caller monitors the memory usage and calls `Keyspace::evict` until it is within the limit.
//! As in Redis, the order is approximate: each eviction samples a few random keys, adds them to a
//! pool of the best candidates, and deletes the best key in the pool.

mod policy;
mod pool;
mod sampling;

use rand_pcg::Pcg64Mcg;
use shoal_slots::{SlotSet, UnixMillis};

pub use policy::EvictionPolicy;
pub(crate) use pool::Pool;

use crate::access::Location;
use crate::entry::Entry;
use crate::hidden::{ExcludedSlots, Population};
use crate::key_counts::KeyFilter;
use crate::options::Options;
use crate::table::END;
use crate::tables::Tables;
use crate::usage;
use policy::Order;
use pool::Candidate;
use sampling::BATCH_SIZE;

/// Number of sampling rounds without a candidate before eviction falls back to a scan.
const ROUNDS: usize = 4;
/// Maximum number of hash table scan steps in one call of `Keyspace::evict`. Eviction scans the
/// tables only if random sampling finds no evictable key.
const SWEEP_STEPS: usize = 1024;

/// The result of one call of [`Keyspace::evict`](crate::Keyspace::evict).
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
struct Sweep {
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
    /// The slots that were passed to `Keyspace::exempt_from_eviction`.
    exempt: ExcludedSlots,
    /// The slots whose keys must not be evicted: the exempt slots and the hidden slots.
    excluded: ExcludedSlots,
}

impl Evictor {
    pub(crate) fn set_exempt(&mut self, slots: SlotSet, hidden: &ExcludedSlots) {
        self.exempt = ExcludedSlots::new(slots);
        self.update_excluded(hidden);
    }

    /// Recomputes the excluded slots after the exempt or the hidden slots have changed.
    pub(crate) fn update_excluded(&mut self, hidden: &ExcludedSlots) {
        self.excluded = ExcludedSlots::new(self.exempt.slots().union(hidden.slots()));
        self.pool.clear();
    }

    /// Returns the location of the next key to evict. The error is the reason why there is none.
    pub(crate) fn choose(
        &mut self,
        tables: &Tables,
        options: &Options,
        rng: &mut Pcg64Mcg,
        now: UnixMillis,
        is_spared: &impl Fn(&[u8]) -> bool,
    ) -> Result<Location, Eviction> {
        debug_assert!(*self.excluded.slots() == self.exempt.slots().union(tables.hidden().slots()));
        let (filter, order) = options.policy.rule().ok_or(Eviction::Nothing)?;
        let rule = Rule {
            filter,
            order,
            lfu_decay_minutes: options.lfu_decay_minutes,
            now,
        };
        if self.policy != options.policy {
            self.policy = options.policy;
            self.pool.clear();
        }
        let samples = match order {
            Order::Random => 1,
            _ => options.eviction_samples.max(1),
        };
        for _ in 0..ROUNDS {
            if !self.sample_keys(samples, rng, tables, rule, is_spared) {
                return Err(Eviction::Nothing);
            }
            if let Some(victim) = self.best_candidate(tables, rule, is_spared) {
                return Ok(victim);
            }
        }
        self.sweep(tables, rule);
        self.best_candidate(tables, rule, is_spared)
            .ok_or(Eviction::Searching)
    }

    /// Offers `count` random keys to the pool. Returns `false` if no key is evictable.
    fn sample_keys(
        &mut self,
        count: usize,
        rng: &mut Pcg64Mcg,
        tables: &Tables,
        rule: Rule,
        is_spared: &impl Fn(&[u8]) -> bool,
    ) -> bool {
        let population = Population::new(tables.databases(), &self.excluded, rule.filter);
        if population.total() == 0 {
            return false;
        }
        for first in (0..count).step_by(BATCH_SIZE) {
            let batch = BATCH_SIZE.min(count - first);
            let samples = sampling::sample(&population, rule.filter, rng, batch);
            for found in samples.into_iter().flatten() {
                let score = rule.score(found.entry);
                if self.pool.wants(score) && !is_spared(found.entry.key()) {
                    let key = found.entry.key();
                    self.pool.add(Candidate {
                        score,
                        db: found.db,
                        table: found.table,
                        hash: tables.hasher().hash(key),
                        key: key.to_vec(),
                    });
                }
            }
        }
        true
    }

    /// Pops the best eviction candidate that is still valid. A candidate is discarded if its key
    /// was deleted, accessed or made persistent after it entered the pool.
    fn best_candidate(
        &mut self,
        tables: &Tables,
        rule: Rule,
        is_spared: &impl Fn(&[u8]) -> bool,
    ) -> Option<Location> {
        while let Some(best) = self.pool.take_best() {
            let location = tables.locate_in(best.db, best.table, best.hash, &best.key);
            let is_valid = tables.databases().entry(location).is_some_and(|entry| {
                rule.filter.includes(entry) && rule.score(entry) >= best.score
            });
            if is_valid && !is_spared(&best.key) {
                return Some(location);
            }
        }
        None
    }

    /// Scans the tables for an evictable key, for a bounded number of steps, and adds that key to
    /// the candidate pool. This is the fallback when random sampling finds none.
    fn sweep(&mut self, tables: &Tables, rule: Rule) {
        let mut found = None;
        for _ in 0..SWEEP_STEPS {
            let Sweep {
                db,
                table,
                position,
            } = self.sweep;
            let Some(database) = tables.databases().get(db) else {
                self.sweep = Sweep::default();
                continue;
            };
            let database = self.excluded.view(database);
            let Some(next) = database.next_with(table, rule.filter) else {
                self.sweep = Sweep {
                    db: db + 1,
                    ..Sweep::default()
                };
                continue;
            };
            let position = if next == table { position } else { 0 };
            let Some(entries) = database.table(next) else {
                return;
            };
            let after = entries.scan_filtered(position, rule.filter, &mut |entry| {
                let score = rule.score(entry);
                found = Some((db, next, entry.key().to_vec(), score));
            });
            self.sweep = match after {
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
            let hash = tables.hasher().hash(&key);
            self.pool.add(Candidate {
                score,
                db,
                table,
                hash,
                key,
            });
        }
    }
}

/// The keys that are evictable, and their order at the time `now`.
#[derive(Clone, Copy, Debug)]
struct Rule {
    filter: KeyFilter,
    order: Order,
    lfu_decay_minutes: u32,
    now: UnixMillis,
}

impl Rule {
    /// Returns the eviction score of an entry. The highest score is evicted first.
    fn score(self, entry: &Entry) -> u64 {
        match self.order {
            Order::LeastRecent => usage::idle_millis(entry, self.now),
            Order::LeastFrequent => {
                u64::from(255 - usage::frequency(entry, self.now, self.lfu_decay_minutes).min(255))
            }
            Order::SoonestExpiry => u64::MAX - entry.expiry().unwrap_or_default().max(0) as u64,
            Order::Random => 0,
        }
    }
}
