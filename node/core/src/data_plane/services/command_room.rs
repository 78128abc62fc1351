//! Admits commands by the memory that they need. See
//! [`CommandRoom`](crate::data_plane::dataset::command_room::CommandRoom).

use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes};
use shoal_keyspace::extension::Room;
use shoal_keyspace::{EvictionPolicy, Shortage};

use super::budget::{can_evict, check_budget};
use super::headroom::{has_headroom, stretch};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, Consumer, Followup};
use crate::data_plane::dataset::budget::Account;
use crate::data_plane::dataset::command_room::GROWTH_MIN;

/// The time at which a command that lacks room can run.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Retry {
    Now,
    AfterWait,
    Never,
}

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
    budget.checked = None;
    room.update(budget, unit);
    let value = match plane.keyspace.options().policy {
        EvictionPolicy::NoEviction => u64::MAX,
        _ => budget.value_max(),
    };
    let (data, total) = (room.data(), room.total().max(GROWTH_MIN));
    let [data, total, value] =
        [data, total, value].map(|it| usize::try_from(it).unwrap_or(usize::MAX));
    plane.keyspace.set_room(Room::new(data, total, value));
}

/// Frees the room of a transaction or script that has propagated `len` bytes.
#[inline]
pub(crate) fn release_room(plane: &mut DataPlane, len: usize) {
    plane.dataset.command_room.end_stretch();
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
pub(crate) fn wait_for_room(plane: &mut DataPlane, bytes: u64, writes: bool) -> bool {
    let may_claim = writes && (can_evict(plane) || plane.dataset.command_room.overshoot == 0);
    let (dataset, now) = (&mut plane.dataset, plane.outbox.now.instant);
    bytes < dataset.budget.size()
        && !plane.replication.stream.is_open()
        && (dataset.command_room).wait_for(&mut dataset.budget.pool, bytes, may_claim, now)
}

/// Returns `true` if a command must be postponed until the pressure has ended.
#[cold]
pub(crate) fn wait_for_calm(plane: &mut DataPlane) -> bool {
    plane.dataset.budget.is_under_pressure() && wait_for_room(plane, GROWTH_MIN, false)
}

/// Decides about a command or transaction that has not started, and whose `need` exceeds its room.
///
/// A reply may take the [headroom](super::headroom), because the pool of a full node can be smaller
/// than an element that the node has accepted, and that would block its queue forever.
#[cold]
pub(super) fn seek_room(plane: &mut DataPlane, need: Shortage, writes: bool) -> Retry {
    let (pool, total) = (&plane.dataset.budget.pool, need.total() as u64);
    let ceiling = pool.ceiling(Consumer::Command).unwrap_or(0);
    let has_unread_replies = pool.held(Consumer::Output) > ceiling / 2;
    let is_reply = need.reply > need.stored;
    // No key is evicted for a reply that fits without that.
    if is_reply && has_unread_replies && wait_for_room(plane, total, false) {
        Retry::AfterWait
    } else if is_reply && has_headroom(plane, need) {
        Retry::Now
    } else if (is_reply && has_unread_replies && wait_for_room(plane, ceiling / 4 * 3, false))
        || wait_for_room(plane, total, writes)
        || (is_reply && wait_for_calm(plane))
    {
        Retry::AfterWait
    } else {
        Retry::Never
    }
}

/// Decides whether a handler that has failed is to run again with more room. Its reply, which begins
/// at offset `start`, is then withdrawn. Call [`end_retry`] after an immediate run.
#[cold]
pub(crate) fn retry_with_room(
    plane: &mut DataPlane,
    client: ClientId,
    spec: &CommandSpec,
    start: usize,
) -> Retry {
    let Some(need) = plane.keyspace.needed_room() else {
        return Retry::Never;
    };
    // Without evictions for `DUMP`, no tool could copy the large keys of a full cache.
    let writes = spec.flags.contains(CommandFlags::WRITE)
        || attributes(spec).contains(Attributes::RETURNS_PAYLOAD);
    let (is_in_unit, can_help) = (
        plane.replication.stream.is_open(),
        !plane.dataset.command_room.fits(need),
    );
    let mut retry = match is_in_unit {
        true => Retry::Now,
        false => seek_room(plane, need, writes),
    };
    if retry == Retry::Now && !(can_help && stretch(plane, need, is_in_unit)) {
        end_retry(plane);
        retry = Retry::Never;
    }
    if retry != Retry::Never
        && let Some(session) = plane.clients.get_mut(client)
    {
        session.output.truncate(start);
    }
    plane.dataset.command_room.has_refused |= retry == Retry::Never;
    retry
}

/// Takes back the room that a single command has got for that run.
pub(crate) fn end_retry(plane: &mut DataPlane) {
    plane.dataset.command_room.reserved_reply = None;
    plane.dataset.command_room.shared_reply = None;
    if !plane.replication.stream.is_open() {
        plane.dataset.command_room.end_stretch();
    }
    check_budget(plane, true);
}

/// Returns whether the keys exceed the data limit by more than the remaining room, because eviction
/// has fallen behind.
#[inline]
pub(crate) fn is_eviction_behind(plane: &DataPlane) -> bool {
    let room = &plane.dataset.command_room;
    room.overshoot > room.data() && can_evict(plane)
}
