#![doc = include_str!("../README.md")]

// Source files:
// - `builder.rs`, `server.rs`, `error.rs`, `cli.rs`, `local/`: the public API
// - `node.rs`, `startup.rs`, `shutdown.rs`: start and exit of a node
// - `context.rs`, `log.rs`, `working_dir.rs`: per-node state, threads and panics
// - `process/`, `allocator/`, `descriptors.rs`: process-wide settings
// - `driver.rs`, `timer.rs`, `connection.rs`: calls into a plane, its timer, and connections to
//   other servers
// - `data.rs`, `links.rs`, `options.rs`: the data thread, its links to the primary and other
//   servers, `CONFIG SET`
// - `listeners.rs`, `clients/`, `io_threads/`: client connections
// - `control.rs`, `bus.rs`, `resolver.rs`: the control thread, the cluster bus, DNS lookups
// - `proxy/`: `proxy-port`
// - `disk/`: RDB files, the AOF and nodes.conf
// - `features.rs`, `no_*.rs`: builds without the default Cargo features

mod allocator;
mod block_on;
mod builder;
mod bus;
mod bus_auth;
mod cli;
mod clients;
mod config_file;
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
mod features;
mod inbox;
mod io_threads;
mod lazyfree;
mod links;
mod listeners;
mod local;
mod log;
mod log_format;
mod logo;
mod manager;
#[cfg_attr(not(feature = "metrics"), path = "no_metrics.rs")]
mod metrics;
mod neighbors;
mod node;
mod options;
mod outbox;
mod process;
#[cfg_attr(not(feature = "proxy"), path = "no_proxy.rs")]
mod proxy;
mod repair;
mod resolver;
mod server;
mod server_thread;
mod shutdown;
mod socket;
mod startup;
mod stats;
mod syslog;
mod timer;
#[cfg_attr(not(feature = "tls"), path = "no_tls.rs")]
mod tls;
mod working_dir;

#[cfg(feature = "jemalloc")]
#[doc(hidden)]
pub use allocator::global::Allocator;
pub use builder::Builder;
pub use cli::{main, main_with_commit, main_with_extensions};
pub use error::{Exit, ShutdownError, StartError, StartErrorKind};
pub use local::{LocalClient, LocalClientError};
pub use process::{ProcessControl, hide_secret_arguments};
pub use server::{Addresses, Server};

// The crates that appear in the public API, and their most used types.
pub use shoal_config::{self, Config, FatalError};
pub use shoal_keyspace::{self, Extensions};
pub use shoal_resp::{self, Frame};
