//! Who takes over when an operator, or an ending primary, says so; and who copies whom afterwards.

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_simnet::{Faults, HostId};

use super::{Prevention, Tale, answer, copy, host, is_primary, must, seconds, wrong};
use crate::disk::Loss;
use crate::world::{Options, Stuck, World};

/// A machine is going to be updated.
pub(super) const PLANNED_END: Tale = Tale {
    issue: "valkey 939",
    fault: "a primary that ends as planned is missed like one that crashed",
    prevention: Prevention::Mutant("heirs-do-not-wait"),
    options: Options::default,
    play: |world| {
        world.form_cluster(3)?;
        world.command(host(0), &["SHUTDOWN", "FAILOVER"]);
        world.run_until(Duration::from_millis(500), |world| is_primary(world, 3))
    },
};

/// Two tools want the same failover, and insist. A packet takes so long as between two continents.
pub(super) const DOUBLED_REQUEST: Tale = Tale {
    issue: "valkey 3996",
    fault: "a failover that is asked for twice takes longer, or never happens",
    prevention: Prevention::Mutant("one-failover-at-a-time"),
    options: || Options {
        faults: Faults {
            delay_min: Duration::from_millis(80),
            delay_max: Duration::from_millis(100),
            ..Faults::default()
        },
        ..Options::default()
    },
    play: |world| {
        world.form_cluster(3)?;
        for _ in 0..40 {
            answer(world, host(3), &["CLUSTER", "FAILOVER"])?;
            world.run_for(Duration::from_millis(50))?;
            if is_primary(world, 3) {
                return Ok(());
            }
        }
        Err(wrong("no replica has taken over"))
    },
};

/// A replica has moved to another shard, whose primary dies before it has sent anything. Its old shard had more to say.
pub(super) const DATA_OF_ANOTHER_SHARD: Tale = Tale {
    issue: "valkey 885",
    fault: "a replica wins by its offset in the stream of another shard, and the data is lost",
    prevention: Prevention::Mutant("data-before-election"),
    options: || Options {
        nodes: 7,
        ..Options::default()
    },
    play: |world| {
        move_without_a_copy(world)?;
        its_own_replica_succeeds(world)
    },
};

/// The same, and the replica is restarted before. What is on its disk is still that of its old shard.
pub(super) const DATA_OF_ANOTHER_SHARD_ON_DISK: Tale = Tale {
    issue: "valkey 885",
    fault: "a replica that has moved is restarted, takes its old data for that of its shard, and the data is lost",
    prevention: Prevention::Mutant("data-before-election"),
    options: || Options {
        nodes: 7,
        conf: "cluster-replica-validity-factor 0\n".into(),
        ..Options::default()
    },
    play: |world| {
        move_without_a_copy(world)?;
        must(world, NEWCOMER, &["SAVE"])?;
        world.crash(NEWCOMER, Loss::Nothing);
        world.restart(NEWCOMER)?;
        world.run_for(seconds(1))?;
        its_own_replica_succeeds(world)
    },
};

const NEWCOMER: HostId = HostId(6);

/// A replica with much data of the first shard joins the second one, whose primary it cannot reach.
fn move_without_a_copy(world: &mut World) -> Result<(), Stuck> {
    world.form_cluster(3)?;
    let primary = host(1);
    answer(world, primary, &["SET", "{1}", "kept"])?;
    let long = "x".repeat(10_000);
    answer(world, host(0), &["SET", "{3}", &long])?;
    world.run_for(seconds(2))?;
    world.network_mut().isolate(NEWCOMER, [primary]);
    copy(world, NEWCOMER, primary)?;
    world.run_for(Duration::from_millis(500))
}

fn its_own_replica_succeeds(world: &mut World) -> Result<(), Stuck> {
    world.crash(host(1), Loss::Nothing);
    world.run_until(seconds(20), |world| is_primary(world, 4))?;
    match answer(world, host(4), &["GET", "{1}"])?.as_str() {
        "kept" => Ok(()),
        other => Err(wrong(format!("the new primary answers {other:?}"))),
    }
}

/// A replica has not heard its primary for long when that dies, and the operator prefers old data to none.
pub(super) const OLD_DATA: Tale = Tale {
    issue: "redis 2875",
    fault: "no replica takes over, because the data of the replica is too old",
    prevention: Prevention::Option("cluster-replica-validity-factor 0\n"),
    options: Options::default,
    play: |world| {
        world.form_cluster(3)?;
        world.network_mut().isolate(host(3), [host(0)]);
        world.run_for(seconds(45))?;
        world.crash(host(0), Loss::Nothing);
        world.run_until(seconds(10), |world| is_primary(world, 3))
    },
};

/// What a replica says about itself is under way when it becomes a primary, and arrives when every peer knows better.
pub(super) const NEWS_FROM_BEFORE: Tale = Tale {
    issue: "valkey 1015",
    fault: "a new primary is a replica again, for those who hear old news of it",
    prevention: Prevention::Mutant("old-news-are-old"),
    options: || Options {
        nodes: 12,
        ..Options::default()
    },
    play: |world| {
        world.form_cluster(3)?;
        world.run_for(seconds(2))?;
        let heir = host(3);
        let others: Vec<_> = world
            .hosts()
            .into_iter()
            .filter(|host| *host != heir)
            .collect();
        speak_late(world, &[heir], &others, seconds(1))?;
        must(world, heir, &["CLUSTER", "FAILOVER"])?;
        let mut knowing = BTreeSet::new();
        stays(world, seconds(5), |world| {
            others.iter().all(|other| {
                let knows = world.gossip(*other).is_some_and(|gossip| {
                    let node = world.id_of(heir).and_then(|heir| gossip.node(&heir));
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

/// The same, and it is the other replica of the shard that hears it, when the old primary is dead.
pub(super) const BACK_TO_THE_DEAD: Tale = Tale {
    issue: "valkey 3468",
    fault: "a replica leaves the new primary, and follows the dead one again",
    prevention: Prevention::Mutant("stragglers-return"),
    options: || Options {
        nodes: 18,
        ..Options::default()
    },
    play: |world| {
        world.form_cluster(3)?;
        world.run_for(seconds(2))?;
        let (dead, replicas) = (host(0), [3, 6, 9, 12, 15].map(host));
        let followed = |world: &World, replica| world.gossip(replica)?.myself().primary;
        let former = world.id_of(dead);
        let epoch = |world: &World, host| world.gossip(host).map(|gossip| gossip.current_epoch());
        let before = epoch(world, dead);
        world.crash(dead, Loss::Nothing);
        // Until one of them asks for votes.
        world.run_until(seconds(5), |world| {
            replicas
                .iter()
                .any(|replica| epoch(world, *replica) > before)
        })?;
        speak_late(world, &replicas, &replicas, Duration::from_millis(900))?;
        world.run_for(seconds(8))?;
        let lost = replicas
            .iter()
            .find(|replica| followed(world, **replica) == former);
        lost.map_or(Ok(()), |replica| {
            Err(wrong(format!("{replica} follows the dead")))
        })
    },
};

/// Whatever these say to those in the next second takes so long. What they say later does not, on other connections.
fn speak_late(
    world: &mut World,
    speakers: &[HostId],
    listeners: &[HostId],
    by: Duration,
) -> Result<(), Stuck> {
    for speaker in speakers {
        for listener in listeners {
            world.network_mut().slow_down(*speaker, *listener, by);
        }
    }
    world.run_for(seconds(1))?;
    world.network_mut().heal();
    Ok(())
}

/// Something has to be true, and remain so for a while.
fn stays(
    world: &mut World,
    time: Duration,
    mut is_so: impl FnMut(&World) -> bool,
) -> Result<(), Stuck> {
    match world.run_until(time, |world| !is_so(world)) {
        Err(Stuck::TimedOut) => Ok(()),
        Ok(()) => Err(wrong("it was so, and is not any more")),
        other => other,
    }
}
