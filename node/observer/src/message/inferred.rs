//! The message that marks an event's time as inexact.

use serde::Serialize;

/// A notice that the observer did not see all of the [`Event`](crate::Event) in the next message,
/// because it had not started, was paused, or was waiting for a reply.
///
/// The event occurred between `earliest` and `latest`. If it is [`Served`](crate::Kind::Served),
/// the length of the outage is a lower bound. The two times are equal if only the start of that
/// outage is unknown.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Inferred {
    /// The event's timestamp in milliseconds: `earliest` if that is known, otherwise `latest`.
    pub at: u64,
    /// The last time at which the event is known not to have occurred yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earliest: Option<u64>,
    /// The first time at which the event is known to have occurred.
    pub latest: u64,
}
