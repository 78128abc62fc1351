//! Slots on the move while clients write: redis-cli moves them, between our nodes and between ours and redis-server's,
//! and nothing is lost, wrong, or seen by a client that it does not expect.

use std::path::Path;

use crate::harness::cli::{cluster_command, reshard, try_cluster_command};
use crate::harness::cluster::{Cluster, alternating, wait_long};
use crate::harness::load::{Kept, Load, Seen, keys_in};
use crate::harness::{shoal, text_of, tool};
use shoal_slots::Slot;

const LINES: [&str; 4] = [
    // Nobody dies here; a machine that stands still for a while must not look like it.
    "cluster-node-timeout 30000",
    "appendonly no",
    "save \"\"",
    "repl-diskless-sync-delay 0",
];
/// How many slots move.
const SLOTS: u16 = 40;
/// How many keys of each type there are in them, apart from those that are written to.
const KEYS: usize = 60;
/// A time to live that is still there at the end.
const FAR: i64 = 10_000_000;

/// Keys that nobody writes to, how they are made, and how they are read.
fn still_life() -> Vec<(String, Vec<String>, Vec<String>)> {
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
    let with_key = |words: &[&str], key: &String| {
        let mut words: Vec<String> = words.iter().map(ToString::to_string).collect();
        words.insert(1, key.clone());
        words
    };
    let mut all = Vec::new();
    for (prefix, make, read) in forms {
        for key in keys_in(prefix, 0..=SLOTS - 1, KEYS) {
            let (make, read) = (with_key(make, &key), with_key(read, &key));
            all.push((key, make, read));
        }
    }
    all
}

/// Makes the keys and returns what is read of them.
fn paint(cluster: &Cluster) -> Vec<String> {
    let mut client = cluster.client();
    for (key, make, _) in still_life() {
        client.text(&make);
        assert_eq!(client.text(&["PEXPIRE", &key, &FAR.to_string()]), "1");
    }
    look(cluster)
}

/// What is read of all keys; none of them has lost its time to live.
fn look(cluster: &Cluster) -> Vec<String> {
    let mut client = cluster.client();
    let mut seen = Vec::new();
    for (key, _, read) in still_life() {
        let left: i64 = client.text(&["PTTL", &key]).parse().unwrap();
        assert!((FAR / 2..=FAR).contains(&left), "{key}: {left}");
        seen.push(client.text(&read));
    }
    seen
}

fn assert_nothing_was_lost(seen: &Seen) {
    assert_eq!(seen.wrong, [""; 0]);
    assert_eq!(seen.strange, [""; 0]);
    assert_eq!((seen.refused, seen.lost), (0, 0));
    assert!(seen.keys.values().all(|key| key.acknowledged == key.sent));
}

/// Replicas hold what their primaries hold, and nothing that moved away.
fn assert_copies_are_equal(cluster: &Cluster) {
    for (primary, replica) in [(0, 3), (1, 4), (2, 5)] {
        let size = |index: usize| cluster.nodes[index].text(&["DBSIZE"]);
        wait_long("the replica to have as many keys", || {
            size(primary) == size(replica)
        });
    }
}

/// Moves the slots from the first node to the second and on to the third, and back by balancing, while a client writes.
fn move_under_load(cli: &Path, cluster: &Cluster) {
    let painted = paint(cluster);
    let first = cluster.nodes[0].address();
    let keys = keys_in("load", 0..=SLOTS - 1, 200);
    let load = Load::start(cluster.addresses(), keys, Kept::All);
    let slots = SLOTS.to_string();
    for (from, to) in [(0, 1), (1, 2)] {
        let (from, to) = (cluster.nodes[from].id(), cluster.nodes[to].id());
        let mut words = vec!["reshard", first.as_str(), "--cluster-from", &from];
        words.extend(["--cluster-to", &to, "--cluster-slots", &slots]);
        words.extend(["--cluster-yes", "--cluster-pipeline", "7"]);
        cluster_command(cli, &words);
        // Before the next move, redis-cli wants all nodes to agree about this one.
        cluster.wait_until_healthy();
    }
    let view = cluster.wait_until_healthy();
    let moved = &view.of(&cluster.nodes[2]).unwrap().slots;
    assert!(moved.contains(&format!("0-{}", SLOTS - 1)), "{moved:?}");
    cluster_command(cli, &["rebalance", &first, "--cluster-threshold", "0"]);
    cluster.wait_until_healthy();
    assert_nothing_was_lost(&load.stop());
    assert_eq!(look(cluster), painted);
    assert_copies_are_equal(cluster);
}

#[test]
fn slots_move_between_our_nodes_while_clients_write() {
    let Some(cli) = tool("redis-cli") else { return };
    let cluster = Cluster::start(&LINES);
    move_under_load(&cli, &cluster);
    what_is_left_half_done_is_fixed(&cli, &cluster);
    who_waits_in_a_slot_is_told_that_it_left(&cli, &cluster);
}

/// Without redis-cli, and without a client being sent anywhere before everything is there.
#[test]
fn slots_move_as_one_while_clients_write() {
    let cluster = Cluster::start(&LINES);
    let painted = paint(&cluster);
    let keys = keys_in("load", 0..=SLOTS - 1, 200);
    let load = Load::start(cluster.addresses(), keys, Kept::All);
    let last = (SLOTS - 1).to_string();
    for (from, to) in [(0, 1), (1, 2), (2, 0)] {
        let (source, target) = (&cluster.nodes[from], &cluster.nodes[to]);
        assert_eq!(source.migrate_slots("0", &last, target), "OK");
        wait_long("the slots to be there", || {
            let text = source.text(&["CLUSTER", "GETSLOTMIGRATIONS"]);
            assert!(!text.contains("failed"), "{text}");
            let running = ["connecting", "snapshotting", "failover"];
            !running.iter().any(|state| text.contains(state))
        });
        cluster.wait_until_healthy();
    }
    assert_nothing_was_lost(&load.stop());
    assert_eq!(look(&cluster), painted);
    assert_copies_are_equal(&cluster);
}

#[test]
fn slots_move_between_both_kinds_while_clients_write() {
    let (Some(cli), Some(server)) = (tool("redis-cli"), tool("redis-server")) else {
        return;
    };
    let cluster = Cluster::form(alternating([shoal(), server], &LINES));
    move_under_load(&cli, &cluster);
    what_only_ours_can_take_stays(&cluster);
}

/// A redis-server cannot take slots as one: the operator reads what to do instead.
fn what_only_ours_can_take_stays(cluster: &Cluster) {
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
    let view = cluster.wait_until_healthy();
    let slots = &view.of(source).unwrap().slots;
    let slot = slots[0].split('-').next().unwrap();
    let refusal = source.migrate_slots(slot, slot, target);
    assert!(
        refusal.ends_with("Move its slots with redis-cli --cluster reshard."),
        "{refusal}"
    );
    let view = cluster.wait_until_healthy();
    assert_eq!(&view.of(source).unwrap().slots, slots);
}

/// Somebody began to move a slot and went away.
fn what_is_left_half_done_is_fixed(cli: &Path, cluster: &Cluster) {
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
    let (ip, port) = (target.place.ip(), target.port.to_string());
    let mut words = vec!["MIGRATE", &ip, &port, "", "0", "5000", "KEYS"];
    words.extend(names.iter().take(8).map(String::as_str));
    source.ok(&words);
    let moved = format!("-ASK {slot} {}", target.address());
    assert_eq!(source.text(&["GET", &names[0]]), moved);
    let several = source.text(&["MGET", &names[0], &names[19]]);
    assert!(several.starts_with("-TRYAGAIN "), "{several}");
    assert_eq!(source.text(&["CLUSTER", "COUNTKEYSINSLOT", &slot]), "12");
    // It complains of the open slot before it closes it.
    let (succeeded, text) = try_cluster_command(cli, &["fix", &first]);
    assert!(succeeded, "{text}");
    cluster.wait_until_healthy();
    let checked = cluster_command(cli, &["check", &first]);
    assert_contains!(checked, "[OK] All 16384 slots covered.");
    for name in &names {
        assert_eq!(client.text(&["GET", name]), *name);
    }
}

/// Blocked clients are sent on, and subscribers of shard channels are told.
fn who_waits_in_a_slot_is_told_that_it_left(cli: &Path, cluster: &Cluster) {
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
        let count = source.fact(&["INFO", "clients"], "blocked_clients")?;
        (count == "1").then_some(())
    });
    reshard(cli, source, target, 1);
    let moved = format!("-MOVED {slot} {}", target.address());
    assert_eq!(text_of(&blocked.receive()), moved);
    let told = text_of(&subscriber.receive());
    assert_eq!(told, format!("sunsubscribe {name} 0"));
}
