//! The I/O threads (`io-threads`), which read, write and encrypt for clients.
//!
//! Each connection belongs to one [worker]. If the data plane is free, the worker executes a batch
//! [inline](mod@inline). Otherwise the data thread executes it and returns it with the replies.
//!
//! Both queues are bounded by credit. A worker has a few batches, and stops reading while the data
//! thread holds them all. At most one [`WINDOW`] of a client's output is in transit. The rest stays
//! in the data plane, which counts both parts toward the output buffer limit.
//!
//! The number of active workers follows the load ([`scaling`]). A connection migrates to its
//! assigned worker when it next has output: the old worker reports it, and the data thread pauses
//! its output, requests the connection, and passes it to the new worker.
//!
//! Replica connections migrate to the data thread in the same way. That thread writes the AOF and
//! the replication stream before it sends replies to the workers, so a write is never acknowledged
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

pub(crate) use inline::{InlineExecutor, Notifier};
pub(crate) use pool::{IoThreads, serve};

/// Maximum bytes of a client's output that are in transit to its worker or buffered there.
const WINDOW: usize = 1024 * 1024;

/// A message from a worker to the data thread.
enum Report {
    /// Client input to execute.
    Batch(Batch),
    Progress(ClientId, Progress),
    /// The worker's recent CPU usage, in percent.
    Load(usize),
    /// The client is assigned to another worker and should migrate.
    Misplaced(ClientId),
    /// The response to [`Part::Leave`]. `None` means that the connection stays.
    Left(ClientId, Option<MovedConnection>),
    /// A connection has completed its TLS handshake and awaits admission.
    Secured(Box<dyn ClientStream>, PeerInfo),
}

/// A message from the data thread to a worker.
enum Order {
    /// Serve the connection of an admitted client.
    Serve(ClientId, std::net::TcpStream),
    /// Perform the TLS handshake for a new connection.
    Handshake(std::net::TcpStream, PeerInfo, Permit),
    /// Take over a connection after [`Report::Secured`] or [`Report::Left`].
    Adopt(ClientId, MovedConnection),
    /// The number of active workers.
    ActiveCount(usize),
    /// The value of the option `io-uring`.
    UseRing(bool),
    /// Output and instructions for clients, and an executed batch to reuse.
    Answer(Vec<(ClientId, Part)>, Option<Batch>),
}

/// Output or an instruction for one client.
enum Part {
    Output(Bytes),
    Close(Close),
    /// Disable `TCP_NODELAY`.
    MergeWrites,
    /// Release the connection for migration to the worker with this runtime.
    Leave(Handle),
    /// Release the connection to the data thread, but only if it has no unsent output.
    LeaveWithoutBacklog(Handle),
}

/// A migrating connection, already registered with the runtime of its destination.
struct MovedConnection {
    stream: Box<dyn ClientStream>,
    backlog: Backlog,
}
