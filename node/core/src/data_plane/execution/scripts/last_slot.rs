//! The slot of the last key that a script has used.

use shoal_slots::{ClusterView, Slot, hash_tag};

/// The maximum number of bytes of a key that are kept.
const PREFIX_MAX: usize = 256;

/// A cache for [`Slot::of_key`]. A script's keys usually start with the same hash tag, and each
/// is routed for the script, and again for each command.
#[derive(Debug, Default)]
pub(super) struct LastSlot {
    /// The key up to the brace that ends its hash tag, or all of a key without a tag.
    prefix: Vec<u8>,
    has_tag: bool,
    slot: Option<Slot>,
}

impl LastSlot {
    #[inline]
    pub(super) fn of_key(&mut self, key: &[u8]) -> Slot {
        let may_match = self.has_tag || key.len() == self.prefix.len();
        match self.slot {
            Some(slot) if may_match && key.starts_with(&self.prefix) => slot,
            _ => self.replace(key),
        }
    }

    /// Like [`shoal_slots::fast_path_slot`].
    #[inline]
    pub(super) fn fast_path_slot<'k>(
        &mut self,
        view: &ClusterView,
        mut keys: impl Iterator<Item = &'k [u8]>,
    ) -> Option<Slot> {
        let slot = self.of_key(keys.next()?);
        (view.serves_unconditionally(slot) && keys.all(|it| self.of_key(it) == slot))
            .then_some(slot)
    }

    fn replace(&mut self, key: &[u8]) -> Slot {
        let (tag, slot) = (hash_tag(key), Slot::of_key(key));
        let tag_end = tag.as_ptr_range().end.addr() - key.as_ptr().addr();
        let prefix = key.get(..=tag_end).unwrap_or(key);
        if prefix.len() <= PREFIX_MAX {
            prefix.clone_into(&mut self.prefix);
            (self.has_tag, self.slot) = (tag.len() < key.len(), Some(slot));
        }
        slot
    }
}
