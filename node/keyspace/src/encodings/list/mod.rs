//! The in-memory encodings of lists. From smallest to largest, they are:
//!
//! - [`Pack`]: a compact form of listpack, which is stored inline with its key.
//! - A single [`Node`], for any other list that Redis would store as one listpack.
//! - [`Quicklist`]: a sequence of nodes.
//!
//! `OBJECT ENCODING` reports the first two as `listpack` and the last as `quicklist`. As in Redis
//! 7.2, a list becomes a quicklist before it would exceed `list-max-listpack-size`. It becomes a
//! listpack again once it is a single node of at most half that size. `list-compress-depth` has no
//! effect.

mod data_type;
mod limits;
mod loading;
mod node;
mod quicklist;
#[cfg(test)]
mod tests;
mod transfer;
mod view;

pub(crate) use limits::Limits;
pub(crate) use node::Node;
pub(crate) use quicklist::{OriginalList, Quicklist};
pub(crate) use view::ListRef;

use super::collection::Collection;
use super::pack::{Needle, Pack, PackRef};
use crate::entry::{Entry, PackKind, View};
use crate::value::Value;

/// Maximum size in bytes of a list in the [`List::Pack`] encoding. The limit is low because that
/// encoding can only be read forward, so every access to the tail scans the whole list.
const PACKED_LIST_MAX: usize = 512;
/// Maximum number of bytes that the listpack encoding adds to an element, for its header and its
/// trailing length.
const ELEMENT_OVERHEAD: usize = 10;

#[derive(Clone, Debug)]
pub(crate) enum List {
    /// A tiny list, in a forward-only variant of the listpack encoding.
    Pack(Pack),
    /// A list that Redis would store as a single listpack, but that is too large for
    /// [`Self::Pack`].
    Listpack(Node),
    /// A list that has exceeded `list-max-listpack-size`, stored as a sequence of listpack nodes.
    Quicklist(Quicklist),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum End {
    /// The head.
    Left,
    /// The tail.
    Right,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Direction {
    /// From the head to the tail.
    Forward,
    /// From the tail to the head.
    Backward,
}

impl Default for List {
    fn default() -> Self {
        Self::Pack(Pack::default())
    }
}

impl List {
    #[inline]
    pub(crate) const fn as_ref(&self) -> ListRef<'_> {
        match self {
            Self::Pack(pack) => ListRef::Pack(pack.as_ref()),
            Self::Listpack(node) => ListRef::Listpack(node),
            Self::Quicklist(list) => ListRef::Quicklist(list),
        }
    }

    #[inline]
    pub(crate) fn push_all<'t>(
        &mut self,
        end: End,
        texts: impl Iterator<Item = &'t [u8]> + Clone,
        limits: &Limits,
    ) {
        if !matches!(self, Self::Quicklist(_)) {
            let bytes = texts.clone().map(<[u8]>::len).sum();
            self.make_room(bytes, texts.clone().count(), limits);
        }
        texts.for_each(|text| self.push_inside(end, text, limits));
    }

    pub(crate) fn push(&mut self, end: End, text: &[u8], limits: &Limits) {
        self.push_all(end, core::iter::once(text), limits);
    }

    #[inline]
    fn push_inside(&mut self, end: End, text: &[u8], limits: &Limits) {
        self.unpack_for(text);
        match self {
            Self::Pack(pack) if end == End::Left => pack.insert(0, text),
            Self::Pack(pack) => pack.push(text),
            Self::Listpack(node) => node.push(end, text),
            Self::Quicklist(list) => list.push(end, text, limits),
        }
    }

    #[inline]
    pub(crate) fn remove_end(&mut self, end: End, limits: &Limits) {
        match self {
            Self::Pack(pack) if end == End::Left => pack.remove(0, 1),
            Self::Pack(pack) => {
                let last = pack.as_ref().position_of(pack.len().saturating_sub(1));
                pack.remove(last, 1);
            }
            Self::Listpack(node) => node.remove_end(end),
            Self::Quicklist(list) => list.remove_end(end),
        }
        self.shrink(limits);
    }

    /// Replaces the element at `index`, which must exist.
    pub(crate) fn set(&mut self, index: usize, text: &[u8], limits: &Limits) {
        self.make_room(text.len(), 1, limits);
        self.unpack_for(text);
        match self {
            Self::Pack(pack) => pack.replace(pack.as_ref().position_of(index), text),
            Self::Listpack(node) => node.replace(node.offset_of(index), text),
            Self::Quicklist(list) => list.set(index, text, limits),
        }
        self.shrink(limits);
    }

    /// Inserts an element before (`End::Left`) or after (`End::Right`) the element at index
    /// `pivot`, which must exist.
    pub(crate) fn insert(&mut self, pivot: usize, side: End, text: &[u8], limits: &Limits) {
        self.make_room(text.len(), 1, limits);
        self.unpack_for(text);
        let index = pivot + usize::from(side == End::Right);
        match self {
            Self::Pack(pack) => pack.insert(pack.as_ref().position_of(index), text),
            Self::Listpack(node) => node.insert(node.offset_of(index), text),
            Self::Quicklist(list) => list.insert(pivot, side, text, limits),
        }
    }

    /// Pops the element at the `from` end of the list and pushes it at the `to` end. `text` must be
    /// a copy of that element.
    pub(crate) fn rotate(&mut self, from: End, to: End, text: &[u8], limits: &Limits) {
        if let Self::Quicklist(list) = self {
            list.remove_end(from);
            list.push(to, text, limits);
            self.shrink(limits);
        } else {
            self.remove_end(from, limits);
            self.push(to, text, limits);
        }
    }

    /// Removes `count` elements, starting at index `from`.
    pub(crate) fn remove(&mut self, from: usize, count: usize, limits: &Limits) {
        match self {
            Self::Pack(pack) => pack.remove(pack.as_ref().position_of(from), count),
            Self::Listpack(node) => node.remove(from.min(node.len()), count),
            Self::Quicklist(list) => list.remove(from, count),
        }
        self.shrink(limits);
    }

    /// Removes up to `max` elements equal to `text`, searching in `direction`. Returns the number
    /// removed.
    pub(crate) fn remove_equal(
        &mut self,
        text: &[u8],
        max: usize,
        direction: Direction,
        limits: &Limits,
    ) -> usize {
        let wanted = Needle::new(text);
        let removed = match self {
            Self::Pack(pack) => remove_equal_in_pack(pack, &wanted, max, direction),
            Self::Listpack(node) => node.remove_equal(&wanted, max, direction),
            Self::Quicklist(list) => list.remove_equal(&wanted, max, direction, limits),
        };
        self.shrink(limits);
        removed
    }

    /// Converts the list to a quicklist if adding `count` elements of `bytes` total bytes would
    /// exceed the listpack limit.
    pub(crate) fn make_room(&mut self, bytes: usize, count: usize, limits: &Limits) {
        let exceeds = |have: usize, len: usize| {
            limits.exceeded_by(have.saturating_add(bytes), len.saturating_add(count))
        };
        match self {
            Self::Quicklist(_) => {}
            Self::Listpack(node) if !exceeds(node.listpack_bytes(), node.len()) => {}
            Self::Listpack(node) => {
                *self = Self::Quicklist(Quicklist::of_node(core::mem::take(node)))
            }
            // Fast path: check the limit against twice the buffer's size, instead of computing the
            // exact listpack size. A listpack only adds a length after each element of a `Pack`, so
            // it is at most twice as large.
            Self::Pack(pack) if !exceeds(2 * pack.as_bytes().len() + limits::FRAME, pack.len()) => {
            }
            Self::Pack(pack) => {
                let node = Node::of_pack(pack.as_ref());
                if exceeds(node.listpack_bytes(), node.len()) {
                    *self = Self::Quicklist([node].into_iter().collect());
                }
            }
        }
    }

    /// Prepares for adding the element `text`. Converts the list from the compact `Pack` encoding
    /// to `Listpack` if the list could then exceed `PACKED_LIST_MAX` bytes.
    #[inline]
    fn unpack_for(&mut self, text: &[u8]) {
        if let Self::Pack(pack) = self
            && pack.as_bytes().len() + text.len() + ELEMENT_OVERHEAD > PACKED_LIST_MAX
        {
            *self = Self::Listpack(Node::of_pack(pack.as_ref()));
        }
    }

    /// Converts the list to a more compact encoding if it has become small enough.
    #[inline]
    fn shrink(&mut self, limits: &Limits) {
        if let Self::Quicklist(list) = self {
            let small = |node: &&Node| {
                !node.is_plain() && limits.is_within_half(node.listpack_bytes(), node.len())
            };
            if list.only_node().filter(small).is_none() || list.has_original() {
                return;
            }
            let mut nodes = core::mem::take(list).into_nodes();
            if let Some(node) = nodes.pop_front() {
                *self = Self::Listpack(node);
            }
        }
        self.try_pack();
    }

    /// Converts the list from [`Self::Listpack`] to the more compact [`Self::Pack`] once it has
    /// shrunk to half of [`PACKED_LIST_MAX`]. Waiting for half keeps a list near the limit from
    /// being converted back and forth.
    #[inline]
    fn try_pack(&mut self) {
        if let Self::Listpack(node) = self
            && node.as_bytes().len() <= PACKED_LIST_MAX / 2
        {
            *self = Self::Pack(node.to_pack());
        }
    }
}

fn remove_equal_in_pack(
    pack: &mut Pack,
    wanted: &Needle<'_>,
    max: usize,
    direction: Direction,
) -> usize {
    let mut found = Vec::new();
    let mut elements = pack.as_ref().iter();
    loop {
        let at = elements.position();
        match elements.next() {
            Some(element) if wanted.is(element) => found.push(at),
            Some(_) => {}
            None => break,
        }
    }
    let removed = found.len().min(max);
    let gone = match direction {
        Direction::Forward => found.get(..removed),
        Direction::Backward => found.get(found.len() - removed..),
    };
    for &at in gone.unwrap_or_default().iter().rev() {
        pack.remove(at, 1);
    }
    removed
}

impl Collection for List {
    type View<'a> = ListRef<'a>;

    fn view(entry: &Entry) -> Option<ListRef<'_>> {
        match entry.view() {
            View::Packed(PackKind::List, bytes) => Some(ListRef::Pack(PackRef::new(bytes))),
            View::Boxed(Value::List(value)) => Some(value.as_ref()),
            _ => None,
        }
    }

    fn of(value: &mut Value) -> Option<&mut Self> {
        match value {
            Value::List(value) => Some(value),
            _ => None,
        }
    }

    fn into_value(self) -> Value {
        Value::List(self)
    }
}
