//! Compares Shoal with Valkey on random commands, with databases, transactions, scripts and slots.
//!
//! `shoal_testkit::differential` lists the environment variables that control a run.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test talks to processes, and may fail"
)]
#![allow(dead_code, reason = "the `core` tests use the rest of `support`")]

#[path = "../core/support/mod.rs"]
mod support;

mod sessions;
