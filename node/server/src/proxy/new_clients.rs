//! The way of new connections to `proxy-port` while the data plane serves them.

use std::collections::VecDeque;
use std::net::TcpStream;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::Notify;

use crate::context::lock;

/// The most clients that wait for the data thread to accept them. Further ones are closed.
const SOCKETS_MAX: usize = 16 * 1024;

/// A queue from the proxy's thread to the data thread. If the data thread hangs, the proxy takes the
/// clients back, because it can reach the next primary by itself.
#[derive(Default)]
pub(crate) struct NewClients {
    are_taken: AtomicBool,
    /// The time from which the data thread counts as hung.
    hung_at: Mutex<Option<Instant>>,
    sockets: Mutex<VecDeque<TcpStream>>,
    added: Notify,
}

impl NewClients {
    pub(super) fn set_taken(&self, are_taken: bool) {
        self.are_taken.store(are_taken, Ordering::Relaxed);
    }

    /// Records that the data thread runs. It counts as hung unless it does so again within `patience`.
    pub(super) fn note_progress(&self, patience: Duration) {
        *lock(&self.hung_at) = Instant::now().checked_add(patience);
    }

    fn is_hung(&self) -> bool {
        lock(&self.hung_at).is_some_and(|at| at <= Instant::now())
    }

    pub(super) fn are_taken(&self) -> bool {
        self.are_taken.load(Ordering::Relaxed) && !self.is_hung()
    }

    pub(super) fn add(&self, socket: TcpStream) {
        let mut sockets = lock(&self.sockets);
        if sockets.len() < SOCKETS_MAX {
            sockets.push_back(socket);
            self.added.notify_one();
        }
    }

    /// Removes and returns a connection that waits for a hung data thread.
    pub(super) fn take_back(&self) -> Option<TcpStream> {
        let mut sockets = lock(&self.sockets);
        let is_stuck = !sockets.is_empty() && self.is_hung();
        is_stuck.then(|| sockets.pop_front())?
    }

    /// Waits for the next connection.
    pub(crate) async fn next(&self) -> TcpStream {
        loop {
            if let Some(socket) = lock(&self.sockets).pop_front() {
                return socket;
            }
            self.added.notified().await;
        }
    }
}
