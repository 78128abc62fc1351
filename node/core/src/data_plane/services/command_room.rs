//! Admits commands by the memory that they need. See
//! [`CommandRoom`](crate::data_plane::dataset::command_room::CommandRoom).

use shoal_keyspace::EvictionPolicy;
use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes};
use shoal_keyspace::extension::Room;

use super::budget::{can_evict, check_budget};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, Followup, MAY_WRITE};
use crate::data_plane::clients::Flags;
use crate::data_plane::dataset::budget::Account;
use crate::data_plane::dataset::command_room::GROWTH_MIN;

/// Updates the room during a budget check, and ends the wait of commands if that is due.
pub(super) fn check_room(plane: &mut DataPlane, account: Account) {
    let overshoot = match plane.is_replica() {
        true => 0,
        false => plane.dataset.budget.overshoot(account),
    };
    let room = &mut plane.dataset.command_room;
    (room.keyspace, room.overshoot) = (account.keyspace, overshoot);
    update_room(plane);
    let (dataset, now) = (&mut plane.dataset, plane.outbox.now.instant);
    if dataset.evictor.has_nothing_to_evict() {
        dataset.command_room.abandon_claim(now);
    }
    let fragmentation = (dataset.budget.is_under_pressure()).then(|| dataset.defrag.avoidable());
    if !plane.replication.stream.is_open()
        && (dataset.command_room).advance(&mut dataset.budget.pool, fragmentation, now)
    {
        plane.outbox.then(Followup::ReleaseHeld);
        // The keys may use the claimed memory again.
        check_budget(plane, false);
    }
}

/// Recomputes the room, and passes it to the keyspace.
pub(crate) fn update_room(plane: &mut DataPlane) {
    let stream = &plane.replication.stream;
    let unit = stream
        .is_open()
        .then(|| stream.buffered_len() as u64 * unit_copies(plane));
    let (budget, room) = (&mut plane.dataset.budget, &mut plane.dataset.command_room);
    if budget.size() == 0 {
        if room.end_wait(&mut budget.pool) {
            plane.outbox.then(Followup::ReleaseHeld);
        }
        *room = Default::default();
        return plane.keyspace.set_room(Room::UNLIMITED);
    }
    room.update(budget, unit);
    let value = match plane.keyspace.options().policy {
        EvictionPolicy::NoEviction => u64::MAX,
        _ => budget.value_max(),
    };
    let (mut data, mut total) = (room.data(), room.total().max(GROWTH_MIN));
    if room.is_transaction && unit.is_some() {
        // A transaction can neither wait nor be undone, so it gets whatever the node can keep.
        let max = budget.value_max().saturating_sub(room.growth());
        total = total.max(max);
        if can_evict(plane) {
            data = data.max(max);
        }
    }
    let [data, total, value] =
        [data, total, value].map(|it| usize::try_from(it).unwrap_or(usize::MAX));
    plane.keyspace.set_room(Room::new(data, total, value));
}

/// Gives a transaction its room, once its unit is open.
#[inline]
pub(crate) fn enter_transaction(plane: &mut DataPlane) {
    if plane.dataset.budget.size() > 0 {
        plane.dataset.command_room.is_transaction = true;
        update_room(plane);
    }
}

/// Frees the room of a transaction or script that has propagated `len` bytes.
#[inline]
pub(crate) fn release_room(plane: &mut DataPlane, len: usize) {
    if len as u64 > GROWTH_MIN {
        check_budget(plane, false);
    } else if plane.dataset.command_room.is_in_unit() {
        update_room(plane);
    }
}

/// Returns the number of copies of a write within a transaction or script: one for the replication
/// stream, one for the AOF, and one until the end of the unit.
pub(crate) fn unit_copies(plane: &DataPlane) -> u64 {
    u64::from(plane.replication.primary.has_backlog())
        + u64::from(plane.persistence.aof.is_appending())
        + u64::from(plane.dataset.effects.enabled)
}

/// Returns `true` if a command that needs `bytes` must be postponed until they are available, or
/// `false` if they cannot be found. Keys are evicted only for a command that `writes`.
#[cold]
pub(crate) fn wait_for_room(
    plane: &mut DataPlane,
    client: ClientId,
    bytes: u64,
    writes: bool,
) -> bool {
    let may_claim = writes && (can_evict(plane) || plane.dataset.command_room.overshoot == 0);
    let (dataset, now) = (&mut plane.dataset, plane.outbox.now.instant);
    bytes < dataset.budget.size()
        && !plane.clients.flags_of(client).contains(Flags::INPUT_ENDED)
        && !plane.replication.stream.is_open()
        && (dataset.command_room).wait_for(&mut dataset.budget.pool, bytes, may_claim, now)
}

/// Returns `true` if a handler has failed for lack of room, and is to run again later. Its reply,
/// which begins at offset `start`, is then withdrawn.
#[cold]
pub(crate) fn retry_with_room(
    plane: &mut DataPlane,
    client: ClientId,
    spec: &CommandSpec,
    start: usize,
) -> bool {
    // Without evictions for `DUMP`, no tool could copy the large keys of a full cache.
    let writes = spec.flags.contains(CommandFlags::WRITE)
        || attributes(spec).contains(Attributes::RETURNS_PAYLOAD);
    let needed = plane.keyspace.needed_room();
    let waits = needed.is_some_and(|it| wait_for_room(plane, client, it as u64, writes));
    if waits && let Some(session) = plane.clients.get_mut(client) {
        session.output.truncate(start);
    }
    plane.dataset.command_room.is_retrying = waits;
    plane.dataset.command_room.has_refused |= needed.is_some();
    // The rest of the pipeline might delete the input of a command that only had no time to wait.
    if needed.is_some()
        && plane.clients.flags_of(client).contains(Flags::INPUT_ENDED)
        && !plane.replication.stream.is_open()
    {
        plane.clients.close_after_reply(client);
    }
    waits
}

/// Returns the bytes that `EXEC` needs for the copies of its writes, if it has no room for them.
#[inline]
pub(crate) fn unmet_need_of_exec(
    plane: &DataPlane,
    client: ClientId,
    spec: &CommandSpec,
) -> Option<u64> {
    let transaction = plane.clients.transaction_to_execute(client, spec)?;
    // The new values take the place of the queue, but not always its pages.
    let (room, copies) = (plane.dataset.command_room.total(), 1 + unit_copies(plane));
    if plane.dataset.budget.size() == 0
        || transaction.memory() as u64 * copies <= room
        || transaction.failed
        || transaction.is_touched()
        || plane.clients.flags_of(client).contains(Flags::FOLLOWER)
    {
        return None;
    }
    let writes = transaction
        .commands()
        .filter(|it| it.spec.flags.intersects(MAY_WRITE));
    let len: usize = writes.map(|it| it.request().len()).sum();
    Some(len as u64 * copies).filter(|it| *it > room)
}

/// Returns whether the keys exceed the data limit by more than the remaining room, because eviction
/// has fallen behind.
#[inline]
pub(crate) fn is_eviction_behind(plane: &DataPlane) -> bool {
    let room = &plane.dataset.command_room;
    room.overshoot > room.data() && can_evict(plane)
}
