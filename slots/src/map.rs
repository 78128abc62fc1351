//! A client-side map from slots to addresses, updated from MOVED errors between full refreshes.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;
use core::ops::RangeInclusive;

use crate::address::Address;
use crate::slot::{SLOT_COUNT, Slot};
use crate::topology::Topology;

#[derive(Clone, Debug, Eq, PartialEq)]
struct MapShard {
    primary: Address,
    replicas: Vec<Address>,
    /// Number of slots that this shard owns. When this reaches zero, the next new shard overwrites
    /// this entry, so that the list of shards cannot grow without bound.
    slots: u16,
}

const UNOWNED: u16 = u16::MAX;

/// A client-side map from each slot to the addresses of its primary and replicas.
///
/// ```
/// use shoal_slots::{Address, Patch, Redirect, Slot, SlotMap};
///
/// let mut map = SlotMap::new();
/// let slot = Slot::of_key(b"foo");
/// let moved = Redirect::parse(b"MOVED 12182 127.0.0.1:7002").and_then(|r| r.address("127.0.0.1"));
/// assert_eq!(map.patch(slot, moved.ok_or("no redirection")?), Patch::NewNode);
/// assert_eq!(map.primary(slot), Some(&Address::new("127.0.0.1", 7002)));
/// # Ok::<(), &str>(())
/// ```
#[derive(Clone, Eq, PartialEq)]
pub struct SlotMap {
    shard_of: Box<[u16; SLOT_COUNT as usize]>,
    shards: Vec<MapShard>,
}

/// The change that `SlotMap::patch` made for a MOVED error. A client can use this to decide how
/// soon to fetch the whole cluster topology again.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Patch {
    /// Nothing changed, because the slot already maps to the address in the MOVED error. The map
    /// was updated after the redirected request was sent.
    Unchanged,
    /// The new owner was a replica of the slot's old owner, which indicates a failover. All slots
    /// of that shard now map to the new owner.
    Promoted,
    /// The slot moved to another known primary, as during resharding.
    SlotMoved,
    /// The address was not a known primary. The client should refresh the topology soon.
    NewNode,
}

impl SlotMap {
    /// Creates an empty map.
    #[must_use]
    pub fn new() -> Self {
        Self {
            shard_of: Box::new([UNOWNED; SLOT_COUNT as usize]),
            shards: Vec::new(),
        }
    }

    /// Creates a map from a topology reply. `connected_host` is the host of the connection that
    /// returned the reply.
    ///
    /// Nodes without a usable address are omitted. If a shard's primary is missing or omitted, the
    /// slots of that shard stay unassigned.
    #[must_use]
    pub fn from_topology(topology: &Topology, connected_host: &str, tls: bool) -> Self {
        let mut map = Self::new();
        for shard in &topology.shards {
            let primary = shard
                .primary
                .as_ref()
                .and_then(|node| node.address(connected_host, tls));
            let Some(primary) = primary else { continue };
            let replicas = shard
                .replicas
                .iter()
                .filter_map(|node| node.address(connected_host, tls))
                .collect();
            let Some(index) = map.add(MapShard {
                primary,
                replicas,
                slots: 0,
            }) else {
                break;
            };
            for range in &shard.slots {
                for number in range.start().get()..=range.end().get() {
                    Slot::new(number)
                        .into_iter()
                        .for_each(|slot| map.assign(slot, index));
                }
            }
        }
        map
    }

    /// Returns the address of the primary that owns `slot`.
    #[inline]
    #[must_use]
    pub fn primary(&self, slot: Slot) -> Option<&Address> {
        self.shard(slot).map(|shard| &shard.primary)
    }

    /// Returns the addresses of the replicas that can serve reads of `slot` after READONLY.
    #[must_use]
    pub fn replicas(&self, slot: Slot) -> &[Address] {
        self.shard(slot).map_or(&[], |shard| &shard.replicas)
    }

    /// Returns the primaries that own at least one slot.
    pub fn primaries(&self) -> impl Iterator<Item = &Address> {
        self.shards
            .iter()
            .filter(|shard| shard.slots > 0)
            .map(|shard| &shard.primary)
    }

    /// Returns the number of slots with a known owner, which is 16384 for a complete map.
    #[must_use]
    pub fn covered(&self) -> usize {
        self.shard_of
            .iter()
            .filter(|&&index| index != UNOWNED)
            .count()
    }

    /// Returns the ranges of consecutive slots with the same primary, in ascending order.
    pub fn ranges(&self) -> impl Iterator<Item = (RangeInclusive<Slot>, &Address)> {
        let mut slots = Slot::all().peekable();
        core::iter::from_fn(move || {
            let (start, index) =
                slots.find_map(|slot| self.shard_index(slot).map(|index| (slot, index)))?;
            let mut end = start;
            while let Some(next) = slots.next_if(|&slot| self.shard_index(slot) == Some(index)) {
                end = next;
            }
            self.shards
                .get(usize::from(index))
                .map(|shard| (start..=end, &shard.primary))
        })
    }

    /// Updates the map after a MOVED error that redirected `slot` to `address`.
    ///
    /// If `address` is a replica of the slot's current owner, a failover is assumed, and all slots
    /// of that shard are mapped to `address`.
    pub fn patch(&mut self, slot: Slot, address: Address) -> Patch {
        if let Some(shard) = self
            .shard_index(slot)
            .and_then(|index| self.shards.get_mut(usize::from(index)))
        {
            if shard.primary == address {
                return Patch::Unchanged;
            }
            if let Some(replica) = shard
                .replicas
                .iter_mut()
                .find(|replica| **replica == address)
            {
                core::mem::swap(&mut shard.primary, replica);
                return Patch::Promoted;
            }
        }
        let known = self
            .shards
            .iter()
            .position(|shard| shard.slots > 0 && shard.primary == address);
        if let Some(index) = known.and_then(|index| u16::try_from(index).ok()) {
            self.assign(slot, index);
            return Patch::SlotMoved;
        }
        if let Some(index) = self.add(MapShard {
            primary: address,
            replicas: Vec::new(),
            slots: 0,
        }) {
            self.assign(slot, index);
        }
        Patch::NewNode
    }

    /// Clears the owner of `slot`.
    pub fn forget(&mut self, slot: Slot) {
        self.assign(slot, UNOWNED);
    }

    fn shard_index(&self, slot: Slot) -> Option<u16> {
        // A `Slot` is below 16384, so indexing `shard_of` cannot panic.
        Some(self.shard_of[slot.index()]).filter(|&index| index != UNOWNED)
    }

    fn shard(&self, slot: Slot) -> Option<&MapShard> {
        self.shards.get(usize::from(self.shard_index(slot)?))
    }

    /// Adds `shard` to `self.shards` and returns its index. Overwrites a shard that owns no slots
    /// if there is one, and appends otherwise.
    fn add(&mut self, shard: MapShard) -> Option<u16> {
        let free = self.shards.iter().position(|old| old.slots == 0);
        let position = free.unwrap_or(self.shards.len());
        let index = u16::try_from(position)
            .ok()
            .filter(|&index| index != UNOWNED)?;
        match self.shards.get_mut(position) {
            Some(old) => *old = shard,
            None => self.shards.push(shard),
        }
        Some(index)
    }

    fn assign(&mut self, slot: Slot, index: u16) {
        let old = core::mem::replace(&mut self.shard_of[slot.index()], index);
        if let Some(shard) = self.shards.get_mut(usize::from(old)) {
            shard.slots = shard.slots.saturating_sub(1);
        }
        if let Some(shard) = self.shards.get_mut(usize::from(index)) {
            shard.slots += 1;
        }
    }
}

impl Default for SlotMap {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for SlotMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.ranges()).finish()
    }
}
