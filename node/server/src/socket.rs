//! Connections over TCP: accepting, dialing and socket options.

use std::io;

use shoal_platform::error_text;
use shoal_platform::net::ACCEPT_PAUSE;
pub(crate) use shoal_platform::net::{connect, tune};
use tokio::net::TcpStream;

use crate::log;

/// The unsent bytes that the kernel queues for a client of a node with a memory budget.
pub(crate) const UNSENT_MAX: u32 = 128 * 1024;

/// The purpose of an outbound connection, which selects the option that enables TLS.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Purpose {
    /// A replica's connection to its primary. It uses TLS if `tls-replication` is set.
    Replication,
    /// A connection to another cluster node, for the cluster bus or `MIGRATE`. It uses TLS if
    /// `tls-cluster` is set.
    Cluster,
}

/// Limits the bytes that the kernel queues beyond those in flight, or restores its default for
/// `None`. That queue can take megabytes of a container's memory, and hides a stalled reader.
pub(crate) fn limit_unsent(stream: &TcpStream, bytes: Option<u32>) {
    // Ignore a failure, which leaves the kernel's own limit.
    #[cfg(target_os = "linux")]
    let _ = socket2::SockRef::from(stream).set_tcp_notsent_lowat(bytes.unwrap_or(0));
    #[cfg(not(target_os = "linux"))]
    let _ = (stream, bytes);
}

/// Calls `accept` until it succeeds, and logs each failure. `peer` describes the kind of connection
/// in the log line.
pub(crate) async fn accept<T>(peer: &str, accept: impl AsyncFn() -> io::Result<T>) -> T {
    loop {
        match accept().await {
            Ok(connection) => return connection,
            Err(error) => log::warning(&format!("Error accepting {peer}: {}", error_text(&error))),
        }
        tokio::time::sleep(ACCEPT_PAUSE).await;
    }
}
