//! Runs `cluster_capture` against real nodes, through rebalances and failovers under writes.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::any::Any;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::Receiver;

use shoal_keyspace::Extensions;
use shoal_resp::Frame;
use shoal_testkit::{
    Client, Process, REDIS_8_8, Server, VALKEY_9, Worker, free_port, text_of, wait_for_long,
};

/// The number of keys of each kind.
const KEYS: usize = 60;
const OPTIONS: [(&str, &str); 7] = [
    ("cluster-enabled", "yes"),
    // A long timeout keeps a stalled machine from causing a failover.
    ("cluster-node-timeout", "60000"),
    ("cluster-allow-replica-migration", "no"),
    ("repl-backlog-size", "10mb"),
    ("repl-diskless-sync-delay", "0"),
    ("bind", "127.0.0.1"),
    ("save", "3600 1000000"),
];

/// A node, which is killed on drop.
struct Node {
    port: u16,
    _server: Box<dyn Any>,
}

impl Node {
    fn shoal() -> Self {
        Self::shoal_with(free_port(), "")
    }

    fn shoal_with(port: u16, more: &str) -> Self {
        let home = tempfile::tempdir().unwrap();
        let options = OPTIONS
            .map(|(name, value)| format!("{name} {value}\n"))
            .concat();
        let config = format!(
            "{options}{more}port {port}\ndir {:?}\nlogfile log.txt",
            home.path()
        );
        let server = shoal_server::Builder::parse(config)
            .unwrap()
            .extensions(Extensions::new([&shoal_json::JSON, &shoal_bloom::BLOOM]).unwrap())
            .start()
            .unwrap();
        Self {
            port,
            _server: Box::new((server, home)),
        }
    }

    fn of_program(program: &Path) -> Self {
        let mut command = Command::new(program);
        for (name, value) in OPTIONS {
            command.arg(format!("--{name}")).args(value.split(' '));
        }
        let mut server = Server::launch(command, &[]);
        server.wait_until_ready();
        Self {
            port: server.port,
            _server: Box::new(server),
        }
    }

    fn client(&self) -> Client {
        Client::try_connect(self.port).unwrap().long_timeout()
    }

    fn run(&self, line: &str) -> String {
        self.client().text(&Vec::from_iter(line.split(' ')))
    }

    /// Repeats a command until its reply contains `part`.
    fn wait_for(&self, line: &str, part: &str) {
        wait_for_long(&format!("'{part}' from {line}"), || {
            self.run(line).contains(part)
        });
    }

    /// Returns whether this node names `owner` as the owner of `slot`.
    fn assigns(&self, slot: u16, owner: &Self) -> bool {
        let reply = self.client().ask(&["CLUSTER", "SLOTS"]);
        let topology = shoal_slots::topology::parse_slots(&reply).unwrap();
        let map = shoal_slots::SlotMap::from_topology(&topology, "127.0.0.1", false);
        map.primary(slot.try_into().unwrap())
            .is_some_and(|it| it.port == owner.port)
    }

    /// Moves slots with the atomic migration of Shoal and Valkey, or else with that of Redis.
    fn move_slots(&self, first: u16, last: u16, target: &Self) {
        wait_for_long("the target to know the owner", || {
            target.assigns(first, self)
        });
        let id = target.run("CLUSTER MYID");
        wait_for_long("the source to know the target as a primary", || {
            let nodes = self.run("CLUSTER NODES");
            let mut lines = nodes.lines();
            lines.any(|line| line.starts_with(&id) && line.contains("master"))
        });
        let reply = self.run(&format!(
            "CLUSTER MIGRATESLOTS SLOTSRANGE {first} {last} NODE {id}"
        ));
        if reply.contains("unknown subcommand") {
            let task = target.run(&format!("CLUSTER MIGRATION IMPORT {first} {last}"));
            assert_eq!(task.len(), 40, "{task}");
        } else {
            assert_eq!(reply, "OK");
        }
        wait_for_long("the migration", || self.assigns(first, target));
    }
}

/// A client that offers each command to the nodes in turn.
struct AnyNode(Vec<Client>);

impl AnyNode {
    fn new(nodes: &[&Node]) -> Self {
        Self(nodes.iter().map(|node| node.client()).collect())
    }

    fn ask(&mut self, line: &str) -> Option<Frame> {
        let args = Vec::from_iter(line.split(' '));
        let mut replies = self.0.iter_mut().filter_map(|client| client.try_ask(&args));
        replies.find(|reply| reply.as_error().is_none())
    }
}

/// The example program.
struct Example {
    process: Process,
    replies: Receiver<String>,
}

impl Example {
    fn start(seed: &Node) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_cluster_capture"));
        let mut process = Process::piped(command.arg(format!("127.0.0.1:{}", seed.port)));
        let replies = process.lines();
        Self { process, replies }
    }

    fn ask(&mut self, line: &str) -> String {
        self.process.enter(line);
        self.replies.recv().expect("the example has exited")
    }
}

/// Returns the `number`th write. Most writes change the result if they are lost or repeated.
fn write(number: usize) -> String {
    let key = number / 5 % KEYS;
    match number % 5 {
        0 | 1 => format!("INCR counter:{key}"),
        2 => format!("RPUSH list:{key} {number}"),
        3 if number % 7 < 3 => format!("DEL brief:{key}"),
        3 => format!("SET brief:{key} {number} EX 100000"),
        _ => format!("LTRIM list:{key} -20 -1"),
    }
}

/// Waits until the copy has the same values, expiry times and number of keys as `primaries`.
fn wait_until_equal(example: &mut Example, primaries: &[&Node]) {
    let mut cluster = AnyNode::new(primaries);
    let reads = [
        "GET fixed:#",
        "GET counter:#",
        "LRANGE list:# 0 -1",
        "GET brief:#",
        "PEXPIRETIME brief:#",
    ];
    for line in (0..KEYS).flat_map(|key| reads.map(|it| it.replace('#', &key.to_string()))) {
        let expected = format!("{:?}", wait_for_long(&line, || cluster.ask(&line)));
        wait_for_long(&format!("{expected} from {line}"), || {
            example.ask(&line) == expected
        });
    }
    wait_for_long("the same number of keys in each shard", || {
        let mut expected = Vec::from_iter(primaries.iter().map(|node| node.run("DBSIZE")));
        let reply = example.ask("DBSIZE");
        let counts = reply.split(|it: char| !it.is_ascii_digit());
        let mut counts = Vec::from_iter(counts.filter(|it| !it.is_empty()));
        expected.sort();
        counts.sort_unstable();
        counts == expected
    });
}

/// `announces_moves` is whether a source reports `SlotsRemoved`, so that no read misses a key.
fn check_copy(start: impl Fn() -> Node, announces_moves: bool) {
    let [first, second, replica, added] = [(); 4].map(|()| start());
    let all = [&first, &second, &replica, &added];
    for (epoch, node) in (1..).zip(all) {
        assert_eq!(node.run(&format!("CLUSTER SET-CONFIG-EPOCH {epoch}")), "OK");
    }
    assert_eq!(first.run("CLUSTER ADDSLOTSRANGE 0 8191"), "OK");
    assert_eq!(second.run("CLUSTER ADDSLOTSRANGE 8192 16383"), "OK");
    for (index, node) in all.iter().enumerate() {
        for other in &all[..index] {
            assert_eq!(
                node.run(&format!("CLUSTER MEET 127.0.0.1 {}", other.port)),
                "OK"
            );
        }
    }
    for node in all {
        node.wait_for("CLUSTER INFO", "cluster_state:ok");
        for other in all {
            node.wait_for("CLUSTER NODES", &other.run("CLUSTER MYID"));
        }
    }
    replica.wait_for(
        &format!("CLUSTER REPLICATE {}", first.run("CLUSTER MYID")),
        "OK",
    );
    let mut cluster = AnyNode::new(&all);
    for key in 0..KEYS {
        let line = format!("SET fixed:{key} here");
        assert_eq!(text_of(&wait_for_long(&line, || cluster.ask(&line))), "OK");
    }
    replica.wait_for("INFO replication", "master_link_status:up");

    let written = Arc::new(AtomicUsize::new(0));
    let count = written.clone();
    let writer = Worker::start(move |is_running| {
        while is_running() {
            if cluster.ask(&write(count.load(Ordering::Relaxed))).is_some() {
                count.fetch_add(1, Ordering::Relaxed);
            }
        }
    });
    let wait_for_writes = || {
        let goal = written.load(Ordering::Relaxed) + 5 * KEYS;
        wait_for_long("writes to all keys", || {
            written.load(Ordering::Relaxed) >= goal
        });
    };
    wait_for_writes();
    // A node lists a replica only after a heartbeat has shown that the replica has data.
    for node in all {
        node.wait_for("CLUSTER SLOTS", &replica.run("CLUSTER MYID"));
    }
    let mut example = Example::start(&first);
    for key in (0..KEYS).map(|key| format!("GET fixed:{key}")) {
        wait_for_long("the snapshots", || example.ask(&key).contains("here"));
    }
    let reader = Worker::start(move |is_running| {
        for key in (0..KEYS).cycle().take_while(|_| is_running()) {
            let reply = example.ask(&format!("GET fixed:{key}"));
            let is_right = reply.contains("here") || reply.starts_with("TRYAGAIN");
            assert!(is_right || !announces_moves, "fixed:{key} is {reply}");
        }
        example
    });

    first.move_slots(0, 2999, &added);
    wait_for_writes();
    second.move_slots(8192, 10_999, &added);
    wait_for_writes();

    wait_for_long("a manual failover", || {
        replica.run("CLUSTER FAILOVER");
        first.assigns(3000, &replica)
    });
    first.wait_for("INFO replication", "master_link_status:up");
    // The capture resumes on the promoted replica, as the old primary does.
    wait_for_long("two partial resyncs", || {
        replica.client().info_number("sync_partial_ok") >= 2
    });
    wait_for_writes();
    // The slots return to a shard that has had them, where leftover keys would show.
    added.move_slots(0, 999, &replica);
    wait_for_writes();
    for node in [&first, &second] {
        wait_for_long("all nodes to know the owner", || node.assigns(0, &replica));
    }
    let offset = |node: &Node| node.client().info_number("master_repl_offset");
    let imported = offset(&replica);
    wait_for_long("the import to be replicated", || offset(&first) >= imported);

    drop(replica);
    assert_eq!(first.run("CLUSTER FAILOVER TAKEOVER"), "OK");
    wait_for_writes();
    second.move_slots(11_000, 11_999, &first);
    wait_for_writes();

    writer.stop();
    wait_until_equal(&mut reader.stop(), &[&first, &second, &added]);
}

#[test]
#[ignore = "slow"]
fn copy_equals_a_shoal_cluster_after_rebalances_and_failovers() {
    check_copy(Node::shoal, true);
}

#[test]
#[ignore = "needs Valkey 9"]
fn copy_equals_a_valkey_cluster_after_rebalances_and_failovers() {
    check_copy(|| Node::of_program(VALKEY_9.require()), false);
}

#[test]
#[ignore = "needs Redis 8.8"]
fn copy_equals_a_redis_cluster_after_rebalances_and_failovers() {
    check_copy(|| Node::of_program(REDIS_8_8.require()), true);
}

#[test]
fn copy_of_one_node_has_its_keys_and_refuses_writes() {
    let node = Node::shoal();
    assert_eq!(node.run("CLUSTER ADDSLOTSRANGE 0 16383"), "OK");
    node.wait_for("HSET h f v", "1");
    node.run("HPEXPIREAT h 9999999999999 FIELDS 1 f");
    let mut example = Example::start(&node);
    let expiry = "HPEXPIRETIME h FIELDS 1 f";
    wait_for_long("the key", || example.ask(expiry).contains("9999999999999"));
    assert_eq!(example.ask("DEL h"), "ERR not a read command");
    assert!(example.ask("MGET a b").starts_with("CROSSSLOT"));
}

#[test]
fn copy_has_the_module_values_of_the_snapshot_and_later_writes_to_them() {
    let node = Node::shoal();
    assert_eq!(node.run("CLUSTER ADDSLOTSRANGE 0 16383"), "OK");
    node.wait_for("JSON.SET document $ [1]", "OK");
    assert_eq!(node.run("BF.ADD filter early"), "1");
    let mut example = Example::start(&node);
    wait_for_long("the snapshot", || {
        example.ask("JSON.GET document").contains("[1]")
    });
    assert_eq!(node.run("BF.ADD filter late"), "1");
    assert_eq!(node.run("JSON.ARRAPPEND document . 2"), "2");
    wait_for_long("the writes", || {
        example.ask("JSON.GET document").contains("[1,2]")
    });
    assert_eq!(
        example.ask("BF.CARD filter"),
        format!("{:?}", Frame::Integer(2))
    );
}

#[test]
fn copy_follows_the_conversion_of_an_unsharded_database_0() {
    let ports = [(); 3].map(|()| free_port());
    let names = ports.map(|port| format!("127.0.0.1:{port}")).join(" ");
    let managed = format!(
        "cluster-managed yes\ncluster-name test\ncluster-auth require\n\
         cluster-auth-secret 0123456789abcdef0123456789abcdef\ncluster-autopilot yes\n\
         cluster-seeds {names}\ncluster-founders {names}\ncluster-autopilot-shards 1\n\
         cluster-unsharded-databases 0-1\n"
    );
    let nodes = ports.map(|port| Node::shoal_with(port, &managed));
    let node = wait_for_long("a primary", || {
        nodes.iter().find(|it| {
            let reply = it.client().try_ask(&["MSET", "a", "first", "b", "second"]);
            reply.is_some_and(|it| it.as_error().is_none())
        })
    });
    let mut example = Example::start(node);
    let mut wait_for = |line, part: &str| wait_for_long(line, || example.ask(line).contains(part));
    wait_for("MGET a b", "second");
    node.wait_for(
        "CLUSTER CONFIG-SET cluster-unsharded-databases 1 KEEPKEYS",
        "OK",
    );
    wait_for("MGET a b", "CROSSSLOT");
    wait_for("GET b", "second");
}
