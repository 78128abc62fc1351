//! Postpones commands while their replies have no room.
//!
//! The size of a reply is unknown until it is built. Room is therefore *short* from a high-water mark below the
//! limit on, which leaves the rest for the reply that crosses that mark, and for small ones. Then:
//!
//! - A client with unsent replies waits until it has read them.
//! - A read may use its share of the remaining room. If it needs more, it runs again later.
//! - A write, script or transaction cannot run again. Once such a command has exceeded the limit,
//!   further calls of it wait.

use shoal_keyspace::command::CommandFlags;
use shoal_resp::Args;

use super::high_water;
use crate::data_plane::DataPlane;
use crate::data_plane::base::memory_times::{PATIENCE, ROUND_TIME, SETTLING_TIME, polls};
use crate::data_plane::base::{ClientId, Consumer, share};
use crate::data_plane::clients::Session;
use crate::data_plane::clients::room::{
    BUFFERS_MIN, LISTENING, NEVER_WAITS, Need, PRIVILEGED, SMALL,
};

/// Returns the bytes that all output may hold. Under pressure, the pool promises more than is free.
#[inline]
fn limit(plane: &DataPlane) -> u64 {
    let budget = &plane.dataset.budget;
    let limit = budget.pool.limit(Consumer::Output).unwrap_or(u64::MAX);
    match budget.is_under_pressure() {
        true => limit.min(budget.headroom()).max(BUFFERS_MIN),
        false => limit.max(BUFFERS_MIN),
    }
}

#[inline]
fn ceiling(plane: &DataPlane) -> u64 {
    let ceiling = plane.dataset.budget.pool.ceiling(Consumer::Output);
    ceiling.map_or(u64::MAX, |it| it.max(BUFFERS_MIN))
}

/// Returns the length of the longest reply that one read can get now.
pub(crate) fn free_for_reply(plane: &DataPlane) -> u64 {
    let budget = &plane.dataset.budget;
    let ceiling = budget.pool.ceiling(Consumer::Output);
    // A proxy in this process may yet copy the unread replies.
    let free = (budget.headroom()).saturating_sub(plane.clients.copied_output());
    ceiling.map_or(u64::MAX, |ceiling| ceiling.min(free))
}

/// Returns the bytes of output above which room is short.
#[inline]
fn high_water_mark(plane: &DataPlane) -> u64 {
    high_water(limit(plane))
}

#[inline]
pub(super) fn refresh(plane: &mut DataPlane) {
    let (copied, budget) = (plane.clients.copied_output(), &plane.dataset.budget);
    let all = plane.clients.memory.output().max(copied);
    let is_short = all > 0 && all > high_water_mark(plane);
    let room =
        (is_short && copied > high_water_mark(plane)).then(|| limit(plane).saturating_sub(copied));
    let read_max = room.map(|room| share(room, 0).max(SMALL as u64));
    let reply_max = ceiling(plane).min(budget.buffer_max());
    (plane.clients.reply_limits).set_budget(reply_max, read_max, budget.size());
    plane.clients.room.is_output_short = is_short;
    if room != Some(0) {
        plane.clients.room.long_replies.clear();
    }
}

/// Blocks a client if the request `args` must wait for room, and returns whether it must.
#[inline(always)]
pub(crate) fn must_wait(plane: &mut DataPlane, client: ClientId, args: Args<'_>) -> bool {
    plane.clients.room.is_output_short && wait_if_needed(plane, client, args)
}

#[cold]
fn wait_if_needed(plane: &mut DataPlane, client: ClientId, args: Args<'_>) -> bool {
    let has_room = has_room(plane);
    let long_replies = &plane.clients.room.long_replies;
    let had_long_reply = !long_replies.is_empty()
        && (plane.env.names.resolve(args)).is_ok_and(|it| long_replies.contains(&it.name));
    let Some(session) = plane.clients.get_mut(client) else {
        return false;
    };
    let place = &mut session.place;
    if core::mem::take(&mut place.has_waited) || (place.may_use_all && place.is_unread && has_room)
    {
        return false;
    }
    place.may_use_all = false;
    let need = if session.flags.intersects(NEVER_WAITS | LISTENING) {
        return false;
    } else if session.limited_output_len() >= SMALL {
        Need::Drain
    } else if had_long_reply && !session.flags.intersects(PRIVILEGED) {
        Need::Reply(SMALL)
    } else {
        return false;
    };
    plane.clients.wait_for_room(client, need);
    true
}

/// Records that a client's last command has built a reply of `len` bytes, which is counted.
pub(crate) fn note_reply(plane: &mut DataPlane, client: ClientId, len: usize) {
    if len > SMALL
        && plane.clients.copied_output() > limit(plane)
        && let Some(spec) = plane.clients.get(client).and_then(|it| it.last_command)
        && (spec.flags & (CommandFlags::READONLY | CommandFlags::NOSCRIPT))
            != CommandFlags::READONLY
        && !spec.flags.contains(CommandFlags::ADMIN)
        && !plane.clients.room.long_replies.contains(&spec.name)
    {
        plane.clients.room.long_replies.push(spec.name);
    }
}

fn readers(plane: &DataPlane) -> impl Iterator<Item = &Session> {
    (plane.clients.room.readers.iter()).filter_map(|it| plane.clients.get(*it))
}

fn waits_for_others(session: &Session) -> bool {
    matches!(session.need(), Some(Need::Reply(_))) && session.limited_output_len() < SMALL
}

/// Resumes waiting clients. Returns whether to call this again after their turns, because each turn
/// can use up the room.
pub(super) fn serve(plane: &mut DataPlane) -> bool {
    let now = plane.outbox.now.instant;
    if let Some((client, may_use_all)) = next_for_room(plane) {
        plane.clients.room.prefers_busiest ^= true;
        resume(plane, client, may_use_all);
        return true;
    }
    let may_run = |session: &&Session| match session.need() {
        // The gate holds the command instead, or refuses it with `BUSY`.
        Some(Need::Headroom) if plane.gate.is_closed() => true,
        Some(Need::Headroom) => !plane.dataset.command_room.is_waiting(),
        _ => !waits_for_others(session) && session.limited_output_len() < SMALL,
    };
    for client in Vec::from_iter(readers(plane).filter(may_run).map(|it| it.id)) {
        plane.clients.unblock(client, now);
    }
    if !plane.clients.has_resumed()
        && let Some(client) = next_without_reading(plane)
    {
        resume(plane, client, true);
    }
    plane.clients.has_resumed()
}

/// Returns the next client for which others have left enough room, and whether it may use all.
fn next_for_room(plane: &DataPlane) -> Option<(ClientId, bool)> {
    let (room, read_max) = (&plane.clients.room, plane.clients.reply_limits.read_max());
    // Clients that read slowly, or that must not be closed, could hold the room forever.
    let is_starved = room.starved_polls >= polls(ROUND_TIME);
    let may_use_all = read_max == usize::MAX || is_starved;
    // Each attempt must have clearly more room than the last one.
    let available = match read_max {
        usize::MAX => free_for_reply(plane).max(2 * SMALL as u64),
        rationed => rationed as u64,
    };
    let has_grown = |tried: usize| is_starved || tried as u64 <= share(available, 0);
    let mut line = readers(plane).filter(|it| {
        waits_for_others(it) && matches!(it.need(), Some(Need::Reply(tried)) if has_grown(tried))
    });
    let next = match room.prefers_busiest {
        true => line.max_by_key(|it| (it.traffic.output, it.number)),
        false => line.next(),
    };
    Some((next?.id, may_use_all))
}

/// Returns a client that may continue although it has not read its replies.
fn next_without_reading(plane: &DataPlane) -> Option<ClientId> {
    let session = if plane.clients.room.is_output_short {
        let next = active_pipeline(plane).or_else(|| largest_deadlocked(plane));
        next.filter(|it| it.is_deadlocked() && has_room(plane))
    } else {
        readers(plane).find(|it| it.need() == Some(Need::Drain))
    };
    session.map(|it| it.id)
}

fn has_room(plane: &DataPlane) -> bool {
    plane.clients.copied_output() < limit(plane)
}

fn active_pipeline(plane: &DataPlane) -> Option<&Session> {
    let pipeline = plane.clients.get(plane.clients.room.pipeline?);
    pipeline
        .filter(|it| it.limited_output_len() >= SMALL && it.place.idle_polls < polls(ROUND_TIME))
}

fn largest_deadlocked(plane: &DataPlane) -> Option<&Session> {
    let deadlocked = readers(plane).filter(|it| it.is_deadlocked());
    deadlocked.max_by_key(|it| it.limited_output_len())
}

fn resume(plane: &mut DataPlane, client: ClientId, may_use_all: bool) {
    if let Some(session) = plane.clients.get_mut(client) {
        (session.place.has_waited, session.place.may_use_all) = (true, may_use_all);
        if session.is_deadlocked() {
            session.place.idle_polls = 0;
            plane.clients.room.pipeline = Some(client);
        } else if may_use_all && waits_for_others(session) {
            plane.clients.room.starved_polls = 0;
        }
    }
    plane.clients.unblock(client, plane.outbox.now.instant);
}

/// Closes stalled clients if others wait for their room, or if output exceeds its limit.
pub(super) fn poll(plane: &mut DataPlane) {
    let is_wanted = readers(plane).any(waits_for_others);
    let room = &mut plane.clients.room;
    room.starved_polls = if is_wanted {
        room.starved_polls.saturating_add(1)
    } else {
        0
    };
    let (copied, ceiling) = (plane.clients.copied_output(), ceiling(plane));
    let (is_full, surplus) = (
        copied >= limit(plane),
        copied.saturating_sub(high_water_mark(plane)),
    );
    let is_stuck = |it: &Session| it.place.is_unread && it.need() == Some(Need::Reply(0));
    let is_full = is_full || readers(plane).any(is_stuck);
    // The other deadlocked clients wait for the largest one, and not by their own fault.
    let needs_victim = is_full && active_pipeline(plane).is_none();
    let largest = largest_deadlocked(plane)
        .filter(|_| needs_victim && !has_room(plane))
        .map(|it| it.id);
    let (clients, outbox) = (&mut plane.clients, &mut plane.outbox);
    let excess = clients.memory.output().saturating_sub(ceiling);
    if excess > 0 {
        // A long message counts for each subscriber, although they share it. A subscriber cannot be
        // made to wait, so output of its own would keep growing.
        let time = if copied > ceiling {
            SETTLING_TIME
        } else {
            PATIENCE
        };
        let size = |it: &Session| {
            let len = it.limited_output_len();
            (it.flags.intersects(LISTENING) && len > SMALL).then_some(len as u64)
        };
        if clients.close_stalled(time, excess, size, outbox) {
            return;
        }
    }
    if is_wanted || is_full {
        let size = |it: &Session| {
            let len = it.copied_output();
            let may_close = !it.is_deadlocked() || largest == Some(it.id);
            (len >= SMALL as u64 && may_close).then_some(len)
        };
        clients.close_stalled(PATIENCE, surplus, size, outbox);
    }
}
