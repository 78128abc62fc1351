//! The autopilot, with no input but processes that start and die.

#![allow(clippy::print_stdout, reason = "a test prints its measurements")]

use std::time::{Duration, Instant};

use shoal_slots::SLOT_COUNT;

use super::SECRET;
use crate::harness::cluster::{Line, Node, View};
use crate::harness::load::{ClusterClient, Kept, Load, Outcome, Report, keys_in};
use crate::harness::netns::Host;
use crate::harness::{free_port, shoal, text_of, wait_up_to};

const LOGIN: [&str; 2] = ["app", "app-password"];
const FIRST_NODES: usize = 6;
/// The time for a new layout, which takes dozens of goals, even on an overloaded machine.
const LAYOUT_TIMEOUT: Duration = Duration::from_secs(240);

/// The processes of a cluster.
struct Deployment {
    /// The lines that all nodes have.
    conf: String,
    /// The ports of the first nodes.
    ports: Vec<u16>,
    nodes: Vec<Node>,
    started: usize,
    /// The number of nodes that each shard needs.
    copies: usize,
}

impl Deployment {
    /// Starts six nodes, and waits for their cluster.
    fn found(lines: &str, copies: usize) -> Self {
        let ports = Vec::from_iter((0..FIRST_NODES).map(|_| free_port()));
        let names = Vec::from_iter(ports.iter().map(|port| format!("127.0.0.1:{port}")));
        let conf = format!(
            "cluster-name orders\ncluster-auth require\ncluster-auth-secret {SECRET}\n\
             cluster-managed yes\ncluster-autopilot yes\ncluster-autopilot-grace 2\n\
             cluster-node-timeout 3000\nrepl-diskless-sync-delay 0\nsave \"\"\n\
             cluster-seeds {}\ncluster-founders {}\n{lines}",
            names.join(" "),
            names[..3].join(" "),
        );
        let mut deployment = Self {
            conf,
            ports,
            nodes: Vec::new(),
            started: 0,
            copies,
        };
        let start = Instant::now();
        deployment.add(FIRST_NODES);
        deployment.wait_for_shards(FIRST_NODES / copies);
        println!("six nodes formed a cluster in {:.1?}", start.elapsed());
        deployment
    }

    /// Starts nodes. Only the first six have the clients' user in their file, so the others must get
    /// it from the cluster.
    fn add(&mut self, count: usize) {
        for _ in 0..count {
            let first_port = self.ports.get(self.started).copied();
            let hostname = format!("cluster-announce-hostname node-{}", self.started);
            let [user, password] = LOGIN;
            let user = first_port.map(|_| format!("user {user} on >{password} ~* +@all"));
            let lines = [&self.conf, &hostname, user.as_deref().unwrap_or_default()];
            let port = first_port.unwrap_or_else(free_port);
            (self.nodes).push(Node::start_at(shoal(), Host::local(), port, &lines));
            self.started += 1;
        }
    }

    /// Waits until the running nodes are the only members, and form `count` complete shards that are
    /// within 10% of an even share.
    fn wait_for_shards(&self, count: usize) -> View {
        wait_up_to(LAYOUT_TIMEOUT, &format!("{count} even shards"), || {
            let view = view_of(&self.nodes[0]).filter(|it| it.0.len() == self.nodes.len())?;
            let primaries = Vec::from_iter(view.0.iter().filter(|it| it.1.is_primary()));
            let mean = usize::from(SLOT_COUNT) / count;
            let is_complete = |(id, line): &(&String, &Line)| {
                let replicas = view.0.values().filter(|it| it.primary == **id).count();
                replicas + 1 >= self.copies && slot_count(line).abs_diff(mean) <= mean / 10
            };
            let is_ready = |node: &Node| {
                let field = |name| node.info_field(&["CLUSTER", "INFO"], name);
                view_of(node).is_some_and(|it| it.0.keys().eq(view.0.keys()))
                    && field("cluster_state").as_deref() == Some("ok")
                    && field("cluster_autopilot").is_some_and(|it| it == "idle" || it == "standby")
                    && (!node.is_replica() || node.is_synced_replica())
            };
            let is_done = primaries.len() == count
                && primaries.iter().all(is_complete)
                && self.nodes.iter().all(is_ready);
            is_done.then(|| view.clone())
        })
    }

    /// Returns the index of a primary whose shard has no spare, if there is one, or of any primary.
    fn pick_primary(&self, view: &View) -> usize {
        let size = |node: &Node| {
            let id = node.id();
            view.0.values().filter(|it| it.primary == id).count()
        };
        let primaries = self
            .nodes
            .iter()
            .enumerate()
            .filter(|it| !it.1.is_replica());
        primaries.min_by_key(|it| size(it.1)).unwrap().0
    }

    fn load(&self, prefix: &str, kept: Kept) -> Load {
        let seeds = self.nodes.iter().map(Node::address).collect();
        let keys = keys_in(prefix, 0..=SLOT_COUNT - 1, 200);
        let load = Load::with_client(ClusterClient::new(seeds).with_login(LOGIN), keys, kept);
        wait_for_round(&load);
        load
    }
}

/// Returns a node's view, unless the node refuses clients.
fn view_of(node: &Node) -> Option<View> {
    node.info_field(&["CLUSTER", "INFO"], "cluster_membership")
        .filter(|it| it == "member")?;
    node.view()
}

fn slot_count(line: &Line) -> usize {
    let len = |range: &String| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        Some(last.parse::<usize>().ok()? + 1 - first.parse::<usize>().ok()?)
    };
    line.slots.iter().filter_map(len).sum()
}

/// Waits until each key has been read and written again.
fn wait_for_round(load: &Load) {
    let before = load.report().keys;
    wait_up_to(LAYOUT_TIMEOUT, "a write of each key", || {
        let keys = load.report().keys;
        let sent = |key| before.get(key).map_or(0, |it| it.sent);
        keys.len() == 200 && keys.iter().all(|(key, it)| it.acknowledged > sent(key) + 1)
    });
}

/// Stops a load after a last round, and checks its replies.
fn finish(load: Load) {
    wait_for_round(&load);
    let Report {
        wrong,
        mut unexpected_errors,
        acknowledged,
        ..
    } = load.stop();
    println!("{} writes acknowledged", acknowledged.values().sum::<u64>());
    assert_eq!(wrong, [""; 0]);
    let temporary = [
        "-LOADING",
        "-TRYAGAIN",
        "-NOSYNCREPLICAS",
        "-too many redirections",
    ];
    unexpected_errors.retain(|error| !temporary.iter().any(|it| error.starts_with(it)));
    assert_eq!(unexpected_errors, [""; 0]);
}

/// Founds and grows a cluster, and then kills and wipes a primary. `kept` applies to the failures;
/// the growth must never lose a write.
fn run(lines: &str, copies: usize, kept: Kept) {
    let mut deployment = Deployment::found(lines, copies);
    let load = deployment.load("growth", Kept::All);
    deployment.add(4);
    let shards = 10 / copies;
    deployment.wait_for_shards(shards);
    // Ten nodes leave no spare if each shard has two.
    deployment.add(shards * copies + 1 - 10);
    let view = deployment.wait_for_shards(shards);
    finish(load);

    let load = deployment.load("failures", kept);
    let victim = deployment.pick_primary(&view);
    deployment.nodes.remove(victim).kill();
    let view = deployment.wait_for_shards(shards);

    let victim = deployment.pick_primary(&view);
    let node = &mut deployment.nodes[victim];
    let (old_id, shard) = (node.id(), node.text(&["CLUSTER", "MYSHARDID"]));
    node.kill();
    for entry in std::fs::read_dir(node.file("")).unwrap() {
        let path = entry.unwrap().path();
        if !path.ends_with("redis.conf") && !path.ends_with("log.txt") {
            std::fs::remove_file(path).unwrap();
        }
    }
    node.restart();
    let view = deployment.wait_for_shards(shards);
    assert!(!view.0.contains_key(&old_id));
    assert_eq!(
        deployment.nodes[victim].text(&["CLUSTER", "MYSHARDID"]),
        shard
    );
    finish(load);

    // The keys of the first load have been through both failures.
    let seeds = deployment.nodes.iter().map(Node::address).collect();
    let mut client = ClusterClient::new(seeds).with_login(LOGIN);
    for key in keys_in("growth", 0..=SLOT_COUNT - 1, 200) {
        // The autopilot may still be moving a role.
        let value = wait_up_to(LAYOUT_TIMEOUT, "a read", || {
            match client.ask(&key, &["GET", &key]) {
                Outcome::Reply(value, _) => Some(text_of(&value)),
                Outcome::Refused(_) | Outcome::Lost => None,
            }
        });
        assert_ne!(value, "(nil)", "{key}");
    }
}

#[test]
#[ignore = "slow"]
fn identical_processes_form_grow_and_repair_a_cluster() {
    run("", 2, Kept::Most);
}

#[test]
#[ignore = "slow"]
fn identical_processes_with_sync_replication_lose_no_write() {
    run("sync-replication yes", 3, Kept::All);
}
