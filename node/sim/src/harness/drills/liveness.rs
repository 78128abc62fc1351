//! The drill in which one machine of a managed cluster stays broken, and no operator acts.

use super::shard::{Performed, Shard};
use crate::harness::liveness::Broken;
use crate::harness::run::Run;
use crate::harness::target;

/// Every shard accepts writes again within a bound.
pub(super) fn leave_machine_broken(run: &mut Run, shard: &Shard) -> Performed {
    let cluster = &mut run.cluster;
    // With `min-sync-replicas 0`, the broken machine can become the only member of a sync set.
    let is_suitable = cluster.setup.has_aof()
        && (!cluster.setup.is_synchronous() || cluster.setup.min_sync_replicas > 0)
        && target::copies(cluster, &run.operator) > 1
        && target::find_problem(cluster, &run.operator).is_none();
    if !is_suitable {
        return Ok(false);
    }
    let any = run.draw.pick(&cluster.hosts());
    let host = run.draw.pick(&[shard.primary, shard.primary, any]);
    Broken::start(run, host).map(|_| true)
}
