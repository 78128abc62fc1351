//! A modeled node: the production `Coordinator` and a simulated disk.

use core::time::Duration;

use shoal_coordinator::{Coordinator, DataStatus, Input, Notice, Options, Output};
use shoal_gossip::nodes_conf::NodesConf;
use shoal_gossip::{Gossip, LinkChange, LinkId, SetSlot};
use shoal_replication::{ManualKind, PrimaryLink, Timing};
use shoal_slots::{Epoch, Instant, NodeId, Now, ReplOffset, Slot};

use crate::nodes::{NodeName, SIZE, config};
use crate::record::{Outcome, Record};

/// The replication offset of every node. It is constant because the model has no writes.
const OFFSET: ReplOffset = ReplOffset(1);
/// A duration that never elapses in the model. The model checker triggers timeouts explicitly
/// instead of advancing the clock.
const NEVER: Duration = Duration::from_secs(3600);

/// An event at one node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event<'a> {
    /// A packet arrives on the inbound link from its sender.
    Packet(NodeName, &'a [u8]),
    /// A PONG arrives on the outbound link to its sender.
    Pong(NodeName, &'a [u8]),
    /// The node timeout expires for this peer.
    PeerTimeout(NodeName),
    /// This replica's wait before starting or retrying an election ends.
    Delay,
    /// An operator sends a command.
    Command(&'a Command),
    /// This replica receives a command that its primary is about to execute.
    Replicated(&'a Command),
    /// The process crashes and loses its in-memory state.
    Crash,
    /// The process restarts.
    Start {
        /// Whether the writes to nodes.conf that were not followed by an fsync survived the crash.
        newest: bool,
    },
    /// This peer has restarted, so the links to it are reopened.
    PeerRestarted(NodeName),
}

/// A command that the operator sends to a node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Command {
    /// `CLUSTER FAILOVER`
    Failover(ManualKind),
    /// `CLUSTER SETSLOT slot IMPORTING node`
    Importing(u16, NodeName),
    /// `CLUSTER SETSLOT slot MIGRATING node`
    Migrating(u16, NodeName),
    /// `CLUSTER SETSLOT slot NODE node`
    Owner(u16, NodeName),
}

#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) node: NodeName,
    /// The running process, or `None` between a crash and the next start.
    pub(crate) process: Option<Process>,
    pub(crate) record: Record,
}

/// The in-memory state of a running node, which a crash discards.
#[derive(Clone, Debug)]
pub(crate) struct Process {
    pub(crate) coordinator: Coordinator,
    /// The outbound and inbound link for each peer.
    links: [(Option<LinkId>, Option<LinkId>); SIZE],
    accepted: u64,
    now: Now,
}

fn timing() -> Timing {
    // Voters normally wait two node timeouts between votes for the same shard. A node timeout of
    // zero removes that wait. The search then shows that epochs alone prevent double voting.
    let mut timing = Timing::redis(Duration::ZERO);
    timing.election_delay = NEVER;
    timing.election_jitter = Duration::ZERO;
    timing.rank_step = Duration::ZERO;
    timing.election_timeout_min = NEVER;
    timing.migration_delay = NEVER;
    timing.validity_factor = 0;
    timing
}

impl Member {
    pub(crate) fn new(node: NodeName, conf: &NodesConf) -> Self {
        let mut member = Self {
            node,
            process: None,
            record: Record::new(conf),
        };
        member.start(true, &mut Outcome::default());
        member
    }

    pub(crate) fn handle(&mut self, event: Event<'_>) -> Outcome {
        let mut outcome = Outcome::default();
        if let Event::Start { newest } = event {
            self.start(newest, &mut outcome);
            return outcome;
        }
        let Some(process) = &mut self.process else {
            return outcome;
        };
        let before = process.epoch();
        process.coordinator.reset_rng();
        match event {
            Event::Packet(from, bytes) => process.receive(from, bytes, false),
            Event::Pong(from, bytes) => process.receive(from, bytes, true),
            Event::PeerTimeout(about) => process
                .coordinator
                .expire_node_timeout(process.now, &about.id()),
            Event::Delay => process.coordinator.expire_election_delay(process.now),
            Event::Command(command) => process.execute(*command, &mut self.record, &mut outcome),
            Event::Replicated(command) => process.follow(*command),
            Event::PeerRestarted(node) => process.redial(&[node]),
            Event::Crash => {
                self.process = None;
                return outcome;
            }
            Event::Start { .. } => {}
        }
        process.drain_outputs(&mut self.record, &mut outcome);
        let after = process.epoch();
        if after < before {
            outcome.violation(format!(
                "{}'s currentEpoch decreased from {before} to {after}",
                self.node
            ));
        }
        outcome
    }

    /// Returns the heartbeat that this node would send to `to` now.
    pub(crate) fn heartbeat(&self, to: NodeName) -> Option<bytes::Bytes> {
        self.process.as_ref()?.coordinator.heartbeat(to.id())
    }

    fn start(&mut self, newest: bool, outcome: &mut Outcome) {
        let conf = self.record.read_back(newest);
        let now = Now {
            instant: Instant::from_micros(1_000_000_000_000),
            unix_micros: 1_700_000_000_000_000,
        };
        let Ok(gossip) = Gossip::restore(config(self.node), conf, 0, now) else {
            return outcome.violation(format!("{} cannot start from its nodes.conf", self.node));
        };
        let mut process = Process {
            coordinator: Coordinator::new(gossip, Options::new(timing()), 0, now),
            links: Default::default(),
            accepted: 0,
            now,
        };
        process.complete_sync();
        let others: Vec<NodeName> = NodeName::all().filter(|node| *node != self.node).collect();
        process.redial(&others);
        process.drain_outputs(&mut self.record, outcome);
        self.process = Some(process);
    }
}

impl Process {
    fn epoch(&self) -> Epoch {
        self.coordinator.gossip().current_epoch()
    }

    /// Passes an input to the coordinator, and asserts that it is accepted.
    fn report(&mut self, input: Input<'_>) {
        let taken = self.coordinator.handle(self.now, input);
        debug_assert!(taken.is_ok(), "{taken:?}");
    }

    fn receive(&mut self, from: NodeName, packet: &[u8], answer: bool) {
        let (outbound, inbound) = self.links[from.index()];
        if let Some(link) = if answer { outbound } else { inbound } {
            // `report` asserts that the packet parses, which holds for all packets from modeled
            // nodes.
            self.report(Input::Packet { link, packet });
        }
    }

    /// Reports to the coordinator that this replica is in sync with its primary. Replication takes
    /// no time in the model.
    fn complete_sync(&mut self) {
        let status = DataStatus {
            primary: self.coordinator.gossip().myself().primary,
            offset: OFFSET,
            link: PrimaryLink::Up {
                last_io: self.now.instant,
            },
        };
        self.report(Input::Data(status));
    }

    /// Reconnects to `peers`: closes the existing links, accepts a new inbound link from each, and
    /// runs ticks until the node has requested new outbound links.
    fn redial(&mut self, peers: &[NodeName]) {
        for node in peers {
            let (outbound, inbound) = core::mem::take(&mut self.links[node.index()]);
            for link in [outbound, inbound].into_iter().flatten() {
                let change = LinkChange::Closed;
                self.report(Input::Link { link, change });
            }
            self.accepted += 1;
            let link = LinkId::inbound(self.accepted);
            let change = LinkChange::Accepted {
                peer_ip: node.ip(),
                local_ip: String::new(),
            };
            self.report(Input::Link { link, change });
            self.links[node.index()].1 = Some(link);
        }
        // Run several ticks, because the node backs off after a failed connection attempt.
        for _ in 0..10 {
            self.now.instant += config(NodeName(0)).timing.tick;
            self.report(Input::Timeout);
        }
    }

    fn drain_outputs(&mut self, record: &mut Record, outcome: &mut Outcome) {
        while let Some(output) = self.coordinator.poll_output() {
            match output {
                Output::Transmit(transmit) => {
                    let recipient = NodeName::all().find(|node| {
                        let (outbound, inbound) = self.links[node.index()];
                        outbound == Some(transmit.link) || inbound == Some(transmit.link)
                    });
                    if let Some(to) = recipient {
                        record.check_packet(to, &transmit.packet, outcome);
                        outcome.send(to, transmit.packet);
                    }
                }
                Output::Connect { link, port, .. } => {
                    if let Some(node) = NodeName::of_bus(port) {
                        self.links[node.index()].0 = Some(link);
                        let local_ip = String::new();
                        let change = LinkChange::Connected { local_ip };
                        self.report(Input::Link { link, change });
                    }
                }
                Output::Save { fsync } => {
                    record.save(&self.coordinator.gossip().nodes_conf(), fsync)
                }
                Output::Replicate { .. } | Output::AwaitOffset(_) => self.complete_sync(),
                Output::PauseWrites { .. } => self.report(Input::WritesPaused(OFFSET)),
                Output::DropSlots(slots) => outcome.note(|| format!("loses {} slots", slots.len())),
                Output::Notice(notice) => self.take_notice(&notice, record, outcome),
                // These outputs need no handling, because the model has no sockets, clients or
                // keys.
                Output::Close { .. }
                | Output::LookUp(_)
                | Output::View
                | Output::StopReplicating
                | Output::DropAll
                | Output::NameSlots
                | Output::ResumeWrites
                | Output::Deliver { .. } => {}
            }
        }
    }

    fn take_notice(&self, notice: &Notice, record: &mut Record, outcome: &mut Outcome) {
        let gossip = self.coordinator.gossip();
        match notice {
            Notice::NodeFailed(id) => outcome.note(|| format!("flags {} FAIL", name(id))),
            Notice::VoteDenied { to, why } => {
                outcome.note(|| format!("denies its vote to {}: {why}", name(to)));
            }
            Notice::Elected { epoch } => {
                record.elected.insert(*epoch);
            }
            Notice::TookOver { epoch } => {
                if record.elected.contains(epoch) {
                    let slots = gossip.slots_of(&gossip.my_id());
                    record.won = Some((*epoch, slots.clone()));
                } else {
                    record.empty = !gossip.is_voter(&gossip.my_id());
                }
                outcome.note(|| format!("is promoted with config epoch {epoch}"));
            }
            _ => {}
        }
    }

    fn execute(&mut self, command: Command, record: &mut Record, outcome: &mut Outcome) {
        let answer = match command {
            Command::Failover(kind) => self
                .coordinator
                .execute(self.now, shoal_coordinator::Command::Failover(kind)),
            Command::Importing(slot, node)
            | Command::Migrating(slot, node)
            | Command::Owner(slot, node) => {
                let id = node.id();
                let Some((slot, action)) = command.set_slot(slot, id.as_str()) else {
                    return;
                };
                let command = shoal_coordinator::Command::SetSlot { slot, action };
                self.coordinator.execute(self.now, command)
            }
        };
        outcome.refused = answer.is_err();
        match (command, answer) {
            (_, Err(refusal)) => outcome.note(|| format!("rejects the command: {refusal}")),
            (Command::Owner(slot, owner), Ok(_))
                if owner.id() == self.coordinator.gossip().my_id() =>
            {
                record.moved_here.extend(Slot::new(slot));
            }
            _ => {}
        }
    }

    fn follow(&mut self, command: Command) {
        let (Command::Importing(slot, node)
        | Command::Migrating(slot, node)
        | Command::Owner(slot, node)) = command
        else {
            return;
        };
        let id = node.id();
        if let Some((slot, action)) = command.set_slot(slot, id.as_str()) {
            self.report(Input::PrimarySetsSlot { slot, action });
        }
    }
}

impl Command {
    /// Converts this command to `CLUSTER SETSLOT` arguments, or returns `None` for
    /// `CLUSTER FAILOVER`. For `SETSLOT NODE`, assumes that no keys remain in the slot.
    fn set_slot(self, slot: u16, id: &str) -> Option<(Slot, SetSlot<'_>)> {
        let action = match self {
            Self::Failover(_) => return None,
            Self::Importing(..) => SetSlot::Importing(id),
            Self::Migrating(..) => SetSlot::Migrating(id),
            Self::Owner(..) => SetSlot::Node { id, keys_here: 0 },
        };
        Some((Slot::new(slot)?, action))
    }
}

pub(crate) fn name(id: &NodeId) -> String {
    NodeName::of(id).map_or_else(|| id.to_string(), |node| node.to_string())
}
