//! Tests of RDB and command-format snapshots, including those taken during concurrent writes.
#![allow(clippy::unwrap_used, reason = "tests")]

mod commands;
#[path = "../common/mod.rs"]
mod common;
mod model;
mod random_commands;
