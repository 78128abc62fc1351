//! Runs a read again, with more room for its reply or without copies of the stored strings.

use std::collections::BTreeMap;

use shoal_keyspace::command::{CommandFlags, CommandSpec, Group};
use shoal_keyspace::extension::Room;
use shoal_resp::Args;

use super::back_pressure::output::free_for_reply;
use super::command_room::update_room;
use super::headroom::measure_for;
use crate::data_plane::DataPlane;
use crate::data_plane::base::memory_times::{PATIENCE, polls};
use crate::data_plane::base::{ClientId, Consumer};
use crate::data_plane::clients::Flags;
use crate::data_plane::dataset::command_room::GROWTH_MIN;

/// Returns `true` if a read whose reply has exceeded `len` bytes is to run again. A buffer that never
/// moves can be much longer than one that grows. The reply for a proxy must fit twice.
#[cold]
pub(crate) fn retry_read(plane: &mut DataPlane, client: ClientId, len: usize) -> bool {
    let ceiling = plane
        .dataset
        .budget
        .pool
        .ceiling(Consumer::Output)
        .unwrap_or(0);
    if ceiling <= len as u64 || plane.dataset.command_room.reserved_reply.is_some() {
        return false;
    }
    let mut max = measure_for(plane, ceiling).min(free_for_reply(plane));
    if plane.clients.flags_of(client).contains(Flags::PROXIED) {
        max = max.min(plane.dataset.budget.free() / 2);
    }
    if max <= len as u64 {
        return false;
    }
    plane.dataset.command_room.reserved_reply = Some(max);
    reserve_reply(plane, client, max as usize);
    true
}

/// Returns whether a read should wait, although its reply has exceeded all `len` bytes that were free.
/// It does while other memory may still return, but only long enough to outlast a stalled client.
#[cold]
pub(crate) fn may_find_room(plane: &DataPlane, client: ClientId, len: usize) -> bool {
    let (budget, len) = (&plane.dataset.budget, len as u64);
    let pool = &budget.pool;
    let buffers = pool.total() - pool.held(Consumer::Scripts) - pool.held(Consumer::Command);
    let returning = buffers + plane.dataset.defrag.avoidable();
    pool.ceiling(Consumer::Output) > Some(len)
        && (returning > len / 4 || budget.is_under_pressure())
        && (plane.clients.get(client)).is_some_and(|it| it.place.waited_polls < 2 * polls(PATIENCE))
}

/// Returns `true` if a read whose reply has no room is to run again, and refer to the stored strings
/// instead of copying them. The pool of a full node can be smaller than a string that it has accepted.
#[cold]
pub(crate) fn retry_without_copies(
    plane: &mut DataPlane,
    client: ClientId,
    spec: &CommandSpec,
    args: Args<'_>,
) -> bool {
    let Some(session) = plane.clients.get(client) else {
        return false;
    };
    if !matches!(spec.group, Group::String | Group::Hash)
        || !spec.flags.contains(CommandFlags::FAST)
        || session.flags.suppresses_reply()
        || (session.flags).intersects(Flags::REPLICA | Flags::MONITOR | Flags::INTERNAL)
        || plane.dataset.command_room.shared_reply.is_some()
    {
        return false;
    }
    let keyspace = &mut plane.keyspace;
    let db = session.db;
    let now = plane.outbox.now.unix();
    // Each key counts once, so that no reply exceeds the data by more than its room.
    let strings: BTreeMap<&[u8], usize> = (spec.keys(args))
        .filter_map(|it| Some((it.key, keyspace.long_string_len(db, it.key, now)?)))
        .collect();
    // The start of a dump makes an edited string reference-counted. Its buffer stays untouched.
    keyspace.set_room(Room::UNLIMITED);
    for (key, _) in strings.iter().filter(|(_, len)| **len as u64 > GROWTH_MIN) {
        drop(keyspace.begin_dump(db, key, now));
    }
    let max = plane.clients.reply_limits.without_budget(session);
    plane.dataset.command_room.shared_reply = Some((max, max.min(strings.values().sum())));
    update_room(plane);
    true
}

/// Prepares the run that `retry_with_room`, [`retry_read`] or [`retry_without_copies`] has allowed.
pub(crate) fn begin_retry(plane: &mut DataPlane) {
    plane.keyspace.take_shared_elements();
    if let Some((whole, elements)) = plane.dataset.command_room.shared_reply {
        plane.keyspace.allow_shared_reply(whole);
        plane.keyspace.allow_shared_elements(elements);
    }
    if let Some(max) = plane.dataset.command_room.reserved_reply {
        (plane.clients.reply_limits).set_budget(max, None, plane.dataset.budget.size());
    }
}

/// Enlarges a client's output buffer in one step, so that [`reserved_len`] allows `len` more bytes.
pub(crate) fn reserve_reply(plane: &mut DataPlane, client: ClientId, len: usize) {
    if let Some(session) = plane.clients.get_mut(client) {
        session.output.reserve_exact(len + 2 * GROWTH_MIN as usize);
    }
}

/// Returns the limit for replies in a buffer of this `capacity`. One element may cross a limit.
#[inline]
pub(crate) const fn reserved_len(capacity: usize) -> usize {
    capacity.saturating_sub(GROWTH_MIN as usize)
}
