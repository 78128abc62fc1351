//! The memory limit of a store. [`Keyspace::evict`] chooses the keys to evict, as in a server.

use shoal_slots::UnixMillis;

use super::ROUND_BUDGET;
use super::events::EventQueue;
use crate::eviction::Eviction;
use crate::keyspace::{Keyspace, KeyspaceConfig};

/// A limit on the [memory usage](memory_used) of a keyspace.
#[derive(Clone, Copy, Debug)]
pub(super) struct MemoryLimit {
    bytes: usize,
    /// The bytes that the empty tables leave for keys and values.
    room: usize,
}

impl MemoryLimit {
    pub(super) fn new(bytes: usize, config: &KeyspaceConfig) -> Self {
        let room = bytes.saturating_sub(config.table_memory() as usize);
        Self { bytes, room }
    }

    pub(super) fn is_exceeded(self, keyspace: &Keyspace) -> bool {
        memory_used(keyspace) > self.bytes
    }

    /// Frees deleted values and evicts keys, until usage is within the limit or no key is
    /// evictable.
    ///
    /// `written` lists the keys that may have grown, with their databases. Any of them that would
    /// not fit into an empty keyspace is evicted first, because it would otherwise displace other
    /// keys in vain.
    pub(super) fn enforce<'k>(
        self,
        keyspace: &mut Keyspace,
        now: UnixMillis,
        written: impl IntoIterator<Item = (usize, &'k [u8])>,
        events: &mut EventQueue,
    ) {
        if !self.is_exceeded(keyspace) {
            return;
        }
        let effects = &mut events.new_effects();
        for (db, key) in written {
            keyspace.evict_if_larger(db, key, self.room, now, effects);
        }
        events.push_notifications(effects);
        while self.is_exceeded(keyspace) {
            if !keyspace.lazy_free_queue().is_empty() {
                keyspace.free_some(ROUND_BUDGET);
            } else if keyspace.evict(now, effects) == Eviction::Nothing {
                return;
            }
            events.push_notifications(effects);
        }
    }
}

/// Returns the bytes of all tables, keys and values, including those that wait to be freed.
pub(super) fn memory_used(keyspace: &Keyspace) -> usize {
    keyspace.memory_used() + keyspace.lazy_free_queue().pending_bytes() as usize
}
