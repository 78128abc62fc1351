//! The subcommands that operate a cluster, with real processes.

mod backup;
mod backup_settings;
mod call;
mod command_line;
mod differences;
mod logins;
mod memory;
mod repairs;

use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::harness::cluster::{Cluster, Node, run_to_end, wait_long};
use crate::harness::load::{ClusterClient, Kept, Load, keys_in};
use crate::harness::{
    expect_success, json_lines, path_of, peers, run_shoal as run, run_shoal_with, shoal, valkey,
    words,
};

const MANUAL: &str = include_str!("../../../docs/lifecycle.md");
const CONF: [&str; 3] = [
    "cluster-node-timeout 4000",
    "enable-debug-command yes",
    "repl-diskless-sync-delay 0",
];

/// Runs a subcommand with `--yes`, which must succeed.
#[track_caller]
fn execute(args: &[&str]) -> String {
    let (ok, output) = run(&[args, &["--yes"]].concat());
    assert!(ok, "{args:?}: {output}");
    output
}

/// Runs `shoal call` on the cluster of `member`, with the words of `line` as its other arguments.
#[track_caller]
fn call(member: &str, line: &str) -> String {
    execute(&[&["call", member], &words(line)[..]].concat())
}

#[track_caller]
fn assert_fails(args: &[&str], reason: &str) {
    let (ok, output) = run(args);
    assert!(!ok && output.contains(reason), "{args:?}: {output}");
}

/// Parses the JSON objects in the output of a subcommand.
pub(crate) fn events(output: &str) -> Vec<Value> {
    let lines = output.lines().filter(|line| line.starts_with('{'));
    lines.map(|line| line.parse().unwrap()).collect()
}

/// Runs the manual's example that contains `part`. Port 7000 + n stands for `nodes[n]`.
#[track_caller]
fn execute_example(part: &str, nodes: &[Node]) -> String {
    execute_example_of(MANUAL, part, nodes)
}

/// Like [`execute_example`], for another page of the manual.
#[track_caller]
pub(crate) fn execute_example_of(page: &str, part: &str, nodes: &[Node]) -> String {
    let mut examples = page.lines().filter(|line| line.starts_with("shoal "));
    let example = examples.find(|line| line.contains(part)).unwrap();
    let argument = |word: &str| match word.strip_prefix("127.0.0.1:700") {
        Some(index) => nodes[index.parse::<usize>().unwrap()].address(),
        None => word.trim_matches('\'').to_owned(),
    };
    let args = Vec::from_iter(example.split(' ').skip(1).map(argument));
    execute(&Vec::from_iter(args.iter().map(String::as_str)))
}

fn start(program: &Path, count: usize) -> Vec<Node> {
    Vec::from_iter((0..count).map(|_| Node::start(program.into(), &CONF)))
}

fn create(nodes: &[Node]) {
    let addresses = Vec::from_iter(nodes.iter().map(Node::address));
    let addresses = addresses.iter().map(String::as_str);
    let args = Vec::from_iter(["create"].into_iter().chain(addresses));
    expect_success(run(&args));
}

/// Returns the number of slots of each primary in descending order, and the number of nodes.
fn shape(node: &Node) -> (Vec<usize>, usize) {
    let view = node.view().unwrap().0;
    let count = |ranges: &[String]| {
        ranges
            .join(" ")
            .parse()
            .map_or(0, |it: shoal_slots::SlotSet| it.len())
    };
    let primaries = view.values().filter(|line| line.is_primary());
    let mut slots = Vec::from_iter(primaries.map(|line| count(&line.slots)));
    slots.sort_unstable_by(|a, b| b.cmp(a));
    (slots, view.len())
}

fn start_load(member: &Node) -> Load {
    let load = Load::start(
        vec![member.address()],
        keys_in("key", 0..=16383, 200),
        Kept::All,
    );
    wait_long("every key to be written", || {
        (load.report().acknowledged.values().sum::<u64>() >= 200).then_some(())
    });
    load
}

/// Stops the load, and asserts that the cluster of each of `members` has every acknowledged write.
fn assert_nothing_lost(report: &crate::harness::load::Report, member: &Node) {
    report.assert_only_expected_errors();
    let mut client = ClusterClient::new(vec![member.address()]);
    for (key, written) in &report.keys {
        let value: u64 = client.text(&["GET", key]).parse().unwrap();
        assert!(
            (written.acknowledged..=written.sent).contains(&value),
            "{key}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn cluster_under_writes_grows_heals_shrinks_and_is_restored_without_losing_a_write() {
    let mut nodes = start(&shoal(), 11);
    let address = Vec::from_iter(nodes.iter().map(Node::address));
    create(&nodes[..6]);
    let load = start_load(&nodes[0]);

    execute_example("add-shard", &nodes);
    execute(&["add-shard", &address[0], &address[10]]);
    let plan = execute_example("rebalance", &nodes);
    assert!(!plan.contains("key by key"), "{plan}");
    assert_eq!(shape(&nodes[0]), (vec![3277, 3277, 3277, 3277, 3276], 9));
    assert_contains!(execute_example("add-replica", &nodes), &address[10]);

    // Killing a primary could lose its last writes, so it hands over its shard first.
    let primary = nodes[1].id();
    let follows = |node: &&Node| node.view().unwrap().0[&node.id()].primary == primary;
    nodes[..6]
        .iter()
        .find(follows)
        .unwrap()
        .ok(&["CLUSTER", "FAILOVER"]);
    nodes[1].wait_until_synced();
    nodes[1].kill();
    execute_example("replace", &nodes);
    assert!(nodes[9].is_synced_replica());

    execute_example("remove-shard", &nodes);
    execute(&["remove-shard", &address[0], &address[8]]);
    assert_contains!(
        execute(&["remove-shard", &address[0], &address[2]]),
        "automatic failover"
    );
    assert_eq!(shape(&nodes[0]), (vec![8192, 8192], 4));
    let report = load.stop();
    assert_nothing_lost(&report, &nodes[0]);

    let dir = tempfile::tempdir().unwrap();
    let dir = path_of(&dir);
    execute(&["backup", &address[0], dir]);
    let removed = [nodes.remove(8), nodes.remove(7), nodes.remove(6)];
    create(&removed);
    execute(&["restore", dir, &removed[0].address()]);
    assert_nothing_lost(&report, &removed[0]);
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn nodes_of_a_redis_or_valkey_cluster_are_replaced_under_writes() {
    for peer in peers() {
        let old = Cluster::form(start(&peer.program, 4)).nodes;
        let new = start(&shoal(), 2);
        let load = start_load(&old[0]);
        let member = old[0].address();
        execute(&["replace", &member, &old[3].address(), &new[0].address()]);
        execute(&["replace", &member, &old[1].id(), &new[1].address()]);
        assert!(
            new[0].is_synced_replica() && !new[1].is_replica(),
            "{}",
            peer.name
        );
        assert_eq!(shape(&old[0]), (vec![8192, 8192], 4), "{}", peer.name);
        assert_nothing_lost(&load.stop(), &old[0]);
    }
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn rebalance_between_redis_or_valkey_and_shoal_uses_the_method_that_both_support() {
    for peer in peers() {
        let nodes = [&peer.program, &shoal()].map(|it| Node::start(it.clone(), &CONF));
        nodes[0].ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
        nodes[0].wait_for_state("ok");
        let keys = keys_in("key", 16370..=16383, 40);
        keys.iter().for_each(|key| nodes[0].ok(&["SET", key, key]));
        execute(&["add-shard", &nodes[0].address(), &nodes[1].address()]);
        let output = execute(&["rebalance", &nodes[0].address(), "--by", "keys"]);
        assert_eq!(
            output.contains("key by key"),
            peer.name != "Valkey 9",
            "{output}"
        );
        let moved: u64 = nodes[1].text(&["DBSIZE"]).parse().unwrap();
        assert!((17..=23).contains(&moved), "{}: {moved}", peer.name);
        let mut client = ClusterClient::new(vec![nodes[0].address()]);
        keys.iter()
            .for_each(|key| assert_eq!(client.text(&["GET", key]), *key));
    }
}

#[test]
fn plan_is_executed_only_with_confirmation() {
    let nodes = start(&shoal(), 2);
    create(&nodes[..1]);
    let (member, new) = (nodes[0].address(), nodes[1].address());
    assert_fails(&["add-replica", &member, &new], "add --yes");
    let output = expect_success(run(&["add-replica", &member, &new, "--dry-run", "--yes"]));
    assert_contains!(output, &format!("1. Join {new}"));
    assert_eq!(shape(&nodes[0]).1, 1);

    let output = execute(&["add-replica", &member, &new, "--json"]);
    let events = json_lines(&output);
    let plan = events.iter().find(|it| it["event"] == "plan").unwrap();
    assert_eq!(plan["steps"][1]["kind"], "replicate");
    assert_eq!(plan["steps"][1]["node"], new);
    assert_eq!(events.last().unwrap()["event"], "done");
    assert_contains!(execute(&["add-replica", &member, &new]), "Nothing to do");
}

#[test]
fn call_reports_differences_and_changes_users_and_the_password_on_all_nodes() {
    let mut nodes = Cluster::form(start(&shoal(), 4)).nodes;
    let member = nodes[0].address();
    assert_contains!(
        execute_example("maxmemory", &nodes),
        "The same reply from 4 nodes"
    );
    call(&member, "CONFIG SET maxmemory 1gb --replicas");
    assert_contains!(
        execute_example("maxmemory", &nodes),
        "2 different replies from 4 nodes"
    );
    assert_fails(
        &["call", &member, "--yes", "--", "FLUSHALL"],
        "failed on 2 of 4 nodes",
    );

    let page = include_str!("../../../docs/unmanaged.md");
    let output = execute(&[
        "call",
        &member,
        "ACL",
        "SETUSER",
        "app",
        "on",
        ">app-secret",
    ]);
    assert!(!output.contains("app-secret"));
    execute_example_of(page, "SETUSER app", &nodes);
    execute_example_of(page, "requirepass", &nodes);
    assert_fails(&["call", &member, "PING", "--yes"], "NOAUTH");
    nodes[3].kill();
    let conf = std::fs::read_to_string(nodes[3].file("redis.conf")).unwrap();
    assert!(
        conf.contains("user app on") && conf.contains("~reports:*") && conf.contains("new-secret"),
        "{conf}"
    );
    let url = format!("redis://default:new-secret@{member}");
    assert_contains!(
        execute(&["call", &url, "ACL", "USERS", "--primaries"]),
        "1) app"
    );
    assert_fails(&["call", &url, "PING", "--yes"], "failed on 1 of 4 nodes");
}

#[test]
fn password_rotation_of_the_manual_accepts_both_passwords_in_between() {
    let nodes = Cluster::form(start(&shoal(), 2)).nodes;
    let (member, old) = (nodes[0].address(), "old-secret");
    call(
        &member,
        &format!("CONFIG SET masterauth {old} requirepass {old}"),
    );
    let page = include_str!("../../../docs/unmanaged.md");
    let page = page.replace("shoal call ", "shoal call -a old-secret ");
    let accepts = |password| nodes.iter().all(|it| it.text(&["AUTH", password]) == "OK");
    execute_example_of(&page, "SETUSER default", &nodes);
    assert!(accepts(old) && accepts("new-secret"));
    execute_example_of(&page, "requirepass", &nodes);
    assert!(accepts("new-secret"));
    for node in &nodes {
        assert_contains!(node.text(&["AUTH", old]), "WRONGPASS");
        let conf = std::fs::read_to_string(node.file("redis.conf")).unwrap();
        assert!(!conf.contains(old), "{conf}");
    }
}

#[test]
#[ignore = "slow"]
fn create_adds_new_nodes_through_one_member_to_the_shard_with_a_dead_replica() {
    let mut nodes = Cluster::start(&CONF).nodes;
    let dead = nodes[4].id();
    nodes[4].kill();
    wait_long("the replica to fail", || {
        nodes[0].view()?.0[&dead].is_failed().then_some(())
    });
    let new = start(&shoal(), 1);
    let output = expect_success(run(&["create", &nodes[0].address(), &new[0].address()]));
    assert_contains!(output, "(down)");
    assert_eq!(
        new[0].view().unwrap().0[&new[0].id()].primary,
        nodes[1].id()
    );
}

#[test]
#[ignore = "slow"]
fn nodes_at_one_address_are_spread_over_availability_zones() {
    let start_in = |zone: &str| {
        let zone = format!("availability-zone {zone}");
        Node::start(shoal(), &[&CONF[..], &[&zone]].concat())
    };
    let zone_of = |node: &Node| node.info_field(&["INFO", "server"], "availability_zone");
    let primary_of = |node: &Node| node.view().unwrap().0[&node.id()].primary.clone();
    // Placement by position would pair the nodes of each zone, and put no primary in zone c.
    let nodes = ["a", "b", "b", "a", "c", "c"].map(start_in);
    create(&nodes);
    let (replicas, primaries): (Vec<_>, Vec<_>) = nodes.iter().partition(|it| it.is_replica());
    let zones = Vec::from_iter(primaries.iter().filter_map(|node| zone_of(node)));
    assert_eq!(zones, ["a", "b", "c"]);
    let zones_of_shard = |replica: &Node| {
        let id = primary_of(replica);
        let shard = nodes
            .iter()
            .filter(|it| it.id() == id || primary_of(it) == id);
        Vec::from_iter(shard.filter_map(zone_of))
    };
    for replica in replicas {
        let zones = zones_of_shard(replica);
        assert_ne!(zones[0], zones[1]);
    }

    // For each zone, exactly one shard has no node in it.
    let (by_create, by_add_replica) = (start_in("c"), start_in("a"));
    assert!(run(&["create", &nodes[0].address(), &by_create.address()]).0);
    assert!(!zones_of_shard(&by_create).contains(&"c".into()));
    execute(&[
        "add-replica",
        &nodes[0].address(),
        &by_add_replica.address(),
    ]);
    assert!(!zones_of_shard(&by_add_replica).contains(&"a".into()));
}

#[test]
#[ignore = "needs Valkey 9"]
fn slots_move_to_valkey_key_by_key_if_several_databases_are_in_use() {
    let conf = [&CONF[..], &["cluster-databases 2"]].concat();
    let nodes = [shoal(), valkey().into()].map(|it| Node::start(it, &conf));
    create(&nodes[..1]);
    let args = ["add-shard", &nodes[0].address(), &nodes[1].address()];
    assert_fails(&[&args[..], &["--yes"]].concat(), "does not run Shoal");
    nodes[0].ok(&["CONFIG", "SET", "cluster-auth", "off"]);
    execute(&args);
    let plan = || execute(&["rebalance", &nodes[0].address(), "--dry-run"]);
    assert!(!plan().contains("key by key"));
    let mut client = nodes[0].client();
    client.ok(&["SELECT", "1"]);
    client.ok(&["SET", "key", "value"]);
    assert_contains!(plan(), "key by key");
}

#[test]
#[ignore = "slow"]
fn call_on_primaries_skips_a_dead_primary_that_has_been_replaced() {
    let mut nodes = Cluster::start(&CONF).nodes;
    nodes[1].kill();
    nodes[4].wait_until_promoted();
    let output = call(&nodes[4].address(), "FUNCTION FLUSH --primaries");
    assert_contains!(output, "Run FUNCTION FLUSH on 3 nodes");
}
