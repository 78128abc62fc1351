//! Tests of the Lua engine. `memory.rs` is a separate executable, because it replaces the allocator.

#[path = "../common/mod.rs"]
mod common;

mod boundaries;
mod cache;
mod cves;
mod hooks;
mod libraries;
mod long_strings;
mod numbers;
mod overflows;
mod sandbox;
mod time_checks;
