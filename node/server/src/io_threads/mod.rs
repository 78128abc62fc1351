//! The I/O threads (`io-threads`), also called workers, which read, write and encrypt for clients.
//!
//! Each connection belongs to one [worker]. If the data plane is not locked, the worker executes a
//! batch of client input itself ([inline](mod@inline)). Otherwise it sends the batch to the data
//! thread, which executes it and returns it with the replies.
//!
//! Flow control bounds the traffic in both directions. A worker owns a few batch buffers, and stops
//! reading while the data thread holds them all. At most [`OUTPUT_WINDOW`] bytes of a client's
//! output are in transit to its worker or buffered there. The rest stays in the data plane, which
//! counts both amounts toward the client's output buffer limit.
//!
//! The number of active workers follows the load ([`scaling`]), and determines which worker each
//! client is assigned to. A connection migrates to its assigned worker when it next has output: the
//! old worker reports the mismatch, and the data thread pauses the client's output, requests the
//! connection, and passes it to the new worker.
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

/// Maximum bytes of one client's output that may be in transit to its I/O thread or buffered there.
/// Further output stays in the data plane until the I/O thread reports progress.
const OUTPUT_WINDOW: usize = 1024 * 1024;

/// A message from a worker to the data thread.
enum FromWorker {
    /// Client input to execute.
    Batch(Batch),
    Progress(ClientId, Progress),
    /// The worker's recent CPU usage, in percent.
    Load(usize),
    /// The client's connection should move to another I/O thread. The number of active I/O threads
    /// has changed, and clients are assigned to threads modulo that number.
    NeedsMigration(ClientId),
    /// The socket is closed. A later batch reports the disconnection, which could otherwise be a
    /// half-close.
    Closed(ClientId),
    /// The reply to [`ClientAction::Release`]. It carries the connection to migrate, or `None` if
    /// the worker keeps the connection.
    Released(ClientId, Option<MovedConnection>),
    /// A connection has completed its TLS handshake and must be registered as a client.
    HandshakeDone(Box<dyn ClientStream>, PeerInfo),
}

/// A message from the data thread to a worker.
enum ToWorker {
    /// Serve the connection of an admitted client.
    Serve(ClientId, std::net::TcpStream),
    /// Perform the TLS handshake for a new connection.
    Handshake(std::net::TcpStream, PeerInfo, Permit),
    /// Take over a connection that has just completed its TLS handshake or is migrating from
    /// another worker.
    Adopt(ClientId, MovedConnection),
    /// The number of active workers has changed. Each worker needs the new number to compute which
    /// worker a client is assigned to.
    ActiveCount(usize),
    /// Enable or disable io_uring, as set by the `io-uring` option.
    UseRing(bool),
    /// Output and instructions for the worker's clients.
    ///
    /// The optional `Batch` is input from this worker that the data thread has finished executing.
    /// It is sent back so that the worker can reuse the buffer.
    Replies(Vec<(ClientId, ClientAction)>, Option<Batch>),
}

/// A request from the data thread to an I/O thread about one client, such as writing output or
/// closing the connection.
enum ClientAction {
    Output(Bytes),
    Close(Close),
    /// Disable `TCP_NODELAY`, so that the kernel can coalesce small writes.
    MergeWrites,
    /// Stop or resume reading.
    PauseInput(bool),
    /// This many bytes of an argument are missing. Sent only while room for input is short.
    ExpectInput(usize),
    /// Give up the client's connection, so that it can migrate to another I/O thread. The `Handle`
    /// is that thread's tokio runtime.
    Release(Handle),
    /// Give up the connection, even if its input has ended, so that the proxy can continue it.
    ReleaseForProxy(Handle),
    /// Give up a replica's connection, so that it can migrate to the data thread. The I/O thread
    /// keeps the connection if it still has unsent output.
    ReleaseIfDrained(Handle),
}

/// A client connection that is moving to another thread. Its socket is already registered with that
/// thread's tokio runtime.
struct MovedConnection {
    stream: Box<dyn ClientStream>,
    backlog: Backlog,
}
