//! Clusters of Shoal and Redis processes, each started from its own redis.conf.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use shoal_observer::{Info, Migration};
use shoal_testkit::Server;

use super::load::ClusterClient;
use super::netns::Host;
use super::{Client, POLL, Polled, free_port, output_text, poll_until, shoal, wait_for};

/// Timeout for a cluster to converge, long enough for a failover on a slow machine.
pub(crate) const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(60);

/// A cluster node, which may run in a network namespace.
pub(crate) struct Node {
    server: Server,
    pub(crate) host: Host,
}

impl Node {
    /// Starts a node on a free local port, with `lines` added to its redis.conf.
    pub(crate) fn start(program: PathBuf, lines: &[&str]) -> Self {
        Self::start_at(program, Host::local(), free_port(), lines)
    }

    pub(crate) fn start_at(program: PathBuf, host: Host, port: u16, lines: &[&str]) -> Self {
        let home = tempfile::tempdir().unwrap();
        let text = format!(
            "port {port}\nlogfile log.txt\ncluster-enabled yes\ncluster-config-file nodes.conf\n{}\n",
            lines.join("\n")
        );
        std::fs::write(home.path().join("redis.conf"), text).unwrap();
        let mut command = host.command(&program);
        command.arg("redis.conf").stderr(Stdio::null());
        command.args(super::thread_options(&program));
        let server = Server::spawn(command, port, home);
        let mut node = Self { server, host };
        node.wait_until_answering();
        node
    }

    /// Starts the process again and waits until it answers PING.
    pub(crate) fn restart(&mut self) {
        self.restart_without_waiting();
        self.wait_until_answering();
    }

    fn wait_until_answering(&mut self) {
        wait_for("the node to answer", || {
            self.expect_alive();
            self.try_client()?.try_ask(&["PING"])
        });
    }

    /// Waits for the process to exit, and expects a successful status.
    pub(crate) fn wait_for_exit(&mut self) {
        let status = wait_long("the process to exit", || self.process.try_wait().unwrap());
        assert!(status.success(), "{status}:\n{}", self.log());
    }

    pub(crate) fn try_client(&self) -> Option<Client> {
        self.host.connect(&self.address())
    }

    pub(crate) fn client(&self) -> Client {
        wait_for("a connection", || self.try_client())
    }

    /// Sends a command over a new connection, and returns the reply as text.
    pub(crate) fn text(&self, args: &[&str]) -> String {
        self.client().text(args)
    }

    /// Sends a command that must be answered with `OK`.
    #[track_caller]
    pub(crate) fn ok(&self, args: &[&str]) {
        self.client().ok(args);
    }

    /// Starts an atomic migration of the slots `first..=last`, and returns the reply.
    pub(crate) fn migrate_slots(&self, first: &str, last: &str, target: &Self) -> String {
        let command = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", first, last];
        self.text(&[&command[..], &["NODE", &target.id()]].concat())
    }

    /// Returns the newest row of `CLUSTER GETSLOTMIGRATIONS`.
    pub(crate) fn last_migration(&self) -> Migration {
        let reply = self.client().ask(&["CLUSTER", "GETSLOTMIGRATIONS"]);
        Migration::parse_all(&reply).remove(0)
    }

    /// Waits until this node's newest migration has ended, and returns its row.
    pub(crate) fn wait_for_migration(&self) -> Migration {
        wait_long("the migration to end", || {
            Some(self.last_migration()).filter(|row| !row.is_running())
        })
    }

    pub(crate) fn id(&self) -> String {
        self.text(&["CLUSTER", "MYID"])
    }

    /// Returns `ip:port`, as shown in MOVED and `CLUSTER NODES`.
    pub(crate) fn address(&self) -> String {
        format!("{}:{}", self.host.ip(), self.port)
    }

    /// Returns the field `name` from the reply to a command such as `INFO` or `CLUSTER INFO`.
    pub(crate) fn info_field(&self, args: &[&str], name: &str) -> Option<String> {
        let info = Info::from(&self.try_client()?.try_ask(args)?);
        info.get(name).map(Into::into)
    }

    /// Returns this node's view of the cluster, or `None` if it does not give one.
    pub(crate) fn view(&self) -> Option<View> {
        let answer = self.try_client()?.try_ask(&["CLUSTER", "NODES"])?;
        (answer.as_error().is_none()).then(|| View::parse(&super::text_of(&answer)))
    }

    /// Returns `true` if this node replies, and suspects no other node.
    pub(crate) fn sees_all(&self) -> bool {
        let is_reachable = |line: &Line| line.is_steady() && !line.is_failed();
        self.view()
            .is_some_and(|it| it.0.values().all(is_reachable))
    }

    pub(crate) fn is_replica(&self) -> bool {
        self.info_field(&["INFO", "replication"], "role").as_deref() == Some("slave")
    }

    /// Returns `true` if this node is a replica whose link to its primary is up.
    pub(crate) fn is_synced_replica(&self) -> bool {
        let link = || self.info_field(&["INFO", "replication"], "master_link_status");
        self.is_replica() && link().as_deref() == Some("up")
    }

    pub(crate) fn wait_until_synced(&self) {
        wait_long("a synced replica", || self.is_synced_replica());
    }

    pub(crate) fn wait_until_promoted(&self) {
        let role = || self.info_field(&["INFO", "replication"], "role");
        wait_long("a promotion", || role().as_deref() == Some("master"));
    }

    /// Waits until `CLUSTER INFO` reports this `cluster_state`.
    pub(crate) fn wait_for_state(&self, expected: &str) {
        let state = || self.info_field(&["CLUSTER", "INFO"], "cluster_state");
        wait_long(&format!("cluster_state:{expected}"), || {
            state().as_deref() == Some(expected)
        });
    }
}

impl Deref for Node {
    type Target = Server;

    fn deref(&self) -> &Server {
        &self.server
    }
}

impl DerefMut for Node {
    fn deref_mut(&mut self) -> &mut Server {
        &mut self.server
    }
}

/// A line of `CLUSTER NODES`, without the parts that vary between nodes: the `myself` flag, times
/// and link state.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Line {
    pub(crate) address: String,
    pub(crate) flags: BTreeSet<String>,
    pub(crate) primary: String,
    pub(crate) epoch: u64,
    pub(crate) slots: Vec<String>,
}

impl Line {
    pub(crate) fn is_primary(&self) -> bool {
        self.flags.contains("master")
    }

    pub(crate) fn is_failed(&self) -> bool {
        self.flags.contains("fail")
    }

    fn is_about(&self, node: &Node) -> bool {
        let client_address = self.address.split('@').next();
        client_address == Some(node.address().as_str())
    }

    pub(crate) fn is_steady(&self) -> bool {
        let transient = ["fail?", "handshake", "noaddr"];
        transient.iter().all(|flag| !self.flags.contains(*flag))
    }
}

/// One node's `CLUSTER NODES` reply, keyed by node ID.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct View(pub(crate) BTreeMap<String, Line>);

impl View {
    fn parse(text: &str) -> Self {
        let line = |line: &str| {
            let fields: Vec<&str> = line.split_whitespace().collect();
            let flags = fields[2].split(',').filter(|flag| *flag != "myself");
            let line = Line {
                address: fields[1].split(',').next().unwrap_or_default().to_owned(),
                flags: flags.map(str::to_owned).collect(),
                primary: fields[3].to_owned(),
                epoch: fields[6].parse().unwrap(),
                slots: fields[8..].iter().map(ToString::to_string).collect(),
            };
            (fields[0].to_owned(), line)
        };
        Self(text.lines().map(line).collect())
    }

    pub(crate) fn of(&self, node: &Node) -> Option<&Line> {
        self.0.values().find(|line| line.is_about(node))
    }
}

/// Waits until all `nodes` have the same view, without transient flags like PFAIL, and returns it.
pub(crate) fn wait_for_agreement(nodes: &[&Node], within: Duration) -> View {
    let mut views = Vec::new();
    let agreed = poll_until(within, POLL, || {
        views = nodes.iter().map(|node| node.view()).collect();
        let view = views.first().cloned().flatten()?;
        let is_shared = views.iter().all(|other| other.as_ref() == Some(&view));
        (is_shared && view.0.values().all(Line::is_steady)).then_some(view)
    });
    agreed.unwrap_or_else(|| panic!("no agreement after {within:?}: {views:#?}"))
}

/// Like [`wait_for`], with the longer timeout [`AGREEMENT_TIMEOUT`].
pub(crate) fn wait_long<T, P: Polled<T>>(what: &str, condition: impl FnMut() -> P) -> T {
    super::wait_up_to(AGREEMENT_TIMEOUT, what, condition)
}

/// Starts six nodes that run the two programs in turn.
pub(crate) fn alternating(programs: [PathBuf; 2], lines: &[&str]) -> Vec<Node> {
    let programs = programs.into_iter().cycle().take(6);
    programs.map(|it| Node::start(it, lines)).collect()
}

/// The nodes of a cluster: first the primaries, then one replica for each in the same order.
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
}

impl Cluster {
    /// Starts a Shoal cluster with three primaries and three replicas.
    pub(crate) fn start(lines: &[&str]) -> Self {
        Self::start_program(&shoal(), lines)
    }

    pub(crate) fn start_program(program: &Path, lines: &[&str]) -> Self {
        Self::form(alternating([program.into(), program.into()], lines))
    }

    /// Forms a cluster from empty nodes: the first half as primaries, the rest as their replicas.
    pub(crate) fn form(nodes: Vec<Node>) -> Self {
        let primaries = nodes.len() / 2;
        Self::form_with_primaries(nodes, primaries)
    }

    /// Like [`Self::form`], with this many primaries.
    pub(crate) fn form_with_primaries(nodes: Vec<Node>, primaries: usize) -> Self {
        for (index, node) in nodes.iter().enumerate() {
            let epoch = (index + 1).to_string();
            node.ok(&["CLUSTER", "SET-CONFIG-EPOCH", &epoch]);
            if index < primaries {
                let first = (16_384 * index / primaries).to_string();
                let last = (16_384 * (index + 1) / primaries - 1).to_string();
                node.ok(&["CLUSTER", "ADDSLOTSRANGE", &first, &last]);
            }
        }
        for other in &nodes[1..] {
            let (ip, port) = (other.host.ip(), other.port.to_string());
            nodes[0].ok(&["CLUSTER", "MEET", &ip, &port]);
        }
        let cluster = Self { nodes };
        cluster.wait_for_full_mesh();
        for index in primaries..cluster.nodes.len() {
            let primary = cluster.nodes[index - primaries].id();
            let replica = &cluster.nodes[index];
            replica.ok(&["CLUSTER", "REPLICATE", &primary]);
        }
        cluster.wait_until_healthy();
        cluster
    }

    /// Forms one shard from the first node and the next `replicas` nodes, and makes all `nodes`
    /// voters.
    pub(crate) fn form_with_voters(nodes: Vec<Node>, replicas: usize) -> Self {
        nodes[0].ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
        for node in &nodes[1..] {
            nodes[0].ok(&["CLUSTER", "MEET", &node.host.ip(), &node.port.to_string()]);
        }
        let ids: Vec<String> = nodes.iter().map(Node::id).collect();
        for replica in &nodes[1..=replicas] {
            wait_long("a replica", || {
                replica.text(&["CLUSTER", "REPLICATE", &ids[0]]) == "OK"
            });
        }
        let mut command = vec!["CLUSTER", "ADDVOTER"];
        command.extend(ids.iter().map(String::as_str));
        wait_long("voter mode", || nodes[0].text(&command) == "OK");
        Self { nodes }
    }

    pub(crate) fn all(&self) -> Vec<&Node> {
        self.nodes.iter().collect()
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        self.nodes.iter().map(Node::address).collect()
    }

    pub(crate) fn all_except(&self, index: usize) -> Vec<&Node> {
        let mut nodes = self.all();
        nodes.remove(index);
        nodes
    }

    pub(crate) fn client(&self) -> ClusterClient {
        ClusterClient::new(self.addresses())
    }

    fn wait_for_full_mesh(&self) {
        let count = self.nodes.len();
        wait_long("all nodes to know each other", || {
            let knows = |node: &Node| {
                node.view().is_some_and(|view| {
                    view.0.len() == count && view.0.values().all(Line::is_steady)
                })
            };
            self.nodes.iter().all(knows)
        });
    }

    /// Waits until every node reports `cluster_state:ok`, every replica is synced and all views
    /// agree. Returns that view.
    pub(crate) fn wait_until_healthy(&self) -> View {
        for node in &self.nodes {
            node.wait_for_state("ok");
        }
        for node in &self.nodes {
            wait_long("replicas to be in sync", || {
                let role = node.info_field(&["INFO", "replication"], "role")?;
                (role == "master" || node.is_synced_replica()).then_some(())
            });
        }
        let view = wait_for_agreement(&self.all(), AGREEMENT_TIMEOUT);
        assert!(view.0.values().all(|line| !line.is_failed()), "{view:#?}");
        view
    }

    /// Returns the indices of the current primary and of one replica in the shard of node `index`.
    pub(crate) fn shard_of(&self, index: usize) -> (usize, usize) {
        let view = self.nodes[index].view().unwrap();
        let own = self.nodes[index].id();
        let primary = match view.0[&own].primary.as_str() {
            "-" => own,
            primary => primary.to_owned(),
        };
        let of_id = |id: &str| {
            let line = &view.0[id];
            let about = |node: &Node| line.is_about(node);
            self.nodes.iter().position(about).unwrap()
        };
        let replica = view.0.iter().find(|(_, line)| line.primary == primary);
        (of_id(&primary), of_id(replica.unwrap().0))
    }
}

/// Runs a command with empty input. Returns whether it succeeded, and its output.
pub(crate) fn run_to_end(mut command: Command) -> (bool, String) {
    let output = command.stdin(Stdio::null()).output().unwrap();
    (output.status.success(), output_text(&output))
}
