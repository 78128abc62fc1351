//! The events that report the state of the connections.

use std::sync::Mutex;

use shoal_client::{Address, Cause};
use tokio::sync::broadcast;

use super::Topic;
use super::family::lock;

/// The number of events that wait for a receiver.
const CAPACITY: usize = 256;

/// An item from [`Client::connection_events`](crate::Client::connection_events). The client deals
/// with each of these events by itself.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum ConnectionEvent {
    /// A connection to this node has been opened.
    Opened(Address),
    /// A connection to this node was closed because it was no longer needed.
    Closed(Address),
    /// A connection to this node could not be opened, or has failed.
    Failed(Address, Cause),
    /// No node returned a slot map for a refresh in the background. Contains the last failure.
    RefreshFailed(Cause),
    /// A subscriber receives no messages for this topic until its next [`Gap`](super::Event::Gap).
    /// One failure can affect many topics, so a receiver that is 128 events behind skips these.
    SubscriptionLost(Topic),
}

/// A channel for each receiver, so that a slow one makes no other skip events.
#[derive(Default)]
pub(super) struct Events(Mutex<Vec<broadcast::Sender<ConnectionEvent>>>);

impl Events {
    pub(super) fn subscribe(&self) -> broadcast::Receiver<ConnectionEvent> {
        let ((sender, receiver), mut senders) = (broadcast::channel(CAPACITY), lock(&self.0));
        senders.retain(|it| it.receiver_count() > 0);
        senders.push(sender);
        receiver
    }

    pub(super) fn report(&self, event: ConnectionEvent) {
        // The `Debug` format escapes any text from a node.
        #[cfg(feature = "tracing")]
        match &event {
            ConnectionEvent::Opened(_) | ConnectionEvent::Closed(_) => {
                tracing::debug!(target: "shoal_client", ?event);
            }
            _ => tracing::warn!(target: "shoal_client", ?event),
        }
        let is_minor = matches!(event, ConnectionEvent::SubscriptionLost(_));
        lock(&self.0).retain(|sender| {
            (is_minor && sender.len() >= CAPACITY / 2) || sender.send(event.clone()).is_ok()
        });
    }
}
