//! A visit: an I/O thread executes what its clients said itself, if no other thread calls the plane at that moment.
//!
//! To hand a request to a thread that sleeps, and to be woken for the reply, takes longer than most commands do. So the data thread is woken
//! only for what a visitor cannot do, or when the plane is busy anyway.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use shoal_core::DataPlane;
use shoal_platform::clock::Clock;
use tokio::sync::Notify;

use super::WINDOW;
use super::backlog::Backlogs;
use crate::clients::{Batch, Outputs};
use crate::driver::Shared;

/// How often a visitor looks whether the plane is free. Most calls take less time than to wake a thread.
const KNOCKS: u32 = 100;

/// What visitors tell the data thread.
#[derive(Debug, Default)]
pub(crate) struct Host {
    /// Something was done since the memory was last looked at.
    stirred: AtomicBool,
    /// Rings when that begins.
    stir: Notify,
    /// Rings when a visitor has left something to be done.
    left: Notify,
}

impl Host {
    /// Something is done.
    pub(crate) fn stir(&self) {
        if !self.stirred.load(Ordering::Relaxed) && !self.stirred.swap(true, Ordering::Relaxed) {
            self.stir.notify_one();
        }
    }

    /// Waits until something is done.
    pub(crate) async fn stirred(&self) {
        self.stir.notified().await;
    }

    /// From now on [`Self::stirred`] waits again.
    pub(crate) fn calm_down(&self) {
        self.stirred.store(false, Ordering::Relaxed);
    }

    /// Waits until a visitor has left something to be done.
    pub(crate) async fn left(&self) {
        self.left.notified().await;
    }
}

/// What an I/O thread needs to visit the plane.
#[derive(Clone)]
pub(crate) struct Visitor {
    pub(crate) plane: Shared<DataPlane>,
    pub(crate) clock: Clock,
    pub(crate) host: Arc<Host>,
}

impl Visitor {
    /// Executes a batch inline and takes the replies, unless they must wait for the AOF or a replica.
    ///
    /// `unanswered` counts the answers in transit from the data thread to this worker, which later
    /// replies must not overtake. Returns `false` if the batch was not executed.
    pub(super) fn execute(
        &self,
        batch: &Batch,
        backlogs: &mut Backlogs,
        unanswered: &AtomicUsize,
    ) -> bool {
        let knock = |_| {
            let plane = self.plane.try_lock();
            if plane.is_none() {
                std::hint::spin_loop();
            }
            plane
        };
        let Some(mut plane) = (0..KNOCKS).find_map(knock) else {
            return false;
        };
        if unanswered.load(Ordering::Relaxed) > 0 || !plane.accepts_visitors() {
            return false;
        }
        let now = self.clock.now();
        let mut is_left = plane.handle_inputs_as_visitor(now, batch.buffer(), batch.inputs());
        let may_reply = plane.may_reply_inline();
        for client in batch.inputs().iter().map(|input| input.client) {
            // What a slow client does not take, the data thread sends as its window allows.
            if may_reply
                && backlogs.output(client).is_empty()
                && let Some(bytes) = plane.take_output(client, WINDOW)
            {
                backlogs.push(client, bytes);
            }
            is_left |= plane.announce_output(client);
        }
        is_left |= plane.has_become_due();
        drop(plane);
        self.host.stir();
        if is_left {
            self.host.left.notify_one();
        }
        true
    }
}
