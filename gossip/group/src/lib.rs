#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![no_std]
extern crate alloc;

mod config;
mod error;
mod event;
mod group;
mod leadership;
mod links;
mod output;
mod presence;
mod start;
mod view;
mod voters;

pub use config::Config;
pub use error::StartError;
pub use event::{Event, Leader, Member};
pub use group::Group;
pub use output::Output;

// The crates that appear in the public API, and their most used types.
pub use bytes::{self, Bytes};
pub use shoal_gossip::{self, LinkId};
pub use shoal_slots::{self, Instant, NodeId, Now};
