//! Prints the events of the running cluster, and executes the commands that the user types.

use std::collections::VecDeque;
use std::future::ready;
use std::time::Duration;

use futures_util::future::OptionFuture;
use shoal_gossip::nodes_conf::NodeLine;
use shoal_observer::reply::Topology;
use shoal_observer::{Event, Kind, Message, SyncStatus};
use shoal_slots::Slot;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::changes::Changes;
use super::cut::Cut;
use super::input::{AUTOPILOT_HELP, HELP, UserCommand};
use super::nodes::{Launcher, Node, Nodes, POLL, State};
use super::proxy::ProxyPort;
use super::{print, requests, table};
use crate::remote::{Access, Address, Watcher};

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

struct Watch<'a> {
    launcher: &'a Launcher,
    proxy: Option<ProxyPort>,
    /// The `set` or `get` that awaits its reply, and the time at which it was sent.
    request: Option<(JoinHandle<()>, Instant)>,
    /// The commands that have yet to run.
    commands: VecDeque<UserCommand>,
    /// The time at which the cluster came up. Printed times are relative to it.
    began: Instant,
    /// The latest reply to `CLUSTER NODES`.
    view: Topology,
    changes: Changes,
    lost: Vec<Outage>,
    /// Whether a node has exited or changed its status since the cluster was last reported healthy.
    degraded: bool,
}

/// Prints cluster events and executes interactive commands until the user quits.
pub(super) async fn watch(
    launcher: &Launcher,
    nodes: &mut Nodes,
    proxy: Option<ProxyPort>,
) -> Result<(), String> {
    let mut child_exits = signal(SignalKind::child()).map_err(|error| error.to_string())?;
    let mut lines = crate::terminal::lines();
    let view = nodes.view().await;
    let addresses = Vec::from_iter(nodes.0.iter().map(|node| Address::local(node.port)));
    let mut watcher = Watcher::new(Access::default(), &addresses);
    let mut watch = Watch {
        launcher,
        proxy,
        request: None,
        commands: VecDeque::new(),
        began: Instant::now(),
        view,
        changes: Changes::default(),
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
            event = autopilot_event(&mut watcher), if launcher.has_autopilot() => {
                watch.report(&event.to_string());
            }
            Some(_) = OptionFuture::from(watch.request.as_mut().map(|(task, _)| task)) => {
                watch.request = None;
            }
            Some(line) = lines.recv() => match UserCommand::parse(&line) {
                Some(command) => watch.commands.push_back(command),
                None => print(&format!("Unknown command '{}'. Available commands:\n{}", line.trim(), watch.help())),
            },
            () = ready(()), if watch.request.is_none() && !watch.commands.is_empty() => {}
        }
        match watch.next_command() {
            Some(UserCommand::Quit) => return Ok(()),
            Some(command) => watch.execute(command, nodes).await,
            None => {}
        }
        watch.poll(nodes).await;
    }
}

impl Watch<'_> {
    fn report(&self, text: &str) {
        let since = self.began.elapsed().as_secs_f64();
        print(&format!("{since:>10.3} s  {text}"));
    }

    /// Takes the command that is due. Commands wait for the reply to a request, so that pasted lines
    /// take effect in order. Once the reply is late, those that may help it pass other requests.
    fn next_command(&mut self) -> Option<UserCommand> {
        let index = match &self.request {
            None => 0,
            Some((_, sent)) if sent.elapsed() < requests::NOTICE_DELAY => return None,
            Some(_) => {
                let is_request = |command| matches!(command, &UserCommand::Request(_));
                let index = self
                    .commands
                    .iter()
                    .position(|command| !is_request(command))?;
                self.commands[index]
                    .may_overtake_request()
                    .then_some(index)?
            }
        };
        self.commands.remove(index)
    }

    fn help(&self) -> String {
        match self.launcher.has_autopilot() {
            true => format!("{AUTOPILOT_HELP}\n{HELP}"),
            false => HELP.into(),
        }
    }

    /// Checks the processes and the cluster state once, and prints any changes.
    async fn poll(&mut self, nodes: &mut Nodes) {
        self.report_exits(nodes);
        let view = nodes.view().await;
        if !view.is_empty() {
            let before = std::mem::replace(&mut self.view, view);
            for text in self.changes.between(&before, &self.view) {
                self.report(&text);
            }
            self.degraded |= self.view.keys().any(|id| self.view.is_flagged(*id));
            // After a manual failover, the former primary must synchronize.
            self.degraded |= (before.owners()).any(|line| self.view.shard(line.id) != line.id);
        }
        if let Some(balancer) = self.proxy.as_ref().and_then(|it| it.balancer.as_ref()) {
            balancer.update(nodes, &self.view);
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
            // A primary has no address once a wiped node has taken its port.
            let owner = owner.map(|line| line.port).filter(|port| *port != 0);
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
                    let verdict = cut.verdict(node, self.launcher.is_recommended()).await;
                    self.report(&verdict.unwrap_or_else(|why| why));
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
            UserCommand::Help => return print(&self.help()),
            UserCommand::Show => return table::show_state(nodes).await,
            UserCommand::Revive(port) => return self.revive(port, nodes),
            UserCommand::Request(args) => {
                return match self.proxy.as_ref().map(|it| it.port) {
                    Some(port) => {
                        self.request = Some((requests::spawn(port, &args), Instant::now()))
                    }
                    None => print("This command needs the proxy. Start without --proxy-port 0"),
                };
            }
            UserCommand::Add(_) | UserCommand::Wipe(_) | UserCommand::Drain(_)
                if !self.launcher.has_autopilot() =>
            {
                return print("This command needs: shoal local --autopilot, or --recommended");
            }
            UserCommand::Add(count) => return print_failure(self.add(count, nodes)),
            UserCommand::Wipe(port) => return print_failure(self.wipe(port, nodes)),
            UserCommand::Drain(port) => return print_failure(self.drain(port, nodes).await),
            UserCommand::Kill(port)
            | UserCommand::Shutdown(port)
            | UserCommand::Pause(port)
            | UserCommand::Cut(port) => port,
        };
        let port = port.or_else(|| self.running_primary(nodes));
        let Some(node) = port.and_then(|port| nodes.running(port)) else {
            return print("No such node is running. Press Enter to list all nodes");
        };
        let port = node.port;
        match command {
            UserCommand::Kill(_) => node.kill(),
            UserCommand::Cut(_) => print_failure(self.cut(port, nodes).await),
            UserCommand::Shutdown(_) => print_failure(node.shut_down_with_failover().await),
            _ => {
                node.pause();
                self.report(&format!("{port} is paused"));
                self.track_outage(port);
            }
        }
    }

    fn running_primary(&self, nodes: &mut Nodes) -> Option<u16> {
        let mut ports = self.view.owners().map(|line| line.port);
        ports.find(|port| nodes.running(*port).is_some())
    }

    fn add(&self, count: u16, nodes: &mut Nodes) -> Result<(), String> {
        for _ in 0..count {
            let last = nodes.0.iter().map(|node| node.port).max();
            let port = self.launcher.port_after(last.unwrap_or_default())?;
            nodes.0.push(self.launcher.start(port)?);
            self.report(&format!(
                "{port} was started, with the options of all other nodes"
            ));
        }
        Ok(())
    }

    fn wipe(&mut self, port: Option<u16>, nodes: &mut Nodes) -> Result<(), String> {
        let port = port.or_else(|| self.running_primary(nodes));
        let node = nodes.0.iter_mut().find(|node| Some(node.port) == port);
        let node = node.ok_or("No such node. Press Enter to list all nodes")?;
        self.launcher.start_empty(node)?;
        self.report(&format!("{} was restarted without its files", node.port));
        self.track_outage(node.port);
        Ok(())
    }

    async fn drain(&self, port: Option<u16>, nodes: &mut Nodes) -> Result<(), String> {
        let members = self.view.values();
        let members = members.filter(|line| port.is_none_or(|port| port == line.port));
        let line = members.max_by_key(|line| line.port);
        let line = line.ok_or("No such member. Press Enter to list all nodes")?;
        // `Nodes::view` has moved a responding member to the front.
        let member = nodes.0.first_mut().ok_or("No node is running")?;
        let command = ["CLUSTER", "AUTOPILOT", "DRAIN", line.id.as_str()];
        member.query(&command).await?;
        let port = line.port;
        self.report(&format!(
            "{port} is being drained. Afterwards, w {port} makes it join again"
        ));
        Ok(())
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

fn print_failure(result: Result<(), String>) {
    if let Err(why) = result {
        print(&why);
    }
}

/// Returns the next event of the autopilot or the topology lock. This function is cancel safe.
async fn autopilot_event(watcher: &mut Watcher) -> Event {
    loop {
        if let Message::Event(event) = watcher.next().await
            && matches!(event.kind, Kind::Autopilot | Kind::Lock)
        {
            return event;
        }
    }
}

/// Returns a key that hashes to `slot`. The search takes about 16384 attempts on average.
fn key_in(slot: Slot) -> String {
    let mut keys = (0..).map(|number: u32| number.to_string());
    let key = keys.find(|key| Slot::of_key(key.as_bytes()) == slot);
    key.unwrap_or_default()
}

/// Returns `true` if all members run, none is flagged PFAIL or FAIL, and all replicas are in sync.
async fn is_healthy(nodes: &mut Nodes, view: &Topology) -> bool {
    if view.keys().any(|id| view.is_down(*id)) {
        return false;
    }
    let is_member = |node: &&mut Node| view.values().any(|line| line.port == node.port);
    for node in nodes.0.iter_mut().filter(is_member) {
        if node.state() != State::Running {
            return false;
        }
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
