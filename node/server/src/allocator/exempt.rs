//! A jemalloc arena whose memory does not count as the node's.
//!
//! jemalloc samples all arenas together, so subtracting one is exact even while its size changes.

use std::sync::OnceLock;

use shoal_core::MemoryStats;

use super::mallctl;

/// The index of the arena, once a thread has asked for it.
static ARENA: OnceLock<Option<u32>> = OnceLock::new();

/// The arena, which is never destroyed.
#[derive(Clone, Copy)]
pub(super) struct Arena(u32);

impl Arena {
    pub(super) fn get() -> Option<Self> {
        (ARENA.get_or_init(|| mallctl::read("arenas.create\0"))).map(Self)
    }

    pub(super) const fn index(self) -> usize {
        self.0 as usize
    }
}

/// Makes the calling thread allocate from the arena.
pub(super) fn enter() {
    shoal_slab::exempt_thread();
    if let Some(Arena(arena)) = Arena::get() {
        mallctl::write("thread.arena\0", arena);
        super::flush_thread_cache();
    }
}

/// Removes the arena's share from the current sample, `stats`.
pub(super) fn subtract(stats: &mut MemoryStats) {
    let Some(Some(arena)) = ARENA.get() else {
        return;
    };
    let read = |name: &str| mallctl::read::<usize>(name).unwrap_or(0) as u64;
    let of_arena = |name: &str| read(&format!("stats.arenas.{arena}.{name}\0"));
    let allocated = of_arena("small.allocated") + of_arena("large.allocated");
    let in_use = allocated.saturating_sub(of_arena("tcache_bytes"));
    stats.allocated = stats.allocated.saturating_sub(in_use);
    stats.active = (stats.active).saturating_sub(of_arena("pactive") * read("arenas.page\0"));
    stats.resident = stats.resident.saturating_sub(of_arena("resident"));
}
