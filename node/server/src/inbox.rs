//! Limits the Pub/Sub messages from other nodes that wait for the data thread.
//!
//! At half of the limit, the links that carry messages are not read, which slows their publishers.
//! Those links also carry heartbeats and votes. If the data thread does not catch up soon, they are
//! therefore read again, and the messages beyond the limit are dropped.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use shoal_core::ToData;
use shoal_slots::Instant;

/// The bytes of the packet header that a message keeps allocated.
const HEADER_LEN: u64 = 2560;
const LIMIT_MIN: u64 = 1 << 20;
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The part of the [`Inbox`] that both threads access.
#[derive(Debug, Default)]
pub(crate) struct InboxSize {
    bytes: AtomicU64,
    /// Zero without a memory budget.
    limit: AtomicU64,
}

impl InboxSize {
    pub(crate) fn set_limit(&self, limit: Option<u64>) {
        (self.limit).store(limit.map_or(0, |it| it.max(LIMIT_MIN)), Relaxed);
    }
}

#[derive(Debug, Default)]
pub(crate) struct Inbox {
    pub(crate) size: Arc<InboxSize>,
    /// The number of messages so far, which shows whether a read has brought any.
    pub(crate) received: Cell<u64>,
    /// The number of messages dropped since the data thread fell behind.
    pub(crate) dropped: Cell<u64>,
    behind_since: Cell<Option<Instant>>,
}

impl Inbox {
    /// Counts a Pub/Sub message until it is freed. Returns `false` if it must be dropped.
    pub(crate) fn admit(&self, sent: &mut ToData) -> bool {
        let limit = self.size.limit.load(Relaxed);
        if let ToData::Published {
            channel, message, ..
        } = sent
            && limit > 0
        {
            self.received.update(|it| it + 1);
            if self.size.bytes.load(Relaxed) >= limit {
                self.dropped.update(|it| it + 1);
                return false;
            }
            let bytes = (channel.len() + message.len()) as u64 + HEADER_LEN;
            self.size.bytes.fetch_add(bytes, Relaxed);
            *channel = Bytes::from_owner(Counted {
                channel: std::mem::take(channel),
                bytes,
                size: self.size.clone(),
            });
        }
        true
    }

    /// Returns whether the links that carry messages must not be read now.
    pub(crate) fn should_pause(&self, now: Instant) -> bool {
        let (bytes, limit) = (self.size.bytes.load(Relaxed), self.size.limit.load(Relaxed));
        if bytes <= limit / 4 {
            self.behind_since.set(None);
            self.dropped.set(0);
        } else if bytes > limit / 2 {
            self.behind_since.update(|it| it.or(Some(now)));
        }
        (self.behind_since.get()).is_some_and(|since| now.since(since) < PAUSE_MAX)
    }
}

/// The channel of a message that counts toward `size`.
struct Counted {
    channel: Bytes,
    bytes: u64,
    size: Arc<InboxSize>,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.channel
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.size.bytes.fetch_sub(self.bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns those of `count` messages of 64 KiB that are admitted.
    fn receive(inbox: &Inbox, count: usize) -> Vec<ToData> {
        let message = ToData::Published {
            channel: Bytes::new(),
            message: vec![0; (64 << 10) - HEADER_LEN as usize].into(),
            shard: false,
        };
        let mut queue = vec![message; count];
        queue.retain_mut(|it| inbox.admit(it));
        queue
    }

    #[test]
    fn full_inbox_pauses_links_briefly_and_then_drops_only_messages() {
        let (inbox, start) = (Inbox::default(), Instant::ORIGIN);
        assert_eq!(receive(&inbox, 100).len(), 100);
        inbox.size.set_limit(Some(1 << 20));
        for now in [start, start + PAUSE_MAX] {
            let mut queue = receive(&inbox, 4);
            assert!(!inbox.should_pause(now));
            queue.extend(receive(&inbox, 5));
            assert!(inbox.should_pause(now) && !inbox.should_pause(now + PAUSE_MAX));
            queue.extend(receive(&inbox, 100));
            assert_eq!(queue.len(), 16);
            assert!(inbox.admit(&mut ToData::ResumeWrites));
        }
    }
}
