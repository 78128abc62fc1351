//! Tests of the append-only file, with captures of Redis and with generated logs.

#![allow(clippy::unwrap_used, reason = "tests report failures by panicking")]

mod common;

mod captures;
mod checksums;
mod log;
