//! Tests of RDB and command-format snapshots, including those taken during concurrent writes.
#![allow(clippy::unwrap_used, reason = "tests")]

mod commands;
mod commands_at_random;
#[path = "../common/mod.rs"]
mod common;
mod model;
