//! The growth of a cluster whose only input is new nodes.

use core::time::Duration;

use shoal_core::shoal_coordinator::shoal_record::Record;
use shoal_simnet::HostId;
use shoal_slots::SLOT_COUNT;

use crate::harness::cluster::Cluster;
use crate::harness::outcome::Outcome;
use crate::harness::setup::{Management, Policy, Setup};
use crate::harness::target::describe;
use crate::world::{Options, SimError, World};

const FIRST_NODES: u32 = 6;
const KEYS: usize = 4096;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The longest time without a change of the members or of the slot map.
const PATIENCE: Duration = Duration::from_secs(300);
/// The time for which the cluster must stay at its final layout.
const STILLNESS: Duration = Duration::from_secs(30);

/// A cluster of six nodes in three zones that grows because further nodes start, all at once. The
/// autopilot forms a shard of every two nodes.
///
/// The run checks that all shards end up within 10% of an even share, and that no key is lost.
#[derive(Clone, Debug)]
pub struct GrowthRun {
    seed: u64,
    nodes: u32,
}

/// The result and statistics of a [`GrowthRun`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct GrowthOutcome {
    /// The result of the checks. `moved` counts each change of a slot's shard.
    pub outcome: Outcome,
    /// The number of slots that an even share requires the first shards to give up.
    pub necessary: u64,
    /// The number of full resyncs during the growth.
    pub full_resyncs: u64,
    /// The number of keys that those full resyncs have copied.
    pub resynced_keys: u64,
    /// The number of keys in the cluster.
    pub keys: u64,
}

impl GrowthRun {
    /// Creates a run that ends with `nodes` nodes, or with six if that is more.
    #[must_use]
    pub fn new(seed: u64, nodes: u32) -> Self {
        let nodes = nodes.max(FIRST_NODES);
        Self { seed, nodes }
    }

    /// Runs the simulation.
    #[must_use]
    pub fn run(&self) -> GrowthOutcome {
        let options = Options {
            nodes: 0,
            node_timeout: Duration::from_secs(5),
            conf: "save \"\"\ncluster-allow-reads-when-down no\n".into(),
            ..Options::default()
        };
        let mut setup = Setup::with_options(options, 1);
        let policy = Policy {
            shards: None,
            replicas: 1,
            balance: "slots",
        };
        let grace = Duration::from_secs(10);
        setup.manage(Management {
            zones: 3,
            has_hostnames: false,
            policy,
            fixed_shards: None,
            grace,
        });
        let mut growth = Growth {
            cluster: Cluster::new(self.seed, setup),
            totals: GrowthOutcome::default(),
        };
        let result = growth.simulate(self.nodes);
        let mut totals = growth.totals;
        totals.outcome = Outcome {
            moved: totals.outcome.moved,
            ..Outcome::of(&growth.cluster.world, result)
        };
        totals
    }
}

struct Growth {
    cluster: Cluster,
    totals: GrowthOutcome,
}

impl Growth {
    fn simulate(&mut self, nodes: u32) -> Result<(), SimError> {
        self.grow(0..FIRST_NODES)?;
        for key in (0..KEYS).map(|number| format!("key:{number}")) {
            let owner = self.cluster.world.owner_of(key.as_bytes());
            (self.cluster.world).ask(owner.ok_or(SimError::TimedOut)?, &["SET", &key, "1"])?;
        }
        let kept = u64::from(SLOT_COUNT) * u64::from(FIRST_NODES / 2) / u64::from(nodes / 2);
        self.totals = GrowthOutcome {
            necessary: u64::from(SLOT_COUNT) - kept,
            ..GrowthOutcome::default()
        };
        self.grow(FIRST_NODES..nodes)?;
        let world = &self.cluster.world;
        let primaries = world.running_hosts().filter(|it| world.owns_slots(*it));
        self.totals.keys = primaries.map(|it| keys_of(world, it)).sum();
        match self.totals.keys {
            keys if keys == KEYS as u64 => Ok(()),
            keys => Err(SimError::Wrong(format!("{keys} of {KEYS} keys are left"))),
        }
    }

    /// Starts the machines with these numbers, and runs until the cluster has settled.
    fn grow(&mut self, numbers: core::ops::Range<u32>) -> Result<(), SimError> {
        let shards = numbers.end as usize / 2;
        numbers.clone().for_each(|_| _ = self.cluster.add_machine());
        (numbers.map(HostId)).try_for_each(|host| self.cluster.world.restart(host))?;
        let mut resyncs = Vec::from_iter(self.cluster.world.hosts().into_iter().map(|it| (it, 0)));
        resyncs
            .iter_mut()
            .for_each(|it| it.1 = self.cluster.world.full_resyncs(it.0));
        let mut known = self.cluster.world.newest_record().cloned();
        let (mut changed, mut unsettled) =
            (self.cluster.world.elapsed(), self.cluster.world.elapsed());
        while self.cluster.world.elapsed() < unsettled + STILLNESS {
            self.cluster.run_for(POLL_INTERVAL)?;
            let now = self.cluster.world.elapsed();
            if self.count_resyncs(&mut resyncs) {
                changed = now;
            }
            let newest = self.cluster.world.newest_record();
            if let Some(new) =
                newest.filter(|it| Some(it.stamp()) != known.as_ref().map(|it| it.stamp()))
            {
                let moved = known.as_ref().map_or(0, |old| moved_slots(old, new));
                self.totals.outcome.moved += moved;
                changed = if moved > 0 { now } else { changed };
                known = Some(new.clone());
            }
            if !self.is_even(shards) || !self.cluster.world.is_settled() {
                unsettled = now;
            }
            if now > changed + PATIENCE {
                let status = describe(&mut self.cluster.world);
                return Err(SimError::Wrong(format!("the growth has stopped{status}")));
            }
        }
        Ok(())
    }

    /// Counts the full resyncs that have begun since `known`. Returns whether there were any.
    fn count_resyncs(&mut self, known: &mut [(HostId, u64)]) -> bool {
        let (world, before) = (&self.cluster.world, self.totals.full_resyncs);
        for (host, known) in known {
            let new = world.full_resyncs(*host) - *known;
            if new > 0 {
                let primary = world.replicas().find(|it| it.0 == *host);
                self.totals.full_resyncs += new;
                self.totals.resynced_keys += new * primary.map_or(0, |it| keys_of(world, it.1));
                *known += new;
            }
        }
        self.totals.full_resyncs > before
    }

    fn is_even(&self, shards: usize) -> bool {
        let mean = usize::from(SLOT_COUNT) / shards;
        self.cluster.world.newest_record().is_some_and(|record| {
            let mut sizes = record.shards().values().map(|it| it.slots.len());
            sizes.len() == shards && sizes.all(|it| it.abs_diff(mean) * 10 <= mean + 10)
        })
    }
}

/// Returns the number of slots that belong to another shard in `new` than in `old`.
fn moved_slots(old: &Record, new: &Record) -> u64 {
    let lost = old.shards().values().map(|before| {
        let after = new.shards().values().find(|it| it.id == before.id);
        after.map_or(before.slots.len(), |it| {
            before.slots.difference(&it.slots).len()
        })
    });
    lost.sum::<usize>() as u64
}

fn keys_of(world: &World, host: HostId) -> u64 {
    let data = world.data(host);
    data.map_or(0, |it| it.keyspace().total_keys() as u64)
}
