//! The thread that frees what was deleted: large values and whole tables.

use std::sync::mpsc::{Sender, channel};

use shoal_keyspace::Graveyard;

use crate::{allocator, context};

/// Where to send what is to be freed.
pub(crate) struct Lazyfree {
    sender: Option<Sender<Graveyard>>,
}

impl Lazyfree {
    /// Starts the thread, on these processors. It ends with the sender.
    pub(crate) fn start(cpulist: Option<String>) -> Self {
        let (sender, receiver) = channel::<Graveyard>();
        let work = move || receiver.into_iter().for_each(free);
        let started = context::spawn_thread("lazyfree", cpulist, work);
        Self {
            sender: started.is_ok().then_some(sender),
        }
    }

    /// Frees this, here and now if there is no thread.
    pub(crate) fn free(&self, garbage: Graveyard) {
        if let Some(sender) = &self.sender {
            // A thread that is gone gives the garbage back, and dropping it frees it.
            let _ = sender.send(garbage);
        }
    }
}

fn free(garbage: Graveyard) {
    drop(garbage);
    allocator::flush_thread_cache();
}
