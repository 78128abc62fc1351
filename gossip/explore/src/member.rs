//! One node: the coordinator that serves real clusters, and a disk.

use core::time::Duration;

use shoal_coordinator::{Coordinator, DataStatus, Input, Notice, Options, Output};
use shoal_gossip::nodes_conf::NodesConf;
use shoal_gossip::{Gossip, LinkChange, LinkId, SetSlot};
use shoal_replication::{ManualKind, PrimaryLink, Timing};
use shoal_slots::{Epoch, Instant, NodeId, Now, ReplOffset, Slot};

use crate::nodes::{SIZE, Who, config};
use crate::record::{Outcome, Record};

/// No client writes, so all copies are equal.
const OFFSET: ReplOffset = ReplOffset(1);
/// Nothing happens because time passes: the search says when a wait is over.
const NEVER: Duration = Duration::from_secs(3600);

/// What can happen to a node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Happens<'a> {
    /// A packet arrives on the connection that its sender opened.
    Packet(Who, &'a [u8]),
    /// A heartbeat arrives as the answer to a ping.
    Answer(Who, &'a [u8]),
    /// Nothing was heard of this node for a node timeout.
    Silence(Who),
    /// The delay before an election, or before the next try, is over.
    Delay,
    /// An operator speaks.
    Order(&'a Order),
    /// Our primary tells its replicas what it is about to do.
    Told(&'a Order),
    /// The process ends, and what was not written is gone.
    Crash,
    /// The process starts again; `newest`: what was not synced was written, too.
    Start {
        /// Whether saves without fsync reached the disk.
        newest: bool,
    },
    /// This node has started again: connections with it are made anew.
    Back(Who),
}

/// What an operator says to a node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Order {
    /// `CLUSTER FAILOVER`
    Failover(ManualKind),
    /// `CLUSTER SETSLOT slot IMPORTING node`
    Importing(u16, Who),
    /// `CLUSTER SETSLOT slot MIGRATING node`
    Migrating(u16, Who),
    /// `CLUSTER SETSLOT slot NODE node`
    Owner(u16, Who),
}

/// A node, its disk, and what it has done.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) who: Who,
    /// `None` between a crash and the next start.
    pub(crate) life: Option<Life>,
    pub(crate) record: Record,
}

/// What a crash ends.
#[derive(Clone, Debug)]
pub(crate) struct Life {
    pub(crate) node: Coordinator,
    /// The connection that we opened to each node, and the one that it opened to us.
    links: [(Option<LinkId>, Option<LinkId>); SIZE],
    accepted: u64,
    now: Now,
}

fn timing() -> Timing {
    // With no node timeout a voter may vote again at once: only epochs keep it from voting twice.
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
    /// A node that starts from this file.
    pub(crate) fn new(who: Who, conf: &NodesConf) -> Self {
        let mut member = Self {
            who,
            life: None,
            record: Record::new(conf),
        };
        member.start(true, &mut Outcome::default());
        member
    }

    /// One call in, and everything that follows from it.
    pub(crate) fn handle(&mut self, what: Happens<'_>) -> Outcome {
        let mut outcome = Outcome::default();
        if let Happens::Start { newest } = what {
            self.start(newest, &mut outcome);
            return outcome;
        }
        let Some(life) = &mut self.life else {
            return outcome;
        };
        let before = life.epoch();
        life.node.forget_chance();
        match what {
            Happens::Packet(from, bytes) => life.hear(from, bytes, false),
            Happens::Answer(from, bytes) => life.hear(from, bytes, true),
            Happens::Silence(about) => life.node.wait_is_over(life.now, &about.id()),
            Happens::Delay => life.node.delay_is_over(life.now),
            Happens::Order(order) => life.obey(*order, &mut self.record, &mut outcome),
            Happens::Told(order) => life.follow(*order),
            Happens::Back(who) => life.redial(&[who]),
            Happens::Crash => {
                self.life = None;
                return outcome;
            }
            Happens::Start { .. } => {}
        }
        life.settle(&mut self.record, &mut outcome);
        let after = life.epoch();
        if after < before {
            outcome.wrong(format!(
                "{}'s epoch falls from {before} to {after}",
                self.who
            ));
        }
        outcome
    }

    /// What this node would say of itself to that one, now.
    pub(crate) fn heartbeat(&self, to: Who) -> Option<bytes::Bytes> {
        self.life.as_ref()?.node.heartbeat(to.id())
    }

    fn start(&mut self, newest: bool, outcome: &mut Outcome) {
        let conf = self.record.read_back(newest);
        let now = Now {
            instant: Instant::from_micros(1_000_000_000_000),
            unix_micros: 1_700_000_000_000_000,
        };
        let Ok(gossip) = Gossip::restore(config(self.who), conf, 0, now) else {
            return outcome.wrong(format!("{} cannot start from its nodes.conf", self.who));
        };
        let mut life = Life {
            node: Coordinator::new(gossip, Options::new(timing()), 0, now),
            links: Default::default(),
            accepted: 0,
            now,
        };
        life.copy_data();
        let others: Vec<Who> = Who::all().filter(|who| *who != self.who).collect();
        life.redial(&others);
        life.settle(&mut self.record, outcome);
        self.life = Some(life);
    }
}

impl Life {
    fn epoch(&self) -> Epoch {
        self.node.gossip().current_epoch()
    }

    /// Reports something that is no packet, and therefore cannot be refused.
    fn report(&mut self, input: Input<'_>) {
        let taken = self.node.handle(self.now, input);
        debug_assert!(taken.is_ok(), "{taken:?}");
    }

    fn hear(&mut self, from: Who, packet: &[u8], answer: bool) {
        let (ours, theirs) = self.links[from.place()];
        if let Some(link) = if answer { ours } else { theirs } {
            // Whatever nodes send can be read.
            self.report(Input::Packet { link, packet });
        }
    }

    /// A replica that is to copy a primary has its data at once.
    fn copy_data(&mut self) {
        let status = DataStatus {
            primary: self.node.gossip().myself().primary,
            offset: OFFSET,
            link: PrimaryLink::Up {
                last_io: self.now.instant,
            },
        };
        self.report(Input::Data(status));
    }

    /// Old connections end, the others open theirs, and ticks open ours.
    fn redial(&mut self, whom: &[Who]) {
        for who in whom {
            let (ours, theirs) = core::mem::take(&mut self.links[who.place()]);
            for link in [ours, theirs].into_iter().flatten() {
                let change = LinkChange::Closed;
                self.report(Input::Link { link, change });
            }
            self.accepted += 1;
            let link = LinkId::inbound(self.accepted);
            let change = LinkChange::Accepted {
                peer_ip: who.ip(),
                local_ip: String::new(),
            };
            self.report(Input::Link { link, change });
            self.links[who.place()].1 = Some(link);
        }
        // The first tick after the last one is due within a period; who was dialled in vain waits for some more.
        for _ in 0..10 {
            self.now.instant += config(Who(0)).timing.tick;
            self.report(Input::Timeout);
        }
    }

    /// Carries out what the coordinator wants until it is quiet.
    fn settle(&mut self, record: &mut Record, outcome: &mut Outcome) {
        while let Some(output) = self.node.poll_output() {
            match output {
                Output::Transmit(transmit) => {
                    let whom = Who::all().find(|who| {
                        let (ours, theirs) = self.links[who.place()];
                        ours == Some(transmit.link) || theirs == Some(transmit.link)
                    });
                    if let Some(to) = whom {
                        record.check_packet(to, &transmit.packet, outcome);
                        outcome.send(to, transmit.packet);
                    }
                }
                Output::Connect { link, port, .. } => {
                    if let Some(who) = Who::of_bus(port) {
                        self.links[who.place()].0 = Some(link);
                        let local_ip = String::new();
                        let change = LinkChange::Connected { local_ip };
                        self.report(Input::Link { link, change });
                    }
                }
                Output::Save { fsync } => record.save(&self.node.gossip().nodes_conf(), fsync),
                Output::Replicate { .. } | Output::AwaitOffset(_) => self.copy_data(),
                Output::PauseWrites { .. } => self.report(Input::WritesPaused(OFFSET)),
                Output::DropSlots(slots) => outcome.note(|| format!("loses {} slots", slots.len())),
                Output::Notice(notice) => self.take_notice(&notice, record, outcome),
                // There are no clients, and no keys.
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
        let gossip = self.node.gossip();
        match notice {
            Notice::NodeFailed(id) => outcome.note(|| format!("marks {} as failed", name(id))),
            Notice::VoteDenied { to, why } => {
                outcome.note(|| format!("does not vote for {}: {why}", name(to)));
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
                outcome.note(|| format!("takes over, with epoch {epoch}"));
            }
            _ => {}
        }
    }

    fn obey(&mut self, order: Order, record: &mut Record, outcome: &mut Outcome) {
        let answer = match order {
            Order::Failover(kind) => self
                .node
                .execute(self.now, shoal_coordinator::Order::Failover(kind)),
            Order::Importing(slot, node)
            | Order::Migrating(slot, node)
            | Order::Owner(slot, node) => {
                let id = node.id();
                let Some((slot, action)) = order.set_slot(slot, id.as_str()) else {
                    return;
                };
                let order = shoal_coordinator::Order::SetSlot { slot, action };
                self.node.execute(self.now, order)
            }
        };
        outcome.refused = answer.is_err();
        match (order, answer) {
            (_, Err(refusal)) => outcome.note(|| format!("refuses: {refusal}")),
            (Order::Owner(slot, owner), Ok(_)) if owner.id() == self.node.gossip().my_id() => {
                record.moved_here.extend(Slot::new(slot));
            }
            _ => {}
        }
    }

    fn follow(&mut self, order: Order) {
        let (Order::Importing(slot, node)
        | Order::Migrating(slot, node)
        | Order::Owner(slot, node)) = order
        else {
            return;
        };
        let id = node.id();
        if let Some((slot, action)) = order.set_slot(slot, id.as_str()) {
            self.report(Input::PrimarySetsSlot { slot, action });
        }
    }
}

impl Order {
    /// The words of `CLUSTER SETSLOT`, if it is one. The keys are always where the operator has moved them.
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
    Who::of(id).map_or_else(|| id.to_string(), |who| who.to_string())
}
