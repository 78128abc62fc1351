//! Streams: entries of field-value pairs, ordered by ID, and their consumer groups.
//!
//! Entries are stored in [nodes](node), each a listpack of a few dozen entries in RDB format, so
//! saving and loading only copy bytes. Appends go to the last node, and range queries use a
//! [B-tree](nodes) of the other nodes.

mod btree;
mod commands;
mod data_type;
mod entry;
mod group;
pub(crate) mod id;
mod idempotency;
mod idle_index;
mod metadata;
mod node;
mod node_entries;
mod nodes;
mod original;
mod range;
mod rdb;
#[cfg(test)]
mod tests;
mod transfer;
mod trim;

use core::ops::Bound;
use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_rdb::listpack::ListpackFull;

pub(crate) use entry::Entry;
pub(crate) use group::{Consumer, ConsumerKey, Group, Pending};
pub(crate) use id::StreamId;
pub(crate) use idempotency::{Idempotency, Retention};
pub(crate) use metadata::Metadata;
pub(crate) use nodes::NodeLimits;
pub(crate) use original::OriginalStream;
pub(crate) use range::Entries;
pub(crate) use trim::{Keep, Trim};

use btree::btree_bytes;
use nodes::Nodes;

use super::collection::Collection;
use crate::entry::{Entry as KeyEntry, View};
use crate::lazy_free::LazyFree;
use crate::value::Value;

/// Maximum total length of an entry's fields and values in bytes, so that they fit a listpack.
const TEXT_MAX: usize = 1 << 30;

#[derive(Clone, Debug, Default)]
pub(crate) struct Stream {
    nodes: Nodes,
    metadata: Metadata,
    groups: BTreeMap<Arc<[u8]>, Group>,
    /// Memory usage of all groups, in bytes.
    group_bytes: usize,
    /// The state of `XADD IDMP`, or `None` if the stream has never used it.
    idempotency: Option<Box<Idempotency>>,
}

impl Stream {
    /// Returns the stream's metadata, such as its length and its first and last IDs.
    pub(crate) const fn metadata(&self) -> &Metadata {
        &self.metadata
    }

    pub(crate) fn node_count(&self) -> usize {
        self.nodes.len()
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let idempotency = self.idempotency().map_or(0, Idempotency::heap_bytes);
        // `group_bytes` already includes the `Group` structs, which are stored in the map.
        let groups = self.groups.len();
        let map =
            btree_bytes::<(Arc<[u8]>, Group)>(groups.min(1), groups) - groups * size_of::<Group>();
        self.nodes.heap_bytes() + map + self.group_bytes + idempotency
    }

    pub(crate) fn idempotency(&self) -> Option<&Idempotency> {
        self.idempotency.as_deref()
    }

    /// Returns the state of `XADD IDMP`, and creates it if necessary.
    pub(crate) fn idempotency_mut(&mut self) -> &mut Idempotency {
        let (state, live) = (
            self.idempotency.get_or_insert_default(),
            self.nodes.heap_bytes(),
        );
        (self.nodes.original).take_if(|original| !original.keep_idempotency(state, live));
        state
    }

    pub(crate) fn lend(&mut self, mut original: Box<OriginalStream>, room: usize) {
        original.set_room(self.nodes.heap_bytes(), room);
        self.nodes.original = Some(original);
    }

    pub(crate) const fn take_original(&mut self) -> Option<Box<OriginalStream>> {
        self.nodes.original.take()
    }

    /// Returns `true` if the stream has state that only the RDB encoding of Redis 8.8 can store.
    pub(crate) fn is_extended(&self) -> bool {
        self.idempotency().is_some_and(Idempotency::is_in_use)
            || self.groups.values().any(|group| group.unowned_len() > 0)
    }

    pub(crate) const fn entries(&self) -> Entries<'_> {
        Entries::new(&self.nodes)
    }

    /// Returns `true` if the stream contains an entry with an ID greater than `id`.
    pub(crate) fn has_entries_after(&self, id: StreamId) -> bool {
        id < self.metadata.last_id && self.top_id().is_some_and(|top| top > id)
    }

    /// Returns the ID of the last entry that is not deleted.
    pub(crate) fn top_id(&self) -> Option<StreamId> {
        let last = self.entries().range_back(id::MIN, id::MAX).next();
        last.map(|entry| entry.id)
    }

    /// Returns the ID of the first stored entry, even if that entry is marked as deleted. Returns
    /// [`id::MAX`] if no entry is stored.
    pub(crate) fn first_stored_id(&self) -> StreamId {
        let first = self.nodes.first();
        first
            .and_then(|(from, node)| node.entries(from).next())
            .map_or(id::MAX, |entry| entry.id)
    }

    /// Appends an entry, whose ID must be greater than the last ID.
    pub(crate) fn append<'f>(
        &mut self,
        id: StreamId,
        fields: impl Iterator<Item = (&'f [u8], &'f [u8])> + Clone,
        limits: NodeLimits,
    ) -> Result<(), ListpackFull> {
        debug_assert!(id > self.metadata.last_id);
        let text_len = fields.clone().fold(0_usize, |sum, (field, value)| {
            sum.saturating_add(field.len() + value.len())
        });
        if text_len > TEXT_MAX {
            return Err(ListpackFull);
        }
        self.nodes.append(id, fields, text_len, limits)?;
        let metadata = &mut self.metadata;
        metadata.length += 1;
        metadata.entries_added = metadata.entries_added.wrapping_add(1);
        metadata.last_id = id;
        if metadata.length == 1 {
            metadata.first_id = id;
        }
        Ok(())
    }

    /// Deletes an entry. Returns `true` if it existed.
    pub(crate) fn delete(&mut self, id: StreamId) -> bool {
        let Some((from, node)) = self.nodes.node_of(id) else {
            return false;
        };
        let entry = node
            .entries(from)
            .take_while(|entry| entry.id <= id)
            .find(|entry| entry.id == id && !entry.is_deleted());
        let Some(entry) = entry else {
            return false;
        };
        let marked = [(entry.flags, entry.flags_at)];
        if node.live() == 1 {
            self.nodes.remove(from);
            self.metadata.length = self.metadata.length.saturating_sub(1);
        } else {
            self.mark_deleted(from, &marked);
        }
        self.metadata.max_deleted_id = self.metadata.max_deleted_id.max(id);
        if self.metadata.length == 0 || id == self.metadata.first_id {
            self.find_first_id();
        }
        true
    }

    /// Recomputes the first ID after a deletion.
    fn find_first_id(&mut self) {
        let first = self.nodes.skip_deleted();
        let first = first.or_else(|| Some(self.entries().range(id::MIN, id::MAX).next()?.id));
        self.metadata.first_id = first.unwrap_or(id::MIN);
    }

    /// Replaces the stream's metadata, for `XSETID` and for loading from RDB. `metadata.last_id`
    /// must be at least the highest ID in the stream.
    pub(crate) fn set_metadata(&mut self, metadata: Metadata) {
        if metadata.last_id < self.metadata.last_id {
            for group in self.groups.values_mut() {
                let before = group.heap_bytes();
                group.discard_idle_index();
                self.group_bytes = (self.group_bytes + group.heap_bytes()).saturating_sub(before);
            }
        }
        self.metadata = metadata;
    }

    /// Returns the consumer groups, sorted by name.
    pub(crate) fn groups(&self) -> impl ExactSizeIterator<Item = (&[u8], &Group)> {
        self.groups.iter().map(|(name, group)| (&**name, group))
    }

    /// Returns the consumer groups whose names are at least `start`, sorted by name.
    pub(crate) fn groups_from(
        &self,
        start: &[u8],
    ) -> impl Iterator<Item = (&[u8], &Group)> + use<'_> {
        let groups = self
            .groups
            .range::<[u8], _>((Bound::Included(start), Bound::Unbounded));
        groups.map(|(name, group)| (&**name, group))
    }

    pub(crate) fn group(&self, name: &[u8]) -> Option<&Group> {
        self.groups.get(name)
    }

    /// Returns `true` if any group has not yet read or not yet acknowledged the entry.
    pub(crate) fn is_needed_by_groups(&self, id: StreamId) -> bool {
        let mut groups = self.groups.values();
        groups.any(|group| group.last_id < id || group.pending(id).is_some())
    }

    /// Returns the names of the groups in which the entry is pending.
    pub(crate) fn groups_with_pending(&self, id: StreamId) -> Vec<Arc<[u8]>> {
        let awaiting = self
            .groups
            .iter()
            .filter(|(_, group)| group.pending(id).is_some());
        awaiting.map(|(name, _)| name.clone()).collect()
    }

    /// Modifies a group, with read access to the stream's entries and metadata.
    pub(crate) fn edit_group<R>(
        &mut self,
        name: &[u8],
        change: impl FnOnce(&mut Group, Entries<'_>, &Metadata) -> R,
    ) -> Option<R> {
        let group = self.groups.get_mut(name)?;
        let before = group.heap_bytes();
        if let Some(original) = &mut self.nodes.original {
            original.swap_pending(name, group);
        }
        let result = change(group, Entries::new(&self.nodes), &self.metadata);
        self.group_bytes = (self.group_bytes + group.heap_bytes()).saturating_sub(before);
        if let Some(original) = &mut self.nodes.original {
            original.swap_pending(name, group);
        }
        Some(result)
    }

    /// Adds a group. Returns `false` if the name is taken.
    pub(crate) fn add_group(&mut self, name: &[u8], group: Group) -> bool {
        if self.groups.contains_key(name) {
            return false;
        }
        self.group_bytes += name.len() + group.heap_bytes();
        self.groups.insert(name.into(), group);
        true
    }

    /// Removes a group, and returns the part of it that the caller must free.
    pub(crate) fn remove_group(&mut self, name: &[u8]) -> Option<Group> {
        let mut group = self.groups.remove(name)?;
        let bytes = name.len() + group.heap_bytes();
        self.group_bytes = self.group_bytes.saturating_sub(bytes);
        if let Some(original) = &mut self.nodes.original {
            original.keep_group(name, &mut group);
        }
        Some(group)
    }
}

impl LazyFree for Stream {
    /// Frees about `budget` nodes, pending entries and idempotent IDs. Returns the unused budget,
    /// which is nonzero only if the stream's contents are completely freed.
    fn free_some(&mut self, budget: usize) -> usize {
        let mut left = budget;
        while left > 0 && self.nodes.remove_first() {
            left -= 1;
        }
        while left > 0
            && let Some(mut group) = self.groups.first_entry()
        {
            left = group.get_mut().free_some(left);
            if left > 0 {
                group.remove();
            }
        }
        let idempotency = self.idempotency.as_mut();
        idempotency.map_or(left, |state| state.free_some(left))
    }

    /// Estimates the work of freeing the stream. This is about the budget that [`Self::free_some`]
    /// needs to free everything.
    fn free_cost(&self) -> usize {
        let groups = self.groups.values();
        let records = self.idempotency().map_or(0, Idempotency::len);
        self.nodes.len() + groups.map(Group::free_cost).sum::<usize>() + records
    }
}

impl Collection for Stream {
    type View<'a> = &'a Self;

    fn view(entry: &KeyEntry) -> Option<&Self> {
        match entry.view() {
            View::Boxed(Value::Stream(stream)) => Some(stream),
            _ => None,
        }
    }

    fn of(value: &mut Value) -> Option<&mut Self> {
        match value {
            Value::Stream(stream) => Some(stream),
            _ => None,
        }
    }

    fn into_value(self) -> Value {
        Value::Stream(Box::new(self))
    }
}
