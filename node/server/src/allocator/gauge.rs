//! The measurements for `maxmemory-rss`.

use shoal_core::{MemoryGauge, MemoryStats};

use super::jemalloc;
use super::socket_buffers::SocketBuffers;
use crate::process::usage::ResidentMemory;

/// The most that counts for dropped pages, because an embedding program may map large files.
const DROPPED_MAX: u64 = 16 << 20;

/// The resident pages of the program. The kernel may drop idle ones, but the keys must not take their
/// room: they return as soon as a burst runs rare code.
#[derive(Default)]
struct ProgramPages {
    peak: u64,
}

impl ProgramPages {
    /// Returns the bytes that have been dropped, given those that are `resident`.
    fn dropped(&mut self, resident: u64) -> u64 {
        self.peak = self.peak.max(resident);
        (self.peak - resident).min(DROPPED_MAX)
    }
}

/// Measures the whole process, and releases the free pages of its allocators.
pub(super) struct Gauge {
    resident: ResidentMemory,
    program: ProgramPages,
    probe: jemalloc::Probe,
    sockets: SocketBuffers,
}

impl Gauge {
    /// Returns `None` if the system does not report the resident memory.
    pub(super) fn new() -> Option<Self> {
        Some(Self {
            resident: ResidentMemory::open()?,
            program: ProgramPages::default(),
            probe: jemalloc::Probe::new(),
            sockets: SocketBuffers::find(),
        })
    }
}

impl MemoryGauge for Gauge {
    fn resident(&mut self) -> u64 {
        let (all, files) = self.resident.read_with_files().unwrap_or_default();
        all + self.program.dropped(files)
    }

    fn socket_buffers(&mut self) -> u64 {
        self.sockets.read().unwrap_or(0)
    }

    fn release(&mut self) -> MemoryStats {
        // After a failure, the pages merely stay resident.
        let _ = jemalloc::purge();
        let mut stats = self.probe.read().unwrap_or_default();
        stats.rss = self.resident();
        stats
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_pages_count_until_they_return() {
        let mut pages = ProgramPages::default();
        let dropped = [10, 4, 12, 1 << 30, 12].map(|it| pages.dropped(it));
        assert_eq!(dropped, [0, 6, 0, 0, DROPPED_MAX]);
    }
}
