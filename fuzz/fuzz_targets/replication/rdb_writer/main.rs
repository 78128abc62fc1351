//! Checks the RDB writer, and the conversion and comparison of values.
//!
//! Each input seeds calls of a `Writer`. The file must have the expected header and checksum, and
//! must contain exactly what was written, however the output was taken. Strings, numbers and module
//! values must have the encoding that Redis writes.
#![no_main]

#[path = "../../shared/draw.rs"]
mod draw;
#[path = "../generated/encodings.rs"]
mod encodings;
mod long_strings;
#[path = "../generated/module.rs"]
mod module;
#[path = "../generated/rdb_output.rs"]
mod rdb_output;
#[path = "../generated/rdb_value.rs"]
mod rdb_value;
mod session;
mod values;

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let draw = &mut draw::Draw::guided(data);
    match draw.below(60) {
        0 => long_strings::check(draw),
        1..30 => session::check(draw),
        _ => values::check(draw),
    }
});
