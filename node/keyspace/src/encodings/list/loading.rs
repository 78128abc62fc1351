//! Building a list from validated nodes that were loaded from RDB.

use super::{End, Limits, List, Node, Quicklist};
use crate::encodings::data_type::DataType as _;

impl List {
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
