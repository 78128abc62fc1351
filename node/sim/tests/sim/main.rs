//! Tests of whole clusters in virtual time. They share one binary to save link time.

#![allow(
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test that fails panics"
)]
#![allow(unreachable_pub, reason = "helpers are shared between modules")]

mod support;

mod cluster_databases;
mod control_plane;
mod large_values;
mod shutdown_failover;
mod slot_migration;
mod slot_stats;
mod world;
