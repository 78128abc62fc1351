//! What clients hold in memory: `maxmemory-clients` closes those that hold the most.
//!
//! Ordinary connections, which have small buffers and wait for nothing, are not looked at one by one. The others are
//! counted whenever what they hold may have changed, so that `maxmemory` sees at once what unread replies and half
//! requests take.

use core::time::Duration;

use shoal_slots::Instant;

use super::session::Session;

/// An output buffer of at most this size is lent for a turn, and counts for no client.
const LENT_MAX: usize = 16 * 1024;
/// A limit smaller than this is taken for this: with less, no client could say anything.
const LIMIT_MIN: u64 = 128 * 1024;

/// What is counted of a client, in bytes. Replicas hold nothing here: the stream is counted elsewhere.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Counted {
    /// What it holds beyond what every connection needs.
    held: u64,
    /// What it will hold as soon as the argument is there that it sends. No key is evicted for a mere announcement.
    announced: u64,
    /// What of that the allocator has already given, though nothing is written there.
    reserved: u64,
    /// The copy of a part of the stream that waits for a replica in the shell.
    stream: u64,
}

impl Counted {
    pub(crate) const fn total(self) -> u64 {
        self.held + self.announced
    }
}

/// The greatest of many numbers, as far as they are not older than some seconds.
#[derive(Debug, Default)]
pub(crate) struct RecentMax {
    /// For each second, the one that passes first.
    seconds: [u64; Self::SECONDS],
    /// When the first of them is over.
    ends: Instant,
}

impl RecentMax {
    const SECONDS: usize = 8;

    #[inline]
    pub(crate) fn note(&mut self, now: Instant, number: usize) {
        self.turn(now);
        let [newest, ..] = &mut self.seconds;
        *newest = (*newest).max(number as u64);
    }

    /// Time passed; on an idle node it may be more than a second.
    #[inline]
    fn turn(&mut self, now: Instant) {
        if now >= self.ends {
            let passed = now.since(self.ends).as_secs().saturating_add(1);
            let passed = usize::try_from(passed).map_or(Self::SECONDS, |n| n.min(Self::SECONDS));
            self.seconds.rotate_right(passed);
            self.seconds[..passed].fill(0);
            self.ends = now + Duration::from_secs(1);
        }
    }

    pub(crate) fn get(&self) -> u64 {
        self.seconds.into_iter().max().unwrap_or(0)
    }
}

/// Memory of all clients, in bytes.
#[derive(Debug, Default)]
pub(crate) struct ClientMemory {
    all: Counted,
    /// The largest input of one client.
    pub(crate) inputs: RecentMax,
    /// The largest output.
    pub(crate) outputs: RecentMax,
    /// How many connections are about to end: they count no more.
    pub(crate) closing: usize,
    /// How many connections were closed for it.
    pub(crate) evicted: u64,
}

impl ClientMemory {
    /// What all of them hold beyond what every connection needs.
    pub(crate) const fn held(&self) -> u64 {
        self.all.held
    }

    /// What the allocator counts as given to them, though it takes no memory yet.
    pub(crate) const fn reserved(&self) -> u64 {
        self.all.reserved
    }

    /// What waits for replicas in the shell.
    pub(crate) const fn stream(&self) -> u64 {
        self.all.stream
    }

    /// A client is counted anew. Returns how much more it holds.
    pub(super) const fn change(&mut self, counted: &mut Counted, to: Counted) -> u64 {
        let from = core::mem::replace(counted, to);
        self.all.held = self.all.held + to.held - from.held;
        self.all.announced = self.all.announced + to.announced - from.announced;
        self.all.reserved = self.all.reserved + to.reserved - from.reserved;
        self.all.stream = self.all.stream + to.stream - from.stream;
        to.held.saturating_sub(from.held)
    }

    /// This client is gone.
    pub(super) fn forget(&mut self, session: &Session) {
        self.change(&mut { session.counted }, Counted::default());
        self.closing -= usize::from(session.is_closing());
    }

    /// What `maxmemory-clients` limits, with so many connections.
    pub(crate) const fn limited(&self, connections: usize) -> u64 {
        let open = connections - self.closing;
        (open * Session::FIXED_MEMORY) as u64 + self.all.total()
    }

    /// Time passed: what is too long ago counts no more.
    pub(crate) fn turn(&mut self, now: Instant) {
        self.inputs.turn(now);
        self.outputs.turn(now);
    }
}

impl Session {
    /// What is to be counted of it.
    #[inline]
    pub(super) fn count(&self) -> Counted {
        if self.is_replica() {
            return Counted {
                stream: self.in_shell as u64,
                ..Counted::default()
            };
        }
        let ordinary = self.output_memory() <= LENT_MAX
            && self.pending.is_none()
            && self.waiter.is_none()
            && self.transaction.is_none()
            && self.subscriptions.is_none()
            && self.tracking.is_none();
        if ordinary {
            return Counted::default();
        }
        Counted {
            held: (self.memory() - Self::FIXED_MEMORY) as u64,
            announced: self.announced() as u64,
            reserved: self.pending.as_ref().map_or(0, |it| it.reserved()) as u64,
            stream: 0,
        }
    }
}

/// The limit that `maxmemory-clients` sets: bytes, or (negative) percents of `maxmemory`.
pub(crate) fn limit(option: i64, maxmemory: u64) -> Option<u64> {
    let limit = match u64::try_from(option) {
        Ok(bytes) => bytes,
        Err(_) => (u128::from(maxmemory) * u128::from(option.unsigned_abs()) / 100) as u64,
    };
    (limit > 0).then(|| limit.max(LIMIT_MIN))
}

#[cfg(test)]
mod tests {
    use super::{RecentMax, limit};
    use shoal_slots::Instant;

    #[test]
    fn what_was_large_is_forgotten_after_some_seconds() {
        let mut recent = RecentMax::default();
        recent.note(Instant::ORIGIN, 500);
        recent.note(Instant::ORIGIN, 3);
        for second in 1..8 {
            recent.note(Instant::from_micros(second * 1_000_000), 7);
            assert_eq!(recent.get(), 500);
        }
        recent.turn(Instant::from_micros(8_000_000));
        assert_eq!(recent.get(), 7);
    }

    #[test]
    fn the_limit_is_bytes_or_a_share_of_maxmemory() {
        assert_eq!(limit(0, 1 << 30), None);
        assert_eq!(limit(1 << 20, 0), Some(1 << 20));
        assert_eq!(limit(-5, 100 << 20), Some(5 << 20));
        assert_eq!(limit(-5, 0), None);
        assert_eq!(limit(1, 0), Some(super::LIMIT_MIN));
    }
}
