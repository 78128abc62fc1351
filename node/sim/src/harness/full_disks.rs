//! The check that full disks affect only their own shard.

use shoal_simnet::HostId;
use shoal_simworld::{SimError, World};

use super::run::Run;

/// Fills all disks of one shard of a recovered cluster, and makes its nodes save their files. Every
/// other shard must keep serving.
pub(super) fn check_full_disks(run: &mut Run) -> Result<(), SimError> {
    let (cluster, draw) = (&mut run.cluster, &mut run.draw);
    // A full node would refuse the writes of this check for another reason.
    cluster.memory.enlarge(&mut cluster.world);
    let victim = cluster.pick(draw, |it| cluster.world.owns_slots(it));
    let Some(victim) = victim.filter(|_| cluster.is_settled() && draw.one_in(3)) else {
        return Ok(());
    };
    let full = cluster.shard_of(victim);
    let keys = Vec::from_iter((0..64).map(|it| format!("disk:{it}")));
    let key_of = |host| {
        let mut all = cluster
            .probes()
            .into_iter()
            .flat_map(|(db, _)| keys.iter().map(move |key| (db, &**key)));
        all.find(|(db, key)| cluster.owner_of(*db, key) == Some(host))
    };
    let others = cluster.hosts_where(|it, _| !full.contains(&it)).into_iter();
    let mut others = Vec::from_iter(others.filter_map(|it| Some((it, key_of(it)?))));
    let own = key_of(victim);
    // An operator may have left a synchronous shard without a replica.
    others.retain(|(host, key)| {
        refusal(&mut cluster.world, *host, *key).is_ok_and(|it| it.is_empty())
    });
    let (Some((db, own)), Some((first, _))) = (own, others.first()) else {
        return Ok(());
    };
    cluster.record(victim, "check: full disks in one shard");
    for host in &full {
        let used = cluster.world.disk_used(*host);
        cluster.world.limit_disk(*host, Some(used));
    }
    cluster.world.send_commands(
        victim,
        &[&["SELECT", &db.to_string()], &["SET", own, "value"]],
    );
    cluster.send_all(&full, "BGSAVE");
    for round in 0..6 {
        cluster.send(*first, &format!("ACL SETUSER disk{round}"));
        cluster.send(*first, "CLUSTER BUMPEPOCH");
        cluster.world.run_for(cluster.setup.node_timeout() / 2)?;
        for (host, key) in &others {
            let refusal = refusal(&mut cluster.world, *host, *key)?;
            ensure!(
                refusal.is_empty(),
                "the full disks of {full:?} stop {host}: {refusal}"
            );
        }
    }
    Ok(())
}

/// Returns the error with which `host` refuses a write, or an empty string. A redirection counts as
/// served, because the autopilot may move slots.
fn refusal(world: &mut World, host: HostId, (db, key): (usize, &str)) -> Result<String, SimError> {
    let reply = world.exchange_in(host, db, &["DEL", key])?;
    let error = reply.as_error().filter(|it| !it.starts_with(b"MOVED"));
    Ok(String::from_utf8_lossy(error.unwrap_or_default()).into())
}
