//! Making room when the memory is over `maxmemory`.
//!
//! Whether it is over is looked at after every command that changed something and after every answer of the allocator,
//! and is remembered. While it is, every command first evicts, a bounded number of keys; what is still
//! too much goes in the pauses between commands.

use core::time::Duration;

use shoal_keyspace::{Effects, Eviction, Keyspace};
use shoal_slots::{Instant, Now};

/// The refusal of a command that may need memory.
pub(crate) const OUT_OF_MEMORY: &str = "OOM command not allowed when used memory > 'maxmemory'.";

/// How soon eviction goes on if one turn was not enough.
const PAUSE: Duration = Duration::from_micros(500);
/// How long others have to read what they were told of evicted keys, before its memory is a reason to evict more.
const REST: Duration = Duration::from_millis(100);
/// Keys evicted in 50 µs, which is what `maxmemory-eviction-tenacity` counts in.
const KEYS_PER_STEP: f64 = 25.0;
/// Fewer keys than this are not worth stopping for.
const KEYS_MIN: usize = 16;

/// How an attempt to make room ended.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Room {
    /// There is room, or making some is not up to us.
    Enough,
    /// Not yet, but more keys can go.
    Soon,
    /// There is none, and nothing to be evicted.
    None,
}

/// Whether the memory is over its limit, and what is done about it.
#[derive(Debug, Default)]
pub(crate) struct Evictor {
    /// It is, as far as was last looked at.
    is_over: bool,
    /// When eviction goes on.
    at: Option<Instant>,
    /// Since when it is although keys are evicted, or cannot be.
    over_since: Option<Instant>,
    /// How long that was so before, in all.
    over_for: Duration,
}

impl Evictor {
    /// Whether the memory is over its limit.
    pub(crate) const fn is_over(&self) -> bool {
        self.is_over
    }

    /// When eviction goes on.
    pub(crate) const fn due(&self) -> Option<Instant> {
        self.at
    }

    /// Eviction does not go on by itself.
    pub(crate) const fn rest(&mut self) {
        self.at = None;
    }

    /// The memory was looked at. `may_evict`: keys may go for it. Returns whether it has come over its limit, or within.
    pub(crate) fn note(&mut self, over: bool, may_evict: bool, now: Instant) -> bool {
        if !over {
            self.at = None;
            self.over_for += self.over(now);
            self.over_since = None;
        } else if self.at.is_none() && may_evict {
            self.at = Some(now + PAUSE);
        }
        core::mem::replace(&mut self.is_over, over) != over
    }

    /// Evicts keys until there are `excess` bytes less, but not too many at once. Adds them to `gone`, with their databases.
    pub(crate) fn evict(
        &mut self,
        tenacity: u32,
        excess: u64,
        now: Now,
        keyspace: &mut Keyspace,
        effects: &mut Effects,
        gone: &mut Vec<(usize, Vec<u8>)>,
    ) -> Room {
        let goal = (keyspace.memory_used() as u64).saturating_sub(excess);
        let snapshot_limit = keyspace.snapshot_batch_limit();
        for _ in 0..keys_per_turn(tenacity) {
            if keyspace.memory_used() as u64 <= goal {
                return Room::Enough;
            }
            if keyspace.snapshot_memory() > snapshot_limit {
                break;
            }
            match keyspace.evict(now.unix(), effects) {
                Eviction::Evicted { db, key } => gone.push((db, key)),
                Eviction::Searching => return Room::Soon,
                Eviction::Nothing => return Room::None,
            }
        }
        Room::Soon
    }

    /// An attempt to make room ended, and the memory was looked at since if it was enough.
    pub(crate) fn settle(&mut self, room: Room, now: Instant) {
        self.at = match room {
            Room::Enough => self.at.map(|_| now + REST),
            Room::Soon => Some(now + PAUSE),
            Room::None => None,
        };
        if room != Room::Enough {
            self.over_since.get_or_insert(now);
        }
    }

    /// For how long the memory has been over its limit.
    pub(crate) fn over(&self, now: Instant) -> Duration {
        self.over_since
            .map_or(Duration::ZERO, |since| now.since(since))
    }

    /// For how long it was in all.
    pub(crate) fn over_in_all(&self, now: Instant) -> Duration {
        self.over_for + self.over(now)
    }
}

/// How many keys are evicted before commands get their turn. The reference server limits the time: 50 µs per unit up
/// to ten, then fifteen percent more for each, and none at a hundred.
fn keys_per_turn(tenacity: u32) -> usize {
    let steps = match tenacity {
        0..=10 => f64::from(tenacity),
        11..=99 => 10.0 * 1.15_f64.powf(f64::from(tenacity) - 10.0),
        _ => return usize::MAX,
    };
    ((KEYS_PER_STEP * steps) as usize).max(KEYS_MIN)
}

#[cfg(test)]
mod tests {
    use super::keys_per_turn;

    #[test]
    fn tenacity_decides_how_long_commands_wait() {
        assert_eq!(keys_per_turn(0), 16);
        assert_eq!(keys_per_turn(10), 250);
        assert!(keys_per_turn(99) > 50_000_000);
        assert_eq!(keys_per_turn(100), usize::MAX);
    }
}
