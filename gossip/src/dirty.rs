//! Dirty flags for the nodes that may have changed since nodes.conf was last saved.

use alloc::vec;
use alloc::vec::Vec;

/// One dirty flag per node, in node table order. An empty vector means that all nodes are dirty,
/// which is the case after a node is inserted or removed.
#[derive(Clone, Debug, Default)]
pub(crate) struct DirtyFlags(Vec<bool>);

impl DirtyFlags {
    pub(crate) fn mark(&mut self, index: usize) {
        if let Some(flag) = self.0.get_mut(index) {
            *flag = true;
        }
    }

    pub(crate) fn mark_all(&mut self) {
        self.0.clear();
    }

    /// Returns the indices of the changed nodes, or `None` if all changed. Then clears all dirty
    /// flags. `nodes` is the current number of nodes.
    pub(crate) fn take(&mut self, nodes: usize) -> Option<Vec<usize>> {
        let flags = core::mem::replace(&mut self.0, vec![false; nodes]);
        let indices = flags
            .iter()
            .zip(0..)
            .filter_map(|(flag, index)| flag.then_some(index));
        (!flags.is_empty()).then(|| indices.collect())
    }
}
