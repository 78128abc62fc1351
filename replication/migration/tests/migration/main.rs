//! Tests of the migration protocol. They form one binary, which is linked only once.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may fail")]

mod common;
mod export;
mod export_link;
mod import;
mod journal;
mod message;
mod model;
mod plan;
mod search;
