//! `--map-database`, and clusters whose database 0 is unsharded or is being converted.

use super::Cluster;
use super::follower::{ACROSS_SLOTS, Follower, WITHIN_SLOTS, Writer, assert_identical};
use crate::harness::cluster::{Node, wait_long};
use crate::harness::{Server, expect_success, output_text, run_shoal, shoal, succeeded, words};
use crate::managed::founded;

fn standalone() -> Server {
    Server::start_program(&shoal(), &words("--repl-diskless-sync-delay 0"))
}

/// Executes commands that are separated by `; `.
fn execute(server: &Server, commands: &str) {
    let mut client = server.client();
    for command in commands.split("; ") {
        assert!(!client.text(&words(command)).starts_with('-'), "{command}");
    }
}

fn unsharded(shards: usize) -> Vec<Node> {
    let count = format!("cluster-autopilot-shards {shards}");
    let nodes = founded(
        3,
        &[
            "cluster-unsharded-databases 0-3",
            "cluster-autopilot-replicas 0",
            &count,
        ],
    );
    for node in &nodes {
        wait_long("the layout", || {
            node.text(&["CLUSTER", "INFO"])
                .contains("unsharded_databases:0-3")
        });
    }
    nodes
}

fn convert(node: &Node, list: &str) {
    let command = format!("CLUSTER CONFIG-SET cluster-unsharded-databases {list} KEEPKEYS");
    wait_long("the conversion", || node.text(&words(&command)) == "OK");
}

#[test]
fn import_and_restore_map_databases_and_refuse_to_combine_two() {
    let (source, cluster) = (standalone(), Cluster::start_with("4"));
    execute(&source, "MSET a 1 b 2 c 3; MOVE c 3; SELECT 9; SET d 4");
    let import = |args: &str| cluster.import(&source.address(), &words(args));
    for (map, error) in [
        ("0:3,9:1", "databases 0 and 3 would both go"),
        ("9:4", "keys for database 4"),
        ("9:1,0:1", "of another one"),
        ("9:1,9:2", "of another one"),
        ("9", "not two database numbers"),
    ] {
        let output = import(&format!("--map-database {map}"));
        assert!(
            !output.status.success() && output_text(&output).contains(error),
            "{output:?}"
        );
    }
    let map = "--map-database 0:3 --map-database 3:1,9:0";
    succeeded(&import(map));
    execute(&source, "DEL a");
    succeeded(&import(&format!("{map} --replace")));
    let (backup, restored) = (source.home.path().join("backup"), standalone());
    let backup = backup.to_str().unwrap();
    expect_success(run_shoal(&["backup", &source.address(), backup, "--yes"]));
    let target = restored.address();
    expect_success(run_shoal(
        &[&["restore", backup, &target, "--yes"], &words(map)[..]].concat(),
    ));
    execute(&source, "SWAPDB 3 1; SWAPDB 0 3; SWAPDB 9 0");
    assert_identical(&[source.port], &cluster.ports(), 2);
    assert_identical(&[source.port], &[restored.port], 2);

    // The list of copied keys names `b` of database 0, but only under the earlier mapping.
    assert_eq!(cluster.text(&["SET", "b", "own"]), "OK");
    succeeded(&import("--replace"));
    assert_eq!(cluster.text(&["GET", "b"]), "own");
}

#[test]
fn followed_source_that_starts_to_use_a_mapped_number_fails_the_import() {
    let (source, cluster) = (standalone(), Cluster::start_with("2"));
    let map = words("--map-database 0:1");
    let mut follower = Follower::start_until_ready(source.port, cluster.ports()[0], &map);
    execute(&source, "SET a 1; MOVE a 1");
    assert!(follower.expect_exit(1).contains("would both go"));
}

#[test]
#[ignore = "slow"]
fn standalone_server_is_followed_into_other_unsharded_databases() {
    let (source, target) = (standalone(), unsharded(3));
    let writer = Writer::start(vec![source.port], [WITHIN_SLOTS, ACROSS_SLOTS].concat());
    let map = words("--map-database 0:3,3:0,9:1");
    let mut follower = Follower::start_until_ready(source.port, target[0].port, &map);
    execute(&source, "SET k 1; SWAPDB 0 9");
    follower.wait_for("SWAPDB");
    writer.wait_for_more_writes();
    execute(
        &source,
        "SELECT 9; COPY k k DB 3; FLUSHDB; SELECT 1; FLUSHDB",
    );
    drop(writer);
    follower.cut_over();
    execute(&source, "CLIENT UNPAUSE; SWAPDB 0 3");
    assert_identical(
        &[source.port],
        &Vec::from_iter(target.iter().map(|it| it.port)),
        200,
    );
}

#[test]
#[ignore = "slow"]
fn import_and_backup_are_exact_while_databases_are_converted() {
    let clusters = [(); 2].map(|()| unsharded(1));
    let has_slots = |node: &&Node| !node.text(&["GET", "a"]).starts_with("-MOVED");
    let [source, target] = clusters
        .each_ref()
        .map(|it| it.iter().find(has_slots).unwrap());
    let writer = Writer::start(vec![source.port], [WITHIN_SLOTS, ACROSS_SLOTS].concat());
    let mut follower = Follower::start_until_ready(source.port, target.port, &[]);
    for (node, list) in [
        (source, "1-3"),
        (target, "1"),
        (source, "0"),
        (target, "0-3"),
    ] {
        convert(node, list);
        writer.wait_for_more_writes();
    }
    drop(writer);
    follower.cut_over();
    assert_identical(&[source.port], &[target.port], 200);

    for node in &clusters[0] {
        node.ok(&["CLIENT", "UNPAUSE"]);
    }
    // A restore sends relative TTLs, so expiry times would differ by milliseconds.
    let persist = "for _, k in ipairs(redis.call('KEYS', '*')) do redis.call('PERSIST', k) end";
    source.ok(&["EVAL", &format!("{persist} return {{ok = 'OK'}}"), "0"]);
    let (backup, address) = (source.file("backup"), source.address());
    let backup = backup.to_str().unwrap();
    let set_delay = |micros| {
        for node in &clusters[0] {
            node.ok(&["CONFIG", "SET", "rdb-key-save-delay", micros]);
        }
    };
    set_delay("100000");
    std::thread::scope(|scope| {
        scope.spawn(|| expect_success(run_shoal(&["backup", &address, backup, "--yes"])));
        wait_long("the snapshot", || {
            let mut infos = clusters[0].iter().map(|it| it.text(&["INFO"]));
            infos.any(|it| it.contains("rdb_bgsave_in_progress:1"))
        });
        convert(source, "3");
        set_delay("0");
    });
    target.ok(&["FLUSHALL"]);
    expect_success(run_shoal(&["restore", backup, &target.address(), "--yes"]));
    assert_identical(&[source.port], &[target.port], 200);
}
