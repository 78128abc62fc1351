//! The memory limits of a run's nodes.

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_simnet::HostId;
use shoal_simworld::{SimError, World};

use super::machine::Machine;

/// The interval at which the real driver samples its allocator.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// The time within which a node must be back within its budget. Simulated budgets are so small that
/// single buffers can exceed them.
const RELIEF_TIME: Duration = Duration::from_secs(4);
/// The time within which a node must have closed the clients that hold memory without progress.
const STALL_TIME: Duration = Duration::from_secs(15);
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
    /// The time since which each node breaks each rule of [`Self::sample`].
    exceeded: BTreeMap<(HostId, &'static str), Duration>,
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
    /// its budget and to its pool.
    pub(super) fn sample(
        &mut self,
        world: &mut World,
        machines: &[Machine],
    ) -> Result<(), SimError> {
        let now = world.elapsed();
        if self.limits.is_none() || now < self.next_sample {
            return Ok(());
        }
        self.next_sample = now + SAMPLE_INTERVAL;
        let earlier = core::mem::take(&mut self.exceeded);
        for (host, machine) in (0..).map(HostId).zip(machines) {
            let sample = world.sample_memory(host).zip(world.container_memory(host));
            let usage = self
                .usage(world, host)
                .filter(|(keys, limit)| keys <= limit);
            let is_undisturbed = machine.is_undisturbed_since(now - SAMPLE_INTERVAL);
            let (Some((sample, budget)), Some((keys, _)), true) = (sample, usage, is_undisturbed)
            else {
                continue;
            };
            let rules = [
                (
                    "stays above its budget",
                    sample.resident > budget,
                    RELIEF_TIME,
                ),
                (
                    "offers the keys' memory to buffers",
                    keys + sample.pool_size > budget,
                    SAMPLE_INTERVAL,
                ),
                (
                    "overdraws its pool",
                    sample.pool_used > sample.pool_size,
                    STALL_TIME,
                ),
                (
                    "keeps memory from the keys",
                    sample.pool_claimed > sample.pool_used,
                    STALL_TIME,
                ),
            ];
            for (fault, _, patience) in rules.into_iter().filter(|it| it.1) {
                let since = earlier.get(&(host, fault)).copied().unwrap_or(now);
                ensure!(
                    now < since + patience,
                    "{host} {fault}, with {sample:?} and a budget of {budget}: {:?}",
                    world.inspect(host, &["INFO", "memory", "clients", "replication"])
                );
                self.exceeded.insert((host, fault), since);
            }
        }
        Ok(())
    }
}
