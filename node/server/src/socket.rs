//! Connections over TCP: accepting, dialing and socket options.

use std::io;

use shoal_platform::error_text;
use shoal_platform::net::ACCEPT_PAUSE;
pub(crate) use shoal_platform::net::{UNSENT_MAX, connect, limit_unsent, tune};

use crate::log;

/// The purpose of an outbound connection, which selects the option that enables TLS.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Purpose {
    /// A replica's connection to its primary. It uses TLS if `tls-replication` is set.
    Replication,
    /// A connection to another cluster node, for the cluster bus or `MIGRATE`. It uses TLS if
    /// `tls-cluster` is set.
    Cluster,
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
