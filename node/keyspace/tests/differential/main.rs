//! Differential tests that compare the replies to random commands with those of a real
//! `redis-server`, in RESP2 and RESP3. Each command family has its own file.
//!
//! `shoal_testkit::differential` lists the environment variables that control a run.
#![allow(
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test helper that fails the test"
)]

#[path = "../common/mod.rs"]
mod common;
mod compare;
mod payloads;
mod propagation;
mod snapshots;

mod bits;
mod events;
mod generic;
mod geo;
mod hashes;
mod hyperloglog;
mod lcs;
mod lists;
mod newer;
mod redis_8_8;
mod sets;
mod sorting;
mod streams;
mod strings;
mod zsets;
