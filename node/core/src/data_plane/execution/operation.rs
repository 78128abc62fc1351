//! Suspends and continues a script or a transaction, which closes and opens the gate.

use super::exec::resume_transaction;
use crate::data_plane::DataPlane;
use crate::data_plane::base::ClientId;
use crate::data_plane::services::update_slow_path;
use crate::messages::Ticket;

/// Suspends the running script or transaction of `client`, and closes the gate. `awaited` is the
/// request that the operation waits for, if any.
pub(super) fn suspend_operation(plane: &mut DataPlane, client: ClientId, awaited: Option<Ticket>) {
    plane
        .gate
        .suspend(client, awaited, plane.slow_path, plane.outbox.now.instant);
    if plane.replication.stream.has_buffered_writes() {
        plane.clients.submit_output(client);
        plane.clients.park_submitted();
    }
    update_slow_path(plane);
}

/// Continues the operation after the script or command that suspended it has completed.
pub(crate) fn continue_operation(plane: &mut DataPlane) {
    plane.gate.resume();
    if let Some((client, transaction)) = plane.gate.take_transaction() {
        resume_transaction(plane, client, transaction);
    }
    plane.gate.finish_operation();
}
