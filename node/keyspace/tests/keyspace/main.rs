//! Keyspace tests that need no server. They compare commands with models or with recorded replies.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may fail")]

#[path = "../common/mod.rs"]
mod common;

mod command_reply;
mod eviction;
mod hash_fields;
mod large_collections;
mod lists;
mod model;
mod newer;
mod prefetch;
mod propagation;
mod random_choice;
mod rdb;
mod signals;
mod sparse_ttls;
mod streams;
