#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod batcher;
mod connection;
mod connections;
mod dialer;
mod driver;
mod guest;
mod handle;
mod host;
mod listeners;
mod log;
mod options;
mod placement;
mod server;
mod task;
mod yielder;

pub use handle::Handle;
pub use options::Options;
pub use server::Server;

// Only for `shoal-server`.
#[doc(hidden)]
pub use {guest::Guest, host::Host, host::Socket, host::Transport};

// The crates that appear in the public API, and their most used types.
pub use shoal_config::{self, LogLevel};
pub use shoal_platform::audit::AuditLog;
#[cfg(feature = "tls")]
pub use shoal_platform::tokio_rustls;
pub use shoal_proxy::{self, Address, Catalog, Stats};
pub use tokio;
