//! Regression scenarios for slot migration and conflicting slot claims.

use shoal_simnet::HostId;
use shoal_simworld::{Loss, Options, SimError, World};
use shoal_slots::Slot;

use super::{
    Prevention, Regression, check_failed, expect_ok, expect_value, host, is_primary, meet,
    reply_text, running_id, seconds, with_nodes,
};

/// The source crashes during a key-by-key migration. Its promoted replica must redirect with `ASK`.
pub const FAILOVER_DURING_MIGRATION: Regression = Regression {
    issue: "redis 6339",
    fault: "a failover during resharding loses the slot's migrating state",
    prevention: Prevention::Mutant("replicas-know-open-slots"),
    options: Options::default,
    body: |world| {
        world.form_cluster(3)?;
        let (source, target) = begin_move(world)?;
        world.crash(source, Loss::Nothing);
        world.run_until(seconds(20), |world| {
            world.owner_of(KEY).is_some_and(|owner| owner != source)
        })?;
        world.run_for(seconds(5))?;
        let owner = world.owner_of(KEY).unwrap_or(source);
        let reply = reply_text(world, owner, &["GET", "{user}"])?;
        let expected = format!("ASK {} {target}:7000", Slot::of_key(KEY));
        if reply == expected {
            Ok(())
        } else {
            Err(check_failed(format!("{owner} replied {reply:?}")))
        }
    },
};

/// `SETSLOT NODE` reaches the source of a migration, but never the target. The target must still
/// become the owner of the slot.
pub const UNOWNED_SLOT: Regression = Regression {
    issue: "redis 7116",
    fault: "a slot is left without an owner, and source and target redirect to each other",
    prevention: Prevention::Mutant("importer-takes-released-slot"),
    options: Options::default,
    body: |world| {
        world.form_cluster(3)?;
        let (source, target) = begin_move(world)?;
        set_slot(world, source, "NODE", target)?;
        world.run_until(seconds(20), |world| world.owner_of(KEY) == Some(target))?;
        world.run_for(seconds(1))?;
        expect_value(world, target, "{user}", "here")
    },
};

/// Two nodes with equal epochs are assigned overlapping slots before they meet. They must then
/// agree on one owner for each slot.
pub const TWO_OWNERS: Regression = Regression {
    issue: "redis 3776",
    fault: "nodes permanently disagree about the owner of a slot",
    prevention: Prevention::Mutant("epoch-collision-is-resolved"),
    options: || with_nodes(2),
    body: |world| {
        world.allow_epoch_conflicts();
        for (number, first, last) in [(0, "0", "9000"), (1, "8000", "16383")] {
            reply_text(
                world,
                host(number),
                &["CLUSTER", "ADDSLOTSRANGE", first, last],
            )?;
        }
        meet(world, host(0), host(1))?;
        world.run_for(seconds(5))?;
        world.run_until(seconds(30), World::is_healthy)
    },
};

/// A slot moves to a new owner. Before a third node learns of the move, the old owner bumps its
/// config epoch. The third node must still accept the new owner.
pub const EPOCH_BUMP_OF_OLD_OWNER: Regression = Regression {
    issue: "redis 12336",
    fault: "a node permanently maps a slot to its old owner",
    prevention: Prevention::Mutant("unclaimed-slot-is-released"),
    options: Options::default,
    body: |world| {
        world.form_cluster(3)?;
        let (source, target) = begin_move(world)?;
        let third = host(3 - source.0 - target.0);
        let shard = [target, host(target.0 + 3)];
        world.network_mut().isolate(third, shard);
        set_slot(world, target, "NODE", target)?;
        set_slot(world, source, "NODE", target)?;
        reply_text(world, source, &["CLUSTER", "BUMPEPOCH"])?;
        world.run_for(seconds(1))?;
        world.network_mut().heal();
        world.run_until(seconds(20), |world| {
            let gossip = world.gossip(third);
            let owner = gossip.and_then(|gossip| gossip.slot_owner(Slot::of_key(KEY)));
            owner.is_some() && owner == world.id_of(target)
        })
    },
};

/// A migration is aborted while a replica of the source is down. After its full resync, the replica
/// must no longer show the slot as migrating.
pub const ABORTED_MIGRATION: Regression = Regression {
    issue: "valkey 998",
    fault: "a slot stays in the migrating state on a replica, and no command clears it",
    prevention: Prevention::Mutant("resync-clears-open-slots"),
    options: Options::default,
    body: |world| {
        world.form_cluster(3)?;
        let (source, _) = begin_move(world)?;
        let replica = host(source.0 + 3);
        world.run_until(seconds(5), |world| is_open(world, replica))?;
        world.crash(replica, Loss::Nothing);
        let slot = Slot::of_key(KEY).to_string();
        reply_text(world, source, &["CLUSTER", "SETSLOT", &slot, "STABLE"])?;
        world.restart(replica)?;
        world.run_until(seconds(20), |world| {
            world.is_in_sync(replica) && !is_open(world, replica)
        })
    },
};

/// The target stores a key, but `MIGRATE` times out, so the source keeps the key too. A retry of
/// `MIGRATE` must succeed.
pub const MIGRATE_TIMEOUT: Regression = Regression {
    issue: "redis 1616",
    fault: "a migration cannot finish after MIGRATE times out, because both nodes have the key",
    prevention: Prevention::Mutant("second-arrivals-are-fine"),
    options: Options::default,
    body: |world| {
        world.form_cluster(3)?;
        let owner = world.owner_of(KEY).unwrap_or(host(0));
        expect_ok(world, owner, &["SET", "{user}:1", "here"])?;
        let (source, target) = open_slot(world)?;
        // Establish the `MIGRATE` connection before the link is slowed.
        move_key(world, source, target, "{user}:1")?;
        world.network_mut().slow_down(target, source, seconds(2));
        let lost = move_key(world, source, target, "{user}")?;
        if lost == "OK" {
            return Err(check_failed(
                "MIGRATE succeeded although it should have timed out",
            ));
        }
        world.network_mut().heal();
        world.run_for(seconds(3))?;
        match move_key(world, source, target, "{user}")?.as_str() {
            "OK" => Ok(()),
            refusal => Err(check_failed(refusal)),
        }
    },
};

/// An operator assigns a slot with `SETSLOT NODE` but without `IMPORTING`, so the new owner has no
/// reason to bump its epoch. All nodes must still agree on the new owner.
pub const SETSLOT_WITHOUT_IMPORTING: Regression = Regression {
    issue: "redis 2969",
    fault: "nodes have different slot maps after resharding",
    prevention: Prevention::Mutant("import-takes-slots-from-no-owner"),
    options: Options::default,
    body: |world| {
        world.form_cluster(3)?;
        let (source, target) = (host(1), host(0));
        let id = running_id(world, target)?;
        for node in [source, target] {
            let words = ["CLUSTER", "SETSLOT", "9000", "NODE", &id.to_string()];
            expect_ok(world, node, &words)?;
        }
        let slot = Slot::new(9000);
        world.run_until(seconds(20), |world| {
            world.hosts().into_iter().all(|host| {
                let gossip = world.gossip(host);
                gossip.and_then(|gossip| gossip.slot_owner(slot?)) == Some(id)
            })
        })
    },
};

/// A primary migrates all its slots away. With `cluster-allow-replica-migration no`, it must remain
/// a primary.
pub const EMPTIED_PRIMARY: Regression = Regression {
    issue: "redis 3083",
    fault: "a primary becomes a replica because its last slot was moved",
    prevention: Prevention::Option("cluster-allow-replica-migration no\n"),
    options: Options::default,
    body: |world| {
        world.form_cluster(3)?;
        let (source, target) = (host(0), host(1));
        let id = running_id(world, target)?;
        let range = ["SLOTSRANGE", "0", "5460", "NODE", &id.to_string()];
        let words = [&["CLUSTER", "MIGRATESLOTS"], range.as_slice()].concat();
        expect_ok(world, source, &words)?;
        world.run_until(seconds(20), |world| {
            let gossip = world.gossip(source);
            gossip.is_some_and(|gossip| gossip.slot_count_of(&gossip.my_id()) == 0)
        })?;
        world.run_for(seconds(10))?;
        if is_primary(world, source.0) {
            Ok(())
        } else {
            Err(check_failed(format!("{source} became a replica")))
        }
    },
};

fn is_open(world: &World, host: HostId) -> bool {
    let gossip = world.gossip(host);
    gossip.is_some_and(|gossip| gossip.migrating().next().is_some())
}

const KEY: &[u8] = b"{user}";

/// Starts a key-by-key migration of the slot of [`KEY`], and moves that key. Returns the source and
/// the target.
fn begin_move(world: &mut World) -> Result<(HostId, HostId), SimError> {
    let (source, target) = open_slot(world)?;
    move_key(world, source, target, "{user}")?;
    Ok((source, target))
}

/// Creates [`KEY`] and opens its slot for migration. Returns the source and the target.
fn open_slot(world: &mut World) -> Result<(HostId, HostId), SimError> {
    let source = world
        .owner_of(KEY)
        .ok_or_else(|| check_failed("no node owns the key's slot"))?;
    let target = host((source.0 + 1) % 3);
    reply_text(world, source, &["SET", "{user}", "here"])?;
    set_slot(world, target, "IMPORTING", source)?;
    set_slot(world, source, "MIGRATING", target)?;
    Ok((source, target))
}

fn move_key(
    world: &mut World,
    source: HostId,
    target: HostId,
    key: &str,
) -> Result<String, SimError> {
    let ip = target.to_string();
    let words = ["MIGRATE", &ip, "7000", key, "0", "1000"];
    reply_text(world, source, &words)
}

fn set_slot(world: &mut World, at: HostId, word: &str, other: HostId) -> Result<(), SimError> {
    let slot = Slot::of_key(KEY).to_string();
    let id = world.id_of(other).map(|id| id.to_string());
    let words = ["CLUSTER", "SETSLOT", &slot, word, &id.unwrap_or_default()];
    expect_ok(world, at, &words)
}
