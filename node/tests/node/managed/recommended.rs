//! Nodes that include the packaged `recommended.conf`.

use std::process::Command;

use super::{SECRET, founding_lines, start_node_at};
use crate::harness::cluster::{AGREEMENT_TIMEOUT, Node, wait_long};
use crate::harness::javascript::javascript;
use crate::harness::{
    Process, application_user, expect_success, free_port, python, run_shoal, shoal_command,
    wait_for_long,
};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

pub(crate) struct Recommended {
    pub(crate) nodes: Vec<Node>,
    /// The `proxy-port` of each node.
    pub(crate) proxies: Vec<u16>,
    /// The `metrics-port` of each node.
    pub(crate) metrics: Vec<u16>,
    founding: String,
}

impl Recommended {
    /// Founds a cluster of three nodes. The user `app` gets `rules` besides those of the manual.
    pub(crate) fn found(rules: &str) -> Self {
        Self::found_with(rules, "")
    }

    /// Like [`Self::found`], with `lines` at the end of each node's file.
    pub(crate) fn found_with(rules: &str, lines: &str) -> Self {
        let ports = [(); 3].map(|()| free_port());
        let mut cluster = Self {
            nodes: Vec::new(),
            proxies: Vec::new(),
            metrics: Vec::new(),
            founding: founding_lines(&ports) + "\n" + lines,
        };
        cluster.start(ports);
        application_user::create(&mut cluster.nodes[0].client().long_timeout(), "app", rules);
        for node in &cluster.nodes {
            node.client().wait_for_text(&["ACL", "USERS"], "app");
        }
        cluster
    }

    /// Starts three more nodes, which become spares.
    pub(crate) fn double(&mut self) {
        // The autopilot would otherwise wait for a minute before it adds a shard.
        self.share("cluster-autopilot-grace", "5");
        self.start([(); 3].map(|()| free_port()));
    }

    /// Makes each founder a shard. The cluster must have `cluster-autopilot-replicas 0`.
    pub(super) fn shard_over_founders(&self) {
        self.share("cluster-autopilot-grace", "1");
        let address = self.nodes[0].address();
        let shard = ["shard", &address, "--shards", "3", "--force", "--yes"];
        expect_success(run_shoal(&shard));
        wait_for_long("three shards", || self.has_settled_at("3"));
    }

    pub(crate) fn share(&self, name: &str, value: &str) {
        let mut client = self.nodes[0].client().long_timeout();
        wait_long("all nodes to confirm the option", || {
            client.text(&["CLUSTER", "CONFIG-SET", name, value]) == "OK"
        });
    }

    pub(crate) fn has_settled_at(&self, shards: &str) -> bool {
        let mut infos = self.nodes.iter().map(super::cluster_info);
        let status = || self.nodes[0].text(&["CLUSTER", "AUTOPILOT", "STATUS"]);
        infos.all(|it| it.is_some_and(|it| it.get("cluster_size") == Some(shards)))
            && status().contains("at its target")
    }

    /// Starts a node with `more` at the end of its file, and does not wait for it to join.
    pub(super) fn add(&mut self, port: u16, more: &str) {
        let (proxy, metrics) = (free_port(), free_port());
        let lines = format!(
            "include '{ROOT}/packaging/recommended.conf'\nproxy-port {proxy}\n\
             metrics-port {metrics}\nmaxmemory-rss 1gb"
        );
        (self.nodes).push(start_node_at(port, &[&lines, &self.founding, more]));
        self.proxies.push(proxy);
        self.metrics.push(metrics);
    }

    fn start(&mut self, ports: [u16; 3]) {
        for port in ports {
            self.add(port, "");
        }
        wait_long("one shard", || self.has_settled_at("1"));
        for node in &self.nodes {
            let ping = ["ping", "--cluster", "--wait", "60", &node.address()];
            expect_success(run_shoal(&ping));
        }
    }
}

#[test]
#[ignore = "needs Python with redis, and Node.js with ioredis"]
fn cluster_clients_work_before_and_after_database_0_is_sharded() {
    let mut redis_py = Command::new(python("redis"));
    redis_py.arg(format!("{ROOT}/tests/clients/sharding.py"));
    let commands = [redis_py, javascript("sharding.cjs", "ioredis")];
    let mut cluster = Recommended::found("");
    let (port, address) = (cluster.nodes[0].port, cluster.nodes[0].address());
    let mut clients = commands.map(|mut command| {
        let mut process = Process::piped(command.arg(port.to_string()));
        (process.lines(), process)
    });
    let mut check_round = |number| {
        for (lines, process) in &mut clients {
            process.enter(number);
            assert_eq!(lines.recv_timeout(AGREEMENT_TIMEOUT).as_deref(), Ok("ok"));
        }
    };
    check_round("1");

    cluster.double();
    expect_success(run_shoal(&["shard", &address, "--shards", "3", "--yes"]));
    wait_long("three shards", || cluster.has_settled_at("3"));
    check_round("2");
    for node in cluster.nodes.iter().filter(|it| !it.is_replica()) {
        assert_ne!(node.text(&["DBSIZE"]), "0");
    }
}

#[test]
fn founder_without_a_cluster_is_not_reported_as_sharded() {
    let ports = [(); 3].map(|()| free_port());
    let lines = format!(
        "cluster-autopilot yes\ncluster-start-unsharded yes\n{}",
        founding_lines(&ports)
    );
    let founder = start_node_at(ports[0], &[&lines]);
    let mut command = shoal_command(&["shard", &founder.address(), "--yes", "--timeout", "1"]);
    let output = command
        .env("SHOAL_CLUSTER_SECRET", SECRET)
        .output()
        .unwrap();
    assert!(!output.status.success());
    assert_contains!(String::from_utf8_lossy(&output.stderr), "first layout");
}

#[test]
fn top_names_a_node_after_its_entry_in_cluster_seeds() {
    let cluster = Recommended::found("");
    let (seed, named) = (&cluster.nodes[0], &cluster.nodes[1]);
    let seeds = format!("{} localhost:{}", seed.address(), named.port);
    seed.ok(&["CONFIG", "SET", "cluster-seeds", &seeds]);
    let line = wait_long("the name", || {
        let output = expect_success(run_shoal(&["top", "--json", &seed.address()]));
        let line = output
            .lines()
            .find(|line| line.contains(r#""name":"localhost""#));
        line.map(str::to_owned)
    });
    assert_contains!(line, &format!(r#""node":"{}""#, named.address()));
}
