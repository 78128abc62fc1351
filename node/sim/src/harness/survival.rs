//! The rules that decide whether a run may inject a fault that destroys data or nodes.

use shoal_simnet::HostId;
use shoal_simworld::Draw;

use super::cluster::Cluster;
use super::machine::primary_id;
use super::setup::{Caution, Persistence};

/// Returns whether `victims` may crash and restart from their files.
pub(super) fn may_crash(cluster: &Cluster, victims: &[HostId], draw: &mut Draw) -> bool {
    let is_safe = |host: &HostId| match cluster.setup.caution {
        Caution::Survival => is_durable(cluster, *host),
        _ => cluster.has_claim(*host),
    };
    victims.iter().all(is_safe) || may_lose_data(cluster, victims, draw)
}

/// Returns whether `victims` may lose their data.
pub(super) fn may_lose_data(cluster: &Cluster, victims: &[HostId], draw: &mut Draw) -> bool {
    match cluster.setup.caution {
        Caution::None => true,
        // The loss of a shard's last proven copy is rare, because it weakens the final checks.
        Caution::Proof => {
            draw.one_in(6)
                || victims
                    .iter()
                    .all(|it| cluster.proven_members(*it) != [*it])
        }
        Caution::Survival => {
            // The autopilot needs some time to notice a loss, and may move a spare until then.
            cluster.world.elapsed() > cluster.last_loss + cluster.setup.node_timeout() * 2
                && victims
                    .iter()
                    .all(|it| shard_survives(cluster, *it, victims))
        }
    }
}

/// Returns whether `victims` may lose their identity too. Each of their shards must keep a machine.
pub(super) fn may_remove(cluster: &Cluster, victims: &[HostId], draw: &mut Draw) -> bool {
    let world = &cluster.world;
    // A node that the cluster has forgotten still has its shard.
    let is_listed = |host: &HostId| {
        let owners = world
            .running_hosts()
            .filter(|owner| world.owns_slots(*owner));
        let mut views = owners.filter_map(|owner| world.gossip(owner));
        (cluster.machine(*host).id).is_some_and(|id| views.all(|view| view.node(&id).is_some()))
    };
    let keeps_machine = |host: &HostId| {
        let mut others = cluster.shard_of(*host).into_iter();
        others.any(|other| !victims.contains(&other) && is_listed(&other))
    };
    (cluster.setup.caution == Caution::Survival || victims.iter().all(keeps_machine))
        && cluster.removed.is_none()
        // The removal of a voter may be stored but not committed, and then needs every vote.
        && cluster.totals.get("operation: DelVoter") == 0
        && may_lose_nodes(cluster, victims)
        && may_lose_data(cluster, victims, draw)
}

/// Returns whether a shard can wait for `host` to restart, without losing anything.
fn is_durable(cluster: &Cluster, host: HostId) -> bool {
    let Cluster { world, setup, .. } = cluster;
    let shards = world.newest_record().map_or(0, |it| it.shards().len());
    // A replica that restarts can be promoted only after it has reconnected to its primary.
    let has_primary = primary_id(world, host).is_some_and(|it| cluster.host_of(it).is_some());
    // Once the first layout has given it slots, a lone member of a sync set may acknowledge writes.
    let is_founding = (world.newest_record()).is_some_and(|it| it.register("lock").value.is_some());
    shards == 0 && !(is_founding && setup.is_synchronous() && setup.min_sync_replicas == 0)
        || setup.persistence == Persistence::Aof("always")
            && has_primary
            && (!setup.is_synchronous() || cluster.has_claim(host))
}

/// Returns whether the shard of `victim` has a complete copy outside `victims`, and no failover of
/// that shard can be under way.
pub(super) fn shard_survives(cluster: &Cluster, victim: HostId, victims: &[HostId]) -> bool {
    let world = &cluster.world;
    let (Some(record), Some(primary)) = (world.newest_record(), primary_id(world, victim)) else {
        return false;
    };
    let nodes = world.running_hosts();
    let nodes = Vec::from_iter(nodes.filter(|it| primary_id(world, *it) == Some(primary)));
    let is_locked = record.register("lock").value.is_some();
    if !record.shards().contains_key(&primary) {
        // A shard without slots can be the target of a migration, or have lost a failover.
        return !is_locked && nodes.iter().all(|it| cluster.ledger.in_memory(*it) == 0);
    }
    let owned = cluster
        .ledger
        .select(|slot| record.owner(slot) == Some(primary));
    let sync = record.sync_entry(&primary);
    let is_stable = |host: &HostId| {
        world.elapsed() > cluster.machine(*host).disturbed + cluster.setup.node_timeout() * 2
    };
    let is_complete = |host: &HostId| {
        let machine = cluster.machine(*host);
        let is_listed = |id| sync.is_none_or(|it| !it.is_vacant && it.members.contains_key(&id));
        world.is_in_sync(*host)
            && owned & cluster.ledger.replicated & !cluster.ledger.in_memory(*host) == 0
            && machine.id.is_some_and(is_listed)
    };
    let (lost, kept): (Vec<HostId>, Vec<HostId>) =
        nodes.iter().partition(|it| victims.contains(it));
    nodes.iter().all(is_stable)
        && cluster.host_of(primary).is_some_and(|it| nodes.contains(&it) && is_complete(&it))
        && kept.iter().any(is_complete)
        // The holder of the lock may be about to move a third copy.
        && (lost.len() == 1 || !is_locked)
}

/// Returns whether a majority of the voters remain if `victims` never return, even if one of them is
/// about to become a voter, or another voter is about to lose its vote.
pub(super) fn may_lose_nodes(cluster: &Cluster, victims: &[HostId]) -> bool {
    let world = &cluster.world;
    let Some(record) = world.newest_record() else {
        // The nodes that know the voters may all be down.
        return cluster.setup.management.is_none() && cluster.setup.voters == 0;
    };
    let voters = Vec::from_iter(record.voters().keys().map(|id| cluster.host_of(*id)));
    let is_lost = |voter: &&Option<HostId>| voter.is_none_or(|it| victims.contains(&it));
    let lost = voters.iter().filter(is_lost).count();
    let is_locked = record.register("lock").value.is_some();
    let others = victims.iter().filter(|it| !voters.contains(&Some(**it)));
    let joining = others.count().min(usize::from(is_locked));
    let staying = voters.len() - usize::from(is_locked && voters.len() > 3);
    voters.len() >= 3 && (lost + joining) * 2 < voters.len() && lost * 2 < staying
}
