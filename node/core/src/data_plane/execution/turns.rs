//! Fairness between clients.
//!
//! A *turn* is a run of one client's pipelined requests. Once they have used up a budget of time,
//! the client *yields*: the rest stays in its query buffer until the next timer call, and the driver
//! serves the other clients first. The effect is the same as if the rest had arrived later. A turn
//! ends only between requests, so `EXEC` and scripts stay atomic.

use core::time::Duration;

use shoal_relay::Ending;
use shoal_slots::Instant;

use crate::data_plane::DataPlane;
use crate::data_plane::base::ClientId;
use crate::data_plane::clients::Flags;

/// The clients that never yield. Delaying the cluster's own traffic could cause timeouts, and a
/// client whose input has ended has little left.
const EXEMPT: Flags = Flags::REPLICA
    .union(Flags::SLOT_IMPORT)
    .union(Flags::NODE)
    .union(Flags::INTERNAL)
    .union(Flags::INPUT_ENDED);

/// The budget of a turn, and the clients that wait for their next one.
pub(crate) struct Turns {
    budget_nanos: u64,
    yielded: Vec<ClientId>,
}

impl Turns {
    pub(super) const fn unlimited() -> Self {
        Self {
            budget_nanos: u64::MAX,
            yielded: Vec::new(),
        }
    }

    pub(crate) fn set_budget(&mut self, budget: Duration) {
        self.budget_nanos = u64::try_from(budget.as_nanos()).unwrap_or(u64::MAX);
    }

    /// Returns `now` if a client waits for a turn.
    pub(crate) fn due(&self, now: Instant) -> Option<Instant> {
        (!self.yielded.is_empty()).then_some(now)
    }
}

/// Ends the turn of `client` if the budget is used up. Returns whether the client has yielded.
#[inline(always)]
pub(super) fn yield_if_over_budget(plane: &mut DataPlane, client: ClientId) -> bool {
    plane.telemetry.timing.turn_nanos() > plane.executor.turns.budget_nanos
        && try_yield(plane, client)
}

#[cold]
fn try_yield(plane: &mut DataPlane, client: ClientId) -> bool {
    if plane.clients.flags_of(client).intersects(EXEMPT) {
        return false;
    }
    plane.clients.set_flag(client, Flags::YIELDED, true);
    plane.executor.turns.yielded.push(client);
    // Otherwise the query buffer could grow by a whole read for each executed request.
    plane.clients.hold_input(client, true, &mut plane.outbox);
    true
}

/// Schedules one turn for each client that has yielded.
pub(crate) fn resume_all(plane: &mut DataPlane) {
    for client in core::mem::take(&mut plane.executor.turns.yielded) {
        resume(plane, client);
    }
}

/// Handles the end of a client's input, and schedules its next turn at once. Returns whether its
/// session stays until its requests have run.
pub(crate) fn end_input(plane: &mut DataPlane, client: ClientId) -> bool {
    if plane.clients.flags_of(client).contains(Flags::YIELDED) {
        plane.executor.turns.yielded.retain(|it| *it != client);
        resume(plane, client);
    }
    plane.relays.entry.end(client.to_u64(), Ending::HalfClosed);
    let max = plane.env.settings.clients_max;
    (plane.clients).end_input(client, &plane.pause, max, &mut plane.outbox)
}

fn resume(plane: &mut DataPlane, client: ClientId) {
    if let Some(session) = plane.clients.get_mut(client) {
        session.flags.remove(Flags::YIELDED);
        // Waiting for a turn does not count as idle time.
        session.last_active = plane.outbox.now.instant;
        plane.clients.resume_later(client);
    }
}
