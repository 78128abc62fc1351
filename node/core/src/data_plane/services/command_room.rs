//! Admits commands by the memory that they need. See
//! [`CommandRoom`](crate::data_plane::dataset::command_room::CommandRoom).

use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes};
use shoal_keyspace::extension::Room;
use shoal_keyspace::{EvictionPolicy, Shortage};

use super::budget::{can_evict, check_budget, copies};
use super::headroom::make_room;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, Consumer, UnitState};
use crate::data_plane::dataset::budget::Account;
use crate::data_plane::dataset::command_room::{GROWTH_MIN, UnitMemory};

/// The bytes of a unit that the replication backlog and the AOF copy. They share the rest.
const COPIED_MAX: u64 = 1 << 20;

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
        plane.clients.room.wake();
        // The keys may use the claimed memory again.
        check_budget(plane, false);
    }
}

/// Recomputes the room, and passes it to the keyspace.
pub(crate) fn update_room(plane: &mut DataPlane) {
    let stream = &plane.replication.stream;
    let unit = (stream.is_open()).then(|| unit_memory(plane, stream.buffered_len() as u64));
    let (budget, room) = (&mut plane.dataset.budget, &mut plane.dataset.command_room);
    if budget.size() == 0 {
        if room.end_wait(&mut budget.pool) {
            plane.clients.room.wake();
        }
        let state = unit.map(|_| room.unit).unwrap_or_default();
        *room = Default::default();
        room.unit = state;
        return plane.keyspace.set_room(Room::UNLIMITED);
    }
    budget.checked = None;
    room.update(budget, unit);
    let is_cache = plane.keyspace.options().policy != EvictionPolicy::NoEviction;
    let value = match is_cache && !room.has_written() {
        true => budget.value_max(),
        false => u64::MAX,
    };
    let (data, total) = (room.data(), room.total().max(GROWTH_MIN));
    let [data, total, value] =
        [data, total, value].map(|it| usize::try_from(it).unwrap_or(usize::MAX));
    plane.keyspace.set_room(Room::new(data, total, value));
}

fn unit_memory(plane: &DataPlane, buffered: u64) -> UnitMemory {
    // The margin is for the replicas, which hold the unit too, but may have more overhead.
    let copies = buffered.min(COPIED_MAX) * copies(plane) + buffered / 4;
    UnitMemory { buffered, copies }
}

/// Returns the temporary memory for propagating `len` bytes of writes within a unit.
#[inline]
pub(crate) fn propagation_memory(plane: &DataPlane, len: usize) -> usize {
    if !plane.dataset.effects.enabled {
        return 0;
    }
    let unit = unit_memory(plane, len as u64);
    (unit.buffered + unit.copies) as usize
}

/// Records that a command of the running unit has had no room.
#[cold]
pub(crate) fn note_refusal(plane: &mut DataPlane) {
    if plane.dataset.budget.size() > 0 {
        let unit = &mut plane.dataset.command_room.unit;
        *unit = UnitState::Refused.max(*unit);
    }
}

/// Returns whether `reply` reports that the node or Lua had no memory for a command.
#[inline]
pub(crate) fn is_refusal(reply: &[u8]) -> bool {
    reply.strip_prefix(b"-").is_some_and(is_out_of_memory)
}

/// Like [`is_refusal`], for the text of an error.
pub(crate) fn is_out_of_memory(error: &[u8]) -> bool {
    const LUA_ERROR: &[u8] = b"not enough memory";
    error.starts_with(b"OOM ") || error.windows(LUA_ERROR.len()).any(|text| text == LUA_ERROR)
}

/// Frees the room of a unit that has propagated `len` bytes.
#[inline]
pub(crate) fn release_room(plane: &mut DataPlane, len: usize) {
    let room = &mut plane.dataset.command_room;
    room.unit = UnitState::Unwritten;
    room.used_keys.end();
    if len as u64 > GROWTH_MIN {
        check_budget(plane, false);
    } else if room.is_in_unit() {
        update_room(plane);
    }
}

/// Returns `true` if a command must be postponed until `need` fits, or `false` if waiting cannot
/// help. Keys are evicted only for a command that `writes`.
#[cold]
pub(crate) fn wait_for(plane: &mut DataPlane, need: Shortage, writes: bool) -> bool {
    if need.total() as u64 >= plane.dataset.budget.size() {
        return false;
    }
    let evicts = writes && can_evict(plane);
    let may_fit = may_fit_later(plane, need);
    let now = plane.outbox.now.instant;
    let room = &mut plane.dataset.command_room;
    let pool = &mut plane.dataset.budget.pool;
    (evicts && room.wait_for(pool, need, true, now))
        || (may_fit && room.wait_for(pool, need, false, now))
}

/// Returns whether `need` can fit without evictions, once the other memory has been freed.
fn may_fit_later(plane: &DataPlane, need: Shortage) -> bool {
    let budget = &plane.dataset.budget;
    let room = &plane.dataset.command_room;
    let pool = &budget.pool;
    let returning = match budget.is_under_pressure() {
        // Relief can free any memory but the keys.
        true => budget.size().saturating_sub(room.keyspace),
        false => {
            let buffers =
                pool.total() - pool.held(Consumer::Command) - pool.held(Consumer::Scripts);
            let freed = plane.keyspace.lazy_free_queue().pending_bytes();
            buffers + freed + plane.dataset.defrag.avoidable()
        }
    };
    // Ordinary eviction removes the overshoot of a cache.
    let data_max = match can_evict(plane) {
        true => pool.data_room(),
        false => room.data_max(pool),
    };
    need.total() as u64 <= room.headroom() + room.script + returning
        && need.stored as u64 <= data_max.max(GROWTH_MIN)
}

/// Decides about a command, script or transaction whose `need` exceeds its room. It can wait only
/// if no unit is open.
#[cold]
pub(crate) fn seek_room(plane: &mut DataPlane, need: Shortage, writes: bool) -> Retry {
    if make_room(plane, need, writes) {
        Retry::Now
    } else if !plane.replication.stream.is_open() && wait_for(plane, need, writes) {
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
    let Some(need) = needed_room(plane) else {
        return Retry::Never;
    };
    // Without evictions for `DUMP`, no tool could copy the large keys of a full cache.
    let writes = spec.flags.contains(CommandFlags::WRITE)
        || attributes(spec).contains(Attributes::RETURNS_PAYLOAD);
    let retry = seek_room(plane, need, writes);
    if retry != Retry::Never
        && let Some(session) = plane.clients.get_mut(client)
    {
        session.output.truncate(start);
    }
    retry
}

/// Returns the need of a handler that has just failed for lack of room, if more room can help.
#[inline]
pub(crate) fn needed_room(plane: &DataPlane) -> Option<Shortage> {
    let need = plane.keyspace.needed_room()?;
    let room = &plane.dataset.command_room;
    match room.fits(need) {
        false => Some(need),
        // The handler has had that much, so its real need is unknown.
        true => (room.unit == UnitState::Written).then(|| Shortage::new(usize::MAX, 0)),
    }
}

/// Takes back the room that a read has got for its second run.
pub(crate) fn end_retry(plane: &mut DataPlane, client: ClientId) {
    if plane.dataset.command_room.reserved_reply.take().is_some()
        && let Some(session) = plane.clients.get_mut(client)
    {
        // Without slack, the next short reply would move the whole buffer.
        let len = session.output.len();
        session.output.shrink_to(len + GROWTH_MIN as usize);
    }
    plane.dataset.command_room.shared_reply = None;
    check_budget(plane, true);
}
