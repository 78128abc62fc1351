//! Keeps the requests and replies of clients within the pool, by making clients wait.
//!
//! [`input`] stops reading from a client, and [`output`] stops executing its commands. A waiting
//! client continues when memory is freed. While room is short, a *poll* also runs at intervals. It
//! closes the clients that make no progress while others wait for their room.
//!
//! Clients divide their limit by the rule of the pool: each may take its [`share`] of what the others
//! leave.

pub(crate) mod input;
pub(crate) mod output;

use crate::data_plane::DataPlane;
use crate::data_plane::base::memory_times::POLL_INTERVAL;
use crate::data_plane::base::{Consumer, share};

/// Returns the bytes above which room is *short*: a lone client's share of `limit` no longer fits.
const fn high_water(limit: u64) -> u64 {
    limit - share(limit, 0)
}

/// Tells the pool what the clients hold.
#[inline]
pub(super) fn count(plane: &mut DataPlane) {
    let (clients, pool) = (&plane.clients, &mut plane.dataset.budget.pool);
    pool.set(Consumer::Input, clients.memory.requests());
    // Output that refers to a stored value or a shared message may need no memory of its own, so it
    // must not take the room of the other consumers.
    let (all, mut held) = (clients.memory.output(), clients.copied_output());
    if all > held {
        held = held.max(all.min(pool.limit(Consumer::Output).unwrap_or(0)));
    }
    pool.set(Consumer::Output, held);
}

/// Derives the limits of clients from the pool, after a budget check.
#[inline]
pub(super) fn refresh(plane: &mut DataPlane) {
    let (memory, budget) = (&plane.clients.memory, &plane.dataset.budget);
    let held = [
        memory.requests(),
        memory.output(),
        plane.clients.copied_output(),
    ];
    // Requests that were admitted before the pool shrank stop growing, and then run one by one.
    let admitted = held[0].saturating_sub(memory.uploads());
    let own = (memory.buffers() + held[2]).saturating_sub(held[1] + admitted);
    let is_overrun = budget.is_overrun(own, plane.outbox.now.instant);
    let is_pressed = budget.is_under_pressure();
    plane.clients.room.is_input_short = held[0] > 0 && input::is_short(plane);
    output::refresh(plane);
    let room = &mut plane.clients.room;
    room.is_overrun = is_overrun;
    let before = core::mem::replace(&mut room.held, held);
    if room.has_waiters() && held.iter().zip(before).any(|(now, before)| *now < before) {
        room.is_due = true;
    }
    if room.next_poll.is_none() && (room.is_output_short || room.is_input_short || is_pressed) {
        start_polls(plane);
    }
    plane.clients.room.timeout_changed |= plane.clients.room.is_due;
}

fn start_polls(plane: &mut DataPlane) {
    if plane.clients.room.next_poll.is_none() {
        plane.clients.room.next_poll = Some(plane.outbox.now.instant + POLL_INTERVAL);
        plane.clients.room.timeout_changed = true;
    }
}

/// Lets the waiting clients continue for which there is room. Call only between commands.
#[inline]
pub(crate) fn serve(plane: &mut DataPlane) {
    if let Some(leader) = plane.clients.room.leader {
        input::review(plane, leader.client);
    }
    if plane.clients.room.is_due && !plane.clients.has_resumed() {
        start_polls(plane);
        input::serve(plane);
        plane.clients.room.is_due = output::serve(plane);
    }
}

/// Runs a poll, if one is due.
pub(crate) fn poll(plane: &mut DataPlane) {
    let now = plane.outbox.now.instant;
    if plane.clients.room.next_poll.is_none_or(|at| at > now) {
        return;
    }
    super::budget::check_budget(plane, false);
    let room = &mut plane.clients.room;
    room.is_due = room.has_waiters();
    let is_short =
        room.is_due || room.leader.is_some() || room.is_output_short || room.is_input_short;
    if !is_short && !plane.dataset.budget.is_under_pressure() {
        room.next_poll = None;
        return plane.clients.forget_progress();
    }
    room.next_poll = Some(now + POLL_INTERVAL);
    plane.clients.watch_progress();
    input::poll(plane);
    output::poll(plane);
}
