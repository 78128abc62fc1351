//! Drills of unsharded databases.

use super::shard::{Performed, Shard, ask, id_of};
use crate::harness::checks::check_slots;
use crate::harness::operation::Operation::{Convert, ShardOrUnshard};
use crate::harness::recovery::{reach_target, recover};
use crate::harness::run::Run;

/// A cluster with one shard converts databases, and keeps their keys.
pub(super) fn convert(run: &mut Run, shard: &Shard) -> Performed {
    let cluster = &mut run.cluster;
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
    reach_target(run)
}

/// The slot of an unsharded database does not migrate key by key.
pub(super) fn open_unsharded_slot(run: &mut Run, shard: &Shard) -> Performed {
    let target = shard.migration_target(run);
    let (cluster, slot) = (&mut run.cluster, shard.slot);
    for (host, state, peer) in [
        (target, "IMPORTING", shard.primary),
        (shard.primary, "MIGRATING", target),
    ] {
        let id = id_of(&cluster.world, peer);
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
    Ok(())
}
