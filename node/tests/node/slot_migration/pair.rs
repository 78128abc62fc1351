//! A cluster of two shards whose data is compared with that of a standalone server.

use std::path::Path;

use shoal_resp::Frame;

use crate::harness::cluster::{Cluster, Node, wait_long};
use crate::harness::dataset::{contents, fill, fill_field_ttls};
use crate::harness::{Client, Server, text_of, words};

pub(super) const CONF: [&str; 6] = [
    // Long timeouts keep a stalled machine from causing a failover or ending a write pause.
    "cluster-node-timeout 30000",
    "cluster-manual-failover-timeout 30000",
    "cluster-databases 4",
    "enable-debug-command yes",
    "save \"\"",
    "repl-diskless-sync-delay 0",
];

/// Writes to keys of every type, in the form of a database and a command. `#` stands for a number
/// that grows with each round.
const WRITES: [(u8, &str); 21] = [
    (0, "APPEND text #"),
    (0, "INCR number"),
    (0, "SET fresh:# x PXAT 4102444800000"),
    (0, "SETRANGE large:string # x"),
    (0, "PFADD hll #"),
    (0, "RPUSH list:many #"),
    (0, "LPOP list:many 2"),
    (0, "SADD set:many #"),
    (0, "SREM numbers:many #"),
    (0, "ZINCRBY zset:many 2.5 #"),
    (0, "HINCRBY hash:many counter 1"),
    (0, "HPEXPIREAT hash:many 4102444800000 FIELDS 1 #"),
    (0, "HSETEX timed PXAT 4102444800000 FIELDS 1 # x"),
    (0, "HSET large:hash # x"),
    (0, "XADD stream #-2 field value"),
    (0, "XREADGROUP GROUP group carol COUNT 2 STREAMS stream >"),
    (0, "XGROUP CREATE stream group:# 0"),
    (0, "DEL temporary"),
    (0, "SET temporary #"),
    (3, "INCR elsewhere"),
    (3, "RPUSH queue #"),
];

/// The primaries 0 and 1, and their replicas 2 and 3. Slot 0 stays on node 0 and slot 16383 on
/// node 1, so that neither becomes a replica. All other slots move together.
pub(super) struct Pair {
    pub(super) cluster: Cluster,
    /// A server that receives the same writes as the cluster.
    model: Server,
    /// The index of the node that executed the last write.
    owner: usize,
    round: u32,
}

impl Pair {
    pub(super) fn start(programs: [&Path; 4], lines: &[&str]) -> Self {
        let lines = [&CONF, lines].concat();
        Self::of(programs.map(|it| Node::start(it.into(), &lines)).into())
    }

    /// Forms the cluster, and stores all data on node 0.
    pub(super) fn of(nodes: Vec<Node>) -> Self {
        let cluster = Cluster::form(nodes);
        let [first, second] = [&cluster.nodes[0], &cluster.nodes[1]];
        assert_eq!(second.migrate_slots("8192", "16382", first), "OK");
        assert_eq!(second.wait_for_migration().failure, None);
        cluster.wait_until_healthy();
        let model = Server::start(&["--enable-debug-command", "yes", "--save", ""]);
        for mut client in [first.client(), model.client()] {
            fill(&mut client);
            fill_field_ttls(&mut client);
            fill_large_values(&mut client);
        }
        Self {
            cluster,
            model,
            owner: 0,
            round: 1000,
        }
    }

    pub(super) fn node(&self, index: usize) -> &Node {
        &self.cluster.nodes[index]
    }

    /// Moves the data between the primaries, with writes in every stage of the migration.
    pub(super) fn migrate_under_writes(&mut self, source: usize, target: usize) {
        hold(self.node(source), true);
        start_migration(self.node(source), self.node(target));
        self.write_until(source, "waiting-to-pause");
        self.wait_for_hidden_copies(source, target);
        self.write_round();
        hold(self.node(source), false);
        self.write_until(source, "success");
        self.write_round();
        assert_eq!(self.owner, target);
        self.cluster.wait_until_healthy();
        self.assert_data_is_only_on(target);
    }

    /// Waits until the target and its replica have the snapshot, and checks that both hide it.
    pub(super) fn wait_for_hidden_copies(&self, source: usize, target: usize) {
        wait_long("the snapshot to be sent", || {
            self.node(source).last_migration().state == "waiting-to-pause"
        });
        self.wait_for_replica(target);
        for node in [self.node(target), self.node(target + 2)] {
            assert_eq!(node.text(&["DBSIZE"]), "0");
            assert_eq!(node.text(&["KEYS", "*"]), "");
            assert_eq!(node.text(&["SCAN", "0", "COUNT", "100000"]), "0 ");
            assert_eq!(node.text(&["RANDOMKEY"]), "(nil)");
        }
    }

    /// Checks that the shard of the primary `owner` has all data, and that the other has none.
    pub(super) fn assert_data_is_only_on(&self, owner: usize) {
        self.wait_for_replica(owner);
        for index in [owner, owner + 2] {
            self.assert_has_data(index);
            let other = self.node(index ^ 1);
            wait_long("the other shard to be empty", || {
                contents(&mut other.client()).is_empty()
            });
        }
    }

    pub(super) fn assert_has_data(&self, index: usize) {
        let node = self.node(index);
        let expected = describe(&mut self.model.client());
        let found = describe(&mut node.client());
        for (found, expected) in found.iter().zip(&expected) {
            assert!(
                found == expected,
                "node {index}: {found:.300} is not {expected:.300}"
            );
        }
        assert_eq!(found.len(), expected.len());
    }

    /// Executes a command on the cluster and on the model, and compares the replies.
    pub(super) fn write(&mut self, db: u8, command: &str) {
        let args = words(command);
        let ask = |mut client: Client| -> Frame {
            client.ok(&["SELECT", &db.to_string()]);
            client.long_timeout().ask(&args)
        };
        let expected = text_of(&ask(self.model.client()));
        let reply = wait_long("a node that owns the key", || {
            let reply = text_of(&ask(self.node(self.owner).client()));
            let is_moved = reply.starts_with("-MOVED ");
            self.owner ^= usize::from(is_moved);
            (!is_moved).then_some(reply)
        });
        assert_eq!(reply, expected, "{command}");
    }

    fn wait_for_replica(&self, primary: usize) {
        let offset = |index| self.node(index).client().info_number("master_repl_offset");
        let written = offset(primary);
        wait_long("the replica to catch up", || offset(primary + 2) >= written);
    }

    fn write_round(&mut self) {
        self.round += 1;
        for (db, command) in WRITES {
            self.write(db, &command.replace('#', &self.round.to_string()));
        }
    }

    /// Writes until the newest migration on `source` reaches `state`.
    fn write_until(&mut self, source: usize, state: &str) {
        wait_long("the migration to advance", || {
            self.write_round();
            let row = self.node(source).last_migration();
            assert_eq!(row.failure, None);
            row.state == state
        });
    }
}

/// Sets whether the exports of `source` stop before they pause writes.
pub(super) fn hold(source: &Node, is_held: bool) {
    let flag = if is_held { "1" } else { "0" };
    source.ok(&["DEBUG", "SLOTMIGRATION", "PREVENT-PAUSE", flag]);
}

/// Starts to migrate all slots that have data.
pub(super) fn start_migration(source: &Node, target: &Node) {
    assert_eq!(source.migrate_slots("1", "16382", target), "OK");
}

/// Adds values that are sent in several pieces.
fn fill_large_values(client: &mut Client) {
    client.ok(&["SET", "large:string", &"0123456789".repeat(300_000)]);
    let value = "v".repeat(10_000);
    for field in 0..100 {
        assert_eq!(
            client.text(&["HSET", "large:hash", &field.to_string(), &value]),
            "1"
        );
    }
}

/// Describes all keys, and the consumer groups that key digests do not cover.
fn describe(client: &mut Client) -> Vec<String> {
    let mut lines = contents(client);
    lines.push(client.text(&["XPENDING", "stream", "group"]));
    let groups = client.ask(&["XINFO", "GROUPS", "stream"]);
    for group in groups.as_items().unwrap_or_default() {
        // The name, the numbers of consumers and pending entries, and the last delivered ID.
        let fields = group.as_items().unwrap().iter().take(8);
        lines.push(Vec::from_iter(fields.map(text_of)).join(" "));
    }
    lines
}
