//! The table of slot owners and migration states in a [`ClusterView`].
//!
//! Owners are 16-bit indices into the view's node list, so the table takes 32 KiB for any cluster
//! size and a lookup is one memory load.
//!
//! [`ClusterView`]: crate::ClusterView

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use core::fmt;
use core::ops::RangeInclusive;

use crate::set::{SLOT_BYTES, SlotSet};
use crate::slot::{SLOT_COUNT, Slot};

/// The position of a node in the node list of a [`ClusterView`](crate::ClusterView). It is valid
/// only for the view that it came from.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct NodeIndex(u16);

/// The owner index stored for an unassigned slot. Using a sentinel instead of `Option` keeps each
/// table entry at two bytes.
const UNOWNED: u16 = u16::MAX;

impl NodeIndex {
    /// The first node of the list.
    pub const FIRST: Self = Self(0);

    /// Creates a node index. Returns `None` for 65535 and above, far beyond any real cluster size.
    #[must_use]
    pub const fn new(index: usize) -> Option<Self> {
        // The range check guarantees that the cast to `u16` does not truncate.
        if index < UNOWNED as usize {
            Some(Self(index as u16))
        } else {
            None
        }
    }

    /// Returns the index as a `usize`.
    #[inline]
    #[must_use]
    pub const fn get(self) -> usize {
        self.0 as usize
    }
}

/// The owner of each slot, and the migrating and importing states.
#[derive(Clone, Eq, PartialEq)]
pub struct SlotTable {
    owners: Box<[u16; SLOT_COUNT as usize]>,
    migrating: BTreeMap<Slot, NodeIndex>,
    importing: BTreeMap<Slot, NodeIndex>,
}

/// Returns the number of equal owners at the start of `owners`, which must not be empty.
fn run_len(owners: &[u16]) -> usize {
    // Whole blocks are compared with vector instructions.
    let block = [owners[0]; 32];
    let blocks = owners.chunks_exact(block.len());
    let len = blocks.take_while(|it| *it == block).count() * block.len();
    len + owners[len..]
        .iter()
        .take_while(|it| **it == block[0])
        .count()
}

impl SlotTable {
    /// Creates a table with all slots unassigned.
    #[must_use]
    pub fn new() -> Self {
        Self {
            owners: Box::new([UNOWNED; SLOT_COUNT as usize]),
            migrating: BTreeMap::new(),
            importing: BTreeMap::new(),
        }
    }

    /// Returns the owner of `slot`, or `None` if the slot is unassigned.
    #[inline]
    #[must_use]
    pub fn owner(&self, slot: Slot) -> Option<NodeIndex> {
        // A `Slot` is below 16384, so the index is in bounds.
        let owner = self.owners[slot.index()];
        if owner == UNOWNED {
            None
        } else {
            Some(NodeIndex(owner))
        }
    }

    /// Replaces the migrating and importing states of all slots. With thousands of such slots, this
    /// is much faster than calling `set_migrating` or `set_importing` for each one.
    pub fn set_migration_states(
        &mut self,
        migrating: impl IntoIterator<Item = (Slot, NodeIndex)>,
        importing: impl IntoIterator<Item = (Slot, NodeIndex)>,
    ) {
        self.migrating = migrating.into_iter().collect();
        self.importing = importing.into_iter().collect();
    }

    /// Sets or clears the owner of `slot`.
    pub fn set_owner(&mut self, slot: Slot, owner: Option<NodeIndex>) {
        self.owners[slot.index()] = owner.map_or(UNOWNED, |node| node.0);
    }

    /// Sets the owner of slot `n` to the `n`th item of `owners`, counting from 0. If `owners` ends
    /// early, the remaining slots are unchanged.
    pub fn set_owners(&mut self, owners: impl IntoIterator<Item = Option<NodeIndex>>) {
        for (entry, owner) in self.owners.iter_mut().zip(owners) {
            *entry = owner.map_or(UNOWNED, |node| node.0);
        }
    }

    /// Assigns a range of slots to `owner`.
    pub fn assign_range(&mut self, slots: RangeInclusive<Slot>, owner: NodeIndex) {
        let range = slots.start().index()..=slots.end().index();
        self.owners.get_mut(range).unwrap_or_default().fill(owner.0);
    }

    /// Assigns a set of slots to `owner`.
    pub fn assign(&mut self, slots: &SlotSet, owner: NodeIndex) {
        // This must be fast, because a resharding rebuilds the table once per migrated slot. Each
        // byte of the `slots` bitmap covers eight slots. Most bytes are 0 or 0xff, so handle those
        // without a loop over the bits.
        let (groups, _) = self.owners.as_chunks_mut::<8>();
        for (group, &bits) in groups.iter_mut().zip(slots.as_bytes()) {
            match bits {
                0 => {}
                0xff => *group = [owner.0; 8],
                _ => {
                    for (index, entry) in group.iter_mut().enumerate() {
                        if bits & (1 << index) != 0 {
                            *entry = owner.0;
                        }
                    }
                }
            }
        }
    }

    /// Returns the slots that `owner` owns.
    #[must_use]
    pub fn slots_of(&self, owner: NodeIndex) -> SlotSet {
        let mut bytes = [0; SLOT_BYTES];
        let (blocks, _) = self.owners.as_chunks::<64>();
        for (bytes, block) in bytes.as_chunks_mut::<8>().0.iter_mut().zip(blocks) {
            // A node usually owns either all or none of a block of 64 slots. Count the slots that
            // it owns in the block, which is fast. Build the bitmap bit by bit only for a partly
            // owned block.
            let is_owned = |entry: &u16| *entry == owner.0;
            let count: u16 = block.iter().map(|entry| u16::from(is_owned(entry))).sum();
            let bits = match count {
                0 => 0,
                64 => u64::MAX,
                _ => (block.iter().rev()).fold(0, |bits, it| bits << 1 | u64::from(is_owned(it))),
            };
            *bytes = bits.to_le_bytes();
        }
        SlotSet::from_bytes(bytes)
    }

    /// Unassigns every slot whose owner index is out of range for a list of `nodes` nodes.
    pub(crate) fn drop_owners_from(&mut self, nodes: usize) {
        let nodes = u16::try_from(nodes).unwrap_or(UNOWNED);
        let is_invalid = |owner: u16| (nodes..UNOWNED).contains(&owner);
        // Check whether any owner index is out of range before running the loop that clears them.
        // Such indices are rare, and the read-only check takes only a microsecond.
        if self
            .owners
            .iter()
            .fold(false, |any, &o| any | is_invalid(o))
        {
            for owner in self.owners.iter_mut().filter(|owner| is_invalid(**owner)) {
                *owner = UNOWNED;
            }
        }
    }

    /// Returns the number of slots that have an owner.
    #[must_use]
    pub fn assigned(&self) -> usize {
        self.owners
            .iter()
            .filter(|&&owner| owner != UNOWNED)
            .count()
    }

    /// Returns the ranges of consecutive slots with the same owner, in ascending order as in
    /// CLUSTER SLOTS. Unassigned slots are omitted.
    pub fn ranges(&self) -> impl Iterator<Item = (RangeInclusive<Slot>, NodeIndex)> + '_ {
        let mut next = 0;
        core::iter::from_fn(move || {
            loop {
                let start = Slot::new(next)?;
                next += run_len(&self.owners[start.index()..]) as u16;
                if let Some(owner) = self.owner(start) {
                    return Some((start..=Slot::new(next - 1)?, owner));
                }
            }
        })
    }

    /// Returns the node to which `slot` is migrating (`CLUSTER SETSLOT … MIGRATING`).
    #[must_use]
    pub fn migrating(&self, slot: Slot) -> Option<NodeIndex> {
        self.migrating.get(&slot).copied()
    }

    /// Returns the node from which `slot` is being imported (`CLUSTER SETSLOT … IMPORTING`).
    #[must_use]
    pub fn importing(&self, slot: Slot) -> Option<NodeIndex> {
        self.importing.get(&slot).copied()
    }

    /// Sets or clears the migrating state of `slot`.
    pub fn set_migrating(&mut self, slot: Slot, target: Option<NodeIndex>) {
        set_state(&mut self.migrating, slot, target);
    }

    /// Sets or clears the importing state of `slot`.
    pub fn set_importing(&mut self, slot: Slot, source: Option<NodeIndex>) {
        set_state(&mut self.importing, slot, source);
    }

    /// Returns the migrating slots and their targets, in ascending order.
    pub fn migrations(&self) -> impl Iterator<Item = (Slot, NodeIndex)> + '_ {
        self.migrating.iter().map(|(&slot, &node)| (slot, node))
    }

    /// Returns the importing slots and their sources, in ascending order.
    pub fn imports(&self) -> impl Iterator<Item = (Slot, NodeIndex)> + '_ {
        self.importing.iter().map(|(&slot, &node)| (slot, node))
    }
}

fn set_state(states: &mut BTreeMap<Slot, NodeIndex>, slot: Slot, node: Option<NodeIndex>) {
    match node {
        Some(node) => states.insert(slot, node),
        None => states.remove(&slot),
    };
}

impl Default for SlotTable {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for SlotTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut map = f.debug_map();
        for (range, owner) in self.ranges() {
            map.entry(&range, &owner.0);
        }
        map.entry(&"migrating", &self.migrating)
            .entry(&"importing", &self.importing)
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    #[test]
    fn ranges_merge_only_adjacent_slots_with_same_owner() {
        let (a, b) = (NodeIndex(0), NodeIndex(1));
        let mut table = SlotTable::new();
        for (text, node) in [("0-9 11", a), ("10 12-13 16383", b)] {
            table.assign(&text.parse().unwrap(), node);
        }
        let seen: Vec<_> = table
            .ranges()
            .map(|(r, node)| (r.start().get(), r.end().get(), node.get()))
            .collect();
        assert_eq!(
            seen,
            [
                (0, 9, 0),
                (10, 10, 1),
                (11, 11, 0),
                (12, 13, 1),
                (16383, 16383, 1)
            ]
        );
        assert_eq!(table.assigned(), 15);
        assert_eq!(table.slots_of(b), "10 12-13 16383".parse().unwrap());
        let mut longer = table.clone();
        longer.assign_range(Slot::new(60).unwrap()..=Slot::new(200).unwrap(), b);
        assert_eq!(longer.slots_of(b), "10 12-13 60-200 16383".parse().unwrap());
    }

    #[test]
    fn migrating_and_importing_states_can_be_set_and_cleared() {
        let slot = Slot::new(7).unwrap();
        let mut table = SlotTable::new();
        table.set_migrating(slot, Some(NodeIndex(3)));
        table.set_importing(slot, Some(NodeIndex(2)));
        assert_eq!(
            (table.migrating(slot), table.importing(slot)),
            (Some(NodeIndex(3)), Some(NodeIndex(2)))
        );
        assert_eq!(table.migrations().count() + table.imports().count(), 2);
        table.set_migrating(slot, None);
        table.set_importing(slot, None);
        assert_eq!(table, SlotTable::new());
    }

    #[test]
    fn node_index_rejects_65535_which_is_reserved_for_unassigned_slots() {
        assert_eq!(NodeIndex::new(65535), None);
        assert_eq!(NodeIndex::new(65534).map(NodeIndex::get), Some(65534));
    }
}
