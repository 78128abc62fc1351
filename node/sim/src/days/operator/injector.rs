//! What fails while the operator works, and what may be lost by it.

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_simnet::{Faults, HostId};
use shoal_slots::{Instant, NodeId, SlotSet};

use crate::disk::Loss;
use crate::scenario::{Act, Draw};
use crate::world::{Stuck, World};

/// How often it is looked at who is a primary.
const LOOK: Duration = Duration::from_millis(50);

/// What was last seen of a node.
#[derive(Clone, Debug, Default)]
struct Seen {
    /// Whom it copies.
    primary: Option<NodeId>,
    id: Option<NodeId>,
    /// The slots that it has, gives or takes.
    slots: SlotSet,
}

/// See the module.
pub(super) struct Trouble {
    draw: Draw,
    /// When something fails next, or is repaired; never on a quiet day.
    next: Option<Instant>,
    /// Something may have failed. Otherwise a replica that takes a primary's place was handed everything.
    began: bool,
    look: Instant,
    seen: BTreeMap<HostId, Seen>,
    /// Slots of which even old keys may be gone.
    pub(super) emptied: SlotSet,
    /// How many replicas took their primary's place.
    pub(super) promoted: u64,
}

impl Trouble {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            draw: Draw::new(seed ^ 0x7080_B1E5),
            next: None,
            began: false,
            look: Instant::ORIGIN,
            seen: BTreeMap::new(),
            emptied: SlotSet::new(),
            promoted: 0,
        }
    }

    /// From now on things fail.
    pub(super) const fn begin(&mut self, now: Instant) {
        self.next = Some(now);
        self.began = true;
    }

    /// When to call [`Self::happen`] next.
    pub(super) fn next(&self, now: Instant) -> Instant {
        self.next.unwrap_or(self.look).min(self.look).max(now)
    }

    /// What is due happens.
    pub(super) fn happen(&mut self, world: &mut World) -> Result<(), Stuck> {
        if self.look <= world.now() {
            self.look_around(world);
            self.look = world.now() + LOOK;
        }
        if self.next.is_some_and(|next| next <= world.now()) {
            self.incident(world)?;
            let pause = [100, 1000, 4000][self.draw.below(3) as usize];
            let pause = u64::from(self.draw.below(pause));
            self.next = Some(world.now() + Duration::from_millis(pause));
        }
        Ok(())
    }

    /// Nothing fails any more, and everything is repaired.
    pub(super) fn end(&mut self, world: &mut World) -> Result<(), Stuck> {
        self.next = None;
        *world.network_mut().faults_mut() = Faults::default();
        world.network_mut().heal();
        world
            .hosts()
            .into_iter()
            .try_for_each(|host| world.restart(host))
    }

    fn incident(&mut self, world: &mut World) -> Result<(), Stuck> {
        let nodes = u32::try_from(world.hosts().len()).unwrap_or(u32::MAX);
        let draw = &mut self.draw;
        let act = match draw.below(12) {
            0..3 => {
                let loss = [Loss::Nothing, Loss::Unsynced][draw.below(2) as usize];
                Act::Kill(draw.one(nodes), loss)
            }
            3..6 => Act::Start(draw.some(nodes)),
            6 => Act::Isolate(draw.one(nodes)),
            7 => Act::Cut(draw.one(nodes), draw.one(nodes)),
            8 => Act::Network(draw.weather(50, 10)),
            _ => Act::Heal,
        };
        act.carry_out(world).map(drop)
    }

    /// Looks whether a replica took a primary's place without having been handed it: then what was acknowledged there
    /// may be gone.
    fn look_around(&mut self, world: &mut World) {
        for host in world.hosts() {
            let Some(gossip) = world.gossip(host) else {
                continue;
            };
            let (me, id) = (gossip.myself(), gossip.my_id());
            let mut slots = gossip.slots_of(&id).clone();
            let marks = gossip.migrating().chain(gossip.importing());
            slots.extend(marks.map(|(slot, _)| slot));
            let now = Seen {
                primary: me.primary,
                id: Some(id),
                slots,
            };
            let before = self.seen.insert(host, now.clone()).unwrap_or_default();
            // A node that was reset is a primary, too, but of nothing.
            let leads = me.is_primary() && gossip.slot_count_of(&id) > 0;
            let Some(primary) = before.primary.filter(|_| leads) else {
                continue;
            };
            self.promoted += 1;
            if !self.began {
                continue;
            }
            let old = self.seen.values().find(|seen| seen.id == Some(primary));
            let mut lost = now.slots;
            lost.union_with(&old.map(|old| old.slots.clone()).unwrap_or_default());
            world.clients.ledger.excuse(&lost);
            self.emptied.union_with(&lost);
        }
    }
}
