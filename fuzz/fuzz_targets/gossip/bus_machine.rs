//! Fuzzes the gossip state machine with packets from known and unknown peers, link changes,
//! timeouts and admin calls. The driver and its checks are shared with gossip's randomized test.
#![no_main]

use libfuzzer_sys::fuzz_target;

#[path = "../../../gossip/tests/gossip/common/chaos.rs"]
mod chaos;

fuzz_target!(|data: &[u8]| chaos::run(data));
