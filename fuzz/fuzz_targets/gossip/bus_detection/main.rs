//! Checks exactly when one node pings, reconnects, flags PFAIL and FAIL, and serves clients.
//!
//! The input seeds one of several scenarios. The node's timer runs only when `poll_timeout` asks
//! for it, but the rules apply to every tick, so a missed deadline fails too.
#![no_main]

mod crowd;
#[path = "../harness/mod.rs"]
mod harness;
mod health;
mod liveness;
mod lost;
mod rosters;
mod watch;

use libfuzzer_sys::fuzz_target;

use harness::draw::Draw;

fuzz_target!(|data: &[u8]| {
    let mut draw = Draw::guided(data);
    match draw.below(64) {
        0 => crowd::reconnect(draw),
        1..=3 => health::coverage(draw),
        4..=11 => health::recognition(draw),
        12..=17 => lost::address(draw),
        18..=21 => lost::hostname(draw),
        22..=26 => lost::import(draw),
        27..=36 => rosters::silence(draw),
        37..=39 => rosters::revision(draw),
        40..=42 => crowd::heartbeats(draw),
        _ => liveness::run(draw),
    }
});
