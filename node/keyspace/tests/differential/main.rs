//! Differential tests that compare the replies to random commands with those of a real
//! `redis-server`, in RESP2 and RESP3. Each command family has its own file.
//!
//! - `SHOAL_DIFFERENTIAL`: number of commands per family and protocol, such as 2000000.
//! - `SHOAL_SEED`: random seed.
//! - `SHOAL_REQUIRE_REAL=1`: fail instead of skipping if the server is not installed.
//! - `SHOAL_REDIS_SERVER`: the server executable. With Redis 7.0, the keyspace uses that version's
//!   encodings.
//!
//! The commands of Redis 8.8 are compared with the program `redis-server-8.8`.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::print_stderr
)]
#![allow(
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test helper that fails the test"
)]

#[path = "../../../testkit/src/differential/arguments.rs"]
mod arguments;
#[path = "../common/mod.rs"]
mod common;
mod compare;
#[path = "../../../testkit/src/differential/conditions.rs"]
mod conditions;
#[path = "../../../testkit/src/differential/family.rs"]
mod family;
#[path = "../../../testkit/src/differential/fields.rs"]
mod fields;
mod payloads;
mod propagation;
#[path = "../../../testkit/src/differential/replies.rs"]
mod replies;
#[path = "../../../testkit/src/differential/server.rs"]
mod server;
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
