//! Runs every `redis-cli --cluster` subcommand against a Shoal cluster and a mixed Shoal and Redis
//! cluster, and checks after each step that all keys are still readable.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::harness::cli::{cluster_command, create, reshard, try_cluster_command};
use crate::harness::cluster::{Cluster, Node, View, alternating, run_to_end, wait_long};
use crate::harness::{Server, expect_success, run, run_with_input, shoal, tool};

const CONF: [&str; 3] = [
    // No node fails here, so a long timeout keeps a stalled machine from causing a failover.
    "cluster-node-timeout 30000",
    "appendonly no",
    "repl-diskless-sync-delay 0",
];
const KEYS: usize = 300;

struct Fixture {
    cli: PathBuf,
    cluster: Cluster,
    keys: Vec<String>,
}

/// Runs `--cluster fix` and confirms the prompt that `--cluster-yes` does not cover.
fn fix(cli: &Path, address: &str) -> (bool, String) {
    let mut command = Command::new(cli);
    let output = run_with_input(command.args(["--cluster", "fix", address]), "yes\n");
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    (output.status.success(), stdout)
}

impl Fixture {
    /// Creates a six-node cluster with redis-cli and writes the keys.
    fn create(cli: PathBuf, programs: [PathBuf; 2]) -> Self {
        let cluster = create(&cli, alternating(programs, &CONF));
        let view = cluster.wait_until_healthy();
        assert_eq!(view.0.values().filter(|line| line.is_primary()).count(), 3);
        let fixture = Self {
            cli,
            cluster,
            keys: (0..KEYS).map(|n| format!("key:{n}")).collect(),
        };
        let mut client = fixture.cluster.client();
        for key in &fixture.keys {
            client.text(&["SET", key, key]);
        }
        fixture
    }

    fn first(&self) -> String {
        self.cluster.nodes[0].address()
    }

    fn command(&self, args: &[&str]) -> String {
        cluster_command(&self.cli, args)
    }

    /// Waits until the cluster is healthy, and checks that every key has its value.
    fn verify(&self) -> View {
        let view = self.cluster.wait_until_healthy();
        let mut client = self.cluster.client();
        for key in &self.keys {
            assert_eq!(client.text(&["GET", key]), *key);
        }
        view
    }

    fn slots_of(&self, node: usize) -> usize {
        let view = self.verify();
        let line = view.of(&self.cluster.nodes[node]).unwrap();
        let count = |range: &String| {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            last.parse::<usize>().unwrap() - first.parse::<usize>().unwrap() + 1
        };
        line.slots.iter().map(count).sum()
    }

    fn check_info_call_and_set_timeout(&self) {
        let first = self.first();
        let checked = self.command(&["check", &self.cluster.nodes[4].address()]);
        for line in [
            "[OK] All nodes agree about slots configuration.",
            "[OK] All 16384 slots covered.",
        ] {
            assert_contains!(checked, line);
        }
        assert!(!checked.contains("[WARNING]"), "{checked}");
        let info = self.command(&["info", &first]);
        let total = format!("[OK] {} keys in 3 masters.", self.keys.len());
        assert_contains!(info, &total);
        let called = self.command(&["call", &first, "PING"]);
        assert_eq!(called.matches(": PONG").count(), 6, "{called}");
        let called = self.command(&["call", &first, "PING", "--cluster-only-masters"]);
        assert_eq!(called.matches(": PONG").count(), 3, "{called}");
        let timeouts = self.command(&["set-timeout", &first, "25000"]);
        assert_contains!(timeouts, "6 OK, 0 ERR");
        // `help` exits with a nonzero status.
        let (_, help) = try_cluster_command(&self.cli, &["help"]);
        assert_contains!(help, "set-timeout");
    }

    fn reshard_and_rebalance(&self) {
        let first = self.first();
        let nodes = &self.cluster.nodes;
        reshard(&self.cli, &nodes[0], &nodes[1], 100);
        assert_eq!((self.slots_of(0), self.slots_of(1)), (5361, 5562));
        let rebalance = ["rebalance", &first, "--cluster-threshold", "1"];
        let simulated = self.command(&[&rebalance[..], &["--cluster-simulate"]].concat());
        assert_contains!(simulated, "Moving ");
        assert_eq!(self.slots_of(0), 5361, "a simulation must not move slots");
        self.command(&rebalance);
        let counts: Vec<usize> = (0..3).map(|node| self.slots_of(node)).collect();
        assert!(
            counts.iter().all(|count| (5461..=5462).contains(count)),
            "{counts:?}"
        );
    }

    fn add_and_delete_nodes(&mut self, program: &Path) {
        let first = self.first();
        let nodes = [(); 2].map(|()| Node::start(program.to_owned(), &CONF));
        let [primary, replica] = nodes.each_ref().map(Node::id);
        let addresses = nodes.each_ref().map(Node::address);
        let [new_primary, new_replica] = nodes;
        self.cluster.nodes.push(new_primary);
        self.command(&["add-node", &addresses[0], &first]);
        let slave = ["--cluster-slave", "--cluster-master-id", &primary];
        wait_long("the new node to be known everywhere", || {
            self.cluster.nodes[..7].iter().all(|node| {
                node.view()
                    .is_some_and(|view| view.0.contains_key(&primary))
            })
        });
        assert_eq!(self.slots_of(6), 0);
        let (weight, none) = (format!("{primary}=0.05"), format!("{primary}=0"));
        let rebalance = ["rebalance", &first, "--cluster-threshold", "1"];
        let empty = ["--cluster-use-empty-masters", "--cluster-weight"];
        self.command(&[&rebalance[..], &empty, &[&weight]].concat());
        let share = self.slots_of(6);
        assert!((260..=275).contains(&share), "{share}");
        // redis-cli waits only until the new node knows the owners of all slots, so it can fail to
        // add a replica to a primary without slots.
        self.command(&[&["add-node", &addresses[1], &first][..], &slave].concat());
        self.cluster.nodes.push(new_replica);
        wait_long("the new replica to sync", || {
            self.cluster.nodes[7].is_synced_replica()
        });
        self.verify();
        self.command(&[&rebalance[..], &["--cluster-weight", &none]].concat());
        self.verify();
        // The primary has lost all its slots, so it and its replica now replicate the new owner of
        // those slots. Remove both nodes.
        for id in [&replica, &primary] {
            self.command(&["del-node", &first, id]);
            self.cluster.nodes.pop();
            if *id == replica {
                continue;
            }
            wait_long("all nodes to forget the removed nodes", || {
                let view = self.cluster.wait_until_healthy();
                view.0.len() == 6
            });
        }
        self.verify();
    }

    fn fix_uncovered_slot(&self) {
        let first = self.first();
        let slot = shoal_slots::Slot::of_key(self.keys[0].as_bytes()).to_string();
        for node in &self.cluster.nodes {
            node.text(&["CLUSTER", "DELSLOTS", &slot]);
        }
        wait_long("the slot to be unassigned", || {
            let assigned =
                |node: &Node| node.info_field(&["CLUSTER", "INFO"], "cluster_slots_assigned");
            let all = self.cluster.nodes.iter();
            let mut all = all.map(|node| assigned(node).as_deref() == Some("16383"));
            all.all(|without| without)
        });
        // `fix` prints an error before repairing the slot, so check only its exit status.
        expect_success(fix(&self.cli, &first));
        self.verify();
        let checked = self.command(&["check", &first]);
        assert_contains!(checked, "[OK] All 16384 slots covered.");
    }

    fn import_keys(&mut self, program: &Path) {
        let source =
            Server::start_program(program, &["--save", "", "--enable-debug-command", "yes"]);
        let mut client = source.client();
        let foreign: Vec<String> = (0..50).map(|n| format!("foreign:{n}")).collect();
        for key in &foreign {
            client.text(&["SET", key, key]);
        }
        let (first, from) = (self.first(), source.address());
        let import = ["import", &first, "--cluster-from", &from];
        self.command(&[&import[..], &["--cluster-copy"]].concat());
        assert_eq!(client.text(&["DBSIZE"]), "50");
        self.command(&[&import[..], &["--cluster-replace"]].concat());
        assert_eq!(client.text(&["DBSIZE"]), "0");
        self.keys.extend(foreign);
        self.verify();
    }

    fn back_up(&self) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().to_str().unwrap();
        self.command(&["backup", &self.first(), path]);
        let files = std::fs::read_dir(path).unwrap();
        let files: Vec<String> = files
            .map(|file| file.unwrap().path().to_str().unwrap().to_owned())
            .collect();
        assert!(files.iter().any(|file| file.ends_with("nodes.json")));
        let read = |file: &&String| {
            let output = run(&shoal(), &["check-rdb", file]);
            let text = String::from_utf8_lossy(&output.stdout).into_owned();
            assert!(output.status.success(), "{text}");
            let line = text.lines().find(|line| line.ends_with(" keys read"));
            let count = line.and_then(|line| line.split(' ').nth_back(2));
            count
                .and_then(|count| count.parse::<usize>().ok())
                .expect(&text)
        };
        let counts: Vec<usize> = files
            .iter()
            .filter(|f| f.ends_with(".rdb"))
            .map(|f| read(&f))
            .collect();
        assert_eq!((counts.len(), counts.iter().sum()), (3, self.keys.len()));
    }

    fn all(mut self, joiner: &Path, source: &Path) {
        self.check_info_call_and_set_timeout();
        self.reshard_and_rebalance();
        self.add_and_delete_nodes(joiner);
        self.fix_uncovered_slot();
        self.import_keys(source);
        self.back_up();
    }
}

#[test]
#[ignore = "needs redis-server and redis-cli"]
fn all_cluster_subcommands_work_on_shoal_cluster() {
    let cli = tool("redis-cli");
    let source = tool("redis-server");
    let fixture = Fixture::create(cli.clone(), [shoal(), shoal()]);
    assert_cli_follows_redirections(&cli, &fixture.cluster);
    fixture.all(&shoal(), &source);
}

#[test]
#[ignore = "needs redis-server and redis-cli"]
fn all_cluster_subcommands_work_on_mixed_cluster() {
    let [cli, server] = ["redis-cli", "redis-server"].map(tool);
    let fixture = Fixture::create(cli, [server.clone(), shoal()]);
    fixture.all(&server, &shoal());
}

fn assert_cli_follows_redirections(cli: &Path, cluster: &Cluster) {
    for node in &cluster.nodes {
        let port = node.port.to_string();
        let mut command = Command::new(cli);
        command.args(["-c", "-p", &port, "GET", "key:7"]);
        assert_eq!(run_to_end(command).1, "key:7\n");
    }
}
