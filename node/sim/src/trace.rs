//! The detailed record of one process.

use bytes::Bytes;
use shoal_core::ToData;

/// The output of one process since its start, for assertions about order.
///
/// A trace is empty until [`World::enable_traces`](crate::World::enable_traces), and then grows
/// until the caller clears it or the node restarts.
#[derive(Clone, Debug, Default)]
pub struct Trace {
    /// The output of the control plane and the completion of its saves, in order.
    pub events: Vec<TraceEvent>,
    /// The server log, at all levels.
    pub log: Vec<String>,
    pub(crate) is_enabled: bool,
}

/// An entry of [`Trace::events`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum TraceEvent {
    /// A save of nodes.conf started.
    SaveStarted {
        /// Whether the file is synced.
        fsync: bool,
    },
    /// A save of nodes.conf completed.
    Saved,
    /// The data plane received a message.
    ToData(ToData),
    /// A packet was sent on the cluster bus.
    Sent(Bytes),
}

impl Trace {
    pub(crate) fn record(&mut self, event: impl FnOnce() -> TraceEvent) {
        if self.is_enabled {
            self.events.push(event());
        }
    }
}
