//! Drills of elections.

use core::time::Duration;

use shoal_lifecycle::{Force, Goal, NodeRef, Shards};
use shoal_simnet::HostId;
use shoal_simworld::{Loss, SimError, World};
use shoal_slots::{ClusterState, Slot};

use super::shard::{
    Blocked, Performed, SHORT_STALL, Shard, check_reply, isolate, stall, stores, text,
};
use crate::harness::cluster::{Cluster, FAILOVER_MARGIN, TIMEOUT};
use crate::harness::recovery::recover;
use crate::harness::run::Run;
use crate::harness::tool::open_session;

/// The primary stops serving. With voters, a restart does not change that.
pub(super) fn isolate_primary(run: &mut Run, shard: &Shard) -> Performed {
    isolate(&mut run.cluster, shard.primary);
    await_successor(run, shard, FAILOVER_MARGIN)?;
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

/// A planned failover, or a shutdown with one, waits for a replica that lags.
pub(super) fn hand_over(run: &mut Run, shard: &Shard) -> Performed {
    let replica = shard.successors(&run.cluster.world)[0];
    if !run.cluster.setup.is_synchronous() {
        stall(&mut run.cluster, &shard.replicas);
    }
    write_last(run, shard, &[])?;
    let blocked = Blocked::start(&mut run.cluster.world, shard)?;
    let (world, operator) = (&mut run.cluster.world, &mut run.operator);
    let node = NodeRef::Id(world.id_of(replica).ok_or(SimError::TimedOut)?);
    let mut margin = Duration::ZERO;
    match run.draw.below(3) {
        0 => operator.send(world, replica, "CLUSTER FAILOVER"),
        1 => operator.send(world, shard.primary, "SHUTDOWN FAILOVER"),
        _ => {
            let shards = Shards::To(node);
            operator.start_tool(
                replica,
                Goal::Failover {
                    shards,
                    force: Force::None,
                    unclean: false,
                },
            );
            margin = TIMEOUT;
        }
    }
    run.cluster.note_fault(&[shard.primary]);
    run.advance(SHORT_STALL * 3)?;
    shard
        .replicas
        .iter()
        .try_for_each(|it| run.cluster.world.resume_replication(*it))?;
    await_successor(run, shard, margin)?;
    blocked.await_end(run)?;
    read_last(run, shard)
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

/// Replaces an isolated primary by force, while it has a write that no replica has. With
/// synchronous replication, it must neither acknowledge that write nor serve a stale read.
pub(super) fn depose_primary(run: &mut Run, shard: &Shard) -> Performed {
    let (cluster, primary) = (&mut run.cluster, shard.primary);
    let replica = shard.successors(&cluster.world)[0];
    isolate(cluster, primary);
    let writes =
        Vec::from_iter((!run.draw.one_in(3)).then(|| format!("SET {} 1", shard.key("undone"))));
    let writer = open_session(&mut cluster.world, primary, &writes);
    run.operator
        .send(&mut cluster.world, replica, "CLUSTER FAILOVER FORCE");
    run.advance_until(FAILOVER_MARGIN, |it| {
        (it.world.owner_of_slot(shard.slot) == Some(primary))
            .then(|| format!("{replica} does not take over"))
    })?;
    // The successor's offset must pass that of the undone write before the primary returns.
    let marker = shard.key("marker");
    run.advance(SHORT_STALL / 2)?;
    let newer = open_session(
        &mut run.cluster.world,
        replica,
        &vec![format!("SET {marker} 2"); 4],
    );
    run.advance(SHORT_STALL)?;
    let (world, mut reader) = (&mut run.cluster.world, None);
    if let Some(mut newer) = newer {
        if newer
            .poll_reply(world)
            .is_some_and(|it| it.as_error().is_none())
        {
            reader = open_session(world, primary, &[format!("GET {marker}")]);
        }
        newer.disconnect(world);
    }
    recover(run)?;
    let (world, setup) = (&mut run.cluster.world, &run.cluster.setup);
    for mut session in writer.into_iter().chain(reader) {
        let reply = session
            .poll_reply(world)
            .filter(|it| it.as_error().is_none());
        session.disconnect(world);
        ensure!(
            reply.is_none() || !setup.is_synchronous(),
            "the replaced {primary} has replied {reply:?}"
        );
    }
    Ok(())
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

/// Writes the key `last`, and waits until `holders` have it.
fn write_last(run: &mut Run, shard: &Shard, holders: &[HostId]) -> Performed {
    let key = shard.key("last");
    run.cluster.ask_key(&format!("SET {key} 1"))?;
    run.advance_until(TIMEOUT, |cluster| {
        Some(format!(
            "{} lacks {key}",
            holders
                .iter()
                .find(|it| !stores(&cluster.world, **it, &key))?
        ))
    })
}

fn read_last(run: &mut Run, shard: &Shard) -> Performed {
    recover(run)?;
    let value = run.cluster.ask_key(&format!("GET {}", shard.key("last")))?;
    ensure!(text(&value) == "1", "the last write is lost");
    Ok(())
}

/// Checks that only another node serves the shard, after the node timeout and `margin`.
fn await_successor(run: &mut Run, shard: &Shard, margin: Duration) -> Performed {
    let (limit, primary) = (run.cluster.setup.node_timeout() + margin, shard.primary);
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
