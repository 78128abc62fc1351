//! Prefetches the elements of large collections, which are reached through a chain of pointers.

use shoal_prefetch::{prefetch, prefetch_all};

use crate::encodings::hash::Hash;
use crate::encodings::list::ListRef;
use crate::encodings::set::Set;
use crate::encodings::zset::Zset;
use crate::entry::{Entry, View};
use crate::table::Table;
use crate::value::Value;

/// Prefetches the value of `entry`. The entry itself should already be in the CPU cache.
///
/// Returns the value if it is boxed, so that the caller can prefetch its elements with
/// [`prefetch_step`].
#[inline]
pub(super) fn prefetch_value(entry: &Entry) -> Option<&Value> {
    match entry.view() {
        View::Packed(_, elements) => {
            prefetch_all(elements);
            None
        }
        View::Boxed(value) => {
            prefetch(core::ptr::from_ref(value));
            Some(value)
        }
        View::Bytes(_) | View::Int(_) => None,
    }
}

/// Prefetches the next link in the pointer chain from `value` to the element with the given hash.
/// Each step reads the memory that the previous step prefetched. Returns `true` if steps remain.
pub(super) fn prefetch_step(value: &Value, element: u64, step: usize) -> bool {
    match value {
        Value::Hash(Hash::Table(hash)) => in_table(hash.table(), element, step),
        Value::Set(Set::Table(set)) => in_table(set.table(), element, step),
        Value::Zset(Zset::Tree(tree)) => tree.prefetch(element, step),
        Value::List(list) => in_list(list.as_ref(), step),
        Value::Stream(stream) => stream.prefetch(step),
        Value::String(_) | Value::Hash(_) | Value::Set(_) | Value::Zset(_) => {
            if let Some((_, elements)) = value.packed() {
                prefetch_all(elements);
            }
            false
        }
    }
}

fn in_table(table: &Table, element: u64, step: usize) -> bool {
    if step == 0 {
        table.prefetch_cells(element);
        return true;
    }
    table.prefetch_entry(element);
    false
}

/// Prefetches both ends of a list, which most list commands access.
fn in_list(list: ListRef<'_>, step: usize) -> bool {
    let ends = match (list, step) {
        (ListRef::Pack(pack), _) => {
            prefetch_all(pack.as_bytes());
            return false;
        }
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
