//! Drills of slot migrations.

use shoal_simnet::HostId;
use shoal_simworld::{CLIENT_PORT, World};
use shoal_slots::{Slot, SlotSet};

use super::shard::{
    KEY_PREFIX, Performed, SHORT_STALL, Shard, ask, check_reply, id_of, replicas_of, stall,
};
use crate::harness::cluster::{Cluster, TIMEOUT};
use crate::harness::run::Run;
use crate::harness::setup::Persistence;

/// The target's shard deletes its copies.
pub(super) fn cancel_migration(run: &mut Run, shard: &Shard) -> Performed {
    let target = shard.migration_target(run);
    begin_held(run, shard, target)?;
    let is_canceled = ask(
        &mut run.cluster,
        shard.primary,
        "CLUSTER CANCELSLOTMIGRATIONS",
    )? == "OK";
    run.advance(SHORT_STALL)?;
    release(&mut run.cluster.world, target)?;
    await_sole_owner(
        run,
        shard.slot,
        if is_canceled { shard.primary } else { target },
    )
}

/// The source redirects for the keys that have moved, which keep their TTLs.
pub(super) fn migrate_key_by_key(run: &mut Run, _: &Shard) -> Performed {
    let cluster = &mut run.cluster;
    let [one, other] = ["one", "other"].map(|it| format!("{KEY_PREFIX}{it}{{open}}"));
    let (slot, world) = (Slot::of_key(one.as_bytes()), &cluster.world);
    let source = world.owner_of_slot(slot).expect("every slot has an owner");
    let target = cluster.pick(&mut run.draw, |host| {
        host != source && world.owns_slots(host)
    });
    let target = target.expect("the cluster has a second shard");
    let [source_id, target_id] = [source, target].map(|host| id_of(world, host));
    let migrate = |key| format!("MIGRATE {target} {CLIENT_PORT} {key} 0 5000");
    let steps = [
        (source, format!("SET {one} 1 EX 3600"), "OK"),
        (source, format!("SET {other} 2"), "OK"),
        (
            target,
            format!("CLUSTER SETSLOT {slot} IMPORTING {source_id}"),
            "OK",
        ),
        (
            source,
            format!("CLUSTER SETSLOT {slot} MIGRATING {target_id}"),
            "OK",
        ),
        (source, migrate(&one), "OK"),
        (source, format!("INCR {one}"), "ASK"),
        (source, format!("MGET {one} {other}"), "TRYAGAIN"),
        (target, format!("INCR {other}"), "MOVED"),
        (source, migrate(&other), "OK"),
        (
            target,
            format!("CLUSTER SETSLOT {slot} NODE {target_id}"),
            "OK",
        ),
        (
            source,
            format!("CLUSTER SETSLOT {slot} NODE {target_id}"),
            "OK",
        ),
        (target, format!("EXPIRE {one} 3700 GT"), "1"),
        (target, format!("GET {other}"), "2"),
    ];
    for (host, command, reply) in steps {
        check_reply(cluster, host, &command, reply)?;
    }
    await_sole_owner(run, slot, target)
}

/// Starts a migration while the target's replicas or its disk stall, and checks that the target
/// neither takes the slot nor shows its keys.
fn begin_held(run: &mut Run, shard: &Shard, target: HostId) -> Performed {
    let (cluster, slot) = (&mut run.cluster, shard.slot);
    let mut replicas = replicas_of(&cluster.world, target);
    // A synchronous target waits only for its sync set.
    replicas.retain(|it| {
        let [state] = cluster.world.peek_replication_info(*it, ["sync_state"]);
        state.is_none_or(|it| it == "member")
    });
    let stalls_disk = cluster.setup.persistence != Persistence::None && run.draw.one_in(2);
    match stalls_disk {
        true => cluster.world.suspend_disk(target),
        false => stall(cluster, &replicas),
    }
    ensure!(
        cluster.migrate(shard.primary, target, &SlotSet::from_iter([slot])),
        "the source refuses to migrate"
    );
    cluster.run_for(SHORT_STALL)?;
    ensure!(
        cluster.world.owner_of_slot(slot) == Some(shard.primary),
        "{target} has taken slot {slot} before its shard has stored the keys"
    );
    let keys = cluster
        .world
        .inspect(target, &["KEYS", &shard.key("marker")]);
    ensure!(
        keys.is_none_or(|it| it.as_items().is_none_or(<[_]>::is_empty)),
        "{target} shows keys that it imports"
    );
    Ok(())
}

/// Ends the stall of [`begin_held`].
fn release(world: &mut World, target: HostId) -> Performed {
    world.resume_disk(target)?;
    let mut replicas = replicas_of(world, target).into_iter();
    replicas.try_for_each(|replica| world.resume_replication(replica))
}

/// Waits until only the shard of `owner` has the slot, and its keys.
pub(super) fn await_sole_owner(run: &mut Run, slot: Slot, owner: HostId) -> Performed {
    let shard = run.cluster.shard_of(owner);
    run.advance_until(TIMEOUT, |Cluster { world, .. }| {
        let mut others = world.running_hosts().filter(|it| !shard.contains(it));
        let holder = others.find(|host| {
            world
                .data(*host)
                .is_some_and(|it| it.keyspace().count_keys_in_slot(slot) > 0)
        });
        (world.owner_of_slot(slot) != Some(owner) || holder.is_some())
            .then(|| format!("slot {slot} is not only at {owner}, but at {holder:?}"))
    })
}
