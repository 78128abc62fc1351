//! The drill in which a member of a managed cluster restarts with a damaged file.

use shoal_simworld::Loss;

use super::shard::{Performed, Shard};
use crate::harness::cluster::{Cluster, TIMEOUT};
use crate::harness::damage::{corrupt, essential_files};
use crate::harness::recovery::reach_target;
use crate::harness::run::Run;

/// The node keeps the damaged file under another name, and rejoins by itself. Only damaged settings
/// leave it its ID.
pub(super) fn damage_file(run: &mut Run, shard: &Shard) -> Performed {
    let cluster = &mut run.cluster;
    let host = run.draw.pick(&cluster.shard_of(shard.primary));
    let old = cluster.world.id_of(host);
    cluster.crash(host, Loss::Nothing);
    let mut paths = essential_files(&cluster.world, &cluster.setup, host);
    paths.push("nodes.conf.settings".into());
    let path = &paths[run.draw.below(paths.len() as u32) as usize];
    let damaged = corrupt(&mut cluster.world, host, path);
    cluster.ledger.excuse(&cluster.world);
    cluster.machine_mut(host).may_lack_proof = true;
    cluster.has_changed_members = true;
    cluster.start(host)?;
    run.advance_until(TIMEOUT, |Cluster { world, .. }| {
        let is_member = world.manager_field(host, "cluster_membership") == Some("member");
        (!is_member || (world.id_of(host) == old) != path.ends_with(".settings"))
            .then(|| format!("{host} does not rejoin after damage to {path}"))
    })?;
    let world = &run.cluster.world;
    ensure!(
        (world.files(host).iter()).any(|it| world.file(host, &it.0) == Some(&damaged)),
        "{host} has not kept its damaged {path}"
    );
    reach_target(run)
}
