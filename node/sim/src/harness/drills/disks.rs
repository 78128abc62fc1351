//! Drills of persistence.

use core::time::Duration;

use shoal_simnet::HostId;
use shoal_simworld::{Contents, DiskFault, Loss};

use super::shard::{Performed, SHORT_STALL, Shard, ask, check_reply};
use crate::harness::checks;
use crate::harness::cluster::{Cluster, TIMEOUT};
use crate::harness::recovery::recover;
use crate::harness::run::Run;

/// The time within which a node saves or rewrites the few keys of a run, or retries a write.
const SAVE_TIME: Duration = Duration::from_secs(10);

/// Cuts the power of all machines, or without an AOF, shuts them down.
pub(super) fn restart_all(run: &mut Run, shard: &Shard) -> Performed {
    let (hosts, delay) = (run.cluster.hosts(), run.cluster.setup.sync_delay());
    // A replica that changes its shard meanwhile would still have its former files.
    run.cluster
        .send_all(&hosts, "CONFIG SET cluster-allow-replica-migration no");
    if let Some(delay) = delay {
        if run.draw.one_in(4) {
            let write = format!("INCR {}", shard.key("stored"));
            for command in [
                "CONFIG SET appendonly no",
                &write,
                "CONFIG SET appendonly yes",
                &write,
            ] {
                ask(&mut run.cluster, shard.primary, command)?;
            }
        }
        // Nothing repeats a rewrite that has failed if the old AOF is still complete.
        for host in &hosts {
            if !checks::has_complete_aof(&mut run.cluster.world, *host) {
                run.cluster.send(*host, "BGREWRITEAOF");
            }
        }
        run.advance_until(TIMEOUT, |cluster| {
            let host = hosts
                .iter()
                .find(|it| !checks::has_complete_aof(&mut cluster.world, **it))?;
            Some(format!("the AOF of {host} stays incomplete"))
        })?;
        run.advance(delay)?;
    }
    let cluster = &mut run.cluster;
    let users = |cluster: &mut Cluster| {
        let hosts = hosts.iter().filter(|_| cluster.setup.management.is_some());
        Vec::from_iter(hosts.map(|it| cluster.world.inspect(*it, &["ACL", "LIST"])))
    };
    let old_users = users(cluster);
    let before = Vec::from_iter(
        hosts
            .iter()
            .map(|it| Contents::read(&mut cluster.world, *it)),
    );
    cluster.note_fault(&hosts);
    match delay {
        Some(_) => hosts
            .iter()
            .for_each(|it| cluster.crash(*it, Loss::Unsynced)),
        None => cluster.send_all(&hosts, "SHUTDOWN"),
    }
    run.advance_until(TIMEOUT, |cluster| {
        Some(format!(
            "{} does not shut down",
            cluster.world.running_hosts().next()?
        ))
    })?;
    let cluster = &mut run.cluster;
    hosts.iter().try_for_each(|it| cluster.start(*it))?;
    // Compare each node before its primary can make up for its files.
    let (mut loading, deadline) = (
        Vec::from_iter(hosts.iter().zip(before)),
        cluster.world.now() + TIMEOUT,
    );
    while let Some((host, _)) = loading.first() {
        ensure!(
            cluster.world.now() < deadline,
            "{host} does not load its files"
        );
        cluster.run_for(Duration::from_millis(1))?;
        for (host, before) in
            Vec::from_iter(loading.extract_if(.., |it| cluster.world.has_loaded(*it.0)))
        {
            let after = Contents::read(&mut cluster.world, *host);
            let difference = before.difference_at(&after, cluster.unix_time());
            ensure!(
                difference.is_none(),
                "{host} has loaded other data: {difference:?}"
            );
        }
    }
    recover(run)?;
    let mut pairs = old_users.into_iter().zip(users(&mut run.cluster));
    let changed = pairs.find(|(old, new)| old.is_some() && new.is_some() && old != new);
    ensure!(changed.is_none(), "the users have changed: {changed:?}");
    Ok(())
}

/// A primary refuses writes after it has failed to store some, and recovers by itself.
pub(super) fn fail_writes(run: &mut Run, shard: &Shard) -> Performed {
    let primary = shard.primary;
    let (write, room) = (
        format!("INCR {}", shard.key("stored")),
        run.draw.below(30) as usize,
    );
    for fault in [Some(DiskFault::Full { room }), None] {
        run.cluster.world.set_disk_fault(primary, fault);
        run.advance_until(SAVE_TIME, |cluster| {
            let reply = ask(cluster, primary, &write).unwrap_or_default();
            (reply.starts_with("MISCONF") != fault.is_some())
                .then(|| format!("with the disk fault {fault:?}, a write gets {reply}"))
        })?;
        if fault.is_some() {
            // A failed save must leave the old files usable, and must prevent a shutdown.
            run.cluster
                .send(primary, run.cluster.setup.snapshot_command());
            run.advance(SHORT_STALL)?;
            if !run.cluster.setup.has_aof() {
                check_reply(&mut run.cluster, primary, "SHUTDOWN", "ERR")?;
            }
        }
    }
    Ok(())
}

/// With `appendfsync everysec`, writes wait once an earlier one has been unsynced for two seconds.
pub(super) fn delay_syncs(run: &mut Run, shard: &Shard) -> Performed {
    let (cluster, primary) = (&mut run.cluster, shard.primary);
    let write = ["INCR", &shard.key("stored")];
    cluster.world.suspend_disk(primary);
    cluster.world.send_commands(primary, &[&write]);
    run.advance(Duration::from_millis(2300))?;
    let world = &mut run.cluster.world;
    let before = world.digest_of(primary);
    world.send_commands(primary, &[&write]);
    ensure!(
        world.digest_of(primary) == before,
        "{primary} keeps writing without a sync"
    );
    Ok(())
}

/// The last write before a rewrite reaches the disk in the usual time, although the rewrite is slow.
pub(super) fn rewrite_slowly(run: &mut Run, shard: &Shard) -> Performed {
    await_complete_aof(run, shard.primary)?;
    let (cluster, primary) = (&mut run.cluster, shard.primary);
    let delay = cluster.setup.sync_delay().expect("the nodes have an AOF");
    let witness = shard.add_witness(cluster);
    let data = cluster.world.data(primary);
    let keys = data.map_or(0, |it| it.keyspace().total_keys()) as u128;
    let slow = (delay.as_micros() * 2 / (keys + 1)).to_string();
    let option = ask(cluster, primary, "CONFIG GET rdb-key-save-delay")?;
    cluster.send(primary, &format!("CONFIG SET rdb-key-save-delay {slow}"));
    cluster.ask_key(&format!("SET {0} {0}", witness.key))?;
    cluster.send(primary, "BGREWRITEAOF");
    run.advance_until(delay, |it| {
        (it.ledger.on_disk(primary) & witness.bit == 0)
            .then(|| format!("{primary} has not synced {}", witness.key))
    })?;
    run.cluster.send(primary, &format!("CONFIG SET {option}"));
    run.cluster.ask_key(&format!("DEL {}", witness.key))?;
    await_complete_aof(run, primary)
}

fn await_complete_aof(run: &mut Run, host: HostId) -> Performed {
    run.advance_until(SAVE_TIME, |cluster| {
        (!checks::has_complete_aof(&mut cluster.world, host))
            .then(|| format!("the rewrite of {host} does not end"))
    })
}
