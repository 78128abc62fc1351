//! The times for which the memory account waits.
//!
//! They form one scale, because a wait must outlast the steps that can end it.

use core::time::Duration;

/// The interval at which a node that is short of memory measures it, and observes its clients.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The time in which released memory returns, and in which a healthy subscriber reads.
pub(crate) const SETTLING_TIME: Duration = Duration::from_millis(100);
/// The longest pause between two attempts of a writer.
pub(crate) const RETRY_TIME: Duration = Duration::from_millis(250);
/// The time without progress after which relief closes a client.
pub(crate) const URGENT_STALL: Duration = Duration::from_millis(500);
/// The time that one attempt to free memory gets, before the node takes the next step.
pub(crate) const ROUND_TIME: Duration = Duration::from_secs(1);
/// The time without progress after which a wait ends, or a client has stalled. It outlasts two rounds.
pub(crate) const PATIENCE: Duration = Duration::from_secs(3);
/// The same for a client whose closing could lose data or affect others.
pub(crate) const LONG_PATIENCE: Duration = Duration::from_secs(10);
/// The same for a write that awaits defragmentation, which frees few pages before the end of its
/// pass. A replica waits as long for the buffers of its snapshot and its AOF.
pub(crate) const DEFRAG_PATIENCE: Duration = Duration::from_secs(30);

/// Returns the number of polls in `time`.
pub(crate) const fn polls(time: Duration) -> u16 {
    (time.as_millis() / POLL_INTERVAL.as_millis()) as u16
}
