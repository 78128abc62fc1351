//! Inline execution: an I/O thread locks the data plane and executes its clients' commands itself.
//!
//! Waking the data thread and being woken for the reply takes longer than most commands. A batch is
//! therefore sent to the data thread only if it cannot run inline, for example because another
//! thread holds the lock. Follow-up work that only the data thread can do is deferred to it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use shoal_core::DataPlane;
use shoal_platform::clock::Clock;
use tokio::sync::Notify;

use super::OUTPUT_WINDOW;
use super::backlog::Backlogs;
use crate::clients::{Batch, Outputs};
use crate::driver::Shared;

/// Number of attempts to lock the data plane before the batch is sent to the data thread. Spinning
/// pays off because the lock is usually held for less time than it takes to wake a thread.
const LOCK_SPINS: u32 = 100;

/// Wakes the data thread when an idle node becomes active, and when an I/O thread has executed
/// commands that need follow-up work on the data thread.
#[derive(Debug, Default)]
pub(crate) struct Notifier {
    /// Whether the data plane has been active since memory statistics were last read.
    active: AtomicBool,
    /// Wakes the task that refreshes the memory statistics when an idle node becomes active. That
    /// task refreshes them less often while the node is idle.
    activated: Notify,
    /// Notified when an I/O thread has executed commands that need follow-up work on the data
    /// thread.
    deferred: Notify,
}

impl Notifier {
    pub(crate) fn mark_active(&self) {
        if !self.active.load(Ordering::Relaxed) && !self.active.swap(true, Ordering::Relaxed) {
            self.activated.notify_one();
        }
    }

    /// Waits until the node goes from idle to active.
    pub(crate) async fn active(&self) {
        self.activated.notified().await;
    }

    /// Marks the node as idle. The next activity in the data plane then wakes the task that waits
    /// in [`Self::active`].
    pub(crate) fn clear_active(&self) {
        self.active.store(false, Ordering::Relaxed);
    }

    /// Waits until an I/O thread has executed commands that need follow-up work on the data thread.
    pub(crate) async fn deferred(&self) {
        self.deferred.notified().await;
    }
}

/// The handle through which an I/O thread executes commands itself, without the data thread.
#[derive(Clone)]
pub(crate) struct InlineExecutor {
    pub(crate) plane: Shared<DataPlane>,
    pub(crate) clock: Clock,
    pub(crate) notifier: Arc<Notifier>,
}

impl InlineExecutor {
    /// Executes a batch of client input on the calling I/O thread. Returns `false` if it could not.
    ///
    /// The replies are moved to `backlogs`, the thread's output buffers, unless they must wait for
    /// the AOF or a replica.
    ///
    /// `pending_replies` counts the reply messages in transit from the data thread to this I/O
    /// thread. The batch is not executed while there are any, because its replies would overtake
    /// them.
    pub(super) fn execute(
        &self,
        batch: &Batch,
        backlogs: &mut Backlogs,
        pending_replies: &AtomicUsize,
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
        if pending_replies.load(Ordering::Relaxed) > 0 || !plane.can_execute_inline() {
            return false;
        }
        let now = self.clock.now();
        let mut has_deferred = plane.handle_inputs_inline(now, batch.buffer(), batch.inputs());
        let may_reply = plane.may_reply_inline();
        for client in batch.inputs().iter().map(|input| input.client) {
            // Take the client's replies, up to `OUTPUT_WINDOW` bytes. Take none if this thread
            // still has unsent output for the client. The data thread later sends any replies that
            // are left, subject to flow control.
            if may_reply
                && backlogs.output(client).is_empty()
                && let Some(bytes) = plane.take_output(client, OUTPUT_WINDOW)
            {
                backlogs.push(client, bytes);
            }
            has_deferred |= plane.announce_output(client);
        }
        has_deferred |= plane.take_timeout_changed();
        drop(plane);
        self.notifier.mark_active();
        if has_deferred {
            self.notifier.deferred.notify_one();
        }
        true
    }
}
