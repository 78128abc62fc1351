//! Inline execution: an I/O thread locks the data plane and executes its clients' commands itself.
//!
//! Waking the data thread and being woken for the reply takes longer than most commands. A batch is
//! therefore sent to the data thread only if it cannot run inline, for example because another
//! thread holds the lock. Follow-up work that only the data thread can do is deferred to it.
//!
//! Only one thread can hold the lock, so the time under the lock limits a node's throughput.
//! Parsing, hashing, cache misses for keys, and allocating the replies all happen outside of it.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use shoal_core::{ClientId, DataPlane};
use shoal_platform::clock::Clock;
use tokio::sync::Notify;

use super::OUTPUT_WINDOW;
use super::backlog::Backlogs;
use crate::clients::{Batch, Outputs};
use crate::driver::{Shared, hold};

/// Number of attempts to lock the data plane before the batch is sent to the data thread. Spinning
/// pays off because the lock is usually held for less time than it takes to wake a thread.
const LOCK_SPINS: u32 = 100;
/// A client's output of up to this many bytes is copied to [`Replies`] under the lock, which is
/// faster than allocating a buffer for it.
const COPIED_LEN_MAX: usize = 4096;

/// The signals between the data thread and the I/O threads that need no lock.
#[derive(Debug, Default)]
pub(crate) struct Notifier {
    /// Whether the data plane has been active since [`Self::take_active`].
    active: AtomicBool,
    /// Notified when an I/O thread has executed commands that need follow-up work on the data
    /// thread.
    deferred: Notify,
    /// A copy of [`DataPlane::is_short_of_input_room`], which needs no lock.
    is_short_of_input_room: AtomicBool,
}

impl Notifier {
    pub(crate) fn is_short_of_input_room(&self) -> bool {
        self.is_short_of_input_room.load(Ordering::Relaxed)
    }

    pub(crate) fn note_input_room(&self, plane: &DataPlane) {
        let is_short = plane.is_short_of_input_room();
        if is_short != self.is_short_of_input_room() {
            self.is_short_of_input_room
                .store(is_short, Ordering::Relaxed);
        }
    }

    pub(crate) fn mark_active(&self) {
        if !self.active.load(Ordering::Relaxed) {
            self.active.store(true, Ordering::Relaxed);
        }
    }

    /// Returns whether the data plane has been active since the previous call.
    pub(crate) fn take_active(&self) -> bool {
        self.active.swap(false, Ordering::Relaxed)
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
    /// Executes a batch of client input on the calling I/O thread. Returns `false` if the data
    /// thread must execute the batch instead.
    ///
    /// Moves the replies to `backlogs`, the thread's output buffers. Replies that must wait for the
    /// AOF or a replica stay in the data plane.
    ///
    /// `pending_replies` counts the messages with earlier replies that the data thread is sending
    /// to this thread. The batch runs only if that count is zero, so that replies stay in order.
    pub(super) fn execute(
        &self,
        batch: &mut Batch,
        replies: &mut Replies,
        backlogs: &mut Backlogs,
        pending_replies: &AtomicUsize,
    ) -> bool {
        let may_execute = |plane: &DataPlane| {
            // Only the data thread delivers a pause of the input. This thread would read on meanwhile.
            pending_replies.load(Ordering::Relaxed) == 0
                && plane.can_execute_inline()
                && !plane.is_short_of_input_room()
        };
        let (buffer, inputs, prepared) = batch.parts();
        while prepared.wants_addresses() {
            if self
                .try_locked(|plane| plane.find_addresses(prepared))
                .is_none()
            {
                return false;
            }
            prepared.prefetch();
        }
        let now = self.clock.now();
        let mut execute = |plane: &mut DataPlane| {
            let mut has_deferred = plane.with_prepared(buffer, prepared, |plane| {
                plane.handle_inputs_inline(now, buffer, inputs)
            });
            self.notifier.note_input_room(plane);
            let may_reply = plane.may_reply_inline();
            for client in inputs.iter().map(|input| input.client) {
                // Move up to `OUTPUT_WINDOW` bytes of the client's replies to this thread, provided
                // that the client's earlier output has been written. The data thread sends any
                // remaining replies later, subject to flow control.
                if may_reply && backlogs.output(client).is_empty() {
                    replies.take(plane, client);
                }
                has_deferred |= plane.announce_output(client);
            }
            has_deferred | plane.take_timeout_changed()
        };
        let executed = self.try_locked(|plane| may_execute(plane).then(|| execute(plane)));
        let Some(has_deferred) = executed.flatten() else {
            return false;
        };
        self.notifier.mark_active();
        if has_deferred {
            self.notifier.deferred.notify_one();
        }
        replies.deliver(backlogs);
        true
    }

    /// Calls `work` with the locked data plane. Returns `None` if another thread keeps the lock.
    fn try_locked<R>(&self, work: impl FnOnce(&mut DataPlane) -> R) -> Option<R> {
        let try_lock = |_| {
            let plane = self.plane.try_lock();
            if plane.is_none() {
                std::hint::spin_loop();
            }
            plane
        };
        let plane = (0..LOCK_SPINS).find_map(try_lock)?;
        Some(hold(plane, self.clock, work))
    }
}

/// The replies of one batch, between taking them from the data plane and releasing its lock.
#[derive(Debug, Default)]
pub(super) struct Replies {
    buffer: Vec<u8>,
    outputs: Vec<(ClientId, Output)>,
}

#[derive(Debug)]
enum Output {
    /// A range of [`Replies::buffer`].
    Copied(Range<usize>),
    Taken(Bytes),
}

impl Replies {
    fn take(&mut self, plane: &mut DataPlane, client: ClientId) {
        let (output, start) = (plane.output(client), self.buffer.len());
        let output = if (1..=COPIED_LEN_MAX).contains(&output.len()) {
            self.buffer.extend_from_slice(output);
            plane.output_written(client, self.buffer.len() - start);
            Some(Output::Copied(start..self.buffer.len()))
        } else {
            plane.take_output(client, OUTPUT_WINDOW).map(Output::Taken)
        };
        self.outputs.extend(output.map(|output| (client, output)));
    }

    fn deliver(&mut self, backlogs: &mut Backlogs) {
        for (client, output) in self.outputs.drain(..) {
            let bytes = match output {
                Output::Copied(range) => Bytes::copy_from_slice(&self.buffer[range]),
                Output::Taken(bytes) => bytes,
            };
            backlogs.push(client, bytes);
        }
        self.buffer.clear();
    }
}
