//! CPU cache prefetch hints.
//!
//! The intrinsic needs `unsafe`, so it has its own crate and its callers can forbid unsafe code.
#![no_std]
#![allow(unsafe_code)]

/// Cache line size in bytes.
const LINE: usize = 64;

/// Prefetches every cache line that `value` occupies.
#[inline]
pub fn prefetch_all<T: ?Sized>(value: &T) {
    let start = core::ptr::from_ref(value).cast::<u8>();
    let before = start.addr() % LINE;
    for at in (0..before + size_of_val(value)).step_by(LINE) {
        prefetch(start.wrapping_sub(before).wrapping_add(at));
    }
}

/// Prefetches the cache line that contains `address`. This is only a hint: it does not dereference
/// the pointer or block, and the address may be invalid.
#[inline(always)]
pub fn prefetch<T>(address: *const T) {
    #[cfg(target_arch = "x86_64")]
    {
        use core::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        // SAFETY: A prefetch never faults and has no observable effect, whatever the address. Every
        // x86-64 CPU supports the instruction.
        unsafe { _mm_prefetch::<_MM_HINT_T0>(address.cast()) }
    }
    // Prefetching is a no-op on other architectures.
    #[cfg(not(target_arch = "x86_64"))]
    let _ = address;
}
