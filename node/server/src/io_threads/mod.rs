//! `io-threads`: threads that read, decrypt, encrypt and write for clients, so that the plane is only asked to execute.
//!
//! Each connection belongs to one [worker]. If the plane is free, the worker executes a batch itself ([`inline`](mod@inline)). Otherwise it hands
//! the batch over: the data thread executes it, and sends the replies back with the empty batch.
//!
//! Both queues are bounded by credit. A worker has a few batches, and stops reading while the data thread has them all. A client gets
//! a [`WINDOW`] of its output ahead at most. If it does not read, the rest waits in the plane, which counts both for its limits.
//!
//! Only as many workers serve as the load needs (the [`scaling`]). A connection moves to its home in the crew when it is next answered:
//! its worker reports that it is astray, the data thread holds its output back and lets it leave, and then gives it to the other.
//!
//! Replica connections move to the data thread in the same way. That thread writes the AOF and the
//! replication stream before it sends replies to the workers, so a write is never acknowledged
//! earlier than it would be without I/O threads.

mod backlog;
mod inline;
mod pool;
mod scaling;
mod worker;

use bytes::Bytes;
use shoal_core::{ClientId, PeerInfo};
use shoal_platform::gate::Permit;
use tokio::runtime::Handle;

use crate::clients::{Batch, ClientStream, Close};
use backlog::{Backlog, Progress};

pub(crate) use inline::{Host, Visitor};
pub(crate) use pool::{IoThreads, serve};

/// How much of a client's output may be on its way to the worker of its connection, or wait there.
const WINDOW: usize = 1024 * 1024;

/// What a worker tells the data thread.
enum Report {
    /// What its clients said.
    Batch(Batch),
    /// How far a client is with its output.
    Progress(ClientId, Progress),
    /// It has used so many percent of a processor lately.
    Load(usize),
    /// A client belongs to another worker.
    Astray(ClientId),
    /// The answer to [`Part::Leave`]. Without a connection the client stays.
    Left(ClientId, Option<Traveller>),
    /// A connection has done its TLS handshake, and wants to be served.
    Secured(Box<dyn ClientStream>, PeerInfo),
}

/// What the data thread tells a worker.
enum Order {
    /// The connection of a client that was admitted.
    Serve(ClientId, std::net::TcpStream),
    /// A connection that needs a TLS handshake first.
    Handshake(std::net::TcpStream, PeerInfo, Permit),
    /// The client of [`Report::Secured`] was admitted, or that of [`Report::Left`] arrives.
    Adopt(ClientId, Traveller),
    /// How many workers serve clients.
    CrewSize(usize),
    /// The value of the option `io-uring`.
    UseRing(bool),
    /// What clients get, and a batch that was executed.
    Answer(Vec<(ClientId, Part)>, Option<Batch>),
}

/// What one client gets.
enum Part {
    Output(Bytes),
    Close(Close),
    /// The system may wait for more before it sends a little to this client.
    MergeWrites,
    /// Its connection is to go to the worker of this runtime.
    Leave(Handle),
    /// Its connection is to go to the data thread, which has no backlog for unwritten output.
    LeaveWithoutBacklog(Handle),
}

/// A connection on its way to a worker, whose runtime watches it already.
struct Traveller {
    stream: Box<dyn ClientStream>,
    backlog: Backlog,
}
