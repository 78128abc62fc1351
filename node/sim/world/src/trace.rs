//! The detailed record of one process.

use bytes::Bytes;
use shoal_core::ToData;

/// A record of everything that one simulated process has output since it started. Tests use it to
/// check the order of events.
///
/// Recording starts with [`World::enable_traces`](crate::World::enable_traces). The trace then
/// grows until the caller clears it or the node restarts.
#[derive(Clone, Debug, Default)]
pub struct Trace {
    /// The packets, messages and nodes.conf saves of the control plane, in the order in which they
    /// occurred. A save has one entry for its start and one for its completion.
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
        /// Whether the save includes an fsync.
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
