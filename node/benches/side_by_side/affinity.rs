//! Which cores this process, and what it starts, may run on.

use std::io;

#[cfg(target_os = "linux")]
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// Only one core may be used for as long as this lives.
pub(crate) struct OneCore {
    #[cfg(target_os = "linux")]
    before: CpuSet,
}

#[cfg(not(target_os = "linux"))]
impl OneCore {
    pub(crate) fn pin() -> io::Result<Self> {
        let reason = "this benchmark needs CPU affinity and /proc, which only Linux has";
        Err(io::Error::new(io::ErrorKind::Unsupported, reason))
    }
}

#[cfg(target_os = "linux")]
impl OneCore {
    /// Pins this thread, and all that it will start, to the last core that it may run on.
    pub(crate) fn pin() -> io::Result<Self> {
        let before = sched_getaffinity(None)?;
        let last = (0..CpuSet::MAX_CPU)
            .rev()
            .find(|&cpu| before.is_set(cpu))
            .unwrap_or(0);
        let mut one = CpuSet::new();
        one.set(last);
        sched_setaffinity(None, &one)?;
        Ok(Self { before })
    }
}

#[cfg(target_os = "linux")]
impl Drop for OneCore {
    fn drop(&mut self) {
        // It was allowed before.
        let _ = sched_setaffinity(None, &self.before);
    }
}
