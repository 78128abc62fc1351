//! Compares the cluster record, its codec and one node's part in the agreement with a model.
//!
//! The input seeds a record. The model has its own encoder, and every record, message and stored
//! state that the node produces must have exactly the model's bytes. `record` checks the safety of
//! the whole protocol instead.
#![no_main]

mod changes;
mod codec;
#[path = "../../shared/draw.rs"]
mod draw;
mod follower;
mod group;
mod leader;
mod model;

use libfuzzer_sys::fuzz_target;

use draw::Draw;

fuzz_target!(|data: &[u8]| {
    let draw = &mut Draw::guided(data);
    codec::check(draw);
    match draw.below(16) {
        0 => group::run(draw),
        1..=5 => follower::run(draw),
        _ => leader::run(draw),
    }
});
