//! Connections of clients, on the data thread and on I/O threads alike.
//!
//! A thread serves its clients in turns: it reads from all [`Connections`] that are ready into one [`Batch`], the plane executes the
//! batch in one call, and only then the replies are written. So the plane can prefetch for all commands at once, the system calls of
//! a turn can be made together, and a client that a reply wakes on the same processor does not empty the caches between two commands.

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
pub(crate) use data_thread::{serve, take_turns, write};
pub(crate) use stream::ClientStream;
pub(crate) use table::ClientTable;
