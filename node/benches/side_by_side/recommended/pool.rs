//! An application's connection pool, which sends each request on a connection that is free.
//!
//! The pool polls its sockets without blocking, so that its own wake-ups do not add to the latency.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::{self, Ipv4Addr};
use std::time::{Duration, Instant};

use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_testkit::{Connection, command, uninterrupted};

pub(super) const VALUE: [u8; 300] = [b'x'; 300];
/// The time without a reply after which a run fails.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Returns the name of a key. All names have the same length.
pub(super) fn key(index: u32) -> String {
    format!("key:{index:08}")
}

/// When requests are due.
#[derive(Clone, Copy)]
pub(super) enum Pace {
    /// At random times, with this mean number per second, however slow the server is.
    Fixed(u32),
    /// As soon as a connection is free, in pipelines of this length.
    Highest(usize),
}

/// What every fifth request does, on average. The others are `GET`.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Write {
    /// Another `GET`, for a server that needs requests of one length.
    None,
    Set,
    /// `SET`, pipelined with a `WAITAOF` for the primary and one replica.
    SetAndWait,
}

/// The result of a run. Latencies are in microseconds, from the time at which a request was due.
#[derive(Default)]
pub(super) struct Run {
    pub(super) requests: usize,
    pub(super) latencies: Vec<f64>,
    pub(super) write_latencies: Vec<f64>,
}

pub(super) struct Pool {
    poll: Poll,
    members: Vec<Member>,
    free: VecDeque<usize>,
    keys: u32,
    write: Write,
    rng: Pcg64Mcg,
}

/// A connection, and its last request.
struct Member {
    connection: Connection<TcpStream>,
    due: Instant,
    missing_replies: usize,
    has_written: bool,
}

impl Pool {
    pub(super) fn connect(port: u16, size: usize, keys: u32, write: Write) -> io::Result<Self> {
        let poll = Poll::new()?;
        let open = |index| {
            let stream = net::TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
            stream.set_nodelay(true)?;
            stream.set_nonblocking(true)?;
            let mut stream = TcpStream::from_std(stream);
            (poll.registry()).register(&mut stream, Token(index), Interest::READABLE)?;
            Ok(Member {
                connection: Connection::over(stream),
                due: Instant::now(),
                missing_replies: 0,
                has_written: false,
            })
        };
        Ok(Self {
            members: (0..size).map(open).collect::<io::Result<_>>()?,
            poll,
            free: (0..size).collect(),
            keys,
            write,
            rng: Pcg64Mcg::seed_from_u64(0),
        })
    }

    /// Sends the requests that are due within `duration`, and waits for their replies.
    pub(super) fn run(&mut self, pace: Pace, duration: Duration) -> io::Result<Run> {
        let (mut run, mut events) = (Run::default(), Events::with_capacity(self.members.len()));
        let start = Instant::now();
        let (mut due, mut last_reply, end) = (start, start, start + duration);
        while due < end || self.free.len() < self.members.len() {
            while due <= Instant::now().min(end)
                && let Some(index) = self.free.pop_front()
            {
                let (count, next) = match pace {
                    Pace::Fixed(rate) => (1, due + self.interval(rate)),
                    Pace::Highest(pipeline) => (pipeline, Instant::now()),
                };
                self.send(index, count, due)?;
                (run.requests, due) = (run.requests + count, next);
            }
            uninterrupted(|| self.poll.poll(&mut events, Some(Duration::ZERO)))?;
            for event in &events {
                self.receive(event.token().0, &mut run)?;
                last_reply = Instant::now();
            }
            if last_reply.elapsed() > TIMEOUT {
                return Err(ErrorKind::TimedOut.into());
            }
        }
        Ok(run)
    }

    /// Draws the time between two arrivals of a Poisson process.
    fn interval(&mut self, rate: u32) -> Duration {
        let uniform = f64::from(self.rng.next_u32().max(1)) / f64::from(u32::MAX);
        Duration::from_secs_f64(uniform.recip().ln() / f64::from(rate))
    }

    fn send(&mut self, index: usize, count: usize, due: Instant) -> io::Result<()> {
        let (member, mut out) = (&mut self.members[index], Vec::new());
        (member.due, member.missing_replies, member.has_written) = (due, count, false);
        for _ in 0..count {
            let key = key(self.rng.next_u32() % self.keys);
            if self.rng.next_u32().is_multiple_of(5) && self.write != Write::None {
                member.has_written = true;
                command(&mut out, &[b"SET", key.as_bytes(), &VALUE]);
            } else {
                command(&mut out, &["GET", &key]);
            }
        }
        if member.has_written && self.write == Write::SetAndWait {
            member.missing_replies += command(&mut out, &["WAITAOF", "1", "1", "0"]);
        }
        member.connection.send(&out)
    }

    fn receive(&mut self, index: usize, run: &mut Run) -> io::Result<()> {
        let member = &mut self.members[index];
        while member.missing_replies > 0 {
            match member.connection.read_some() {
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                result => result?,
            }
            member.missing_replies -= member.connection.take_replies(member.missing_replies)?;
            if member.missing_replies == 0 {
                let latency = member.due.elapsed().as_secs_f64() * 1e6;
                run.latencies.push(latency);
                (run.write_latencies).extend(member.has_written.then_some(latency));
                self.free.push_back(index);
            }
        }
        Ok(())
    }
}
