//! `dispatch` calls the handler's method for an event, with that event's fields.

use shoal_replication::{
    Bytes, DisconnectReason, History, ReplId, ReplicaEvent, ReplicaEventHandler,
};

/// A handler that rebuilds the event.
struct Echo(Option<ReplicaEvent>);

pub fn dispatched(event: ReplicaEvent) -> ReplicaEvent {
    let mut echo = Echo(None);
    event.dispatch(&mut echo);
    echo.0.unwrap()
}

impl ReplicaEventHandler for Echo {
    fn connect(&mut self) {
        self.0 = Some(ReplicaEvent::Connect);
    }

    fn disconnect(&mut self, reason: DisconnectReason) {
        self.0 = Some(ReplicaEvent::Disconnect(reason));
    }

    fn full_sync(&mut self, history: Option<History>) {
        self.0 = Some(ReplicaEvent::FullSync { history });
    }

    fn snapshot_start(&mut self, len: Option<u64>, history: Option<History>) {
        self.0 = Some(ReplicaEvent::SnapshotStart { len, history });
    }

    fn snapshot_bytes(&mut self, bytes: Bytes) {
        self.0 = Some(ReplicaEvent::SnapshotBytes(bytes));
    }

    fn snapshot_done(&mut self) {
        self.0 = Some(ReplicaEvent::SnapshotDone);
    }

    fn snapshot_aborted(&mut self) {
        self.0 = Some(ReplicaEvent::SnapshotAborted);
    }

    fn partial_sync(&mut self, renamed: Option<ReplId>) {
        self.0 = Some(ReplicaEvent::Continue { renamed });
    }

    fn link_up(&mut self) {
        self.0 = Some(ReplicaEvent::LinkUp);
    }
}
