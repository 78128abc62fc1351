//! Tests of the parsers and the encoder. `limits.rs` is a separate executable, because it replaces
//! the allocator.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "tests report failures by panicking"
)]

mod ahead;
mod features;
mod replies;
mod requests;
