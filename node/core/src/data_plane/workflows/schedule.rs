//! The times at which the data plane has to run next.

use core::cell::Cell;

use shoal_slots::Instant;

use super::PendingWork;

/// The work that is due, and the deadline that the driver knows.
pub(crate) struct Schedule {
    /// Work that an I/O thread has left for the data thread after executing commands itself.
    pub(crate) deferred: PendingWork,
    /// Whether the last call has only read keys, and has left no work, event or earlier timer.
    pub(crate) has_only_read: bool,
    pub(crate) next_cron: Instant,
    /// The time of the first call after the last freeze.
    pub(crate) thawed_at: Instant,
    /// The time of the last call at which `next_cron` was long overdue.
    pub(crate) late_call: Instant,
    /// The last result of `poll_timeout`. The driver calls `handle_timeout` by that time.
    pub(crate) polled_timeout: Cell<Option<Instant>>,
    /// The stopwatch reading after the last timers, if clients' commands followed in the same call.
    pub(crate) timers_ended: Option<u64>,
    /// Set by `DEBUG PAUSE-CRON 1`.
    pub(crate) cron_paused: bool,
}

impl Schedule {
    pub(crate) const fn new(now: Instant) -> Self {
        Self {
            deferred: PendingWork::None,
            has_only_read: false,
            next_cron: now,
            thawed_at: now,
            late_call: now,
            polled_timeout: Cell::new(Some(now)),
            timers_ended: None,
            cron_paused: false,
        }
    }
}
