//! Client connections, on both the data thread and the I/O threads.
//!
//! A thread reads all ready [`Connections`] into one [`Batch`], executes the batch in one call to
//! the data plane, and then writes the replies. The plane can thus prefetch keys for all commands,
//! system calls can be batched, and a local client that a reply wakes does not evict the CPU caches
//! between two commands.

mod accept;
mod batch;
mod connections;
mod data_thread;
mod ready;
#[cfg_attr(not(target_os = "linux"), path = "no_ring.rs")]
mod ring;
mod stream;
mod table;

pub(crate) use accept::{accept_tcp, accept_tls, accept_unix, admit, peer_info, serve_own};
pub(crate) use batch::Batch;
pub(crate) use connections::{Close, Connections, Outputs};
pub(crate) use data_thread::{serve, serve_ready, write};
pub(crate) use stream::ClientStream;
pub(crate) use table::ClientTable;
