//! Threads that generate load in the background.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

/// A thread that is stopped and joined on drop.
#[derive(Debug)]
pub struct Worker<T = ()> {
    is_stopped: Arc<AtomicBool>,
    thread: Option<JoinHandle<T>>,
}

impl<T: Send + 'static> Worker<T> {
    /// Runs `job`, which must return soon after its argument returns `false`.
    pub fn start(job: impl FnOnce(&dyn Fn() -> bool) -> T + Send + 'static) -> Self {
        let is_stopped = Arc::<AtomicBool>::default();
        let flag = is_stopped.clone();
        let thread = Some(thread::spawn(move || {
            job(&|| !flag.load(Ordering::Relaxed))
        }));
        Self { is_stopped, thread }
    }

    /// Stops the thread and returns its result. Panics if the thread panicked.
    pub fn stop(mut self) -> T {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.thread.take().unwrap().join().unwrap()
    }
}

impl<T> Drop for Worker<T> {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
