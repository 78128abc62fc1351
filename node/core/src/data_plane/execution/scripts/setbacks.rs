//! The calls of scripts that have recently run out of room after adding data.
//!
//! Clients repeat a failed call. The repetition then waits for more room, or fails before any write.

use core::time::Duration;
use std::collections::VecDeque;

use shoal_keyspace::{Keyspace, Shortage};
use shoal_slots::Instant;

const SETBACKS_MAX: usize = 16;
/// The time after which a call is tried again, because its need can depend on the data.
const LIFETIME: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Setbacks {
    /// The fingerprint of each call, its assumed need, and the time of its failure.
    known: VecDeque<(u64, Shortage, Instant)>,
    /// The two facts about the current run. A suspended script has its fingerprint first.
    call: Option<u64>,
    need: Option<Shortage>,
}

/// Returns a hash of a script's name and arguments.
pub(super) fn fingerprint(keyspace: &Keyspace, name: &[u8], args: &[&[u8]]) -> u64 {
    let hash = keyspace.hash_function();
    (args.iter()).fold(hash(name), |sum, arg| hash(&sum.to_le_bytes()) ^ hash(arg))
}

impl Setbacks {
    /// Starts a run, and returns its need if the same call has failed.
    #[inline]
    pub(super) fn begin(&mut self, now: Instant, call: impl FnOnce() -> u64) -> Option<Shortage> {
        (self.call, self.need) = (None, None);
        self.known.front()?;
        self.known.retain(|(.., at)| now.since(*at) < LIFETIME);
        let call = call();
        self.known.iter().find(|it| it.0 == call).map(|it| it.1)
    }

    #[inline]
    pub(super) const fn has_failed(&self) -> bool {
        self.need.is_some()
    }

    pub(super) fn identify(&mut self, call: u64, now: Instant) {
        self.call = Some(call);
        self.record(now);
    }

    pub(super) fn fail(&mut self, need: Shortage, now: Instant) {
        self.need = Some(need);
        self.record(now);
    }

    fn record(&mut self, now: Instant) {
        if let Some((call, need)) = self.call.zip(self.need) {
            self.known.retain(|it| it.0 != call);
            self.known.truncate(SETBACKS_MAX - 1);
            self.known.push_front((call, need, now));
        }
    }
}
