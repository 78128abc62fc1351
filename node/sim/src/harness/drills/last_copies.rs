//! Drills in which nodes must drop the last copy of some keys. The ledger checks that they set it
//! aside first, or keep it while they cannot.

use core::time::Duration;

use shoal_simworld::{Loss, World};

use super::shard::{Performed, Shard, check_reply, id_of, stores};
use super::slots::await_sole_owner;
use crate::harness::cluster::{Cluster, TIMEOUT};
use crate::harness::known::Excuse;
use crate::harness::recovery::{STARTUP, recover};
use crate::harness::run::Run;
use crate::harness::set_aside;

/// Gives one of three copies a wrong value. Only a managed primary gives way by itself.
pub(super) fn corrupt_memory(run: &mut Run, shard: &Shard) -> Performed {
    let (cluster, key) = (&mut run.cluster, shard.key("marker"));
    let host = match cluster.setup.management.is_some() && run.draw.one_in(2) {
        true => shard.primary,
        false => run.draw.pick(&shard.replicas),
    };
    cluster.has_wrong_value = true;
    cluster.excuse_for_files = Some(Excuse::FileAfterFault);
    cluster.note_fault_until(&[host], Duration::MAX);
    cluster.world.corrupt_memory(host, &["DEL", &key]);
    run.advance_until(TIMEOUT, |cluster| {
        (!stores(&cluster.world, host, &key)).then(|| format!("{host} keeps its wrong copy"))
    })?;
    let files = set_aside::files(&run.cluster);
    ensure!(
        matches!(&files[..], [(owner, _)] if *owner == host),
        "{host} had a wrong copy, and these files were set aside: {files:?}"
    );
    Ok(())
}

/// Restarts a primary once or twice with older data or none, while no replica may take over.
pub(super) fn roll_primary_back(run: &mut Run, shard: &Shard) -> Performed {
    let (primary, hosts) = (shard.primary, run.cluster.shard_of(shard.primary));
    run.cluster
        .send_all(&hosts, "CONFIG SET cluster-replica-no-failover yes");
    run.cluster
        .world
        .append_conf(primary, "cluster-lost-data-patience 1\n");
    for _ in 0..run.draw.pick(&[1, 1, 2]) {
        let cluster = &mut run.cluster;
        write_witness(cluster, shard)?;
        cluster.note_fault_until(&hosts, Duration::MAX);
        cluster.crash(primary, Loss::Unsynced);
        cluster.machine_mut(primary).disk_faulted = Some(Duration::ZERO);
        if run.draw.one_in(2) {
            cluster
                .world
                .lose_files(primary, |path| !path.starts_with("nodes.conf"));
            cluster.ledger.excuse(&cluster.world);
        }
        let obstacle = run.draw.below(3);
        for replica in &shard.replicas {
            let used = cluster.world.disk_used(*replica);
            match obstacle {
                0 => cluster.world.suspend_replication(*replica),
                1 => cluster.world.limit_disk(*replica, Some(used)),
                _ => {}
            }
        }
        cluster.start(primary)?;
        run.advance(STARTUP)?;
        if obstacle == 0 {
            // The new history gets longer than the one that it replaces.
            run.cluster.world.send_commands(
                primary,
                &[&["SET", &shard.key("bulk"), &"x".repeat(100_000)]],
            );
        }
        run.advance(Duration::from_secs(1))?;
        recover(run)?;
    }
    set_aside::bring_back(&mut run.cluster, 0)
}

/// Assigns a slot to another shard without its keys.
pub(super) fn steal_slot(run: &mut Run, shard: &Shard) -> Performed {
    let (thief, cluster, slot) = (shard.migration_target(run), &mut run.cluster, shard.slot);
    let id = id_of(&cluster.world, thief);
    let owner = id_of(&cluster.world, shard.primary);
    write_witness(cluster, shard)?;
    cluster.ledger.undo(cluster.ledger.select(|it| it == slot));
    check_reply(
        cluster,
        thief,
        &format!("CLUSTER SETSLOT {slot} IMPORTING {owner}"),
        "OK",
    )?;
    check_reply(
        cluster,
        thief,
        &format!("CLUSTER SETSLOT {slot} NODE {id}"),
        "OK",
    )?;
    await_sole_owner(run, slot, thief)?;
    ensure!(
        !set_aside::files(&run.cluster).is_empty(),
        "the keys of slot {slot} were not set aside"
    );
    set_aside::bring_back(&mut run.cluster, 0)
}

/// Writes a key of which the ledger demands a copy.
fn write_witness(cluster: &mut Cluster, shard: &Shard) -> Performed {
    let witness = shard.add_witness(cluster);
    cluster.ask_key(&format!("SET {0} {0}", witness.key))?;
    cluster
        .world
        .run_until(TIMEOUT, World::replicas_caught_up)?;
    cluster.ledger.replicated |= witness.bit;
    cluster.run_for(Duration::ZERO)
}
