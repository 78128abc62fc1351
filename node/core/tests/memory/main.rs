//! Bounds on the memory of a data plane, measured with a counting allocator.
//!
//! These tests are a separate program because they replace the global allocator.

mod allocator;
mod aof;
mod commands;
mod pool;
mod queues;
mod replies;
mod snapshots;
#[path = "../core/support/mod.rs"]
mod support;
mod units;

const MIB: usize = 1024 * 1024;
