//! Operator tasks that migrate slots and fix open slots. A slot is *open* if it is in the migrating
//! or importing state, or if a node other than its owner holds some of its keys.
//!
//! The operator moves a slot either key by key, like `redis-cli --cluster reshard`, or atomically
//! with `CLUSTER MIGRATESLOTS`. A task can leave slots open, because any error aborts it and some
//! tasks are abandoned at random. The operator later closes those slots like
//! `redis-cli --cluster fix`: it completes the migrations and returns stray keys to the owner.

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_resp::Frame;
use shoal_simnet::HostId;
use shoal_slots::Slot;

use super::{Operator, primaries};
use crate::harness::RECOVERY;
use crate::world::{SimError, World};

const MAX_KEYS_PER_MIGRATE: u32 = 4;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Direction {
    /// Keys move from the slot's owner to the importing node.
    Forward,
    /// Keys move back to the slot's owner from a node that should not hold them. Keys that the
    /// owner already has are not replaced, because the owner's copies are newer.
    Back,
}

/// The owners, migration sources and importers of one slot, collected from all primaries.
#[derive(Debug, Default)]
struct Open {
    owners: Vec<HostId>,
    /// The source and the target of each migration.
    migrating: Vec<(HostId, Option<HostId>)>,
    /// The nodes that import the slot, or hold keys of it without owning it.
    importing: Vec<HostId>,
}

impl Operator {
    pub(super) fn reshard(&mut self, world: &mut World) -> Result<(), SimError> {
        // Like `redis-cli`, do not reshard while any slot is still in an unfinished migration.
        if !self.fix_open_slots(world)? {
            return Ok(());
        }
        for _ in 0..=self.below(3) {
            let slot = self.pick_slot();
            let owners = primaries(world);
            let has = |host: &HostId| owns(world, *host, slot);
            let (owners, others): (Vec<HostId>, Vec<HostId>) = owners.into_iter().partition(has);
            let (Some(from), Some(to)) = (self.pick(&owners), self.pick(&others)) else {
                return Ok(());
            };
            if !self.move_slot(world, slot, from, to)? {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Migrates a slot key by key, and returns whether the migration completed.
    fn move_slot(
        &mut self,
        world: &mut World,
        slot: Slot,
        from: HostId,
        to: HostId,
    ) -> Result<bool, SimError> {
        let (Some(source), Some(target)) = (world.id_of(from), world.id_of(to)) else {
            return Ok(false);
        };
        let (number, source, target) = (slot.to_string(), source.to_string(), target.to_string());
        let setslot = ["CLUSTER", "SETSLOT", &number];
        let steps = [(to, "IMPORTING", &source), (from, "MIGRATING", &target)];
        for (host, word, other) in steps {
            let words = [&setslot[..], &[word, other]].concat();
            if self.abandons() || !self.is_done(world, host, &words)? {
                return Ok(false);
            }
        }
        if !self.move_keys(world, slot, from, to, Direction::Forward)? {
            return Ok(false);
        }
        let words = [&setslot[..], &["NODE", &target]].concat();
        if self.abandons() || !self.is_done(world, to, &words)? {
            return Ok(false);
        }
        self.moved += 1;
        if self.abandons() {
            return Ok(false);
        }
        // Send `SETSLOT NODE` to the source and the other primaries, ignoring errors. The source
        // may have become a replica by now, and gossip spreads the new owner anyway.
        for host in [from].into_iter().chain(primaries(world)) {
            if host != to {
                self.call(world, host, &words)?;
            }
        }
        Ok(true)
    }

    /// Moves the keys of a slot, and returns whether none is left.
    fn move_keys(
        &mut self,
        world: &mut World,
        slot: Slot,
        from: HostId,
        to: HostId,
        direction: Direction,
    ) -> Result<bool, SimError> {
        let number = slot.to_string();
        loop {
            let count = (1 + self.below(MAX_KEYS_PER_MIGRATE)).to_string();
            let words = ["CLUSTER", "GETKEYSINSLOT", &number, &count];
            let Some(keys) = self.call(world, from, &words)?.as_ref().and_then(texts) else {
                return Ok(false);
            };
            if keys.is_empty() {
                return Ok(true);
            }
            if self.abandons() || !self.migrate(world, from, to, &keys, direction)? {
                return Ok(false);
            }
        }
    }

    fn migrate(
        &mut self,
        world: &mut World,
        from: HostId,
        to: HostId,
        keys: &[String],
        direction: Direction,
    ) -> Result<bool, SimError> {
        let ip = to.to_string();
        let mut words = vec!["MIGRATE", &ip, "7000", "", "0", "5000"];
        if direction == Direction::Forward {
            words.push("REPLACE");
        }
        words.push("KEYS");
        let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
        words.extend(&keys);
        let Some(answer) = self.call(world, from, &words)? else {
            return Ok(false);
        };
        let Some(error) = answer.as_error() else {
            return Ok(true);
        };
        let busy =
            direction == Direction::Back && String::from_utf8_lossy(error).contains("BUSYKEY");
        if !busy {
            return Ok(false);
        }
        // The destination already has some of these keys. Delete the source's copies of those keys,
        // which are stale.
        for key in keys {
            let there = self.call_all(world, to, &[&["EXISTS", key]])?;
            if there.first().and_then(Frame::as_integer) == Some(1) {
                self.call_all(world, from, &[&["ASKING"], &["DEL", key]])?;
            }
        }
        Ok(true)
    }

    /// Starts an atomic slot migration with `CLUSTER MIGRATESLOTS`. The operator may cancel the
    /// migration, or start the next task while it is still running.
    pub(super) fn migrate_slots(&mut self, world: &mut World) -> Result<(), SimError> {
        let slot = self.pick_slot();
        let (owners, others): (Vec<_>, Vec<_>) = primaries(world)
            .into_iter()
            .partition(|host| owns(world, *host, slot));
        let (Some(from), Some(to)) = (self.pick(&owners), self.pick(&others)) else {
            return Ok(());
        };
        let Some(target) = world.id_of(to) else {
            return Ok(());
        };
        let (slot_text, target) = (slot.to_string(), target.to_string());
        let range = ["SLOTSRANGE", &slot_text, &slot_text, "NODE", &target];
        let words = [&["CLUSTER", "MIGRATESLOTS"][..], &range].concat();
        self.call(world, from, &words)?;
        let pause = [5, 50, 1500][self.below(3) as usize];
        let pause = u64::from(self.below(pause));
        self.advance(world, Duration::from_millis(pause))?;
        if self.below(6) == 0 {
            self.call(world, from, &["CLUSTER", "CANCELSLOTMIGRATIONS"])?;
        }
        self.moved += u64::from(owns(world, to, slot));
        Ok(())
    }

    /// Waits for the cluster to recover from the last fault. Then fixes all unfinished slot
    /// migrations, like `redis-cli --cluster fix`.
    pub(super) fn repair(&mut self, world: &mut World) -> Result<(), SimError> {
        self.may_abandon = false;
        let until = world.now() + RECOVERY;
        while !world.is_fully_healthy() {
            if world.now() >= until {
                return Err(SimError::TimedOut);
            }
            self.add_outsiders(world)?;
            self.advance(world, Duration::from_millis(50))?;
        }
        for _ in 0..20 {
            if self.fix_open_slots(world)? {
                return Ok(());
            }
            self.advance(world, Duration::from_secs(1))?;
        }
        let open = open_slots(world);
        Err(SimError::Wrong(format!(
            "slots are still migrating or importing: {open:?}"
        )))
    }

    /// Tries to close all open slots, and returns whether that succeeded.
    pub(super) fn fix_open_slots(&mut self, world: &mut World) -> Result<bool, SimError> {
        for slot in open_slots(world) {
            // `redis-cli` refuses to work while nodes are down or disagree.
            if !world.is_healthy() || !self.fix(world, slot)? {
                return Ok(false);
            }
        }
        Ok(open_slots(world).is_empty())
    }

    fn fix(&mut self, world: &mut World, slot: Slot) -> Result<bool, SimError> {
        let open = inspect_slot(world, slot);
        let [owner] = open.owners[..] else {
            return Ok(false);
        };
        let target = open.migrating.first().and_then(|(_, target)| *target);
        let target = target.filter(|target| open.importing.contains(target));
        for host in open.importing {
            if Some(host) == target {
                continue;
            }
            // This node holds keys of a slot that it does not own. Move them to the slot's owner.
            // If the slot is migrating, its owner accepts no new keys, so move them to the
            // migration target instead.
            let home = target.unwrap_or(owner);
            if !self.move_keys(world, slot, host, home, Direction::Back)? {
                return Ok(false);
            }
            self.close(world, slot, host)?;
        }
        match target {
            Some(target) => self.move_slot(world, slot, owner, target),
            None => self.close(world, slot, owner),
        }
    }

    fn close(&mut self, world: &mut World, slot: Slot, host: HostId) -> Result<bool, SimError> {
        let words = ["CLUSTER", "SETSLOT", &slot.to_string(), "STABLE"];
        self.is_done(world, host, &words)
    }
}

pub(super) fn owns(world: &World, host: HostId, slot: Slot) -> bool {
    let gossip = world.gossip(host);
    gossip.is_some_and(|gossip| gossip.slot_owner(slot) == Some(gossip.my_id()))
}

fn texts(frame: &Frame) -> Option<Vec<String>> {
    let text = |item: &Frame| Some(String::from_utf8_lossy(item.as_bytes()?).into_owned());
    frame.as_items()?.iter().map(text).collect()
}

/// Returns the slots that are migrating or importing, or have keys on a node that is not the owner.
fn open_slots(world: &World) -> BTreeSet<Slot> {
    let mut open = BTreeSet::new();
    for host in primaries(world) {
        let (Some(gossip), Some(data)) = (world.gossip(host), world.data(host)) else {
            continue;
        };
        let states = gossip.migrating().chain(gossip.importing());
        open.extend(states.map(|(slot, _)| slot));
        let foreign = |slot: &Slot| {
            data.keyspace().count_keys_in_slot(*slot) > 0 && !owns(world, host, *slot)
        };
        open.extend(Slot::all().filter(foreign));
    }
    open
}

fn inspect_slot(world: &World, slot: Slot) -> Open {
    let mut open = Open::default();
    for host in primaries(world) {
        let (Some(gossip), Some(data)) = (world.gossip(host), world.data(host)) else {
            continue;
        };
        let of_slot = |it: &(Slot, _)| it.0 == slot;
        let target = gossip.migrating().find(of_slot).map(|(_, target)| target);
        let has_keys = data.keyspace().count_keys_in_slot(slot) > 0;
        if owns(world, host, slot) {
            open.owners.push(host);
        } else if gossip.importing().any(|it| of_slot(&it)) || has_keys {
            open.importing.push(host);
        }
        if let Some(target) = target {
            let to = |host: &HostId| world.id_of(*host) == Some(target);
            open.migrating
                .push((host, world.hosts().into_iter().find(to)));
        }
    }
    open
}
