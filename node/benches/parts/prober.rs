//! A latency probe that sends about 1000 small requests per second.
//!
//! To avoid coordinated omission, a request does not wait for the previous reply.

use std::io;
use std::sync::mpsc;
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
    pub(crate) fn sending(port: u16, request: &[&str]) -> io::Result<Self> {
        let mut connection = Connection::open(port)?;
        let mut replies = Connection::over(connection.stream().try_clone()?);
        let request = shoal_testkit::request(request);
        let worker = Worker::start(move |is_running| {
            let (sent, send_times) = mpsc::channel();
            let reader = Worker::start(move |_| {
                let latency = |sent_at: Instant| replies.receive().map(|_| sent_at.elapsed());
                send_times.into_iter().map(latency).collect()
            });
            // Probe at least once, so that even a very short run has a sample. The reader reports
            // a broken connection.
            while sent.send(Instant::now()).is_ok()
                && connection.send(&request).is_ok()
                && is_running()
            {
                thread::sleep(INTERVAL);
            }
            drop(sent);
            reader.stop()
        });
        Ok(Self(worker))
    }

    pub(crate) fn stop(self) -> io::Result<Latencies> {
        self.0.stop().map(Latencies::new)
    }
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
