//! Procedures that change the members of a cluster, or their addresses.

use core::time::Duration;

use shoal_simnet::HostId;
use shoal_simworld::{Loss, SimError};

use super::task::Task;
use crate::harness::cluster::Removed;
use crate::harness::machine::is_primary;
use crate::harness::recovery::adopt_outsiders;
use crate::harness::survival::may_remove;

pub(super) fn reset_replica(task: &mut Task<'_>, host: HostId) -> Result<(), SimError> {
    let replica = task.run.cluster.replica_near(host);
    let mode = task.draw.pick(&["SOFT", "HARD"]);
    let world = task.world();
    let Some(id) = world.id_of(replica).filter(|_| !is_primary(world, replica)) else {
        return Ok(());
    };
    task.run.cluster.has_changed_members = true;
    // The reset fails if the replica has just been promoted.
    if task.step(replica, &format!("CLUSTER RESET {mode}"))? {
        for other in task.run.cluster.hosts_where(|it, _| it != replica) {
            task.step(other, &format!("CLUSTER FORGET {id}"))?;
        }
        task.pause(Duration::from_secs(3))?;
        for _ in 0..4 {
            adopt_outsiders(&mut task.run.cluster)?;
            task.run.advance(Duration::from_millis(200))?;
        }
    }
    Ok(())
}

pub(super) fn swap_addresses(task: &mut Task<'_>) -> Result<(), SimError> {
    let one = task.pick(|world, host| !is_primary(world, host));
    let other = task.pick(|world, host| !is_primary(world, host) && Some(host) != one);
    let Some((one, other)) = one.zip(other) else {
        return Ok(());
    };
    let cluster = &mut task.run.cluster;
    cluster.crash(one, Loss::Nothing);
    cluster.crash(other, Loss::Nothing);
    cluster.world.swap_addresses(one, other);
    cluster.machines.swap(one.0 as usize, other.0 as usize);
    cluster.start(one)?;
    cluster.start(other)
}

pub(super) fn forget(task: &mut Task<'_>, host: HostId) -> Result<(), SimError> {
    let cluster = &mut task.run.cluster;
    let is_possible = cluster.setup.arbiter != Some(host)
        && cluster.world.is_fully_healthy()
        && may_remove(cluster, &[host], &mut task.draw);
    let Some(id) = cluster.machine(host).id.filter(|_| is_possible) else {
        return Ok(());
    };
    let timeout = cluster.setup.node_timeout();
    cluster.memory.ignore_sizes();
    cluster.crash(host, Loss::Nothing);
    task.run.advance(timeout * 3)?;
    let cluster = &mut task.run.cluster;
    if let Some(primary) = cluster.primary_of(host)
        && !cluster.world.is_running(host)
    {
        cluster.send(primary, &format!("CLUSTER DELVOTER {id}"));
        task.run.advance(timeout / 2)?;
        let is_forgotten = task.run.cluster.world.forget_node(id)?;
        task.run.cluster.removed = Some(Removed {
            host,
            id,
            is_forgotten,
        });
    }
    task.pause(timeout * 2)?;
    task.run.cluster.start(host)
}
