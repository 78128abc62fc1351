//! Integration tests of RDB files and DUMP payloads, both valid and corrupt.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may fail")]

mod common;

mod bad;
mod bad_collections;
mod bad_streams;
mod captures;
mod features;
mod item_iter;
mod modules;
mod newer;
mod real_server;
mod real_types;
mod roundtrip;
mod slot_imports;
mod versions;
