#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod cluster;
mod node;

pub use cluster::{Event, SimCluster};
pub use shoal_simnet::{Faults, HostId, Network};
