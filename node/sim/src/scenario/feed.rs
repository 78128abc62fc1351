//! A simulated cluster as a stream of messages, for a program that shows it: the same that an observer tells of a real one.
//!
//! The observer stands where clients do. Nodes are called by their addresses, which stay when an id changes.

use core::cmp::Reverse;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use shoal_gossip::Gossip;
use shoal_observer::{Cluster, Event, Health, Kind, Message, Move, Node, Nodes, Role};
use shoal_simnet::HostId;
use shoal_slots::{Epoch, NodeId, SlotSet};

use super::Moment;
use crate::world::World;

/// How often writes are counted.
const COUNT: Duration = Duration::from_millis(250);

/// What [`Portrait::look`] has to be told of a node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Look {
    pub(super) host: HostId,
    pub(super) health: Health,
    /// Whether it runs, and clients reach it.
    pub(super) answers: bool,
}

/// See the module.
pub(super) struct Portrait<'a> {
    show: &'a mut dyn FnMut(Message),
    /// What each node said of itself while it ran.
    claims: BTreeMap<HostId, Claim>,
    /// Who has which id: a dead process cannot be asked.
    names: BTreeMap<NodeId, HostId>,
    shown: BTreeMap<HostId, Node>,
    served: Option<usize>,
    /// When acknowledged writes were last counted, and how many there were.
    counted: (Duration, u64),
}

/// What a node says of itself.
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
        let role = match me.is_primary() {
            true => Role::Primary,
            false => Role::Replica,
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

impl<'a> Portrait<'a> {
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

    /// Something happened. `by` are those who miss a suspected node; `outage` is for how long some slot was not served.
    pub(super) fn event(&mut self, moment: &Moment, by: &BTreeSet<HostId>, outage: Duration) {
        let Moment { at, what } = moment;
        let mut event = Event::new(millis(*at), what.kind(), what.hosts(), what.text());
        event.by = by.iter().map(ToString::to_string).collect();
        if event.kind == Kind::Served {
            event.text = millis(outage).to_string();
        }
        (self.show)(Message::Event(event));
    }

    /// Shows every node that is not as it was.
    pub(super) fn look(&mut self, world: &World, looks: &[Look], served: usize) {
        let at = millis(world.elapsed());
        for Look { host, .. } in looks {
            if let Some(gossip) = world.gossip(*host) {
                self.names.insert(gossip.my_id(), *host);
                self.claims.insert(*host, Claim::of(world, *host, gossip));
            }
        }
        let owned = self.owned();
        let mut nodes = Vec::new();
        for look in looks {
            let node = self.node(*look, owned.get(&look.host));
            if self.shown.get(&look.host) != Some(&node) {
                self.shown.insert(look.host, node.clone());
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
                name: format!("{} simulated nodes, seed {}", looks.len(), world.seed()),
                simulated: true,
                served,
                writes,
            }));
        }
    }

    /// How many writes a second were acknowledged since they were last counted, if it is time for it.
    fn writes(&mut self, world: &World) -> Option<f64> {
        let (now, acknowledged) = (world.elapsed(), world.clients.ledger.acknowledged);
        let (at, before) = self.counted;
        if acknowledged == 0 || now < at + COUNT {
            return None;
        }
        self.counted = (now, acknowledged);
        let rate = (acknowledged - before) as f64 / (now - at).as_secs_f64();
        (before > 0).then_some(rate.round())
    }

    /// Who has which slots: of several who claim one, the one with the greatest epoch, even if it does not run.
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

    fn node(&self, look: Look, slots: Option<&SlotSet>) -> Node {
        let address = look.host.to_string();
        let claim = self.claims.get(&look.host);
        let name = |id: &NodeId| self.names.get(id).map(ToString::to_string);
        let ranges = slots.into_iter().flat_map(SlotSet::ranges);
        let moves = claim.into_iter().flat_map(|claim| &claim.moving);
        Node {
            role: claim.map_or(Role::Primary, |claim| claim.role),
            primary: claim.and_then(|claim| name(&claim.primary?)),
            health: look.health,
            answers: (look.health != Health::Well).then_some(look.answers),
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
                .map(|claim| claim.connected && look.answers),
            ..Node::new(address.clone(), address)
        }
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
