//! Tests in which a different node starts at the address of an existing cluster member.

use core::time::Duration;

use shoal_simnet::HostId;
use shoal_simworld::{Loss, Options, World};
use shoal_slots::NodeId;

use super::{expect_ok, is_primary, reply_text, seconds};

const PRIMARY: HostId = HostId(0);
const REPLICA: HostId = HostId(3);
const OBSERVER: HostId = HostId(1);
/// A key in slot 0, which belongs to `PRIMARY`.
const KEY: &str = "{06S}";

/// The redis.conf variants that each test runs with. They cover both ways in which a replica
/// verifies its primary's node ID:
///
/// - With `masteruser`, the replica uses the cluster bus.
/// - Without `masteruser`, the replica sends `CLUSTER MYID`.
const CONFIGS: [&str; 3] = [
    "",
    "cluster-rosters no\n",
    "masteruser repl\nmasterauth secret\n",
];

/// Starts `host` if it is stopped, and creates the `masteruser` with minimal permissions.
fn restart(world: &mut World, host: HostId) {
    world.restart(host).unwrap();
    let words: Vec<&str> = "ACL SETUSER repl on >secret +psync +replconf +ping"
        .split(' ')
        .collect();
    expect_ok(world, host, &words).unwrap();
}

/// Runs `test` on a new three-shard cluster for each entry of `CONFIGS`. `extra` holds additional
/// redis.conf lines. `KEY` is written and replicated before `test` starts.
fn for_each_cluster(extra: &str, test: impl Fn(&mut World)) {
    for (seed, conf) in (0..6).zip(CONFIGS.iter().cycle()) {
        let options = Options {
            conf: format!("{conf}{extra}"),
            ..Options::default()
        };
        let mut world = World::new(seed, options);
        for host in world.hosts() {
            restart(&mut world, host);
        }
        world.form_cluster(3).unwrap();
        world.run_for(seconds(2)).unwrap();
        expect_ok(&mut world, PRIMARY, &["SET", KEY, "kept"]).unwrap();
        world.run_for(seconds(1)).unwrap();
        test(&mut world);
    }
}

/// Restarts `host` at once with an empty disk, and returns its old ID.
fn replace(world: &mut World, host: HostId) -> NodeId {
    let old = world.id_of(host).unwrap();
    world.crash(host, Loss::Nothing);
    world.replace_disk(host, None);
    restart(world, host);
    old
}

fn key_count(world: &World, host: HostId) -> usize {
    world.data(host).unwrap().keyspace().total_keys()
}

fn reply(world: &mut World, host: HostId, words: &[&str]) -> String {
    String::from_utf8(world.command(host, words).unwrap()).unwrap()
}

/// Runs for `time`, and asserts that the node `OBSERVER` never directs a client to port 0, in a
/// redirection or in `CLUSTER SLOTS`.
fn assert_no_empty_address(world: &mut World, time: Duration) {
    for _ in 0..20 {
        let redirection = reply_text(world, OBSERVER, &["GET", KEY]).unwrap();
        assert!(!redirection.ends_with(":0"), "{redirection}");
        let slots = reply(world, OBSERVER, &["CLUSTER", "SLOTS"]);
        assert!(!slots.contains("$0\r\n\r\n:0\r\n"), "{slots}");
        world.run_for(time / 20).unwrap();
    }
}

fn assert_replica_takes_over(world: &mut World) {
    let promoted = world.run_until(seconds(10), |world| {
        is_primary(world, REPLICA.0) && world.gossip(REPLICA).unwrap().slot_counts().failed == 0
    });
    assert_eq!(promoted, Ok(()), "seed {}\n{}", world.seed(), world.log());
    assert_eq!(reply_text(world, REPLICA, &["GET", KEY]).unwrap(), "kept");
}

#[test]
fn primary_replaced_by_empty_node_fails_over_with_data() {
    for_each_cluster("", |world| {
        replace(world, PRIMARY);
        assert_no_empty_address(world, seconds(3));
        assert_replica_takes_over(world);
    });
}

#[test]
fn replica_does_not_resync_from_an_empty_node_that_took_its_primarys_address() {
    for_each_cluster("", |world| {
        // Drop PONG packets (type 1), so that the replica never sees the new node ID on the cluster
        // bus.
        expect_ok(
            world,
            REPLICA,
            &["DEBUG", "DROP-CLUSTER-PACKET-FILTER", "1"],
        )
        .unwrap();
        replace(world, PRIMARY);
        world.run_for(seconds(8)).unwrap();
        assert_eq!(key_count(world, REPLICA), 1);
        expect_ok(
            world,
            REPLICA,
            &["DEBUG", "DROP-CLUSTER-PACKET-FILTER", "-1"],
        )
        .unwrap();
        assert_replica_takes_over(world);
    });
}

#[test]
fn writes_to_a_primary_after_cluster_reset_hard_do_not_reach_its_former_replica() {
    for_each_cluster("cluster-replica-no-failover yes\n", |world| {
        expect_ok(world, PRIMARY, &["FLUSHALL"]).unwrap();
        expect_ok(world, PRIMARY, &["CLUSTER", "RESET", "HARD"]).unwrap();
        expect_ok(world, PRIMARY, &["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]).unwrap();
        assert_no_empty_address(world, seconds(6));
        // After the reset, `PRIMARY` forms a separate cluster. Its writes must not reach its former
        // replica.
        expect_ok(world, PRIMARY, &["SET", KEY, "foreign"]).unwrap();
        world.run_for(seconds(3)).unwrap();
        assert_eq!(key_count(world, REPLICA), 0);
        let option = ["CONFIG", "SET", "cluster-replica-no-failover", "no"];
        expect_ok(world, REPLICA, &option).unwrap();
        let promoted = world.run_until(seconds(5), |world| is_primary(world, REPLICA.0));
        assert_eq!(promoted, Ok(()), "{}", world.log());
    });
}

#[test]
fn primaries_that_swap_addresses_keep_their_replicas() {
    for_each_cluster("appendonly yes\nappendfsync always\n", |world| {
        for host in [PRIMARY, OBSERVER] {
            world.crash(host, Loss::Nothing);
        }
        world.swap_addresses(PRIMARY, OBSERVER);
        for host in [PRIMARY, OBSERVER] {
            restart(world, host);
        }
        let other_replica = HostId(4);
        let leaked = world.run_until(seconds(10), |world| key_count(world, other_replica) > 0);
        assert!(
            leaked.is_err() && world.is_fully_healthy(),
            "{}",
            world.log()
        );
        assert_eq!(key_count(world, REPLICA), 1);
    });
}

#[test]
fn restarted_replica_takes_over_from_a_primary_that_was_replaced_by_an_empty_node() {
    let conf = "cluster-replica-validity-factor 0\nappendonly yes\nappendfsync always\n";
    for_each_cluster(conf, |world| {
        let old = replace(world, PRIMARY);
        world.run_for(seconds(1)).unwrap();
        assert!(world.gossip(REPLICA).unwrap().node(&old).unwrap().noaddr);
        world.crash(REPLICA, Loss::Nothing);
        restart(world, REPLICA);
        assert_replica_takes_over(world);
    });
}

#[test]
fn replica_replaced_by_empty_node_is_marked_failed() {
    for_each_cluster("", |world| {
        let old = replace(world, REPLICA);
        assert_no_empty_address(world, seconds(4));
        let observer = world.gossip(OBSERVER).unwrap();
        assert!(observer.node(&old).unwrap().is_failed());
    });
}
