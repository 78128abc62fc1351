//! Independent closed-loop clients: each sends its next pipeline once its previous one completes.

use std::io;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use shoal_testkit::Connection;

use crate::load::Random;
use crate::operations::set_string;

/// The maximum wait for any reply.
const TIMEOUT: Timespec = Timespec {
    tv_sec: 30,
    tv_nsec: 0,
};

/// Returns the `SET` throughput per second of `clients` clients that run for `time`. Each writes
/// pipelines of `pipeline` commands to keys chosen at random from `keys`.
pub(crate) fn writes_per_second(
    port: u16,
    clients: usize,
    pipeline: usize,
    keys: u32,
    time: Duration,
) -> io::Result<f64> {
    let mut random = Random::default();
    let mut all = Vec::new();
    for _ in 0..clients {
        all.push(Client::start(port, pipeline, keys, &mut random)?);
    }
    let began = Instant::now();
    let mut answered = 0;
    while began.elapsed() < time {
        for index in ready(&all)? {
            if let Some(client) = all.get_mut(index) {
                answered += client.advance(pipeline, keys, &mut random)?;
            }
        }
    }
    Ok(answered as f64 / began.elapsed().as_secs_f64())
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
}

impl Client {
    fn start(port: u16, pipeline: usize, keys: u32, random: &mut Random) -> io::Result<Self> {
        let mut client = Self {
            connection: Connection::open(port)?,
            batch: Vec::new(),
            unanswered: 0,
        };
        client.send(pipeline, keys, random)?;
        Ok(client)
    }

    fn send(&mut self, pipeline: usize, keys: u32, random: &mut Random) -> io::Result<()> {
        self.batch.clear();
        for _ in 0..pipeline {
            set_string(random.next() % keys, &mut self.batch);
        }
        self.unanswered = pipeline;
        self.connection.send(&self.batch)
    }

    /// Reads and counts the available replies. Sends the next pipeline after the last reply.
    fn advance(&mut self, pipeline: usize, keys: u32, random: &mut Random) -> io::Result<usize> {
        self.connection.read_some()?;
        let answered = self.connection.take_replies(self.unanswered)?;
        self.unanswered -= answered;
        if self.unanswered == 0 {
            self.send(pipeline, keys, random)?;
        }
        Ok(answered)
    }
}
