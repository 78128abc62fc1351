//! Slot migration while clients write, between Shoal nodes and between Shoal and Redis. No write
//! may be lost, and no client may get a wrong value or an unexpected error.

use std::path::Path;

use crate::harness::cli::{cluster_command, reshard, try_cluster_command};
use crate::harness::cluster::{Cluster, alternating, wait_long};
use crate::harness::load::{Kept, Load, Report, keys_in};
use crate::harness::{expect_success, shoal, text_of, tool};
use shoal_slots::Slot;

const CONF: [&str; 4] = [
    // No node fails here, so a long timeout keeps a stalled machine from causing a failover.
    "cluster-node-timeout 30000",
    "appendonly no",
    "save \"\"",
    "repl-diskless-sync-delay 0",
];
/// Number of slots to migrate.
const SLOTS: u16 = 40;
/// Number of keys of each type in the migrated slots that the load generator does not modify.
const KEYS: usize = 60;
/// A TTL in milliseconds that outlasts the test.
const LONG_TTL: i64 = 10_000_000;

/// Returns the keys that the load does not modify, each with commands to create and to read it.
fn static_keys() -> Vec<(String, Vec<String>, Vec<String>)> {
    let long = "x".repeat(100_000);
    let forms: [(&str, &[&str], &[&str]); 6] = [
        ("s", &["SET", "value"], &["GET"]),
        ("l", &["RPUSH", "a", "b", "c"], &["LRANGE", "0", "-1"]),
        ("h", &["HSET", "f", "1", "g", "2"], &["HMGET", "f", "g"]),
        (
            "z",
            &["ZADD", "1.5", "m", "2", "n"],
            &["ZRANGE", "0", "-1", "WITHSCORES"],
        ),
        (
            "x",
            &["XADD", "1-1", "field", "value"],
            &["XRANGE", "-", "+"],
        ),
        ("long", &["SET", &long], &["STRLEN"]),
    ];

    let mut all = Vec::new();
    for (prefix, make, read) in forms {
        for key in keys_in(prefix, 0..=SLOTS - 1, KEYS) {
            let (make, read) = (with_key(make, &key), with_key(read, &key));
            all.push((key, make, read));
        }
    }
    all
}

/// Inserts `key` after the command name.
pub(crate) fn with_key(args: &[&str], key: &str) -> Vec<String> {
    let mut args: Vec<String> = args.iter().map(ToString::to_string).collect();
    args.insert(1, key.to_owned());
    args
}

/// Creates the static keys and returns their values.
fn write_static_keys(cluster: &Cluster) -> Vec<String> {
    let mut client = cluster.client();
    for (key, make, _) in static_keys() {
        client.text(&make);
        assert_eq!(client.text(&["PEXPIRE", &key, &LONG_TTL.to_string()]), "1");
    }
    read_static_keys(cluster)
}

/// Returns the values of the static keys, and checks that each still has its TTL.
fn read_static_keys(cluster: &Cluster) -> Vec<String> {
    let mut client = cluster.client();
    let mut report = Vec::new();
    for (key, _, read) in static_keys() {
        let left: i64 = client.text(&["PTTL", &key]).parse().unwrap();
        assert!((LONG_TTL / 2..=LONG_TTL).contains(&left), "{key}: {left}");
        report.push(client.text(&read));
    }
    report
}

fn assert_nothing_was_lost(report: &Report) {
    report.assert_only_expected_errors();
    assert_eq!((report.refused, report.lost), (0, 0));
    assert!(report.keys.values().all(|key| key.acknowledged == key.sent));
}

fn assert_replica_sizes_match(cluster: &Cluster) {
    for (primary, replica) in [(0, 3), (1, 4), (2, 5)] {
        let size = |index: usize| cluster.nodes[index].text(&["DBSIZE"]);
        wait_long("the replica to have as many keys", || {
            size(primary) == size(replica)
        });
    }
}

/// Migrates slots from node 0 to node 1 to node 2 and then rebalances, all under write load.
fn move_under_load(cli: &Path, cluster: &Cluster) {
    let expected = write_static_keys(cluster);
    let first = cluster.nodes[0].address();
    let keys = keys_in("load", 0..=SLOTS - 1, 200);
    let load = Load::start(cluster.addresses(), keys, Kept::All);
    let slots = SLOTS.to_string();
    for (from, to) in [(0, 1), (1, 2)] {
        let (from, to) = (cluster.nodes[from].id(), cluster.nodes[to].id());
        let mut args = vec!["reshard", first.as_str(), "--cluster-from", &from];
        args.extend(["--cluster-to", &to, "--cluster-slots", &slots]);
        args.extend(["--cluster-yes", "--cluster-pipeline", "7"]);
        cluster_command(cli, &args);
        // redis-cli refuses to reshard until all nodes agree on the previous migration.
        cluster.wait_until_healthy();
    }
    let view = cluster.wait_until_healthy();
    let moved = &view.of(&cluster.nodes[2]).unwrap().slots;
    assert!(moved.contains(&format!("0-{}", SLOTS - 1)), "{moved:?}");
    cluster_command(cli, &["rebalance", &first, "--cluster-threshold", "0"]);
    cluster.wait_until_healthy();
    assert_nothing_was_lost(&load.stop());
    assert_eq!(read_static_keys(cluster), expected);
    assert_replica_sizes_match(cluster);
}

#[test]
#[ignore = "needs redis-cli"]
fn reshard_under_load_loses_no_writes() {
    let cli = tool("redis-cli");
    let cluster = Cluster::start(&CONF);
    move_under_load(&cli, &cluster);
    assert_fix_closes_open_slot(&cli, &cluster);
    assert_waiting_clients_are_notified(&cli, &cluster);
}

#[test]
#[ignore = "slow"]
fn atomic_migration_under_load_loses_no_writes() {
    let cluster = Cluster::start(&CONF);
    let expected = write_static_keys(&cluster);
    let keys = keys_in("load", 0..=SLOTS - 1, 200);
    let load = Load::start(cluster.addresses(), keys, Kept::All);
    let last = (SLOTS - 1).to_string();
    for (from, to) in [(0, 1), (1, 2), (2, 0)] {
        let (source, target) = (&cluster.nodes[from], &cluster.nodes[to]);
        assert_eq!(source.migrate_slots("0", &last, target), "OK");
        assert_eq!(source.wait_for_migration().failure, None);
        cluster.wait_until_healthy();
    }
    assert_nothing_was_lost(&load.stop());
    assert_eq!(read_static_keys(&cluster), expected);
    assert_replica_sizes_match(&cluster);
}

#[test]
#[ignore = "needs redis-server and redis-cli"]
fn reshard_between_shoal_and_redis_under_load_loses_no_writes() {
    let [cli, server] = ["redis-cli", "redis-server"].map(tool);
    let cluster = Cluster::form(alternating([shoal(), server], &CONF));
    move_under_load(&cli, &cluster);
    assert_atomic_migration_to_redis_fails(&cluster);
}

/// Redis does not support atomic slot migration, so the error must name the alternative.
fn assert_atomic_migration_to_redis_fails(cluster: &Cluster) {
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
    let view = cluster.wait_until_healthy();
    let slots = &view.of(source).unwrap().slots;
    let slot = slots[0].split('-').next().unwrap();
    let refusal = source.migrate_slots(slot, slot, target);
    // The command replies OK if the target takes more than a second to refuse.
    let reason = source.wait_for_migration().failure.unwrap();
    assert_contains!(reason, "move the slots with redis-cli --cluster reshard");
    assert!(refusal == "OK" || refusal.ends_with(&reason), "{refusal}");
    let view = cluster.wait_until_healthy();
    assert_eq!(&view.of(source).unwrap().slots, slots);
}

/// Checks that `redis-cli --cluster fix` completes an abandoned key-by-key migration.
fn assert_fix_closes_open_slot(cli: &Path, cluster: &Cluster) {
    let first = cluster.nodes[0].address();
    let key = "half:1";
    let slot = Slot::of_key(key.as_bytes()).get();
    let names: Vec<String> = (0..20).map(|n| format!("{{{key}}}:{n}")).collect();
    let mut client = cluster.client();
    for name in &names {
        assert_eq!(client.text(&["SET", name, name]), "OK");
    }
    let source = (0..3)
        .find(|index| {
            !cluster.nodes[*index]
                .text(&["GET", &names[0]])
                .starts_with('-')
        })
        .unwrap();
    let (source, target) = (&cluster.nodes[source], &cluster.nodes[(source + 1) % 3]);
    let slot = slot.to_string();
    target.text(&["CLUSTER", "SETSLOT", &slot, "IMPORTING", &source.id()]);
    source.text(&["CLUSTER", "SETSLOT", &slot, "MIGRATING", &target.id()]);
    let (ip, port) = (target.host.ip(), target.port.to_string());
    let mut args = vec!["MIGRATE", &ip, &port, "", "0", "5000", "KEYS"];
    args.extend(names.iter().take(8).map(String::as_str));
    source.ok(&args);
    let moved = format!("-ASK {slot} {}", target.address());
    assert_eq!(source.text(&["GET", &names[0]]), moved);
    let several = source.text(&["MGET", &names[0], &names[19]]);
    assert!(several.starts_with("-TRYAGAIN "), "{several}");
    assert_eq!(source.text(&["CLUSTER", "COUNTKEYSINSLOT", &slot]), "12");
    // `fix` prints an error before closing the open slot, so check only its exit status.
    expect_success(try_cluster_command(cli, &["fix", &first]));
    cluster.wait_until_healthy();
    let checked = cluster_command(cli, &["check", &first]);
    assert_contains!(checked, "[OK] All 16384 slots covered.");
    for name in &names {
        assert_eq!(client.text(&["GET", name]), *name);
    }
}

/// Checks that a migration redirects the slot's blocked clients and ends its shard subscriptions.
fn assert_waiting_clients_are_notified(cli: &Path, cluster: &Cluster) {
    let view = cluster.wait_until_healthy();
    let first_slots = &view.of(&cluster.nodes[0]).unwrap().slots;
    let slot = first_slots[0].split('-').next().unwrap();
    let number: u16 = slot.parse().unwrap();
    let name = keys_in("wait", number..=number, 1).remove(0);
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
    let (mut blocked, mut subscriber) = (source.client(), source.client());
    blocked.send(format!("BLPOP {name} 0\r\n").as_bytes());
    let subscribed = subscriber.text(&["SSUBSCRIBE", &name]);
    assert_eq!(subscribed, format!("ssubscribe {name} 1"));
    wait_long("the client to be blocked", || {
        let count = source.info_field(&["INFO", "clients"], "blocked_clients")?;
        (count == "1").then_some(())
    });
    reshard(cli, source, target, 1);
    let moved = format!("-MOVED {slot} {}", target.address());
    assert_eq!(text_of(&blocked.receive()), moved);
    let notification = text_of(&subscriber.receive());
    assert_eq!(notification, format!("sunsubscribe {name} 0"));
}
