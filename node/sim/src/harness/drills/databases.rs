//! Drills of unsharded databases.

use shoal_simworld::SimError;

use super::shard::{Performed, Shard, ask};
use crate::harness::checks::check_slots;
use crate::harness::operation::Operation::{Convert, ShardOrUnshard};
use crate::harness::recovery::{reach_target, recover};
use crate::harness::run::Run;
use crate::harness::target;

/// A cluster with one shard converts databases, and keeps their keys.
pub(super) fn convert(run: &mut Run, shard: &Shard) -> Performed {
    let cluster = &mut run.cluster;
    if cluster.setup.convertible.is_empty()
        || run.operator.policy.shards != Some(1)
        || target::find_problem(cluster, &run.operator).is_some()
    {
        return Ok(false);
    }
    let (before, operation) = (
        cluster.layout.unsharded,
        run.draw.pick(&[Convert, ShardOrUnshard]),
    );
    operation.start(cluster, &mut run.operator, shard.primary, &mut run.draw);
    recover(run)?;
    ensure!(
        run.cluster.layout.unsharded != before,
        "{operation:?} has changed nothing"
    );
    check_slots(&run.cluster)?;
    reach_target(run).map(|()| true)
}

/// The slot of an unsharded database does not migrate key by key.
pub(super) fn open_unsharded_slot(run: &mut Run, shard: &Shard) -> Performed {
    let target = shard.migration_target(run);
    let (cluster, slot) = (&mut run.cluster, shard.slot);
    let Some(target) =
        target.filter(|_| cluster.layout.unsharded.contains(0) && !cluster.setup.is_synchronous())
    else {
        return Ok(false);
    };
    for (host, state, peer) in [
        (target, "IMPORTING", shard.primary),
        (shard.primary, "MIGRATING", target),
    ] {
        let id = cluster.world.id_of(peer).ok_or(SimError::TimedOut)?;
        let reply = ask(
            cluster,
            host,
            &format!("CLUSTER SETSLOT {slot} {state} {id}"),
        )?;
        ensure!(
            reply.starts_with(&format!("ERR Slot {slot} holds the unsharded database")),
            "{state} gets {reply}"
        );
    }
    Ok(true)
}
