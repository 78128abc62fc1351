#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod connection;
mod error;
mod state_file;
mod tcp_group;

pub use error::Error;
pub use tcp_group::TcpGroup;

// The crates that appear in the public API, and their most used types.
pub use shoal_group::{self, Config, Event, Leader, Member, StartError};
pub use tokio;
