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

    /// The places that were touched, in their order; `None` for all.
    pub(crate) fn places(&self) -> Option<Vec<usize>> {
        let places = self
            .0
            .iter()
            .zip(0..)
            .filter_map(|(row, place)| row.then_some(place));
        (!self.0.is_empty()).then(|| places.collect())
    }

    /// None of so many nodes was touched.
    pub(crate) fn reset(&mut self, nodes: usize) {
        self.0 = vec![false; nodes];
    }
}
