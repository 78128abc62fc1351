//! The measurements for `maxmemory-rss`.

use shoal_core::{MemoryGauge, MemoryStats};

use super::jemalloc;
use super::socket_buffers::SocketBuffers;
use crate::process::usage::ResidentMemory;

/// Measures the whole process, and releases the free pages of its allocators.
pub(super) struct Gauge {
    resident: ResidentMemory,
    probe: jemalloc::Probe,
    sockets: SocketBuffers,
}

impl Gauge {
    /// Returns `None` if the system does not report the resident memory.
    pub(super) fn new() -> Option<Self> {
        Some(Self {
            resident: ResidentMemory::open()?,
            probe: jemalloc::Probe::new(),
            sockets: SocketBuffers::find(),
        })
    }
}

impl MemoryGauge for Gauge {
    fn resident(&mut self) -> u64 {
        self.resident.read().unwrap_or(0)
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
