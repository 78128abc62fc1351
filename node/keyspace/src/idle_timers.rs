//! Timers that wake the clients blocked in `XREADGROUP CLAIM` when a pending entry becomes idle.
//!
//! Each stream has at most one timer, for the earliest time at which any of its blocked clients may
//! be able to claim an entry. When the timer fires, all of them are retried, and those that block
//! again set a new one. A timer that fires too early therefore only costs a retry.

use std::collections::{BTreeMap, BTreeSet};

use shoal_slots::UnixMillis;

use crate::signals::KeyName;

#[derive(Debug, Default)]
pub(crate) struct IdleTimers {
    timers: BTreeMap<KeyName, Timer>,
    by_time: BTreeSet<(i64, KeyName)>,
}

#[derive(Clone, Copy, Debug)]
struct Timer {
    /// The lowest `min-idle-time` of the blocked clients, in milliseconds.
    min_idle: i64,
    /// The time to fire in Unix milliseconds, or `None` if no entry is pending.
    due: Option<i64>,
}

impl IdleTimers {
    /// Records that a client blocks until an entry of the stream has been idle for `min_idle`
    /// milliseconds. `oldest` is the earliest delivery time in the client's group.
    pub(crate) fn wait(&mut self, db: usize, key: &[u8], min_idle: i64, oldest: Option<i64>) {
        let name = KeyName {
            db,
            key: key.to_vec(),
        };
        let timer = self.timers.entry(name.clone()).or_insert(Timer {
            min_idle,
            due: None,
        });
        timer.min_idle = timer.min_idle.min(min_idle);
        if let Some(time) = oldest {
            timer.advance(time.saturating_add(min_idle), name, &mut self.by_time);
        }
    }

    /// Records that an entry of the stream is now pending with the delivery time `time`.
    #[inline]
    pub(crate) fn note_pending(&mut self, db: usize, key: &[u8], time: i64) {
        if self.timers.is_empty() {
            return;
        }
        let name = KeyName {
            db,
            key: key.to_vec(),
        };
        if let Some(timer) = self.timers.get_mut(&name) {
            timer.advance(time.saturating_add(timer.min_idle), name, &mut self.by_time);
        }
    }

    /// Removes the timer of a key on which no client is blocked any longer.
    pub(crate) fn cancel(&mut self, db: usize, key: &[u8]) {
        if self.timers.is_empty() {
            return;
        }
        let name = KeyName {
            db,
            key: key.to_vec(),
        };
        if let Some(due) = self.timers.remove(&name).and_then(|timer| timer.due) {
            self.by_time.remove(&(due, name));
        }
    }

    #[inline]
    pub(crate) fn next_due(&self) -> Option<UnixMillis> {
        self.by_time.first().map(|(due, _)| UnixMillis(*due))
    }

    /// Removes a timer that is due, and returns its key.
    pub(crate) fn pop_due(&mut self, now: UnixMillis) -> Option<KeyName> {
        self.next_due().filter(|due| *due <= now)?;
        let (_, name) = self.by_time.pop_first()?;
        self.timers.remove(&name);
        Some(name)
    }
}

impl Timer {
    /// Sets the timer to `due`, unless it already fires earlier.
    fn advance(&mut self, due: i64, name: KeyName, by_time: &mut BTreeSet<(i64, KeyName)>) {
        if self.due.is_some_and(|old| old <= due) {
            return;
        }
        if let Some(old) = self.due.replace(due) {
            by_time.remove(&(old, name.clone()));
        }
        by_time.insert((due, name));
    }
}
