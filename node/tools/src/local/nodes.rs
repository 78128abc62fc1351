//! The child processes of a local cluster.

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use futures_util::future::join_all;
use rustix::process::{Pid, Signal, kill_process};
use shoal_observer::Info;
use shoal_observer::reply::Topology;
use shoal_platform::fs::make_directories;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, timeout};

use super::managed::{self, Setup, Shared};
use super::{Options, conf, ports, print, recommended};
use crate::remote::{Access, Address, Client, Failure, may_retry};

/// The interval between checks while waiting for a node.
pub(crate) const POLL: Duration = Duration::from_millis(20);
/// The longest wait for the nodes to stop. A node can first wait 10 seconds for its replicas and 5 for
/// an election, and must then have time to save.
const STOP_GRACE: Duration = Duration::from_secs(30);
/// The time between two requests to stop.
const STOP_INTERVAL: Duration = Duration::from_secs(2);
/// The number of log lines printed when a node fails to start.
const LOG_LINES: usize = 5;

pub(crate) struct Node {
    pub(crate) port: u16,
    child: Child,
    /// The command-line arguments, kept for restarts.
    args: Vec<String>,
    log: PathBuf,
    client: Option<Client>,
    state: State,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum State {
    Running,
    /// Suspended with SIGSTOP at the user's request.
    Paused,
    /// Exited, and the exit has been reported.
    Exited,
}

/// The settings from which every node is started.
pub(super) struct Launcher {
    directory: PathBuf,
    first_port: u16,
    node_timeout: Option<u32>,
    first_sentinel_port: Option<u16>,
    /// The file that all nodes include, if they are managed.
    shared: Option<Shared>,
}

impl Launcher {
    /// Prepares the directory of a cluster whose initial nodes have `ports`.
    pub(super) fn new(options: &Options, ports: &[u16]) -> Result<Self, String> {
        let first_port = ports.first().copied().unwrap_or_default();
        let directory = options.directory(first_port);
        Ok(Self {
            shared: managed::prepare(options, &directory, ports)?,
            directory,
            first_port,
            node_timeout: options.node_timeout,
            first_sentinel_port: options.sentinel_port,
        })
    }

    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    pub(super) const fn has_autopilot(&self) -> bool {
        self.shared.is_some()
    }

    pub(super) fn is_recommended(&self) -> bool {
        (self.shared.as_ref()).is_some_and(|shared| shared.setup == Setup::Recommended)
    }

    /// Returns the client port for a node that is added after the one at `last`.
    pub(super) fn port_after(&self, last: u16) -> Result<u16, String> {
        let setup = self.shared.as_ref().map(|shared| shared.setup);
        let port = ports::next_after(last, setup)?;
        if self.is_recommended() && port - self.first_port >= recommended::NODES_MAX {
            return Err(format!(
                "Cannot add a node: --recommended has ports for only {} nodes. For more, use \
                 --autopilot",
                recommended::NODES_MAX
            ));
        }
        Ok(port)
    }

    /// Starts the node at `port`, with its existing files if it has some.
    pub(super) fn start(&self, port: u16) -> Result<Node, String> {
        let home = self.directory.join(port.to_string());
        make_directories(&home, true)
            .map_err(|error| format!("Cannot create directory {}: {error}", home.display()))?;
        let conf = conf::complete(&home, port, self.shared.as_ref())
            .map_err(|error| format!("Cannot write redis.conf for node {port}: {error}"))?;
        let mut args = vec![conf.to_string_lossy().into_owned()];
        if let Some(timeout) = self.node_timeout {
            args.extend(["--cluster-node-timeout".into(), timeout.to_string()]);
        }
        if let Some(first) = self.first_sentinel_port {
            let port = u32::from(first) + u32::from(port - self.first_port);
            args.extend(["--sentinel-port".into(), port.to_string()]);
        }
        Ok(Node {
            port,
            child: spawn(&args)?,
            args,
            log: home.join("node.log"),
            client: None,
            state: State::Running,
        })
    }

    /// Kills `node`, deletes its files, and starts it again as a new node.
    pub(super) fn start_empty(&self, node: &mut Node) -> Result<(), String> {
        node.end();
        let home = self.directory.join(node.port.to_string());
        std::fs::remove_dir_all(&home)
            .map_err(|error| format!("Cannot delete {}: {error}", home.display()))?;
        *node = self.start(node.port)?;
        Ok(())
    }
}

/// All nodes of the local cluster. At startup, the list holds the primaries followed by the
/// replicas. `view` may reorder it later.
pub(crate) struct Nodes(pub(crate) Vec<Node>);

impl Nodes {
    pub(super) fn start(launcher: &Launcher, ports: &[u16]) -> Result<Self, String> {
        print(&format!(
            "Starting {} nodes in {} ...",
            ports.len(),
            launcher.directory.display()
        ));
        let mut nodes = Self(Vec::new());
        for port in ports {
            nodes.0.push(launcher.start(*port)?);
        }
        Ok(nodes)
    }

    /// Returns the node at `port`, unless it is paused or has exited.
    pub(super) fn running(&mut self, port: u16) -> Option<&mut Node> {
        let node = self.0.iter_mut().find(|node| node.port == port);
        node.filter(|node| node.state == State::Running)
    }

    /// Returns the parsed `CLUSTER NODES` reply of the first node that responds and lists an owner
    /// of slots. Also rotates that node to the front of the list, so that the next call queries it
    /// first.
    pub(super) async fn view(&mut self) -> Topology {
        for (index, node) in self.0.iter_mut().enumerate() {
            if node.state == State::Running
                && let Ok(text) = node.query(&["CLUSTER", "NODES"]).await
                && let Ok(view) = Topology::parse(&text)
                && view.owners().next().is_some()
            {
                self.0.rotate_left(index);
                return view;
            }
        }
        Topology::default()
    }

    /// Shuts all nodes down.
    ///
    /// # Errors
    /// Fails if nodes had to be killed: after [`STOP_GRACE`], or on another Ctrl-C.
    pub(super) async fn stop(mut self, launcher: &Launcher) -> Result<(), String> {
        self.ask_to_stop(launcher).await;
        // A hasty second Ctrl-C, before this point, does not interrupt a save.
        let mut interrupt = signal(SignalKind::interrupt()).map_err(|error| error.to_string())?;
        for Node { port, log, .. } in &self.0 {
            let log = log.display();
            print(&format!(
                "Waiting for {port} (log: {log}). Ctrl-C kills it, which loses unsaved data"
            ));
        }
        // A node can refuse for a while, for example until it has written its first AOF.
        let persist = async {
            while !self.0.is_empty() {
                self.ask_to_stop(launcher).await;
            }
        };
        tokio::select! {
            _ = timeout(STOP_GRACE, persist) => {}
            _ = interrupt.recv() => {}
        }
        self.forget_exited();
        if self.0.is_empty() {
            return Ok(());
        }
        let ports = Vec::from_iter(self.0.iter().map(|node| node.port.to_string())).join(", ");
        Err(format!(
            "Killed {ports}, which had not stopped. Unsaved data is lost"
        ))
    }

    /// Asks all nodes to shut down, and forgets those that exit within [`STOP_INTERVAL`].
    async fn ask_to_stop(&mut self, launcher: &Launcher) {
        // The ID of a process is its own only until it is reaped.
        self.forget_exited();
        // A paused process handles commands and signals only after it resumes.
        self.0.iter().for_each(|node| node.signal(Signal::CONT));
        if launcher.is_recommended() {
            // With that file, SIGTERM would make a primary wait for a replica that is stopping too.
            join_all(self.0.iter_mut().map(Node::send_shutdown)).await;
        }
        self.0.iter().for_each(|node| node.signal(Signal::TERM));
        let deadline = Instant::now() + STOP_INTERVAL;
        while !self.0.is_empty() && may_retry(deadline, POLL).await {
            self.forget_exited();
        }
    }

    fn forget_exited(&mut self) {
        self.0
            .retain_mut(|node| matches!(node.child.try_wait(), Ok(None)));
    }
}

impl Drop for Nodes {
    /// Kills the remaining processes, so that no node outlives the tool.
    fn drop(&mut self) {
        self.0.iter_mut().for_each(Node::end);
    }
}

fn spawn(args: &[String]) -> Result<Child, String> {
    let program = std::env::current_exe().map_err(|error| error.to_string())?;
    Command::new(program)
        .args(args)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        // Start the node in its own process group, so that Ctrl-C in the terminal signals only this
        // process, which then stops the nodes in `Nodes::stop`.
        .process_group(0)
        .spawn()
        .map_err(|error| format!("Cannot start a node: {error}"))
}

impl Node {
    /// Sends a command and returns its reply as text, connecting first if necessary.
    pub(crate) async fn query(&mut self, args: &[&str]) -> Result<String, String> {
        let port = self.port;
        let describe = |why| format!("{} failed on node {port}: {why}", args.join(" "));
        let mut client = match self.client.take() {
            Some(client) => client,
            None => Client::connect(&Access::default(), &Address::local(port))
                .await
                .map_err(describe)?,
        };
        let answer = client.query(args).await.map_err(describe)?;
        self.client = Some(client);
        Ok(answer)
    }

    /// Returns one section of `INFO`, or no fields if the node does not answer.
    pub(super) async fn info(&mut self, section: &str) -> Info {
        Info::new(self.query(&["INFO", section]).await.unwrap_or_default())
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    pub(super) const fn state(&self) -> State {
        self.state
    }

    /// Returns the exit status if the process has exited since the previous call.
    pub(super) fn poll_exit(&mut self) -> Option<ExitStatus> {
        if self.state == State::Exited {
            return None;
        }
        let status = self.child.try_wait().ok()??;
        self.state = State::Exited;
        self.client = None;
        Some(status)
    }

    pub(super) const fn log(&self) -> &PathBuf {
        &self.log
    }

    fn signal(&self, signal: Signal) {
        // The process may already have exited.
        let _ = kill_process(Pid::from_child(&self.child), signal);
    }

    /// Sends `SHUTDOWN`, unless the port belongs to another process, as it does while this one is
    /// about to fail at its start.
    async fn send_shutdown(&mut self) -> Result<(), Failure> {
        let pid = self.pid();
        let send = async |mut client: Client| {
            let info = client.info(&["INFO", "server"]).await?;
            if info.number("process_id") == Some(pid) {
                // The command gets no reply if it succeeds.
                let _ = client.query(&["SHUTDOWN"]).await;
            }
            Ok(())
        };
        // An open connection still works if the user has set a password since.
        if let Some(client) = self.client.take()
            && send(client).await.is_ok()
        {
            return Ok(());
        }
        send(Client::connect(&Access::default(), &Address::local(self.port)).await?).await
    }

    /// Sends SIGKILL to simulate a crash.
    pub(super) fn kill(&self) {
        self.signal(Signal::KILL);
    }

    /// Kills the process if it is running, and waits for its exit.
    fn end(&mut self) {
        if let Ok(None) = self.child.try_wait() {
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
    }

    /// Starts a graceful shutdown in which a replica is promoted first.
    pub(super) async fn shut_down_with_failover(&mut self) -> Result<(), String> {
        self.query(&["CONFIG", "SET", "shutdown-on-sigterm", "failover"])
            .await?;
        self.signal(Signal::TERM);
        Ok(())
    }

    /// Suspends the process with SIGSTOP, so that its sockets stay open but it does not reply.
    pub(super) fn pause(&mut self) {
        self.signal(Signal::STOP);
        self.state = State::Paused;
        self.client = None;
    }

    /// Resumes a paused process, or restarts an exited one with its existing files.
    pub(super) fn revive(&mut self) -> Result<(), String> {
        match self.state {
            State::Running => {}
            State::Paused => self.signal(Signal::CONT),
            State::Exited => self.child = spawn(&self.args)?,
        }
        self.state = State::Running;
        Ok(())
    }

    /// Returns an error message with the last lines of the log if the process has exited.
    pub(crate) fn exit_error(&mut self) -> Option<String> {
        let status = self.child.try_wait().ok()??;
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        let last = lines
            .get(lines.len().saturating_sub(LOG_LINES)..)
            .unwrap_or_default()
            .join("\n  ");
        Some(format!(
            "Node {} could not start ({status}). Last lines of {}:\n  {last}",
            self.port,
            self.log.display()
        ))
    }
}
