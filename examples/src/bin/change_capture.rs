//! Change data capture: connects to a primary as a replica, and prints every write.
//!
//! ```sh
//! cargo run -p shoal-examples --bin change_capture -- 127.0.0.1:7000
//! ```
//!
//! The initial RDB snapshot is discarded after its bytes are counted; `shoal-rdb` could parse it.
//! After a disconnection, the stream resumes with a partial resync if the primary's backlog allows.
#![forbid(unsafe_code)]
#![allow(clippy::print_stdout, reason = "a program that prints")]

use std::error::Error;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant as Clock, SystemTime, UNIX_EPOCH};

use bytes::BytesMut;
use shoal_replication::{Replica, ReplicaConfig, ReplicaEvent};
use shoal_slots::{Instant, Now};

/// Longest wait for input before the loop checks the replica's timers.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

fn main() -> Result<(), Box<dyn Error>> {
    let Some(primary) = std::env::args().nth(1) else {
        println!("usage: change_capture <host:port>");
        return Ok(());
    };
    let origin = Clock::now();
    // Announce port 0, because this program accepts no connections.
    let config = ReplicaConfig::new(0);
    let mut follower = Follower {
        replica: Replica::new(config, None, now(origin)?),
        primary,
        stream: None,
        snapshot_len: 0,
    };
    loop {
        follower.run_once(origin)?;
    }
}

/// Reads the clocks. The sans-IO replica receives the time only through this value.
fn now(origin: Clock) -> Result<Now, Box<dyn Error>> {
    let unix = SystemTime::now().duration_since(UNIX_EPOCH)?;
    Ok(Now {
        instant: Instant::from_micros(u64::try_from(origin.elapsed().as_micros())?),
        unix_micros: u64::try_from(unix.as_micros())?,
    })
}

/// A driver for the replica state machine, with its connection to the primary.
struct Follower {
    replica: Replica,
    primary: String,
    stream: Option<TcpStream>,
    snapshot_len: usize,
}

impl Follower {
    /// Runs one loop iteration: fires due timers, drains all outputs, and waits for input.
    fn run_once(&mut self, origin: Clock) -> Result<(), Box<dyn Error>> {
        let now = now(origin)?;
        if self
            .replica
            .poll_timeout()
            .is_some_and(|due| due <= now.instant)
        {
            self.replica.handle_timeout(now);
        }
        while let Some(event) = self.replica.poll_event() {
            self.handle_event(now, event);
        }
        while let Some(command) = self.replica.next_command(now) {
            let args = command
                .args
                .iter()
                .map(|arg| arg.escape_ascii().to_string());
            println!("[{}] {}", command.db, args.collect::<Vec<_>>().join(" "));
            self.replica.applied();
        }
        // The state machine also outputs the raw replication stream for chained replicas. This
        // program has none, so discard it.
        while self.replica.poll_stream().is_some() {}
        self.write(now);
        self.read(now);
        Ok(())
    }

    fn handle_event(&mut self, now: Now, event: ReplicaEvent) {
        match event {
            ReplicaEvent::Connect => self.connect(now),
            ReplicaEvent::Disconnect(reason) => {
                println!("# disconnected: {reason:?}");
                self.stream = None;
            }
            ReplicaEvent::SnapshotStart { .. } => self.snapshot_len = 0,
            ReplicaEvent::SnapshotBytes(bytes) => self.snapshot_len += bytes.len(),
            ReplicaEvent::SnapshotDone => {
                println!("# full resync: received {} bytes of RDB", self.snapshot_len);
                self.replica.snapshot_loaded(now, None);
            }
            ReplicaEvent::LinkUp => println!("# replicating from offset {}", self.replica.offset()),
            _ => {}
        }
    }

    fn connect(&mut self, now: Now) {
        let stream = TcpStream::connect(&self.primary);
        match stream.and_then(|stream| {
            stream
                .set_read_timeout(Some(POLL_INTERVAL))
                .map(|()| stream)
        }) {
            Ok(stream) => {
                self.stream = Some(stream);
                self.replica.handle_connected(now);
            }
            Err(error) => {
                println!("# {error}");
                self.replica.handle_closed(now);
            }
        }
    }

    fn write(&mut self, now: Now) {
        while let Some(bytes) = self.replica.poll_transmit() {
            let written = self.stream.as_mut().map(|stream| stream.write_all(&bytes));
            if !matches!(written, Some(Ok(()))) {
                self.closed(now);
            }
        }
    }

    fn read(&mut self, now: Now) {
        let Some(stream) = &mut self.stream else {
            std::thread::sleep(POLL_INTERVAL);
            return;
        };
        let mut chunk = [0; 16 * 1024];
        match stream.read(&mut chunk) {
            Ok(0) => self.closed(now),
            Ok(n) => {
                let mut bytes = BytesMut::from(chunk.get(..n).unwrap_or_default());
                self.replica.handle_bytes(now, &mut bytes);
            }
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
            Err(_) => self.closed(now),
        }
    }

    fn closed(&mut self, now: Now) {
        self.stream = None;
        self.replica.handle_closed(now);
    }
}
