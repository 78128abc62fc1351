//! `shoal import --follow` from a cluster whose slots move.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::follower::{Follower, WITHIN_SLOTS, Writer, assert_identical};
use crate::harness::cluster::{Cluster, Node, wait_long};
use crate::harness::load::{ClusterClient, Outcome};
use crate::harness::{
    REDIS_7, REDIS_8_8, Server, Worker, expect_success, run_shoal, serve_all_slots, shoal, text_of,
    valkey, words,
};
use crate::managed::founded;

const CONF: [&str; 4] = [
    "enable-debug-command yes",
    "cluster-node-timeout 60000",
    "repl-diskless-sync-delay 0",
    "save \"\"",
];
/// The slot of the hash tag `b`, which the first of two shards owns.
const SLOT: &str = "3300";
const READY: &str = "Ready for the cut-over";

/// A client that increments each of its keys once per round, and checks every reply.
struct Counters {
    rounds: Arc<AtomicU64>,
    worker: Worker,
}

impl Counters {
    fn keys() -> impl Iterator<Item = String> {
        (0..20).flat_map(|it| [format!("counter:{it}"), format!("{{b}}counter:{it}")])
    }

    fn start(source: &Cluster) -> Self {
        let (rounds, mut client) = (Arc::<AtomicU64>::default(), source.client());
        let shared = rounds.clone();
        let worker = Worker::start(move |is_running| {
            while is_running() {
                let expected = (shared.load(Ordering::Relaxed) + 1).to_string();
                for key in Self::keys() {
                    // The two nodes of a move can redirect to each other for a moment.
                    let reply =
                        wait_long("an increment", || match client.ask(&key, &["INCR", &key]) {
                            Outcome::Reply(reply, _) => Some(text_of(&reply)),
                            Outcome::Refused(_) => None,
                            Outcome::Lost => panic!("no reply for {key}"),
                        });
                    assert_eq!(reply, expected, "{key}");
                }
                shared.fetch_add(1, Ordering::Relaxed);
            }
        });
        Self { rounds, worker }
    }

    fn wait_for_more_writes(&self) {
        let goal = self.rounds.load(Ordering::Relaxed) + 10;
        wait_long("writes", || self.rounds.load(Ordering::Relaxed) >= goal);
    }

    /// Stops the writes, cuts over, and checks that `target` has each increment exactly once.
    fn cut_over(self, follower: &mut Follower, target: String) {
        self.wait_for_more_writes();
        self.worker.stop();
        let output = follower.cut_over();
        assert_contains!(output, "moved slots");
        assert!(!output.contains("Copying all data again"), "{output}");
        let mut client = ClusterClient::new(vec![target]);
        let expected = self.rounds.load(Ordering::Relaxed).to_string();
        for key in Self::keys() {
            assert_eq!(client.text(&["GET", &key]), expected, "{key}");
        }
    }
}

/// A source of two shards with three constant keys in [`SLOT`], and its import into one node.
struct Setup {
    source: Cluster,
    target: Server,
    follower: Follower,
}

impl Setup {
    fn start(program: &Path, options: &[&str]) -> Self {
        Self::start_after(program, options, |_| {})
    }

    /// Like [`Self::start`], but lets `prepare` change the source before the import begins.
    fn start_after(program: &Path, options: &[&str], prepare: fn(&Cluster)) -> Self {
        let user = "user minimal on >secret ~* +psync +replconf +ping +info +role +scan +dump \
                    +pexpiretime +memory|usage +acl|whoami +multi +exec +select +command \
                    +function|list +cluster|slots +cluster|info +client|pause +client|unpause";
        let nodes = [(); 2].map(|()| Node::start(program.into(), &[&CONF[..], &[user]].concat()));
        let source = Cluster::form_with_primaries(nodes.into(), 2);
        source.nodes[0].ok(&words("MSET {b}1 x {b}2 x {b}3 x"));
        prepare(&source);
        let target = Server::start_node(&["--save", ""]);
        serve_all_slots(&mut target.client());
        let follower = Follower::start_until_ready(source.nodes[0].port, target.port, options);
        Self {
            source,
            target,
            follower,
        }
    }

    /// Starts a key-by-key migration of [`SLOT`], and moves all its keys.
    fn migrate_keys(&self, from: usize, to: usize) {
        let (from, to) = (&self.source.nodes[from], &self.source.nodes[to]);
        set_slot(to, "IMPORTING", &from.id());
        set_slot(from, "MIGRATING", &to.id());
        for key in words(&from.text(&["CLUSTER", "GETKEYSINSLOT", SLOT, "1000"])) {
            from.ok(&[
                "MIGRATE",
                "127.0.0.1",
                &to.port.to_string(),
                key,
                "0",
                "60000",
            ]);
        }
    }

    fn assign_slot(&self, to: usize) {
        let id = self.source.nodes[to].id();
        for index in [to, 1 - to] {
            set_slot(&self.source.nodes[index], "NODE", &id);
        }
        self.source.wait_until_healthy();
    }

    /// Waits until the import has handled all earlier writes of the first shard.
    fn wait_for_replay(&self) {
        let value = self.source.nodes[0].text(&["INCR", "f"]);
        wait_long("the replay", || self.target.text(&["GET", "f"]) == value);
    }

    /// Waits until the import has become ready `count` times.
    fn wait_until_ready(&self, count: usize) {
        wait_long(READY, || {
            self.follower.output().matches(READY).count() >= count
        });
    }

    fn assert_identical(&self, keys_min: usize) {
        assert_identical(&ports(&self.source), &[self.target.port], keys_min);
    }

    /// Asserts that the target has never deleted a key, not even for a moment.
    fn assert_no_deletions(&self) {
        let stats = self.target.text(&["INFO", "commandstats"]);
        assert!(
            !stats.contains("_del:") && !stats.contains("_unlink:"),
            "{stats}"
        );
    }
}

/// Runs `CLUSTER SETSLOT`, which times out while the import is slow to acknowledge it.
fn set_slot(node: &Node, state: &str, id: &str) {
    wait_long(state, || {
        node.text(&["CLUSTER", "SETSLOT", SLOT, state, id]) == "OK"
    });
}

fn ports(cluster: &Cluster) -> Vec<u16> {
    cluster.nodes.iter().map(|node| node.port).collect()
}

fn move_key_by_key(program: &Path) {
    let mut it = Setup::start(program, &[]);
    let counters = Counters::start(&it.source);
    counters.wait_for_more_writes();
    it.migrate_keys(0, 1);
    counters.wait_for_more_writes();
    it.wait_for_replay();
    it.assert_no_deletions();
    assert_eq!(it.source.client().text(&["DEL", "{b}1"]), "1");
    assert_eq!(it.source.client().text(&["SET", "{b}new", "x"]), "OK");
    it.assign_slot(1);
    it.wait_until_ready(2);
    counters.cut_over(&mut it.follower, it.target.address());
    it.assert_identical(44);
}

#[test]
#[ignore = "slow"]
fn key_by_key_move_in_shoal_deletes_only_the_key_that_a_client_has_deleted() {
    move_key_by_key(&shoal());
}

#[test]
#[ignore = "needs redis-server"]
fn key_by_key_move_in_redis_deletes_only_the_key_that_a_client_has_deleted() {
    move_key_by_key(REDIS_7.require());
}

#[test]
#[ignore = "needs Valkey 9"]
fn key_by_key_move_in_valkey_deletes_only_the_key_that_a_client_has_deleted() {
    move_key_by_key(valkey());
}

/// Moves half of a shard's slots away and back. `start` returns the reply to the request.
fn move_atomically(program: &Path, start: fn(&Node, &Node) -> String) {
    let mut it = Setup::start(program, &[]);
    let counters = Counters::start(&it.source);
    for (round, [from, to]) in [[0, 1], [1, 0]].into_iter().enumerate() {
        let (from, to) = (&it.source.nodes[from], &it.source.nodes[to]);
        counters.wait_for_more_writes();
        wait_long("the migration to start", || {
            !start(from, to).starts_with('-')
        });
        wait_long("the move", || {
            to.text(&["APPEND", "{b}1", "y"]).parse::<u8>().is_ok()
        });
        wait_long("the copy", || {
            it.target.text(&["GET", "{b}1"]).len() == round + 2
        });
    }
    counters.cut_over(&mut it.follower, it.target.address());
    it.assert_identical(43);
    it.assert_no_deletions();
}

#[test]
#[ignore = "slow"]
fn atomic_moves_in_shoal_delete_no_key() {
    move_atomically(&shoal(), |from, to| from.migrate_slots("0", "4000", to));
}

#[test]
#[ignore = "needs Valkey 9"]
fn atomic_moves_in_valkey_delete_no_key() {
    move_atomically(valkey(), |from, to| from.migrate_slots("0", "4000", to));
}

#[test]
#[ignore = "needs Redis 8.8"]
fn atomic_moves_in_redis_delete_no_key() {
    move_atomically(REDIS_8_8.require(), |_, to| {
        to.text(&words("CLUSTER MIGRATION IMPORT 0 4000"))
    });
}

#[test]
#[ignore = "slow"]
fn slot_that_leaves_and_returns_unobserved_has_the_writes_of_both_owners() {
    let mut it = Setup::start(&shoal(), &[]);
    it.follower.signal("STOP");
    for node in &it.source.nodes {
        node.text(&words("CLIENT KILL TYPE replica"));
    }
    for (from, to, key) in [(0, 1, "{b}1"), (1, 0, "{b}2")] {
        it.migrate_keys(from, to);
        it.assign_slot(to);
        assert_eq!(it.source.nodes[to].text(&["DEL", key]), "1");
        it.source.client().text(&["APPEND", "{b}3", "y"]);
    }
    it.follower.signal("CONT");
    it.follower.cut_over();
    it.assert_identical(1);
}

#[test]
#[ignore = "slow"]
fn user_without_cluster_nodes_follows_a_move() {
    let login = words("--from-user minimal --from-pass secret");
    let mut it = Setup::start(&shoal(), &login);
    it.migrate_keys(0, 1);
    it.assign_slot(1);
    it.follower.cut_over();
    it.assert_identical(3);
}

#[test]
#[ignore = "slow"]
fn slot_that_is_reassigned_without_its_keys_is_a_loss() {
    for (options, code, keys) in [(&[][..], 1, "3"), (&["--accept-loss"], 0, "0")] {
        let mut it = Setup::start(&shoal(), options);
        let (old, new) = (&it.source.nodes[0], &it.source.nodes[1]);
        set_slot(new, "IMPORTING", &old.id());
        set_slot(new, "NODE", &new.id());
        it.follower.wait_for("without their data");
        if code == 0 {
            it.follower.press_enter();
        }
        it.follower.expect_exit(code);
        assert_eq!(it.target.text(&["DBSIZE"]), keys);
    }
}

#[test]
#[ignore = "needs redis-server"]
fn shard_that_is_lost_while_the_import_starts_over_is_not_hidden_by_its_successor() {
    // The import polls the numbers of keys, so it may not have counted later writes yet.
    let mut it = Setup::start_after(REDIS_7.require(), &[], |source| {
        source.nodes[1].ok(&words("MSET {a}1 x {a}2 x {a}3 x"));
    });
    let lost = it.source.nodes[0].id();
    it.source.nodes[0].kill();
    it.target.ok(&words("CLIENT IMPORT-LEASE ACQUIRE other 0"));
    it.follower.wait_for("Copying all data again");
    // As after a restart from an AOF, the successor does not continue its own history either.
    it.source.nodes[1].ok(&words("DEBUG CHANGE-REPL-ID"));
    it.source.nodes[1].ok(&["CLUSTER", "FORGET", &lost]);
    it.source.nodes[1].ok(&words("CLUSTER ADDSLOTSRANGE 0 8191"));
    assert_contains!(it.follower.expect_exit(1), "has lost its data");
    assert_eq!(it.target.text(&["DBSIZE"]), "6");
}

#[test]
#[ignore = "needs redis-server"]
fn shard_that_restarts_after_a_move_is_copied_again_unless_it_lacks_writes() {
    let mut it = Setup::start(REDIS_7.require(), &[]);
    it.migrate_keys(0, 1);
    it.assign_slot(1);
    it.wait_until_ready(2);
    it.source.nodes[1].ok(&["SAVE"]);
    it.source.nodes[1].kill();
    it.source.nodes[1].restart();
    it.source.wait_until_healthy();
    it.source.nodes[1].ok(&["SET", "{b}unsaved", "x"]);
    wait_long("the write", || it.target.text(&["DBSIZE"]) == "4");
    it.assert_identical(4);

    it.source.nodes[1].kill();
    it.source.nodes[1].restart();
    assert_contains!(it.follower.expect_exit(1), "has lost its data");
    assert_eq!(it.target.text(&["DBSIZE"]), "4");
}

#[test]
#[ignore = "slow"]
fn refilled_slot_that_moves_key_by_key_from_an_emptied_shard_keeps_its_copy() {
    let mut it = Setup::start(&shoal(), &[]);
    it.follower.signal("STOP");
    it.source.nodes[0].kill();
    let _ = std::fs::remove_file(it.source.nodes[0].file("dump.rdb"));
    it.source.nodes[0].restart();
    it.source.wait_until_healthy();
    it.source.nodes[0].ok(&words("MSET {b}1 new {b}2 new {b}3 new"));
    it.migrate_keys(0, 1);
    it.assign_slot(1);
    // The import must not get a snapshot of the emptied shard, which would show the loss too.
    it.source.nodes[0].ok(&words("CONFIG SET repl-diskless-sync-delay 600"));
    it.follower.signal("CONT");
    assert_contains!(it.follower.expect_exit(1), "has lost its data");
    assert_eq!(it.target.text(&["GET", "{b}1"]), "x");
}

/// Adds a shard, rebalances, and removes the one that the import was started with.
fn replace_first_shard(source: &mut Cluster, conf: &[&str]) -> Node {
    source.nodes.push(Node::start(shoal(), conf));
    let [old, other, new] = [0, 1, 2].map(|index| source.nodes[index].address());
    expect_success(run_shoal(&["add-shard", &other, &new, "--yes"]));
    expect_success(run_shoal(&["rebalance", &other, "--yes"]));
    expect_success(run_shoal(&["remove-shard", &other, &old, "--yes"]));
    source.nodes.remove(0)
}

#[test]
#[ignore = "slow"]
fn new_and_removed_shards_are_followed_into_an_unsharded_database() {
    let conf = [&CONF[..], &["cluster-databases 4"]].concat();
    let nodes = [(); 2].map(|()| Node::start(shoal(), &conf));
    let mut source = Cluster::form_with_primaries(nodes.into(), 2);
    let lines = [
        "cluster-unsharded-databases 1-3",
        "cluster-autopilot-replicas 0",
    ];
    let target = Cluster {
        nodes: founded(3, &lines),
    };
    let writer = Writer::start(ports(&source), [&["SELECT 3"], WITHIN_SLOTS].concat());
    let counters = Counters::start(&source);
    let seed = &target.nodes[0];
    let mut follower = Follower::start_until_ready(source.nodes[0].port, seed.port, &[]);
    writer.wait_for_more_writes();
    let _removed = replace_first_shard(&mut source, &conf);
    drop(writer);
    counters.cut_over(&mut follower, seed.address());
    assert_identical(&ports(&source), &ports(&target), 300);
}

#[test]
#[ignore = "slow"]
fn unsharded_database_that_moves_is_followed_into_a_sharded_one() {
    let lines = [
        "cluster-unsharded-databases 1-3",
        "cluster-autopilot-replicas 0",
    ];
    let source = Cluster {
        nodes: founded(3, &lines),
    };
    let target = super::Cluster::start_with("4");
    let writer = Writer::start(ports(&source), [&["SELECT 3"], WITHIN_SLOTS].concat());
    let mut follower = Follower::start_until_ready(source.nodes[0].port, target.0[0].port, &[]);
    writer.wait_for_more_writes();
    let has_keys = |node: &Node| node.text(&["INFO", "keyspace"]).contains("db3");
    let owner = wait_long("keys", || source.nodes.iter().position(has_keys));
    let (from, to) = (&source.nodes[owner], &source.nodes[(owner + 1) % 3]);
    wait_long("the migration to start", || {
        from.migrate_slots("12320", "12320", to) == "OK"
    });
    follower.wait_for("moved slots");
    writer.wait_for_more_writes();
    drop(writer);
    follower.cut_over();
    assert_identical(&ports(&source), &target.ports(), 200);
}
