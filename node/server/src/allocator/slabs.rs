//! The utilization of jemalloc's slabs, from `experimental.utilization.query`.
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

/// A slab is worth emptying if at least one in this many of its regions is free.
const SPARSE: usize = 16;

/// The resolved name (MIB) of `experimental.utilization.query`.
pub(super) struct Query([usize; 3]);

impl Query {
    pub(super) fn new() -> Option<Self> {
        let mut mib = [0; 3];
        raw::name_to_mib(b"experimental.utilization.query\0", &mut mib).ok()?;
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
}

/// The output of the query. A large allocation appears as a slab of one used region.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(super) struct Slab {
    /// The address of the current slab of the same arena and size class, or 0.
    current: usize,
    pub(super) free: usize,
    pub(super) regions: usize,
    /// The size of a slab in bytes.
    pub(super) size: usize,
    /// The free and the total regions of all slabs of the size class.
    _size_class: [usize; 2],
}

impl Slab {
    pub(super) const fn is_sparse(&self) -> bool {
        self.free > 0 && self.free * SPARSE >= self.regions
    }

    pub(super) fn is_current(&self, allocation: *const c_void) -> bool {
        allocation.addr().wrapping_sub(self.current) < self.size
    }
}
