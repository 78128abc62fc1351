#![doc = include_str!("../README.md")]

mod allocator;
mod builder;
mod bus;
mod cli;
mod clients;
mod connection;
mod container;
mod context;
mod control;
mod data;
mod descriptors;
mod disk;
mod driver;
mod error;
mod fairness;
mod io_threads;
mod lazyfree;
mod links;
mod listeners;
mod log;
mod logo;
mod metrics;
mod neighbors;
mod node;
mod options;
mod outbox;
mod process;
mod resolver;
mod server;
mod server_thread;
mod shutdown;
mod socket;
mod startup;
mod stats;
mod syslog;
mod timer;
mod tls;
mod working_dir;

pub use builder::Builder;
pub use cli::main;
pub use error::{Exit, ShutdownError, StartError, StartErrorKind};
pub use process::ProcessControl;
pub use server::{Addresses, Server};

// The crates that appear in the public API, and their most used types.
pub use shoal_config::{self, Config, FatalError};
