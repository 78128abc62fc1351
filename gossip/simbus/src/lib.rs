#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod cluster;
mod node;

pub use cluster::{Event, SimCluster};

// The crates that appear in the public API, and their most used types.
pub use bytes::{self, Bytes};
pub use shoal_coordinator::{self, Command, Coordinator, Input, MemberEvent, Output, VoterEvent};
pub use shoal_gossip;
pub use shoal_simnet::{self, Faults, HostId, Network};
pub use shoal_slots::{self, Instant, NodeId};
