//! Access tracking for eviction, in a 24-bit clock per entry.
//!
//! With LRU, the clock is the last access time in seconds, and with LRM the last modification time.
//! With LFU, it holds the time of the last decay in minutes (16 bits) and a probabilistic,
//! logarithmic access counter (8 bits).

use rand_core::Rng;
use shoal_resp::Args;
use shoal_slots::UnixMillis;

use crate::access::Access;
use crate::command::{CommandSpec, KeyFlags};
use crate::entry::Entry;
use crate::keyspace::Keyspace;

const CLOCK_MASK: u32 = 0x00ff_ffff;
/// The largest backward jump of the wall clock that LRU and LFU tracking tolerates, in seconds.
///
/// After such a jump, some access times lie in the future. Stored times wrap around, so a future
/// time would normally look very old. To avoid that, a time up to this far ahead is treated as the
/// current time.
const STEP_BACK_MAX_SECS: u32 = 24 * 60 * 60;
/// The longest idle time that a key's 24-bit LRU clock can represent, in seconds (193 days).
const IDLE_MAX_SECS: u32 = CLOCK_MASK - STEP_BACK_MAX_SECS;
/// The maximum age of a key's 16-bit LFU decay timestamp, in minutes (44 days). An older timestamp
/// cannot be represented.
const DECAY_MAX_MINUTES: u32 = 0xffff - STEP_BACK_MAX_SECS / 60;
/// Initial LFU counter, which keeps a new key from being evicted first.
const LFU_INIT: u32 = 5;

const fn lru_clock(now: UnixMillis) -> u32 {
    (now.0 / 1000) as u32 & CLOCK_MASK
}

const fn minutes(now: UnixMillis) -> u32 {
    (now.0 / 60_000) as u32 & 0xffff
}

impl Keyspace {
    /// Initializes the LRU or LFU clock of a new entry.
    #[inline]
    pub(crate) fn init_clock(&self, entry: &Entry, now: UnixMillis) {
        let clock = if self.options.policy.is_lfu() {
            (minutes(now) << 8) | LFU_INIT
        } else {
            lru_clock(now)
        };
        entry.set_clock(clock);
    }

    /// Sets whether accesses leave the LRU or LFU data of keys unchanged (`CLIENT NO-TOUCH`).
    #[inline]
    pub const fn set_no_touch(&mut self, no_touch: bool) {
        self.no_touch = no_touch;
    }

    /// Records an access in the entry's LRU or LFU clock.
    #[inline]
    pub(crate) fn record_access(&mut self, location: crate::access::Location, now: UnixMillis) {
        if self.no_touch | self.options.tracks_modification {
            return;
        }
        if self.options.policy.is_lfu() {
            self.count_use(location, now);
        } else if let Some(entry) = self.entry(location) {
            entry.set_clock(lru_clock(now));
        }
    }

    /// Records the time in the keys that a command writes. Call this after a command that changed
    /// data, if [`Options::tracks_modification`](crate::Options::tracks_modification) is set.
    #[cold]
    pub fn record_modification(
        &mut self,
        db: usize,
        spec: &CommandSpec,
        args: Args<'_>,
        now: UnixMillis,
    ) {
        // `RESTORE` sets the clock itself, from its `IDLETIME` argument.
        if spec.name.starts_with("restore") {
            return;
        }
        let access = Access {
            db,
            slot: None,
            hash: None,
            now,
            from_primary: false,
        };
        for position in spec.keys(args) {
            if position.rule.flags.intersects(KeyFlags::RW | KeyFlags::OW)
                && let Some(entry) = self.entry(self.locate(access, position.key))
            {
                self.init_clock(entry, now);
            }
        }
    }

    fn count_use(&mut self, location: crate::access::Location, now: UnixMillis) {
        let random = self.rng.next_u32();
        let Some(entry) = self.entry(location) else {
            return;
        };
        let mut counter = self.frequency(entry, now);
        if counter < 255 {
            let steps = counter
                .saturating_sub(LFU_INIT)
                .saturating_mul(self.options.lfu_log_factor)
                .saturating_add(1);
            counter += u32::from(random < u32::MAX / steps);
        }
        entry.set_clock((minutes(now) << 8) | counter);
    }

    /// Returns the entry's LFU counter after decay.
    pub(crate) fn frequency(&self, entry: &Entry, now: UnixMillis) -> u32 {
        frequency(entry, now, self.options.lfu_decay_minutes)
    }

    /// Sets an entry's LRU or LFU data from the values in an RDB file or a `RESTORE` command. An
    /// LFU policy uses `freq`, and any other policy uses `idle_secs`.
    pub(crate) fn restore_clock(
        &self,
        entry: &Entry,
        now: UnixMillis,
        idle_secs: Option<u64>,
        freq: Option<u8>,
    ) {
        self.init_clock(entry, now);
        match (self.options.policy.is_lfu(), idle_secs, freq) {
            (true, _, Some(freq)) => entry.set_clock((minutes(now) << 8) | u32::from(freq)),
            (false, Some(secs), _) => {
                let idle = u32::try_from(secs).unwrap_or(u32::MAX).min(IDLE_MAX_SECS);
                entry.set_clock(lru_clock(now).wrapping_sub(idle) & CLOCK_MASK);
            }
            _ => {}
        }
    }
}

/// Returns the entry's LFU counter after decaying it by one per `decay_minutes`.
pub(crate) fn frequency(entry: &Entry, now: UnixMillis, decay_minutes: u32) -> u32 {
    let (then, counter) = (entry.clock() >> 8, entry.clock() & 0xff);
    let elapsed = minutes(now).wrapping_sub(then) & 0xffff;
    if decay_minutes == 0 || elapsed > DECAY_MAX_MINUTES {
        return counter;
    }
    counter.saturating_sub(elapsed / decay_minutes)
}

/// Returns the time since the entry's last access, in milliseconds.
pub(crate) fn idle_millis(entry: &Entry, now: UnixMillis) -> u64 {
    let idle = lru_clock(now).wrapping_sub(entry.clock()) & CLOCK_MASK;
    if idle > IDLE_MAX_SECS {
        return 0;
    }
    u64::from(idle) * 1000
}
