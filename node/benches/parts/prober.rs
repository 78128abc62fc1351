//! A client that asks for one small thing a thousand times a second, and notes how long each answer took.
//!
//! A question that is late because the answer before it was late counts from when it was due: a server that stands still
//! is late for every client that would have asked meanwhile.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::connection::Connection;

const BETWEEN: Duration = Duration::from_millis(1);

/// A prober at work.
pub(crate) struct Prober {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<io::Result<Vec<Duration>>>,
}

impl Prober {
    /// Begins to ask a server.
    pub(crate) fn start(port: u16) -> io::Result<Self> {
        let mut connection = Connection::open(port)?;
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = stop.clone();
        let thread = thread::spawn(move || {
            let mut latencies = Vec::new();
            let mut due = Instant::now();
            // At least once: what is quickly over is a measurement, too.
            loop {
                latencies.push(probe(&mut connection, due)?);
                due += BETWEEN;
                if stopped.load(Ordering::Relaxed) {
                    return Ok(latencies);
                }
            }
        });
        Ok(Self { stop, thread })
    }

    /// Ends it, and returns what it saw.
    pub(crate) fn stop(self) -> io::Result<Latencies> {
        self.stop.store(true, Ordering::Relaxed);
        let ended = self.thread.join();
        let mut sorted = ended.map_err(|_| io::Error::other("the prober failed"))??;
        sorted.sort();
        Ok(Latencies { sorted })
    }
}

/// Asks once.
fn probe(connection: &mut Connection, due: Instant) -> io::Result<Duration> {
    let now = Instant::now();
    let began = match due.checked_duration_since(now) {
        Some(early) => {
            thread::sleep(early);
            // That the timer woke us late is not the server's fault.
            Instant::now()
        }
        None => due,
    };
    connection.ask(&["GET", "key:000000000001"])?;
    Ok(began.elapsed())
}

/// How long the answers took, the quickest first.
pub(crate) struct Latencies {
    sorted: Vec<Duration>,
}

impl Latencies {
    /// So many of a thousand were answered within this many milliseconds.
    pub(crate) fn per_mille(&self, part: usize) -> f64 {
        let rank = (self.sorted.len() * part).div_ceil(1000).max(1);
        let found = self.sorted.get(rank - 1);
        found.map_or(f64::NAN, |latency| latency.as_secs_f64() * 1000.0)
    }
}
