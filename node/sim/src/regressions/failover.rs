//! Regression scenarios for automatic failover. The first hosts are the primaries, and the others
//! are their replicas, assigned round-robin.

use core::time::Duration;

use shoal_simworld::{Loss, Options, World};

use super::{
    Prevention, Regression, expect_value, host, is_primary, replicate, reply_text, seconds,
    with_nodes,
};

/// A restarted replica that has not synced yet is empty, and must not replace its primary.
pub const EMPTY_REPLICA: Regression = Regression {
    issue: "valkey 4425",
    fault: "an empty replica is elected, and the shard's data is lost",
    prevention: Prevention::Mutant("data-before-election"),
    options: Options::default,
    body: |world| {
        world.form_cluster(3)?;
        let (key, primary, replica) = ("{0}", host(2), host(5));
        reply_text(world, primary, &["SET", key, "kept"])?;
        world.crash(replica, Loss::Nothing);
        world.network_mut().isolate(replica, [primary]);
        world.restart(replica)?;
        world.run_for(seconds(1))?;
        let hosts = world.hosts();
        world.network_mut().isolate(primary, hosts);
        world.run_for(seconds(15))?;
        world.network_mut().heal();
        world.run_until(seconds(60), World::is_fully_healthy)?;
        let owner = world.owner_of(key.as_bytes()).unwrap_or(primary);
        expect_value(world, owner, key, "kept")
    },
};

/// A primary without persistence restarts empty before its failure is detected. Its replica still
/// has the data, and must not lose it in a full resync.
pub const EMPTY_PRIMARY: Regression = Regression {
    issue: "valkey 579",
    fault: "a primary restarts empty, and a full resync wipes its replicas",
    prevention: Prevention::Default("cluster-lost-data-patience 0\n"),
    options: Options::default,
    body: |world| {
        world.form_cluster(3)?;
        let (key, primary) = ("{0}", host(2));
        reply_text(world, primary, &["SET", key, "kept"])?;
        world.run_for(seconds(2))?;
        world.crash(primary, Loss::Nothing);
        world.restart(primary)?;
        world.run_for(seconds(1))?;
        world.run_until(seconds(60), World::is_fully_healthy)?;
        let owner = world.owner_of(key.as_bytes()).unwrap_or(primary);
        expect_value(world, owner, key, "kept")
    },
};

/// A primary bumps its epoch and crashes before its replica learns of that, so every voter has a
/// newer configuration than the candidate. The replica must still be elected.
pub const OUTDATED_CANDIDATE: Regression = Regression {
    issue: "valkey 2169",
    fault: "voters reject a candidate with a stale config epoch indefinitely",
    prevention: Prevention::Mutant("outdated-candidate-gets-update"),
    options: Options::default,
    body: |world| {
        world.form_cluster(3)?;
        let (primary, replica) = (host(0), host(3));
        world.network_mut().isolate(replica, [primary]);
        reply_text(world, primary, &["CLUSTER", "BUMPEPOCH"])?;
        world.run_for(seconds(1))?;
        world.crash(primary, Loss::Nothing);
        world.run_until(seconds(30), |world| is_primary(world, 3))
    },
};

/// A primary with two replicas at the same offset crashes, and only two voters remain. One replica
/// must be elected promptly, without a split vote.
pub const EQUAL_REPLICAS: Regression = Regression {
    issue: "valkey 762",
    fault: "replicas with equal offsets split the vote",
    prevention: Prevention::Mutant("replica-rank-tiebreak"),
    options: || with_nodes(9),
    body: |world| {
        world.form_cluster(3)?;
        world.run_for(seconds(2))?;
        world.crash(host(0), Loss::Nothing);
        world.run_until(seconds(5), |world| {
            is_primary(world, 3) || is_primary(world, 6)
        })
    },
};

/// Nine of twenty primaries crash at once. Each voter has only one vote per epoch, yet all nine
/// replicas must be elected promptly.
pub const SPLIT_VOTES: Regression = Regression {
    issue: "redis 9797",
    fault: "replicas of shards that fail together split the vote",
    prevention: Prevention::Mutant("shards-take-turns"),
    options: || with_nodes(40),
    body: |world| {
        *world = World::preconfigured(world.seed(), world.options().clone(), 20)?;
        world.run_until(seconds(30), World::is_fully_healthy)?;
        (0..9).for_each(|number| world.crash(host(number), Loss::Nothing));
        world.run_until(seconds(8), |world| {
            (20..29).all(|number| is_primary(world, number))
        })
    },
};

/// A short node timeout must result in a short failover.
pub const SHORT_NODE_TIMEOUT: Regression = Regression {
    issue: "redis 5955",
    fault: "failover takes at least a second, regardless of the node timeout",
    prevention: Prevention::Default("cluster-election-early-start no\n"),
    options: || Options {
        node_timeout: Duration::from_millis(300),
        ..Options::default()
    },
    body: |world| {
        world.form_cluster(3)?;
        world.crash(host(0), Loss::Nothing);
        world.run_until(Duration::from_millis(900), |world| is_primary(world, 3))
    },
};

/// Two primaries crash, and their replicas cannot reach each other, so both request votes in the
/// same epoch. The loser must retry promptly.
pub const SHARED_EPOCH: Regression = Regression {
    issue: "valkey 1640",
    fault: "two candidates use the same epoch, and the loser waits four node timeouts to retry",
    prevention: Prevention::Mutant("votes-are-asked-for-again"),
    options: || with_nodes(10),
    body: |world| {
        world.form_cluster(5)?;
        world.run_for(seconds(2))?;
        world.network_mut().isolate(host(5), [host(6)]);
        world.crash(host(0), Loss::Nothing);
        world.crash(host(1), Loss::Nothing);
        world.run_until(seconds(6), |world| {
            is_primary(world, 5) && is_primary(world, 6)
        })
    },
};

/// A replica is isolated when its primary is marked FAIL, so it misses the FAIL message. The
/// replica must still take over.
///
/// Nine of twenty primaries crash in this scenario. Marking a node FAIL therefore needs a failure
/// report from every surviving primary.
pub const MISSED_FAIL: Regression = Regression {
    issue: "valkey 2181",
    fault: "a replica never learns that its primary has failed",
    prevention: Prevention::Mutant("fail-is-resent"),
    options: || with_nodes(40),
    body: |world| {
        *world = World::preconfigured(world.seed(), world.options().clone(), 20)?;
        world.run_until(seconds(30), World::is_fully_healthy)?;
        (0..9).for_each(|number| world.crash(host(number), Loss::Nothing));
        world.run_for(Duration::from_millis(1500))?;
        let hosts = world.hosts();
        world.network_mut().isolate(host(20), hosts);
        world.run_until(seconds(10), |world| {
            (21..29).all(|number| is_primary(world, number))
        })?;
        world.network_mut().heal();
        world.run_until(seconds(10), |world| is_primary(world, 20))
    },
};

/// Two former primaries return after successive failovers in their shard. Both must become replicas
/// of the current primary.
pub const SECOND_PRIMARY: Regression = Regression {
    issue: "valkey 2261",
    fault: "a shard has two primaries, one of them without slots",
    prevention: Prevention::Mutant("emptied-shard-follows-new-owner"),
    options: || Options {
        nodes: 7,
        conf: "cluster-allow-replica-migration no\n".into(),
        ..Options::default()
    },
    body: |world| {
        world.form_cluster(3)?;
        let [first, second, third] = [host(0), host(3), host(6)];
        replicate(world, third, host(1))?;
        world.crash(first, Loss::Nothing);
        world.run_until(seconds(20), |world| is_primary(world, second.0))?;
        replicate(world, third, second)?;
        world.run_until(seconds(20), |world| world.is_in_sync(third))?;
        world.run_for(seconds(2))?;
        world.crash(second, Loss::Nothing);
        world.run_until(seconds(20), |world| is_primary(world, third.0))?;
        world.restart(first)?;
        world.restart(second)?;
        world.run_until(seconds(30), |world| {
            let third = world.id_of(third);
            [first, second].into_iter().all(|host| {
                let gossip = world.gossip(host);
                gossip.is_some_and(|gossip| gossip.myself().primary == third)
            })
        })
    },
};
