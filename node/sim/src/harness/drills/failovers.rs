//! Drills of elections.

use core::time::Duration;

use shoal_simnet::HostId;
use shoal_simworld::{Loss, World};
use shoal_slots::{ClusterState, Slot};

use super::shard::{Performed, SHORT_STALL, Shard, check_reply, isolate};
use crate::harness::cluster::{Cluster, FAILOVER_MARGIN};
use crate::harness::run::Run;

/// The primary stops serving. With voters, a restart does not change that.
pub(super) fn isolate_primary(run: &mut Run, shard: &Shard) -> Performed {
    isolate(&mut run.cluster, shard.primary);
    await_successor(run, shard)?;
    if run.cluster.world.newest_record().is_some() && run.draw.one_in(2) {
        run.cluster.crash(shard.primary, Loss::Nothing);
        run.cluster.start(shard.primary)?;
        run.advance_without(FAILOVER_MARGIN * 2, |it| {
            serves(&it.world, shard.primary, shard.slot)
                .then(|| "the isolated primary serves after a restart".into())
        })?;
    }
    Ok(())
}

/// No replica takes over that has lost its data, or has `cluster-replica-no-failover`.
pub(super) fn leave_unfit_replicas(run: &mut Run, shard: &Shard) -> Performed {
    let cluster = &mut run.cluster;
    isolate(cluster, shard.primary);
    for &replica in &shard.replicas {
        if run.draw.one_in(2) {
            check_reply(
                cluster,
                replica,
                "CONFIG SET cluster-replica-no-failover yes",
                "OK",
            )?;
        } else {
            cluster.crash(replica, Loss::Nothing);
            cluster.world.lose_files(replica, |path| {
                path == "dump.rdb" || path.contains("appendonly")
            });
            cluster.ledger.excuse(&cluster.world);
            cluster.machine_mut(replica).may_lack_proof = true;
            cluster.start(replica)?;
        }
    }
    run.advance_without(FAILOVER_MARGIN, |cluster| {
        Some(format!(
            "{} has taken over",
            shard
                .replicas
                .iter()
                .find(|it| cluster.world.owns_slots(**it))?
        ))
    })
}

/// Cuts the voters' leader off while it commits a change that one voter has missed. That voter then
/// asks for another change, which must not replace the first.
pub(super) fn interrupt_commit(run: &mut Run, _: &Shard) -> Performed {
    let cluster = &mut run.cluster;
    let record = cluster
        .world
        .newest_record()
        .expect("the cluster has voters");
    let leader = record.leader().and_then(|it| cluster.host_of(it));
    let voters = record.voters().keys().filter_map(|it| cluster.host_of(*it));
    let others = Vec::from_iter(voters.filter(|it| Some(*it) != leader));
    let (Some(leader), &[lagging, current]) = (leader, &others[..]) else {
        panic!("the cluster needs a leader and two other voters");
    };
    cluster.note_fault_until(&cluster.hosts(), Duration::MAX);
    let rest = cluster.hosts_where(|it, _| it != leader && it != current);
    cluster.world.network_mut().isolate(leader, rest);
    let saved = cluster.world.nodes_conf(current);
    run.operator.send(
        &mut cluster.world,
        leader,
        "CLUSTER CONFIG-SET sync-read-lease 110",
    );
    if run.draw.one_in(3) {
        // The first change then arrives only in the term of the next leader.
        cluster.world.suspend_process(leader);
    }
    let deadline = cluster.world.now() + SHORT_STALL;
    while cluster.world.nodes_conf(current) == saved && cluster.world.now() < deadline {
        cluster.run_for(Duration::from_micros(200))?;
    }
    cluster.world.network_mut().cut(leader, current);
    run.advance(run.cluster.setup.node_timeout())?;
    run.operator.send(
        &mut run.cluster.world,
        lagging,
        "CLUSTER CONFIG-SET sync-read-lease 120",
    );
    run.advance(FAILOVER_MARGIN)?;
    Ok(())
}

/// Checks that only another node serves the shard, soon after the node timeout.
fn await_successor(run: &mut Run, shard: &Shard) -> Performed {
    let (limit, primary) = (
        run.cluster.setup.node_timeout() + FAILOVER_MARGIN,
        shard.primary,
    );
    run.advance_until(limit, |Cluster { world, .. }| {
        let serving = Vec::from_iter(
            world
                .running_hosts()
                .filter(|it| serves(world, *it, shard.slot)),
        );
        (serving.len() != 1 || serving == [primary])
            .then(|| format!("after {limit:?}, the slots of {primary} are served by {serving:?}"))
    })
}

fn serves(world: &World, host: HostId, slot: Slot) -> bool {
    let view = world.data(host).map(|it| it.view());
    view.is_some_and(|it| {
        it.state() == ClusterState::Ok && it.my_primary().is_none() && it.is_mine(slot)
    })
}
