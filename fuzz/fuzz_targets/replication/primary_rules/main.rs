//! Compares `Primary` with a model of its documented rules.
//!
//! `psync_primary` checks the bytes that replicas receive from a long stream. This target checks
//! every reply, event, deadline and query, with all options drawn. The input is only a seed.
#![no_main]

mod backlog;
#[path = "../generated/basics.rs"]
mod basics;
mod connections;
#[path = "../../shared/draw.rs"]
mod draw;
mod echo;
mod history;
mod lag;
mod model;
#[path = "../../shared/multibulk.rs"]
mod multibulk;
mod queries;
mod replconf;
mod snapshots;
mod stamps;
mod timers;

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let draw = &mut draw::Draw::guided(data);
    model::check(draw);
    replconf::check_refusals(draw);
    match draw.below(6) {
        0 => backlog::check(draw),
        1 => backlog::check_spool(draw),
        2 => stamps::check(draw),
        _ => lag::check(draw),
    }
    if draw.one_in(32) {
        backlog::check_catch_up(draw);
    }
});
