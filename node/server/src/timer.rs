//! The timer of a plane.
//!
//! An idle node does little else than wait for its next deadline. With the runtime's timers each wait wakes the thread twice, and it
//! writes to itself besides; the kernel's own timer wakes it once. Where there is none the runtime's does.

use std::os::fd::OwnedFd;
use std::time::Duration;

use shoal_platform::clock::Clock;
use shoal_slots::Instant;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// See the module. Made inside of the runtime in which it rings.
pub(crate) struct Timer {
    clock: Clock,
    fd: Option<AsyncFd<OwnedFd>>,
}

impl Timer {
    pub(crate) fn new(clock: Clock) -> Self {
        let fd = kernel::open().and_then(|fd| {
            // SAFETY: an `OwnedFd` is open for as long as it lives, and the `AsyncFd` that owns it here keeps it.
            unsafe { AsyncFd::register_with_interest(fd, Interest::READABLE) }.ok()
        });
        Self { clock, fd }
    }

    /// Waits for a deadline, or for a day if there is none. It may return early: calls of a plane that nothing is due
    /// for change nothing.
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
            // It is not read: what it counts begins anew when it is set.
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
        // No time at all would stop it.
        let wait = wait.max(Duration::from_nanos(1));
        let once = Itimerspec {
            it_interval: Timespec::default(),
            it_value: Timespec {
                tv_sec: wait.as_secs().cast_signed(),
                tv_nsec: wait.subsec_nanos().into(),
            },
        };
        // Only arguments that make no sense are refused.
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
    async fn it_rings_at_each_deadline_and_not_before() {
        let clock = Clock::start();
        let timer = Timer::new(clock);
        for millis in [3, 0, 5, 1] {
            let deadline = clock.now().instant + Duration::from_millis(millis);
            while clock.now().instant < deadline {
                timer.wait(Some(deadline)).await;
            }
        }
        // Set anew before it rang, it rings for the new deadline only.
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
