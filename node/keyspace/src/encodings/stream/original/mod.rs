//! The [original](crate::encodings::original) of a stream.
//!
//! The metadata and the consumers are copied at the start. Nodes, pending entries and the state of
//! `XADD IDMP` are shared until they change.

mod group;
mod nodes;

use std::collections::{BTreeSet, VecDeque};

use shoal_rdb::{ValueWriter, Writer};

pub(super) use group::OriginalPending;

use super::btree::btree_bytes;
use super::{Group, Idempotency, Metadata, Stream, StreamId, commands, id, rdb};
use crate::lazy_free::LazyFree;
use group::OriginalGroup;
use nodes::OriginalNodes;

/// The number of pending entries that one step examines.
const BATCH: usize = 64;

#[derive(Debug)]
pub(crate) struct OriginalStream {
    metadata: Metadata,
    node_count: usize,
    is_extended: bool,
    pub(super) nodes: OriginalNodes,
    /// Sorted by name.
    groups: Vec<OriginalGroup>,
    /// The state of `XADD IDMP`, once the live one has changed.
    idempotency: Option<Idempotency>,
    /// Memory usage of `groups` and `idempotency`, in bytes.
    bytes: usize,
    /// The bytes that the live and the kept nodes may reach together in the current write.
    ceiling: usize,
    /// The pending IDs whose entries are deleted. See [`commands::write_start`].
    deleted: BTreeSet<StreamId>,
    /// The sections that remain to be written.
    sections: VecDeque<Section>,
    /// The ID at which the first section continues.
    start: StreamId,
}

/// A section of the output. The numbers are the indexes of a group and of a consumer.
#[derive(Clone, Copy, Debug)]
enum Section {
    Nodes,
    Metadata,
    Group(usize),
    Consumer(usize, usize),
    Pending(usize),
    Idempotency,
    // Only in RDB:
    Owned(usize, usize),
    Unowned(usize),
    // Only in commands:
    FindDeleted(usize),
    AddPlaceholders,
    ClaimPlaceholders(usize),
    RemovePlaceholders,
}

impl OriginalStream {
    pub(crate) fn of(live: &Stream) -> Self {
        let groups = live.groups.iter();
        let groups = Vec::from_iter(groups.map(|(name, group)| OriginalGroup::of(name, group)));
        Self {
            metadata: live.metadata,
            node_count: live.node_count(),
            is_extended: live.is_extended(),
            nodes: OriginalNodes::of(&live.nodes),
            bytes: groups.iter().map(OriginalGroup::memory).sum(),
            groups,
            idempotency: None,
            ceiling: 0,
            deleted: BTreeSet::new(),
            sections: VecDeque::new(),
            start: id::MIN,
        }
    }

    pub(crate) fn memory(&self) -> usize {
        self.nodes.bytes + self.bytes + btree_bytes::<StreamId>(0, self.deleted.len())
    }

    /// Lets the current write add `room` bytes to the kept nodes and the `live` bytes of nodes.
    pub(super) const fn set_room(&mut self, live: usize, room: usize) {
        self.ceiling = (live + self.nodes.bytes).saturating_add(room);
    }

    pub(super) const fn fits_beside(&self, live: usize) -> bool {
        live + self.nodes.bytes <= self.ceiling
    }

    /// Copies the state of `XADD IDMP` before its first change. Returns `false` if the copy does
    /// not fit beside the `live` bytes of nodes.
    #[cold]
    pub(super) fn keep_idempotency(&mut self, state: &Idempotency, live: usize) -> bool {
        if self.idempotency.is_none() && self.fits_beside(live + state.heap_bytes()) {
            self.bytes += state.heap_bytes();
            self.idempotency = Some(state.clone());
        }
        self.idempotency.is_some()
    }

    /// Lends the record of changed pending entries to the group `name`, or takes it back.
    #[cold]
    pub(super) fn swap_pending(&mut self, name: &[u8], live: &mut Group) {
        self.edit_group(name, |group| {
            core::mem::swap(&mut group.changed, &mut live.original);
        });
    }

    /// Takes the contents of a destroyed group, unless that group is newer than the snapshot.
    pub(super) fn keep_group(&mut self, name: &[u8], live: &mut Group) {
        self.edit_group(name, |group| {
            group.destroyed = Some(Box::new(core::mem::take(live)));
        });
    }

    fn edit_group(&mut self, name: &[u8], change: impl FnOnce(&mut OriginalGroup)) {
        if let Ok(index) = self.groups.binary_search_by(|it| (*it.name).cmp(name))
            && let Some(group) = self.groups.get_mut(index)
            && group.destroyed.is_none()
        {
            self.bytes -= group.memory();
            change(group);
            self.bytes += group.memory();
        }
    }

    pub(crate) fn begin_rdb(&mut self, out: ValueWriter<'_>) {
        let _ = match self.is_extended {
            true => out.extended_stream(self.node_count),
            false => out.stream(self.node_count),
        };
        self.sections.extend([Section::Nodes, Section::Metadata]);
        for at in 0..self.groups.len() {
            let consumers = Section::Consumer(at, 0);
            (self.sections).extend([Section::Group(at), Section::Pending(at), consumers]);
        }
        (self.sections).extend(self.is_extended.then_some(Section::Idempotency));
    }

    pub(crate) fn save_step(&mut self, live: &Stream, out: &mut Writer) -> Option<bool> {
        let Some(section) = self.sections.pop_front() else {
            return Some(false);
        };
        let mut out = match self.is_extended {
            true => out.resume_extended_stream(),
            false => out.resume_stream(),
        };
        let (start, mut next) = (self.start, None);
        match section {
            Section::Nodes => {
                let nodes = &mut self.nodes;
                let has_more = nodes.step(&live.nodes, |id, node| out.node(id, node.as_bytes()));
                next = has_more.then_some(start);
            }
            Section::Metadata => out.metadata(&rdb::numbers(&self.metadata), self.groups.len()),
            Section::Group(at) => {
                let it = self.groups.get(at)?;
                out.group(&it.name, it.last_id, it.entries_read, it.pending_len);
            }
            Section::Pending(at) => {
                let group = self.groups.get(at)?;
                next = group.pending(live, None, start, |id, it| {
                    rdb::save_pending(id, it, &mut out)
                });
                if next.is_none() {
                    out.consumers(group.consumers.len());
                }
            }
            Section::Consumer(at, index) => {
                let group = self.groups.get(at)?;
                if let Some(original) = group.consumers.get(index) {
                    let it = &original.consumer;
                    out.consumer(&it.name, it.seen, it.active, original.pending_len);
                    self.sections.push_front(Section::Consumer(at, index + 1));
                    self.sections.push_front(Section::Owned(at, index));
                } else if self.is_extended {
                    out.unowned(group.unowned_len, []);
                    self.sections.push_front(Section::Unowned(at));
                }
            }
            Section::Owned(at, index) => {
                let group = self.groups.get(at)?;
                let owner = Some(group.consumers.get(index)?.key);
                next = group.pending(live, owner, start, |id, _| out.owned(id));
            }
            Section::Unowned(at) => {
                next = self.groups.get(at)?.pending(live, None, start, |id, it| {
                    if it.owner.is_none() {
                        out.owned(id);
                    }
                });
            }
            Section::Idempotency => {
                let state = self.idempotency.as_ref().or(live.idempotency());
                out.idempotency(&state.map(Idempotency::save).unwrap_or_default());
            }
            _ => return None,
        }
        self.resume(section, next);
        Some(true)
    }

    pub(crate) fn begin_aof(&mut self) {
        let (groups, sections) = (0..self.groups.len(), &mut self.sections);
        sections.extend(groups.clone().map(Section::FindDeleted));
        sections.push_back(Section::AddPlaceholders);
        for at in groups.clone() {
            sections.extend([Section::Group(at), Section::ClaimPlaceholders(at)]);
        }
        sections.extend([
            Section::RemovePlaceholders,
            Section::Nodes,
            Section::Metadata,
        ]);
        for at in groups {
            sections.extend([Section::Consumer(at, 0), Section::Pending(at)]);
        }
        sections.push_back(Section::Idempotency);
        for group in &mut self.groups {
            group.consumers.sort_unstable_by_key(|it| it.key);
        }
    }

    pub(crate) fn write_step(
        &mut self,
        live: &Stream,
        key: &[u8],
        out: &mut Vec<u8>,
    ) -> Option<bool> {
        let Some(section) = self.sections.pop_front() else {
            return Some(false);
        };
        let (start, mut next) = (self.start, None);
        match section {
            Section::FindDeleted(at) => {
                next = self.groups.get(at)?.pending(live, None, start, |id, _| {
                    if !self.nodes.contains(&live.nodes, id) {
                        self.deleted.insert(id);
                    }
                });
            }
            Section::AddPlaceholders if self.deleted.is_empty() => commands::empty(key, out),
            Section::AddPlaceholders => {
                let mut ids = self.deleted.range(start..).copied();
                (ids.by_ref().take(BATCH)).for_each(|id| commands::add_placeholder(key, id, out));
                next = ids.next();
            }
            Section::Group(at) => {
                commands::create_group(key, &self.groups.get(at)?.name, out);
            }
            Section::ClaimPlaceholders(_) if self.deleted.is_empty() => {}
            Section::ClaimPlaceholders(at) | Section::Pending(at) => {
                let group = self.groups.get(at)?;
                let wants_deleted = matches!(section, Section::ClaimPlaceholders(_));
                next = group.pending(live, None, start, |id, pending| {
                    if self.deleted.contains(&id) != wants_deleted {
                        return;
                    }
                    let (name, consumers) = (&group.name, &group.consumers);
                    let owner = consumers.binary_search_by_key(&pending.owner, |it| Some(it.key));
                    match owner.ok().and_then(|index| consumers.get(index)) {
                        Some(it) => commands::claim(key, name, &it.consumer, id, pending, out),
                        None => commands::nack(key, name, id, pending, out),
                    }
                });
            }
            Section::RemovePlaceholders => commands::remove_placeholders(key, out),
            Section::Nodes => {
                let has_more = self.nodes.step(&live.nodes, |id, node| {
                    let entries = node.entries(id).filter(|entry| !entry.is_deleted());
                    entries.for_each(|entry| commands::add(key, entry, out));
                });
                next = has_more.then_some(start);
            }
            Section::Metadata => commands::set_numbers(&self.metadata, key, out),
            Section::Consumer(at, index) => {
                let group = self.groups.get(at)?;
                if let Some(it) = group.consumers.get(index) {
                    commands::create_consumer(key, &group.name, &it.consumer, out);
                    self.sections.push_front(Section::Consumer(at, index + 1));
                } else {
                    let position = Group::new(group.last_id, group.entries_read);
                    commands::group_position(b"SETID", key, &group.name, &position, out);
                }
            }
            Section::Idempotency => {
                commands::idempotency(self.idempotency.as_ref().or(live.idempotency()), key, out);
            }
            Section::Owned(..) | Section::Unowned(_) => return None,
        }
        self.resume(section, next);
        Some(true)
    }

    /// Makes the next step continue `section` at `next`, if that is set.
    fn resume(&mut self, section: Section, next: Option<StreamId>) {
        self.start = next.unwrap_or(id::MIN);
        if next.is_some() {
            self.sections.push_front(section);
        }
    }
}

impl LazyFree for OriginalStream {
    fn free_some(&mut self, mut budget: usize) -> usize {
        while budget > 0
            && (self.nodes.kept.pop_first().is_some() || self.deleted.pop_first().is_some())
        {
            budget -= 1;
        }
        (self.groups.iter_mut()).fold(budget, |left, group| group.free_some(left))
    }

    fn free_cost(&self) -> usize {
        let groups = self.groups.iter().map(OriginalGroup::free_cost);
        self.nodes.kept.len() + self.deleted.len() + groups.sum::<usize>()
    }
}

/// Returns the first [`BATCH`] IDs in the union of two ascending sequences, and the ID after them.
fn next_batch(
    a: impl Iterator<Item = StreamId>,
    b: impl Iterator<Item = StreamId>,
) -> (Vec<StreamId>, Option<StreamId>) {
    let mut ids = Vec::from_iter(a.take(BATCH + 1).chain(b.take(BATCH + 1)));
    ids.sort_unstable();
    ids.dedup();
    let next = ids.get(BATCH).copied();
    ids.truncate(BATCH);
    (ids, next)
}
