//! Read-only access to lists.

use core::ops::ControlFlow;

use shoal_rdb::listpack::Element;

use super::node::Node;
use super::quicklist::Quicklist;
use super::{Direction, End};
use crate::encodings::pack::PackRef;
use crate::options::Options;

/// A read-only view of a list in any encoding.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ListRef<'a> {
    Pack(PackRef<'a>),
    Listpack(&'a Node),
    Quicklist(&'a Quicklist),
}

impl<'a> ListRef<'a> {
    #[inline]
    pub(crate) fn len(self) -> usize {
        match self {
            Self::Pack(pack) => pack.len(),
            Self::Listpack(node) => node.len(),
            Self::Quicklist(list) => list.len(),
        }
    }

    pub(crate) fn get(self, index: usize) -> Option<Element<'a>> {
        match self {
            Self::Pack(pack) => pack.nth(index),
            Self::Listpack(node) => node.get(index),
            Self::Quicklist(list) => list.get(index),
        }
    }

    #[inline]
    pub(crate) fn peek(self, end: End) -> Option<Element<'a>> {
        match (self, end) {
            (Self::Pack(pack), End::Left) => pack.iter().next(),
            (Self::Pack(pack), End::Right) => pack.iter().last(),
            (Self::Listpack(node), _) => node.peek(end),
            (Self::Quicklist(list), _) => list.peek(end),
        }
    }

    /// Calls `each` for the elements from index `from` onward in `direction`. Stops early if `each`
    /// returns `Break`.
    #[inline]
    pub(crate) fn try_for_each(
        self,
        from: usize,
        direction: Direction,
        mut each: impl FnMut(Element<'a>) -> ControlFlow<()>,
    ) {
        match (self, direction) {
            (Self::Pack(pack), Direction::Forward) => {
                let _: ControlFlow<()> = pack.iter().skip(from).try_for_each(each);
            }
            (Self::Pack(pack), Direction::Backward) => {
                // This encoding can only be read forward. It is used only for tiny lists, so
                // collecting the elements in order to reverse them is cheap.
                let elements: Vec<_> = pack.iter().take(from.saturating_add(1)).collect();
                let _: ControlFlow<()> = elements.into_iter().rev().try_for_each(each);
            }
            (Self::Listpack(node), _) => {
                let _: ControlFlow<()> = node.try_for_each(from, direction, &mut each);
            }
            (Self::Quicklist(list), _) => list.try_for_each(from, direction, &mut each),
        }
    }

    /// Calls `each` for up to `count` elements, starting at index `from`.
    #[inline]
    pub(crate) fn for_each_in_range(
        self,
        from: usize,
        count: usize,
        direction: Direction,
        mut each: impl FnMut(Element<'a>),
    ) {
        let mut left = count;
        if left == 0 {
            return;
        }
        self.try_for_each(from, direction, |element| {
            each(element);
            left -= 1;
            if left == 0 {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        });
    }

    /// Returns the name that `OBJECT ENCODING` reports.
    pub(crate) const fn encoding(self, options: &Options) -> &'static str {
        match self {
            Self::Pack(_) | Self::Listpack(_) if !options.encodings_of_7_0 => "listpack",
            _ => "quicklist",
        }
    }
}
