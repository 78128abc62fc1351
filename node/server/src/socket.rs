//! Connections over TCP: accepting, dialing and socket options.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use shoal_platform::error_text;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpSocket, TcpStream, lookup_host};

use crate::log;

/// Delay after a failed `accept`, which usually means that descriptors are exhausted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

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

/// Connects to `host`, from `source` (`bind-source-addr`) if that address can be bound. Tries each
/// address of the host, and returns the last error if all fail.
pub(crate) async fn connect(
    host: &str,
    port: u16,
    source: Option<IpAddr>,
) -> io::Result<TcpStream> {
    let Some(source) = source else {
        return TcpStream::connect((host, port)).await;
    };
    let mut result = Err(io::ErrorKind::AddrNotAvailable.into());
    for target in lookup_host((host, port)).await? {
        result = match bind_source(source, target) {
            Ok(socket) => socket.connect(target).await,
            Err(_) => TcpStream::connect(target).await,
        };
        if result.is_ok() {
            break;
        }
    }
    result
}

fn bind_source(source: IpAddr, target: SocketAddr) -> io::Result<TcpSocket> {
    let socket = match target {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.bind(SocketAddr::new(source, 0))?;
    Ok(socket)
}

/// Sets `TCP_NODELAY`, and enables TCP keepalive if `keepalive` is given.
pub(crate) fn tune(stream: &TcpStream, keepalive: Option<Duration>) {
    let socket = SockRef::from(stream);
    // Ignore errors. Setting an option fails only on a dead connection, which the first read will
    // detect.
    let _ = socket.set_tcp_nodelay(true);
    if let Some(period) = keepalive {
        let interval = (period / 3).max(Duration::from_secs(1));
        let probes = TcpKeepalive::new()
            .with_time(period)
            .with_interval(interval)
            .with_retries(3);
        let _ = socket.set_tcp_keepalive(&probes);
    }
}
