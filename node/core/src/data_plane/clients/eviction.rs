//! Closes the clients that use the most memory, for `maxmemory-clients` and `maxmemory-rss`.

use core::cmp::Reverse;
use core::time::Duration;

use shoal_slots::Instant;

use super::line::logged_client_line;
use super::room::LISTENING;
use super::{Clients, Flags, LARGE_CHUNK, Session};
use crate::data_plane::base::memory_times::{LONG_PATIENCE, URGENT_STALL, polls};
use crate::data_plane::base::{ClientId, LogLevel, Outbox};

const EXEMPT: Flags = Flags::NO_EVICT
    .union(Flags::NODE)
    .union(Flags::REPLICA)
    .union(Flags::DISCARD_OUTPUT);

/// The length above which the reply of a write gets special protection.
pub(crate) const LONG_REPLY: usize = 64 * 1024;

impl Clients {
    /// Closes the clients that use the most memory until the total is within `maxmemory-clients`.
    /// Returns `true` if a client was closed.
    #[inline]
    pub(crate) fn evict(&mut self, outbox: &mut Outbox) -> bool {
        let before = self.memory.evicted;
        if let Some(max) = self.memory_max {
            self.evict_above(max, outbox);
        }
        self.memory.evicted > before
    }

    fn evict_above(&mut self, max: u64, outbox: &mut Outbox) {
        if self.memory.limited(self.len()) <= max.saturating_add(self.cluster_memory) {
            return;
        }
        // The connections of the cluster itself do not count, as replicas do not in Valkey.
        let of_cluster = Flags::NODE | Flags::REPLICA | Flags::INTERNAL;
        let own = (self.iter()).filter(|it| it.flags.intersects(of_cluster) && !it.is_closing());
        let own = own.map(|it| Session::FIXED_MEMORY as u64 + it.counted.total());
        self.cluster_memory = own.sum();
        let max = max.saturating_add(self.cluster_memory);
        while self.memory.limited(self.len()) > max {
            let exempt = EXEMPT | of_cluster | Flags::CLOSING;
            let others = self.iter().filter(|it| !it.flags.intersects(exempt));
            let Some(session) = others.max_by_key(|session| session.counted.total()) else {
                return;
            };
            self.evict_one(session.id, outbox);
        }
    }

    /// Closes the largest clients, beginning with the stalled ones, to free `bytes`. Frees at
    /// least half of their memory, so that many equal buffers take few rounds, but leaves them
    /// `spared` bytes in all. Returns `true` if a client was closed.
    ///
    /// A client that makes progress stays, as long as back-pressure bounds its memory.
    pub(crate) fn close_largest(&mut self, bytes: u64, spared: u64, outbox: &mut Outbox) -> bool {
        if self.memory.buffers() <= spared {
            return false;
        }
        let size = |session: &Session| session.counted.buffers();
        // Many stalled subscribers can fill the budget while each holds less than their publisher.
        let is_stalled = |it: &Session| {
            (it.flags.intersects(LISTENING) && it.limited_output_len() >= LARGE_CHUNK)
                || has_stalled(it, URGENT_STALL)
        };
        let is_queued = |it: &Session| it.place.is_unread && size(it) < LONG_REPLY as u64;
        let others = self.iter().filter(|it| {
            !it.flags.intersects(EXEMPT)
                && ((self.room.is_overrun && !is_queued(it)) || is_stalled(it))
        });
        let is_spared = |it: &Session| it.spared_until > outbox.now.instant;
        // One reply may take all free memory. It cannot grow, and closing its reader gains little.
        let is_draining = |it: &Session| {
            !is_stalled(it) && !it.flags.intersects(LISTENING) && it.copied_output() > size(it) / 2
        };
        let (mut readers, mut others): (Vec<_>, Vec<_>) =
            others.partition(|it| is_spared(it) || is_draining(it));
        // A reader is spared at any size, unless earlier ones hold too much.
        readers.sort_by_key(|it| (!is_spared(it), it.spared_until));
        let (mut held, max) = (0, self.reply_limits.readers_max());
        others.extend(readers.into_iter().filter(|it| {
            let earlier = held;
            held += size(it);
            earlier > max
        }));
        let rank = |it: &Session| (!is_stalled(it), size(it), it.id);
        let mut sizes = Vec::from_iter(others.into_iter().map(rank));
        sizes.sort_by_key(|(is_last, size, _)| (*is_last, Reverse(*size)));
        let total: u64 = sizes.iter().map(|(_, size, _)| size).sum();
        let (goal, mut left) = (total.saturating_sub(bytes).min(total / 2), total);
        for (_, size, client) in sizes {
            if left <= goal.max(spared) {
                break;
            }
            left -= size;
            self.evict_one(client, outbox);
        }
        left < total
    }

    /// Gives a client time to read the long reply of a write, which may hold the only copy of removed
    /// data.
    #[cold]
    pub(crate) fn spare_for_reading(&mut self, client: ClientId, now: Instant) {
        if let Some(session) = self.get_mut(client) {
            session.spared_until = now + LONG_PATIENCE;
        }
    }

    /// Closes the largest clients that have a `size` and have made no progress for `time`, until
    /// `bytes` are free. Returns `true` if a client was closed.
    pub(crate) fn close_stalled(
        &mut self,
        time: Duration,
        bytes: u64,
        size: impl Fn(&Session) -> Option<u64>,
        outbox: &mut Outbox,
    ) -> bool {
        let stalled = self.iter().filter(|it| {
            has_stalled(it, time)
                && !it.flags.intersects(EXEMPT | Flags::SLOT_IMPORT)
                && it.spared_until <= outbox.now.instant
        });
        let mut sizes = Vec::from_iter(stalled.filter_map(|it| Some((size(it)?, it.id))));
        sizes.sort_unstable();
        let mut freed = 0;
        while let Some((size, client)) = sizes.pop().filter(|_| freed < bytes) {
            freed += size;
            self.evict_one(client, outbox);
        }
        freed > 0
    }

    fn evict_one(&mut self, client: ClientId, outbox: &mut Outbox) {
        if let Some(line) = self.get(client).map(|it| logged_client_line(it, outbox)) {
            outbox.log(LogLevel::Notice, format!("Evicting client: {line}"));
            self.memory.evicted += 1;
            self.force_close(client, outbox);
        }
    }
}

/// Returns whether a client has made no progress for `time`. A proxy first gets the time to close
/// the stalled client for which it has stopped reading.
fn has_stalled(session: &Session, time: Duration) -> bool {
    let is_shared = session.flags.contains(Flags::SHARED);
    session.place.idle_polls >= polls(if is_shared { LONG_PATIENCE } else { time })
}
