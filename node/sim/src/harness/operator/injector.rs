//! Injects random faults while a simulated operator works. A fault can cause a failover that loses
//! writes, so this module also tracks the slots in which lost writes are acceptable.

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_simnet::{Faults, HostId};
use shoal_slots::{Instant, NodeId, SlotSet};

use crate::disk::Loss;
use crate::draw::Draw;
use crate::scenario::Action;
use crate::world::{SimError, World};

/// The interval between checks for promoted replicas.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Debug, Default)]
struct Seen {
    primary: Option<NodeId>,
    id: Option<NodeId>,
    /// The slots that the node owns, migrates or imports.
    slots: SlotSet,
}

pub(super) struct FaultInjector {
    draw: Draw,
    /// The time of the next fault or repair. `None` while injection is off.
    next: Option<Instant>,
    /// Whether fault injection has started. Until it starts, no write may be lost, because replicas
    /// are promoted only by a manual `CLUSTER FAILOVER`.
    began: bool,
    next_poll: Instant,
    seen: BTreeMap<HostId, Seen>,
    /// The slots that may have lost writes, because a failover affected them during fault
    /// injection. The check at the end of the run accepts missing keys in these slots.
    pub(super) emptied: SlotSet,
    pub(super) promoted: u64,
}

impl FaultInjector {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            draw: Draw::new(seed ^ 0x7080_B1E5),
            next: None,
            began: false,
            next_poll: Instant::ORIGIN,
            seen: BTreeMap::new(),
            emptied: SlotSet::new(),
            promoted: 0,
        }
    }

    pub(super) const fn begin(&mut self, now: Instant) {
        self.next = Some(now);
        self.began = true;
    }

    pub(super) fn next(&self, now: Instant) -> Instant {
        self.next
            .unwrap_or(self.next_poll)
            .min(self.next_poll)
            .max(now)
    }

    pub(super) fn handle_timeout(&mut self, world: &mut World) -> Result<(), SimError> {
        if self.next_poll <= world.now() {
            self.detect_promotions(world);
            self.next_poll = world.now() + POLL_INTERVAL;
        }
        if self.next.is_some_and(|next| next <= world.now()) {
            self.incident(world)?;
            let pause = [100, 1000, 4000][self.draw.below(3) as usize];
            let pause = u64::from(self.draw.below(pause));
            self.next = Some(world.now() + Duration::from_millis(pause));
        }
        Ok(())
    }

    /// Stops injecting faults, and repairs everything.
    pub(super) fn end(&mut self, world: &mut World) -> Result<(), SimError> {
        self.next = None;
        *world.network_mut().faults_mut() = Faults::default();
        world.network_mut().heal();
        world
            .hosts()
            .into_iter()
            .try_for_each(|host| world.restart(host))
    }

    fn incident(&mut self, world: &mut World) -> Result<(), SimError> {
        let nodes = u32::try_from(world.hosts().len()).unwrap_or(u32::MAX);
        let draw = &mut self.draw;
        let action = match draw.below(12) {
            0..3 => {
                let loss = [Loss::Nothing, Loss::Unsynced][draw.below(2) as usize];
                Action::Kill(draw.one(nodes), loss)
            }
            3..6 => Action::Start(draw.some(nodes)),
            6 => Action::Isolate(draw.one(nodes)),
            7 => Action::Cut(draw.one(nodes), draw.one(nodes)),
            8 => Action::Network(draw.network_faults(50, 10)),
            _ => Action::Heal,
        };
        action.carry_out(world).map(drop)
    }

    /// Detects promoted replicas, and permits the loss of acknowledged writes in the affected
    /// slots.
    fn detect_promotions(&mut self, world: &mut World) {
        for host in world.hosts() {
            let Some(gossip) = world.gossip(host) else {
                continue;
            };
            let (me, id) = (gossip.myself(), gossip.my_id());
            let mut slots = gossip.slots_of(&id).clone();
            let open = gossip.migrating().chain(gossip.importing());
            slots.extend(open.map(|(slot, _)| slot));
            let now = Seen {
                primary: me.primary,
                id: Some(id),
                slots,
            };
            let before = self.seen.insert(host, now.clone()).unwrap_or_default();
            // Count a replica as promoted only if it is now a primary that owns slots. This
            // excludes `CLUSTER RESET`, which also turns a replica into a primary.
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
            world.clients.history.allow_loss(&lost);
            self.emptied.union_with(&lost);
        }
    }
}
