//! The outcome and duration of failovers, over many seeds.

use core::time::Duration;

use shoal_sim::{HostId, World};

use crate::support::{A, B, C, D, OK, WorldExt, cluster, formed, preconfigured};

/// Runs until `done` holds, and fails with the seed and the log otherwise.
#[track_caller]
fn run_until_or_panic(world: &mut World, limit_secs: u64, done: impl FnMut(&World) -> bool) {
    if let Err(error) = world.run_until(Duration::from_secs(limit_secs), done) {
        panic!("seed {}: {error}\n{}", world.seed(), world.log());
    }
}

#[test]
fn crashed_primary_is_replaced_and_rejoins_as_replica() {
    for seed in 0..20 {
        let mut world = formed(seed, 6, 3, "");
        let victim = world.owner_of(b"user:1").expect("the slot has an owner");
        let before = world.elapsed();
        world.kill(victim);
        run_until_or_panic(&mut world, 10, |world| {
            world
                .owner_of(b"user:1")
                .is_some_and(|owner| owner != victim)
        });
        let took = world.elapsed() - before;
        assert!(
            took < Duration::from_millis(5000),
            "seed {seed}: took {took:?}"
        );

        world.restart(victim).expect("nodes.conf is readable");
        run_until_or_panic(&mut world, 20, |world| {
            world
                .gossip(victim)
                .is_some_and(|gossip| gossip.myself().is_replica())
                && world.is_in_sync(victim)
                && world.is_healthy()
        });
    }
}

#[test]
fn shutdown_failover_completes_within_one_second() {
    for seed in 0..20 {
        let mut world = formed(seed, 6, 3, "");
        let old_primary = world.owner_of(b"user:1").expect("the slot has an owner");
        let before = world.elapsed();
        world.command(old_primary, &["SHUTDOWN", "FAILOVER"]);
        run_until_or_panic(&mut world, 10, |world| {
            let owner = world.owner_of(b"user:1");
            owner.is_some_and(|owner| owner != old_primary) && world.gossip(old_primary).is_none()
        });
        let took = world.elapsed() - before;
        assert!(
            took < Duration::from_millis(1000),
            "seed {seed}: took {took:?}"
        );
    }
}

#[test]
fn primary_that_restarts_empty_accepts_writes_if_no_replica_takes_over_in_time() {
    let mut world = formed(1, 6, 3, "cluster-lost-data-patience 10\n");
    let primary = world.owner_of(b"user:1").expect("the slot has an owner");
    let copies = |host: &HostId| {
        let gossip = world.gossip(*host);
        let copied = gossip.and_then(|gossip| gossip.my_primary());
        copied.is_some_and(|copied| Some(copied.id) == world.id_of(primary))
    };
    let replica = world.hosts().into_iter().find(copies).expect("a replica");
    let set = ["SET", "user:1", "value"];
    world.command(primary, &set);
    world.advance(Duration::from_secs(2));
    world.reboot(primary);
    // The replica has reported its offset, and crashes before it can take over.
    world.advance_ms(1100);
    world.kill(replica);
    let reply = world.command(primary, &set).expect("the node is running");
    assert!(
        reply.starts_with(b"-CLUSTERDOWN"),
        "the primary waits for its replica"
    );
    world.advance_ms(12_000);
    assert_eq!(
        world.command(primary, &set).as_deref(),
        Some(&b"+OK\r\n"[..])
    );
}

/// Client writes are paused during a manual failover, so each phase must start immediately instead
/// of waiting for the next periodic timer.
#[test]
fn manual_failover_completes_within_30_ms() {
    for seed in 0..20 {
        let mut world = formed(seed, 6, 3, "");
        let primary = world.owner_of(b"user:1").expect("the slot has an owner");
        let replica = HostId(primary.0 + 3);
        world.advance_ms(500 + 7 * seed);
        world.command(primary, &["SET", "user:1", "Alice"]);
        let before = world.elapsed();
        world.command(replica, &["CLUSTER", "FAILOVER"]);
        run_until_or_panic(&mut world, 10, |world| {
            world.owner_of(b"user:1") == Some(replica)
        });
        let took = world.elapsed() - before;
        assert!(
            took <= Duration::from_millis(30),
            "seed {seed}: took {took:?}"
        );
    }
}

/// After all nodes restart without persistence, the replicas are as empty as their primaries. The
/// primaries must not wait for a replica with data to take over.
#[test]
fn cluster_without_persistence_recovers_quickly_after_all_nodes_restart() {
    for seed in 0..5 {
        let mut world = formed(seed, 6, 3, "");
        let hosts = world.hosts();
        for &host in &hosts {
            world.kill(host);
        }
        for &host in &hosts {
            world.restart(host).expect("nodes.conf is readable");
        }
        run_until_or_panic(&mut world, 10, World::is_fully_healthy);
    }
}

/// The primary recovers its data from the AOF, so no failover is needed.
#[test]
fn primary_restarted_from_aof_keeps_its_slots() {
    for seed in 0..5 {
        let mut world = formed(seed, 6, 3, "appendonly yes\nappendfsync always\n");
        let owner = world.owner_of(b"user:1").expect("the slot has an owner");
        world.command(owner, &["SET", "user:1", "Alice"]);
        let rest = Duration::from_secs(1);
        world.advance(rest);
        world.reboot(owner);
        world.advance(5 * rest);
        assert!(world.is_fully_healthy(), "seed {seed}\n{}", world.log());
        assert_eq!(world.owner_of(b"user:1"), Some(owner), "seed {seed}");
    }
}

/// Isolates every node for a while, as when a switch restarts. Returns how many of 50 sample keys
/// have a new owner afterwards.
fn keys_moved_by_network_outage(seed: u64) -> usize {
    let mut world = formed(seed, 10, 5, "");
    let keys: Vec<String> = (0..50).map(|number| format!("user:{number}")).collect();
    let owners = |world: &World| -> Vec<_> {
        let owners = keys.iter().map(|key| world.owner_of(key.as_bytes()));
        owners.collect()
    };
    let before = owners(&world);
    for host in world.hosts() {
        world.isolate(host);
    }
    world.advance_ms(10_000);
    world.network_mut().heal();
    run_until_or_panic(&mut world, 30, World::is_fully_healthy);
    let pairs = before.into_iter().zip(owners(&world));
    pairs.filter(|(before, after)| before != after).count()
}

#[test]
#[ignore = "slow"]
fn total_network_outage_causes_no_failover() {
    for seed in 0..20 {
        assert_eq!(keys_moved_by_network_outage(seed), 0, "seed {seed}");
    }
}

fn in_database(world: &mut World, host: HostId, db: u32, command: &str) -> String {
    let script = format!("redis.call('SELECT', {db}) return redis.call({command})");
    let reply = world.command(host, &["EVAL", &script, "1", "user:1"]);
    String::from_utf8(reply.expect("the node is running")).expect("text")
}

/// Fails over and back, to cover data from both a full resync and the replication stream.
#[test]
fn failover_preserves_the_keys_in_all_databases() {
    for seed in 0..4 {
        let mut world = formed(seed, 6, 3, "cluster-databases 4\n");
        let first = world.owner_of(b"user:1").expect("the slot has an owner");
        let mut owner = first;
        for round in 0..2 {
            for db in 0..4 {
                let set = format!("'HSET', KEYS[1], 'round{round}', '{db}'");
                assert_eq!(in_database(&mut world, owner, db, &set), ":1\r\n");
            }
            // Delete the key from one database only.
            assert_eq!(
                in_database(&mut world, owner, 3, "'DEL', KEYS[1]"),
                ":1\r\n"
            );
            world.advance_ms(500 + 37 * seed);
            world.kill(owner);
            let old = owner;
            run_until_or_panic(&mut world, 10, |world| {
                world.owner_of(b"user:1").is_some_and(|new| new != old)
            });
            owner = world.owner_of(b"user:1").expect("the slot has an owner");
            for db in 0..3 {
                for earlier in 0..=round {
                    let get = format!("'HGET', KEYS[1], 'round{earlier}'");
                    let reply = in_database(&mut world, owner, db, &get);
                    assert_eq!(reply, format!("$1\r\n{db}\r\n"), "seed {seed}");
                }
            }
            assert_eq!(
                in_database(&mut world, owner, 3, "'EXISTS', KEYS[1]"),
                ":0\r\n"
            );
            world.restart(old).expect("nodes.conf is readable");
            run_until_or_panic(&mut world, 20, |world| {
                world.is_in_sync(old) && world.is_healthy()
            });
        }
        assert_eq!(
            owner, first,
            "seed {seed}: the first node is the primary again"
        );
    }
}

/// Only primaries vote, so a cluster with one shard has no voter left when its primary fails. Only
/// `CLUSTER FAILOVER TAKEOVER` can promote a replica.
#[test]
fn replica_in_single_shard_cluster_is_promoted_only_by_cluster_failover_takeover() {
    let mut world = formed(1, 3, 1, "");
    world.kill(HostId(0));
    let is_served = |world: &World| world.owner_of(b"user:1").is_some();
    let elected = world.run_until(Duration::from_secs(30), is_served);
    assert_eq!(elected, Err(shoal_sim::SimError::TimedOut));
    world.command(HostId(1), &["CLUSTER", "FAILOVER", "TAKEOVER"]);
    let promoted = world.run_until(Duration::from_secs(5), is_served);
    promoted.expect("the replica takes over");
}

#[test]
fn blocked_readonly_reader_survives_demotion_and_receives_next_entry() {
    let mut world = cluster(&[C]);
    let [reader, writer, plain] = [(); 3].map(|()| world.client(C));
    for (client, command) in [
        (reader, "XREAD BLOCK 0 STREAMS {a}s $"),
        (writer, "BLPOP {a}l 0"),
    ] {
        assert_eq!(world.ask(client, "READONLY"), OK);
        assert_eq!(world.ask(client, command), "");
    }
    assert_eq!(world.ask(plain, "XREAD BLOCK 0 STREAMS {a}s $"), "");
    assert_eq!(world.run(D, &["CLUSTER FAILOVER"]), OK);
    world.wait_for(5000, |world| world.follows(C, D) && world.is_in_sync(C));
    assert_eq!(world.read(reader), "");
    for client in [writer, plain] {
        assert!(world.read(client).starts_with('-'));
    }
    world.run(D, &["XADD {a}s 1-1 field value"]);
    world.advance_ms(100);
    let received = world.read(reader);
    assert!(received.contains("1-1"), "{received}");
}

#[test]
fn promoted_primary_sends_shard_messages_to_a_node_that_does_not_follow_it_yet() {
    let mut world = preconfigured(1, 3, 1, "");
    let subscriber = world.client(C);
    world.call(subscriber, "SSUBSCRIBE news");
    world.suspend_process(C);
    assert_eq!(world.cmd(B, "CLUSTER FAILOVER"), OK);
    world.wait_for(500, |world| world.is_primary(B) && !world.is_primary(A));
    let late = world.view(B).node(&world.id_of(C).unwrap()).unwrap();
    assert_eq!(late.primary, world.id_of(A));
    assert_eq!(world.cmd(B, "SPUBLISH news early"), ":0\r\n");
    world.resume_process(C).unwrap();
    world.advance_ms(50);
    assert!(world.read(subscriber).ends_with("early\r\n"));
}
