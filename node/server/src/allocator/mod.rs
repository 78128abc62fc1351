//! Statistics and control of jemalloc, and of the slabs of `shoal-slab` that hold the keys. The
//! slabs are empty if the program has not installed their allocator.
//!
//! The allocator is shared by the whole process. A node therefore accesses it only if the
//! application has granted the [`ProcessControl::ALLOCATOR`](crate::ProcessControl::ALLOCATOR)
//! flag.

#[cfg(feature = "jemalloc")]
mod defrag;
#[cfg(feature = "jemalloc")]
mod exempt;
#[cfg(feature = "jemalloc")]
mod gauge;
#[cfg(feature = "jemalloc")]
pub(crate) mod global;
#[cfg(feature = "jemalloc")]
mod mallctl;
#[cfg(feature = "jemalloc")]
mod slabs;
#[cfg(feature = "jemalloc")]
mod socket_buffers;

use shoal_core::{AllocatorAnswer, AllocatorRequest, MemoryGauge, MemoryStats};
use shoal_keyspace::DefragHint;

const NOT_PERMITTED: &str = "Operation not permitted";
const NOT_SUPPORTED: &str = "Stats not supported for the current allocator";

/// Evaluates `$jemalloc` if the `jemalloc` feature is enabled and the node has the
/// `ProcessControl::ALLOCATOR` flag. In all other cases, evaluates the optional `$other`.
macro_rules! if_jemalloc {
    ($jemalloc:expr $(, $other:expr)?) => {
        'result: {
            #[cfg(feature = "jemalloc")]
            if crate::context::controls(crate::ProcessControl::ALLOCATOR) {
                break 'result $jemalloc;
            }
            break 'result $($other)?;
        }
    };
}

/// Executes an allocator request from the data plane.
#[cfg_attr(not(feature = "jemalloc"), allow(unused_variables))]
pub(crate) fn answer(request: AllocatorRequest) -> Result<AllocatorAnswer, String> {
    match request {
        AllocatorRequest::Purge => {
            if_jemalloc!(jemalloc::purge(), Ok(())).map(|()| AllocatorAnswer::Done)
        }
        AllocatorRequest::Stats => {
            if_jemalloc!(jemalloc::report(), Ok(NOT_SUPPORTED.into())).map(AllocatorAnswer::Report)
        }
        AllocatorRequest::Control { name, value } => {
            if_jemalloc!(jemalloc::control(name, value), Err(NOT_SUPPORTED.into()))
                .map(AllocatorAnswer::Number)
        }
        // `thread.tcache.flush` is an action rather than a setting, so it has no value. A write, as
        // the Redis test suite sends, flushes the thread cache. A read returns an error.
        AllocatorRequest::Text { name, value } if name == b"thread.tcache.flush" => {
            flush_thread_cache();
            value
                .map(|_| AllocatorAnswer::Done)
                .ok_or_else(|| NOT_PERMITTED.to_owned())
        }
        AllocatorRequest::Text { value: Some(_), .. } => Err(NOT_PERMITTED.to_owned()),
        AllocatorRequest::Text { name, value: None } => {
            if_jemalloc!(jemalloc::text(name), Err(NOT_SUPPORTED.into())).map(AllocatorAnswer::Text)
        }
    }
}

/// Returns the allocator's name and version, such as `jemalloc-5.3.0`.
pub(crate) fn name() -> String {
    if_jemalloc!(jemalloc::name(), "libc".into())
}

/// Returns the hint for active defragmentation, or `None` if the allocator provides none.
pub(crate) fn defrag_hint() -> Option<Box<dyn DefragHint + Send>> {
    if_jemalloc!(Some(Box::new(defrag::SparseSlabs::new()?)), None)
}

/// Returns the gauge for `maxmemory-rss`, or `None` if the allocator cannot free memory on request.
pub(crate) fn gauge() -> Option<Box<dyn MemoryGauge + Send>> {
    defrag_hint()?;
    if_jemalloc!(Some(Box::new(gauge::Gauge::new()?)), None)
}

/// Flushes this thread's allocator cache, whose contents would otherwise count as allocated.
pub(crate) fn flush_thread_cache() {
    if_jemalloc!(jemalloc::flush_thread_cache());
}

/// Returns the slab pages that have been free since the previous call to the operating system.
pub(crate) fn release_idle_pages() {
    if_jemalloc!(shoal_slab::release_idle_pages());
}

/// Excludes the calling thread's later allocations from the statistics, so that they never cause
/// the eviction of keys.
#[cfg_attr(not(feature = "proxy"), expect(dead_code))]
pub(crate) fn exempt_thread() {
    if_jemalloc!(exempt::enter());
}

/// Like [`exempt_thread`], for a part of a thread's work.
#[derive(Clone, Copy)]
#[cfg_attr(not(feature = "proxy"), allow(dead_code))]
pub(crate) struct Exemption {
    #[cfg(feature = "jemalloc")]
    arena: Option<exempt::Arena>,
}

#[cfg_attr(not(feature = "proxy"), allow(dead_code))]
impl Exemption {
    pub(crate) fn new() -> Self {
        Self {
            #[cfg(feature = "jemalloc")]
            arena: if_jemalloc!(exempt::Arena::get(), None),
        }
    }

    /// Returns `false` if the program's allocator counts the allocations nonetheless.
    pub(crate) fn is_effective(self) -> bool {
        if_jemalloc!(self.arena.is_none_or(global::is_installed), true)
    }

    /// Exempts the allocations of `work`. Free them in such a call too, or the thread's cache
    /// reuses them for data that should count.
    pub(crate) fn apply<R>(self, work: impl FnOnce() -> R) -> R {
        #[cfg(feature = "jemalloc")]
        if let Some(arena) = self.arena {
            return global::with_arena(arena, work);
        }
        work()
    }
}

/// Enables or disables the allocator's background threads, which return memory to the OS.
#[cfg_attr(not(feature = "jemalloc"), allow(unused_variables))]
pub(crate) fn work_in_background(enabled: bool) {
    if_jemalloc!(jemalloc::work_in_background(enabled));
}

/// Reads jemalloc's memory statistics. The name of each statistic is resolved on first use and then
/// cached.
#[derive(Default)]
pub(crate) struct Probe(#[cfg(feature = "jemalloc")] std::cell::OnceCell<jemalloc::Probe>);

impl Probe {
    /// Returns the allocator's memory statistics, without the resident set size. Blocks in
    /// jemalloc's thread caches are counted as free memory.
    pub(crate) fn read(&self) -> MemoryStats {
        flush_thread_cache();
        if_jemalloc!(self.0.get_or_init(jemalloc::Probe::new).read(), None).unwrap_or_default()
    }
}

#[cfg(feature = "jemalloc")]
mod jemalloc {
    use std::ffi::{CStr, c_char};

    use shoal_core::MemoryStats;
    use tikv_jemalloc_ctl::{arenas, background_thread, epoch, epoch_mib, raw, stats, stats_print};

    use super::mallctl::{self, Control, Number};

    /// The jemalloc statistic for the bytes in thread caches, which jemalloc counts as allocated.
    /// The arena index 4096 selects the sum of all arenas.
    const CACHED: &str = "stats.arenas.4096.tcache_bytes\0";

    pub(super) struct Probe(Option<StatNames>);

    struct StatNames {
        epoch: epoch_mib,
        allocated: stats::allocated_mib,
        active: stats::active_mib,
        resident: stats::resident_mib,
    }

    impl Probe {
        pub(super) fn new() -> Self {
            let names = || {
                Some(StatNames {
                    epoch: epoch::mib().ok()?,
                    allocated: stats::allocated::mib().ok()?,
                    active: stats::active::mib().ok()?,
                    resident: stats::resident::mib().ok()?,
                })
            };
            Self(names())
        }

        pub(super) fn read(&self) -> Option<MemoryStats> {
            let names = self.0.as_ref()?;
            // jemalloc refreshes its statistics only when the epoch advances.
            names.epoch.advance().ok()?;
            let cached: usize = mallctl::read(CACHED).unwrap_or(0);
            let mut stats = MemoryStats {
                allocated: names.allocated.read().ok()?.saturating_sub(cached) as u64,
                active: names.active.read().ok()? as u64,
                resident: names.resident.read().ok()? as u64,
                ..MemoryStats::default()
            };
            super::exempt::subtract(&mut stats);
            let slabs = shoal_slab::stats();
            stats.allocated += slabs.allocated as u64;
            stats.active += slabs.active as u64;
            stats.resident += slabs.resident as u64;
            Some(stats)
        }
    }

    pub(super) fn name() -> String {
        let text = text(b"version".to_vec()).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let number = text.split('-').next().unwrap_or_default();
        format!("jemalloc-{number}")
    }

    /// Releases all unused pages by briefly setting the decay times to zero.
    pub(super) fn purge() -> Result<(), String> {
        shoal_slab::release_free_pages();
        let count = arenas::narenas::read().map_err(|error| error.to_string())?;
        for arena in 0..count {
            for what in ["dirty_decay_ms", "muzzy_decay_ms"] {
                let name = format!("arena.{arena}.{what}\0");
                // The read fails for an arena that no thread has used yet. Skip such arenas.
                if let Some(before) = mallctl::read::<isize>(&name) {
                    mallctl::write(&name, 0_isize);
                    mallctl::write(&name, before);
                }
            }
        }
        Ok(())
    }

    /// Flushes the thread cache by disabling and re-enabling it.
    pub(super) fn flush_thread_cache() {
        use_thread_cache(false);
        use_thread_cache(true);
    }

    /// Enables or disables the calling thread's caches. Disabling them flushes them.
    pub(super) fn use_thread_cache(enabled: bool) {
        shoal_slab::set_thread_cache(enabled);
        mallctl::write("thread.tcache.enabled\0", enabled);
    }

    /// Enables or disables jemalloc's background threads. Ignores failure, because without them
    /// jemalloc releases unused pages during allocation calls.
    pub(super) fn work_in_background(enabled: bool) {
        let _ = background_thread::write(enabled);
    }

    pub(super) fn report() -> Result<String, String> {
        let mut text = Vec::new();
        stats_print::stats_print(&mut text, stats_print::Options::default())
            .map_err(|error| error.to_string())?;
        let slabs = shoal_slab::stats();
        Ok(format!(
            "{}Key slabs: allocated: {}, active: {}, resident: {}\n",
            String::from_utf8_lossy(&text),
            slabs.allocated,
            slabs.active,
            slabs.resident
        ))
    }

    /// Returns the value of a 64-bit, 32-bit or boolean jemalloc control (`mallctl`), and sets it
    /// if `value` is given. Rejects controls that may hold pointers, or that concern threads.
    pub(super) fn control(mut name: Vec<u8>, value: Option<i64>) -> Result<i64, String> {
        name.push(0);
        let name = str::from_utf8(&name).ok();
        let name = &(name.filter(|name| !name.contains("thread")))
            .and_then(Control::new)
            .ok_or("No such file or directory")?;
        // Find the control's type by trying each one. A read fails unless the size of the type
        // matches.
        let swapped = if name.read::<u64>().is_ok() {
            swap(name, value.map(i64::cast_unsigned)).map(u64::cast_signed)
        } else if name.read::<u32>().is_ok() {
            swap(name, value.map(|value| value as u32)).map(i64::from)
        } else {
            swap(name, value.map(|value| value != 0)).map(i64::from)
        };
        swapped.map_err(|error| error.to_string())
    }

    /// Reads a jemalloc control of string type. Allows only names that are known to hold a non-null
    /// string.
    pub(super) fn text(mut name: Vec<u8>) -> Result<Vec<u8>, String> {
        const KNOWN: [&[u8]; 7] = [
            b"version",
            b"config.malloc_conf",
            b"opt.metadata_thp",
            b"opt.dss",
            b"opt.percpu_arena",
            b"opt.junk",
            b"opt.thp",
        ];
        if !KNOWN.contains(&name.as_slice()) {
            return Err("No such file or directory".to_owned());
        }
        name.push(0);
        // SAFETY: each of these controls holds a pointer to a static C string.
        let text = unsafe { raw::read::<*const c_char>(&name).map(|text| CStr::from_ptr(text)) };
        Ok(text.map_err(|error| error.to_string())?.to_bytes().to_vec())
    }

    /// Returns the current value of a jemalloc control, and replaces it if `new` is given.
    fn swap<T: Number>(name: &Control<'_>, new: Option<T>) -> tikv_jemalloc_ctl::Result<T> {
        let old = name.read()?;
        new.map_or(Ok(()), |new| name.write(new))?;
        Ok(old)
    }
}
