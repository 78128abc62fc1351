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

    pub(crate) fn pin_to_first() -> io::Result<Self> {
        Self::pin()
    }
}

#[cfg(target_os = "linux")]
impl OneCore {
    /// Pins this thread, and its future threads and children, to the last core that it may use.
    pub(crate) fn pin() -> io::Result<Self> {
        Self::pin_to_any((0..CpuSet::MAX_CPU).rev())
    }

    /// Like [`Self::pin`], with the first core.
    pub(crate) fn pin_to_first() -> io::Result<Self> {
        Self::pin_to_any(0..CpuSet::MAX_CPU)
    }

    fn pin_to_any(mut cpus: impl Iterator<Item = usize>) -> io::Result<Self> {
        let before = sched_getaffinity(None)?;
        let mut one = CpuSet::new();
        one.set(cpus.find(|&cpu| before.is_set(cpu)).unwrap_or(0));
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
