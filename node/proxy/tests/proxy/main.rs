//! Tests the safety rules and the limits of the proxy against scripted nodes.
//!
//! The keys `a`, `b` and `c` are on the nodes 0, 1 and 2.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may fail")]

mod broadcasts;
mod clients;
mod departures;
mod gaps;
mod harness;
mod holding;
mod info;
mod limits;
mod links;
mod logins;
mod order;
mod outages;
mod pressure;
mod repetition;
mod replicas;
mod script_cache;
mod scripts;
mod transactions;
mod unsharded;
mod uploads;
mod watch;

use harness::{Cluster, Driver};
use shoal_proxy::Config;

/// Starts a proxy for three nodes that know `CLIENT ORDERED`.
fn shoal() -> Driver {
    Driver::new(Cluster::new(3, true), |_| {})
}

/// Starts a proxy for three nodes that do not know `CLIENT ORDERED`.
fn redis() -> Driver {
    Driver::new(Cluster::new(3, false), |_| {})
}

/// Runs a test with and without `CLIENT ORDERED`.
fn on_both(test: impl Fn(Driver)) {
    on_both_with(|_| {}, test);
}

fn on_both_with(configure: impl Fn(&mut Config), test: impl Fn(Driver)) {
    for knows_ordered in [true, false] {
        test(Driver::new(Cluster::new(3, knows_ordered), &configure));
    }
}
