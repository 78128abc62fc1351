//! The primary's side of replication: handles the events of [`shoal_replication::Primary`].

use shoal_replication::{CloseReason, PrimaryEventHandler, ReplicaKey};

use super::follow_up;
use crate::data_plane::DataPlane;
use crate::data_plane::base::LogLevel;
use crate::data_plane::clients::{client_of, replica_name};
use crate::data_plane::replication::StatusReporter;
use crate::data_plane::services::{lag, scheduler};

impl PrimaryEventHandler for DataPlane {
    fn close(&mut self, replica: ReplicaKey, reason: CloseReason) {
        let client = client_of(replica);
        let name = replica_name(&self.replication.primary, &self.clients, client);
        let text = match reason {
            CloseReason::Timeout => Some(format!(
                "Disconnecting timedout replica (streaming sync): {name}"
            )),
            CloseReason::PayloadTimeout => Some(format!(
                "Disconnecting timedout replica (full sync): {name}"
            )),
            CloseReason::LagLimit { lag } => Some(format!(
                "Client {name} closed for overcoming of output buffer limits: it was {lag} bytes behind."
            )),
            CloseReason::SnapshotFailed => Some(format!(
                "Closing replica {name}: the snapshot for its full resync failed."
            )),
            CloseReason::NeedsUpgrade => Some(format!(
                "Closing replica {name}: the dataset now has hash field TTLs, which its version \
                 does not support. Upgrade the replica."
            )),
            _ => None,
        };
        if let Some(text) = text {
            self.outbox.log(LogLevel::Warning, text);
        }
        // A client that asked only for the RDB file (`REPLCONF rdb-only`) needs the whole file, so
        // flush its output before closing. Close any other replica immediately, because its pending
        // output may end in the middle of a command.
        if reason == CloseReason::SnapshotOnly {
            self.clients.close_after_reply(client);
        } else {
            self.clients.close_now(client, &mut self.outbox);
        }
        self.replication.primary.detach(self.outbox.now, replica);
    }

    fn online(&mut self, replica: ReplicaKey) {
        let name = replica_name(&self.replication.primary, &self.clients, client_of(replica));
        let text = format!("Synchronization with replica {name} succeeded");
        self.outbox.log(LogLevel::Notice, text);
        self.clients.announce(client_of(replica), &mut self.outbox);
        StatusReporter::of(self).report();
    }

    fn snapshot_wanted(&mut self) {
        scheduler::begin_sync_if_wanted(self);
    }

    fn snapshot_abandoned(&mut self) {
        scheduler::sync_abandoned(self);
        follow_up(self);
    }

    fn history_dropped(&mut self) {}

    fn output(&mut self, replica: ReplicaKey) {
        self.clients.announce(client_of(replica), &mut self.outbox);
    }
}

/// Handles the pending events of the primary's replication state machine, and notifies the I/O
/// driver which replica connections have new output.
pub(super) fn serve_replicas(plane: &mut DataPlane) {
    if (plane.replication.flow).is_active(&plane.replication.primary) {
        lag::advance(plane);
    }
    while let Some(event) = plane.replication.primary.poll_event() {
        event.dispatch(plane);
    }
    if plane.replication.stream.take_new_output() {
        let writable: Vec<ReplicaKey> = plane.replication.primary.writable().collect();
        for key in writable {
            plane.clients.announce(client_of(key), &mut plane.outbox);
        }
    }
}
