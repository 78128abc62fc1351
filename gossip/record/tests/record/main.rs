//! Integration tests of `shoal-record`.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::print_stderr,
    reason = "tests fail by panicking, and print the size of each search"
)]

mod agreement;
mod codec;
mod model;
mod network;
mod scenarios;
mod search;
mod sync;
