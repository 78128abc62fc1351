//! Regression scenarios for membership and node addresses.

use core::time::Duration;

use shoal_simworld::{Loss, Options, SimError, World};
use shoal_slots::NodeId;

use super::{
    Prevention, Regression, check_failed, host, meet, reply_text, running_id, seconds, with_nodes,
};

/// `CLUSTER FORGET` is sent to only one node. All nodes must forget the removed node, and gossip
/// must not add it again after the one-minute blacklist expires.
pub const FORGET_ON_ONE_NODE: Regression = Regression {
    issue: "redis 10861",
    fault: "gossip re-adds a node after CLUSTER FORGET on a single node",
    prevention: Prevention::Mutant("forget-is-propagated"),
    options: Options::default,
    body: |world| {
        world.form_cluster(3)?;
        let gone = running_id(world, host(5))?;
        world.crash(host(5), Loss::Nothing);
        reply_text(world, host(0), &["CLUSTER", "FORGET", &gone.to_string()])?;
        world.run_for(seconds(120))?;
        forgotten_by_all(world, &gone)
    },
};

fn forgotten_by_all(world: &World, gone: &NodeId) -> Result<(), SimError> {
    let knows = |number: &u32| {
        let gossip = world.gossip(host(*number));
        gossip.is_some_and(|gossip| gossip.node(gone).is_some())
    };
    match (0..5).find(knows) {
        None => Ok(()),
        Some(number) => Err(check_failed(format!(
            "{} still knows the forgotten node",
            host(number)
        ))),
    }
}

/// `CLUSTER FORGET` removes a node that is still running and still knows all other nodes. The
/// removed node must not rejoin by itself.
pub const FORGOTTEN_WHILE_RUNNING: Regression = Regression {
    issue: "valkey 2788",
    fault: "a running node rejoins by itself after CLUSTER FORGET",
    prevention: Prevention::Mutant("meet-needs-command"),
    options: Options::default,
    body: |world| {
        world.form_cluster(3)?;
        let gone = running_id(world, host(5))?;
        reply_text(world, host(0), &["CLUSTER", "FORGET", &gone.to_string()])?;
        world.run_for(seconds(600))?;
        forgotten_by_all(world, &gone)
    },
};

/// A new node joins after a primary has crashed, and learns of that primary only from its replica.
/// The new node must put both in the same shard.
pub const SHARD_OF_FAILED_PRIMARY: Regression = Regression {
    issue: "valkey 2090",
    fault: "a new node permanently puts a replica and its failed primary in different shards",
    prevention: Prevention::Mutant("shard-id-from-replica"),
    options: || with_nodes(3),
    body: |world| {
        world.form_cluster(1)?;
        let old = running_id(world, host(2))?;
        reply_text(world, host(2), &["CLUSTER", "RESET", "HARD"])?;
        reply_text(world, host(1), &["CLUSTER", "FORGET", &old.to_string()])?;
        world.run_for(seconds(2))?;
        world.crash(host(0), Loss::Nothing);
        meet(world, host(2), host(1))?;
        world.run_until(seconds(30), |world| {
            let shards = world.gossip(host(2)).map(|gossip| {
                let others = gossip.nodes().filter(|node| node.id != gossip.my_id());
                others.map(|node| node.shard).collect::<Vec<_>>()
            });
            matches!(shards.as_deref(), Some([one, other]) if one == other)
        })
    },
};

/// A replica is reset with `CLUSTER RESET SOFT`, which keeps its node ID, and rejoins as a primary.
/// It must have a new shard ID.
pub const SHARD_OF_RESET_REPLICA: Regression = Regression {
    issue: "valkey 2989",
    fault: "a replica that was reset stays in its shard, which then has two primaries",
    prevention: Prevention::Mutant("reset-leaves-the-shard"),
    options: Options::default,
    body: |world| {
        world.form_cluster(3)?;
        let (primary, replica) = (host(0), host(3));
        reply_text(world, replica, &["CLUSTER", "RESET", "SOFT"])?;
        meet(world, replica, host(1))?;
        let replica = world.id_of(replica);
        world.run_until(seconds(30), |world| {
            let view = world.gossip(primary);
            let other = view.and_then(|gossip| gossip.node(&replica?));
            let mine = view.map(|gossip| gossip.myself().shard);
            other.is_some_and(|other| other.is_primary() && Some(other.shard) != mine)
        })
    },
};

/// Ten of 21 primaries crash. Each surviving node must try to reconnect to each of them at most
/// once per second on average.
pub const RECONNECT_STORM: Regression = Regression {
    issue: "valkey 2122",
    fault: "surviving nodes waste CPU reconnecting to failed nodes",
    prevention: Prevention::Mutant("reconnect-backoff"),
    options: || Options {
        nodes: 21,
        node_timeout: seconds(15),
        ..Options::default()
    },
    body: |world| {
        *world = World::preconfigured(world.seed(), world.options().clone(), 21)?;
        world.run_until(seconds(60), World::is_fully_healthy)?;
        (0..10).for_each(|number| world.crash(host(number), Loss::Nothing));
        world.run_for(seconds(60))?;
        let (before, time) = (world.traffic(), 60);
        world.run_for(seconds(time))?;
        let pairs = 11 * 10;
        match world.traffic().since(before).dials / pairs {
            each if each <= time => Ok(()),
            each => Err(check_failed(format!(
                "{each} connection attempts per node pair in {time} s"
            ))),
        }
    },
};

/// The receiver of a MEET crashes before it has saved the sender in nodes.conf. The two nodes must
/// still end up knowing each other.
pub const CRASH_DURING_MEET: Regression = Regression {
    issue: "valkey 1307",
    fault: "CLUSTER MEET returns OK, but only one of the two nodes knows the other",
    prevention: Prevention::Mutant("meet-is-repeated"),
    options: || with_nodes(2),
    body: |world| {
        meet(world, host(0), host(1))?;
        while !has_met(world, 0) {
            world.run_for(Duration::from_micros(50))?;
        }
        world.crash(host(1), Loss::Unsynced);
        world.restart(host(1))?;
        world.run_until(seconds(20), |world| has_met(world, 0) && has_met(world, 1))
    },
};

fn has_met(world: &World, number: u32) -> bool {
    let gossip = world.gossip(host(number));
    gossip.is_some_and(|gossip| {
        gossip.nodes().len() == 2 && gossip.nodes().all(|node| !node.handshake)
    })
}

/// An operator sends `CLUSTER MEET` with the address of a cluster that has a different
/// `cluster-name`. The two clusters must not merge.
pub const TWO_CLUSTERS: Regression = Regression {
    issue: "redis 2472",
    fault: "two clusters merge, and half of the data is lost",
    prevention: Prevention::Mutant("cluster-name-is-checked"),
    options: || with_nodes(2),
    body: |world| {
        // The two separate clusters both claim all slots, so disable the invariant that a slot has
        // only one primary per epoch.
        world.allow_epoch_conflicts();
        for (number, name) in [(0, "one"), (1, "other")] {
            let all = ["CLUSTER", "ADDSLOTSRANGE", "0", "16383"];
            reply_text(world, host(number), &all)?;
            let name = ["CONFIG", "SET", "cluster-name", name];
            reply_text(world, host(number), &name)?;
        }
        meet(world, host(0), host(1))?;
        world.run_for(seconds(30))?;
        let alone = |number: u32| {
            let gossip = world.gossip(host(number));
            gossip.is_some_and(|gossip| gossip.slot_count_of(&gossip.my_id()) == 16384)
        };
        if alone(0) && alone(1) {
            Ok(())
        } else {
            Err(check_failed("one cluster took over the other's slots"))
        }
    },
};

/// Two replicas restart, each with the other's address, as can happen to containers. The primaries
/// must learn the new addresses.
pub const SWAPPED_ADDRESSES: Regression = Regression {
    issue: "redis 4289",
    fault: "nodes that restart with new addresses stay unreachable",
    prevention: Prevention::Mutant("ping-updates-address"),
    options: Options::default,
    body: |world| {
        world.form_cluster(3)?;
        let (one, other) = (host(3), host(4));
        world.crash(one, Loss::Nothing);
        world.crash(other, Loss::Nothing);
        world.swap_addresses(one, other);
        world.restart(one)?;
        world.restart(other)?;
        world.run_for(seconds(5))?;
        world.run_until(seconds(60), World::is_fully_healthy)?;
        let (ip, id) = (one.to_string(), world.id_of(one));
        let knows = |number: &u32| {
            let node = id.and_then(|id| world.gossip(host(*number))?.node(&id));
            node.is_some_and(|node| node.address.ip == ip)
        };
        if (0..3).all(|number| knows(&number)) {
            Ok(())
        } else {
            Err(check_failed(format!(
                "a primary has a stale address for the node at {ip}"
            )))
        }
    },
};
