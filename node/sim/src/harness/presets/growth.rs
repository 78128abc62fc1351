//! The growth of a cluster whose only input is new nodes.

use core::time::Duration;

use shoal_core::shoal_coordinator::shoal_record::Record;
use shoal_simnet::HostId;
use shoal_simworld::World;
use shoal_slots::SLOT_COUNT;

use super::*;
use crate::harness::cluster::Cluster;
use crate::harness::target::{describe, is_even_share};

const FIRST_NODES: u32 = 6;
const KEYS: u64 = 4096;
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
        let (mut cluster, mut totals) = (Cluster::new(self.seed, setup), GrowthOutcome::default());
        let result = simulate(&mut cluster, self.nodes, &mut totals);
        let moved = totals.outcome.moved;
        totals.outcome = Outcome::of(&cluster.world, result);
        totals.outcome.moved = moved;
        totals
    }
}

fn simulate(cluster: &mut Cluster, nodes: u32, totals: &mut GrowthOutcome) -> Result<(), SimError> {
    grow(cluster, FIRST_NODES, &mut GrowthOutcome::default())?;
    for key in (0..KEYS).map(|number| format!("key:{number}")) {
        let owner = cluster.world.owner_of(key.as_bytes());
        (cluster.world).exchange(owner.ok_or(SimError::TimedOut)?, &["SET", &key, "1"])?;
    }
    let kept = u64::from(SLOT_COUNT) * u64::from(FIRST_NODES / 2) / u64::from(nodes / 2);
    totals.necessary = u64::from(SLOT_COUNT) - kept;
    grow(cluster, nodes, totals)?;
    let world = &cluster.world;
    let primaries = world.running_hosts().filter(|it| world.owns_slots(*it));
    totals.keys = primaries.map(|it| keys_of(world, it)).sum();
    let keys = totals.keys;
    ensure!(keys == KEYS, "{keys} of {KEYS} keys are left");
    Ok(())
}

/// Starts machines until there are `nodes`, and runs until the cluster has settled.
fn grow(cluster: &mut Cluster, nodes: u32, totals: &mut GrowthOutcome) -> Result<(), SimError> {
    let added = (cluster.machines.len()..nodes as usize).map(|_| cluster.add_machine());
    for host in Vec::from_iter(added) {
        cluster.world.restart(host)?;
    }
    let world = &cluster.world;
    let mut resyncs = Vec::from_iter((0..nodes).map(|it| world.full_resyncs(HostId(it))));
    let mut known = world.newest_record().cloned();
    let (mut changed, mut unsettled) = (world.elapsed(), world.elapsed());
    while cluster.world.elapsed() < unsettled + STILLNESS {
        cluster.run_for(POLL_INTERVAL)?;
        let (now, world) = (cluster.world.elapsed(), &mut cluster.world);
        for (host, counted) in (0..).map(HostId).zip(&mut resyncs) {
            let new = world.full_resyncs(host) - *counted;
            if new > 0 {
                let primary = world.replicas().find(|it| it.0 == host);
                totals.full_resyncs += new;
                totals.resynced_keys += new * primary.map_or(0, |it| keys_of(world, it.1));
                *counted += new;
                changed = now;
            }
        }
        let stamp = known.as_ref().map(|it| it.stamp());
        if let Some(new) = world.newest_record().filter(|it| Some(it.stamp()) != stamp) {
            let moved = known.as_ref().map_or(0, |old| moved_slots(old, new));
            totals.outcome.moved += moved;
            changed = if moved > 0 { now } else { changed };
            known = Some(new.clone());
        }
        if !is_even(world, nodes as usize / 2) || !world.is_settled() {
            unsettled = now;
        }
        let is_growing = now <= changed + PATIENCE;
        ensure!(is_growing, "the growth has stopped{}", describe(world));
    }
    Ok(())
}

fn is_even(world: &World, shards: usize) -> bool {
    world.newest_record().is_some_and(|record| {
        let mut sizes = record.shards().values().map(|it| it.slots.len());
        sizes.len() == shards && sizes.all(|it| is_even_share(it, shards))
    })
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
