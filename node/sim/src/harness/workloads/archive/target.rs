//! The clusters that receive archived data, and the processes that write to them.

use core::time::Duration;

use shoal_archive::{Error, MemoryStore, Task};
use shoal_slots::DatabaseSet;

use crate::archive::ArchiveProcess;
use crate::draw::Draw;
use crate::harness::cluster::{Cluster, TIMEOUT};
use crate::world::{Options, SimError, World};

/// Starts an empty cluster in a world of its own.
pub(super) fn create(
    source: &Cluster,
    draw: &mut Draw,
    (nodes, shards): (u32, u16),
    unsharded: DatabaseSet,
    conf: &str,
) -> Result<World, SimError> {
    let databases = source
        .setup
        .unsharded
        .iter()
        .fold(source.setup.database_count() as usize, |count, db| {
            count.max(db + 1)
        });
    let conf = format!("{conf}save \"\"\ncluster-databases {databases}\n");
    let options = Options {
        nodes,
        conf,
        ..Options::default()
    };
    let mut world = World::stopped(draw.below(u32::MAX).into(), options);
    for host in world.hosts() {
        world.set_extensions(host, source.setup.extensions.clone());
    }
    world.allow_epoch_conflicts();
    world.start_with_spare_shards(shards, 0, unsharded)?;
    world.run_until(TIMEOUT, World::is_fully_healthy)?;
    Ok(world)
}

pub(super) fn spawn(draw: &mut Draw, task: impl FnOnce(u64) -> Task) -> ArchiveProcess {
    let seed = draw.below(u32::MAX).into();
    let mut process = ArchiveProcess::new(task(seed), seed);
    process.has_faults = true;
    process
}

/// Runs `process` to its end, and `other` beside it.
pub(super) fn finish(
    process: &mut ArchiveProcess,
    mut other: Option<&mut ArchiveProcess>,
    world: &mut World,
    store: &mut MemoryStore,
) -> Result<Result<(), Error>, SimError> {
    let deadline = world.now() + TIMEOUT;
    loop {
        process.step(world, store);
        if let Some(other) = &mut other {
            other.step(world, store);
        }
        if let Some(result) = process.result.clone() {
            return Ok(result);
        }
        ensure!(
            world.now() < deadline,
            "a task on the archive does not end: {:?}",
            process.events.last()
        );
        world.run_for(Duration::from_millis(10))?;
    }
}
