//! Checks the keys of [`Writers`](super::Writers) in a cluster whose slots move key by key.
//!
//! Every write that a slot's owner has acknowledged must survive. The exception is a slot whose
//! owner or migration target is replaced after a fault, because the promoted replica may lack recent
//! writes.

use std::collections::BTreeMap;

use shoal_resp::Frame;
use shoal_simworld::{Draw, Kind, SimError, World, number_in, slot_of};
use shoal_slots::{NodeId, SlotSet};

use super::Workload;
use crate::harness::cluster::Cluster;
use crate::harness::layout::Place;
use crate::harness::machine::moving_slots;

/// The number of keys that are created once in each client's slot and never modified, so that every
/// migration has keys to move.
const STATIC_KEYS: usize = 6;

#[derive(Default)]
pub(crate) struct Resharded {
    writers: usize,
    /// The primary of each node, and the slots that the node owns, migrates or imports.
    seen: BTreeMap<NodeId, (Option<NodeId>, SlotSet)>,
    /// The [`World::views`] from which `seen` was read.
    views: u64,
    /// The slots that may have lost writes.
    emptied: SlotSet,
}

impl Resharded {
    pub(crate) fn start(cluster: &mut Cluster, writers: usize) -> Result<Self, SimError> {
        for key in (0..writers).flat_map(static_keys) {
            cluster.ask_key(&format!("SET {key} {key}"))?;
        }
        Ok(Self {
            writers,
            ..Self::default()
        })
    }
}

impl Workload for Resharded {
    fn watch(&mut self, cluster: &mut Cluster) -> Result<(), SimError> {
        let world = &cluster.world;
        if core::mem::replace(&mut self.views, world.views()) == self.views {
            return Ok(());
        }
        let mut lost = SlotSet::new();
        for gossip in world.running_hosts().filter_map(|it| world.gossip(it)) {
            let (me, mut slots) = (gossip.myself(), gossip.slots_of(&gossip.my_id()));
            let leads = !slots.is_empty();
            slots.extend(moving_slots(gossip));
            let before = self.seen.insert(me.id, (me.primary, slots.clone()));
            if let Some((Some(primary), _)) = before.filter(|_| {
                leads
                    && slots.iter().any(|it| {
                        cluster
                            .losses
                            .excuses(Place::of_slot(it), [world.elapsed(); 2])
                    })
            }) {
                lost.union_with(&slots);
                if let Some((_, former)) = self.seen.get(&primary) {
                    lost.union_with(former);
                }
            }
        }
        cluster.world.clients.history.allow_loss(&lost);
        self.emptied.union_with(&lost);
        Ok(())
    }

    fn verify(&mut self, cluster: &mut Cluster, _: &mut Draw) -> Result<(), SimError> {
        self.watch(cluster)?;
        for writer in (0..self.writers).filter(|it| !self.emptied.contains(slot_of(*it))) {
            for key in static_keys(writer) {
                let found = cluster.ask_owner(slot_of(writer), &["GET", &key])?;
                let is_kept = found.as_bytes() == Some(key.as_bytes());
                ensure!(is_kept, "{key} is lost: {found:?}");
            }
        }
        let world = &mut cluster.world;
        (world.clients.history.groups().into_iter()).try_for_each(|group| check_group(world, group))
    }
}

fn static_keys(writer: usize) -> impl Iterator<Item = String> {
    (0..STATIC_KEYS).map(move |number| format!("{{writer:{writer}}}:kept:{number}"))
}

fn check_group(world: &mut World, group: (usize, Kind)) -> Result<(), SimError> {
    let (writer, kind) = group;
    let read = kind.read(writer);
    let read: Vec<&str> = read.iter().map(String::as_str).collect();
    let owner = world.owner_of_slot(slot_of(writer));
    let owner = owner.ok_or(SimError::TimedOut)?;
    let reply = world.exchange(owner, &read)?;
    if !world.clients.history.is_certain(group) && matches!(reply, Frame::Array(_)) {
        return Ok(());
    }
    let number = number_in(owner, group, &reply)?;
    let allowed = world.clients.history.allowed(group, Some(world.now()));
    if allowed.contains(number) {
        return Ok(());
    }
    let text = format!("{owner} holds write {number} of key group {group:?}, expected {allowed:?}");
    Err(SimError::Wrong(text))
}
