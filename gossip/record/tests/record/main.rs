//! Integration tests of `shoal-record`.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may fail")]

mod agreement;
mod codec;
mod model;
mod network;
mod register;
mod register_node;
mod scenarios;
mod search;
mod sync;
