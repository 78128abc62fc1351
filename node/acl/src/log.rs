//! The `ACL LOG`: recent denials, newest first. Repeats within a minute share one entry.

use core::time::Duration;
use std::collections::VecDeque;

use shoal_slots::UnixMillis;

use crate::denied::Reason;

/// Number of recent `ACL LOG` entries that a new denial is compared with. If one of them matches,
/// the denial is merged into that entry.
const GROUPING_SCAN_LEN: usize = 10;
/// Maximum time between two identical denials for them to be merged into one `ACL LOG` entry.
const GROUPING_WINDOW: Duration = Duration::from_secs(60);

/// The context in which a command was denied.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Context {
    /// The client sent the command directly.
    Toplevel,
    /// The command was part of a transaction.
    Multi,
    /// A script called the command.
    Lua,
}

impl Context {
    /// Returns the name used in `ACL LOG`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Toplevel => "toplevel",
            Self::Multi => "multi",
            Self::Lua => "lua",
        }
    }
}

/// An `ACL LOG` entry: one denial, or a group of identical ones.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Entry {
    /// The number of denials in this entry.
    pub count: u64,
    /// The cause of the denial.
    pub reason: Reason,
    /// The context in which the command was called.
    pub context: Context,
    /// The denied command, key or channel.
    pub object: Vec<u8>,
    /// The name of the user.
    pub user: Vec<u8>,
    /// A description of the client whose request was most recently denied, in the format of
    /// `CLIENT LIST`.
    pub client: String,
    /// The unique ID of this entry.
    pub id: u64,
    /// The time of the first denial.
    pub created: UnixMillis,
    /// The time of the most recent denial.
    pub updated: UnixMillis,
}

impl Entry {
    /// Creates an entry for a single denial at time `now`.
    #[must_use]
    pub fn new(
        reason: Reason,
        context: Context,
        object: &[u8],
        user: &[u8],
        client: String,
        now: UnixMillis,
    ) -> Self {
        Self {
            count: 1,
            reason,
            context,
            object: object.to_vec(),
            user: user.to_vec(),
            client,
            id: 0,
            created: now,
            updated: now,
        }
    }

    fn groups_with(&self, other: &Self) -> bool {
        let apart = self.updated.0.abs_diff(other.updated.0);
        self.reason == other.reason
            && self.context == other.context
            && u128::from(apart) <= GROUPING_WINDOW.as_millis()
            && self.object == other.object
            && self.user == other.user
    }
}

/// The list of recent denials that `ACL LOG` returns.
#[derive(Clone, Debug, Default)]
pub struct Log {
    entries: VecDeque<Entry>,
    next_id: u64,
}

impl Log {
    /// Adds an entry or merges it into a recent matching one. Keeps at most `len_max` entries.
    pub fn add(&mut self, entry: Entry, len_max: usize) {
        let matching = self
            .entries
            .iter()
            .take(GROUPING_SCAN_LEN)
            .position(|known| known.groups_with(&entry));
        let entry = match matching.and_then(|index| self.entries.remove(index)) {
            Some(known) => Entry {
                count: known.count + 1,
                id: known.id,
                created: known.created,
                ..entry
            },
            None => {
                let id = self.next_id;
                self.next_id += 1;
                Entry { id, ..entry }
            }
        };
        self.entries.push_front(entry);
        self.entries.truncate(len_max);
    }

    /// Removes all entries, as `ACL LOG RESET` does. The counter for entry IDs is not reset.
    pub fn reset(&mut self) {
        self.entries.clear();
    }

    /// Returns the entries, newest first.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = &Entry> {
        self.entries.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(object: &str, at: i64) -> Entry {
        let at = UnixMillis(at as _);
        Entry::new(
            Reason::Key,
            Context::Toplevel,
            object.as_bytes(),
            b"alice",
            String::new(),
            at,
        )
    }

    fn shown(log: &Log) -> Vec<(u64, u64, Vec<u8>)> {
        let entries = log.entries();
        entries.map(|e| (e.id, e.count, e.object.clone())).collect()
    }

    #[test]
    fn repeated_denial_within_a_minute_increments_entry_and_moves_it_to_front() {
        let mut log = Log::default();
        for (object, at) in [("a", 0), ("b", 10), ("a", 60_000)] {
            log.add(entry(object, at), 128);
        }
        assert_eq!(shown(&log), [(0, 2, b"a".to_vec()), (1, 1, b"b".to_vec())]);
        log.add(entry("b", 60_011), 128);
        assert_eq!(log.entries().len(), 3, "more than a minute later");
    }

    #[test]
    fn full_acl_log_drops_oldest_entries_and_never_reuses_ids() {
        let mut log = Log::default();
        for n in 0..20 {
            log.add(entry(&n.to_string(), 0), 3);
        }
        let ids: Vec<u64> = log.entries().map(|entry| entry.id).collect();
        assert_eq!(ids, [19, 18, 17]);
        log.reset();
        log.add(entry("x", 0), 3);
        assert_eq!(shown(&log), [(20, 1, b"x".to_vec())]);
        log.add(entry("y", 0), 0);
        assert_eq!(log.entries().len(), 0);
    }
}
