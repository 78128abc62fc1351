//! Tests of the client against clusters on loopback ports, and against simulated ones.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may fail")]

mod commands;
mod confirmation;
mod connecting;
mod conversion;
mod errors;
mod faults;
mod network;
mod proxy;
mod random_runs;
mod redis_adapter;
mod redis_parity;
mod scripts;
mod service;
mod subscriptions;
