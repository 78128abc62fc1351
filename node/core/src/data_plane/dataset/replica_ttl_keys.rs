//! Expiry of keys whose TTL was set directly on a writable replica.
//!
//! A replica relies on its primary to delete expired keys, but the primary does not know about
//! these TTLs. The replica therefore records the keys and expires them itself. No keys are recorded
//! with `replica-read-only yes`, and the record is cleared when the node's role changes.

use std::collections::BTreeSet;
use std::ops::Bound;

use shoal_keyspace::command::CommandSpec;
use shoal_keyspace::{Effects, Keyspace};
use shoal_resp::Args;
use shoal_slots::UnixMillis;

/// The number of keys checked per cron tick.
const KEYS_PER_TICK: usize = 100;

/// The keys that a writable replica must expire itself.
#[derive(Debug, Default)]
pub(crate) struct ReplicaTtlKeys {
    /// Pairs of database index and key name.
    keys: BTreeSet<(usize, Vec<u8>)>,
    /// The scan cursor: the last key that was checked.
    last: Option<(usize, Vec<u8>)>,
}

impl ReplicaTtlKeys {
    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }

    pub(crate) fn clear(&mut self) {
        self.keys.clear();
        self.last = None;
    }

    /// Records those keys of a write command that have a TTL.
    pub(crate) fn remember(
        &mut self,
        db: usize,
        spec: &CommandSpec,
        args: Args<'_>,
        keyspace: &Keyspace,
    ) {
        for position in spec.keys(args) {
            if keyspace.has_expiry(db, position.key) {
                self.keys.insert((db, position.key.to_vec()));
            }
        }
    }

    /// Checks the next batch of recorded keys. Deletes those that have expired, and stops tracking
    /// those that no longer exist or have no TTL.
    pub(crate) fn expire(
        &mut self,
        now: UnixMillis,
        keyspace: &mut Keyspace,
        effects: &mut Effects,
    ) {
        for _ in 0..KEYS_PER_TICK {
            let Some(entry) = self.next() else {
                break;
            };
            if keyspace.expire_key(entry.0, &entry.1, now, effects) != Some(false) {
                self.keys.remove(&entry);
            }
        }
    }

    /// Returns the next key to check for expiry, with its database. Returns `None` after the last
    /// key, and the following call starts again at the first.
    fn next(&mut self) -> Option<(usize, Vec<u8>)> {
        let after = match self.last.take() {
            Some(last) => (Bound::Excluded(last), Bound::Unbounded),
            None => (Bound::Unbounded, Bound::Unbounded),
        };
        let next = self.keys.range(after).next().cloned();
        self.last.clone_from(&next);
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scan_of_keys_given_a_ttl_on_a_writable_replica_restarts_after_the_last_key() {
        let mut tracked = ReplicaTtlKeys::default();
        for key in [b"a", b"b"] {
            tracked.keys.insert((0, key.to_vec()));
        }
        let mut next = || tracked.next().map(|(_, key)| key);
        assert_eq!(next(), Some(b"a".to_vec()));
        assert_eq!(next(), Some(b"b".to_vec()));
        assert_eq!(next(), None);
        assert_eq!(next(), Some(b"a".to_vec()));
    }
}
