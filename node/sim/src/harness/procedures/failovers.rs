//! Procedures that aim at one guarantee of a failover.

use core::time::Duration;

use shoal_gossip::Gossip;
use shoal_simnet::HostId;
use shoal_simworld::{EXACT, Loss, SimError, World};
use shoal_slots::{ClusterState, SLOT_COUNT, SlotSet};

use super::task::Task;
use crate::harness::cluster::{Cluster, FAILOVER_MARGIN, TIMEOUT};
use crate::harness::fault::{Fault, partition};
use crate::harness::recovery::recover;

/// The duration of the leader's isolation. A survey of silent nodes takes five seconds, so other
/// faults end before a leader without a majority could act.
const ISOLATION: Duration = Duration::from_secs(20);

/// Tests read leases: the primary keeps its readers, and has the slowest clock or a sleeping one.
pub(super) fn depose(task: &mut Task<'_>, host: HostId, lasts: Duration) -> Result<(), SimError> {
    let cluster = &mut task.run.cluster;
    let primary = cluster.primary_of(host).unwrap_or(host);
    let mut others = cluster.shuffled(&mut task.draw);
    others.retain(|it| *it != primary);
    let lists = cluster.world.clients.appenders.lists.iter_mut();
    (lists.skip(cluster.setup.shards.into())).for_each(|list| list.deposed = Some(primary));
    // Let the last write on the primary commit.
    task.run.advance(Duration::from_millis(120))?;
    let (cluster, sleeps) = (&mut task.run.cluster, task.draw.one_in(6));
    if sleeps {
        cluster.world.suspend_machine(primary);
    } else {
        let rate = cluster.setup.slowest_clock.unwrap_or(EXACT);
        cluster.world.set_clock_rate(primary, rate);
        if task.draw.one_in(4) {
            cluster.send(others[0], "CLUSTER FAILOVER");
            task.pause(Duration::from_millis(40))?;
        }
    }
    let cluster = &mut task.run.cluster;
    cluster.note(primary, format_args!("> cut off, asleep: {sleeps}"));
    let network = cluster.world.network_mut();
    network.partition(&[&[primary], &others]);
    if task.draw.one_in(4) {
        cluster.send(others[0], "CLUSTER CONFIG-SET sync-read-lease 0");
    }
    if !sleeps && !task.draw.one_in(3) {
        cluster.send_all(&others, "CLUSTER FAILOVER FORCE");
    }
    let timeouts = if sleeps { 3 } else { 1 };
    task.run.advance(task.node_timeout() * timeouts)?;
    task.repair_after(lasts, Fault::Partition, primary);
    task.run.cluster.world.resume_process(primary)
}

pub(super) fn isolate_leader(task: &mut Task<'_>) -> Result<(), SimError> {
    task.repair_all()?;
    task.run.advance(task.node_timeout())?;
    if let Some((leader, _)) = task.run.cluster.autopilot() {
        partition(&mut task.run.cluster, &[leader], &mut task.draw);
        task.run.cluster.note_fault(&[leader]);
    }
    task.run.advance(ISOLATION)
}

pub(super) fn fail_minority(task: &mut Task<'_>, lasts: Duration) -> Result<(), SimError> {
    let timeout = task.node_timeout();
    if task.run.cluster.totals.incidents.len() > 1 {
        restore_voters(task)?;
    }
    task.pause(timeout)?;
    let (victims, others) = choose_victims(task);
    let (cluster, mut isolated) = (&mut task.run.cluster, Vec::new());
    cluster.note_fault(&victims);
    for victim in victims.iter().copied() {
        let failovers = cluster.world.owns_slots(victim).into();
        cluster.totals.add("check: failover time", failovers);
        cluster.note(victim, "> fails with a minority");
        match task.draw.below(3) {
            0 => cluster.crash(victim, Loss::Unsynced),
            1 => cluster.world.suspend_process(victim),
            _ => isolated.push(victim),
        }
    }
    if task.draw.one_in(3) {
        // The time counts only from when a majority is connected again.
        let hosts = cluster.hosts();
        (hosts.iter()).for_each(|it| cluster.world.network_mut().isolate(*it, hosts.clone()));
        task.pause(4 * timeout)?;
        task.run.cluster.world.network_mut().heal();
    }
    let world = &mut task.run.cluster.world;
    world.network_mut().partition(&[&isolated, &others]);
    let (start, limit) = (world.elapsed(), timeout + FAILOVER_MARGIN);
    world.run_until(TIMEOUT, |world| serves_all_slots(world, &others))?;
    let took = world.elapsed() - start;
    ensure!(
        took <= limit,
        "the failover took {took:?}, the limit is {limit:?}"
    );
    for victim in victims {
        for fault in [Fault::Crash, Fault::StallProcess, Fault::Partition] {
            task.repair_after(lasts, fault, victim);
        }
    }
    Ok(())
}

/// Repairs all faults, and makes the cluster's voters complete again.
fn restore_voters(task: &mut Task<'_>) -> Result<(), SimError> {
    task.repair_all()?;
    // Let earlier requests finish or time out.
    let longest = Duration::from_secs(6) + task.node_timeout();
    task.run.advance(longest)?;
    let cluster = &mut task.run.cluster;
    if has_lost_majority(cluster) {
        cluster.send_all(&cluster.hosts(), "CLUSTER RESETVOTERS");
    }
    recover(task.run)?;
    let cluster = &mut task.run.cluster;
    cluster.world.run_until(TIMEOUT, |world| {
        let mut views = world.running_hosts().filter_map(|it| world.gossip(it));
        views.all(|gossip| gossip.suspected_or_failed().next().is_none())
            && world.replicas_caught_up()
    })?;
    // Adding a voter again restores it if it has lost its state.
    let is_listed = |host| {
        let is_voter = |it: &Gossip| Some(it.authority().voters()?.contains(&it.my_id()));
        cluster.world.gossip(host).and_then(is_voter) == Some(true)
    };
    let mut voters = cluster.hosts();
    voters.sort_by_key(|it| (!is_listed(*it), Some(*it) != cluster.setup.arbiter));
    voters.truncate(voters.iter().filter(|it| is_listed(**it)).count().max(3));
    cluster.world.add_voters(&voters)
}

/// Returns whether too many voters have lost their state for the others to remove them. That
/// includes a voter whose addition is stored but not committed. After such a removal, one is enough.
fn has_lost_majority(cluster: &Cluster) -> bool {
    let (world, mut names) = (&cluster.world, cluster.totals.counts.keys());
    let has_removed = names.any(|it| it.starts_with("operation: Del"));
    let controls = world.running_hosts().filter_map(|it| world.control(it));
    controls.filter_map(|it| it.voters()).any(|voters| {
        voters.agreement().record().is_some_and(|record| {
            let ids = record.voters().keys();
            let lost = ids.filter(|id| voters.has_lost_state(id)).count();
            2 * lost >= record.voters().len()
                || lost > 0 && has_removed
                || voters.agreement().needs_retry()
        })
    })
}

/// Returns nodes whose loss leaves a majority of the voters and a node of every shard, and the rest.
fn choose_victims(task: &mut Task<'_>) -> (Vec<HostId>, Vec<HostId>) {
    let (world, draw) = (&task.run.cluster.world, &mut task.draw);
    let mut others = task.run.cluster.shuffled(draw);
    if !draw.one_in(4) {
        others.sort_by_key(|host| !world.owns_slots(*host));
    }
    let (wanted, mut victims) = (1 + draw.below(3) as usize, Vec::new());
    for host in others.clone() {
        let (mut votes, mut quorum, mut slots) = (0, 0, SlotSet::new());
        let rest = others.iter().filter(|it| **it != host);
        for gossip in rest.filter_map(|it| world.gossip(*it)) {
            let me = gossip.myself();
            votes += usize::from(gossip.is_voter(&me.id));
            quorum = gossip.quorum();
            slots.union_with(&gossip.slots_of(&me.primary.unwrap_or(me.id)));
        }
        if victims.len() < wanted && votes >= quorum && slots.is_full() {
            victims.extend(others.extract_if(.., |it| *it == host));
        }
    }
    (victims, others)
}

/// Returns whether the primaries among `hosts` accept writes to all slots.
fn serves_all_slots(world: &World, hosts: &[HostId]) -> bool {
    let nodes = hosts.iter().filter_map(|host| world.gossip(*host));
    let serving = nodes.filter(|gossip| gossip.state() == ClusterState::Ok);
    let slots = serving.map(|gossip| gossip.slot_count_of(&gossip.my_id()));
    slots.sum::<usize>() >= SLOT_COUNT.into()
}
