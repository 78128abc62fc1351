//! Fuzzes the parsers with which `shoal backup` and `shoal restore` read
//! [S3 replies and credentials files](s3), and [manifests](manifests).
//!
//! Each parser receives the input itself, and a generated text whose meaning is known.
//!
//! The target includes the files of the parsers, because `shoal-tools` needs a runtime.
#![no_main]
#![allow(
    dead_code,
    reason = "the target uses only a part of the included files"
)]

#[path = "../../shared/draw.rs"]
mod draw;
mod manifests;
mod s3;
pub(crate) mod store;

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let draw = &mut draw::Draw::new(data);
    s3::check(data, draw);
    manifests::check(data, draw);
});
