//! Drills of the autopilot's goals and safety rules.

use core::time::Duration;

use shoal_simnet::HostId;
use shoal_simworld::Loss;

use super::shard::{Performed, Shard, check_reply, id_of, replicas_of, stall, stores};
use crate::harness::cluster::{Cluster, TIMEOUT};
use crate::harness::machine::is_primary;
use crate::harness::operator::members;
use crate::harness::recovery::reach_target;
use crate::harness::run::Run;
use crate::harness::survival::may_lose_nodes;
use crate::harness::{set_aside, target};

/// The time within which the autopilot begins an urgent goal.
const REACTION_TIME: Duration = Duration::from_secs(4);
/// The time within which a new node gets a dead voter's vote. The recommended grace period is longer.
const VOTE_MOVE_TIME: Duration = Duration::from_secs(30);

/// A node leaves only while its shard keeps enough copies. A replica without data is no copy.
pub(super) fn drain_node(run: &mut Run, shard: &Shard) -> Performed {
    let cluster = &mut run.cluster;
    let leaving = run.draw.pick(&cluster.shard_of(shard.primary));
    let id = id_of(&cluster.world, leaving);
    let (copies, marker) = (target::copies(cluster, &run.operator), shard.key("marker"));
    run.operator.drains.insert(id, true);
    check_reply(
        cluster,
        shard.primary,
        &format!("CLUSTER AUTOPILOT DRAIN {id}"),
        "OK",
    )?;
    let new = cluster.add_machine();
    cluster.start(new)?;
    stall(cluster, &[new]);
    run.advance_without(REACTION_TIME, |Cluster { world, .. }| {
        let holders = world
            .running_hosts()
            .filter(|it| stores(world, *it, &marker))
            .count();
        (holders < copies).then(|| format!("the shard has {holders} of {copies} copies"))
    })?;
    reach_target(run)
}

/// A dead node stays a member for the grace period, and is then replaced. If it returns, it saves
/// its keys before it joins again, also if its former shard has no replica then.
pub(super) fn replace_dead_node(run: &mut Run, shard: &Shard) -> Performed {
    let dead = run.draw.pick(&run.cluster.shard_of(shard.primary));
    let cluster = &mut run.cluster;
    let id = id_of(&cluster.world, dead);
    let management = cluster.setup.management.expect("the cluster is managed");
    cluster.crash(dead, Loss::Nothing);
    let new = cluster.add_machine();
    cluster.start(new)?;
    let is_member = |cluster: &Cluster| members(cluster).contains(&id);
    run.advance_without(management.grace, |it| {
        (!is_member(it)).then(|| format!("{dead} is removed within the grace period"))
    })?;
    run.advance_until(TIMEOUT, |it| {
        is_member(it).then(|| {
            format!(
                "the dead {dead} is not removed{}",
                target::describe(&mut it.world)
            )
        })
    })?;
    if run.draw.one_in(2) {
        stop_last_replica(run, shard)?;
    }
    run.cluster.start(dead)?;
    run.cluster
        .world
        .run_until(TIMEOUT, |it| it.has_loaded(dead))?;
    // A primary without data has not loaded until it has rejoined.
    let world = &run.cluster.world;
    let has_keys = world
        .data(dead)
        .filter(|_| world.id_of(dead) == Some(id))
        .is_some_and(|it| it.keyspace().total_keys() > 0);
    run.advance_until(TIMEOUT, |it| {
        (it.world.id_of(dead) == Some(id)).then(|| format!("{dead} does not rejoin"))
    })?;
    let (cluster, file) = (&run.cluster, (dead, format!("forgotten-{id}.rdb")));
    ensure!(
        !has_keys || cluster.machine(dead).is_gone || set_aside::files(cluster).contains(&file),
        "{dead} has rejoined without saving its keys"
    );
    Ok(())
}

/// Leaves an asynchronous shard of two nodes without its replica, until the recovery.
fn stop_last_replica(run: &mut Run, shard: &Shard) -> Performed {
    reach_target(run)?;
    let cluster = &mut run.cluster;
    let owner = cluster.world.owner_of_slot(shard.slot);
    if let Some(&[replica]) = owner.map(|it| replicas_of(&cluster.world, it)).as_deref()
        && !cluster.setup.is_synchronous()
        && may_lose_nodes(cluster, &[replica])
    {
        cluster.crash(replica, Loss::Nothing);
    }
    Ok(())
}

/// Voters can be replaced one after another, as soon as each new node is ready.
pub(super) fn replace_voters(run: &mut Run, _: &Shard) -> Performed {
    let (hosts, world) = (run.cluster.shuffled(&mut run.draw), &run.cluster.world);
    let votes = |host: &HostId| {
        world
            .gossip(*host)
            .is_some_and(|it| it.is_voter(&it.my_id()))
    };
    for old in Vec::from_iter(hosts.into_iter().filter(votes).take(2)) {
        let id = run.cluster.world.id_of(old);
        run.cluster.switch_off(old);
        let new = run.cluster.add_machine();
        run.cluster.start(new)?;
        run.advance_until(VOTE_MOVE_TIME, |Cluster { world, .. }| {
            let votes = world.newest_record()?.voters().contains_key(&id?);
            votes.then(|| format!("the dead {old} keeps its vote{}", target::describe(world)))
        })?;
        run.advance_until(TIMEOUT, |it| {
            (!is_ready(it, new))
                .then(|| format!("{new} is not ready{}", target::describe(&mut it.world)))
        })?;
    }
    reach_target(run)
}

/// Returns whether a node would pass `shoal ping --cluster`.
fn is_ready(cluster: &mut Cluster, host: HostId) -> bool {
    let [state, set] = (cluster.world).peek_replication_info(host, ["sync_state", "sync_set"]);
    // A shard without slots has no sync set.
    let state = state.filter(|it| it != "not-member" || set.is_some_and(|it| !it.is_empty()));
    let world = &cluster.world;
    cluster.is_member(host)
        && (world.manager_field(host, "cluster_awaits_autopilot")).is_none()
        && world.is_in_sync(host)
        && state.is_none_or(|it| it == "member" || it == "ok")
}

/// A replica replaces a primary whose disk is full.
pub(super) fn fail_primary_disk(run: &mut Run, shard: &Shard) -> Performed {
    let (cluster, primary) = (&mut run.cluster, shard.primary);
    cluster.world.limit_disk(primary, Some(0));
    cluster.note_fault_until(&[primary], Duration::MAX);
    run.advance_until(Duration::from_secs(60), |Cluster { world, .. }| {
        world.send_commands(primary, &[&["BGSAVE"], &["INCR", &shard.key("stored")]]);
        world
            .owner_of_slot(shard.slot)
            .is_none_or(|it| it == primary)
            .then(|| format!("{primary} is not replaced"))
    })
}

/// The autopilot changes nothing while it is off, or while an operator has the topology lock.
pub(super) fn hold_autopilot(run: &mut Run, shard: &Shard) -> Performed {
    let cluster = &mut run.cluster;
    if run.draw.one_in(2) {
        run.operator
            .take_lock(&mut cluster.world, shard.primary, TIMEOUT);
    } else {
        run.operator.has_changed_options = true;
        check_reply(
            cluster,
            shard.primary,
            "CLUSTER CONFIG-SET cluster-autopilot no",
            "OK",
        )?;
    }
    let new = cluster.add_machine();
    cluster.start(new)?;
    run.advance_without(REACTION_TIME, |Cluster { world, .. }| {
        (!is_primary(world, new) || world.owns_slots(new))
            .then(|| format!("{new} has been given a role"))
    })
}
