//! The lazy-free thread, which drops large values and whole tables, and releases idle pages.

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use shoal_keyspace::LazyFreeQueue;

use crate::{allocator, context};

/// The interval at which idle pages are released. A free page stays resident for up to two of them.
const RELEASE_INTERVAL: Duration = Duration::from_secs(4);

/// A handle for passing values to the lazy-free thread, which frees them in the background.
pub(crate) struct Lazyfree {
    sender: Option<Sender<LazyFreeQueue>>,
}

impl Lazyfree {
    /// Starts the lazy-free thread on the CPUs of `cpulist`. The thread exits when the returned
    /// value is dropped.
    pub(crate) fn start(cpulist: Option<String>) -> Self {
        let (sender, receiver) = channel::<LazyFreeQueue>();
        let work = move || run(&receiver);
        let started = context::spawn_thread("lazyfree", cpulist, work);
        Self {
            sender: started.is_ok().then_some(sender),
        }
    }

    /// Frees `garbage` on the lazy-free thread, or synchronously if there is none.
    pub(crate) fn free(&self, garbage: LazyFreeQueue) {
        if let Some(sender) = &self.sender {
            // Sending fails if the lazy-free thread has exited. The error then contains `garbage`,
            // so dropping the error frees the values on this thread.
            let _ = sender.send(garbage);
        }
    }
}

fn run(receiver: &Receiver<LazyFreeQueue>) {
    let mut released = Instant::now();
    loop {
        match receiver.recv_timeout(RELEASE_INTERVAL.saturating_sub(released.elapsed())) {
            Ok(garbage) => {
                drop(garbage);
                allocator::flush_thread_cache();
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        if released.elapsed() >= RELEASE_INTERVAL {
            allocator::release_idle_pages();
            released = Instant::now();
        }
    }
}
