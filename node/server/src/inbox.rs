//! Limits the Pub/Sub messages from other nodes that wait for the data thread.
//!
//! At half of the limit, the links that carry messages are not read, which slows their publishers.
//! Those links also carry heartbeats and votes. If the data thread delivers nothing for a while, they
//! are therefore read again. Messages beyond the limit are then dropped, and their subscribers closed.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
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
/// The most channels whose losses are reported by name during one stall, and the longest name.
const LOST_MAX: usize = 256;
const NAME_MAX: usize = 1024;

/// The part of the [`Inbox`] that both threads access.
#[derive(Debug, Default)]
pub(crate) struct InboxSize {
    bytes: AtomicU64,
    /// The number of messages and reports that the data thread has handled.
    handled: AtomicU64,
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
    /// [`InboxSize::handled`] of a crowded inbox, and the time since which it has not changed.
    stall: Cell<Option<(u64, Instant)>>,
    /// The channels whose losses have been reported during this stall. `None` stands for all.
    lost: RefCell<BTreeSet<Option<Bytes>>>,
}

impl Inbox {
    /// Returns what to send to the data thread for `sent`. A Pub/Sub message counts until it is freed.
    pub(crate) fn admit(&self, mut sent: ToData, now: Instant) -> Option<ToData> {
        let limit = self.size.limit.load(Relaxed);
        if let ToData::Published {
            channel, message, ..
        } = &mut sent
            && limit > 0
        {
            self.received.update(|it| it + 1);
            if !self.should_pause(now) && self.size.bytes.load(Relaxed) >= limit {
                return self.report_loss(channel);
            }
            *channel = self.count(std::mem::take(channel), message.len() as u64 + HEADER_LEN);
        }
        Some(sent)
    }

    /// Returns whether the links that carry messages must not be read now.
    pub(crate) fn should_pause(&self, now: Instant) -> bool {
        let is_crowded = self.size.bytes.load(Relaxed) > self.size.limit.load(Relaxed) / 2;
        let handled = self.size.handled.load(Relaxed);
        if !is_crowded || self.stall.get().is_none_or(|it| it.0 != handled) {
            self.stall.set(is_crowded.then_some((handled, now)));
            self.lost.take();
        }
        (self.stall.get()).is_some_and(|(_, since)| now.since(since) < PAUSE_MAX)
    }

    fn report_loss(&self, channel: &[u8]) -> Option<ToData> {
        let mut lost = self.lost.borrow_mut();
        // The copy does not keep the whole packet allocated.
        let name = (channel.len() <= NAME_MAX).then(|| Bytes::copy_from_slice(channel));
        let name = name.filter(|it| lost.len() < LOST_MAX || lost.contains(&Some(it.clone())));
        lost.insert(name.clone()).then(|| ToData::MessageLost {
            channel: name.map(|it| self.count(it, 0)),
        })
    }

    fn count(&self, channel: Bytes, further_bytes: u64) -> Bytes {
        let (bytes, size) = (channel.len() as u64 + further_bytes, self.size.clone());
        size.bytes.fetch_add(bytes, Relaxed);
        Bytes::from_owner(Counted {
            channel,
            bytes,
            size,
        })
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
        self.size.handled.fetch_add(1, Relaxed);
        self.size.bytes.fetch_sub(self.bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns what the data thread gets for messages of 64 KiB to `channels`.
    fn receive(
        inbox: &Inbox,
        channels: impl IntoIterator<Item = usize>,
        now: Instant,
    ) -> Vec<ToData> {
        inbox.size.set_limit(Some(1 << 20));
        let message = |it: usize| ToData::Published {
            channel: it.to_string().into(),
            message: vec![0; 64 << 10].into(),
            shard: false,
        };
        channels
            .into_iter()
            .filter_map(|it| inbox.admit(message(it), now))
            .collect()
    }

    #[test]
    fn slow_data_thread_pauses_links_and_loses_nothing() {
        let (inbox, mut now) = (Inbox::default(), Instant::ORIGIN);
        let mut queue = receive(&inbox, [0; 20], now);
        for _ in 0..10 {
            now += PAUSE_MAX;
            assert!(matches!(queue.pop(), Some(ToData::Published { .. })));
            assert!(inbox.should_pause(now));
            queue.extend(receive(&inbox, [0], now));
        }
        assert_eq!(queue.len(), 20);
        queue.truncate(4);
        assert!(!inbox.should_pause(now));
    }

    #[test]
    fn stalled_data_thread_frees_the_links_and_gets_a_report_of_each_loss() {
        let inbox = Inbox::default();
        for start in [Instant::ORIGIN, Instant::ORIGIN + PAUSE_MAX] {
            let (_queue, late) = (receive(&inbox, [0; 16], start), start + PAUSE_MAX);
            assert!(inbox.should_pause(start) && !inbox.should_pause(late));
            let first = receive(&inbox, [7; 10], late);
            assert!(matches!(&first[..], [ToData::MessageLost { channel: Some(it) }] if it == "7"));
            let others = receive(&inbox, 0..2 * LOST_MAX, late);
            assert!(matches!(
                others[LOST_MAX - 1..],
                [ToData::MessageLost { channel: None }]
            ));
            assert!(inbox.admit(ToData::ResumeWrites, late).is_some());
        }
    }
}
