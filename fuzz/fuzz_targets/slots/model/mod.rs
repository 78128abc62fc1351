//! A model of a cluster, and a driver that connects a client to it without latency.
#![allow(
    dead_code,
    unused_imports,
    reason = "each target uses only a part of the model"
)]

mod cluster;
mod driver;
mod requests;

pub use cluster::{Cluster, Health, address, slot_of};
pub use driver::{Driver, Fault};
pub use requests::{any_write, configure, request, transaction, words};
