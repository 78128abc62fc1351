//! Access tracking for eviction, in a 24-bit clock per entry.
//!
//! With LRU, the clock is the last access time in seconds, and with LRM the last modification time.
//! With LFU, it holds the time of the last decay in minutes (16 bits) and a probabilistic,
//! logarithmic access counter (8 bits).

use shoal_slots::UnixMillis;

use crate::entry::Entry;
use crate::options::Options;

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

/// Initializes the LRU or LFU clock of a new entry.
#[inline]
pub(crate) fn init_clock(entry: &Entry, options: &Options, now: UnixMillis) {
    let clock = if options.policy.is_lfu() {
        (minutes(now) << 8) | LFU_INIT
    } else {
        lru_clock(now)
    };
    entry.set_clock(clock);
}

/// Records an access in the entry's LRU clock.
#[inline]
pub(crate) fn touch(entry: &Entry, now: UnixMillis) {
    entry.set_clock(lru_clock(now));
}

/// Records an access in the entry's LFU counter, which `random` may increment.
pub(crate) fn count_use(entry: &Entry, options: &Options, random: u32, now: UnixMillis) {
    let mut counter = frequency(entry, now, options.lfu_decay_minutes);
    if counter < 255 {
        let steps = counter
            .saturating_sub(LFU_INIT)
            .saturating_mul(options.lfu_log_factor)
            .saturating_add(1);
        counter += u32::from(random < u32::MAX / steps);
    }
    entry.set_clock((minutes(now) << 8) | counter);
}

/// Sets an entry's LRU or LFU data from the values in an RDB file or a `RESTORE` command. An
/// LFU policy uses `freq`, and any other policy uses `idle_secs`.
pub(crate) fn restore_clock(
    entry: &Entry,
    options: &Options,
    now: UnixMillis,
    idle_secs: Option<u64>,
    freq: Option<u8>,
) {
    init_clock(entry, options, now);
    match (options.policy.is_lfu(), idle_secs, freq) {
        (true, _, Some(freq)) => entry.set_clock((minutes(now) << 8) | u32::from(freq)),
        (false, Some(secs), _) => {
            let idle = u32::try_from(secs).unwrap_or(u32::MAX).min(IDLE_MAX_SECS);
            entry.set_clock(lru_clock(now).wrapping_sub(idle) & CLOCK_MASK);
        }
        _ => {}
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
