//! Fuzzes a simulated cluster of up to four nodes with every command and with faults.
//!
//! The start of the input selects the options and the faults, and the rest selects the commands.
//! All checks of [`CommandRun`] must pass.
#![no_main]

#[path = "../shared/fake_stacks.rs"]
mod fake_stacks;

use libfuzzer_sys::fuzz_target;
use shoal_sim::CommandRun;

fuzz_target!(|data: &[u8]| {
    let outcome = CommandRun::run_bytes(data);
    if let Err(error) = outcome.result {
        panic!("{}\n{error}", outcome.log);
    }
});
