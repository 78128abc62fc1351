//! Inline execution: an I/O thread executes its own batch if the data plane is free.
//!
//! Waking the data thread and being woken for the reply takes longer than most commands. The data
//! thread is therefore used only for deferred work, or when the plane is already busy.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use shoal_core::DataPlane;
use shoal_platform::clock::Clock;
use tokio::sync::Notify;

use super::WINDOW;
use super::backlog::Backlogs;
use crate::clients::{Batch, Outputs};
use crate::driver::Shared;

/// Number of `try_lock` attempts. Most calls to the plane are shorter than a thread wake-up.
const LOCK_SPINS: u32 = 100;

/// Notifications to the data thread about activity and deferred work.
#[derive(Debug, Default)]
pub(crate) struct Notifier {
    /// Whether the plane has been active since memory statistics were last read.
    active: AtomicBool,
    /// Notified when `active` becomes true.
    activated: Notify,
    /// Notified when inline execution defers work to the data thread.
    deferred: Notify,
}

impl Notifier {
    pub(crate) fn mark_active(&self) {
        if !self.active.load(Ordering::Relaxed) && !self.active.swap(true, Ordering::Relaxed) {
            self.activated.notify_one();
        }
    }

    /// Waits until the plane is marked active.
    pub(crate) async fn active(&self) {
        self.activated.notified().await;
    }

    /// Clears the activity flag, so that the next activity notifies again.
    pub(crate) fn clear_active(&self) {
        self.active.store(false, Ordering::Relaxed);
    }

    /// Waits until inline execution has deferred work.
    pub(crate) async fn deferred(&self) {
        self.deferred.notified().await;
    }
}

/// An I/O thread's handle for executing commands inline.
#[derive(Clone)]
pub(crate) struct InlineExecutor {
    pub(crate) plane: Shared<DataPlane>,
    pub(crate) clock: Clock,
    pub(crate) notifier: Arc<Notifier>,
}

impl InlineExecutor {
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
        let try_lock = |_| {
            let plane = self.plane.try_lock();
            if plane.is_none() {
                std::hint::spin_loop();
            }
            plane
        };
        let Some(mut plane) = (0..LOCK_SPINS).find_map(try_lock) else {
            return false;
        };
        if unanswered.load(Ordering::Relaxed) > 0 || !plane.accepts_visitors() {
            return false;
        }
        let now = self.clock.now();
        let mut has_deferred = plane.handle_inputs_as_visitor(now, batch.buffer(), batch.inputs());
        let may_reply = plane.may_reply_inline();
        for client in batch.inputs().iter().map(|input| input.client) {
            // The data thread sends the remaining output as the client's window allows.
            if may_reply
                && backlogs.output(client).is_empty()
                && let Some(bytes) = plane.take_output(client, WINDOW)
            {
                backlogs.push(client, bytes);
            }
            has_deferred |= plane.announce_output(client);
        }
        has_deferred |= plane.has_become_due();
        drop(plane);
        self.notifier.mark_active();
        if has_deferred {
            self.notifier.deferred.notify_one();
        }
        true
    }
}
