//! The primary's side of replication: handles the events of [`shoal_replication::Primary`].

use shoal_replication::{CloseReason, Primary, PrimaryEventHandler, ReplicaInfo, ReplicaKey};

use super::{StatusReporter, client_of, key_of};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, LogLevel, Outbox};
use crate::data_plane::clients::Clients;
use crate::data_plane::clients::line::logged_client_line;
use crate::data_plane::persistence::snapshots::Scheduler;

impl DataPlane {
    /// Handles the pending events of the primary's replication state machine, and notifies the I/O
    /// driver which replica connections have new output.
    pub(crate) fn serve_replicas(&mut self) {
        while let Some(event) = self.primary.poll_event() {
            event.dispatch(self);
        }
        if self.stream.take_new_output() {
            let writable: Vec<ReplicaKey> = self.primary.writable().collect();
            for key in writable {
                self.clients.announce(client_of(key), &mut self.outbox);
            }
        }
        // Pause client writes while a replica is at risk of being disconnected for exceeding its
        // output buffer limit. The pause lets the replica catch up (`repl-lag-patience`).
        let slow = self.primary.should_pause_writers(self.outbox.now);
        if slow != self.pause.for_replicas() {
            self.pause.by_replicas(slow);
            self.pause_changed();
        }
    }
}

impl PrimaryEventHandler for DataPlane {
    fn close(&mut self, replica: ReplicaKey, reason: CloseReason) {
        let client = client_of(replica);
        let name = replica_name(&self.primary, &self.clients, client);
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
        self.primary.detach(self.outbox.now, replica);
    }

    fn online(&mut self, replica: ReplicaKey) {
        let name = replica_name(&self.primary, &self.clients, client_of(replica));
        let text = format!("Synchronization with replica {name} succeeded");
        self.outbox.log(LogLevel::Notice, text);
        self.clients.announce(client_of(replica), &mut self.outbox);
        StatusReporter::of(self).report();
    }

    fn snapshot_wanted(&mut self) {
        Scheduler::of(self).begin_sync_if_wanted();
    }

    fn snapshot_abandoned(&mut self) {
        Scheduler::of(self).sync_abandoned();
        self.follow_up();
    }

    fn history_dropped(&mut self) {}

    fn output(&mut self, replica: ReplicaKey) {
        self.clients.announce(client_of(replica), &mut self.outbox);
    }
}

/// Returns the name of a replica in the server log: its address and announced port.
pub(crate) fn replica_name(primary: &Primary, clients: &Clients, client: ClientId) -> String {
    match primary.replicas().find(|info| info.key == key_of(client)) {
        Some(info) => format!("{}:{}", replica_address(clients, &info), info.port),
        None => peer_ip(clients, client).to_owned(),
    }
}

/// Returns the address that a replica announced, or else that of its connection.
pub(crate) fn replica_address(clients: &Clients, info: &ReplicaInfo<'_>) -> String {
    let peer = peer_ip(clients, client_of(info.key));
    info.ip.unwrap_or(peer).to_owned()
}

fn peer_ip(clients: &Clients, client: ClientId) -> &str {
    clients.get(client).map_or("", |it| it.info.peer.ip())
}

/// Disconnects a replica after one of its commands has produced a reply. Sending that reply would
/// corrupt the replication stream. `start` is the offset of the reply in the client's output
/// buffer.
pub(crate) fn refuse_replica(
    clients: &mut Clients,
    client: ClientId,
    start: usize,
    outbox: &mut Outbox,
) {
    let Some(session) = clients.get(client) else {
        return;
    };
    let name = session.last_command.map_or("", |spec| spec.name);
    let reply = session.output.get(start..).unwrap_or_default();
    let mut lines = Vec::new();
    if let Some(error) = reply.strip_prefix(b"-") {
        let error = error.trim_ascii_end().escape_ascii().to_string();
        let error = outbox.redaction.error(error.replace("\\'", "'"));
        lines.push(format!(
                "== CRITICAL == This master is sending an error to its replica: '{error}' after processing the \
                 command '{name}'"
            ));
    }
    let who = logged_client_line(session, outbox);
    lines.push(format!(
        "Replica generated a reply to command '{name}', disconnecting it: {who}"
    ));
    for text in lines {
        outbox.log(LogLevel::Warning, text);
    }
    clients.close_now(client, outbox);
}
