#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod bridge;
mod builder;
mod client;
mod cluster;
mod config;
mod convergence;
mod driver;
mod error;
mod formation;
mod migration;
mod node;
mod open_slot;
mod port;
mod request;
mod setup;
mod standalone;
mod topology;

pub use builder::Builder;
pub use cluster::TestCluster;
pub use error::{Error, ErrorKind};
pub use node::Node;

// The crate that defines extensions, and the type that appears in the public API.
pub use shoal_sim::{Extensions, shoal_keyspace};

/// Returns the hash slot of a key, as `CLUSTER KEYSLOT` does.
///
/// ```
/// assert_eq!(shoal_test_cluster::slot_of("foo"), 12182);
/// ```
#[must_use]
pub fn slot_of(key: impl AsRef<[u8]>) -> u16 {
    shoal_slots::Slot::of_key(key.as_ref()).get()
}
