//! Turns off the fake stacks of AddressSanitizer, for the targets that start many nodes.
//!
//! To detect a use after return, the sanitizer gives each script's stack a *fake stack*, and never
//! frees it. Each input starts several nodes, so that would add about 5 MB per input.

/// Returns the default options of AddressSanitizer.
// The replay tests link all targets into one program, which cannot define the symbol twice.
#[cfg(not(test))]
#[unsafe(no_mangle)]
extern "C" fn __asan_default_options() -> *const core::ffi::c_char {
    c"detect_stack_use_after_return=0".as_ptr()
}
