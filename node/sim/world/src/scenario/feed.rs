//! Describes a simulated cluster with the [`Message`]s that `shoal-observer` produces for a real
//! cluster, so that the dashboard can display either.
//!
//! During a partition, the messages show the cluster as the clients see it. Nodes are identified by
//! address, because a node's ID can change.

use core::cmp::Reverse;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use shoal_gossip::Gossip;
use shoal_observer::{Cluster, Event, Health, Kind, Message, Move, Node, Nodes, Role};
use shoal_simnet::HostId;
use shoal_slots::{Epoch, NodeId, SlotSet};

use super::TimedEvent;
use crate::world::World;

/// The interval at which the write rate is sampled.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Probe {
    pub(super) host: HostId,
    pub(super) health: Health,
    /// Whether the node is running and reachable by clients.
    pub(super) answers: bool,
}

pub(super) struct Feed<'a> {
    show: &'a mut dyn FnMut(Message),
    /// The last state that each node reported while running.
    claims: BTreeMap<HostId, Claim>,
    /// The host of each node ID, cached because a crashed node cannot be queried.
    names: BTreeMap<NodeId, HostId>,
    shown: BTreeMap<HostId, Node>,
    served: Option<usize>,
    /// The time of the last write rate sample, and the number of writes acknowledged by that time.
    counted: (Duration, u64),
}

/// A node's own view of its role and slots.
struct Claim {
    epoch: Epoch,
    slots: SlotSet,
    role: Role,
    primary: Option<NodeId>,
    moving: Vec<(u16, NodeId)>,
    connected: bool,
}

impl Claim {
    fn of(world: &World, host: HostId, gossip: &Gossip) -> Self {
        let me = gossip.myself();
        let role = if me.is_primary() {
            Role::Primary
        } else {
            Role::Replica
        };
        let moving = gossip.migrating().map(|(slot, to)| (slot.get(), to));
        Self {
            epoch: me.config_epoch,
            slots: gossip.slots_of(&me.id),
            role,
            primary: me.primary,
            moving: moving.collect(),
            connected: world.is_in_sync(host),
        }
    }
}

impl<'a> Feed<'a> {
    pub(super) const fn new(show: &'a mut dyn FnMut(Message)) -> Self {
        Self {
            show,
            claims: BTreeMap::new(),
            names: BTreeMap::new(),
            shown: BTreeMap::new(),
            served: None,
            counted: (Duration::ZERO, 0),
        }
    }

    /// Converts a scenario event to a `shoal-observer` message, and emits it.
    ///
    /// `by` holds the nodes that reported the affected nodes as PFAIL or FAIL. `outage` is how long
    /// slots have been unserved, which the message includes when all slots are served again.
    pub(super) fn event(&mut self, timed: &TimedEvent, by: &BTreeSet<HostId>, outage: Duration) {
        let TimedEvent { at, what } = timed;
        let mut event = Event::new(millis(*at), what.kind(), what.hosts(), what.text());
        event.by = by.iter().map(ToString::to_string).collect();
        if event.kind == Kind::Served {
            event.text = millis(outage).to_string();
        }
        (self.show)(Message::Event(event));
    }

    /// Emits messages for the node states and cluster totals that changed since the last call.
    pub(super) fn update(&mut self, world: &World, probes: &[Probe], served: usize) {
        let at = millis(world.elapsed());
        for Probe { host, .. } in probes {
            if let Some(gossip) = world.gossip(*host) {
                self.names.insert(gossip.my_id(), *host);
                self.claims.insert(*host, Claim::of(world, *host, gossip));
            }
        }
        let owned = self.owned();
        let mut nodes = Vec::new();
        for probe in probes {
            let node = self.node(*probe, owned.get(&probe.host));
            if self.shown.get(&probe.host) != Some(&node) {
                self.shown.insert(probe.host, node.clone());
                nodes.push(node);
            }
        }
        if !nodes.is_empty() {
            let gone = Vec::new();
            (self.show)(Message::Nodes(Nodes { at, nodes, gone }));
        }
        let writes = self.writes(world);
        if self.served != Some(served) || writes.is_some() {
            self.served = Some(served);
            (self.show)(Message::Cluster(Cluster {
                at,
                name: format!("{} simulated nodes, seed {}", probes.len(), world.seed()),
                simulated: true,
                served,
                writes,
            }));
        }
    }

    /// Returns the acknowledged writes per second since the last sample, if a sample is due.
    fn writes(&mut self, world: &World) -> Option<f64> {
        let (now, acknowledged) = (world.elapsed(), world.clients.history.acknowledged);
        let (at, before) = self.counted;
        if acknowledged == 0 || now < at + SAMPLE_INTERVAL {
            return None;
        }
        self.counted = (now, acknowledged);
        let rate = (acknowledged - before) as f64 / (now - at).as_secs_f64();
        (before > 0).then_some(rate.round())
    }

    /// Returns the slots that each node owns. If several nodes claim a slot, the one with the
    /// greatest epoch owns it, even if that node is down.
    fn owned(&self) -> BTreeMap<HostId, SlotSet> {
        let mut claims: Vec<(&HostId, &Claim)> = self.claims.iter().collect();
        claims.sort_by_key(|(_, claim)| Reverse(claim.epoch));
        let mut taken = SlotSet::new();
        let mut owned = BTreeMap::new();
        for (host, claim) in claims {
            owned.insert(*host, claim.slots.difference(&taken));
            taken.union_with(&claim.slots);
        }
        owned
    }

    fn node(&self, probe: Probe, slots: Option<&SlotSet>) -> Node {
        let address = probe.host.to_string();
        let claim = self.claims.get(&probe.host);
        let name = |id: &NodeId| self.names.get(id).map(ToString::to_string);
        let ranges = slots.into_iter().flat_map(SlotSet::ranges);
        let moves = claim.into_iter().flat_map(|claim| &claim.moving);
        Node {
            role: claim.map_or(Role::Primary, |claim| claim.role),
            primary: claim.and_then(|claim| name(&claim.primary?)),
            health: probe.health,
            answers: (probe.health != Health::Well).then_some(probe.answers),
            slots: ranges
                .map(|range| (range.start().get(), range.end().get()))
                .collect(),
            moving: moves
                .filter_map(|(slot, to)| {
                    Some(Move {
                        slot: *slot,
                        to: name(to)?,
                    })
                })
                .collect(),
            connected: claim
                .filter(|claim| claim.role == Role::Replica)
                .map(|claim| claim.connected && probe.answers),
            ..Node::new(address.clone(), address)
        }
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
