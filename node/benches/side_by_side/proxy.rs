//! A TCP proxy that can delay and interrupt the link between a replica and its primary.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// The number of chunks in flight in one direction.
const WINDOW: usize = 64;

/// A proxy that forwards connections to another port until it is dropped.
pub(crate) struct Proxy {
    port: u16,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    cut: bool,
    /// Both sockets of every proxied connection.
    ends: Vec<TcpStream>,
}

impl Proxy {
    /// Starts a proxy to the port `target`, listening on a free port. It adds `round_trip` to
    /// each exchange.
    pub(crate) fn start(target: u16, round_trip: Duration) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let port = listener.local_addr()?.port();
        let state = Arc::new(Mutex::new(State::default()));
        let shared = state.clone();
        // The thread is never joined. It stays idle once no node connects.
        thread::spawn(move || {
            for caller in listener.incoming().flatten() {
                // On failure the client's connection is closed, and the client reconnects.
                let _ = join(caller, target, round_trip / 2, &shared);
            }
        });
        Ok(Self { port, state })
    }

    pub(crate) const fn port(&self) -> u16 {
        self.port
    }

    /// Interrupts all connections, runs `meanwhile`, and accepts connections again after `time`.
    pub(crate) fn cut_for<R>(&self, time: Duration, meanwhile: impl FnOnce() -> R) -> R {
        let began = Instant::now();
        self.set_cut(true);
        let result = meanwhile();
        thread::sleep(time.saturating_sub(began.elapsed()));
        self.set_cut(false);
        result
    }

    fn set_cut(&self, cut: bool) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.cut = cut;
        for end in state.ends.drain(..) {
            // The socket may already be closed.
            let _ = end.shutdown(Shutdown::Both);
        }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.set_cut(true);
    }
}

/// Connects `caller` to the target, or drops it if the link is interrupted.
fn join(caller: TcpStream, target: u16, delay: Duration, state: &Mutex<State>) -> io::Result<()> {
    let mut state = state.lock().unwrap_or_else(PoisonError::into_inner);
    if state.cut {
        return Ok(());
    }
    let called = TcpStream::connect((Ipv4Addr::LOCALHOST, target))?;
    state
        .ends
        .extend([caller.try_clone()?, called.try_clone()?]);
    forward(caller.try_clone()?, called.try_clone()?, delay)?;
    forward(called, caller, delay)
}

/// Spawns the threads that copy bytes in one direction until the connection closes.
fn forward(mut from: TcpStream, mut to: TcpStream, delay: Duration) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (sender, receiver) = mpsc::sync_channel(WINDOW);
    thread::spawn(move || {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(len @ 1..) = from.read(&mut buffer)
            && sender
                .send((Instant::now() + delay, buffer[..len].to_vec()))
                .is_ok()
        {}
    });
    // Errors are expected when the link is interrupted.
    thread::spawn(move || {
        let _ = receiver.iter().try_for_each(|(due, bytes)| {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            to.write_all(&bytes)
        });
        let _ = to.shutdown(Shutdown::Both);
    });
    Ok(())
}
