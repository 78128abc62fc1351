//! Checks the rules of synchronous replication in short scenarios with known answers.
//!
//! `sync_set` checks that a shard is safe and recovers. This target checks that one node acts
//! exactly when a rule requires it, with times and offsets next to each boundary. The input is only
//! a seed.
#![no_main]

#[path = "../generated/basics.rs"]
mod basics;
mod claims;
#[path = "../../shared/draw.rs"]
mod draw;
mod leader;
mod leases;
mod members;
mod roles;

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let draw = &mut draw::Draw::guided(data);
    claims::check(draw);
    leases::check(draw);
    members::check(draw);
    roles::check(draw);
});
