//! CPU pinning for this process and its children.

use std::io;

#[cfg(target_os = "linux")]
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// A guard that restricts the thread to one core until it is dropped.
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
    /// Pins this thread, and its future threads and children, to the last core that it may use.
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
        // Restoring the previous mask is not expected to fail.
        let _ = sched_setaffinity(None, &self.before);
    }
}
