//! The memory limits of machines, and the resident memory of their nodes.

use shoal_observer::Info;
use shoal_simnet::HostId;

use super::World;

/// The `INFO` fields of the memory that grows with the load. The rest counts as part of the program.
const BUFFERS: [&str; 7] = [
    "mem_clients_normal",
    "mem_total_replication_buffers",
    "mem_aof_buffer",
    "mem_pool_snapshot",
    "mem_pool_migration",
    "mem_pool_bus",
    "mem_pool_tracking",
];

/// The memory of a node, in bytes.
#[derive(Debug)]
#[doc(hidden)]
pub struct MemorySample {
    pub resident: u64,
    /// The part of the budget that is left for buffers.
    pub pool_size: u64,
    /// Excludes the cached scripts, whose minimum exceeds a simulated budget.
    pub pool_used: u64,
    /// The part of the data limit that buffers have taken from the keys.
    pub pool_claimed: u64,
}

impl World {
    /// Sets the limit that `maxmemory-rss auto` stands for, now and after restarts.
    #[doc(hidden)]
    pub fn set_container_memory(&mut self, host: HostId, limit: u64) {
        self.with(host, |node, world| {
            node.container_memory = Some(limit);
            node.enter_container();
            node.flush(world);
        });
    }

    #[doc(hidden)]
    pub fn container_memory(&self, host: HostId) -> Option<u64> {
        self.node(host)?.container_memory
    }

    /// Gives a node in a container a sample of its allocator, and returns its memory.
    #[doc(hidden)]
    pub fn sample_memory(&mut self, host: HostId) -> Option<MemorySample> {
        let allocator = self.node(host)?.process.as_ref()?.allocator.clone()?;
        let info = Info::from(&self.inspect(host, &["INFO", "memory"])?);
        let size = |name| info.number::<u64>(name);
        let stats = allocator.sample(BUFFERS.into_iter().map(size).sum::<Option<u64>>()?);
        self.with_planes(host, |_, data, _| data.set_memory_stats(stats));
        Some(MemorySample {
            resident: stats.rss,
            pool_size: size("mem_pool_size")?,
            pool_used: size("mem_pool_used")? - size("mem_pool_scripts")?,
            pool_claimed: size("mem_pool_claimed")?,
        })
    }
}
