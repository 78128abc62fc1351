//! Withholds Pub/Sub messages for other nodes, whose subscribers would otherwise learn of writes that
//! can still be lost.

use std::collections::VecDeque;

use shoal_slots::{Instant, ReplOffset};

use crate::data_plane::base::{Followup, Outbox};
use crate::messages::ToControl;

/// The size of the queue in bytes above which the commands of waiting clients are postponed.
const QUEUED_MAX: u64 = 64 * 1024 * 1024;

#[derive(Debug)]
struct Held {
    message: ToControl,
    size: u64,
    since: Instant,
    /// The offset that must be committed, once it is assigned.
    offset: Option<ReplOffset>,
}

/// The messages that wait for a commit, oldest first.
#[derive(Debug, Default)]
pub(crate) struct HeldPublishes {
    queue: VecDeque<Held>,
    size: u64,
    max: u64,
    /// Whether the queue has been full since the postponed commands were last retried.
    was_full: bool,
}

impl HeldPublishes {
    /// Queues a [`ToControl::Publish`] that needs `len` bytes. The memory budget leaves `max` bytes
    /// to the queue.
    pub(crate) fn push(&mut self, now: Instant, message: ToControl, len: u64, max: Option<u64>) {
        let size = len + size_of::<Held>() as u64;
        self.max = max.map_or(QUEUED_MAX, |it| it.min(QUEUED_MAX));
        self.size += size;
        self.was_full |= self.is_full();
        self.queue.push_back(Held {
            message,
            size,
            since: now,
            offset: None,
        });
    }

    pub(crate) const fn is_full(&self) -> bool {
        self.size > self.max
    }

    pub(crate) const fn size(&self) -> u64 {
        self.size
    }

    /// Makes the new messages wait for `offset`. Returns whether there are any.
    pub(super) fn mark(&mut self, offset: ReplOffset) -> bool {
        let new = self
            .queue
            .iter_mut()
            .rev()
            .take_while(|it| it.offset.is_none());
        new.fold(false, |_, held| {
            held.offset = Some(offset);
            true
        })
    }

    /// Sends the messages that have waited for `committed` or less.
    pub(super) fn release(&mut self, committed: ReplOffset, outbox: &mut Outbox) {
        let is_committed = |held: &mut Held| held.offset.is_some_and(|it| it <= committed);
        while let Some(held) = self.queue.pop_front_if(is_committed) {
            self.size -= held.size;
            outbox.send_to_control(held.message);
        }
        if self.was_full && !self.is_full() {
            self.was_full = false;
            outbox.then(Followup::ReleaseHeld);
        }
    }

    /// Drops the messages whose waiting time satisfies `is_overdue`.
    pub(super) fn discard(&mut self, is_overdue: impl Fn(Instant) -> bool) {
        while let Some(held) = self.queue.pop_front_if(|held| is_overdue(held.since)) {
            self.size -= held.size;
        }
    }
}
