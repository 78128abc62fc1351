//! Keys that clients of a writable replica gave a time to live.
//!
//! A replica leaves expiry to its primary, which knows nothing of these: without this list they would
//! stay for ever. Nothing is kept while `replica-read-only` says yes, nor beyond the role.

use std::collections::BTreeSet;
use std::ops::Bound;

use shoal_keyspace::command::CommandSpec;
use shoal_keyspace::{Effects, Keyspace};
use shoal_resp::Args;
use shoal_slots::UnixMillis;

/// How many are looked at in a cron turn.
const KEYS_PER_TURN: usize = 100;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct OwnKeys {
    /// Database and name.
    keys: BTreeSet<(usize, Vec<u8>)>,
    /// The one that was looked at last.
    last: Option<(usize, Vec<u8>)>,
}

impl OwnKeys {
    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }

    pub(crate) fn clear(&mut self) {
        self.keys.clear();
        self.last = None;
    }

    /// A client changed something.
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

    /// Deletes those whose time is over, and forgets those that have none any more.
    pub(crate) fn expire(
        &mut self,
        now: UnixMillis,
        keyspace: &mut Keyspace,
        effects: &mut Effects,
    ) {
        for _ in 0..KEYS_PER_TURN {
            let Some(own) = self.next() else {
                break;
            };
            if keyspace.expire_key(own.0, &own.1, now, effects) != Some(false) {
                self.keys.remove(&own);
            }
        }
    }

    /// The next one, going round.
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
    fn all_are_looked_at_in_turn() {
        let mut own = OwnKeys::default();
        for key in [b"a", b"b"] {
            own.keys.insert((0, key.to_vec()));
        }
        let mut next = || own.next().map(|(_, key)| key);
        assert_eq!(next(), Some(b"a".to_vec()));
        assert_eq!(next(), Some(b"b".to_vec()));
        assert_eq!(next(), None);
        assert_eq!(next(), Some(b"a".to_vec()));
    }
}
