//! Slows the writers while a replica, a migration or the freeing of memory cannot keep up.
//!
//! A slowdown is a series of short write pauses. A pause begins only between commands, and ends
//! with a call into the data plane.

use super::budget::can_evict;
use super::{lag, scheduler, update_slow_path};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, Consumer, SlowPath};
use crate::data_plane::clients::pause::Slowdown;
use crate::data_plane::clients::{Blocked, Flags};

/// The node stops reading from a slowed client that has this many bytes of unexecuted input.
pub(crate) const WAITING_INPUT_MAX: usize = 256 * 1024;

/// Returns whether writers may have to be slowed.
#[inline]
pub(super) fn may_slow_writers(plane: &DataPlane) -> bool {
    (plane.replication.flow).may_have_demand(&plane.replication.primary)
        || plane.dataset.budget.is_under_pressure()
        || plane.resharding.slot_migrations.is_lagging()
}

/// Makes the next write check for a slowdown, if this one can have caused it.
#[inline]
pub(super) fn note_write(plane: &mut DataPlane) {
    if may_slow_writers(plane) {
        plane.slow_path.insert(SlowPath::SLOWED);
    }
}

/// Pauses writes if they are too far ahead. Call only between commands.
#[inline]
pub(crate) fn throttle_writers(plane: &mut DataPlane) {
    scheduler::throttle_for_snapshot(plane);
    if may_slow_writers(plane) && plane.pause.slowdown().is_none() {
        let slowdown = wanted_slowdown(plane);
        plane.pause.set_slowdown(slowdown);
        update_slow_path(plane);
    }
}

/// Returns the reason for which writes must wait now.
pub(crate) fn wanted_slowdown(plane: &mut DataPlane) -> Option<Slowdown> {
    let (lag, now) = (lag::slowdown(plane), plane.outbox.now);
    let can_help = plane.dataset.budget.is_under_pressure() && can_free_memory(plane);
    let (is_replica, budget) = (plane.is_replica(), &mut plane.dataset.budget);
    let waits_for_memory = budget.pace_writers(can_help, now.instant)
        || (budget.is_exhausted() && !is_replica && !budget.refuses_writes(now.instant));
    waits_for_memory.then_some(Slowdown::Memory).or(lag)
}

/// Returns whether memory can fall while writes wait. A replica must otherwise keep up.
fn can_free_memory(plane: &DataPlane) -> bool {
    let (defrag, budget) = (&plane.dataset.defrag, &plane.dataset.budget);
    let buffers = budget.pool.total() - budget.pool.held(Consumer::Scripts);
    let now = plane.outbox.now.instant;
    // At the end of the budget, many small writes are as dangerous as a large one.
    let needs_room = budget.expected(now) > 0 || (budget.is_exhausted() && !budget.is_lasting(now));
    let awaits_buffers = needs_room && budget.is_pressed_by(buffers);
    !plane.is_replica()
        || defrag.effort() > 0
        || defrag.avoidable() > budget.tolerance()
        || awaits_buffers
}

/// Returns whether the driver should stop reading from a client. Without that, a client that does
/// not wait for replies would move its writes into the query buffer.
pub(crate) fn should_hold_input(plane: &DataPlane, client: ClientId) -> bool {
    // Replicas and migrations have their own flow control, and time out without input.
    let exempt = Flags::REPLICA | Flags::SLOT_IMPORT | Flags::CLOSING;
    let session = plane.clients.get(client);
    let session = session.filter(|it| !it.flags.intersects(exempt));
    session.is_some_and(|session| {
        if session.flags.contains(Flags::RELAYING) {
            return plane.relays.is_full(client);
        }
        let is_slowed = match session.blocked {
            Some(Blocked::Paused) => {
                plane.pause.slows_writes() || session.flags.contains(Flags::ONE_SERVER)
            }
            Some(_) => false,
            // If the node cannot free memory, input passes between the waits. The request may be
            // the one that ends the pressure.
            None => {
                let (budget, now) = (&plane.dataset.budget, plane.outbox.now.instant);
                budget.is_under_pressure()
                    && (plane.pause.slows_writes() || can_evict(plane) && !budget.is_lasting(now))
            }
        };
        session.flags.contains(Flags::YIELDED)
            || session.place.is_unread
            || is_slowed && session.unread() >= WAITING_INPUT_MAX
    })
}

/// Lets the driver read again from the clients that are no longer slowed.
pub(crate) fn release_input(plane: &mut DataPlane) {
    for client in plane.clients.held_input().to_vec() {
        if !should_hold_input(plane, client) {
            plane.clients.hold_input(client, false, &mut plane.outbox);
        }
    }
}
