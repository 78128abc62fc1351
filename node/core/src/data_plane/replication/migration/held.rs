//! Holding back what would change keys that are on their way to another server.

use std::collections::BTreeMap;

use shoal_keyspace::command::{CommandFlags, CommandSpec};
use shoal_resp::Args;
use shoal_slots::{Slot, SlotSet};

use crate::data_plane::execution::MAY_WRITE;

/// The names of keys that must not change. In which database does not matter: `COPY … DB` and its like name only one
/// of two.
#[derive(Debug, Default)]
pub(super) struct HeldKeys {
    keys: BTreeMap<Vec<u8>, usize>,
    /// Slots that are about to go as a whole.
    slots: Option<Box<SlotSet>>,
}

impl HeldKeys {
    /// One command may name a key twice.
    pub(super) fn add(&mut self, keys: &[Vec<u8>]) {
        for key in keys {
            *self.keys.entry(key.clone()).or_default() += 1;
        }
    }

    /// Ends what [`Self::add`] began.
    pub(super) fn remove(&mut self, keys: &[Vec<u8>]) {
        for key in keys {
            if let Some(count) = self.keys.get_mut(key) {
                *count -= 1;
                if *count == 0 {
                    self.keys.remove(key);
                }
            }
        }
    }

    /// The slots of which no key must change, from now on. Returns whether they are others than before.
    pub(super) fn set_slots(&mut self, slots: SlotSet) -> bool {
        let slots = (!slots.is_empty()).then(|| Box::new(slots));
        let changed = self.slots != slots;
        self.slots = slots;
        changed
    }

    /// Whether a command may change any of them. One that writes and names no keys may change all: `FLUSHALL`,
    /// `SWAPDB`.
    pub(super) fn concerns(&self, spec: &CommandSpec, args: Args<'_>) -> bool {
        if !spec.flags.intersects(MAY_WRITE) {
            return false;
        }
        let mut keys = spec.keys(args).map(|position| position.key).peekable();
        if keys.peek().is_none() {
            return spec.flags.contains(CommandFlags::WRITE);
        }
        let leaves = |key: &[u8]| {
            let slots = self.slots.as_ref();
            slots.is_some_and(|slots| slots.contains(Slot::of_key(key)))
        };
        keys.any(|key| self.keys.contains_key(key) || leaves(key))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.slots.is_none()
    }
}
