//! The memory limits of a run's nodes.

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_simnet::HostId;

use super::machine::{Machine, is_primary};
use crate::world::{SimError, World};

/// The interval at which the real driver samples its allocator.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// The time within which a node must be back within its budget. Simulated budgets are so small that
/// single buffers can exceed them.
const RELIEF_TIME: Duration = Duration::from_secs(4);
/// The share of a small budget that the keys and the backlog may use.
const DATA_PERCENT: u64 = 60;

#[derive(Default)]
pub(super) struct Memory {
    /// The `used_memory` in bytes of a node that has had no clients and no keys.
    pub(super) baseline: u64,
    /// The part of the baseline that the tables of the empty keyspace take.
    pub(super) tables: u64,
    /// The bytes that the keyspaces of a large and a small node may use, if memory is finite.
    pub(super) limits: Option<[u64; 2]>,
    /// Whether the nodes have `maxmemory-rss auto` in containers, and not `maxmemory`.
    pub(super) uses_budget: bool,
    /// Whether something other than a plan may have given a primary more data than it can hold.
    pub(super) may_overflow: bool,
    next_sample: Duration,
    /// The time since which each node exceeds its budget.
    exceeded: BTreeMap<HostId, Duration>,
}

impl Memory {
    pub(super) fn has_small_nodes(&self) -> bool {
        self.limits.is_some_and(|[large, small]| small < large)
    }

    /// Records that a node may get data, or be promoted, regardless of its size.
    pub(super) fn ignore_sizes(&mut self) {
        self.may_overflow |= self.has_small_nodes();
    }

    /// Lets a machine's keyspace use `bytes`, now and after restarts.
    pub(super) fn limit(&self, world: &mut World, host: HostId, bytes: u64) {
        if self.uses_budget {
            return world.set_container_memory(host, bytes * 100 / DATA_PERCENT);
        }
        let value = (self.baseline - self.tables + bytes).to_string();
        world.append_conf(host, &format!("maxmemory {value}\n"));
        world.inspect(host, &["CONFIG", "SET", "maxmemory", &value]);
    }

    /// Returns the bytes that a running node's keys use, and those that they may use.
    pub(super) fn usage(&self, world: &World, host: HostId) -> Option<(u64, u64)> {
        let data = world.data(host)?;
        let limit = match world.container_memory(host) {
            Some(budget) => budget * DATA_PERCENT / 100,
            None => data
                .config()
                .maxmemory()
                .checked_sub((self.baseline - self.tables).max(1))?,
        };
        Some((data.keyspace().memory_used() as u64, limit))
    }

    /// Gives all nodes more memory than any run needs. Returns `false` if they have that already.
    pub(super) fn enlarge(&mut self, world: &mut World) -> bool {
        let is_finite = self.limits.take().is_some();
        for host in world.hosts().into_iter().filter(|_| is_finite) {
            self.limit(world, host, 1 << 30);
        }
        is_finite
    }

    /// Samples the allocators if that is due, and checks that each node whose keys fit keeps to
    /// its budget. Returns the replicas that do not, because they exceed their own data limit.
    pub(super) fn sample(
        &mut self,
        world: &mut World,
        machines: &[Machine],
    ) -> Result<Vec<HostId>, SimError> {
        let (now, mut overfull) = (world.elapsed(), Vec::new());
        if self.limits.is_none() || now < self.next_sample {
            return Ok(overfull);
        }
        self.next_sample = now + SAMPLE_INTERVAL;
        for (host, machine) in (0..).map(HostId).zip(machines) {
            let (resident, budget) = (world.sample_memory(host), world.container_memory(host));
            let fits = self
                .usage(world, host)
                .is_some_and(|(used, limit)| used <= limit);
            if resident <= budget || !fits || !machine.is_undisturbed_since(now - SAMPLE_INTERVAL) {
                self.exceeded.remove(&host);
                continue;
            }
            if now < *self.exceeded.entry(host).or_insert(now) + RELIEF_TIME {
                continue;
            }
            let limit = world.info_field(host, "memory", "maxmemory_effective");
            let limit = limit.and_then(|it| it.parse::<u64>().ok());
            let used = self.usage(world, host).map(|it| it.0);
            ensure!(
                !is_primary(world, host) && limit.is_some() && used > limit,
                "{host} stays above its budget, with {resident:?} of {budget:?} bytes: {:?}",
                world.inspect(host, &["INFO", "memory"])
            );
            self.exceeded.remove(&host);
            overfull.push(host);
        }
        Ok(overfull)
    }
}
