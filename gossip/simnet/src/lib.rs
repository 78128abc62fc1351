#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod compat;
mod conn;
mod faults;
mod host;
mod links;
mod network;
mod queue;
mod table;

pub use conn::{ConnId, Transport};
pub use faults::Faults;
pub use host::HostId;
pub use network::{Arrival, Network};

// The crates that appear in the public API, and their most used types.
pub use shoal_slots::{self, Instant};
