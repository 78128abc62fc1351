//! The processes of a local cluster: starting, watching, stopping, and starting again.

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use shoal_gossip::nodes_conf::{NodeLine, parse_nodes};
use shoal_observer::Info;
use shoal_platform::fs::make_directories;
use tokio::time::Instant;

use super::{Options, conf, say};
use crate::remote::{Access, Address, Client, may_retry};

/// How often conditions are looked at.
pub(crate) const POLL: Duration = Duration::from_millis(20);
/// How many lines of a log are shown when its node could not start.
const LOG_LINES: usize = 5;

/// One node.
pub(crate) struct Node {
    pub(crate) port: u16,
    child: Child,
    /// With these words it is started again.
    words: Vec<String>,
    log: PathBuf,
    client: Option<Client>,
    state: State,
}

/// What is known of a process.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum State {
    /// It runs, as far as we know.
    Running,
    /// The person at the terminal has stopped it, and it can go on.
    Paused,
    /// It has ended, and that was told.
    Ended,
}

/// All nodes, primaries first.
pub(crate) struct Nodes(pub(crate) Vec<Node>);

impl Nodes {
    /// Starts a process per port.
    pub(crate) fn start(options: &Options, ports: &[u16]) -> Result<Self, String> {
        let directory = options.directory(ports.first().copied().unwrap_or_default());
        say(&format!(
            "Starting {} nodes in {} ...",
            ports.len(),
            directory.display()
        ));
        let mut nodes = Self(Vec::new());
        for port in ports {
            let home = directory.join(port.to_string());
            make_directories(&home, true)
                .map_err(|error| format!("Cannot make {}: {error}", home.display()))?;
            let conf = conf::complete(&home, *port)
                .map_err(|error| format!("Cannot write the redis.conf of {port}: {error}"))?;
            let mut words = vec![conf.to_string_lossy().into_owned()];
            if let Some(timeout) = options.node_timeout {
                words.extend(["--cluster-node-timeout".into(), timeout.to_string()]);
            }
            nodes.0.push(Node {
                port: *port,
                child: spawn(&words)?,
                words,
                log: home.join("node.log"),
                client: None,
                state: State::Running,
            });
        }
        Ok(nodes)
    }

    /// Returns the node at `port`, unless it is paused or has exited.
    pub(super) fn running(&mut self, port: u16) -> Option<&mut Node> {
        let node = self.0.iter_mut().find(|node| node.port == port);
        node.filter(|node| node.state == State::Running)
    }

    /// Returns `CLUSTER NODES` of the first node that answers. That node is asked first next time.
    pub(super) async fn view(&mut self) -> Vec<NodeLine> {
        for (index, node) in self.0.iter_mut().enumerate() {
            if node.state == State::Running
                && let Ok(text) = node.ask(&["CLUSTER", "NODES"]).await
                && let Ok(view) = parse_nodes(&text)
            {
                self.0.rotate_left(index);
                return view;
            }
        }
        Vec::new()
    }

    /// Stops all nodes: first politely, then for sure.
    pub(crate) async fn stop(mut self, patience: Duration) {
        for node in &mut self.0 {
            if let Ok(None) = node.child.try_wait() {
                node.signal(Signal::TERM);
                // One that was paused hears of it only then.
                node.signal(Signal::CONT);
            }
        }
        let deadline = Instant::now() + patience;
        for node in &mut self.0 {
            while matches!(node.child.try_wait(), Ok(None)) && may_retry(deadline, POLL).await {}
        }
        drop(self);
    }
}

impl Drop for Nodes {
    /// Whatever happens, no node stays behind.
    fn drop(&mut self) {
        for node in &mut self.0 {
            if let Ok(None) = node.child.try_wait() {
                let _ = node.child.kill();
                let _ = node.child.wait();
            }
        }
    }
}

fn spawn(words: &[String]) -> Result<Child, String> {
    let program = std::env::current_exe().map_err(|error| error.to_string())?;
    Command::new(program)
        .args(words)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        // Ctrl-C is for us: the nodes are stopped by us, in order.
        .process_group(0)
        .spawn()
        .map_err(|error| format!("Cannot start a node: {error}"))
}

impl Node {
    /// Asks the node, connecting first if need be.
    pub(crate) async fn ask(&mut self, words: &[&str]) -> Result<String, String> {
        let port = self.port;
        let describe = |why| format!("Node {port} failed at {}: {why}", words.join(" "));
        let mut client = match self.client.take() {
            Some(client) => client,
            None => Client::connect(&Access::default(), &Address::here(port))
                .await
                .map_err(describe)?,
        };
        let answer = client.ask(words).await.map_err(describe)?;
        self.client = Some(client);
        Ok(answer)
    }

    /// Returns one section of `INFO`, or no fields if the node does not answer.
    pub(super) async fn info(&mut self, section: &str) -> Info {
        Info::new(self.ask(&["INFO", section]).await.unwrap_or_default())
    }

    /// Its process.
    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    pub(super) const fn state(&self) -> State {
        self.state
    }

    /// Whether it has ended since this was asked last, and how.
    pub(super) fn has_ended(&mut self) -> Option<ExitStatus> {
        if self.state == State::Ended {
            return None;
        }
        let status = self.child.try_wait().ok()??;
        self.state = State::Ended;
        self.client = None;
        Some(status)
    }

    pub(super) const fn log(&self) -> &PathBuf {
        &self.log
    }

    fn signal(&self, signal: Signal) {
        // It may have ended since; then there is no process to signal.
        let _ = kill_process(Pid::from_child(&self.child), signal);
    }

    /// Ends the process as a crash does.
    pub(super) fn kill(&self) {
        self.signal(Signal::KILL);
    }

    /// Ends it as an operator does who has read the manual: a replica takes over first.
    pub(super) async fn hand_over(&mut self) -> Result<(), String> {
        self.ask(&["CONFIG", "SET", "shutdown-on-sigterm", "failover"])
            .await?;
        self.signal(Signal::TERM);
        Ok(())
    }

    /// Stops the process where it is: it is there, and does not answer.
    pub(super) fn pause(&mut self) {
        self.signal(Signal::STOP);
        self.state = State::Paused;
        self.client = None;
    }

    /// Lets it go on, or starts it again on its files.
    pub(super) fn revive(&mut self) -> Result<(), String> {
        match self.state {
            State::Running => {}
            State::Paused => self.signal(Signal::CONT),
            State::Ended => self.child = spawn(&self.words)?,
        }
        self.state = State::Running;
        Ok(())
    }

    /// Why the process ended, if it did.
    pub(crate) fn death(&mut self) -> Option<String> {
        let status = self.child.try_wait().ok()??;
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        let last = lines
            .get(lines.len().saturating_sub(LOG_LINES)..)
            .unwrap_or_default()
            .join("\n  ");
        Some(format!(
            "Node {} could not start ({status}). The end of its log {}:\n  {last}",
            self.port,
            self.log.display()
        ))
    }
}
