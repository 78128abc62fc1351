//! Deprecated items, kept so that existing programs compile.

use shoal_slots::Slot;

use crate::Keyspace;

impl Keyspace {
    /// Returns up to `max` keys of a slot in database 0 (cluster mode).
    #[deprecated(note = "a slot has keys in every database: `keys_of`")]
    #[must_use]
    pub fn keys_in_slot(&self, slot: Slot, max: usize) -> Vec<Vec<u8>> {
        self.keys_of(0, slot, max)
    }
}
