//! What has to be true in the end.

use shoal_resp::Frame;
use shoal_slots::Slot;

use super::injector::Trouble;
use super::slots::owns;
use super::{WRITERS, primaries};
use crate::clients::{Kind, slot_of};
use crate::days::number_in;
use crate::world::{Stuck, World};

/// How many keys there are in each slot that no client writes to.
const KEEPSAKES: usize = 6;

fn keepsakes(writer: usize) -> impl Iterator<Item = String> {
    (0..KEEPSAKES).map(move |number| format!("{{writer:{writer}}}:kept:{number}"))
}

/// Keys that are there from the beginning, so that there is something to move.
pub(super) fn add_keepsakes(world: &mut World) -> Result<(), Stuck> {
    for key in (0..WRITERS).flat_map(keepsakes) {
        if let Some(owner) = world.owner_of(key.as_bytes()) {
            world.ask(owner, &["SET", &key, &key])?;
        }
    }
    Ok(())
}

/// Every key is where it belongs and nowhere else, and nothing that was promised is missing.
pub(super) fn everything_has_its_place(world: &mut World, trouble: &Trouble) -> Result<(), Stuck> {
    for host in primaries(world) {
        let keys = |slot: &Slot| {
            let data = world.data(host);
            data.map_or(0, |data| data.keyspace().count_keys_in_slot(*slot))
        };
        let strange = Slot::all().find(|slot| keys(slot) > 0 && !owns(world, host, *slot));
        if let Some(slot) = strange {
            let text = format!("{host} has keys of slot {slot}, which is not its own");
            return Err(Stuck::Wrong(text));
        }
    }
    for writer in 0..WRITERS {
        if !trouble.emptied.contains(slot_of(writer)) {
            keepsakes(writer).try_for_each(|key| check_keepsake(world, &key))?;
        }
    }
    world
        .clients
        .ledger
        .groups()
        .into_iter()
        .try_for_each(|group| check_group(world, group))
}

fn check_keepsake(world: &mut World, key: &str) -> Result<(), Stuck> {
    let owner = owner(world, key)?;
    let found = world.ask(owner, &["GET", key])?;
    if found.as_bytes() == Some(key.as_bytes()) {
        return Ok(());
    }
    Err(Stuck::Wrong(format!("{owner} has lost {key}: {found:?}")))
}

fn check_group(world: &mut World, group: (usize, Kind)) -> Result<(), Stuck> {
    let (writer, kind) = group;
    let read = kind.read(writer);
    let read: Vec<&str> = read.iter().map(String::as_str).collect();
    let owner = owner(world, read.get(1).copied().unwrap_or_default())?;
    let reply = world.ask(owner, &read)?;
    if !world.clients.ledger.is_certain(group) && matches!(reply, Frame::Array(_)) {
        return Ok(());
    }
    let number = number_in(owner, group, &reply)?;
    let allowed = world.clients.ledger.allowed(group, Some(world.now()));
    if allowed.contains(number) {
        return Ok(());
    }
    let text = format!("{owner} has {number} for {group:?}, not {allowed:?}");
    Err(Stuck::Wrong(text))
}

fn owner(world: &World, key: &str) -> Result<shoal_simnet::HostId, Stuck> {
    let owner = world.owner_of(key.as_bytes());
    owner.ok_or_else(|| Stuck::Wrong(format!("no node has {key}")))
}
