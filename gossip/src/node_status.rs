//! Which nodes are doubted or have failed, and which have a vote: a column beside the table of nodes, in its order.
//!
//! Where hundreds fail, every packet asks whether a majority is left and which voters are missed. A byte for each node and a count
//! of each kind answer that without a look at any node.

use alloc::vec::Vec;

use shoal_slots::NodeId;

use crate::ids::quick_digest;
use crate::peer::Liveness;

/// [`Liveness`] without its time.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Standing {
    Alive,
    Doubted,
    Failed,
}

impl Standing {
    /// What a node that stands so adds to the digest.
    fn mark(self, id: &NodeId) -> u64 {
        match self {
            Self::Alive => 0,
            Self::Doubted => quick_digest(id),
            Self::Failed => quick_digest(id).rotate_left(32),
        }
    }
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
    /// The sum of all marks.
    digest: u64,
}

impl Standings {
    /// A node without a vote takes this place in the table.
    pub(crate) fn insert(&mut self, place: usize, id: &NodeId, standing: Standing) {
        self.digest = self.digest.wrapping_add(standing.mark(id));
        self.rows.insert(place, (standing, false));
        *self.count_mut((standing, false)) += 1;
    }

    pub(crate) fn remove(&mut self, place: usize, id: &NodeId) {
        self.set(place, id, Standing::Alive);
        let row = self.rows.remove(place);
        *self.count_mut(row) -= 1;
    }

    pub(crate) fn set(&mut self, place: usize, id: &NodeId, standing: Standing) {
        let change = standing.mark(id).wrapping_sub(self.of(place).mark(id));
        self.digest = self.digest.wrapping_add(change);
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

    /// The same for tables that doubt the same nodes, and hold the same for failed.
    pub(crate) const fn digest(&self) -> u64 {
        self.digest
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_digest_tells_who_is_unwell_and_how() {
        let [one, other] = [b'a', b'b'].map(|letter| NodeId::parse(&[letter; 40]).unwrap());
        let mut standings = Standings::default();
        standings.insert(0, &one, Standing::Alive);
        standings.insert(1, &other, Standing::Doubted);
        let doubted = standings.digest();
        standings.set(1, &other, Standing::Failed);
        let failed = standings.digest();
        standings.set(0, &one, Standing::Failed);
        standings.remove(1, &other);
        let mut all = Vec::from([0, doubted, failed, standings.digest()]);
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), 4);
        standings.set(0, &one, Standing::Alive);
        assert_eq!(standings.digest(), 0);
    }
}
