//! Asking the processor to fetch memory that will be needed soon.
//!
//! The hint needs `unsafe`, and has a crate of its own so that those which use it can do without.
#![no_std]
#![allow(unsafe_code)]

/// The bytes of a cache line.
const LINE: usize = 64;

/// Starts to fetch all of a thing.
#[inline]
pub fn prefetch_all<T: ?Sized>(thing: &T) {
    let start = core::ptr::from_ref(thing).cast::<u8>();
    let before = start.addr() % LINE;
    for at in (0..before + size_of_val(thing)).step_by(LINE) {
        prefetch(start.wrapping_sub(before).wrapping_add(at));
    }
}

/// Starts to fetch the cache line at an address. Only a hint: nothing is read, nothing waits, and the
/// address need not even exist.
#[inline(always)]
pub fn prefetch<T>(place: *const T) {
    #[cfg(target_arch = "x86_64")]
    {
        use core::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        // SAFETY: a prefetch never faults and changes nothing that a program can see, whatever the address.
        // The instruction is part of every x86-64 processor.
        unsafe { _mm_prefetch::<_MM_HINT_T0>(place.cast()) }
    }
    // Other processors have to do without the hint.
    #[cfg(not(target_arch = "x86_64"))]
    let _ = place;
}
