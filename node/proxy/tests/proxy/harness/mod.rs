//! An in-memory driver for the proxy, and the scripted nodes behind it. The benchmark and the fuzz
//! target `proxy` include this module too.

mod cluster;
mod driver;
mod link;

pub(crate) use cluster::{Cluster, Fault, State};
pub(crate) use driver::{Driver, encode};
