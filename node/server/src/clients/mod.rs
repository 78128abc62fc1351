//! Client connections, on both the data thread and the I/O threads.
//!
//! A thread reads all ready [`Connections`] into one [`Batch`], executes the batch in one call to
//! the data plane (the state machine that executes commands), and then writes the replies. Batching
//! has three benefits:
//!
//! - The data plane can prefetch the keys of all commands.
//! - Several reads or writes can share one system call.
//! - A reply may wake a client process on the same CPU, which evicts the server's data from the CPU
//!   caches. With batching, that cannot happen between two commands of a batch.

mod accept;
mod accept_pace;
mod batch;
mod connections;
mod data_thread;
mod moves;
mod read_size;
mod stream;
mod table;

#[cfg(feature = "proxy")]
pub(crate) use accept::accept_proxy_port;
pub(crate) use accept::{accept_sentinel, accept_tcp, accept_tls, accept_unix, admit, peer_info};
pub(crate) use batch::{Batch, split_at_disconnects};
pub(crate) use connections::{Close, Connections, Outputs};
pub(crate) use data_thread::{serve, serve_ready, write};
pub(crate) use moves::{finish_move, move_to_proxy};
pub(crate) use stream::ClientStream;
pub(crate) use table::ClientTable;
