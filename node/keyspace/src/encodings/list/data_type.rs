//! RDB loading and saving of lists, whose nodes are listpacks or single large elements.

use shoal_rdb::listpack::{ListpackRef, framed};
use shoal_rdb::{CollectionWriter, ListNode, Value as RdbValue, ValueWriter};

use crate::encodings::context::EditContext;
use crate::encodings::list::{Limits, List, ListRef, Node};
use crate::rdb::{LargeValue, RdbCollection};

impl RdbCollection for List {
    fn add(&mut self, part: RdbValue, context: EditContext<'_>) -> bool {
        let RdbValue::List(nodes) = part else {
            return false;
        };
        let limits = Limits::of(context.options);
        for node in nodes {
            match node {
                ListNode::Plain(text) => self.append_plain(&text, &limits),
                ListNode::Listpack(bytes) => match ListpackRef::parse(&bytes) {
                    Ok(list) => self.append_encoded(list.body(), list.len(), &limits),
                    Err(_) => return false,
                },
            }
        }
        self.compact(&limits);
        true
    }

    fn save(view: ListRef<'_>, out: ValueWriter<'_>) {
        match view {
            ListRef::Pack(pack) => out.list(1).listpack(&pack.to_listpack()),
            ListRef::Listpack(node) => out.list(1).listpack(&framed(node.as_bytes(), node.len())),
            ListRef::Quicklist(list) => LargeValue::List(list).save(out),
        }
    }
}

pub(crate) fn write_node(node: &Node, row: &mut CollectionWriter<'_>) {
    if node.is_plain() {
        row.plain(node.as_bytes());
    } else {
        row.listpack(&framed(node.as_bytes(), node.len()));
    }
}
