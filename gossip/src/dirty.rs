//! Which nodes may have changed since nodes.conf was last written: a column beside the table of nodes, in its order.

use alloc::vec;
use alloc::vec::Vec;

/// See the module. Without rows all may have: nodes have come or gone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Touched(Vec<bool>);

impl Touched {
    pub(crate) fn touch(&mut self, place: usize) {
        if let Some(row) = self.0.get_mut(place) {
            *row = true;
        }
    }

    pub(crate) fn touch_all(&mut self) {
        self.0.clear();
    }

    /// The places that were touched, in their order; `None` for all. Then none of so many nodes is.
    pub(crate) fn take(&mut self, nodes: usize) -> Option<Vec<usize>> {
        let rows = core::mem::replace(&mut self.0, vec![false; nodes]);
        let places = rows
            .iter()
            .zip(0..)
            .filter_map(|(row, place)| row.then_some(place));
        (!rows.is_empty()).then(|| places.collect())
    }
}
