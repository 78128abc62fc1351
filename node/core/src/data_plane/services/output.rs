//! The bytes that leave a session, for its socket or its link.

use super::reconcile_clients;
use crate::data_plane::DataPlane;
use crate::data_plane::base::ClientId;
use crate::data_plane::clients::{Clients, Flags, Written, key_of};
use crate::data_plane::replication::Replication;

/// Returns the next bytes to write to a client.
#[inline]
pub(crate) fn next_output<'a>(
    clients: &'a Clients,
    replication: &'a Replication,
    client: ClientId,
) -> &'a [u8] {
    // For a replica, pending replies come first. The replication stream follows, and is read
    // directly from the replication backlog.
    let output = clients.output(client);
    output.unwrap_or_else(|| replication.primary.output(key_of(client)))
}

/// Records that the first `len` bytes of [`next_output`] have left.
#[inline]
pub(crate) fn note_written(plane: &mut DataPlane, client: ClientId, len: usize) {
    let now = plane.outbox.now;
    match plane.clients.output_written(client, len, now.instant) {
        None => return,
        Some(Written::Replies) => plane.telemetry.stats.net_output += len as u64,
        Some(Written::Forwarded) => note_forwarded(plane, client),
        Some(Written::Stream) => {
            plane.telemetry.stats.repl_output += len as u64;
            let primary = &mut plane.replication.primary;
            primary.output_written(now, key_of(client), len);
            plane.clients.room.timeout_changed |= plane.replication.primary.snapshot_running()
                || plane.replication.flow.spool.is_open()
                || plane.pause.slowdown().is_some();
        }
    }
    plane.telemetry.stats.writes += 1;
    reconcile_clients(plane);
}

/// Schedules the credit or the output that has waited for a client or a link to drain.
pub(crate) fn note_forwarded(plane: &mut DataPlane, client: ClientId) {
    let relays = &mut plane.relays;
    let has_waited = match plane.clients.flags_of(client).contains(Flags::RELAY_LINK) {
        true => (relays.host.links.get(&client)).is_some_and(|link| !link.stalled.is_empty()),
        false => relays.slow_readers.contains(&client),
    };
    relays.is_due |= has_waited;
    plane.clients.room.timeout_changed |= has_waited;
}
