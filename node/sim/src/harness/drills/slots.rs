//! Drills of slot migrations.

use shoal_simnet::HostId;
use shoal_simworld::CLIENT_PORT;
use shoal_slots::Slot;

use super::shard::{KEY_PREFIX, Performed, Shard, check_reply, id_of};
use crate::harness::cluster::{Cluster, TIMEOUT};
use crate::harness::run::Run;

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
