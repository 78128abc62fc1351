//! Client memory accounting, for `maxmemory-clients` and `maxmemory`.
//!
//! A connection with a small output buffer and no other state counts as a fixed size. Other
//! connections are recounted whenever their usage may have changed. Partial requests and unread
//! replies therefore count toward `maxmemory` immediately.

use core::time::Duration;

use shoal_slots::Instant;

use super::Session;
use super::room::LISTENING;

/// An output buffer of at most this many bytes does not count toward its client's memory usage.
const UNCHARGED_OUTPUT_MAX: usize = 16 * 1024;
/// The size of a TLS record, which is also the output that a driver with a budget lets TLS buffer.
const TLS_RECORD: usize = 16 * 1024;
/// The lowest effective `maxmemory-clients`, in bytes. A lower limit would evict every client.
const LIMIT_MIN: u64 = 128 * 1024;

/// The memory charged to a client, in bytes. For a replica, only `stream` is nonzero.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct ClientUsage {
    /// The client's memory in use, excluding the fixed size that every connection has.
    held: u64,
    /// Bytes of the current argument that its length prefix has announced but that have not arrived
    /// yet. They count toward `maxmemory-clients`, but never cause key eviction.
    announced: u64,
    /// Memory that is allocated for an incomplete argument but not written yet, and so not
    /// resident.
    reserved: u64,
    /// The part of `held` that is the beginning of a large request.
    upload: u64,
    /// The part of `held` that is an upload which is being executed, and may already count as data.
    executing: u64,
    /// Replication stream data that the driver has buffered for a replica.
    stream: u64,
    /// The query buffer and the queued transaction, or the room granted to them if that is more.
    requests: u64,
    /// The unsent output.
    output: u64,
    /// The part of `output` that only this session holds.
    copied: u64,
    /// The subscriptions, watched keys and tracked prefixes.
    names: u64,
}

impl ClientUsage {
    pub(crate) const fn total(self) -> u64 {
        self.held + self.announced
    }

    pub(super) const fn with_upload_executing(self) -> Self {
        Self {
            upload: 0,
            executing: self.executing + self.upload,
            ..self
        }
    }

    /// Returns the memory in use, apart from an upload.
    pub(super) const fn buffers(self) -> u64 {
        self.held.saturating_sub(self.upload + self.executing)
    }
}

/// The maximum of a value over a sliding window of a few seconds.
#[derive(Debug, Default)]
pub(crate) struct RecentMax {
    /// The largest value recorded in each of the last few seconds, newest first.
    seconds: [u64; Self::SECONDS],
    /// The time at which the current one-second bucket ends.
    ends: Instant,
}

impl RecentMax {
    const SECONDS: usize = 8;

    #[inline]
    pub(crate) fn note(&mut self, now: Instant, number: usize) {
        self.advance(now);
        let [newest, ..] = &mut self.seconds;
        *newest = (*newest).max(number as u64);
    }

    /// Discards the per-second maxima that are too old at `now`. On an idle node, several seconds
    /// may have passed since the last call.
    #[inline]
    fn advance(&mut self, now: Instant) {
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

/// The memory usage of all clients, in bytes.
#[derive(Debug, Default)]
pub(crate) struct ClientMemory {
    all: ClientUsage,
    /// The largest recent input buffer of a single client.
    pub(crate) inputs: RecentMax,
    /// The largest recent output buffer of a single client.
    pub(crate) outputs: RecentMax,
    /// The number of connections that are being closed. They no longer count toward
    /// `maxmemory-clients`.
    pub(crate) closing: usize,
    /// The number of clients evicted by `maxmemory-clients`.
    pub(crate) evicted: u64,
}

impl ClientMemory {
    /// Returns the memory that clients use beyond the fixed size of each connection.
    pub(crate) const fn held(&self) -> u64 {
        self.all.held
    }

    /// Returns the part of [`Self::held`] that belongs to no large request.
    pub(crate) const fn buffers(&self) -> u64 {
        self.all.buffers()
    }

    /// Returns the bytes that have arrived of large requests.
    pub(crate) const fn uploads(&self) -> u64 {
        self.all.upload
    }

    /// Returns the sum of [`ClientUsage::requests`].
    pub(crate) const fn requests(&self) -> u64 {
        self.all.requests
    }

    /// Returns the sum of [`ClientUsage::output`].
    pub(crate) const fn output(&self) -> u64 {
        self.all.output
    }

    /// Returns the sum of [`ClientUsage::copied`].
    pub(crate) const fn copied(&self) -> u64 {
        self.all.copied
    }

    /// Returns the sum of [`ClientUsage::names`].
    pub(crate) const fn names(&self) -> u64 {
        self.all.names
    }

    /// Returns the memory that is allocated for clients but not yet resident.
    pub(crate) const fn reserved(&self) -> u64 {
        self.all.reserved
    }

    /// Returns the bytes of the replication stream that the I/O driver has buffered for replicas.
    pub(crate) const fn stream(&self) -> u64 {
        self.all.stream
    }

    /// Replaces one client's recorded memory usage (`counted`) with its new usage (`to`), and
    /// updates the totals for all clients. Returns the bytes by which the client's memory in use
    /// has grown, or zero.
    pub(super) const fn change(&mut self, counted: &mut ClientUsage, to: ClientUsage) -> u64 {
        let from = core::mem::replace(counted, to);
        self.all.held = self.all.held + to.held - from.held;
        self.all.announced = self.all.announced + to.announced - from.announced;
        self.all.reserved = self.all.reserved + to.reserved - from.reserved;
        self.all.upload = self.all.upload + to.upload - from.upload;
        self.all.executing = self.all.executing + to.executing - from.executing;
        self.all.stream = self.all.stream + to.stream - from.stream;
        self.all.requests = self.all.requests + to.requests - from.requests;
        self.all.output = self.all.output + to.output - from.output;
        self.all.copied = self.all.copied + to.copied - from.copied;
        self.all.names = self.all.names + to.names - from.names;
        to.held.saturating_sub(from.held)
    }

    pub(super) fn forget(&mut self, session: &Session) {
        self.change(&mut { session.counted }, ClientUsage::default());
        self.closing -= usize::from(session.is_closing());
    }

    /// Returns the bytes that count toward `maxmemory-clients`. `connections` is the number of
    /// client connections, including those that are closing.
    pub(crate) const fn limited(&self, connections: usize) -> u64 {
        let open = connections - self.closing;
        (open * Session::FIXED_MEMORY) as u64 + self.all.total()
    }

    pub(crate) fn advance(&mut self, now: Instant) {
        self.inputs.advance(now);
        self.outputs.advance(now);
    }

    pub(super) fn check_invariants<'a>(&self, sessions: impl Iterator<Item = &'a Session>) {
        let (mut all, mut closing) = (ClientUsage::default(), 0);
        for session in sessions {
            all.held += session.counted.held;
            all.announced += session.counted.announced;
            all.reserved += session.counted.reserved;
            all.upload += session.counted.upload;
            all.executing += session.counted.executing;
            all.stream += session.counted.stream;
            all.requests += session.counted.requests;
            all.output += session.counted.output;
            all.copied += session.counted.copied;
            all.names += session.counted.names;
            closing += usize::from(session.is_closing());
        }
        assert_eq!((all, closing), (self.all, self.closing));
    }
}

impl Session {
    pub(crate) const fn counted_requests(&self) -> u64 {
        self.counted.requests
    }

    /// Returns the bytes of output that closing the client frees.
    pub(crate) const fn copied_output(&self) -> u64 {
        self.counted.copied + self.in_driver as u64
    }

    /// Returns the bytes of the subscriptions, watched keys and tracked prefixes.
    pub(crate) fn names_memory(&self) -> usize {
        self.transaction_memory() - self.queued()
            + self.subscriptions.as_ref().map_or(0, |it| it.memory())
            + self.tracking.as_ref().map_or(0, |it| it.memory())
    }

    /// Returns the input and output that TLS may hold for a waiting client. Input stops with one record
    /// decrypted, and the next one begun.
    fn tls_buffers(&self) -> (usize, usize) {
        let record = |waits: bool| usize::from(waits && self.info.peer.tls) * TLS_RECORD;
        (
            2 * record(self.place.is_unread),
            record(self.limited_output_len() >= TLS_RECORD),
        )
    }

    /// Returns the memory to charge to this client.
    #[inline]
    pub(super) fn count(&self) -> ClientUsage {
        if self.is_replica() {
            return ClientUsage {
                stream: self.in_driver as u64,
                ..ClientUsage::default()
            };
        }
        let ordinary = self.output_memory() <= UNCHARGED_OUTPUT_MAX
            && self.pending.is_none()
            && self.waiter.is_none()
            && self.transaction.is_none()
            && self.subscriptions.is_none()
            && self.tracking.is_none();
        if ordinary {
            return ClientUsage::default();
        }
        let requests = self.pending.as_ref().map_or(0, |it| it.memory()) + self.queued();
        let (tls_input, tls_output) = self.tls_buffers();
        // The buffers of listeners grow together, into each other's freed pages, which are resident.
        let own = match self.output.len() {
            len if len > UNCHARGED_OUTPUT_MAX && self.flags.intersects(LISTENING) => {
                self.output.capacity()
            }
            len => len,
        };
        ClientUsage {
            requests: (requests.max(self.place.granted) + tls_input) as u64,
            output: (own + self.shared.len() + self.in_driver + tls_output) as u64,
            copied: (own + self.shared.copied() + tls_output) as u64,
            names: self.names_memory() as u64,
            held: (self.memory() - Self::FIXED_MEMORY) as u64,
            announced: self.announced() as u64,
            reserved: self.pending.as_ref().map_or(0, |it| it.reserved()) as u64,
            upload: self.pending.as_ref().map_or(0, |it| it.upload()) as u64,
            ..ClientUsage::default()
        }
    }
}

/// Converts `maxmemory-clients` to bytes. A negative value is a percentage of `maxmemory`.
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
    fn recent_peak_memory_forgets_values_after_eight_seconds() {
        let mut recent = RecentMax::default();
        recent.note(Instant::ORIGIN, 500);
        recent.note(Instant::ORIGIN, 3);
        for second in 1..8 {
            recent.note(Instant::from_micros(second * 1_000_000), 7);
            assert_eq!(recent.get(), 500);
        }
        recent.advance(Instant::from_micros(8_000_000));
        assert_eq!(recent.get(), 7);
    }

    #[test]
    fn maxmemory_clients_accepts_bytes_or_percentage_of_maxmemory() {
        assert_eq!(limit(0, 1 << 30), None);
        assert_eq!(limit(1 << 20, 0), Some(1 << 20));
        assert_eq!(limit(-5, 100 << 20), Some(5 << 20));
        assert_eq!(limit(-5, 0), None);
        assert_eq!(limit(1, 0), Some(super::LIMIT_MIN));
    }
}
