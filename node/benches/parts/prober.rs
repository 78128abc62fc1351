//! A latency probe that sends 1000 small requests per second.
//!
//! To avoid coordinated omission, a request that was delayed by the previous reply is timed from
//! its scheduled start.

use std::io;
use std::thread;
use std::time::{Duration, Instant};

use shoal_testkit::{Connection, Worker};

const INTERVAL: Duration = Duration::from_millis(1);

pub(crate) struct Prober(Worker<io::Result<Vec<Duration>>>);

impl Prober {
    /// Starts probing with `GET`.
    pub(crate) fn start(port: u16) -> io::Result<Self> {
        Self::sending(port, &["GET", "key:000000000001"])
    }

    /// Starts probing with `request`. An error reply counts as a response.
    pub(crate) fn sending(port: u16, request: &'static [&'static str]) -> io::Result<Self> {
        let mut connection = Connection::open(port)?;
        let worker = Worker::start(move |is_running| {
            let mut latencies = Vec::new();
            let mut due = Instant::now();
            // Probe at least once, so that even a very short run has a sample.
            loop {
                latencies.push(probe(&mut connection, request, due)?);
                due += INTERVAL;
                if !is_running() {
                    return Ok(latencies);
                }
            }
        });
        Ok(Self(worker))
    }

    pub(crate) fn stop(self) -> io::Result<Latencies> {
        self.0.stop().map(Latencies::new)
    }
}

/// Sends one request at the time `due`, and returns its latency.
fn probe(connection: &mut Connection, request: &[&str], due: Instant) -> io::Result<Duration> {
    let now = Instant::now();
    let began = match due.checked_duration_since(now) {
        Some(early) => {
            thread::sleep(early);
            // Do not count oversleeping as server latency.
            Instant::now()
        }
        None => due,
    };
    connection.ask(request)?;
    Ok(began.elapsed())
}

/// Latency samples in ascending order.
pub(crate) struct Latencies {
    sorted: Vec<Duration>,
}

impl Latencies {
    pub(crate) fn new(mut samples: Vec<Duration>) -> Self {
        samples.sort_unstable();
        Self { sorted: samples }
    }

    /// Returns the latency quantile `part / 1000`, in milliseconds.
    pub(crate) fn per_mille(&self, part: usize) -> f64 {
        let rank = (self.sorted.len() * part).div_ceil(1000).max(1);
        let found = self.sorted.get(rank - 1);
        found.map_or(f64::NAN, |latency| latency.as_secs_f64() * 1000.0)
    }
}
