//! Keyspace tests that need no server. They compare commands with models or with recorded replies.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may fail")]

#[path = "../common/mod.rs"]
mod common;

mod command_reply;
mod defrag;
mod eviction;
mod from_primary;
mod hash_fields;
mod hidden_slots;
mod large_collections;
mod lists;
mod model;
mod newer;
mod placement;
mod prefetch;
mod propagation;
mod random_choice;
mod rdb;
mod signals;
mod slot_deletion;
mod small_collections;
mod sort_store;
mod sparse_ttls;
mod store;
mod store_events;
mod store_limit;
mod store_memory;
mod stream_claims;
mod stream_extensions;
mod streams;
