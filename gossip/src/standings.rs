//! Which nodes are doubted or have failed, and which have a vote: a column beside the table of nodes, in its order.
//!
//! Where hundreds fail, every packet asks whether a majority is left and which voters are missed. A byte for each node and a count
//! of each kind answer that without a look at any node.

use alloc::vec::Vec;

use crate::peer::Liveness;

/// [`Liveness`] without its time.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Standing {
    Alive,
    Doubted,
    Failed,
}

impl From<Liveness> for Standing {
    fn from(liveness: Liveness) -> Self {
        match liveness {
            Liveness::Alive => Self::Alive,
            Liveness::Suspected => Self::Doubted,
            Liveness::Failed { .. } => Self::Failed,
        }
    }
}

/// See the module.
#[derive(Clone, Debug, Default)]
pub(crate) struct Standings {
    /// With whether the node has a vote.
    rows: Vec<(Standing, bool)>,
    /// How many there are of each row.
    counts: [[usize; 2]; 3],
}

impl Standings {
    /// A node without a vote takes this place in the table.
    pub(crate) fn insert(&mut self, place: usize, standing: Standing) {
        self.rows.insert(place, (standing, false));
        *self.count_mut((standing, false)) += 1;
    }

    pub(crate) fn remove(&mut self, place: usize) {
        let row = self.rows.remove(place);
        *self.count_mut(row) -= 1;
    }

    pub(crate) fn set(&mut self, place: usize, standing: Standing) {
        self.replace(place, (standing, self.is_voter(place)));
    }

    pub(crate) fn set_voter(&mut self, place: usize, is_voter: bool) {
        self.replace(place, (self.of(place), is_voter));
    }

    fn replace(&mut self, place: usize, row: (Standing, bool)) {
        let before = core::mem::replace(&mut self.rows[place], row);
        *self.count_mut(before) -= 1;
        *self.count_mut(row) += 1;
    }

    fn count_mut(&mut self, (standing, is_voter): (Standing, bool)) -> &mut usize {
        &mut self.counts[standing as usize][usize::from(is_voter)]
    }

    pub(crate) fn of(&self, place: usize) -> Standing {
        self.rows[place].0
    }

    pub(crate) fn is_voter(&self, place: usize) -> bool {
        self.rows[place].1
    }

    /// How many nodes stand so.
    pub(crate) fn count(&self, standing: Standing) -> usize {
        self.counts[standing as usize].iter().sum()
    }

    /// How many voters do.
    pub(crate) const fn voters(&self, standing: Standing) -> usize {
        self.counts[standing as usize][1]
    }

    /// The places of the nodes that stand so, once round the table from `start`. If there are none it takes no time.
    pub(crate) fn places(&self, standing: Standing, start: usize) -> impl Iterator<Item = usize> {
        let round = (start..self.rows.len()).chain(0..start);
        let places = round.filter(move |place| self.of(*place) == standing);
        places.take(self.count(standing))
    }
}
