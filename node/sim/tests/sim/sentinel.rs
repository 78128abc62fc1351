//! The Sentinel interface of a shard with three voters: the facts that travel between the nodes,
//! `replica-priority` and `SENTINEL FAILOVER`.

use shoal_gossip::wire::Extension;
use shoal_sim::{HostId, World};

use crate::seeds::seeds;
use crate::support::{A, B, C, D, WorldExt, preconfigured};
use crate::voters::{id, ok};

const PORT: &str = "sentinel-port 26379\ndatabases 1\nsave \"\"\n";
const FAILOVER: &str = "SENTINEL FAILOVER mymaster";

/// Returns a shard whose primary is A. The voters are A, B and C.
fn shard_with(seed: u64, nodes: u32, conf: &str) -> World {
    let mut world = preconfigured(seed, nodes, 1, conf);
    let voters = [A, B, C].map(|host| id(&world, host)).join(" ");
    admin(&mut world, A, &format!("CLUSTER ADDVOTER {voters}"));
    ok(&mut world, A, "SET key value");
    world.advance_ms(1500);
    world
}

fn shard(nodes: u32) -> World {
    shard_with(1, nodes, PORT)
}

#[track_caller]
fn admin(world: &mut World, host: HostId, command: &str) {
    let reply = world.run(host, &["CLIENT CAPA cluster", command]);
    assert_eq!(reply, "+OK\r\n", "{command}");
}

fn set_priority(world: &mut World, host: HostId, priority: u32) {
    ok(
        world,
        host,
        &format!("CONFIG SET replica-priority {priority}"),
    );
    world.advance_ms(50);
}

/// Returns the strings of a reply, separated by spaces.
fn strings(reply: &str) -> String {
    let lines = reply.lines().filter(|line| !line.starts_with(['*', '$']));
    Vec::from_iter(lines).join(" ")
}

fn ask(world: &mut World, host: HostId, command: &str) -> String {
    let client = world.connect_sentinel(host).unwrap();
    let reply = world.call(client, command);
    world.disconnect(client);
    strings(&reply)
}

/// Returns the entry for the node `replica` in the `SENTINEL REPLICAS` of `host`, or "".
fn entry(world: &mut World, host: HostId, replica: &str) -> String {
    let reply = ask(world, host, "SENTINEL REPLICAS mymaster");
    let entry = reply.split("name ").find(|it| it.contains(replica));
    entry.unwrap_or_default().to_owned()
}

#[track_caller]
fn assert_listed(world: &mut World, hosts: &[HostId], replica: &str, part: &str) {
    for &host in hosts {
        let entry = entry(world, host, replica);
        assert!(entry.contains(part), "{host}: {entry}");
    }
}

#[track_caller]
fn expect_promotion(world: &mut World, host: HostId) {
    world.wait_for(10_000, |it| {
        it.owner_of(b"key") == Some(host) && it.is_healthy()
    });
    assert_eq!(world.run(host, &["GET key"]), "$5\r\nvalue\r\n");
}

#[test]
fn replica_without_data_has_a_broken_link_on_every_node_until_it_has_synced() {
    let mut world = shard(3);
    let replica = id(&world, C);
    let up = "master-link-down-time 0 master-link-status ok";
    assert_listed(&mut world, &[A, B, C], &replica, up);
    let subscriber = world.connect_sentinel(B).unwrap();
    world.ask(subscriber, "SUBSCRIBE +reboot");
    ok(&mut world, A, "CONFIG SET repl-diskless-sync-delay 1000");
    world.kill(C);
    world.advance_ms(100);
    world.restart_empty(C);
    world.advance_ms(1500);
    let down = "master-link-down-time -1000 master-link-status err";
    assert_listed(&mut world, &[A, B, C], &replica, down);
    assert_listed(&mut world, &[A, B, C], &replica, "flags slave ");
    assert_eq!(world.read(subscriber).matches("+reboot").count(), 1);
    ok(&mut world, A, "CONFIG SET repl-diskless-sync-delay 0");
    world.wait_for(5000, World::is_fully_healthy);
    world.advance_ms(1500);
    assert_listed(&mut world, &[A, B, C], &replica, up);
    assert!(!entry(&mut world, B, &replica).contains("slave-repl-offset 0 "));
}

#[test]
fn node_without_sentinel_port_gets_no_status_and_is_listed_with_a_broken_link() {
    let mut world = shard_with(1, 4, "cluster-databases 1\nsave \"\"\n");
    for host in [B, C] {
        world.reboot_with(host, PORT);
        world.wait_for(20_000, World::is_fully_healthy);
    }
    world.enable_traces();
    world.advance_ms(2000);
    let [with, without] = [C, D].map(|host| id(&world, host));
    assert_listed(&mut world, &[B], &with, "master-link-status ok");
    assert_listed(&mut world, &[B], &without, "master-link-status err");
    let packets = world.packets(B);
    let heartbeats = Vec::from_iter(packets.iter().filter_map(|it| it.body.heartbeat()));
    let extensions = heartbeats.iter().flat_map(|it| &it.extensions);
    let statuses = extensions.filter(|it| matches!(it, Extension::SentinelStatus(_)));
    assert!((1..heartbeats.len()).contains(&statuses.count()));
    assert!(world.view(D).nodes().all(|it| it.sentinel.is_none()));
}

#[test]
fn dead_former_primary_is_a_down_replica_until_reset_and_returns_as_a_replica() {
    let mut world = shard(3);
    let old = id(&world, A);
    set_priority(&mut world, B, 1);
    world.kill(A);
    expect_promotion(&mut world, B);
    assert_listed(
        &mut world,
        &[B, C],
        &old,
        "flags s_down,slave,disconnected ",
    );
    assert_listed(&mut world, &[B, C], &old, " s-down-time ");
    assert_eq!(ask(&mut world, C, "SENTINEL RESET other*"), ":0");
    assert_eq!(ask(&mut world, C, "SENTINEL RESET my*"), ":1");
    assert_eq!(entry(&mut world, C, &old), "");
    assert!(ask(&mut world, C, "SENTINEL MASTERS").contains("num-slaves 1 "));
    world.restart(A).unwrap();
    world.wait_for(20_000, |it| !it.is_primary(A) && it.is_fully_healthy());
    world.advance_ms(1500);
    assert_listed(&mut world, &[A, B, C], &old, "master-link-status ok");
    assert!(!entry(&mut world, C, &old).contains("s-down-time"));
}

#[test]
fn isolated_primary_names_itself_as_down_and_refuses_writes() {
    let mut world = shard(3);
    let address = ask(&mut world, A, "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster");
    world.isolate(A);
    world.wait_for(10_000, |it| it.is_primary(B) || it.is_primary(C));
    world.advance_ms(1000);
    assert_eq!(
        ask(&mut world, A, "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster"),
        address
    );
    assert!(ask(&mut world, A, "SENTINEL MASTERS").contains("flags s_down,master "));
    assert!(ask(&mut world, A, "INFO sentinel").contains("status=sdown"));
    assert!(world.cmd(A, "SET key lost").starts_with('-'));
}

#[test]
fn unannounced_replica_is_hidden_on_every_node_but_counted_and_promotable() {
    let mut world = shard(3);
    let hidden = id(&world, C);
    ok(
        &mut world,
        C,
        "CONFIG SET replica-announced no replica-priority 1",
    );
    world.advance_ms(50);
    for host in [A, B, C] {
        assert_eq!(entry(&mut world, host, &hidden), "");
        assert!(ask(&mut world, host, "SENTINEL MASTERS").contains("num-slaves 2 "));
    }
    assert_eq!(ask(&mut world, A, FAILOVER), "+OK");
    expect_promotion(&mut world, C);
}

#[test]
fn every_kind_of_failover_prefers_the_lowest_priority_other_than_zero() {
    let triggers: [fn(&mut World); 3] = [
        |world| world.kill(A),
        |world| drop(world.cmd(A, "SHUTDOWN NOSAVE FAILOVER")),
        |world| assert_eq!(ask(world, A, FAILOVER), "+OK"),
    ];
    for trigger in triggers {
        for [zero, low, high] in [[B, C, D], [C, D, B], [D, B, C]] {
            let mut world = shard(4);
            for (host, priority) in [(zero, 0), (low, 5), (high, 100)] {
                set_priority(&mut world, host, priority);
            }
            trigger(&mut world);
            expect_promotion(&mut world, low);
        }
    }
}

#[test]
fn replicas_with_priority_zero_are_promoted_only_after_it_changes() {
    let mut world = shard(3);
    world.enable_traces();
    set_priority(&mut world, B, 0);
    set_priority(&mut world, C, 0);
    for host in [A, B] {
        assert!(ask(&mut world, host, FAILOVER).starts_with("-NOGOODSLAVE"));
    }
    world.cmd(A, "SHUTDOWN NOSAVE FAILOVER");
    world.advance_ms(10_000);
    assert!(!world.is_running(A) && !world.is_primary(B) && !world.is_primary(C));
    assert!(world.logged(B, "replica-priority 0"));
    assert!(ask(&mut world, B, "SENTINEL SENTINELS mymaster").contains("sentinel,master_down "));
    set_priority(&mut world, C, 1);
    expect_promotion(&mut world, C);
}

#[test]
fn priority_zero_has_no_effect_without_sentinel_port() {
    let mut world = shard_with(1, 3, "replica-priority 0\n");
    world.kill(A);
    world.wait_for(10_000, |it| it.is_primary(B) || it.is_primary(C));
}

#[test]
fn replica_with_more_data_outranks_a_better_priority_if_the_primary_is_dead() {
    let mut world = shard(3);
    set_priority(&mut world, C, 1);
    world.network_mut().cut(A, C);
    ok(&mut world, A, "SET other value");
    world.advance_ms(100);
    world.kill(A);
    expect_promotion(&mut world, B);
}

#[test]
fn primary_that_restarts_empty_hands_over_to_priority_zero_only_to_save_the_data() {
    for (zeros, winner) in [(&[B][..], Some(C)), (&[C], Some(B)), (&[B, C], None)] {
        let mut world = shard(3);
        zeros.iter().for_each(|it| set_priority(&mut world, *it, 0));
        world.kill(A);
        world.restart_empty(A);
        world.wait_for(20_000, |it| it.is_primary(B) || it.is_primary(C));
        let promoted = if world.is_primary(B) { B } else { C };
        assert!(winner.is_none_or(|it| it == promoted));
        expect_promotion(&mut world, promoted);
    }
}

#[test]
fn sentinel_failover_promotes_a_suitable_receiver_and_otherwise_the_best_replica() {
    for (receiver, winner) in [(A, D), (B, B), (C, D)] {
        let mut world = shard(4);
        set_priority(&mut world, C, 0);
        set_priority(&mut world, D, 1);
        let subscriber = world.connect_sentinel(receiver).unwrap();
        world.ask(subscriber, "PSUBSCRIBE *");
        assert_eq!(ask(&mut world, receiver, FAILOVER), "+OK");
        expect_promotion(&mut world, winner);
        let events = strings(&world.read(subscriber));
        let channels = events.split(' ').filter(|it| it.starts_with('+'));
        let expected = [
            "+try-failover",
            "+selected-slave",
            "+failover-end",
            "+switch-master",
        ];
        assert!(channels.take(4).eq(expected), "{events}");
        // The request runs only once, and does not block the next one.
        world.advance_ms(3000);
        assert!(world.is_primary(winner));
        assert_eq!(ask(&mut world, A, FAILOVER), "+OK");
        expect_promotion(&mut world, A);
    }
}

#[test]
fn stalled_sentinel_failover_is_in_progress_on_every_node_until_it_times_out() {
    let mut world = shard(3);
    set_priority(&mut world, B, 1);
    world.suspend_replication(B);
    ok(&mut world, A, "SET other value");
    let subscriber = world.connect_sentinel(A).unwrap();
    world.ask(subscriber, "SUBSCRIBE -failover-abort-slave-timeout");
    assert_eq!(ask(&mut world, A, FAILOVER), "+OK");
    world.advance_ms(50);
    for host in [A, B, C] {
        assert!(ask(&mut world, host, FAILOVER).starts_with("-INPROG"));
    }
    let master = ask(&mut world, A, "SENTINEL MASTERS");
    assert!(master.contains("flags master,failover_in_progress,force_failover "));
    assert!(master.contains("link-refcount 1 failover-state wait_promotion "));
    world.advance_ms(6000);
    assert!(world.is_primary(A) && world.read(subscriber).contains("master mymaster"));
    assert_eq!(ask(&mut world, C, FAILOVER), "+OK");
    expect_promotion(&mut world, C);
}

#[test]
fn sentinel_failover_without_the_primary_is_forced_unless_coordinated() {
    let mut world = shard_with(1, 3, &format!("{PORT}cluster-replica-no-failover yes\n"));
    world.kill(A);
    world.advance_ms(5000);
    let refusal = ask(&mut world, B, &format!("{FAILOVER} COORDINATED"));
    assert!(refusal.starts_with("-NOGOODPRIMARY"), "{refusal}");
    assert_eq!(ask(&mut world, B, FAILOVER), "+OK");
    expect_promotion(&mut world, B);
}

#[test]
fn sentinel_failover_skips_a_preferred_replica_outside_the_sync_set() {
    let mut world = shard(3);
    ok(
        &mut world,
        B,
        "CONFIG SET sync-eligible no replica-priority 1",
    );
    admin(&mut world, A, "CLUSTER CONFIG-SET sync-replication yes");
    world.advance_ms(3000);
    assert_eq!(ask(&mut world, B, FAILOVER), "+OK");
    expect_promotion(&mut world, C);
}

/// Draws priorities, hidden replicas and failovers. Each round ends with a healthy shard.
#[test]
fn random_failovers_respect_priority_zero_and_hidden_replicas_and_lose_no_write_for_all_seeds() {
    let mut promotions = 0;
    for seed in seeds(12) {
        let mut state = seed;
        let mut below = |bound: u32| {
            state = (state ^ 0x9E37_79B9)
                .wrapping_mul(0x5851_F42D_4C95_7F2D)
                .wrapping_add(1);
            (state >> 33) as u32 % bound
        };
        let mut world = shard_with(
            seed,
            4,
            &format!("{PORT}appendonly yes\nappendfsync always\n"),
        );
        if below(2) == 0 {
            admin(&mut world, A, "CLUSTER CONFIG-SET sync-replication yes");
            world.advance_ms(3000);
        }
        for round in 1..=4 {
            let hosts = world.hosts();
            let drawn = [(); 4].map(|()| ([0, 0, 1, 100][below(4) as usize], below(3) == 0));
            for (&host, (priority, is_hidden)) in hosts.iter().zip(drawn) {
                let announced = if is_hidden { "no" } else { "yes" };
                ok(
                    &mut world,
                    host,
                    &format!("CONFIG SET replica-announced {announced}"),
                );
                set_priority(&mut world, host, priority);
            }
            let (old, observer) = (world.owner_of(b"key").unwrap(), HostId(below(4)));
            for (&host, (_, is_hidden)) in hosts.iter().zip(drawn) {
                let node = id(&world, host);
                let is_listed = !entry(&mut world, observer, &node).is_empty();
                assert_eq!(is_listed, host != old && !is_hidden, "seed {seed}: {host}");
            }
            assert_eq!(
                world.run(old, &["INCR n"]),
                format!(":{round}\r\n"),
                "seed {seed}"
            );
            world.advance_ms(100);
            match below(4) {
                0 => world.kill(old),
                1 => world.isolate(old),
                2 => drop(world.cmd(old, "SHUTDOWN FAILOVER")),
                _ => drop(ask(&mut world, observer, FAILOVER)),
            }
            world.advance_ms(5000);
            world.network_mut().heal();
            if !world.is_running(old) {
                world.restart(old).unwrap();
            }
            world.advance_ms(3000);
            world.wait_for(30_000, World::is_fully_healthy);
            world.advance_ms(2000);
            let new = world.owner_of(b"key").unwrap();
            let may_lead = |host: HostId| host != old && drawn[host.0 as usize].0 != 0;
            let has_candidate = hosts.iter().any(|it| may_lead(*it));
            let is_expected = if has_candidate {
                may_lead(new)
            } else {
                new == old
            };
            assert!(
                is_expected,
                "seed {seed}: {new} after {old}, {drawn:?}\n{}",
                world.log()
            );
            promotions += u32::from(new != old);
        }
    }
    assert!(promotions > 0);
}
