#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod admission;
mod buffer;
mod class;
mod client;
mod cluster;
mod commands;
mod config;
mod context;
mod exchange;
mod id;
mod intake;
mod link;
mod merge;
mod output;
mod profile;
mod proxy;
mod rejection;
mod request;
mod scanner;
mod scripts;
mod session;
mod stats;
mod wire;

pub use config::{Config, Order};
pub use id::ConnectionId;
pub use output::Output;
pub use proxy::Proxy;
pub use stats::Stats;

// The crates that appear in the public API, and their most used types.
pub use shoal_acl;
pub use shoal_commands::{self, Catalog};
#[doc(hidden)]
pub use shoal_relay;
pub use shoal_slots::{self, Address, Instant};
