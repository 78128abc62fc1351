//! The timer that wakes the data thread or the control thread at its state machine's next deadline.
//!
//! An idle node does little but wait for deadlines. Each wait on a tokio timer costs two thread
//! wake-ups and a `write` system call, whereas a timerfd costs one wake-up. The tokio timer is
//! therefore used only where timerfd is unavailable.

use std::os::fd::OwnedFd;
use std::time::Duration;

use shoal_platform::clock::Clock;
use shoal_slots::Instant;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// A timer, which must be created inside the runtime that awaits it.
pub(crate) struct Timer {
    clock: Clock,
    fd: Option<AsyncFd<OwnedFd>>,
}

impl Timer {
    pub(crate) fn new(clock: Clock) -> Self {
        let fd = kernel::open().and_then(|fd| {
            // SAFETY: an `OwnedFd` stays open until it is dropped, and the `AsyncFd` owns it.
            unsafe { AsyncFd::register_with_interest(fd, Interest::READABLE) }.ok()
        });
        Self { clock, fd }
    }

    /// Waits until `deadline`, or for a day if there is none. May return early, which is harmless
    /// because the state machines ignore a timeout call when nothing is due.
    pub(crate) async fn wait(&self, deadline: Option<Instant>) {
        let Some(fd) = &self.fd else {
            tokio::time::sleep_until(self.clock.deadline(deadline)).await;
            return;
        };
        const FAR: Duration = Duration::from_secs(86_400);
        let now = self.clock.now().instant;
        let wait = deadline.map_or(FAR, |deadline| deadline.since(now).min(FAR));
        kernel::set(fd.get_ref(), wait);
        if let Ok(mut ready) = fd.readable().await {
            // The timerfd does not need to be read, because the next `timerfd_settime` resets its
            // expiration count.
            ready.clear_ready();
        }
    }
}

#[cfg(target_os = "linux")]
mod kernel {
    use std::os::fd::OwnedFd;
    use std::time::Duration;

    use rustix::time::{
        Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
        timerfd_settime,
    };

    pub(super) fn open() -> Option<OwnedFd> {
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        timerfd_create(TimerfdClockId::Monotonic, flags).ok()
    }

    pub(super) fn set(fd: &OwnedFd, wait: Duration) {
        // A zero duration would disarm the timer.
        let wait = wait.max(Duration::from_nanos(1));
        let once = Itimerspec {
            it_interval: Timespec::default(),
            it_value: Timespec {
                tv_sec: wait.as_secs().cast_signed(),
                tv_nsec: wait.subsec_nanos().into(),
            },
        };
        // This fails only on invalid arguments.
        let _ = timerfd_settime(fd, TimerfdTimerFlags::empty(), &once);
    }
}

#[cfg(not(target_os = "linux"))]
mod kernel {
    use std::os::fd::OwnedFd;
    use std::time::Duration;

    pub(super) fn open() -> Option<OwnedFd> {
        None
    }

    pub(super) fn set(_: &OwnedFd, _: Duration) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "current_thread")]
    async fn timer_fires_at_each_deadline_and_not_before() {
        let clock = Clock::start();
        let timer = Timer::new(clock);
        for millis in [3, 0, 5, 1] {
            let deadline = clock.now().instant + Duration::from_millis(millis);
            while clock.now().instant < deadline {
                timer.wait(Some(deadline)).await;
            }
        }
        // A timer that is reset before it expires fires only at the new deadline.
        let late = clock.now().instant + Duration::from_secs(3600);
        tokio::select! {
            () = timer.wait(Some(late)) => unreachable!("an hour has not passed"),
            () = tokio::task::yield_now() => {}
        }
        let soon = clock.now().instant + Duration::from_millis(2);
        timer.wait(Some(soon)).await;
        assert!(clock.now().instant >= soon);
    }
}
