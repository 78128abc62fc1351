//! Tests that use a `TestCluster` through its public API and real client libraries.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may fail")]

mod clients;
mod config;
mod extensions;
mod faults;
mod lifecycle;
mod open_slots;
mod redis_cli;
mod sentinel;
mod slots;
mod standalone;
mod support;
mod voters;
