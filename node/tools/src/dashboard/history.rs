//! Recent messages, which are replayed to new subscribers.

use std::collections::VecDeque;
use std::sync::Arc;

/// The age in milliseconds above which a message is evicted from the history.
const AGE_MAX: u64 = 10 * 60 * 1000;
const BYTES_MAX: usize = 8 << 20;

/// A serialized message. IDs increase monotonically.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) id: u64,
    pub(super) json: Arc<str>,
}

/// A queue of timestamped messages, bounded by age and size.
#[derive(Debug, Default)]
pub(super) struct History {
    entries: VecDeque<(u64, Entry)>,
    bytes: usize,
}

impl History {
    /// Appends a message with the Unix time `at`, in milliseconds, and evicts old ones.
    pub(super) fn push(&mut self, at: u64, entry: Entry) {
        self.bytes += entry.json.len();
        self.entries.push_back((at, entry));
        while let Some((first, oldest)) = self.entries.front() {
            let old = at.saturating_sub(*first) > AGE_MAX;
            if !old && self.bytes <= BYTES_MAX {
                break;
            }
            self.bytes -= oldest.json.len();
            self.entries.pop_front();
        }
    }

    pub(super) fn since(&self, id: u64) -> Vec<Entry> {
        let entries = self.entries.iter().map(|(_, entry)| entry);
        entries.filter(|entry| entry.id > id).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(id: u64, bytes: usize) -> Entry {
        Entry {
            id,
            json: "x".repeat(bytes).into(),
        }
    }

    fn ids(history: &History, since: u64) -> Vec<u64> {
        history.since(since).iter().map(|entry| entry.id).collect()
    }

    #[test]
    fn history_evicts_entries_beyond_age_or_size_limit() {
        let mut history = History::default();
        history.push(0, entry(1, 10));
        history.push(AGE_MAX, entry(2, 10));
        assert_eq!(ids(&history, 0), [1, 2]);
        history.push(AGE_MAX + 1, entry(3, 10));
        assert_eq!(ids(&history, 0), [2, 3]);
        assert_eq!(ids(&history, 2), [3]);
        history.push(AGE_MAX + 2, entry(4, BYTES_MAX));
        assert_eq!(ids(&history, 0), [4]);
    }
}
