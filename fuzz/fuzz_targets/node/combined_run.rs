//! Fuzzes the setups and the schedules of the simulator's runs.
//!
//! The first byte selects [`CombinedRun`] or another preset, and the rest selects its options, its
//! faults and its operations. All checks of the preset must pass.
#![no_main]

#[path = "../shared/fake_stacks.rs"]
mod fake_stacks;

use libfuzzer_sys::fuzz_target;
use shoal_sim::CombinedRun;

fuzz_target!(|data: &[u8]| {
    let outcome = CombinedRun::run_bytes(data);
    if let Err(error) = outcome.result {
        panic!("{}\n{error}", outcome.log);
    }
});
