//! The procedure in which a managed cluster loses most of its voters.

use core::time::Duration;

use shoal_lifecycle::{Force, Goal, Shards};
use shoal_simnet::HostId;
use shoal_simworld::{Draw, Loss, SimError, World};
use shoal_slots::ClusterState;

use super::task::Task;
use crate::harness::cluster::{Cluster, TIMEOUT};
use crate::harness::recovery::{make_room, recover};
use crate::harness::run::Run;
use crate::harness::target::find_problem;
use crate::harness::tool::Tool;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// `shoal failover --reset-voters` restores the voters, their options and the autopilot, also if its
/// first run is interrupted. The lost nodes are replaced, or return together after either run. Those
/// that have been removed start over.
pub(super) fn lose_majority(Task { run, draw }: &mut Task<'_>) -> Result<(), SimError> {
    recover(run)?;
    let is_complete = find_problem(&run.cluster, &run.operator).is_none();
    let Some(lost) = draw_majority(&run.cluster, draw).filter(|_| is_complete) else {
        return Ok(());
    };
    let options = |it: &Cluster| it.world.newest_record().map(|it| it.sync_options());
    let cluster = &mut run.cluster;
    let before = options(cluster);
    let ids = Vec::from_iter(lost.iter().filter_map(|it| cluster.world.id_of(*it)));
    let survivor = draw.pick(&cluster.hosts_where(|it, _| !lost.contains(&it)));
    lost.iter().for_each(|it| cluster.crash(*it, Loss::Nothing));
    run.advance(run.cluster.setup.node_timeout() * 2)?;
    let patience = POLL_INTERVAL * draw.pick(&[1, 2, 3, 5, 8, 13, 21, 34]);
    reset_voters(run, survivor, patience)?;
    let returns_early = draw.one_in(2);
    if returns_early {
        bring_back(run, &lost)?;
    }
    let result = reset_voters(run, survivor, TIMEOUT)?;
    ensure!(result == Some(Ok(())), "the command ends with {result:?}");
    let after = options(&run.cluster);
    ensure!(
        after == before,
        "the voters had {before:?}, and have {after:?}"
    );
    run.cluster.count("check: recovery of a lost majority");
    match (returns_early, draw.one_in(2)) {
        (true, _) => {}
        (false, true) => bring_back(run, &lost)?,
        (false, false) => lost.iter().for_each(|host| run.cluster.switch_off(*host)),
    }
    run.advance_until(TIMEOUT, |cluster| {
        make_room(cluster);
        let world = &cluster.world;
        let view = world.gossip(survivor).filter(|_| returns_early);
        let is_member = |id| view.is_some_and(|view| view.node(&id).is_some());
        let is_former = |host: &&HostId| {
            (world.id_of(**host)).is_some_and(|id| ids.contains(&id) && !is_member(id))
        };
        Some(format!(
            "{} does not start over",
            lost.iter().find(is_former)?
        ))
    })
}

/// Starts the lost nodes, and checks for a while that no slot has two writable primaries.
fn bring_back(run: &mut Run, lost: &[HostId]) -> Result<(), SimError> {
    lost.iter().try_for_each(|host| run.cluster.start(*host))?;
    let end = run.cluster.world.now() + run.cluster.setup.node_timeout() * 4;
    while run.cluster.world.now() < end {
        let rivals = find_rivals(&run.cluster.world);
        ensure!(rivals.is_none(), "{rivals:?} are both writable primaries");
        run.advance(POLL_INTERVAL * 5)?;
    }
    Ok(())
}

fn find_rivals(world: &World) -> Option<(HostId, HostId)> {
    let writable = Vec::from_iter(world.running_hosts().filter_map(|host| {
        let gossip = world.gossip(host)?;
        let refuses = world.manager_field(host, "cluster_refusing_clients");
        (gossip.state() == ClusterState::Ok && refuses.is_none())
            .then(|| (host, gossip.slots_of(&gossip.my_id())))
    }));
    writable.iter().find_map(|(host, slots)| {
        let mut others = writable.iter().filter(|(other, _)| other != host);
        let (rival, _) = others.find(|(_, theirs)| theirs.intersects(slots))?;
        Some((*host, *rival))
    })
}

/// Returns a majority of the voters, if every shard has another node.
fn draw_majority(cluster: &Cluster, draw: &mut Draw) -> Option<Vec<HostId>> {
    let voters = cluster.world.newest_record()?.voters();
    let mut lost = cluster.shuffled(draw);
    lost.retain(|it| {
        cluster
            .world
            .id_of(*it)
            .is_some_and(|id| voters.contains_key(&id))
    });
    lost.truncate(voters.len() / 2 + 1);
    let has_survivor = |it: &HostId| cluster.shard_of(*it).iter().any(|it| !lost.contains(it));
    lost.iter().all(has_survivor).then_some(lost)
}

/// Runs the command for at most `limit`, and returns its result if it has ended.
fn reset_voters(
    run: &mut Run,
    survivor: HostId,
    limit: Duration,
) -> Result<Option<Result<(), String>>, SimError> {
    let goal = Goal::Failover {
        shards: Shards::Stopped,
        force: Force::ResetVoters,
        unclean: false,
    };
    let (mut tool, mut result) = (Tool::new(survivor, goal), None);
    tool.has_secret = true;
    let deadline = run.cluster.world.now() + limit;
    while result.is_none() && run.cluster.world.now() < deadline {
        result = tool.poll(&mut run.cluster.world);
        run.advance(POLL_INTERVAL)?;
    }
    tool.close(&mut run.cluster.world);
    Ok(result)
}
