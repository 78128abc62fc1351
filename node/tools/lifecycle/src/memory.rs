//! Predicts whether the data that a step transfers fits into the receiving nodes.

use shoal_config::info_fields::{EVICTED_RECENTLY, LIMITS_ACTING_MS};
use shoal_observer::Info;
use shoal_slots::SlotSet;

use crate::cluster::{Cluster, Node};
use crate::step::Step;
use crate::weights::Weights;

/// The share of `maxmemory` that a step leaves free, for new writes and for errors of measurement.
const HEADROOM_PERCENT: u64 = 10;
/// The share of `maxmemory` from which a node that keeps evicting keys counts as a full cache.
const FULL_PERCENT: u64 = 95;
/// The divisor of `maxmemory` for `repl-backlog-size auto`.
const AUTO_BACKLOG_DIVISOR: u64 = 64;

/// The memory usage and limit of a node. Sizes are in bytes. The default has no limit.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Memory {
    /// The usage of the node without keys.
    baseline: u64,
    /// The part of the replication buffers that counts toward the limit.
    backlog: u64,
    /// The size to which `backlog` grows, for example by the commands of an import.
    backlog_max: u64,
    /// `repl-backlog-size`, which becomes `backlog_max` once the node replicates or has a replica.
    pub(crate) backlog_size: u64,
    /// The budget that `maxmemory-rss` results in, or 0 for none.
    pub(crate) budget: u64,
    /// The usage beyond the baseline, without replication buffers.
    pub(crate) data: u64,
    limit: u64,
    /// Whether the node evicts keys at the limit, instead of refusing writes.
    pub(crate) evicts: bool,
    pub(crate) evicted_keys: u64,
    /// Whether the node has evicted keys within the last minute. Only Shoal reports that.
    has_evicted_recently: bool,
    is_exhausted: bool,
    is_disk_failing: bool,
}

/// A node that is expected to exceed its `maxmemory`, or to come too close to it.
pub(crate) struct Shortage {
    pub(crate) text: String,
    pub(crate) evicts: bool,
}

/// The amount of data that a shard can receive.
pub(crate) struct Room<'a> {
    pub(crate) bytes: u64,
    /// The member that limits the amount.
    pub(crate) node: &'a Node,
}

impl Memory {
    pub(crate) fn parse(info: &Info) -> Self {
        let number = |name| info.number::<u64>(name).unwrap_or(0);
        let (baseline, buffers) = (
            number("used_memory_startup"),
            number("mem_total_replication_buffers"),
        );
        let limits = info.get(LIMITS_ACTING_MS).unwrap_or_default();
        let is_acting = |limit| Info::subfield(limits, limit).is_some();
        let backlog_size = number("repl_backlog_size");
        let backlog_max = backlog_size.saturating_mul(number("repl_backlog_active"));
        Self {
            baseline,
            backlog: buffers.min(backlog_max),
            backlog_max,
            backlog_size,
            budget: number("maxmemory_rss"),
            data: number("used_memory").saturating_sub(baseline.saturating_add(buffers)),
            limit: info.memory_limit().unwrap_or(0),
            evicts: info.get("maxmemory_policy") != Some("noeviction"),
            evicted_keys: number("evicted_keys"),
            has_evicted_recently: number(EVICTED_RECENTLY) > 0,
            is_exhausted: is_acting("out-of-memory"),
            is_disk_failing: is_acting("disk"),
        }
    }

    /// Returns `true` if the node refuses writes with `OOM`. Only Shoal reports that.
    #[must_use]
    #[doc(hidden)]
    pub const fn is_exhausted(&self) -> bool {
        self.is_exhausted
    }

    /// Returns `true` if the node refuses writes with `MISCONF`. Only Shoal reports that.
    #[must_use]
    #[doc(hidden)]
    pub const fn is_disk_failing(&self) -> bool {
        self.is_disk_failing
    }

    /// Returns the lower of `maxmemory` and the data limit of `maxmemory-rss`, or 0 for no limit.
    #[must_use]
    pub const fn limit(&self) -> u64 {
        self.limit
    }

    /// Returns the amount of data that the node can receive while 10% of its limit stay free, or
    /// `u64::MAX` if it has no limit.
    #[must_use]
    pub fn room(&self) -> u64 {
        self.room_up_to(100 - HEADROOM_PERCENT)
    }

    /// Returns `true` if the node can serve the data of `primary`: it has as much memory for keys, or
    /// keeps 10% free. A replica does not evict keys, but it begins to when it is promoted.
    #[must_use]
    pub fn can_replace(&self, primary: &Self) -> bool {
        self.covers(primary) || self.succeeding(primary).room() > 0
    }

    /// Returns `true` if the node's clients write more than fits, so that it keeps evicting keys.
    pub(crate) fn is_full_cache(&self) -> bool {
        self.evicts && self.has_evicted_recently && self.percent() >= FULL_PERCENT
    }

    /// Returns `true` if the limit leaves as much for keys as that of `other`.
    fn covers(&self, other: &Self) -> bool {
        // Counting an automatic backlog would keep an upgraded node from replacing a full one.
        let extra_backlog = match self.backlog_size <= self.limit / AUTO_BACKLOG_DIVISOR {
            true => 0,
            false => self.backlog_size.saturating_sub(other.backlog_size),
        };
        self.limit == 0 || (1..=self.limit.saturating_sub(extra_backlog)).contains(&other.limit)
    }

    pub(crate) const fn used(&self) -> u64 {
        (self.baseline.saturating_add(self.backlog)).saturating_add(self.data)
    }

    /// Returns the used share of the limit, or 0 without one.
    fn percent(&self) -> u64 {
        (self.used().saturating_mul(100).checked_div(self.limit)).unwrap_or(0)
    }

    fn room_up_to(&self, percent: u64) -> u64 {
        if self.limit == 0 {
            return u64::MAX;
        }
        let free = (self.limit / 100 * percent).saturating_sub(self.used());
        // Until the backlog is full, it grows by as much as the data.
        (free / 2).max(free.saturating_sub(self.backlog_max.saturating_sub(self.backlog)))
    }

    fn with_data_of(self, primary: &Self) -> Self {
        Self {
            data: primary.data,
            backlog: self.backlog.max(primary.backlog),
            ..self
        }
    }

    /// Like [`Self::with_data_of`], after writes have filled a backlog that exceeds the primary's.
    fn succeeding(self, primary: &Self) -> Self {
        let mut memory = self.with_data_of(primary);
        if self.backlog_size > primary.backlog_size {
            memory.backlog = self.backlog_size;
        }
        memory
    }

    fn add(&mut self, bytes: u64) {
        self.data = self.data.saturating_add(bytes);
        self.backlog = (self.backlog.saturating_add(bytes)).min(self.backlog_max);
    }
}

impl<'a> Room<'a> {
    /// Returns the room that leaves the headroom free on `primary` and on its running replicas.
    pub(crate) fn of(cluster: &'a Cluster, primary: &'a Node) -> Self {
        Self::least(
            Self::up_to(cluster, primary, 100 - HEADROOM_PERCENT),
            primary,
        )
    }

    /// Returns the room of the shard of `target` for `count` slots of `source`.
    pub(crate) fn for_move(
        cluster: &'a Cluster,
        source: &Node,
        target: &'a Node,
        count: usize,
    ) -> Self {
        Self::least(Self::all_for_move(cluster, source, target, count), target)
    }

    fn least(rooms: Vec<Self>, node: &'a Node) -> Self {
        let least = rooms.into_iter().min_by_key(|it| it.bytes);
        least.unwrap_or(Self { bytes: 0, node })
    }

    /// Like [`Self::for_move`], for each member that can limit the amount.
    fn all_for_move(
        cluster: &'a Cluster,
        source: &Node,
        target: &'a Node,
        count: usize,
    ) -> Vec<Self> {
        let (from, to) = (source.status.memory, target.status.memory);
        // Full caches evict wherever the slots are, and they evict less if the slots go where each
        // has more memory. The bound keeps one large slot from displacing the target's keys.
        let per_slot = |memory: Memory, slots: usize| memory.limit / slots.max(1) as u64;
        if from.is_full_cache()
            && to.is_full_cache()
            && per_slot(to, target.slots.len() + count) >= per_slot(from, source.slots.len())
            && (cluster.replicas_of(target.id)).all(|it| it.status.memory.covers(&to))
        {
            let (bytes, node) = (to.limit / 100 * HEADROOM_PERCENT, target);
            return vec![Self { bytes, node }];
        }
        // The target needs no more headroom than the source has, or full shards could not grow.
        let percent = from.percent().clamp(100 - HEADROOM_PERCENT, 100);
        Self::up_to(cluster, target, percent)
    }

    fn up_to(cluster: &'a Cluster, primary: &'a Node, percent: u64) -> Vec<Self> {
        let original = &primary.status.memory;
        let of = |node: &'a Node| Self {
            bytes: (node.status.memory.with_data_of(original)).room_up_to(percent),
            node,
        };
        let replicas = cluster.replicas_of(primary.id);
        let others = replicas.filter(|it| {
            let own = &it.status.memory;
            !own.covers(original) || own.evicts && !original.evicts
        });
        others.chain([primary]).map(of).collect()
    }
}

/// Returns `true` unless each node could hold the data of the whole cluster, in which case the sizes
/// of the slots do not matter.
pub(crate) fn is_scarce(cluster: &Cluster) -> bool {
    let total = (cluster.primaries().map(Node::data_size)).fold(0, u64::saturating_add);
    let mut nodes = cluster.nodes().iter().filter(|it| !it.is_arbiter());
    nodes.any(|it| it.status.memory.room() < total)
}

/// Checks `step`, and accounts for the data that it transfers. A migration moves a share of the
/// source's data that equals the share of its slots' `sizes`.
pub(crate) fn predict(step: &Step, sizes: &Weights, cluster: &mut Cluster) -> Option<Shortage> {
    match step {
        Step::Migrate {
            slots,
            source,
            target,
            ..
        } => {
            let (from, to) = (cluster.node(source.id)?, cluster.node(target.id)?);
            let moved = share(from, slots, sizes);
            let rooms = Room::all_for_move(cluster, from, to, slots.len()).into_iter();
            // A migration that is under way continues anyway, and the target has a part of it.
            let short = rooms.filter(|it| moved > it.bytes && !from.is_migrating());
            // A member that would evict keys matters more than one that would refuse writes.
            let worst = short.min_by_key(|it| (!it.node.status.memory.evicts, it.bytes));
            let shortage = worst.map(|room| {
                let mut after = room.node.status.memory.with_data_of(&to.status.memory);
                after.add(moved);
                shortage(room.node, after)
            });
            for node in &mut cluster.nodes {
                let (primary, memory) = (node.primary.unwrap_or(node.id), &mut node.status.memory);
                if primary == source.id {
                    memory.data = memory.data.saturating_sub(moved);
                } else if primary == target.id {
                    memory.add(moved);
                }
            }
            shortage
        }
        Step::Replicate { replica, primary } => {
            let shortage = check(step, cluster);
            let data = cluster.node(primary.id)?.data_size();
            cluster.node_mut(replica.id)?.status.memory.data = data;
            shortage
        }
        _ => check(step, cluster),
    }
}

/// Checks a step that gives a node all data of a shard, or makes it serve that data.
pub(crate) fn check(step: &Step, cluster: &Cluster) -> Option<Shortage> {
    let (node, primary) = match step {
        Step::Replicate { replica, primary } => {
            (cluster.node(replica.id)?, cluster.node(primary.id)?)
        }
        Step::Promote(name) => cluster
            .node(name.id)
            .map(|it| (it, cluster.primary_of(it)))?,
        _ => return None,
    };
    let (own, original) = (node.status.memory, &primary.status.memory);
    (!own.can_replace(original)).then(|| shortage(node, own.succeeding(original)))
}

/// Returns the part of the data of `primary` that is in `slots`.
fn share(primary: &Node, slots: &SlotSet, sizes: &Weights) -> u64 {
    let share = sizes.sum(slots) as f64 / sizes.sum(&primary.slots).max(1) as f64;
    let scaled = (primary.data_size() as f64 * share) as u64;
    // An overestimate of a slot that stays must not reduce the size of those that move.
    scaled.max(sizes.sum(slots)).min(primary.data_size())
}

fn shortage(node: &Node, memory: Memory) -> Shortage {
    let megabytes = |bytes| bytes as f64 / 1e6;
    let effect = match memory.evicts {
        true => "evict keys",
        false => "refuse writes",
    };
    let when = match memory.used() > memory.limit {
        true => "",
        false => " after a few writes",
    };
    Shortage {
        text: format!(
            "{} will need about {:.1} MB, but its maxmemory is {:.1} MB, so it would {effect}{when}",
            node.name(),
            megabytes(memory.used()),
            megabytes(memory.limit),
        ),
        evicts: memory.evicts,
    }
}
