//! The procedure in which a managed cluster loses most of its voters.

use core::time::Duration;

use shoal_lifecycle::{Force, Goal, Shards};
use shoal_simnet::HostId;
use shoal_simworld::{Draw, Loss, SimError};

use super::task::Task;
use crate::harness::cluster::{Cluster, TIMEOUT};
use crate::harness::recovery::{make_room, recover};
use crate::harness::run::Run;
use crate::harness::target::find_problem;
use crate::harness::tool::Tool;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// `shoal failover --reset-voters` restores the voters, their options and the autopilot, also if its
/// first run is interrupted. The lost nodes are replaced, or return together and start over.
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
    let result = reset_voters(run, survivor, TIMEOUT)?;
    ensure!(result == Some(Ok(())), "the command ends with {result:?}");
    let after = options(&run.cluster);
    ensure!(
        after == before,
        "the voters had {before:?}, and have {after:?}"
    );
    run.cluster.count("check: recovery of a lost majority");
    let returns = draw.one_in(2);
    for host in &lost {
        match returns {
            true => run.cluster.start(*host)?,
            false => run.cluster.switch_off(*host),
        }
    }
    run.advance_until(TIMEOUT, |cluster| {
        make_room(cluster);
        let world = &cluster.world;
        let is_former = |it: &&HostId| world.id_of(**it).is_some_and(|id| ids.contains(&id));
        Some(format!(
            "{} does not start over",
            lost.iter().find(is_former)?
        ))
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
    let deadline = run.cluster.world.now() + limit;
    while result.is_none() && run.cluster.world.now() < deadline {
        result = tool.poll(&mut run.cluster.world);
        run.advance(POLL_INTERVAL)?;
    }
    tool.close(&mut run.cluster.world);
    Ok(result)
}
