//! Migrates slots key by key, and fixes open slots. A slot is *open* if it is in the migrating or
//! importing state, or if a node other than its owner holds some of its keys.
//!
//! A migration can leave its slot open, because any error aborts it and some are abandoned at
//! random. The operator later completes it, and returns stray keys to the owner.

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_resp::Frame;
use shoal_simnet::HostId;
use shoal_simworld::{CLIENT_PORT, SimError, World};
use shoal_slots::Slot;

use super::task::Task;
use crate::harness::cluster::TIMEOUT;
use crate::harness::machine::{is_primary, moving_slots};
use crate::harness::recovery;

const KEYS_PER_MIGRATE_MAX: u32 = 4;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Direction {
    /// Keys move from the slot's owner to the importing node.
    Forward,
    /// Keys move back to the slot's owner from a node that should not hold them. Keys that the
    /// owner already has are not replaced, because the owner's copies are newer.
    Back,
}

pub(super) fn reshard(task: &mut Task<'_>) -> Result<(), SimError> {
    await_quiet(task)?;
    task.run.cluster.listable_since = Duration::MAX;
    // Like `redis-cli`, do not reshard while any slot is still in an unfinished migration.
    let mut is_ready = fix_open_slots(task)?;
    for _ in 0..=task.draw.below(3) {
        let cluster = &task.run.cluster;
        let slot = cluster.slot_of(task.draw.pick(&cluster.busy.concat()));
        let from = task.pick(|world, host| owns(world, host, slot));
        let to = task.pick(|world, host| world.owns_slots(host) && !owns(world, host, slot));
        if let Some((from, to)) = from.zip(to).filter(|_| is_ready) {
            is_ready = move_slot(task, slot, from, to)?;
        }
    }
    await_quiet(task)?;
    task.run.cluster.listable_since = task.world().elapsed();
    Ok(())
}

/// Waits until no failover or atomic migration is under way, unless faults may interrupt anyway.
fn await_quiet(task: &mut Task<'_>) -> Result<(), SimError> {
    if task.run.is_interruptible {
        return Ok(());
    }
    task.run.advance(Duration::from_millis(100))?;
    task.run.cluster.await_writes()?;
    (task.run).advance_until(TIMEOUT, |it| {
        (!it.is_settled()).then(|| "the cluster keeps changing".into())
    })
}

/// Migrates a slot key by key, and returns whether the migration completed.
fn move_slot(task: &mut Task<'_>, slot: Slot, from: HostId, to: HostId) -> Result<bool, SimError> {
    let (Some(source), Some(target)) = (task.world().id_of(from), task.world().id_of(to)) else {
        return Ok(false);
    };
    let assign = format!("CLUSTER SETSLOT {slot} NODE {target}");
    let has_moved = task.step(to, &format!("CLUSTER SETSLOT {slot} IMPORTING {source}"))?
        && task.step(from, &format!("CLUSTER SETSLOT {slot} MIGRATING {target}"))?
        && move_keys(task, slot, from, to, Direction::Forward)?
        && task.step(to, &assign)?
        && !task.abandons();
    // Errors do not matter anymore. The source may have become a replica by now, and gossip spreads
    // the new owner anyway.
    for host in [from].into_iter().chain(primaries(task.world())) {
        if has_moved && host != to {
            task.call(host, &assign)?;
        }
    }
    Ok(has_moved)
}

/// Moves the keys of a slot, and returns whether none is left.
fn move_keys(
    task: &mut Task<'_>,
    slot: Slot,
    from: HostId,
    to: HostId,
    direction: Direction,
) -> Result<bool, SimError> {
    while !task.abandons() {
        let count = 1 + task.draw.below(KEYS_PER_MIGRATE_MAX);
        let reply = task.call(from, &format!("CLUSTER GETKEYSINSLOT {slot} {count}"))?;
        let keys = match reply.as_ref().and_then(Frame::as_items) {
            None => break,
            Some([]) => return Ok(true),
            Some(keys) => keys.iter().filter_map(Frame::as_bytes),
        };
        let keys = Vec::from_iter(keys.map(String::from_utf8_lossy));
        task.pause(Duration::from_millis(10))?;
        let option = match direction {
            Direction::Forward => " REPLACE",
            Direction::Back => "",
        };
        let names = keys.join(" ");
        // The two spaces enclose the empty key that `KEYS` requires.
        let command = format!("MIGRATE {to} {CLIENT_PORT}  0 5000{option} KEYS {names}");
        let Some(reply) = task.call(from, &command)? else {
            break;
        };
        let Some(error) = reply.as_error() else {
            continue;
        };
        if direction == Direction::Forward || !String::from_utf8_lossy(error).contains("BUSYKEY") {
            break;
        }
        // The destination already has some of these keys, so the source's copies are stale.
        for key in keys {
            if task.call(to, &format!("EXISTS {key}"))? == Some(Frame::Integer(1)) {
                task.call(from, &format!("ASKING; DEL {key}"))?;
            }
        }
    }
    Ok(false)
}

pub(super) fn fix_all_slots(task: &mut Task<'_>) -> Result<(), SimError> {
    recovery::recover(task.run)?;
    // A primary that was unreachable until now may still be replaced by its replica.
    task.run.advance(task.node_timeout() * 3)?;
    for _ in 0..20 {
        if fix_open_slots(task)? {
            return Ok(());
        }
        task.run.advance(Duration::from_secs(1))?;
    }
    let open = open_slots(task.world());
    let text = format!("slots are still migrating or importing: {open:?}");
    Err(SimError::Wrong(text))
}

/// Tries to close all open slots, and returns whether that succeeded.
pub(super) fn fix_open_slots(task: &mut Task<'_>) -> Result<bool, SimError> {
    for slot in open_slots(task.world()) {
        // `redis-cli` refuses to work while nodes are down or disagree.
        if !task.world().is_healthy() || !fix(task, slot)? {
            return Ok(false);
        }
    }
    Ok(open_slots(task.world()).is_empty())
}

fn fix(task: &mut Task<'_>, slot: Slot) -> Result<bool, SimError> {
    let (world, close) = (task.world(), format!("CLUSTER SETSLOT {slot} STABLE"));
    let is_owner = |host: &HostId| owns(world, *host, slot);
    let (owners, mut importing): (Vec<_>, _) = primaries(world).into_iter().partition(is_owner);
    let [owner] = owners[..] else {
        return Ok(false);
    };
    importing.retain(|host| open_slots_of(world, *host).contains(&slot));
    let view = world.gossip(owner);
    let migration = view.and_then(|it| it.migrating().find(|it| it.0 == slot));
    let target = migration.and_then(|(_, id)| task.run.cluster.host_of(id));
    let target = target.filter(|it| importing.contains(it));
    for host in importing.into_iter().filter(|it| Some(*it) != target) {
        // The owner of a migrating slot accepts no new keys, so they go to the target instead.
        if !move_keys(task, slot, host, target.unwrap_or(owner), Direction::Back)? {
            return Ok(false);
        }
        task.call(host, &close)?;
    }
    match target {
        Some(target) => move_slot(task, slot, owner, target),
        None => task.step(owner, &close),
    }
}

fn owns(world: &World, host: HostId, slot: Slot) -> bool {
    (world.gossip(host)).is_some_and(|gossip| gossip.slot_owner(slot) == Some(gossip.my_id()))
}

fn primaries(world: &World) -> Vec<HostId> {
    Vec::from_iter(world.running_hosts().filter(|it| is_primary(world, *it)))
}

fn open_slots(world: &World) -> BTreeSet<Slot> {
    let hosts = primaries(world).into_iter();
    hosts.flat_map(|it| open_slots_of(world, it)).collect()
}

/// Returns the slots that a node migrates or imports, or has keys in without owning them.
fn open_slots_of(world: &World, host: HostId) -> Vec<Slot> {
    let (Some(gossip), Some(data)) = (world.gossip(host), world.data(host)) else {
        return Vec::new();
    };
    let is_foreign =
        |slot: &Slot| data.keyspace().count_keys_in_slot(*slot) > 0 && !owns(world, host, *slot);
    let foreign = Slot::all().filter(is_foreign);
    moving_slots(gossip).chain(foreign).collect()
}
