//! Waits for the send buffers of the cluster bus to shrink, while the data plane delays publishers.

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_gossip::{Gossip, LinkId, LinkInfo};
use shoal_slots::{Instant, Now};

/// The time for which publishers wait for a link that sends nothing.
const PATIENCE: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// An unanswered [`ToControl::DrainBus`](crate::ToControl::DrainBus).
#[derive(Debug)]
pub(super) struct BusDrain {
    max: u64,
    /// The time of the next check. The driver reports the buffers before each timeout.
    pub(super) due: Instant,
    /// The unsent bytes of each link, and the time since which they have not fallen.
    links: BTreeMap<LinkId, (u64, Instant)>,
}

impl BusDrain {
    pub(super) const fn new(max: u64, now: Instant) -> Self {
        Self {
            max,
            due: now,
            links: BTreeMap::new(),
        }
    }

    pub(super) fn is_done(&self, gossip: &Gossip) -> bool {
        gossip.send_buffers() <= self.max
    }

    /// Returns the links that must be closed, because they make no progress.
    pub(super) fn poll(&mut self, gossip: &Gossip, now: Now) -> Vec<LinkInfo> {
        if self.is_done(gossip) {
            return Vec::new();
        }
        self.due = now.instant + POLL_INTERVAL;
        let earlier = core::mem::take(&mut self.links);
        let mut stalled = Vec::new();
        for link in gossip.links().filter(|it| it.send_buffer > 0) {
            let since = match earlier.get(&link.link) {
                Some((bytes, since)) if *bytes <= link.send_buffer => *since,
                _ => now.instant,
            };
            self.links.insert(link.link, (link.send_buffer, since));
            if now.instant.since(since) >= PATIENCE || was_never_answered(&link, gossip, now) {
                stalled.push(link);
            }
        }
        stalled
    }
}

/// Returns whether the peer has been silent since well before `link` was opened. The kernel of a
/// frozen node accepts connections, and publishers would otherwise wait again for each of them.
fn was_never_answered(link: &LinkInfo, gossip: &Gossip, now: Now) -> bool {
    let age = Duration::from_millis((now.unix_micros / 1000).saturating_sub(link.created));
    gossip.node(&link.node).is_some_and(|peer| {
        let received = peer.data_received.unwrap_or(peer.created);
        now.instant.since(received) >= age + PATIENCE / 2
    })
}
