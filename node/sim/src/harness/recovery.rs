//! The end of the faults: repairs all of them, and takes the steps that the manual asks of an
//! operator.

use core::time::Duration;

use shoal_simnet::HostId;
use shoal_simworld::{CLIENT_PORT, EXACT, SimError};
use shoal_slots::SlotSet;

use super::cluster::{Cluster, TIMEOUT};
use super::fault::repair_all;
use super::known::Excuse;
use super::layout::Stage;
use super::machine::{has_forgotten, is_primary, primary_id};
use super::run::Run;
use super::setup::Caution;
use super::{checks, set_aside, target};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The time for which the operator waits before each intervention that can lose data.
const PATIENCE: Duration = Duration::from_secs(5);
/// A time after which a restarted primary has left its initial `CLUSTERDOWN` state.
pub(super) const STARTUP: Duration = Duration::from_millis(2500);

/// Stops the workloads, lets the cluster recover, and checks the workloads' data.
pub(super) fn verify(run: &mut Run) -> Result<(), SimError> {
    run.is_stopped = true;
    (run.workloads.iter_mut()).for_each(|it| it.stop(&mut run.cluster));
    recover(run)?;
    checks::check_shards(&run.cluster)?;
    checks::check_slots(&run.cluster)?;
    if run.cluster.memory.may_overflow {
        // The last checks write keys.
        run.cluster.memory.enlarge(&mut run.cluster.world);
    }
    (run.workloads.iter_mut()).try_for_each(|it| it.verify(&mut run.cluster, &mut run.draw))
}

/// Checks that the autopilot of a recovered cluster reaches its target, given the nodes and the
/// memory for that.
pub(super) fn reach_target(run: &mut Run) -> Result<(), SimError> {
    let Some(management) = run.cluster.setup.management else {
        return Ok(());
    };
    let start = run.cluster.world.now();
    while let Some(problem) = target::find_problem(&run.cluster, &run.operator) {
        let (now, cluster) = (run.cluster.world.now(), &mut run.cluster);
        ensure!(
            now < start + time_limit(cluster),
            "the autopilot has not reached its target: {problem}{}",
            target::describe(&mut cluster.world)
        );
        add_missing_node(run);
        let cluster = &mut run.cluster;
        if now > start + management.grace + PATIENCE && cluster.memory.enlarge(&mut cluster.world) {
            cluster.tolerate(HostId(0), Excuse::AddedMemory);
        }
        // The recovery may have lowered `min-sync-replicas`, on which the target depends.
        if cluster.setup.caution != Caution::Survival {
            restore_sync_options(cluster);
        }
        if now > start + PATIENCE {
            make_room(cluster);
        }
        repair_all(cluster)?;
        run.advance(POLL_INTERVAL)?;
    }
    run.cluster.count("check: the autopilot's target");
    Ok(())
}

/// The autopilot may wait one grace period each for a manual change, a failed node and quiet.
pub(super) fn time_limit(cluster: &Cluster) -> Duration {
    TIMEOUT
        + cluster
            .setup
            .management
            .map_or(Duration::ZERO, |it| it.grace * 3)
}

fn add_missing_node(run: &mut Run) {
    if target::needs_node(&run.cluster, &run.operator) {
        let host = run.cluster.add_machine();
        run.cluster.tolerate(host, Excuse::AddedNode);
    }
}

/// Runs until all nodes are up, all replicas are connected and all shards serve.
pub(super) fn recover(run: &mut Run) -> Result<(), SimError> {
    let cluster = &mut run.cluster;
    cluster
        .world
        .note(HostId(0), format_args!("> repair all faults"));
    run.nemesis.cancel_repairs();
    repair_all(cluster)?;
    if cluster.setup.slowest_clock.is_some() {
        (cluster.hosts().into_iter()).for_each(|host| cluster.world.set_clock_rate(host, EXACT));
    }
    run.operator.leave(cluster);
    if let Some(removed) = cluster.removed {
        run.advance(STARTUP)?;
        checks::check_serves_nothing(&mut run.cluster, removed)?;
        run.cluster.wipe(removed.host);
        run.cluster.removed = None;
        run.cluster.listable_since = run.cluster.world.elapsed();
    }
    let start = run.cluster.world.now();
    let mut next_intervention = start + PATIENCE;
    loop {
        run.advance(POLL_INTERVAL)?;
        repair_all(&mut run.cluster)?;
        let Some(problem) = find_problem(run) else {
            return Ok(());
        };
        let (now, cluster) = (run.cluster.world.now(), &mut run.cluster);
        ensure!(
            now < start + time_limit(cluster),
            "the cluster has not recovered: {problem}{}",
            target::describe(&mut cluster.world)
        );
        if cluster.setup.caution == Caution::Survival {
            add_missing_node(run);
        } else {
            if !run.operator.has_tool() {
                adopt_outsiders(cluster)?;
            }
            restore_sync_options(cluster);
        }
        if now >= next_intervention {
            next_intervention = now + PATIENCE;
            intervene(&mut run.cluster);
            if run.cluster.setup.management.is_some() && !run.cluster.setup.is_unattended {
                add_missing_node(run);
            }
        }
    }
}

/// Makes room for set-aside files, and promotes a node in each shard that cannot elect one.
fn intervene(cluster: &mut Cluster) {
    let is_cautious = cluster.setup.caution == Caution::Survival;
    let may_promote =
        !cluster.setup.is_unattended && (!is_cautious || !cluster.setup.is_synchronous());
    make_room(cluster);
    let mut promoted = Vec::new();
    for host in cluster.hosts() {
        let shard = cluster.machine(host).shard;
        if may_promote && !promoted.contains(&shard) && promote_if_lost(cluster, host) {
            promoted.push(shard);
        }
    }
}

/// Moves a set-aside file away from each node that has reached its limit.
pub(super) fn make_room(cluster: &mut Cluster) {
    for host in cluster.hosts_where(|_, _| cluster.setup.caution != Caution::Survival) {
        if set_aside::is_at_limit(cluster, host) {
            cluster.tolerate(host, Excuse::FilesAtLimit);
            set_aside::make_room(cluster, host);
        }
    }
}

/// Returns the reason why the cluster does not count as recovered.
pub(super) fn find_problem(run: &mut Run) -> Option<String> {
    let cluster = &mut run.cluster;
    if let Some(problem) = run.operator.problem() {
        return Some(problem);
    }
    let (layout, stage) = (cluster.layout, cluster.layout_stage());
    if stage != Stage::Finished || cluster.setup.has_unsharded() && !layout.is_chosen {
        return Some(format!("the layout {layout} is at the stage {stage:?}"));
    }
    if cluster.setup.caution == Caution::Survival {
        return target::find_problem(cluster, &run.operator);
    }
    if let Some(host) = cluster.world.refusing_primaries().first() {
        let [state] = cluster.world.peek_replication_info(*host, ["sync_state"]);
        return Some(format!(
            "{host} has sync_state:{}",
            state.unwrap_or_default()
        ));
    }
    // A primary notices only after a timeout that its last replica has moved to another shard.
    if min_sync_replicas(cluster).is_some_and(|(current, feasible)| current > feasible) {
        return Some("a shard has fewer replicas than min-sync-replicas".into());
    }
    for host in cluster.hosts() {
        let data = cluster.world.data(host);
        let is_busy =
            data.is_some_and(|it| it.is_shutting_down() || it.replication_status().loading);
        if is_busy || !cluster.world.is_in_sync(host) {
            return Some(format!("{host} is down or disconnected from its primary"));
        }
        if has_slow_disk(cluster, host) {
            return Some(format!("the disk of {host} is still slow"));
        }
        if !cluster.is_member(host) || is_unused(cluster, host) || is_outsider(cluster, host) {
            return Some(format!("{host} is in no shard"));
        }
    }
    if cluster
        .autopilot()
        .is_some_and(|(_, state)| state == "working")
    {
        return Some("the autopilot is working".into());
    }
    (!cluster.world.is_healthy()).then(|| "the nodes disagree, or a slot is not served".into())
}

/// Returns whether a node is a primary without slots, although the setup has no use for one.
fn is_unused(cluster: &Cluster, host: HostId) -> bool {
    let setup = &cluster.setup;
    let is_spare = match setup.arbiter {
        Some(arbiter) => arbiter == host,
        None => {
            setup.spares > 0 && cluster.machine(host).shard.is_some() || setup.management.is_some()
        }
    };
    is_primary(&cluster.world, host) && !cluster.world.owns_slots(host) && !is_spare
}

/// Returns whether a node replicates a primary that had no slots, and is gone for good.
fn is_orphan(cluster: &Cluster, host: HostId) -> bool {
    let Some(gossip) = cluster.world.gossip(host) else {
        return false;
    };
    (gossip.myself().primary)
        .is_some_and(|id| cluster.host_of(id).is_none() && gossip.slots_of(&id).is_empty())
}

/// Returns whether a running node has a state of its own, and no node that serves slots knows it.
fn is_outsider(cluster: &Cluster, host: HostId) -> bool {
    let (world, Some(gossip)) = (&cluster.world, cluster.world.gossip(host)) else {
        return false;
    };
    let others = cluster.hosts_where(|it, machine| it != host && machine.shard.is_some());
    let is_known = |other: &HostId| {
        world
            .gossip(*other)
            .is_some_and(|it| it.node(&gossip.my_id()).is_some())
    };
    match cluster.machine(host).shard {
        None => {
            world.owns_slots(host)
                || world
                    .data(host)
                    .is_some_and(|it| it.keyspace().total_keys() > 0)
        }
        Some(_) => others.iter().any(|it| world.owns_slots(*it)) && !others.iter().any(is_known),
    }
}

/// Takes the next step in making each node outside the shards a replica of the smallest shard.
pub(super) fn adopt_outsiders(cluster: &mut Cluster) -> Result<(), SimError> {
    if !cluster.has_changed_members || cluster.setup.management.is_some() {
        return Ok(());
    }
    for host in cluster.hosts() {
        if is_outsider(cluster, host) {
            cluster.tolerate(host, Excuse::EmptiedByHand);
            cluster.wipe(host);
            cluster.start(host)?;
        }
        let primaries = cluster
            .hosts_where(|it, machine| machine.shard.is_some() && cluster.world.owns_slots(it));
        let primary = primaries
            .into_iter()
            .min_by_key(|it| cluster.shard_of(*it).len());
        let Some((primary, id)) = primary.and_then(|it| Some((it, cluster.world.id_of(it)?)))
        else {
            continue;
        };
        let is_known = cluster
            .world
            .gossip(host)
            .is_some_and(|it| it.node(&id).is_some());
        if cluster.machine(host).shard.is_none() || is_unused(cluster, host) && !is_known {
            cluster.send(host, &format!("CLUSTER MEET {primary} {CLIENT_PORT}"));
        } else if is_unused(cluster, host) || is_orphan(cluster, host) {
            // After a crash, a snapshot can have brought back the keys of slots that have left.
            if (cluster.world.data(host)).is_some_and(|it| it.keyspace().total_keys() > 0) {
                cluster.ledger.waive(host, !0);
                cluster.tolerate(host, Excuse::EmptiedByHand);
                cluster.send(host, "FLUSHALL");
            }
            cluster.send(host, &format!("CLUSTER REPLICATE {id}"));
        }
    }
    Ok(())
}

/// Makes all replicas eligible, and lowers `min-sync-replicas` to what the smallest shard has.
fn restore_sync_options(cluster: &mut Cluster) {
    let Some((current, feasible)) = min_sync_replicas(cluster) else {
        return;
    };
    if feasible < current {
        cluster.tolerate(HostId(0), Excuse::FewerSyncReplicas);
    }
    let owners = cluster.hosts_where(|it, _| cluster.world.owns_slots(it));
    if let Some(owner) = owners.first().filter(|_| current != feasible) {
        cluster.send(
            *owner,
            &format!("CLUSTER CONFIG-SET min-sync-replicas {feasible}"),
        );
    }
    for host in cluster.hosts() {
        cluster
            .world
            .send_commands(host, &[&["CONFIG", "SET", "sync-eligible", "yes"]]);
    }
}

/// Returns the current `min-sync-replicas`, and the highest value up to that of the setup which all
/// shards can meet.
fn min_sync_replicas(cluster: &Cluster) -> Option<(usize, usize)> {
    let record = (cluster.world.newest_record()).filter(|_| cluster.setup.is_synchronous())?;
    let owners = cluster.hosts_where(|it, _| cluster.world.owns_slots(it));
    let replicas = owners.iter().map(|it| cluster.shard_of(*it).len() - 1);
    let feasible = replicas.fold(cluster.setup.min_sync_replicas as usize, usize::min);
    Some((record.sync_options().min_replicas.into(), feasible))
}

/// Promotes `host` by hand if its shard has slots but no working primary, and the faults explain
/// that. Returns `false` if it is not, or refuses because a full resync has emptied it.
fn promote_if_lost(cluster: &mut Cluster, host: HostId) -> bool {
    let is_led = cluster.primary_of(host).is_some_and(|primary| {
        let [state] = cluster.world.peek_replication_info(primary, ["sync_state"]);
        // A primary that the cluster has forgotten keeps its slots until they have another owner.
        let is_out = cluster.world.manager_field(primary, "cluster_membership") == Some("out");
        !is_out && state.is_none_or(|it| it != "awaiting-promotion")
    });
    let primary = primary_id(&cluster.world, host);
    let slots = primary.and_then(|id| Some(cluster.world.gossip(host)?.slots_of(&id)));
    let slots = slots.unwrap_or_default();
    if is_led
        || is_removed(cluster, host)
        || slots.is_empty()
        || !cluster.proven_members(host).is_empty()
    {
        return false;
    }
    let command = match cluster.setup.is_synchronous() {
        true => "CLUSTER FAILOVER UNCLEAN",
        // The primary is gone for good, and a replica without recent data starts no election.
        false
            if primary.is_some_and(|id| cluster.host_of(id).is_none())
                && cannot_stand(cluster, host, &slots) =>
        {
            "CLUSTER FAILOVER TAKEOVER"
        }
        false => return false,
    };
    let is_accepted = cluster.send(host, command);
    if is_accepted {
        cluster.count("operator: promote by hand");
        cluster.tolerate(host, Excuse::ManualPromotion);
        cluster.accept_copy_of(host);
        cluster.abandoned.union_with(&slots);
    }
    is_accepted
}

/// Returns whether `host` knows other replicas of its primary, all of which have forgotten it.
fn is_removed(cluster: &Cluster, host: HostId) -> bool {
    let world = &cluster.world;
    let siblings = cluster.hosts_where(|other, _| {
        other != host
            && primary_id(world, other) == primary_id(world, host)
            && !has_forgotten(world, host, other)
    });
    !siblings.is_empty() && (siblings.iter()).all(|sibling| has_forgotten(world, *sibling, host))
}

/// Returns whether a replica starts no election because it has no copy. Without management and an AOF,
/// its data may also be too old, or the lost primary may have been needed for a majority.
fn cannot_stand(cluster: &Cluster, host: HostId, slots: &SlotSet) -> bool {
    let keys = cluster.ledger.select(|it| slots.contains(it));
    cluster.setup.management.is_none()
        || !cluster.setup.has_aof()
        || cluster.ledger.visible(host) & keys == 0
}

/// Returns whether the disk of `host` still performs operations that began while it was slow.
pub(super) fn has_slow_disk(cluster: &Cluster, host: HostId) -> bool {
    let world = &cluster.world;
    world.disk_busy_until(host) > world.now() + cluster.setup.node_timeout() / 4
}
