//! Drills of the autopilot's goals and safety rules.

use core::time::Duration;

use super::shard::{Performed, Shard, check_reply, stall, stores};
use crate::disk::Loss;
use crate::harness::cluster::{Cluster, TIMEOUT};
use crate::harness::machine::is_primary;
use crate::harness::operator::members;
use crate::harness::recovery::reach_target;
use crate::harness::run::Run;
use crate::harness::setup::Persistence;
use crate::harness::{set_aside, target};

/// The time within which the autopilot begins an urgent goal.
const REACTION_TIME: Duration = Duration::from_secs(4);

/// A node leaves only while its shard keeps enough copies. A replica without data is no copy.
pub(super) fn drain_node(run: &mut Run, shard: &Shard) -> Performed {
    let cluster = &mut run.cluster;
    let leaving = run.draw.pick(&cluster.shard_of(shard.primary));
    let Some(id) = cluster.world.id_of(leaving).filter(|_| is_at_target(run)) else {
        return Ok(false);
    };
    let cluster = &mut run.cluster;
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
    reach_target(run).map(|()| true)
}

/// A dead node stays a member for the grace period, and is then replaced. If it returns, it saves
/// its keys before it joins again.
pub(super) fn replace_dead_node(run: &mut Run, shard: &Shard) -> Performed {
    let dead = run.draw.pick(&run.cluster.shard_of(shard.primary));
    let is_suitable = is_at_target(run) && !shard.successors(&run.cluster.world).is_empty();
    let cluster = &mut run.cluster;
    let (Some(id), Some(management), true) = (
        cluster.world.id_of(dead),
        cluster.setup.management,
        is_suitable,
    ) else {
        return Ok(false);
    };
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
    if run.cluster.setup.persistence == Persistence::None {
        run.cluster.switch_off(dead);
        return Ok(true);
    }
    run.cluster.start(dead)?;
    run.cluster
        .world
        .run_until(TIMEOUT, |it| it.has_loaded(dead))?;
    let has_keys = run
        .cluster
        .world
        .data(dead)
        .is_some_and(|it| it.keyspace().total_keys() > 0);
    run.advance_until(TIMEOUT, |it| {
        (it.world.id_of(dead) == Some(id)).then(|| format!("{dead} does not rejoin"))
    })?;
    let (cluster, file) = (&run.cluster, (dead, format!("forgotten-{id}.rdb")));
    ensure!(
        !has_keys
            || !cluster.setup.sets_aside
            || cluster.machine(dead).is_gone
            || set_aside::files(cluster).contains(&file),
        "{dead} has rejoined without saving its keys"
    );
    Ok(true)
}

/// A replica replaces a primary whose disk is full.
pub(super) fn fail_primary_disk(run: &mut Run, shard: &Shard) -> Performed {
    let is_suitable = is_at_target(run) && run.cluster.setup.persistence != Persistence::None;
    let (cluster, primary) = (&mut run.cluster, shard.primary);
    if !is_suitable || shard.successors(&cluster.world).is_empty() {
        return Ok(false);
    }
    cluster.world.limit_disk(primary, Some(0));
    cluster.note_fault_until(&[primary], Duration::MAX);
    run.advance_until(Duration::from_secs(60), |Cluster { world, .. }| {
        world.send_commands(primary, &[&["BGSAVE"], &["INCR", &shard.key("stored")]]);
        world
            .owner_of_slot(shard.slot)
            .is_none_or(|it| it == primary)
            .then(|| format!("{primary} is not replaced"))
    })?;
    Ok(true)
}

/// The autopilot changes nothing while it is off, or while an operator has the topology lock.
pub(super) fn hold_autopilot(run: &mut Run, shard: &Shard) -> Performed {
    if !is_at_target(run) {
        return Ok(false);
    }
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
    })?;
    Ok(true)
}

fn is_at_target(run: &Run) -> bool {
    target::find_problem(&run.cluster, &run.operator).is_none()
}
