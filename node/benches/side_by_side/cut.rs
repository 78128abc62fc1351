//! A wire between a replica and its primary that can be cut.

use std::io;
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// Carries bytes from its own port to another one until it is dropped.
pub(crate) struct Wire {
    port: u16,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    cut: bool,
    /// Both ends of every connection.
    ends: Vec<TcpStream>,
}

impl Wire {
    /// Begins to listen on a port of its own.
    pub(crate) fn lay(target: u16) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let port = listener.local_addr()?.port();
        let state = Arc::new(Mutex::new(State::default()));
        let shared = state.clone();
        // It ends with the process: no node dials any more.
        thread::spawn(move || {
            for caller in listener.incoming().flatten() {
                // A client that cannot be served sees the end of the connection, and calls again.
                let _ = join(caller, target, &shared);
            }
        });
        Ok(Self { port, state })
    }

    /// Where to connect to.
    pub(crate) const fn port(&self) -> u16 {
        self.port
    }

    /// Cuts the wire, does something meanwhile, and mends it when the time is over.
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
            // It may be closed already.
            let _ = end.shutdown(Shutdown::Both);
        }
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        self.set_cut(true);
    }
}

/// Joins a caller with the target, unless the wire is cut.
fn join(caller: TcpStream, target: u16, state: &Mutex<State>) -> io::Result<()> {
    let mut state = state.lock().unwrap_or_else(PoisonError::into_inner);
    if state.cut {
        return Ok(());
    }
    let called = TcpStream::connect((Ipv4Addr::LOCALHOST, target))?;
    state
        .ends
        .extend([caller.try_clone()?, called.try_clone()?]);
    carry(caller.try_clone()?, called.try_clone()?);
    carry(called, caller);
    Ok(())
}

/// Carries bytes one way until the end.
fn carry(mut from: TcpStream, mut to: TcpStream) {
    thread::spawn(move || {
        // A cut is no error.
        let _ = io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Both);
    });
}
