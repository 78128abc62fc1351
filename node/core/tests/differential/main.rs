//! Compares Shoal with Valkey on random commands, with databases, transactions, scripts and slots.
//!
//! The command generators and environment variables are those of the differential tests of
//! `shoal-keyspace`.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::panic,
    clippy::print_stderr,
    clippy::unwrap_used,
    reason = "a test talks to processes, and may fail"
)]
#![allow(dead_code, reason = "the keyspace's tests use the rest")]

#[path = "../../../testkit/src/differential/arguments.rs"]
mod arguments;
#[path = "../../../testkit/src/differential/conditions.rs"]
mod conditions;
#[path = "../../../testkit/src/differential/family.rs"]
mod family;
#[path = "../../../testkit/src/differential/fields.rs"]
mod fields;
#[path = "../../../testkit/src/differential/replies.rs"]
mod replies;
#[path = "../../../testkit/src/differential/server.rs"]
mod server;
#[path = "../core/support/mod.rs"]
mod support;

mod sessions;
