//! Tests of snapshots and slot exports, including those taken during concurrent writes.
#![allow(clippy::unwrap_used, reason = "tests")]

mod commands;
#[path = "../common/mod.rs"]
mod common;
mod comparison;
mod export;
mod model;
mod queues;
mod random_commands;
