//! The drill in which a member of a managed cluster restarts with a damaged file.

use shoal_simnet::HostId;
use shoal_simworld::Loss;

use super::shard::{Performed, Shard};
use crate::harness::cluster::{Cluster, TIMEOUT};
use crate::harness::recovery::reach_target;
use crate::harness::run::Run;
use crate::harness::setup::Persistence;

/// The node keeps the damaged file under another name, and rejoins by itself. Only damaged settings
/// leave it its ID.
pub(super) fn damage_file(run: &mut Run, shard: &Shard) -> Performed {
    let cluster = &mut run.cluster;
    let host = run.draw.pick(&cluster.shard_of(shard.primary));
    let old = cluster.world.id_of(host);
    cluster.crash(host, Loss::Nothing);
    let paths = loaded_files(cluster, host);
    let (path, mut damaged) = (
        &paths[run.draw.below(paths.len() as u32) as usize],
        Vec::new(),
    );
    cluster.world.edit_file(host, path, |bytes| {
        bytes.splice(..0, *b"\0\0 damage\r\n");
        damaged.clone_from(bytes);
    });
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

/// Returns the paths of the files that a node needs for its next start.
fn loaded_files(cluster: &Cluster, host: HostId) -> Vec<String> {
    let mut paths = Vec::from(["", ".settings", ".cluster-id"].map(|it| format!("nodes.conf{it}")));
    if let Persistence::Snapshots(_) = cluster.setup.persistence {
        paths.push("dump.rdb".into());
    } else if cluster.setup.has_aof() {
        let manifest = "appendonlydir/appendonly.aof.manifest";
        let text = String::from_utf8_lossy(cluster.world.file(host, manifest).unwrap_or_default());
        let parts = text.lines().filter(|it| !it.contains("type h"));
        let names = parts.filter_map(|it| it.split(' ').nth(1));
        paths.extend(names.map(|name| format!("appendonlydir/{name}")));
        paths.push(manifest.into());
    }
    paths
}
