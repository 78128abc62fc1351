//! The drill of the autopilot's voters.

use core::time::Duration;

use shoal_simnet::HostId;

use super::shard::{Performed, Shard};
use crate::harness::cluster::{Cluster, TIMEOUT};
use crate::harness::recovery::reach_target;
use crate::harness::run::Run;
use crate::harness::target;

/// The time within which a new node gets a dead voter's vote. The recommended grace period is longer.
const VOTE_MOVE_TIME: Duration = Duration::from_secs(30);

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
