//! Lists as a [`DataType`]. RDB stores a list as nodes: listpacks, or single large elements.

use std::collections::VecDeque;

use shoal_prefetch::prefetch;
use shoal_rdb::listpack::{Element, framed};
use shoal_rdb::{CollectionWriter, Value as RdbValue, ValueWriter};

use super::loading::checked_elements;
use super::{Direction, Limits, List, ListRef, Node, Quicklist};
use crate::blocking::Awaited;
use crate::defrag::{Mover, ValueCursor};
use crate::digest::Digest;
use crate::encodings::collection::Collection as _;
use crate::encodings::commands::{Commands, ITEMS_MAX};
use crate::encodings::context::EditContext;
use crate::encodings::data_type::DataType;
use crate::encodings::parts::{LargeValue, PartCursor, Parts};
use crate::entry::{Entry, PackKind};
use crate::lazy_free::{LazyFree, LazyFreeQueue};
use crate::options::Options;

impl DataType for List {
    const NAME: &str = "list";
    const NUMBER: u32 = 1;
    const AWAITED: Option<Awaited> = Some(Awaited::List);
    const CHUNKED: bool = true;

    type Cursor = super::transfer::Cursor;

    fn encoding(&self, options: &Options) -> &'static str {
        self.as_ref().encoding(options)
    }

    fn is_empty(&self) -> bool {
        match self {
            Self::Pack(pack) => pack.is_empty(),
            Self::Listpack(node) => node.is_empty(),
            Self::Quicklist(list) => list.len() == 0,
        }
    }

    fn heap_bytes(&self) -> usize {
        match self {
            Self::Pack(pack) => pack.heap_bytes(),
            Self::Listpack(node) => node.heap_bytes(),
            Self::Quicklist(list) => list.heap_bytes(),
        }
    }

    fn defragment(&mut self, at: &mut ValueCursor, mover: &mut Mover<'_>) -> bool {
        match self {
            Self::Pack(pack) => pack.defragment(mover),
            Self::Listpack(node) => node.defragment(mover),
            Self::Quicklist(list) => return list.defragment(at, mover),
        }
        true
    }

    fn load(&mut self, part: RdbValue, context: EditContext<'_>) -> bool {
        let RdbValue::List(nodes) = part else {
            return false;
        };
        self.append_nodes(&nodes, &Limits::of(context.options), checked_elements)
    }

    fn save(entry: &Entry, out: ValueWriter<'_>) {
        match Self::view(entry) {
            Some(ListRef::Pack(pack)) => out.list(1).listpack(&pack.to_listpack()),
            Some(ListRef::Listpack(node)) => {
                out.list(1).listpack(&framed(node.as_bytes(), node.len()));
            }
            Some(ListRef::Quicklist(list)) => list.save_all(out),
            None => {}
        }
    }

    fn write_commands(entry: &Entry, out: &mut Commands<'_>) {
        if let Some(list) = Self::view(entry) {
            out.plan(b"RPUSH", list.len(), ITEMS_MAX);
            for_each(list, |element| out.element(element));
        }
    }

    fn digest(entry: &Entry, _: &Options, digest: &mut Digest) {
        if let Some(list) = Self::view(entry) {
            for_each(list, |element| digest.mix_element(element));
        }
    }

    fn packed(&self) -> Option<(PackKind, &[u8])> {
        match self {
            Self::Pack(pack) => Some((PackKind::List, pack.as_bytes())),
            Self::Listpack(_) | Self::Quicklist(_) => None,
        }
    }

    fn into_buffer(self) -> Vec<u8> {
        match self {
            Self::Pack(pack) => pack.into_bytes(),
            Self::Listpack(_) | Self::Quicklist(_) => Vec::new(),
        }
    }

    fn in_parts(&self) -> Option<&dyn LargeValue> {
        match self {
            Self::Quicklist(list) => Some(list),
            Self::Pack(_) | Self::Listpack(_) => None,
        }
    }

    fn is_large(&self) -> bool {
        matches!(self, Self::Quicklist(list) if list.nodes().len() > 64)
    }

    fn free_lazily(self, bytes: usize, queue: &mut LazyFreeQueue) {
        if self.is_large()
            && let Self::Quicklist(list) = self
        {
            queue.enqueue_if_large(list.into_nodes(), bytes);
        }
    }

    /// Prefetches both ends of a list, which most list commands access.
    fn prefetch(&self, _: u64, step: usize) -> bool {
        let ends = match (self.as_ref(), step) {
            (ListRef::Pack(_), _) => return false,
            (ListRef::Listpack(node), _) => [Some(node), None],
            (ListRef::Quicklist(list), 0) => {
                let ends = list.ends().into_iter().flatten();
                ends.for_each(|node| prefetch(core::ptr::from_ref(node)));
                return true;
            }
            (ListRef::Quicklist(list), _) => list.ends(),
        };
        for node in ends.into_iter().flatten() {
            let bytes = node.as_bytes().as_ptr_range();
            prefetch(bytes.start);
            prefetch(bytes.end.wrapping_sub(1));
        }
        false
    }
}

/// The cursor is the index of a node.
impl Parts for Quicklist {
    const COMMAND: &[u8] = b"RPUSH";

    type Part<'a> = &'a Node;

    fn part_count(&self) -> usize {
        self.nodes().len()
    }

    fn step<'a>(
        &'a self,
        at: PartCursor,
        mut emit: impl FnMut(Self::Part<'a>),
    ) -> Option<PartCursor> {
        emit(self.nodes().nth(at as usize)?);
        Some(at + 1)
    }

    fn header<'w>(&self, count: usize, out: ValueWriter<'w>) -> CollectionWriter<'w> {
        out.list(count)
    }

    fn save_part(&self, node: &Node, out: &mut CollectionWriter<'_>) {
        if node.is_plain() {
            out.plain(node.as_bytes());
        } else {
            out.listpack(&framed(node.as_bytes(), node.len()));
        }
    }

    fn plan(&self, out: &mut Commands<'_>) {
        out.plan(Self::COMMAND, self.len(), ITEMS_MAX);
    }

    fn write_part(node: &Node, out: &mut Commands<'_>) {
        for_each(ListRef::Listpack(node), |element| out.element(element));
    }
}

/// Frees a large list. One unit of the budget frees one node, which is a single allocation.
impl LazyFree for VecDeque<Node> {
    fn free_some(&mut self, budget: usize) -> usize {
        let freed = budget.min(self.len());
        self.drain(..freed);
        budget - freed
    }

    fn free_cost(&self) -> usize {
        self.len()
    }
}

fn for_each<'a>(list: ListRef<'a>, each: impl FnMut(Element<'a>)) {
    list.for_each_in_range(0, list.len(), Direction::Forward, each);
}
