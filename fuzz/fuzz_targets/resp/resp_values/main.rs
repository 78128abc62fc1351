//! Checks the parts of `shoal-resp` that surround its two parsers.
//!
//! Each input seeds calls of a `ReplyWriter`, numbers, frames, arguments and parser queries, whose
//! results follow from the protocol, or from the rules of C's `printf` and `strtod`.
#![no_main]

#[path = "../../shared/draw.rs"]
mod draw;
mod frames;
#[path = "../../shared/multibulk.rs"]
mod multibulk;
mod numbers;
mod requests;
mod writer;

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let draw = &mut draw::Draw::guided(data);
    frames::check(draw);
    numbers::check(draw);
    requests::check(draw);
    writer::check(draw);
});
