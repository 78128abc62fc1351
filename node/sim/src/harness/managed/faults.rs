//! The faults of a run, and the rules that keep them survivable.

use core::time::Duration;

use shoal_simnet::HostId;

use super::Stage;
use super::fleet::shard_of;
use super::setup::Persistence;
use crate::disk::Loss;
use crate::world::{SimError, World};

/// The number of machines beyond which no fault adds one.
const MACHINES_MAX: usize = 9;

/// Injects and repairs faults.
#[derive(Default)]
pub(super) struct Injector {
    /// The time of the last fault that destroyed data.
    last_loss: Duration,
}

impl Injector {
    /// Injects a random fault into one node or zone.
    pub(super) fn inject(&mut self, stage: &mut Stage) -> Result<(), SimError> {
        match stage.draw.below(if stage.setup.is_gentle { 1 } else { 6 }) {
            0 if stage.fleet.machines().count() < MACHINES_MAX => (0..stage.draw.pick(&[1, 1, 2]))
                .try_for_each(|_| stage.add_node("fault: add a node")),
            0 => Ok(()),
            1..4 if self.destroy(stage)? => Ok(()),
            _ => self.disturb(stage),
        }
    }

    /// Wipes a random node or zone, or switches it off for good. Returns `false` instead if the
    /// cluster might not survive that.
    pub(super) fn destroy(&mut self, stage: &mut Stage) -> Result<bool, SimError> {
        let (victims, scope) = pick_victims(stage);
        if !self.may_lose_data(stage, &victims) || !may_lose_nodes(stage, &victims) {
            return Ok(false);
        }
        self.last_loss = stage.world.elapsed();
        let returns = stage.draw.one_in(2);
        for host in victims {
            if returns {
                stage.record(host, &format!("fault: wipe {scope}"));
                stage.fleet.wipe(&mut stage.world, host);
                restart_sometimes(stage, host)?;
            } else {
                stage.record(host, &format!("fault: destroy {scope}"));
                stage.fleet.remove(&mut stage.world, host);
            }
        }
        Ok(true)
    }

    /// Kills, suspends or partitions a random node or zone until a repair.
    pub(super) fn disturb(&mut self, stage: &mut Stage) -> Result<(), SimError> {
        let (victims, scope) = pick_victims(stage);
        let victims = &victims[..];
        let is_durable = victims.iter().all(|it| is_durable(stage, *it));
        match stage.draw.below(5) {
            0..2 if is_durable || self.may_lose_data(stage, victims) => {
                if !is_durable {
                    self.last_loss = stage.world.elapsed();
                }
                for host in victims {
                    stage.record(*host, &format!("fault: kill {scope}"));
                    let loss = stage
                        .draw
                        .pick(&[Loss::Nothing, Loss::Unsynced, Loss::Torn]);
                    stage.world.crash(*host, loss);
                    restart_sometimes(stage, *host)?;
                }
            }
            0 | 2 => {
                for host in victims {
                    stage.record(*host, &format!("fault: suspend {scope}"));
                    stage.world.suspend_process(*host);
                }
            }
            _ => {
                partition(stage, victims);
                for host in victims {
                    stage.record(*host, &format!("fault: partition {scope}"));
                }
            }
        }
        Ok(())
    }

    /// Cuts the autopilot's node off from all others, until a repair.
    pub(super) fn isolate_leader(&self, stage: &mut Stage) {
        if let Some(leader) = stage.pick(leads) {
            stage.record(leader, "fault: isolate the leader");
            partition(stage, &[leader]);
        }
    }

    /// Repairs each fault with a probability of one half.
    pub(super) fn repair_some(&self, stage: &mut Stage) -> Result<(), SimError> {
        repair(stage, 2)
    }

    pub(super) fn repair_all(&self, stage: &mut Stage) -> Result<(), SimError> {
        stage
            .world
            .note(HostId(0), format_args!("> repair all faults"));
        repair(stage, 1)
    }

    /// Returns whether every shard keeps a copy that can serve, if `victims` lose their data.
    fn may_lose_data(&self, stage: &Stage, victims: &[HostId]) -> bool {
        // The autopilot needs some time to notice a loss, and may move a spare until then.
        stage.world.elapsed() > self.last_loss + stage.setup.node_timeout * 2
            && victims.iter().all(|it| shard_survives(stage, *it, victims))
    }
}

/// Returns the running nodes of a zone, or one running node, and a name for that scope. The
/// autopilot's own node is chosen more often than the others.
fn pick_victims(stage: &mut Stage) -> (Vec<HostId>, &'static str) {
    let prefers_leader = stage.draw.one_in(4);
    let leader = stage.pick(|world, host| prefers_leader && leads(world, host));
    let Some(host) = leader.or_else(|| stage.pick(|_, _| true)) else {
        return (Vec::new(), "a node");
    };
    let zone = stage.fleet.machine(host).zone;
    if zone.is_none() || !stage.draw.one_in(3) {
        return (vec![host], "a node");
    }
    let hosts = stage.world.running_hosts();
    let hosts = hosts.filter(|it| stage.fleet.machine(*it).zone == zone);
    (hosts.collect(), "a node with its zone")
}

fn leads(world: &World, host: HostId) -> bool {
    (world.manager_field(host, "cluster_autopilot_detail")).is_some()
}

/// Separates `victims` from all other machines, including those that are added later.
fn partition(stage: &mut Stage, victims: &[HostId]) {
    let all = (0..4 * MACHINES_MAX as u32).map(HostId);
    let rest = Vec::from_iter(all.filter(|it| !victims.contains(it)));
    stage.world.network_mut().partition(&[victims, &rest]);
}

/// Restarts a node, in some runs before its peers can suspect it.
fn restart_sometimes(stage: &mut Stage, host: HostId) -> Result<(), SimError> {
    match stage.draw.one_in(3) {
        true => stage.fleet.start(&mut stage.world, host),
        false => Ok(()),
    }
}

/// Repairs each fault with a probability of one in `odds`.
fn repair(stage: &mut Stage, odds: u32) -> Result<(), SimError> {
    if stage.world.network().is_partitioned() && stage.draw.one_in(odds) {
        stage
            .world
            .note(HostId(0), format_args!("> heal the network"));
        stage.world.network_mut().heal();
    }
    for host in Vec::from_iter(stage.fleet.machines().map(|it| it.0)) {
        if !stage.draw.one_in(odds) {
            continue;
        }
        if stage.world.is_process_suspended(host) {
            stage.world.note(host, format_args!("> resume"));
            stage.world.resume_process(host)?;
        }
        stage.fleet.start(&mut stage.world, host)?;
    }
    Ok(())
}

/// Returns whether a shard can wait for `host` to restart, without losing anything.
fn is_durable(stage: &Stage, host: HostId) -> bool {
    let Stage { world, setup, .. } = stage;
    let shards = world.newest_record().map_or(0, |it| it.shards().len());
    let incarnation = world.file(host, "nodes.conf.incarnation");
    let has_proof = incarnation.is_some_and(|it| it.ends_with(b"\n"));
    // A replica that restarts can be promoted only after it has reconnected to its primary.
    let has_primary = shard_of(world, host).is_some_and(|it| stage.fleet.host_of(it).is_some());
    // Once the first layout has given it slots, a lone member of a sync set may acknowledge writes.
    let is_founding = (world.newest_record()).is_some_and(|it| it.register("lock").value.is_some());
    shards == 0 && !(is_founding && setup.min_sync_replicas == Some(0))
        || setup.persistence == Persistence::AofAlways
            && has_primary
            && (setup.min_sync_replicas.is_none() || has_proof)
}

/// Returns whether the shard of `victim` has a complete copy outside `victims`, and no failover of
/// that shard can be under way.
pub(super) fn shard_survives(stage: &Stage, victim: HostId, victims: &[HostId]) -> bool {
    let Stage { world, fleet, .. } = stage;
    let (Some(record), Some(primary)) = (world.newest_record(), shard_of(world, victim)) else {
        return false;
    };
    let nodes = world.running_hosts();
    let nodes = Vec::from_iter(nodes.filter(|it| shard_of(world, *it) == Some(primary)));
    let is_locked = record.register("lock").value.is_some();
    if !record.shards().contains_key(&primary) {
        // A shard without slots can be the target of a migration, or have lost a failover.
        return !is_locked && nodes.iter().all(|it| fleet.machine(*it).markers == 0);
    }
    let markers = fleet.markers_of_shard(world, primary);
    let sync = record.sync_entry(&primary);
    let is_calm = |host: &HostId| {
        world.elapsed() > fleet.machine(*host).disturbed + stage.setup.node_timeout * 2
    };
    let is_complete = |host: &HostId| {
        let machine = fleet.machine(*host);
        let is_listed = |id| sync.is_none_or(|it| !it.is_vacant && it.members.contains_key(&id));
        world.is_in_sync(*host)
            && markers & !machine.markers == 0
            && machine.id.is_some_and(is_listed)
    };
    let (lost, kept): (Vec<HostId>, Vec<HostId>) =
        nodes.iter().partition(|it| victims.contains(it));
    nodes.iter().all(is_calm)
        && fleet.host_of(primary).is_some_and(|it| nodes.contains(&it) && is_complete(&it))
        && kept.iter().any(is_complete)
        // The holder of the lock may be about to move a third copy.
        && (lost.len() == 1 || !is_locked)
}

/// Returns whether a majority of the voters remain if `victims` never return, even if one of them is
/// about to become a voter, or another voter is about to lose its vote.
pub(super) fn may_lose_nodes(stage: &Stage, victims: &[HostId]) -> bool {
    let Stage { world, fleet, .. } = stage;
    let Some(record) = world.newest_record() else {
        return false;
    };
    let voters = Vec::from_iter(record.voters().keys().map(|id| fleet.host_of(*id)));
    let is_lost = |voter: &&Option<HostId>| voter.is_none_or(|it| victims.contains(&it));
    let lost = voters.iter().filter(is_lost).count();
    let is_locked = record.register("lock").value.is_some();
    let others = victims.iter().filter(|it| !voters.contains(&Some(**it)));
    let joining = others.count().min(usize::from(is_locked));
    let staying = voters.len() - usize::from(is_locked && voters.len() > 3);
    voters.len() >= 3 && (lost + joining) * 2 < voters.len() && lost * 2 < staying
}
