//! Collection of the elements that SORT sorts.
//!
//! The elements are copied out of the source key rather than borrowed. A BY or GET lookup can
//! delete an expired key, which modifies the keyspace and would invalidate borrowed elements.

use shoal_rdb::listpack::Element;

use super::Request;
use crate::ctx::Ctx;
use crate::encodings::collection::Collection;
use crate::encodings::list::{Direction, List, ListRef};
use crate::encodings::set::{Set, SetRef};
use crate::encodings::zset::{Zset, ZsetRef};
use crate::error_reply::ErrorReply;
use crate::room::Extent;

/// A sequence of byte strings stored in one buffer.
#[derive(Clone, Debug, Default)]
pub(super) struct Texts {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Texts {
    pub(super) fn push(&mut self, text: &[u8]) {
        self.bytes.extend_from_slice(text);
        self.ends.push(self.bytes.len());
    }

    pub(super) fn push_element(&mut self, element: Element<'_>) {
        self.push(element.text(&mut itoa::Buffer::new()));
    }

    pub(super) const fn len(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn get(&self, index: usize) -> &[u8] {
        let end_of = |index: usize| self.ends.get(index).copied();
        let start = index.checked_sub(1).and_then(end_of).unwrap_or(0);
        let end = end_of(index).unwrap_or(start);
        self.bytes.get(start..end).unwrap_or_default()
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Elements {
    pub(super) texts: Texts,
    /// Whether LIMIT has already been applied to `texts`.
    pub(super) is_limited: bool,
    /// The size of all elements, including those for which `texts` had no room.
    pub(super) extent: Extent,
    room: usize,
}

/// Copies the elements of the source key.
///
/// With `BY nosort` (any BY pattern without `*`), a list or sorted set keeps its stored order. DESC
/// reverses that order.
pub(super) fn collect(
    ctx: &mut Ctx<'_>,
    request: &mut Request<'_>,
) -> Result<Elements, ErrorReply> {
    let (access, key) = (ctx.access(), ctx.arg(1));
    let deterministic = request.store.is_some() || ctx.is_scripted();
    let mut elements = Elements {
        // The buffer exists twice while it grows.
        room: ctx.room().total() / 2,
        ..Elements::default()
    };
    let Some(entry) = ctx.keyspace.read(access, key, ctx.effects) else {
        return Ok(elements);
    };
    if let Some(list) = List::view(entry) {
        elements.take_list(list, request);
    } else if let Some(zset) = Zset::view(entry) {
        elements.take_zset(zset, request);
    } else if let Some(set) = Set::view(entry) {
        elements.take_set(set, request, deterministic);
    } else {
        return Err(ErrorReply::WrongType);
    }
    // Without `GET`, the size of the result is known too.
    let Extent { count, text } = elements.extent;
    let chosen = if elements.is_limited {
        count
    } else {
        request.range(count).len()
    };
    let result = if request.gets.is_empty() {
        text / count.max(1) * chosen
    } else {
        0
    };
    let stored = request.store.map_or(0, |_| result);
    ctx.room()
        .admit(stored, 2 * elements.extent.memory() + result - stored)?;
    Ok(elements)
}

impl Elements {
    fn push(&mut self, element: Element<'_>) {
        self.extent.add(element);
        if self.extent.memory() <= self.room {
            self.texts.push_element(element);
        }
    }

    fn take_list(&mut self, list: ListRef<'_>, request: &Request<'_>) {
        let len = list.len();
        let (from, count, direction) = match (request.unsorted, request.descending) {
            (false, _) => (0, len, Direction::Forward),
            (true, false) => {
                let range = request.range(len);
                (range.start, range.len(), Direction::Forward)
            }
            (true, true) => {
                let range = request.range(len);
                let last = len.saturating_sub(range.start + 1);
                (last, range.len(), Direction::Backward)
            }
        };
        self.is_limited = request.unsorted;
        list.for_each_in_range(from, count, direction, |element| {
            self.push(element);
        });
    }

    fn take_zset(&mut self, zset: ZsetRef<'_>, request: &Request<'_>) {
        let len = zset.len();
        let (ranks, reverse) = match (request.unsorted, request.descending) {
            (false, _) => (0..len, false),
            (true, false) => (request.range(len), false),
            (true, true) => {
                let range = request.range(len);
                (len - range.end..len - range.start, true)
            }
        };
        self.is_limited = request.unsorted;
        for (member, _) in zset.walk(ranks, reverse) {
            self.push(member);
        }
    }

    /// Copies the members of a set.
    ///
    /// If `deterministic` is set, replaces `BY nosort` with an ALPHA sort, because a set has no
    /// defined order. STORE needs this to give the same result on replicas, and scripts need it to
    /// see a stable order.
    fn take_set(&mut self, set: SetRef<'_>, request: &mut Request<'_>, deterministic: bool) {
        if request.unsorted && deterministic {
            request.unsorted = false;
            request.alpha = true;
            request.by = None;
        }
        for member in set.iter() {
            self.push(member);
        }
    }
}
