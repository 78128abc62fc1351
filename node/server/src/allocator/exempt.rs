//! A jemalloc arena whose memory does not count as the node's.
//!
//! jemalloc samples all arenas together, so subtracting one is exact even while its size changes.

use std::sync::OnceLock;

use shoal_core::MemoryStats;
use tikv_jemalloc_ctl::{Access, AsName};

/// The index of the arena, once a thread has asked for it.
static ARENA: OnceLock<Option<u32>> = OnceLock::new();

/// The arena, which is never destroyed.
#[derive(Clone, Copy)]
pub(super) struct Arena(u32);

impl Arena {
    pub(super) fn get() -> Option<Self> {
        (ARENA.get_or_init(|| "arenas.create\0".name().read().ok())).map(Self)
    }

    pub(super) const fn index(self) -> usize {
        self.0 as usize
    }
}

/// Makes the calling thread allocate from the arena.
pub(super) fn enter() {
    shoal_slab::exempt_thread();
    if let Some(Arena(arena)) = Arena::get() {
        let _ = "thread.arena\0".name().write(arena);
        super::flush_thread_cache();
    }
}

/// Removes the arena's share from the current sample, `stats`.
pub(super) fn subtract(stats: &mut MemoryStats) {
    let Some(Some(arena)) = ARENA.get() else {
        return;
    };
    let read = |name: &str| Access::<usize>::read(name.name()).unwrap_or(0) as u64;
    let of_arena = |name: &str| read(&format!("stats.arenas.{arena}.{name}\0"));
    let allocated = of_arena("small.allocated") + of_arena("large.allocated");
    let in_use = allocated.saturating_sub(of_arena("tcache_bytes"));
    stats.allocated = stats.allocated.saturating_sub(in_use);
    stats.active = (stats.active).saturating_sub(of_arena("pactive") * read("arenas.page\0"));
    stats.resident = stats.resident.saturating_sub(of_arena("resident"));
}
