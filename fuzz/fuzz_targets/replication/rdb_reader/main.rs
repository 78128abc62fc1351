//! Checks the options of the RDB reader, and the parts of the format that depend on the version.
//!
//! Each input seeds a file or a DUMP payload, together with the items or the error that it must
//! produce. A file is read through `Reader` or through `ItemIter`.
#![no_main]

#[path = "../../shared/draw.rs"]
mod draw;
#[path = "../generated/encodings.rs"]
mod encodings;
mod file;
mod long_string;
#[path = "../generated/module.rs"]
mod module;
mod parts;
mod payload;
#[path = "../generated/rdb_output.rs"]
mod rdb_output;
mod records;
mod source;

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let draw = &mut draw::Draw::guided(data);
    file::check(draw);
    file::check_header(draw);
    payload::check(draw);
    if draw.one_in(16) {
        parts::check(draw);
    }
    if draw.one_in(32) {
        long_string::check(draw);
    }
});
