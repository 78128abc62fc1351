//! Regression scenarios for manual failover, candidate selection and stale role updates.

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_simnet::{Faults, HostId};
use shoal_simworld::{Loss, Options, SimError, World};

use super::{
    Prevention, Regression, check_failed, expect_ok, host, is_primary, replicate, reply_text,
    seconds, with_nodes,
};

/// A primary exits with `SHUTDOWN FAILOVER`. Its replica must take over without waiting for the
/// node timeout.
pub const PLANNED_SHUTDOWN: Regression = Regression {
    issue: "valkey 939",
    fault: "a planned shutdown of a primary causes the same outage as a crash",
    prevention: Prevention::Mutant("shutdown-failover-is-immediate"),
    options: Options::default,
    body: |world| {
        world.form_cluster(3)?;
        world.command(host(0), &["SHUTDOWN", "FAILOVER"]);
        world.run_until(Duration::from_millis(500), |world| is_primary(world, 3))
    },
};

/// `CLUSTER FAILOVER` is sent repeatedly, on a network with intercontinental latency. The
/// repetitions must not restart the failover.
pub const REPEATED_FAILOVER_COMMAND: Regression = Regression {
    issue: "valkey 3996",
    fault: "repeating CLUSTER FAILOVER delays or prevents the failover",
    prevention: Prevention::Mutant("one-failover-at-a-time"),
    options: || Options {
        faults: Faults {
            delay_min: Duration::from_millis(80),
            delay_max: Duration::from_millis(100),
            ..Faults::default()
        },
        ..Options::default()
    },
    body: |world| {
        world.form_cluster(3)?;
        for _ in 0..40 {
            reply_text(world, host(3), &["CLUSTER", "FAILOVER"])?;
            world.run_for(Duration::from_millis(50))?;
            if is_primary(world, 3) {
                return Ok(());
            }
        }
        Err(check_failed("no replica has taken over"))
    },
};

/// A replica moves to another shard, whose primary crashes before the replica has synced. The
/// replica still has the higher offset of its old shard, but must not win the election.
pub const DATA_OF_ANOTHER_SHARD: Regression = Regression {
    issue: "valkey 885",
    fault: "a replica is elected for its offset in another shard, and data is lost",
    prevention: Prevention::Mutant("data-before-election"),
    options: || with_nodes(7),
    body: |world| {
        move_without_sync(world)?;
        check_synced_replica_is_promoted(world)
    },
};

/// Like [`DATA_OF_ANOTHER_SHARD`], but the replica first restarts from an RDB of its old shard.
pub const DATA_OF_ANOTHER_SHARD_ON_DISK: Regression = Regression {
    issue: "valkey 885",
    fault: "a moved replica restarts from its old shard's RDB and is elected, and data is lost",
    prevention: Prevention::Mutant("data-before-election"),
    options: || Options {
        nodes: 7,
        conf: "cluster-replica-validity-factor 0\n".into(),
        ..Options::default()
    },
    body: |world| {
        move_without_sync(world)?;
        expect_ok(world, NEWCOMER, &["SAVE"])?;
        world.crash(NEWCOMER, Loss::Nothing);
        world.restart(NEWCOMER)?;
        world.run_for(seconds(1))?;
        check_synced_replica_is_promoted(world)
    },
};

const NEWCOMER: HostId = HostId(6);

/// Reassigns a replica with a high replication offset from the first shard to the second. The
/// replica cannot reach its new primary, so it keeps its old data.
fn move_without_sync(world: &mut World) -> Result<(), SimError> {
    world.form_cluster(3)?;
    let primary = host(1);
    reply_text(world, primary, &["SET", "{1}", "kept"])?;
    let long = "x".repeat(10_000);
    reply_text(world, host(0), &["SET", "{3}", &long])?;
    world.run_for(seconds(2))?;
    world.network_mut().isolate(NEWCOMER, [primary]);
    replicate(world, NEWCOMER, primary)?;
    world.run_for(Duration::from_millis(500))
}

fn check_synced_replica_is_promoted(world: &mut World) -> Result<(), SimError> {
    world.crash(host(1), Loss::Nothing);
    world.run_until(seconds(20), |world| is_primary(world, 4))?;
    match reply_text(world, host(4), &["GET", "{1}"])?.as_str() {
        "kept" => Ok(()),
        other => Err(check_failed(format!("the new primary replied {other:?}"))),
    }
}

/// A primary crashes long after losing the link to its replica. With
/// `cluster-replica-validity-factor 0`, the replica must take over despite its stale data.
pub const STALE_REPLICA: Regression = Regression {
    issue: "redis 2875",
    fault: "no replica takes over, because the data of the replica is too old",
    prevention: Prevention::Option("cluster-replica-validity-factor 0\n"),
    options: Options::default,
    body: |world| {
        world.form_cluster(3)?;
        world.network_mut().isolate(host(3), [host(0)]);
        world.run_for(seconds(45))?;
        world.crash(host(0), Loss::Nothing);
        world.run_until(seconds(10), |world| is_primary(world, 3))
    },
};

/// Heartbeats that a replica sent before its promotion arrive after its peers have learned of the
/// promotion. The peers must not treat it as a replica again.
pub const STALE_HEARTBEAT: Regression = Regression {
    issue: "valkey 1015",
    fault: "a stale heartbeat makes peers treat a new primary as a replica again",
    prevention: Prevention::Mutant("stale-heartbeat-is-ignored"),
    options: || with_nodes(12),
    body: |world| {
        world.form_cluster(3)?;
        world.run_for(seconds(2))?;
        let promoted = host(3);
        let others: Vec<_> = world
            .hosts()
            .into_iter()
            .filter(|host| *host != promoted)
            .collect();
        delay_packets(world, &[promoted], &others, seconds(1))?;
        expect_ok(world, promoted, &["CLUSTER", "FAILOVER"])?;
        let mut knowing = BTreeSet::new();
        stays(world, seconds(5), |world| {
            others.iter().all(|other| {
                let knows = world.gossip(*other).is_some_and(|gossip| {
                    let node = world
                        .id_of(promoted)
                        .and_then(|promoted| gossip.node(&promoted));
                    node.is_some_and(|node| node.is_primary())
                });
                if knows {
                    knowing.insert(*other);
                }
                knows || !knowing.contains(other)
            })
        })
    },
};

/// A primary crashes, and old heartbeats between its replicas arrive after one of them is promoted.
/// No replica may go back to following the crashed primary.
pub const STALE_HEARTBEAT_AMONG_REPLICAS: Regression = Regression {
    issue: "valkey 3468",
    fault: "a replica leaves the new primary, and follows the failed one again",
    prevention: Prevention::Mutant("replica-follows-new-primary"),
    options: || with_nodes(18),
    body: |world| {
        world.form_cluster(3)?;
        world.run_for(seconds(2))?;
        let (dead, replicas) = (host(0), [3, 6, 9, 12, 15].map(host));
        let followed = |world: &World, replica| world.gossip(replica)?.myself().primary;
        let former = world.id_of(dead);
        let epoch = |world: &World, host| world.gossip(host).map(|gossip| gossip.current_epoch());
        let before = epoch(world, dead);
        world.crash(dead, Loss::Nothing);
        // Wait until a replica starts an election.
        world.run_until(seconds(5), |world| {
            replicas
                .iter()
                .any(|replica| epoch(world, *replica) > before)
        })?;
        delay_packets(world, &replicas, &replicas, Duration::from_millis(900))?;
        world.run_for(seconds(8))?;
        let lost = replicas
            .iter()
            .find(|replica| followed(world, **replica) == former);
        lost.map_or(Ok(()), |replica| {
            Err(check_failed(format!(
                "{replica} follows the failed primary"
            )))
        })
    },
};

/// Adds the latency `by` to the links from `senders` to `receivers` for one second. Later packets
/// on other connections can overtake the delayed ones.
fn delay_packets(
    world: &mut World,
    senders: &[HostId],
    receivers: &[HostId],
    by: Duration,
) -> Result<(), SimError> {
    for sender in senders {
        for receiver in receivers {
            world.network_mut().slow_down(*sender, *receiver, by);
        }
    }
    world.run_for(seconds(1))?;
    world.network_mut().heal();
    Ok(())
}

/// Checks that `condition` holds throughout `time`.
fn stays(
    world: &mut World,
    time: Duration,
    mut condition: impl FnMut(&World) -> bool,
) -> Result<(), SimError> {
    match world.run_until(time, |world| !condition(world)) {
        Err(SimError::TimedOut) => Ok(()),
        Ok(()) => Err(check_failed(
            "a condition that must keep holding became false",
        )),
        other => other,
    }
}
