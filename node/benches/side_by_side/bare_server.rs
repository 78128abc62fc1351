//! A server that only moves bytes: it discards each request unparsed, and sends a prepared reply.
//!
//! Its CPU time is the cost of `epoll`, `read` and `write`. It stores nothing, so unlike a real
//! server it copies only to and from buffers that are in the CPU cache.

use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::Ipv4Addr;
use std::sync::mpsc;
use std::time::Duration;

use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token};
use shoal_testkit::{Worker, uninterrupted};

use crate::parts::{cpu_time, process};

const LISTENER: Token = Token(usize::MAX);
const READ_LEN: usize = 256 << 10;
/// The interval at which an idle server checks whether it must stop.
const STOP_INTERVAL: Duration = Duration::from_millis(10);

/// A server on a thread of this process.
pub(crate) struct BareServer {
    pub(crate) port: u16,
    thread_id: u32,
    worker: Worker<io::Result<()>>,
}

impl BareServer {
    /// Starts a server that sends `reply` for every `request_len` bytes that it receives.
    pub(crate) fn start(request_len: usize, reply: Vec<u8>) -> io::Result<Self> {
        let mut listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0).into())?;
        let (port, mut poll) = (listener.local_addr()?.port(), Poll::new()?);
        (poll.registry()).register(&mut listener, LISTENER, Interest::READABLE)?;
        let (sender, thread_id) = mpsc::channel();
        let worker = Worker::start(move |is_running| {
            let _ = sender.send(process::thread_id());
            let (mut events, mut buffer) = (Events::with_capacity(256), vec![0; READ_LEN]);
            let mut clients = Vec::new();
            while is_running() {
                uninterrupted(|| poll.poll(&mut events, Some(STOP_INTERVAL)))?;
                for event in &events {
                    if event.token() == LISTENER {
                        accept(&listener, &poll, &mut clients)?;
                    } else if event.is_readable() {
                        clients[event.token().0].read(&mut buffer)?;
                    }
                }
                for event in events.iter().filter(|event| event.token() != LISTENER) {
                    clients[event.token().0].write(request_len, &reply)?;
                }
            }
            Ok(())
        });
        Ok(Self {
            port,
            thread_id: thread_id.recv().map_err(io::Error::other)??,
            worker,
        })
    }

    pub(crate) fn cpu_nanos(&self) -> io::Result<u64> {
        let nanos = cpu_time::nanos_by_thread(std::process::id())?.remove(&self.thread_id);
        nanos.ok_or_else(|| io::Error::other("the bare server has failed to start"))
    }

    pub(crate) fn stop(self) -> io::Result<()> {
        self.worker.stop()
    }
}

fn accept(listener: &TcpListener, poll: &Poll, clients: &mut Vec<Client>) -> io::Result<()> {
    while let Some((mut stream, _)) = unless_blocked(listener.accept())? {
        stream.set_nodelay(true)?;
        let interest = Interest::READABLE | Interest::WRITABLE;
        (poll.registry()).register(&mut stream, Token(clients.len()), interest)?;
        clients.push(Client {
            stream,
            received: 0,
            sent: 0,
        });
    }
    Ok(())
}

/// A connection, and the number of bytes that it has transferred.
struct Client {
    stream: TcpStream,
    received: usize,
    sent: usize,
}

impl Client {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        while let Some(len) = unless_blocked(self.stream.read(buffer))? {
            self.received += len;
            // A short read has drained the socket.
            if len < buffer.len() {
                break;
            }
        }
        Ok(())
    }

    fn write(&mut self, request_len: usize, reply: &[u8]) -> io::Result<()> {
        while let unsent @ 1.. = self.received / request_len - self.sent / reply.len() {
            let mut replies = vec![IoSlice::new(reply); unsent];
            replies[0].advance(self.sent % reply.len());
            match unless_blocked(self.stream.write_vectored(&replies))? {
                Some(len) => self.sent += len,
                None => break,
            }
        }
        Ok(())
    }
}

fn unless_blocked<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
        result => result.map(Some),
    }
}
