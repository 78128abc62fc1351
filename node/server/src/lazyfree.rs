//! The lazy-free thread, which drops large values and whole tables.

use std::sync::mpsc::{Sender, channel};

use shoal_keyspace::LazyFreeQueue;

use crate::{allocator, context};

/// A handle for passing values to the lazy-free thread, which frees them in the background.
pub(crate) struct Lazyfree {
    sender: Option<Sender<LazyFreeQueue>>,
}

impl Lazyfree {
    /// Starts the lazy-free thread on the CPUs of `cpulist`. The thread exits when the returned
    /// value is dropped.
    pub(crate) fn start(cpulist: Option<String>) -> Self {
        let (sender, receiver) = channel::<LazyFreeQueue>();
        let work = move || receiver.into_iter().for_each(free);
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

fn free(garbage: LazyFreeQueue) {
    drop(garbage);
    allocator::flush_thread_cache();
}
