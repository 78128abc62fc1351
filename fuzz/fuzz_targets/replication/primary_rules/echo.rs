//! `dispatch` calls the handler's method for an event, with that event's fields.

use shoal_replication::{CloseReason, PrimaryEvent, PrimaryEventHandler, ReplicaKey};

/// A handler that rebuilds the event.
struct Echo(Option<PrimaryEvent>);

pub fn dispatched(event: PrimaryEvent) -> PrimaryEvent {
    let mut echo = Echo(None);
    event.dispatch(&mut echo);
    echo.0.unwrap()
}

impl PrimaryEventHandler for Echo {
    fn close(&mut self, replica: ReplicaKey, reason: CloseReason) {
        self.0 = Some(PrimaryEvent::Close { replica, reason });
    }

    fn online(&mut self, replica: ReplicaKey) {
        self.0 = Some(PrimaryEvent::Online(replica));
    }

    fn snapshot_wanted(&mut self) {
        self.0 = Some(PrimaryEvent::SnapshotWanted);
    }

    fn snapshot_abandoned(&mut self) {
        self.0 = Some(PrimaryEvent::SnapshotAbandoned);
    }

    fn history_dropped(&mut self) {
        self.0 = Some(PrimaryEvent::HistoryDropped);
    }

    fn output(&mut self, replica: ReplicaKey) {
        self.0 = Some(PrimaryEvent::Output(replica));
    }
}
