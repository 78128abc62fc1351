//! Compares each state machine of a failover with its documented rules, one machine at a time.
//!
//! `election` checks that several nodes are safe together. This target checks that one node does
//! exactly what its inputs require, at exactly the required time. The input is only a seed.
#![no_main]

#[path = "../generated/basics.rs"]
mod basics;
mod candidate;
#[path = "../../shared/draw.rs"]
mod draw;
mod eligibility;
mod handlers;
mod manual;
mod migration;
mod timing;
mod voter;

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let draw = &mut draw::Draw::guided(data);
    timing::check_presets(draw);
    eligibility::check(draw);
    candidate::check(draw);
    voter::check(draw);
    manual::check(draw);
    migration::check(draw);
});
