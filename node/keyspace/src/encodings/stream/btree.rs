//! Estimates the memory usage of the standard library's B-trees, which do not report it.

/// The number of elements for which a node has room, even if it holds only one.
const NODE_CAPACITY: usize = 11;
/// The size of a node without its elements, in bytes.
const NODE_HEADER: usize = 16;

/// Returns the estimated bytes of `trees` B-trees that hold `len` elements of type `T` in total.
pub(super) fn btree_bytes<T>(trees: usize, len: usize) -> usize {
    // Insertion in ascending order, as of stream IDs, leaves the nodes little more than half full.
    let filled = len * size_of::<T>() * 7 / 4;
    filled.max(trees * (NODE_HEADER + NODE_CAPACITY * size_of::<T>()))
}
