//! Slot migration, replication and failover in a cluster with several databases.

use std::process::Command;

use crate::harness::cli::try_cluster_command;
use crate::harness::cluster::{Cluster, Node, run_to_end, wait_long};
use crate::harness::load::keys_in;
use crate::harness::{Client, Worker, free_port, shoal, tool};

const CONF: [&str; 4] = [
    "cluster-databases 3",
    "cluster-node-timeout 5000",
    "save \"\"",
    "repl-diskless-sync-delay 0",
];
const DATABASES: usize = 3;
/// The last of the migrated slots, which start at 0.
const LAST: u16 = 39;

fn client(port: u16, db: usize) -> Client {
    let mut client = Client::try_connect(port).unwrap();
    client.ok(&["SELECT", &db.to_string()]);
    client
}

/// Increments a counter in database `db` while `is_running`, following MOVED redirections. Returns
/// the number of increments.
fn count(mut port: u16, db: usize, key: &str, is_running: &dyn Fn() -> bool) -> u64 {
    let (mut connection, mut counted) = (client(port, db), 0);
    while is_running() {
        let answer = connection.text(&["INCR", key]);
        match answer.strip_prefix("-MOVED ") {
            None => {
                counted += 1;
                assert_eq!(answer, counted.to_string(), "database {db}");
            }
            Some(target) => {
                let (_, there) = target.rsplit_once(':').unwrap();
                port = there.parse().unwrap();
                connection = client(port, db);
            }
        }
    }
    counted
}

/// Returns, for each database, its `DBSIZE` and the number of keys in the migrated slots.
fn contents(node: &Node) -> Vec<(String, u64)> {
    let in_slots = |client: &mut Client| {
        (0..=LAST)
            .map(|slot| client.number(&["CLUSTER", "COUNTKEYSINSLOT", &slot.to_string()]))
            .sum()
    };
    (0..DATABASES)
        .map(|db| {
            let mut client = client(node.port, db);
            (client.text(&["DBSIZE"]), in_slots(&mut client))
        })
        .collect()
}

#[test]
fn all_databases_survive_slot_migration_and_failover() {
    let mut cluster = Cluster::start(&CONF);
    let keys = keys_in("key", 0..=LAST, 3000);
    let value = "x".repeat(500);
    for db in 0..DATABASES {
        let mut client = client(cluster.nodes[0].port, db);
        for key in keys.iter().skip(db * 500) {
            client.ok(&["SET", key, &value]);
        }
    }
    let before = contents(&cluster.nodes[0]);
    assert_eq!(
        before.iter().map(|(_, count)| *count).collect::<Vec<_>>(),
        [3000, 2500, 2000]
    );

    let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
    let (port, counters) = (source.port, keys_in("count", 0..=LAST, DATABASES));
    let writers: [_; DATABASES] = std::array::from_fn(|db| {
        let key = counters[db].clone();
        let writer = Worker::start(move |is_running| count(port, db, &key, is_running));
        client(port, db).wait_for_reply(&["EXISTS", &counters[db]], "1");
        writer
    });
    assert_eq!(source.migrate_slots("0", &LAST.to_string(), target), "OK");
    wait_long("the slots to be migrated", || {
        let text = source.text(&["CLUSTER", "GETSLOTMIGRATIONS"]);
        assert!(!text.contains("failed"), "{text}");
        text.contains("success")
    });
    cluster.wait_until_healthy();
    let counted = writers.map(Worker::stop);

    // The migrated keys must be deleted from both the source and its replica.
    for index in [0, 3] {
        wait_long("the keys to be gone", || {
            let left = contents(&cluster.nodes[index]);
            left.iter().all(|(_, count)| *count == 0)
        });
    }
    let there = contents(&cluster.nodes[1]);
    let now: Vec<u64> = there.iter().map(|(_, count)| *count).collect();
    assert_eq!(now, [3001, 2501, 2001]);

    wait_long("the replica to catch up", || {
        contents(&cluster.nodes[4]) == there
    });
    for (db, key) in counters.iter().enumerate() {
        let mut replica = client(cluster.nodes[4].port, db);
        replica.ok(&["READONLY"]);
        replica.wait_for_reply(&["GET", key], &counted[db].to_string());
    }
    cluster.nodes[1].kill();
    cluster.nodes[4].wait_until_promoted();
    cluster.nodes[4].wait_for_state("ok");
    for (db, key) in counters.iter().enumerate() {
        let mut client = client(cluster.nodes[4].port, db);
        assert_eq!(client.number(&["GET", key]), counted[db], "database {db}");
        assert_eq!(client.text(&["GET", &keys[2999]]), value, "database {db}");
    }
    cluster.nodes[1].restart();
    cluster.nodes[1].wait_until_synced();
    cluster.wait_until_healthy();
    assert_eq!(contents(&cluster.nodes[1]), there);
}

/// redis-cli migrates only database 0. If the slot has keys in other databases, resharding must
/// fail before any key is lost.
#[test]
#[ignore = "needs redis-cli"]
fn redis_cli_reshard_fails_without_losing_keys_if_a_slot_has_keys_outside_database_0() {
    let cli = tool("redis-cli");
    let cluster = Cluster::start(&CONF);
    let keys = keys_in("key", 0..=LAST, 100);
    for key in &keys {
        client(cluster.nodes[0].port, 0).ok(&["SET", key, "x"]);
    }
    let (first, ids) = (
        cluster.nodes[0].address(),
        [0, 1].map(|index| cluster.nodes[index].id()),
    );
    let reshard = |from: &str, to: &str| {
        let mut args = vec!["reshard", &first, "--cluster-yes", "--cluster-slots", "40"];
        args.extend(["--cluster-from", from, "--cluster-to", to]);
        try_cluster_command(&cli, &args)
    };
    let (succeeded, text) = reshard(&ids[0], &ids[1]);
    assert!(succeeded && !text.contains("ERR"), "{text}");
    cluster.wait_until_healthy();
    assert_eq!(contents(&cluster.nodes[1])[0].1, 100);
    for db in 1..DATABASES {
        let mut client = client(cluster.nodes[1].port, db);
        for key in &keys {
            client.ok(&["SET", key, "x"]);
        }
    }
    let (_, text) = reshard(&ids[1], &ids[0]);
    assert_contains!(text, "has keys in other databases");
    for slot in 0..=LAST {
        for index in [0, 1] {
            cluster.nodes[index].ok(&["CLUSTER", "SETSLOT", &slot.to_string(), "STABLE"]);
        }
    }
    cluster.wait_until_healthy();
    let there = [0, 1].map(|index| contents(&cluster.nodes[index]));
    for (source, target) in there[0].iter().zip(&there[1]) {
        assert_eq!(source.1 + target.1, 100, "{there:?}");
    }
}

#[test]
#[ignore = "slow"]
fn aof_with_more_databases_than_configured_fails_startup() {
    let lines = [
        "cluster-databases 3",
        "appendonly yes",
        "appendfsync always",
    ];
    let mut node = Node::start(shoal(), &lines);
    node.ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    let mut writer = client(node.port, 2);
    writer.wait_for_reply(&["SET", "a", "b"], "OK");
    node.kill();
    node.restart();
    client(node.port, 2).wait_for_reply(&["GET", "a"], "b");
    node.kill();

    let file = node.file("redis.conf");
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, text.replace("cluster-databases 3", "")).unwrap();
    let mut command = Command::new(shoal());
    command
        .arg("redis.conf")
        .current_dir(file.parent().unwrap());
    let (succeeded, _) = run_to_end(command);
    assert!(!succeeded);
    assert!(node.log().contains("selects database 2"), "{}", node.log());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux enforces ulimit -v")]
fn cluster_databases_too_large_for_address_space_fails_startup() {
    // Most machines have enough memory for 2,000 databases, so that case fails only because of the
    // address space limit set with `ulimit -v`.
    for databases in ["2000", "2000000000"] {
        let directory = tempfile::tempdir().unwrap();
        let mut command = Command::new("sh");
        command
            .args(["-c", "ulimit -v 1000000 && exec \"$@\"", "sh"])
            .arg(shoal())
            .args(["--bind", "127.0.0.1", "--port", &free_port().to_string()])
            .args(["--cluster-enabled", "yes", "--cluster-databases", databases])
            .current_dir(directory.path());
        let (succeeded, output) = run_to_end(command);
        let refusal = format!("cluster-databases {databases} is too large");
        assert!(!succeeded && output.contains(&refusal), "{output}");
    }
}
