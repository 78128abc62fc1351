//! `io-threads`: threads that read, decrypt, encrypt and write for clients, so that the plane is only asked to execute.
//!
//! Each connection belongs to one [worker]. If the plane is free, the worker executes a batch itself ([`visit`]). Otherwise it hands
//! the batch over: the data thread executes it, and sends the replies back with the empty batch.
//!
//! Both queues are bounded by credit. A worker has a few batches, and stops reading while the data thread has them all. A client that
//! does not read gets a [`WINDOW`] of its output ahead; the rest waits in the plane, where the output limits hold.

mod backlog;
mod pool;
mod visit;
mod worker;

use bytes::Bytes;
use shoal_core::{ClientId, PeerInfo};
use tokio::sync::OwnedSemaphorePermit;

use crate::clients::{Batch, ClientStream, Close};

pub(crate) use pool::{IoThreads, count_for, serve};
pub(crate) use visit::{Host, Visitor};

/// How much of a client's output may be on its way to the worker of its connection, or wait there.
const WINDOW: usize = 1024 * 1024;

/// What a worker tells the data thread.
enum Report {
    /// What its clients said.
    Batch(Batch),
    /// A client has taken so many bytes of what the data thread sent.
    Taken(ClientId, usize),
    /// A connection has done its TLS handshake, and wants to be served.
    Secured(Box<dyn ClientStream>, PeerInfo),
}

/// What the data thread tells a worker.
enum Order {
    /// The connection of a client that was admitted.
    Serve(ClientId, std::net::TcpStream),
    /// A connection that needs a TLS handshake first.
    Handshake(std::net::TcpStream, PeerInfo, OwnedSemaphorePermit),
    /// The client of [`Report::Secured`] was admitted.
    ServeSecured(ClientId, Box<dyn ClientStream>),
    /// The system may wait for more before it sends a little to this client.
    MergeWrites(ClientId),
    /// The value of the option `io-uring`.
    UseRing(bool),
    /// What clients get, and a batch that was executed.
    Answer(Vec<(ClientId, Part)>, Option<Batch>),
}

/// What one client gets.
enum Part {
    Output(Bytes),
    Close(Close),
}
