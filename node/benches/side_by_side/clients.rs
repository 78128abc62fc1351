//! Independent closed-loop clients: each sends its next pipeline once its previous one completes.

use std::error::Error;
use std::io;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use shoal_testkit::Connection;

use crate::load::Random;
use crate::operations::Operation;
use crate::prober::Latencies;

/// The maximum wait for any reply.
const TIMEOUT: Timespec = Timespec {
    tv_sec: 30,
    tv_nsec: 0,
};

/// The commands that the clients send.
#[derive(Clone, Copy)]
pub(crate) struct Workload {
    pub(crate) operation: Operation,
    pub(crate) clients: usize,
    pub(crate) pipeline: usize,
    /// The number of keys, from which each command picks one at random.
    pub(crate) keys: u32,
}

/// The result of a run.
pub(crate) struct Outcome {
    pub(crate) replies: usize,
    pub(crate) elapsed: Duration,
    /// The time from sending each pipeline to reading its last reply.
    pub(crate) latencies: Latencies,
}

/// Clients that are connected, and have no command in flight.
pub(crate) struct Clients {
    all: Vec<Client>,
    workload: Workload,
    random: Random,
}

impl Clients {
    pub(crate) fn connect(port: u16, workload: Workload) -> io::Result<Self> {
        let all = (0..workload.clients).map(|_| Client::connect(port));
        Ok(Self {
            all: all.collect::<io::Result<_>>()?,
            workload,
            random: Random::default(),
        })
    }

    /// Runs for `time`, and returns the microseconds per command of each CPU clock. `clocks` reads
    /// the clocks in nanoseconds.
    pub(crate) fn cpu_per_command<const N: usize>(
        &mut self,
        time: Duration,
        mut clocks: impl FnMut() -> io::Result<[u64; N]>,
    ) -> Result<Vec<f64>, Box<dyn Error>> {
        // Warm up the caches and the branch predictor, which another server has just used.
        self.run(time / 20)?;
        let before = clocks()?;
        let replies = self.run(time)?.replies as f64;
        let micros = |(after, before): (u64, u64)| (after - before) as f64 / 1000.0 / replies;
        Ok(clocks()?.into_iter().zip(before).map(micros).collect())
    }

    /// Sends pipelines for `time`, and waits for the remaining replies.
    pub(crate) fn run(&mut self, time: Duration) -> io::Result<Outcome> {
        let (began, mut replies, mut latencies) = (Instant::now(), 0, Vec::new());
        for client in &mut self.all {
            client.send(&self.workload, &mut self.random)?;
        }
        while self.all.iter().any(|client| client.unanswered > 0) {
            for index in ready(&self.all)? {
                let client = &mut self.all[index];
                replies += client.receive()?;
                if client.unanswered == 0 {
                    latencies.push(client.sent_at.elapsed());
                    if began.elapsed() < time {
                        client.send(&self.workload, &mut self.random)?;
                    }
                }
            }
        }
        Ok(Outcome {
            replies,
            elapsed: began.elapsed(),
            latencies: Latencies::new(latencies),
        })
    }
}

/// Waits for readable connections, and returns their indices.
fn ready(all: &[Client]) -> io::Result<Vec<usize>> {
    let listening = all
        .iter()
        .map(|client| PollFd::new(client.connection.stream(), PollFlags::IN));
    let mut waiting: Vec<PollFd<'_>> = listening.collect();
    if poll(&mut waiting, Some(&TIMEOUT))? == 0 {
        return Err(io::ErrorKind::TimedOut.into());
    }
    let found = waiting.iter().enumerate();
    let found = found.filter(|(_, polled)| !polled.revents().is_empty());
    Ok(found.map(|(index, _)| index).collect())
}

struct Client {
    connection: Connection,
    batch: Vec<u8>,
    unanswered: usize,
    sent_at: Instant,
}

impl Client {
    fn connect(port: u16) -> io::Result<Self> {
        Ok(Self {
            connection: Connection::open(port)?,
            batch: Vec::new(),
            unanswered: 0,
            sent_at: Instant::now(),
        })
    }

    fn send(&mut self, workload: &Workload, random: &mut Random) -> io::Result<()> {
        self.batch.clear();
        for _ in 0..workload.pipeline {
            let key = random.next() % workload.keys;
            self.unanswered += (workload.operation.write)(key, random.next(), &mut self.batch);
        }
        self.sent_at = Instant::now();
        self.connection.send(&self.batch)
    }

    /// Reads the available replies, and returns their number.
    fn receive(&mut self) -> io::Result<usize> {
        self.connection.read_some()?;
        let answered = self.connection.take_replies(self.unanswered)?;
        self.unanswered -= answered;
        Ok(answered)
    }
}
