//! Hidden slots, whose keys are copies that belong to an unfinished atomic slot migration.
//!
//! The migration's source still owns these keys. The target stores and persists them, but must not
//! list, expire or evict them.

mod view;

use shoal_slots::{Slot, SlotSet};

pub(crate) use view::{DatabaseView, ExcludedSlots, Population};

use crate::key_counts::KeyFilter;
use crate::keyspace::Keyspace;

impl Keyspace {
    /// Hides the keys of `slots`, replacing the previous set. Has no effect outside of cluster
    /// mode.
    ///
    /// Hidden keys are excluded from `DBSIZE`, `KEYS`, `SCAN`, `RANDOMKEY`, [`Self::scan_slot`],
    /// active expiry and eviction. Reading an expired hidden key does not delete it, and
    /// [`Self::take_touched`] does not report changes to hidden keys.
    ///
    /// Commands that name a hidden key still find it. Snapshots, digests, memory accounting,
    /// [`Self::db_size`], [`Self::count_keys_of`] and [`Self::keys_of`] include hidden keys.
    ///
    /// When a slot becomes visible, its keys count as changed for the clients that watch them,
    /// track them by name or are blocked on them.
    ///
    /// [`Self::flush`] keeps the set. [`Self::take_over_from`] does not copy it.
    pub fn set_hidden_slots(&mut self, slots: SlotSet) {
        if !self.cluster || slots == *self.hidden_slots() {
            return;
        }
        let revealed = self.hidden_slots().difference(&slots);
        // Clients must not keep cached values of keys that disappear.
        let concealed = slots.difference(self.hidden_slots());
        if !concealed.is_empty() {
            self.signal_all(|_, key| concealed.contains(Slot::of_key(key)));
        }
        self.hidden = ExcludedSlots::new(slots);
        self.signals.muted = self.hidden.clone();
        self.evictor.update_excluded(&self.hidden);
        if !revealed.is_empty() {
            self.signal_all(|_, key| revealed.contains(Slot::of_key(key)));
        }
    }

    /// Returns the slots that [`Self::set_hidden_slots`] has hidden.
    #[must_use]
    pub fn hidden_slots(&self) -> &SlotSet {
        self.hidden.slots()
    }

    /// Returns `true` if `key` belongs to a hidden slot, whether or not the key exists. Computes
    /// the key's slot only if any slot is hidden.
    #[inline]
    #[must_use]
    pub fn is_hidden(&self, key: &[u8]) -> bool {
        self.hidden.contains_key(key)
    }

    /// Like [`Self::db_size`], but excludes hidden keys. Takes constant time if no slot is hidden,
    /// and otherwise at most time proportional to the number of hidden slots.
    #[must_use]
    pub fn visible_keys(&self, db: usize) -> usize {
        self.count_visible(db, KeyFilter::All)
    }

    /// Like [`Self::expiring`], but excludes hidden keys.
    #[must_use]
    pub fn visible_expiring(&self, db: usize) -> usize {
        self.count_visible(db, KeyFilter::Expiring)
    }

    /// Like [`Self::hashes_with_field_ttls`], but excludes hidden keys.
    #[must_use]
    pub fn visible_hashes_with_field_ttls(&self, db: usize) -> usize {
        self.count_visible(db, KeyFilter::FieldTtls)
    }

    /// Returns a database without its hidden slots.
    pub(crate) fn visible(&self, db: usize) -> Option<DatabaseView<'_>> {
        Some(self.hidden.view(self.databases.get(db)?))
    }

    fn count_visible(&self, db: usize, filter: KeyFilter) -> usize {
        self.visible(db).map_or(0, |view| view.count(filter))
    }
}
