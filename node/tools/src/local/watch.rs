//! Prints the events of the running cluster, and executes the commands that the user types.

use std::time::Duration;

use shoal_gossip::nodes_conf::NodeLine;
use shoal_observer::{Event, Kind, Snapshot, Status};
use shoal_slots::Slot;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};

use super::nodes::{Node, Nodes, POLL, State};
use super::typed::{self, HELP, Wish};
use super::{say, table};
use crate::create::has_shard_data;

/// How often it is looked at the cluster while nothing happens.
const LOOK: Duration = Duration::from_secs(1);
/// After this time no node will take over any more.
const TAKEOVER_MAX: Duration = Duration::from_secs(60);

/// Slots whose primary has gone, until clients are served again.
struct Lost {
    port: u16,
    slots: String,
    /// A key of theirs, with which it is tried.
    key: String,
    slot: Slot,
    at: Instant,
    /// The other node that has the slots now, and since when.
    heir: Option<(u16, Duration)>,
}

/// See the module.
struct Watch {
    /// When the cluster began to serve: times count from then.
    began: Instant,
    /// The latest reply to `CLUSTER NODES`.
    view: Vec<NodeLine>,
    lost: Vec<Lost>,
    /// Something has happened, and not all is well yet.
    troubled: bool,
}

/// Tells what happens, and does what is typed, until a user wants the end.
pub(super) async fn watch(nodes: &mut Nodes) -> Result<(), String> {
    let mut ended = signal(SignalKind::child()).map_err(|error| error.to_string())?;
    let mut lines = typed::lines();
    let view = nodes.view().await;
    let mut watch = Watch {
        began: Instant::now(),
        view,
        lost: Vec::new(),
        troubled: false,
    };
    loop {
        let pause = if watch.lost.is_empty() { LOOK } else { POLL };
        // The end of a process is news, and so is what the others say a moment later.
        tokio::select! {
            _ = ended.recv() => {}
            () = sleep(pause) => {}
            Some(line) = lines.recv() => match Wish::parse(&line) {
                Some(Wish::Quit) => return Ok(()),
                Some(wish) => watch.fulfil(wish, nodes).await,
                None => say(&format!("'{}' means nothing here. What does:\n{HELP}", line.trim())),
            },
        }
        watch.look(nodes).await;
    }
}

impl Watch {
    fn tell(&self, text: &str) {
        let since = self.began.elapsed().as_secs_f64();
        say(&format!("{since:>10.3} s  {text}"));
    }

    /// One look at everything.
    async fn look(&mut self, nodes: &mut Nodes) {
        self.tell_ends(nodes);
        let view = nodes.view().await;
        if !view.is_empty() {
            let before = snapshot(&std::mem::replace(&mut self.view, view));
            for (kind, ports) in snapshot(&self.view).changes_since(&before) {
                self.tell(&Event::new(0, kind, ports, "").to_string());
                self.troubled = true;
            }
        }
        self.tell_takeovers(nodes).await;
        if self.troubled && self.lost.is_empty() && is_well(nodes, &self.view).await {
            self.troubled = false;
            self.tell(&Event::new(0, Kind::Well, None::<u16>, "").to_string());
        }
    }

    fn tell_ends(&mut self, nodes: &mut Nodes) {
        let mut told = false;
        for node in &mut nodes.0 {
            if let Some(status) = node.has_ended() {
                let (port, log) = (node.port, node.log().display());
                self.tell(&format!("{port} ended: {status} (its log: {log})"));
                self.lose(port);
                told = true;
            }
        }
        if told {
            self.troubled = true;
            say("              r and Enter bring it back");
        }
    }

    /// From now on no process answers at this port.
    fn lose(&mut self, port: u16) {
        self.troubled = true;
        if let Some(line) = self.view.iter().find(|line| line.port == port)
            && let Some(slot) = line.slots.iter().next()
            && self.lost.iter().all(|lost| lost.port != port)
        {
            self.lost.push(Lost {
                port,
                slots: line.slots.to_string(),
                key: key_in(slot),
                slot,
                at: Instant::now(),
                heir: None,
            });
        }
    }

    /// Asks for a key wherever slots are missed: what counts is when clients get answers again.
    async fn tell_takeovers(&mut self, nodes: &mut Nodes) {
        for mut lost in std::mem::take(&mut self.lost) {
            let took = lost.at.elapsed();
            let owner = self.view.iter().find(|line| line.slots.contains(lost.slot));
            let owner = owner.map(|line| line.port);
            if let Some(heir) = owner.filter(|port| *port != lost.port) {
                lost.heir.get_or_insert((heir, took));
            }
            // `TYPE` changes nothing, and does not count as an access to the key.
            if let Some(node) = owner.and_then(|port| nodes.running(port))
                && node.ask(&["TYPE", &lost.key]).await.is_ok()
            {
                self.tell(&lost.end());
            } else if took > TAKEOVER_MAX {
                let Lost { port, slots, .. } = &lost;
                self.tell(&format!(
                    "no node has taken over from {port} within {TAKEOVER_MAX:?}: slots {slots} are not served"
                ));
            } else {
                self.lost.push(lost);
            }
        }
    }

    async fn fulfil(&mut self, wish: Wish, nodes: &mut Nodes) {
        let port = match wish {
            Wish::Quit => return,
            Wish::Help => return say(HELP),
            Wish::Show => return table::show_state(nodes).await,
            Wish::Revive(port) => return self.revive(port, nodes),
            Wish::Kill(port) | Wish::End(port) | Wish::Pause(port) => port,
        };
        let port = port.or_else(|| {
            let owners = self.view.iter().filter(|line| !line.slots.is_empty());
            let mut ports = owners.map(|line| line.port);
            ports.find(|port| nodes.running(*port).is_some())
        });
        let Some(node) = port.and_then(|port| nodes.running(port)) else {
            return say("No such node runs. Enter shows all nodes");
        };
        let port = node.port;
        match wish {
            Wish::Kill(_) => node.kill(),
            Wish::End(_) => {
                if let Err(why) = node.hand_over().await {
                    say(&why);
                }
            }
            _ => {
                node.pause();
                self.tell(&format!("{port} is paused"));
                self.lose(port);
            }
        }
    }

    fn revive(&mut self, port: Option<u16>, nodes: &mut Nodes) {
        let gone = |node: &&mut Node| {
            node.state() != State::Running && port.is_none_or(|port| port == node.port)
        };
        let gone: Vec<&mut Node> = nodes.0.iter_mut().filter(gone).collect();
        if gone.is_empty() {
            say("Every node runs");
        }
        for node in gone {
            match node.revive() {
                Ok(()) => self.tell(&format!("{} is started again", node.port)),
                Err(why) => say(&why),
            }
        }
    }
}

impl Lost {
    /// What is told when clients are served again.
    fn end(&self) -> String {
        let Self { port, slots, .. } = self;
        let away = format!(
            "slots {slots} were away for {:.1} s",
            self.at.elapsed().as_secs_f64()
        );
        match &self.heir {
            Some((heir, took)) => {
                let took = took.as_secs_f64();
                format!("{heir} took over from {port} after {took:.1} s; {away}")
            }
            None => format!("{port} serves again; {away}"),
        }
    }
}

/// Returns the status of each node, identified by its port.
fn snapshot(view: &[NodeLine]) -> Snapshot<u16> {
    let mut snapshot = Snapshot::default();
    snapshot.nodes = view.iter().map(|line| (line.port, line.into())).collect();
    snapshot
}

/// A key of this slot. One in 16384 is, so it is soon found.
fn key_in(slot: Slot) -> String {
    let mut keys = (0..).map(|number: u32| number.to_string());
    let key = keys.find(|key| Slot::of_key(key.as_bytes()) == slot);
    key.unwrap_or_default()
}

/// Whether every node runs, none is doubted, and every replica is connected.
async fn is_well(nodes: &mut Nodes, view: &[NodeLine]) -> bool {
    let runs = |node: &Node| node.state() == State::Running;
    if view.iter().any(|line| Status::from(line).is_flagged()) || !nodes.0.iter().all(runs) {
        return false;
    }
    for node in &mut nodes.0 {
        if !has_shard_data(&node.info("replication").await) {
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_slot_has_a_short_key() {
        for slot in [0, 5461, 16383] {
            let slot = Slot::new(slot).unwrap();
            let key = key_in(slot);
            assert_eq!(Slot::of_key(key.as_bytes()), slot);
            assert!(key.len() < 7, "{key}");
        }
    }
}
