//! The reads and writes of one connection.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use shoal_platform::net::has_undelivered;
#[cfg(feature = "tls")]
use shoal_platform::tls;
use shoal_proxy::{ConnectionId, Instant, Proxy};
use tokio::io::{AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::task::AbortHandle;

use crate::Transport;
use crate::task::wake_after_others;

/// The maximum number of bytes written to a connection before the others are served.
pub(crate) const WRITE_MAX: usize = 256 << 10;
/// The interval at which a closed connection checks for delivery, which no event reports.
const DELIVERY_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) enum Stream {
    Connecting(AbortHandle),
    Tcp(TcpStream),
    #[cfg(feature = "tls")]
    Tls(tls::Stream),
    /// An in-memory connection to the node in which the server runs.
    Pipe(Box<dyn Transport>),
}

impl Stream {
    /// Registers the socket with the current runtime. After an error, the stream is unchanged.
    pub(crate) fn register(&mut self) -> io::Result<()> {
        if let Some(socket) = self.tcp_mut() {
            *socket = TcpStream::from_std(socket.as_fd().try_clone_to_owned()?.into())?;
        }
        Ok(())
    }

    pub(crate) fn local_address(&mut self) -> Option<SocketAddr> {
        self.tcp_mut()?.local_addr().ok()
    }

    /// Starts to close the connection, and returns whether nothing is left to deliver.
    pub(crate) fn begin_close(&mut self) -> bool {
        let is_flushed = match self {
            Self::Connecting(attempt) => {
                attempt.abort();
                true
            }
            Self::Tcp(_) | Self::Pipe(_) => true,
            #[cfg(feature = "tls")]
            Self::Tls(stream) => {
                let (stream, waker): (Pin<&mut dyn Transport>, _) =
                    (Pin::new(stream), Waker::noop());
                stream
                    .poll_shutdown(&mut Context::from_waker(waker))
                    .is_ready()
            }
        };
        is_flushed && !self.has_undelivered()
    }

    /// Keeps the socket open until its last bytes have arrived. The kernel answers any input on a
    /// closed socket with a reset, and then discards them.
    pub(crate) async fn finish_close(mut self) {
        if let Some(mut stream) = self.transport() {
            _ = stream.shutdown().await;
        }
        while self.has_undelivered() {
            tokio::time::sleep(DELIVERY_INTERVAL).await;
        }
    }

    fn has_undelivered(&mut self) -> bool {
        self.tcp_mut().is_some_and(|socket| has_undelivered(socket))
    }

    /// Returns the socket, also if TLS runs over it.
    fn tcp_mut(&mut self) -> Option<&mut TcpStream> {
        match self {
            Self::Connecting(_) | Self::Pipe(_) => None,
            Self::Tcp(socket) => Some(socket),
            #[cfg(feature = "tls")]
            Self::Tls(stream) => Some(match stream {
                tls::Stream::Plain(socket) => socket,
                tls::Stream::Client(stream) => stream.get_mut().0,
                tls::Stream::Server(stream) => stream.get_mut().0,
            }),
        }
    }

    pub(crate) fn transport(&mut self) -> Option<Pin<&mut dyn Transport>> {
        match self {
            Self::Connecting(_) => None,
            Self::Tcp(stream) => Some(Pin::new(stream)),
            #[cfg(feature = "tls")]
            Self::Tls(stream) => Some(Pin::new(stream)),
            Self::Pipe(stream) => Some(Pin::new(stream.as_mut())),
        }
    }
}

pub(crate) struct Connection {
    pub(crate) id: ConnectionId,
    pub(crate) stream: Stream,
    /// Adds the connection to the list of ready connections.
    pub(crate) waker: Waker,
    /// Whether the socket is registered with the host's runtime.
    pub(crate) is_at_host: bool,
    pub(crate) is_paused: bool,
    /// Whether the input has ended.
    has_ended: bool,
    /// Whether a write has failed. The proxy learns that only after the input that has already
    /// arrived, which may contain replies or the reason.
    is_broken: bool,
    /// Whether output is waiting for the connection to become ready.
    pub(crate) is_blocked: bool,
    pub(crate) in_read_queue: bool,
    pub(crate) in_write_queue: bool,
}

impl Connection {
    pub(crate) const fn new(id: ConnectionId, stream: Stream, waker: Waker) -> Self {
        Self {
            id,
            stream,
            waker,
            is_at_host: false,
            is_paused: false,
            has_ended: false,
            is_broken: false,
            is_blocked: false,
            in_read_queue: false,
            in_write_queue: false,
        }
    }

    pub(crate) const fn wants_input(&self) -> bool {
        !self.is_paused && !self.has_ended
    }

    /// Returns the socket if io_uring can use it.
    pub(crate) const fn socket(&self) -> Option<&TcpStream> {
        match &self.stream {
            Stream::Tcp(socket) if !self.is_broken => Some(socket),
            _ => None,
        }
    }

    /// Passes at most one `buffer` of input to the proxy, beginning with `start`, which has already
    /// been read. A pipeline that the proxy gets in two pieces would take two round trips.
    pub(crate) fn read(
        &mut self,
        proxy: &mut Proxy,
        now: Instant,
        start: &[u8],
        buffer: &mut [u8],
    ) {
        let wants_input = self.wants_input();
        let Some(mut stream) = self.stream.transport().filter(|_| wants_input) else {
            return;
        };
        let (cx, mut input) = (&mut Context::from_waker(&self.waker), ReadBuf::new(buffer));
        input.put_slice(start);
        // After a short read, tokio returns `Pending` without a system call, unless the peer has
        // closed the connection.
        let end = loop {
            let before = input.filled().len();
            if input.remaining() == 0 {
                wake_after_others(cx);
                break None;
            }
            match stream.as_mut().poll_read(cx, &mut input) {
                Poll::Ready(Ok(())) if input.filled().len() > before => {}
                Poll::Ready(end) => break Some(end),
                Poll::Pending => break self.is_broken.then_some(Ok(())),
            }
        };
        if !input.filled().is_empty() {
            proxy.handle_input(now, self.id, input.filled());
        }
        let Some(end) = end else { return };
        self.has_ended = true;
        // Many TLS clients omit `close_notify`. A truncated command is never executed anyway.
        let is_orderly = end
            .err()
            .is_none_or(|it| it.kind() == io::ErrorKind::UnexpectedEof);
        if is_orderly && !self.is_broken {
            proxy.handle_end_of_input(now, self.id);
        } else {
            proxy.handle_closed(now, self.id);
        }
    }

    /// Writes the proxy's output, but at most [`WRITE_MAX`] bytes.
    pub(crate) fn write(&mut self, proxy: &mut Proxy, now: Instant) {
        let mut budget = WRITE_MAX;
        let is_encrypted = !matches!(self.stream, Stream::Tcp(_) | Stream::Pipe(_));
        self.is_blocked = !self.is_broken;
        let Some(mut stream) = self.stream.transport().filter(|_| !self.is_broken) else {
            return;
        };
        let cx = &mut Context::from_waker(&self.waker);
        let has_failed = loop {
            let output = proxy.output(self.id);
            if output.is_empty() {
                match stream.poll_flush(cx) {
                    Poll::Ready(result) => break result.is_err(),
                    Poll::Pending => return,
                }
            }
            let offered = output.len().min(budget);
            if offered == 0 {
                return wake_after_others(cx);
            }
            match stream.as_mut().poll_write(cx, &output[..offered]) {
                Poll::Ready(Ok(len @ 1..)) => {
                    budget -= len;
                    proxy.consume_output(now, self.id, len);
                }
                Poll::Ready(_) => {
                    // TLS can fail after it has sent some of the bytes. The proxy must not send
                    // those elsewhere.
                    if is_encrypted {
                        proxy.consume_output(now, self.id, offered);
                    }
                    break true;
                }
                Poll::Pending => return,
            }
        };
        (self.is_blocked, self.is_broken) = (false, has_failed);
        if has_failed && self.has_ended {
            proxy.handle_closed(now, self.id);
        } else if has_failed {
            wake_after_others(cx);
        }
    }
}
