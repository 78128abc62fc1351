//! TCP sockets, and the parts of a loop that serves all connections of a thread in one task.

mod listen;
mod ready;
#[cfg_attr(not(target_os = "linux"), path = "no_ring.rs")]
mod ring;

use std::io;
use std::net::IpAddr;
use std::task::{Context, Waker};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::Interest;
use tokio::net::TcpStream;

pub use listen::{backlog, listen};
pub use ready::ReadyList;
pub use ring::Ring;
#[doc(hidden)]
pub use shoal_connect::connect_any;

/// Delay after a failed `accept`, which usually means that descriptors are exhausted.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Minimum number of sockets for which io_uring beats one system call per socket.
pub const RING_SOCKETS_MIN: usize = 3;
/// Maximum number of sockets in one call to a [`Ring`].
pub const RING_SOCKETS_MAX: usize = 128;

/// Connects to `host`, from `source` (`bind-source-addr`) if that address can be bound. If the host
/// has several addresses, the first one that answers is used.
pub async fn connect(host: &str, port: u16, source: Option<IpAddr>) -> io::Result<TcpStream> {
    shoal_connect::connect(host, port, source).await
}

/// Sets `TCP_NODELAY`, and enables TCP keepalive if `keepalive` is given.
pub fn tune(stream: &TcpStream, keepalive: Option<Duration>) {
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

/// The unsent bytes that the kernel queues for a client of a node with a memory budget.
pub const UNSENT_MAX: u32 = 128 * 1024;

/// Limits the bytes that the kernel queues beyond those in flight, or restores its default for
/// `None`. That queue can take megabytes of a container's memory, and hides a stalled reader.
pub fn limit_unsent(stream: &TcpStream, bytes: Option<u32>) {
    // Ignore a failure, which leaves the kernel's own limit.
    #[cfg(target_os = "linux")]
    let _ = SockRef::from(stream).set_tcp_notsent_lowat(bytes.unwrap_or(0));
    #[cfg(not(target_os = "linux"))]
    let _ = (stream, bytes);
}

/// Returns whether the kernel has bytes that a connected peer has yet to acknowledge. Outside
/// Linux, returns `false`.
#[doc(hidden)]
#[allow(unsafe_code, reason = "no safe wrapper has this request")]
pub fn has_undelivered(stream: &TcpStream) -> bool {
    #[cfg(target_os = "linux")]
    let len = {
        let (socket, mut len) = (std::os::fd::AsRawFd::as_raw_fd(stream), 0 as libc::c_int);
        // SAFETY: the socket is open, and the request writes one `int`, or nothing if it fails.
        unsafe { libc::ioctl(socket, libc::TIOCOUTQ, &raw mut len) };
        len
    };
    #[cfg(not(target_os = "linux"))]
    let len = 0;
    len > 0 && stream.peer_addr().is_ok()
}

/// Clears tokio's "readable" flag for a socket after an io_uring read has drained it, and registers
/// `waker` for the next input. That read bypasses tokio, so tokio cannot clear the flag itself.
///
/// The runtime must be single-threaded. Clearing the flag then cannot hide data that arrived after
/// the read, because tokio receives the event for that data only after this call.
#[inline]
pub fn wait_for_input(tcp: &TcpStream, waker: &Waker) {
    let drained = || Err::<(), _>(io::ErrorKind::WouldBlock.into());
    let _ = tcp.try_io(Interest::READABLE, drained);
    // If tokio still reports the socket as readable, the peer has closed its sending side.
    // Schedule another read to detect that EOF.
    let ready = tcp.poll_read_ready(&mut Context::from_waker(waker));
    if ready.is_ready() {
        waker.wake_by_ref();
    }
}
