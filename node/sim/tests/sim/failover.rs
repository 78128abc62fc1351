//! One primary fails: how long its slots are without one, over many seeds.

use core::time::Duration;

use shoal_sim::{HostId, Loss, Options, World};

#[test]
fn a_replica_takes_over_and_the_old_primary_returns_as_a_replica() {
    for seed in 0..20 {
        let mut world = World::new(seed, Options::default());
        let formed = world.form_cluster(3);
        formed.unwrap_or_else(|stuck| panic!("{}\nseed {seed}: {stuck}", world.log()));
        let victim = world.owner_of(b"user:1").expect("the slot has an owner");
        let before = world.elapsed();
        world.crash(victim, Loss::Nothing);
        let taken = world.run_until(Duration::from_secs(10), |world| {
            world
                .owner_of(b"user:1")
                .is_some_and(|owner| owner != victim)
        });
        taken.unwrap_or_else(|stuck| panic!("seed {seed}: {stuck}\n{}", world.log()));
        let took = world.elapsed() - before;
        assert!(
            took < Duration::from_millis(5000),
            "seed {seed}: took {took:?}"
        );

        world.restart(victim).expect("nodes.conf is readable");
        let back = world.run_until(Duration::from_secs(20), |world| {
            world
                .gossip(victim)
                .is_some_and(|gossip| gossip.myself().is_replica())
                && world.is_in_sync(victim)
                && world.is_healthy()
        });
        back.unwrap_or_else(|stuck| panic!("seed {seed}: {stuck}\n{}", world.log()));
    }
}

#[test]
fn a_primary_that_ends_hands_over_first() {
    for seed in 0..20 {
        let mut world = World::new(seed, Options::default());
        let formed = world.form_cluster(3);
        formed.unwrap_or_else(|stuck| panic!("{}\nseed {seed}: {stuck}", world.log()));
        let ending = world.owner_of(b"user:1").expect("the slot has an owner");
        let before = world.elapsed();
        world.command(ending, &["SHUTDOWN", "FAILOVER"]);
        let taken = world.run_until(Duration::from_secs(10), |world| {
            let owner = world.owner_of(b"user:1");
            owner.is_some_and(|owner| owner != ending) && world.gossip(ending).is_none()
        });
        taken.unwrap_or_else(|stuck| panic!("seed {seed}: {stuck}\n{}", world.log()));
        let took = world.elapsed() - before;
        assert!(
            took < Duration::from_millis(1000),
            "seed {seed}: took {took:?}"
        );
    }
}

#[test]
fn a_primary_without_its_data_waits_in_vain_but_not_for_ever() {
    let conf = "cluster-lost-data-patience 10\n".into();
    let options = Options {
        conf,
        ..Options::default()
    };
    let mut world = World::new(1, options);
    world.form_cluster(3).expect("they find each other");
    let primary = world.owner_of(b"user:1").expect("the slot has an owner");
    let copies = |host: &HostId| {
        let gossip = world.gossip(*host);
        let copied = gossip.and_then(|gossip| gossip.my_primary());
        copied.is_some_and(|copied| Some(copied.id) == world.id_of(primary))
    };
    let replica = world.hosts().into_iter().find(copies).expect("a replica");
    let set = ["SET", "user:1", "value"];
    world.command(primary, &set);
    world.run_for(Duration::from_secs(2)).expect("all is well");
    world.crash(primary, Loss::Nothing);
    world.restart(primary).expect("nodes.conf is readable");
    // It has said what it has, and is gone before it can take over.
    let soon = Duration::from_millis(1100);
    world.run_for(soon).expect("every rule holds");
    world.crash(replica, Loss::Nothing);
    let reply = world.command(primary, &set).expect("it runs");
    assert!(reply.starts_with(b"-CLUSTERDOWN"), "it waits");
    let late = Duration::from_secs(12);
    world.run_for(late).expect("every rule holds");
    assert_eq!(
        world.command(primary, &set).as_deref(),
        Some(&b"+OK\r\n"[..])
    );
}

/// Writes wait meanwhile. A few messages go to and fro, and nothing waits for the next turn of a cron.
#[test]
fn an_operator_moves_a_role_in_no_time() {
    for seed in 0..20 {
        let mut world = World::new(seed, Options::default());
        let formed = world.form_cluster(3);
        formed.unwrap_or_else(|stuck| panic!("{}\nseed {seed}: {stuck}", world.log()));
        let primary = world.owner_of(b"user:1").expect("the slot has an owner");
        let replica = HostId(primary.0 + 3);
        let wait = Duration::from_millis(500 + 7 * seed);
        world.run_for(wait).expect("every rule holds");
        world.command(primary, &["SET", "user:1", "Alice"]);
        let before = world.elapsed();
        world.command(replica, &["CLUSTER", "FAILOVER"]);
        let taken = world.run_until(Duration::from_secs(10), |world| {
            world.owner_of(b"user:1") == Some(replica)
        });
        taken.unwrap_or_else(|stuck| panic!("seed {seed}: {stuck}\n{}", world.log()));
        let took = world.elapsed() - before;
        assert!(
            took <= Duration::from_millis(30),
            "seed {seed}: took {took:?}"
        );
    }
}

/// Nobody has any data then, so there is nobody to wait for.
#[test]
fn a_whole_cluster_without_persistence_restarts_soon() {
    for seed in 0..5 {
        let mut world = World::new(seed, Options::default());
        let formed = world.form_cluster(3);
        formed.unwrap_or_else(|stuck| panic!("{}\nseed {seed}: {stuck}", world.log()));
        let hosts = world.hosts();
        for &host in &hosts {
            world.crash(host, Loss::Nothing);
        }
        for &host in &hosts {
            world.restart(host).expect("nodes.conf is readable");
        }
        let back = world.run_until(Duration::from_secs(10), World::is_well);
        back.unwrap_or_else(|stuck| panic!("seed {seed}: {stuck}\n{}", world.log()));
    }
}

/// What it has is on its disk: nobody has to take over.
#[test]
fn a_primary_that_finds_its_data_serves_again() {
    for seed in 0..5 {
        let options = Options {
            conf: "appendonly yes\nappendfsync always\n".into(),
            ..Options::default()
        };
        let mut world = World::new(seed, options);
        let formed = world.form_cluster(3);
        formed.unwrap_or_else(|stuck| panic!("{}\nseed {seed}: {stuck}", world.log()));
        let owner = world.owner_of(b"user:1").expect("the slot has an owner");
        world.command(owner, &["SET", "user:1", "Alice"]);
        let rest = Duration::from_secs(1);
        world.run_for(rest).expect("nothing happens");
        world.crash(owner, Loss::Nothing);
        world.restart(owner).expect("nodes.conf is readable");
        world.run_for(5 * rest).expect("nothing else happens");
        assert!(world.is_well(), "seed {seed}\n{}", world.log());
        assert_eq!(world.owner_of(b"user:1"), Some(owner), "seed {seed}");
    }
}

/// Nobody reaches anybody for a while, as when a switch restarts. Returns how many slots have other owners afterwards, of
/// those that were looked at.
fn moved_by_an_outage(seed: u64) -> usize {
    let options = Options {
        nodes: 10,
        ..Options::default()
    };
    let mut world = World::new(seed, options);
    let formed = world.form_cluster(5);
    formed.unwrap_or_else(|stuck| panic!("{}\nseed {seed}: {stuck}", world.log()));
    let keys: Vec<String> = (0..50).map(|number| format!("user:{number}")).collect();
    let owners = |world: &World| -> Vec<_> {
        let owners = keys.iter().map(|key| world.owner_of(key.as_bytes()));
        owners.collect()
    };
    let before = owners(&world);
    let hosts = world.hosts();
    for &host in &hosts {
        world.network_mut().isolate(host, hosts.iter().copied());
    }
    let outage = Duration::from_secs(10);
    world.run_for(outage).expect("nobody can do anything");
    world.network_mut().heal();
    let well = world.run_until(Duration::from_secs(30), World::is_well);
    well.unwrap_or_else(|stuck| panic!("seed {seed}: {stuck}\n{}", world.log()));
    let pairs = before.into_iter().zip(owners(&world));
    pairs.filter(|(before, after)| before != after).count()
}

#[test]
fn nobody_fails_because_the_network_did() {
    for seed in 0..20 {
        assert_eq!(moved_by_an_outage(seed), 0, "seed {seed}");
    }
}

/// Calls a command on `user:1` in one of the databases.
fn in_database(world: &mut World, host: HostId, db: u32, command: &str) -> String {
    let script = format!("redis.call('SELECT', {db}) return redis.call({command})");
    let reply = world.command(host, &["EVAL", &script, "1", "user:1"]);
    String::from_utf8(reply.expect("it runs")).expect("text")
}

/// There and back: what was copied in full, and what came as a stream.
#[test]
fn all_databases_fail_over_together() {
    for seed in 0..4 {
        let conf = "cluster-databases 4\n".into();
        let options = Options {
            conf,
            ..Options::default()
        };
        let mut world = World::new(seed, options);
        let formed = world.form_cluster(3);
        formed.unwrap_or_else(|stuck| panic!("{}\nseed {seed}: {stuck}", world.log()));
        let first = world.owner_of(b"user:1").expect("the slot has an owner");
        let mut owner = first;
        for round in 0..2 {
            for db in 0..4 {
                let set = format!("'HSET', KEYS[1], 'round{round}', '{db}'");
                assert_eq!(in_database(&mut world, owner, db, &set), ":1\r\n");
            }
            // One database loses the key.
            assert_eq!(
                in_database(&mut world, owner, 3, "'DEL', KEYS[1]"),
                ":1\r\n"
            );
            world
                .run_for(Duration::from_millis(500 + 37 * seed))
                .expect("every rule holds");
            world.crash(owner, Loss::Nothing);
            let old = owner;
            let taken = world.run_until(Duration::from_secs(10), |world| {
                world.owner_of(b"user:1").is_some_and(|new| new != old)
            });
            taken.unwrap_or_else(|stuck| panic!("seed {seed}: {stuck}\n{}", world.log()));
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
            let back = world.run_until(Duration::from_secs(20), |world| {
                world.is_in_sync(old) && world.is_healthy()
            });
            back.unwrap_or_else(|stuck| panic!("seed {seed}: {stuck}\n{}", world.log()));
        }
        assert_eq!(owner, first, "seed {seed}: it has its role again");
    }
}

/// Only primaries vote, so the manual must not recommend one shard for automatic failover.
#[test]
fn single_shard_cluster_fails_over_only_on_takeover() {
    let options = Options {
        nodes: 3,
        ..Options::default()
    };
    let mut world = World::new(1, options);
    world.form_cluster(1).expect("the cluster forms");
    world.crash(HostId(0), Loss::Nothing);
    let is_served = |world: &World| world.owner_of(b"user:1").is_some();
    let elected = world.run_until(Duration::from_secs(30), is_served);
    assert_eq!(elected, Err(shoal_sim::Stuck::TimedOut));
    world.command(HostId(1), &["CLUSTER", "FAILOVER", "TAKEOVER"]);
    let promoted = world.run_until(Duration::from_secs(5), is_served);
    promoted.expect("the replica takes over");
}
