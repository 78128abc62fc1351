//! A TCP proxy that can interrupt the link between a replica and its primary.

use std::io;
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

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
    /// Starts a proxy to the port `target`, listening on a free port.
    pub(crate) fn start(target: u16) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let port = listener.local_addr()?.port();
        let state = Arc::new(Mutex::new(State::default()));
        let shared = state.clone();
        // The thread is never joined. It stays idle once no node connects.
        thread::spawn(move || {
            for caller in listener.incoming().flatten() {
                // On failure the client's connection is closed, and the client reconnects.
                let _ = join(caller, target, &shared);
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
fn join(caller: TcpStream, target: u16, state: &Mutex<State>) -> io::Result<()> {
    let mut state = state.lock().unwrap_or_else(PoisonError::into_inner);
    if state.cut {
        return Ok(());
    }
    let called = TcpStream::connect((Ipv4Addr::LOCALHOST, target))?;
    state
        .ends
        .extend([caller.try_clone()?, called.try_clone()?]);
    forward(caller.try_clone()?, called.try_clone()?);
    forward(called, caller);
    Ok(())
}

/// Spawns a thread that copies bytes in one direction until the connection closes.
fn forward(mut from: TcpStream, mut to: TcpStream) {
    thread::spawn(move || {
        // Errors are expected when the link is interrupted.
        let _ = io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Both);
    });
}
