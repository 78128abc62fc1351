//! Building a list from validated nodes that were loaded from RDB.

use shoal_rdb::ListNode;
use shoal_rdb::listpack::ListpackRef;

use super::{End, Limits, List, Node, Quicklist};
use crate::encodings::data_type::DataType as _;
use crate::options::Options;

/// The encoded elements of a listpack, and their number.
type Elements<'a> = (&'a [u8], usize);

impl List {
    /// Creates a list from nodes that `shoal_rdb` has validated.
    pub(crate) fn from_validated(nodes: &[ListNode], options: &Options) -> Option<Self> {
        let mut list = Self::default();
        list.append_nodes(nodes, &Limits::of(options), validated_elements)
            .then_some(list)
    }

    /// Appends `nodes`, and compacts the list. Returns `false` if `elements` rejects a listpack.
    pub(super) fn append_nodes(
        &mut self,
        nodes: &[ListNode],
        limits: &Limits,
        elements: fn(&[u8]) -> Option<Elements<'_>>,
    ) -> bool {
        for node in nodes {
            match node {
                ListNode::Plain(text) => self.append_plain(text, limits),
                ListNode::Listpack(bytes) => match elements(bytes) {
                    Some((encoded, count)) => self.append_encoded(encoded, count, limits),
                    None => return false,
                },
            }
        }
        self.compact(limits);
        true
    }

    /// Appends a quicklist node loaded from RDB, given as `count` listpack-encoded elements. If the
    /// node exceeds `limits`, its elements are pushed one by one so that they fill several nodes.
    pub(crate) fn append_encoded(&mut self, encoded: &[u8], count: usize, limits: &Limits) {
        let node = Node::from_encoded(encoded, u32::try_from(count).unwrap_or(u32::MAX));
        if limits.exceeded_by(node.listpack_bytes(), count) {
            let mut list = self.take_quicklist();
            node.for_each(|element| {
                list.push(End::Right, element.text(&mut itoa::Buffer::new()), limits);
            });
            *self = Self::Quicklist(list);
        } else {
            self.append_node(node);
        }
    }

    /// Appends an element that the RDB stored unencoded, in a plain quicklist node.
    pub(crate) fn append_plain(&mut self, text: &[u8], limits: &Limits) {
        if limits.is_plain(text.len()) {
            self.append_node(Node::plain(text));
        } else {
            self.push(End::Right, text, limits);
        }
    }

    /// Converts a loaded list to the most compact encoding that `limits` allows.
    pub(crate) fn compact(&mut self, limits: &Limits) {
        if let Self::Quicklist(list) = self {
            let fits = |node: &&Node| {
                !node.is_plain() && !limits.exceeded_by(node.listpack_bytes(), node.len())
            };
            if let Some(node) = list.only_node().filter(fits) {
                *self = Self::Listpack(node.clone());
            }
        }
        self.try_pack();
    }

    fn append_node(&mut self, node: Node) {
        let mut list = self.take_quicklist();
        list.append(node);
        *self = Self::Quicklist(list);
    }

    fn take_quicklist(&mut self) -> Quicklist {
        match core::mem::take(self) {
            list if list.is_empty() => Quicklist::default(),
            Self::Pack(pack) => Quicklist::of_node(Node::of_pack(pack.as_ref())),
            Self::Listpack(node) => Quicklist::of_node(node),
            Self::Quicklist(list) => list,
        }
    }
}

pub(super) fn checked_elements(listpack: &[u8]) -> Option<Elements<'_>> {
    let list = ListpackRef::parse(listpack).ok()?;
    Some((list.body(), list.len()))
}

/// Like [`checked_elements`] for a valid listpack, whose header usually has the count.
fn validated_elements(listpack: &[u8]) -> Option<Elements<'_>> {
    // The layout is the size, the count or 0xffff, the elements and a terminator.
    match listpack {
        [_, _, _, _, low, high @ 0..=0xfe, encoded @ .., _] => {
            Some((encoded, u16::from_le_bytes([*low, *high]).into()))
        }
        _ => checked_elements(listpack),
    }
}
