//! The checks at the end of a migration run.

use core::time::Duration;

use shoal_resp::Frame;
use shoal_simnet::HostId;
use shoal_simworld::{SimError, World};
use shoal_slots::Slot;

use super::data::{ANCHOR, DATABASES, EXPIRY, Key, Type, migrating_slots};
use super::{FILLER, pipeline};
use crate::harness::migration::{is_final, states};

/// The time that a healthy cluster has to end its migrations. It is less than `repl-timeout`, so a
/// migration must not depend on that timeout.
const CLEANUP_TIME: Duration = Duration::from_secs(20);

/// Waits until no node has any remains of a migration.
pub(super) fn await_cleanup(world: &mut World, keys: &[Key]) -> Result<(), SimError> {
    let mut slots: Vec<Slot> = keys.iter().map(|key| key.slot).collect();
    slots.dedup();
    let deadline = world.now() + CLEANUP_TIME;
    loop {
        let mut hosts = world.hosts().into_iter();
        let Some(text) = hosts.find_map(|host| remains(world, host, &slots)) else {
            return Ok(());
        };
        ensure!(world.now() < deadline, "{text}");
        world.run_for(Duration::from_millis(100))?;
    }
}

/// Describes a trace that a migration has left on `host`, if there is one.
fn remains(world: &mut World, host: HostId, slots: &[Slot]) -> Option<String> {
    let Some(states) = states(world, host) else {
        return Some(format!("{host} does not list its migrations"));
    };
    if let Some(state) = states.iter().find(|state| !is_final(state)) {
        return Some(format!("{host} lists a migration in state {state}"));
    }
    let (gossip, data) = (world.gossip(host)?, world.data(host)?);
    if let Some(slot) = data.keyspace().hidden_slots().first() {
        return Some(format!("{host} hides slot {slot}"));
    }
    let table = data.view().table();
    if let Some((slot, _)) = table.imports().chain(table.migrations()).next() {
        return Some(format!("slot {slot} is open on {host}"));
    }
    let primary = gossip.myself().primary.unwrap_or(gossip.my_id());
    let stray = slots.iter().find(|slot| {
        gossip.slot_owner(**slot) != Some(primary) && data.keyspace().count_keys_in_slot(**slot) > 0
    });
    stray.map(|slot| format!("{host} has keys in slot {slot}, which its shard does not own"))
}

/// Checks that the owners have exactly the data that the model allows, and that they accept writes.
/// `fillers` is the number of additional keys in the first migrating slot.
pub(super) fn check_data(world: &mut World, keys: &[Key], fillers: u32) -> Result<(), SimError> {
    for key in keys {
        let (name, owner) = (&key.name, owner(world, key.slot)?);
        let wrong = |text| SimError::Wrong(format!("{name} on {owner} {text}"));
        let mut commands = vec![format!("SELECT {}", key.db), key.read()];
        commands.push(format!("PEXPIRETIME {name}"));
        if key.kind == Type::Hash {
            commands.push(format!("HPEXPIRETIME {name} FIELDS 1 {ANCHOR}"));
        }
        let replies = pipeline(world, owner, &commands)?;
        let found = key.compare(&replies[1]).map_err(wrong)?;
        let expected = if key.has_ttl { EXPIRY } else { "-1" }.parse().ok();
        for reply in replies.iter().skip(2).filter(|_| found.contains(&ANCHOR)) {
            let time = reply.as_items().and_then(<[Frame]>::first).unwrap_or(reply);
            if time.as_integer() != expected {
                return Err(wrong(format!("expires at {time:?}")));
            }
        }
    }
    let slots = migrating_slots();
    let host = owner(world, slots[0])?;
    let is_together = owner(world, slots[1])? == host;
    ensure!(is_together, "only one of the slots has moved");
    let mut found = 0;
    for db in 0..DATABASES {
        let commands = [format!("SELECT {db}"), "KEYS *".into()];
        let replies = pipeline(world, host, &commands)?;
        let names = replies[1].as_items().into_iter().flatten();
        for name in names.filter_map(Frame::as_bytes) {
            let is_known = |key: &Key| key.db == db && key.name.as_bytes() == name;
            if name.starts_with(FILLER.as_bytes()) {
                found += 1;
            } else if !keys.iter().any(is_known) {
                let name = name.escape_ascii();
                let text = format!("{host} has the unexpected key {name} in database {db}");
                return Err(SimError::Wrong(text));
            }
        }
    }
    ensure!(
        found == fillers,
        "{host} has {found} of {fillers} filler keys"
    );
    // A node delays `FLUSHALL` while writes to any of its slots are paused.
    for host in Vec::from_iter((1..=2).filter_map(|shard| world.primary_of(shard))) {
        pipeline(world, host, &["FLUSHALL".into()])?;
    }
    Ok(())
}

pub(super) fn owner(world: &World, slot: Slot) -> Result<HostId, SimError> {
    let owner = world.owner_of_slot(slot);
    owner.ok_or_else(|| SimError::Wrong(format!("slot {slot} has no owner")))
}
