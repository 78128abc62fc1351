//! Prints the events of the running cluster, and executes the commands that the user types.

use std::time::Duration;

use shoal_gossip::nodes_conf::NodeLine;
use shoal_observer::reply::Topology;
use shoal_observer::{Event, Kind, Snapshot, SyncStatus};
use shoal_slots::Slot;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};

use super::cut::Cut;
use super::input::{HELP, UserCommand};
use super::nodes::{Node, Nodes, POLL, State};
use super::{print, table};

/// The polling interval while all slots are served.
const IDLE: Duration = Duration::from_secs(1);
/// The maximum time to wait for a failover after a primary has stopped.
const TAKEOVER_MAX: Duration = Duration::from_secs(60);

/// The slots of a failed primary, tracked until they are served again.
struct Outage {
    port: u16,
    slots: String,
    /// A key in `slot`, used to probe whether the slots are served.
    key: String,
    slot: Slot,
    at: Instant,
    /// The port of the promoted replica, and the time from the failure to the promotion.
    promoted: Option<(u16, Duration)>,
    /// The writes to verify afterwards, if the user has cut the primary off.
    cut: Option<Cut>,
}

struct Watch {
    /// The time at which the cluster came up. Printed times are relative to it.
    began: Instant,
    /// The latest reply to `CLUSTER NODES`.
    view: Topology,
    lost: Vec<Outage>,
    /// Whether a node has exited or changed its status since the cluster was last reported healthy.
    degraded: bool,
}

/// Prints cluster events and executes interactive commands until the user quits.
pub(super) async fn watch(nodes: &mut Nodes) -> Result<(), String> {
    let mut child_exits = signal(SignalKind::child()).map_err(|error| error.to_string())?;
    let mut lines = crate::terminal::lines();
    let view = nodes.view().await;
    let mut watch = Watch {
        began: Instant::now(),
        view,
        lost: Vec::new(),
        degraded: false,
    };
    loop {
        let pause = if watch.lost.is_empty() { IDLE } else { POLL };
        // Wake up immediately when a node's process exits. Also wake up periodically, to observe
        // how the remaining nodes react.
        tokio::select! {
            _ = child_exits.recv() => {}
            () = sleep(pause) => {}
            Some(line) = lines.recv() => match UserCommand::parse(&line) {
                Some(UserCommand::Quit) => return Ok(()),
                Some(command) => watch.execute(command, nodes).await,
                None => print(&format!("Unknown command '{}'. Available commands:\n{HELP}", line.trim())),
            },
        }
        watch.poll(nodes).await;
    }
}

impl Watch {
    fn report(&self, text: &str) {
        let since = self.began.elapsed().as_secs_f64();
        print(&format!("{since:>10.3} s  {text}"));
    }

    /// Checks the processes and the cluster state once, and prints any changes.
    async fn poll(&mut self, nodes: &mut Nodes) {
        self.report_exits(nodes);
        let view = nodes.view().await;
        if !view.is_empty() {
            let before = snapshot(&std::mem::replace(&mut self.view, view));
            for (kind, ports) in snapshot(&self.view).changes_since(&before) {
                self.report(&Event::new(0, kind, ports, "").to_string());
                self.degraded = true;
            }
        }
        self.report_failovers(nodes).await;
        if self.degraded && self.lost.is_empty() && is_healthy(nodes, &self.view).await {
            self.degraded = false;
            self.report(&Event::new(0, Kind::Well, None::<u16>, "").to_string());
        }
    }

    fn report_exits(&mut self, nodes: &mut Nodes) {
        let mut reported = false;
        for node in &mut nodes.0 {
            if let Some(status) = node.poll_exit() {
                let (port, log) = (node.port, node.log().display());
                self.report(&format!("{port} exited: {status} (log: {log})"));
                self.track_outage(port);
                reported = true;
            }
        }
        if reported {
            self.degraded = true;
            print("              type r and press Enter to restart it");
        }
    }

    /// Starts tracking an outage if the stopped node at `port` owns slots.
    fn track_outage(&mut self, port: u16) {
        self.degraded = true;
        if let Some(line) = self.view.values().find(|line| line.port == port)
            && let Some(slot) = line.slots.iter().next()
            && self.lost.iter().all(|lost| lost.port != port)
        {
            self.lost.push(Outage {
                port,
                slots: line.slots.to_string(),
                key: key_in(slot),
                slot,
                at: Instant::now(),
                promoted: None,
                cut: None,
            });
        }
    }

    /// Checks whether the slots of each stopped primary are served again, by sending a command for
    /// a key in those slots. Prints a message when an outage ends or has lasted too long.
    async fn report_failovers(&mut self, nodes: &mut Nodes) {
        for mut lost in std::mem::take(&mut self.lost) {
            let took = lost.at.elapsed();
            let owner = self
                .view
                .values()
                .find(|line| line.slots.contains(lost.slot));
            let owner = owner.map(|line| line.port);
            if let Some(promoted) = owner.filter(|port| *port != lost.port)
                && lost.promoted.is_none()
            {
                lost.promoted = Some((promoted, took));
                // End the cut now, because the new primary may need the old one as its replica.
                if lost.cut.is_some() {
                    self.revive(Some(lost.port), nodes);
                }
            }
            // Probe with `TYPE`, because it modifies nothing and does not update the key's LRU or
            // LFU data.
            if let Some(node) = owner.and_then(|port| nodes.running(port))
                && node.query(&["TYPE", &lost.key]).await.is_ok()
            {
                self.report(&lost.recovery_message());
                if let Some(cut) = &lost.cut {
                    self.report(&cut.verdict(node).await.unwrap_or_else(|why| why));
                }
            } else if took > TAKEOVER_MAX {
                let Outage { port, slots, .. } = &lost;
                self.report(&format!(
                    "no replica took over from {port} within {TAKEOVER_MAX:?}: slots {slots} are \
                     not served"
                ));
            } else {
                self.lost.push(lost);
            }
        }
    }

    async fn execute(&mut self, command: UserCommand, nodes: &mut Nodes) {
        let port = match command {
            UserCommand::Quit => return,
            UserCommand::Help => return print(HELP),
            UserCommand::Show => return table::show_state(nodes).await,
            UserCommand::Revive(port) => return self.revive(port, nodes),
            UserCommand::Kill(port)
            | UserCommand::Shutdown(port)
            | UserCommand::Pause(port)
            | UserCommand::Cut(port) => port,
        };
        let port = port.or_else(|| {
            let owners = self.view.owners();
            let mut ports = owners.map(|line| line.port);
            ports.find(|port| nodes.running(*port).is_some())
        });
        let Some(node) = port.and_then(|port| nodes.running(port)) else {
            return print("No such node is running. Press Enter to list all nodes");
        };
        let port = node.port;
        match command {
            UserCommand::Kill(_) => node.kill(),
            UserCommand::Cut(_) => {
                if let Err(why) = self.cut(port, nodes).await {
                    print(&why);
                }
            }
            UserCommand::Shutdown(_) => {
                if let Err(why) = node.shut_down_with_failover().await {
                    print(&why);
                }
            }
            _ => {
                node.pause();
                self.report(&format!("{port} is paused"));
                self.track_outage(port);
            }
        }
    }

    /// Cuts the primary at `port` off. [`Self::report_failovers`] ends the cut.
    async fn cut(&mut self, port: u16, nodes: &mut Nodes) -> Result<(), String> {
        if !self.lost.is_empty() || !is_healthy(nodes, &self.view).await {
            return Err(
                "Wait until the cluster is healthy. Type r to restart stopped nodes".into(),
            );
        }
        let has_replica = |line: &&NodeLine| self.view.replicas(line.id).next().is_some();
        let line = self.view.values().find(|line| line.port == port);
        let slot = line
            .filter(has_replica)
            .and_then(|it| it.slots.iter().next());
        let slot = slot.ok_or(format!("{port} is not a primary with slots and a replica"))?;
        self.report(&format!(
            "cutting {port} off from the other nodes, by pausing the two sides in turn"
        ));
        let cut = Cut::perform(nodes, port, &key_in(slot)).await?;
        self.report(&cut.summary(port));
        self.track_outage(port);
        if let Some(outage) = self.lost.last_mut() {
            outage.cut = Some(cut);
        }
        Ok(())
    }

    fn revive(&mut self, port: Option<u16>, nodes: &mut Nodes) {
        let gone = |node: &&mut Node| {
            node.state() != State::Running && port.is_none_or(|port| port == node.port)
        };
        let gone: Vec<&mut Node> = nodes.0.iter_mut().filter(gone).collect();
        if gone.is_empty() {
            print("No stopped or paused node to restart");
        }
        for node in gone {
            match node.revive() {
                Ok(()) => self.report(&format!("{} is running again", node.port)),
                Err(why) => print(&why),
            }
        }
    }
}

impl Outage {
    /// Returns the message that reports the end of this outage: which node serves the slots now,
    /// and for how long they were unavailable.
    fn recovery_message(&self) -> String {
        let Self { port, slots, .. } = self;
        let outage = format!(
            "slots {slots} were unavailable for {:.1} s",
            self.at.elapsed().as_secs_f64()
        );
        match &self.promoted {
            Some((promoted, took)) => {
                let took = took.as_secs_f64();
                format!("{promoted} took over from {port} after {took:.1} s; {outage}")
            }
            None => format!("{port} has recovered; {outage}"),
        }
    }
}

/// Returns the status of each node, identified by its port.
fn snapshot(view: &Topology) -> Snapshot<u16> {
    let mut snapshot = Snapshot::default();
    snapshot.nodes = view.values().map(|line| (line.port, line.into())).collect();
    snapshot
}

/// Returns a key that hashes to `slot`. The search takes about 16384 attempts on average.
fn key_in(slot: Slot) -> String {
    let mut keys = (0..).map(|number: u32| number.to_string());
    let key = keys.find(|key| Slot::of_key(key.as_bytes()) == slot);
    key.unwrap_or_default()
}

/// Returns `true` if all nodes run, none is flagged PFAIL or FAIL, and all replicas are in sync.
async fn is_healthy(nodes: &mut Nodes, view: &Topology) -> bool {
    let runs = |node: &Node| node.state() == State::Running;
    if view.keys().any(|id| view.is_flagged(*id)) || !nodes.0.iter().all(runs) {
        return false;
    }
    for node in &mut nodes.0 {
        let info = node.info("replication").await;
        let is_joining = SyncStatus::parse(&info).is_some_and(|it| it.awaits_membership());
        let is_primary = info.get("role") == Some("master");
        if !(is_primary || info.get("master_link_status") == Some("up")) || is_joining {
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probe_key_is_short_and_hashes_to_requested_slot() {
        for slot in [0, 5461, 16383] {
            let slot = Slot::new(slot).unwrap();
            let key = key_in(slot);
            assert_eq!(Slot::of_key(key.as_bytes()), slot);
            assert!(key.len() < 7, "{key}");
        }
    }
}
