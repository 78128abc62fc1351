//! The utilization of jemalloc's slabs, from `experimental.utilization.batch_query`.
//!
//! jemalloc serves small allocations from *slabs*: runs of pages that are divided into equally
//! sized regions. A slab returns to the operating system only when all of its regions are free. New
//! allocations fill one slab per size class, the *current* slab, and then the oldest slab that has
//! room. Moving all allocations out of the other partly used slabs therefore packs them into the
//! oldest slabs.
//!
//! The fuzz target `jemalloc_slabs` includes this file, so it must not import from this crate.

use std::ffi::c_void;

use tikv_jemalloc_ctl::raw;
use tikv_jemalloc_sys::{MALLOCX_TCACHE_NONE, dallocx, mallocx};

/// A slab is worth emptying if at least one in this many of its regions is free.
const SPARSE: usize = 16;

/// The resolved name (MIB) of `experimental.utilization.batch_query`.
pub(super) struct Query([usize; 3]);

impl Query {
    pub(super) fn new() -> Option<Self> {
        let mut mib = [0; 3];
        raw::name_to_mib(b"experimental.utilization.batch_query\0", &mut mib).ok()?;
        Some(Self(mib))
    }

    /// Returns the utilization of the slab that contains an allocation.
    ///
    /// # Safety
    /// `start` must be the address of a live allocation of jemalloc.
    pub(super) unsafe fn slab_of(&self, mut start: *const c_void) -> Option<Slab> {
        let (mut slab, mut len) = (Slab::default(), size_of::<Slab>());
        // SAFETY: the MIB, the output and the input are valid for the lengths that are passed with
        // them, and every bit pattern is a valid `Slab`. The caller guarantees that jemalloc can
        // look up `start`.
        let status = unsafe {
            tikv_jemalloc_sys::mallctlbymib(
                self.0.as_ptr(),
                self.0.len(),
                (&raw mut slab).cast(),
                &raw mut len,
                (&raw mut start).cast(),
                size_of::<*const c_void>(),
            )
        };
        (status == 0).then_some(slab)
    }

    /// Returns whether the next allocation of this thread in that size class would use `slab`.
    /// jemalloc does not name the current slab, so this makes such an allocation.
    ///
    /// # Safety
    /// `start` must be the address of a live allocation of jemalloc, and `slab` its utilization.
    pub(super) unsafe fn is_current(&self, start: *const c_void, slab: Slab) -> bool {
        if slab.free == 0 {
            return false;
        }
        // SAFETY: the size of a region is not zero, the probe is freed once, and the caller
        // guarantees that `start` is live.
        unsafe {
            let probe = mallocx(slab.size / slab.regions, MALLOCX_TCACHE_NONE);
            if probe.is_null() {
                return true;
            }
            let is_current = self.slab_of(start).is_some_and(|now| now.free < slab.free);
            dallocx(probe, MALLOCX_TCACHE_NONE);
            is_current
        }
    }
}

/// The output of the query. A large allocation appears as a slab of one used region.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(super) struct Slab {
    pub(super) free: usize,
    pub(super) regions: usize,
    /// The size of a slab in bytes.
    pub(super) size: usize,
}

impl Slab {
    pub(super) const fn is_sparse(&self) -> bool {
        self.free > 0 && self.free * SPARSE >= self.regions
    }
}
