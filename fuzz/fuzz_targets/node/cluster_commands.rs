//! Fuzzes a simulated cluster of up to four nodes with every command and with faults.
//!
//! The start of the input selects the options and the faults, and the rest selects the commands.
//! All checks of [`CommandRun`] must pass.
#![no_main]

use libfuzzer_sys::fuzz_target;
use shoal_sim::CommandRun;

fuzz_target!(|data: &[u8]| {
    let outcome = CommandRun::run_bytes(data);
    if let Err(error) = outcome.result {
        panic!("{}\n{error}", outcome.log);
    }
});

/// Returns the default options of AddressSanitizer.
///
/// To detect a use after return, the sanitizer gives each script's stack a *fake stack*, and never
/// frees it. Each input starts several nodes, so that would add about 5 MB per input.
#[unsafe(no_mangle)]
extern "C" fn __asan_default_options() -> *const core::ffi::c_char {
    c"detect_stack_use_after_return=0".as_ptr()
}
