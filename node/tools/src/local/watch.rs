//! What becomes of the cluster while it runs, told in the words of the simulation; and what the person at the terminal does to it.

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_sim::Happening;
use shoal_slots::Slot;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};

use super::nodes::{Node, Nodes, POLL, State};
use super::table::{self, Row};
use super::typed::{self, HELP, Wish};
use super::{form::has_line, say};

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
    heir: Option<(String, Duration)>,
}

/// Which ports are in which state, as the nodes see it.
#[derive(Default)]
struct Picture {
    suspected: BTreeSet<String>,
    failed: BTreeSet<String>,
    owners: BTreeSet<String>,
}

/// See the module.
struct Watch {
    /// When the cluster began to serve: times count from then.
    began: Instant,
    rows: Vec<Row>,
    seen: Picture,
    lost: Vec<Lost>,
    /// Something has happened, and not all is well yet.
    troubled: bool,
}

/// Tells what happens, and does what is typed, until a user wants the end.
pub(super) async fn watch(nodes: &mut Nodes) -> Result<(), String> {
    let mut ended = signal(SignalKind::child()).map_err(|error| error.to_string())?;
    let mut lines = typed::lines();
    let rows = nodes.rows().await;
    let mut watch = Watch {
        began: Instant::now(),
        seen: Picture::of(&rows),
        rows,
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

impl Picture {
    fn of(rows: &[Row]) -> Self {
        let ports = |holds: fn(&Row) -> bool| {
            let rows = rows.iter().filter(|row| holds(row));
            rows.map(|row| row.port.clone()).collect()
        };
        Self {
            suspected: ports(Row::is_suspected),
            failed: ports(Row::is_failed),
            owners: ports(|row| row.first_slot().is_some()),
        }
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
        let rows = nodes.rows().await;
        if !rows.is_empty() {
            let now = Picture::of(&rows);
            self.rows = rows;
            self.tell_changes(&now);
            self.seen = now;
        }
        self.tell_takeovers(nodes).await;
        if self.troubled && self.lost.is_empty() && is_well(nodes, &self.seen).await {
            self.troubled = false;
            self.tell(&Happening::Well.to_string());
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
        let row = self.rows.iter().find(|row| row.is_at(port));
        let slot = row.and_then(Row::first_slot).and_then(Slot::new);
        let known = self.lost.iter().any(|lost| lost.port == port);
        if let (Some(row), Some(slot), false) = (row, slot, known) {
            self.lost.push(Lost {
                port,
                slots: row.slots().to_owned(),
                key: key_in(slot),
                slot,
                at: Instant::now(),
                heir: None,
            });
        }
    }

    fn tell_changes(&mut self, now: &Picture) {
        let before = &self.seen;
        let doubted = |picture: &Picture| &picture.suspected | &picture.failed;
        let changes = [
            (
                &now.suspected - &doubted(before),
                Happening::Suspected(Vec::new()),
            ),
            (&now.failed - &before.failed, Happening::Failed(Vec::new())),
            (
                &doubted(before) - &doubted(now),
                Happening::Recovered(Vec::new()),
            ),
            (
                &now.owners - &before.owners,
                Happening::Promoted(Vec::new()),
            ),
            (
                &before.owners - &now.owners,
                Happening::Replaced(Vec::new()),
            ),
        ];
        for (ports, happening) in changes {
            if !ports.is_empty() {
                let ports: Vec<String> = ports.into_iter().collect();
                self.tell(&format!("{}: {}", happening.phrase(), ports.join(", ")));
                self.troubled = true;
            }
        }
    }

    /// Asks for a key wherever slots are missed: what counts is when clients get answers again.
    async fn tell_takeovers(&mut self, nodes: &mut Nodes) {
        for mut lost in std::mem::take(&mut self.lost) {
            let took = lost.at.elapsed();
            let owner = self.rows.iter().find(|row| row.has_slot(lost.slot.get()));
            let other = owner.filter(|owner| !owner.is_at(lost.port));
            if let (Some(heir), None) = (other, &lost.heir) {
                lost.heir = Some((heir.port.clone(), took));
            }
            let port = owner.and_then(|owner| owner.port.parse().ok());
            let node = port.and_then(|port| nodes.find(port));
            if serves(node, &lost.key).await {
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
        let runs = |node: &&mut Node| node.state() == State::Running;
        let victim = match port {
            Some(port) => nodes.find(port).filter(runs),
            None => {
                let mut owners = self.rows.iter().filter(|row| row.first_slot().is_some());
                let first = owners.find_map(|row| {
                    let port = row.port.parse().ok()?;
                    let runs = |node: &Node| node.port == port && node.state() == State::Running;
                    nodes.0.iter().any(runs).then_some(port)
                });
                first.and_then(|port| nodes.find(port))
            }
        };
        let Some(node) = victim else {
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

/// Whether a client that asks there for the key gets an answer.
async fn serves(node: Option<&mut Node>, key: &str) -> bool {
    match node.filter(|node| node.state() == State::Running) {
        // It changes nothing, and does not count as a use of the key.
        Some(node) => node.ask(&["TYPE", key]).await.is_ok(),
        None => false,
    }
}

/// A key of this slot. One in 16384 is, so it is soon found.
fn key_in(slot: Slot) -> String {
    let mut keys = (0..).map(|number: u32| number.to_string());
    let key = keys.find(|key| Slot::of_key(key.as_bytes()) == slot);
    key.unwrap_or_default()
}

/// Whether every node runs, none is doubted, and every replica is connected.
async fn is_well(nodes: &mut Nodes, seen: &Picture) -> bool {
    let runs = |node: &Node| node.state() == State::Running;
    if !seen.suspected.is_empty() || !seen.failed.is_empty() || !nodes.0.iter().all(runs) {
        return false;
    }
    for node in &mut nodes.0 {
        let info = node.ask(&["INFO", "replication"]).await;
        let connected =
            |info: &str| has_line(info, "role:master") || has_line(info, "master_link_status:up");
        if !info.is_ok_and(|info| connected(&info)) {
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
