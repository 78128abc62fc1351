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

#[path = "../../../keyspace/tests/differential/arguments.rs"]
mod arguments;
#[path = "../../../keyspace/tests/differential/conditions.rs"]
mod conditions;
#[path = "../../../keyspace/tests/differential/family.rs"]
mod family;
#[path = "../../../keyspace/tests/differential/fields.rs"]
mod fields;
#[path = "../../../keyspace/tests/differential/replies.rs"]
mod replies;
#[path = "../../../keyspace/tests/differential/server.rs"]
mod server;
#[path = "../core/support/mod.rs"]
mod support;

mod sessions;
