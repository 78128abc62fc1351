//! The checks at the end of an operator run.

use shoal_resp::Frame;
use shoal_slots::Slot;

use super::injector::FaultInjector;
use super::slots::owns;
use super::{WRITERS, primaries};
use crate::clients::{Kind, slot_of};
use crate::harness::number_in;
use crate::world::{SimError, World};

/// The number of keys that are created once in each client's slot and never modified.
const STATIC_KEYS: usize = 6;

fn static_keys(writer: usize) -> impl Iterator<Item = String> {
    (0..STATIC_KEYS).map(move |number| format!("{{writer:{writer}}}:kept:{number}"))
}

/// Adds keys to each slot that a client writes to, so that every slot migration has keys to move.
/// These keys are never modified.
pub(super) fn add_static_keys(world: &mut World) -> Result<(), SimError> {
    for key in (0..WRITERS).flat_map(static_keys) {
        if let Some(owner) = world.owner_of(key.as_bytes()) {
            world.ask(owner, &["SET", &key, &key])?;
        }
    }
    Ok(())
}

/// Checks that primaries hold keys only of their own slots, and that no required write is lost.
pub(super) fn check_keys(world: &mut World, injector: &FaultInjector) -> Result<(), SimError> {
    for host in primaries(world) {
        let keys = |slot: &Slot| {
            let data = world.data(host);
            data.map_or(0, |data| data.keyspace().count_keys_in_slot(*slot))
        };
        let foreign = Slot::all().find(|slot| keys(slot) > 0 && !owns(world, host, *slot));
        if let Some(slot) = foreign {
            let text = format!("{host} has keys of slot {slot}, which it does not own");
            return Err(SimError::Wrong(text));
        }
    }
    for writer in 0..WRITERS {
        if !injector.emptied.contains(slot_of(writer)) {
            static_keys(writer).try_for_each(|key| check_static_key(world, &key))?;
        }
    }
    world
        .clients
        .history
        .groups()
        .into_iter()
        .try_for_each(|group| check_group(world, group))
}

fn check_static_key(world: &mut World, key: &str) -> Result<(), SimError> {
    let owner = owner(world, key)?;
    let found = world.ask(owner, &["GET", key])?;
    if found.as_bytes() == Some(key.as_bytes()) {
        return Ok(());
    }
    Err(SimError::Wrong(format!(
        "{owner} has lost {key}: {found:?}"
    )))
}

fn check_group(world: &mut World, group: (usize, Kind)) -> Result<(), SimError> {
    let (writer, kind) = group;
    let read = kind.read(writer);
    let read: Vec<&str> = read.iter().map(String::as_str).collect();
    let owner = owner(world, read.get(1).copied().unwrap_or_default())?;
    let reply = world.ask(owner, &read)?;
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

fn owner(world: &World, key: &str) -> Result<shoal_simnet::HostId, SimError> {
    let owner = world.owner_of(key.as_bytes());
    owner.ok_or_else(|| SimError::Wrong(format!("no node owns the slot of {key}")))
}
