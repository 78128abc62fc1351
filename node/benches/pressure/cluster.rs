//! Two shards on the recommended file. One is full, and the other takes part in migrations.

use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use shoal_testkit::{Connection, Server, free_port, poll_until, text_of};

use crate::options::Options;
use crate::report::Report;
use crate::{process, recommended};

/// The unsharded database that fills its shard.
pub(crate) const HOME: &str = "1";
/// The unsharded database that migrates between the shards.
pub(crate) const MOVING: &str = "3";
/// An unsharded database that stays on the other shard.
pub(crate) const AWAY: &str = "2";
/// The time after which a node counts as stuck.
const TIMEOUT: Duration = Duration::from_secs(180);

pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    /// The `maxmemory-rss` of each node, in bytes.
    pub(crate) budget: usize,
}

pub(crate) struct Node {
    pub(crate) server: Server,
    pub(crate) proxy: u16,
}

impl Cluster {
    pub(crate) fn found(options: &Options) -> Self {
        let count = if options.is_synchronous { 6 } else { 4 };
        let ports = Vec::from_iter((0..count).map(|_| free_port()));
        let mut conf = recommended::file(&ports[..3], options.is_synchronous);
        let budget = options.budget;
        conf += &format!(
            "cluster-autopilot-shards 2\ncluster-autopilot-grace 5\n\
             maxmemory-rss {budget}\nmaxmemory-policy volatile-lru\n\
             bind 127.0.0.1\nlogfile log.txt\n"
        );
        let start = |port| {
            let (home, proxy) = (tempfile::tempdir().unwrap(), free_port());
            let conf = format!("{conf}port {port}\nproxy-port {proxy}\n");
            std::fs::write(home.path().join("shoal.conf"), conf).unwrap();
            let mut command = Command::new(&options.binary);
            command.arg("shoal.conf");
            let server = Server::spawn(command, port, home);
            Node { server, proxy }
        };
        let nodes = ports.into_iter().map(start).collect();
        let cluster = Self { nodes, budget };
        let first = &cluster.nodes[0];
        let is_formed = || {
            Ok(first.ask("CLUSTER INFO")?.contains("cluster_size:2")
                && first.ask("CLUSTER AUTOPILOT STATUS")?.contains("at its target")
                // With the short grace period, the autopilot would remove a frozen node.
                && first.ask("CLUSTER CONFIG-SET cluster-autopilot-grace 600")? == "OK")
        };
        wait("two shards", is_formed).unwrap();
        cluster
    }

    /// Returns the primary that serves the database `db`.
    pub(crate) fn owner(&self, db: &str) -> io::Result<&Node> {
        let serves = |node: &&Node| {
            let reply = node
                .probe()
                .and_then(|mut it| it.run_all(&[&["SELECT", db], &["TYPE", "k"]]));
            reply.is_ok()
        };
        let owner = poll_until(TIMEOUT, Duration::from_secs(1), || {
            self.nodes.iter().find(serves)
        });
        owner.ok_or_else(|| io::Error::other(format!("no node serves database {db}")))
    }

    /// Returns the replicas of `primary` that answer.
    pub(crate) fn replicas(&self, primary: &Node) -> Vec<&Node> {
        let port = primary.server.port.to_string();
        let follows = |node: &&Node| node.info("master_port").is_ok_and(|it| it == port);
        self.nodes.iter().filter(follows).collect()
    }

    /// Returns the CPU time of the nodes and of this process.
    pub(crate) fn cpu_seconds(&self) -> f64 {
        let pids = self.nodes.iter().map(|it| it.server.pid());
        let pids = pids.chain([std::process::id()]);
        pids.flat_map(process::cpu_seconds_of_family).sum()
    }

    /// Kills all nodes, and starts them from their files.
    pub(crate) fn restart(&mut self, report: &Report) {
        report.sample(self);
        self.nodes.iter_mut().for_each(|it| it.server.kill());
        report.begin("restart");
        for node in &mut self.nodes {
            node.server.restart_without_waiting();
        }
        for node in &self.nodes {
            let is_ready =
                || Ok(node.info("loading")? == "0" && node.info("master_link_status")? != "down");
            if let Err(error) = wait("the restart", is_ready) {
                report.fail(&format!("node {}: {error}", node.server.port));
            }
        }
        if !self
            .owner(HOME)
            .and_then(|it| it.info(&format!("db{HOME}")))
            .is_ok_and(|it| !it.is_empty())
        {
            report.fail("the restarted cluster does not serve its keys");
        }
        report.end_round(self, "restart");
    }

    /// Copies the logs to a directory that outlasts the run.
    pub(crate) fn keep_logs(&self) -> PathBuf {
        let directory = tempfile::tempdir().unwrap().keep();
        for Node { server, .. } in &self.nodes {
            std::fs::write(directory.join(format!("{}.log", server.port)), server.log()).unwrap();
        }
        directory
    }
}

impl Node {
    /// Opens a connection that soon gives up on a frozen node.
    fn probe(&self) -> io::Result<Connection> {
        connect(self.server.port, Duration::from_secs(2))
    }

    /// Sends a command whose arguments are separated by spaces.
    pub(crate) fn ask(&self, command: &str) -> io::Result<String> {
        let args = Vec::from_iter(command.split(' '));
        Ok(text_of(&connect(self.server.port, TIMEOUT)?.ask(&args)?))
    }

    pub(crate) fn info(&self, field: &str) -> io::Result<String> {
        self.probe()?.info("default", field)
    }

    /// Returns the fields of `INFO memory` that show at least a mebibyte, in MiB.
    pub(crate) fn describe_memory(&self) -> io::Result<String> {
        let info = text_of(&self.probe()?.ask(&["INFO", "memory"])?);
        let sizes = info.lines().filter_map(|line| {
            let (name, value) = line.split_once(':')?;
            let size = value.parse::<u64>().ok()? >> 20;
            (size > 0).then(|| format!("{name}:{size}"))
        });
        Ok(format!(
            "{} {}",
            self.info("role")?,
            Vec::from_iter(sizes).join(" ")
        ))
    }
}

pub(crate) fn connect(port: u16, timeout: Duration) -> io::Result<Connection> {
    let connection = Connection::open(port)?;
    connection.stream().set_read_timeout(Some(timeout))?;
    connection.stream().set_write_timeout(Some(timeout))?;
    Ok(connection)
}

/// Waits until `condition` holds, and ignores its errors.
pub(crate) fn wait(what: &str, mut condition: impl FnMut() -> io::Result<bool>) -> io::Result<()> {
    let interval = Duration::from_millis(250);
    poll_until(TIMEOUT, interval, || condition().unwrap_or(false))
        .ok_or_else(|| io::Error::other(format!("timed out waiting for {what}")))
}
