//! The failure status of each node (alive, PFAIL or FAIL), and whether it is a voter (a primary
//! with slots).
//!
//! Handling a packet may require checking whether a majority of the voters is reachable. A compact
//! vector and counts per status answer that without loading the much larger `Peer` structs, even if
//! hundreds of nodes have failed.

use alloc::vec::Vec;

use shoal_slots::NodeId;

use crate::ids::quick_digest;
use crate::peer::Liveness;

/// [`Liveness`] without the timestamp.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Status {
    Alive,
    Suspected,
    Failed,
}

impl Status {
    fn digest_term(self, id: &NodeId) -> u64 {
        match self {
            Self::Alive => 0,
            Self::Suspected => quick_digest(id),
            Self::Failed => quick_digest(id).rotate_left(32),
        }
    }
}

impl From<Liveness> for Status {
    fn from(liveness: Liveness) -> Self {
        match liveness {
            Liveness::Alive => Self::Alive,
            Liveness::Suspected => Self::Suspected,
            Liveness::Failed { .. } => Self::Failed,
        }
    }
}

/// The failure status of each node and whether it is a voter (a primary with slots), in node table
/// order.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeStatuses {
    /// The status of each node, and whether it is a voter.
    entries: Vec<(Status, bool)>,
    /// The number of nodes, indexed first by [`Status`] and then by whether they are voters.
    counts: [[usize; 2]; 3],
    /// A hash of which nodes are PFAIL and FAIL: the wrapping sum of [`Status::digest_term`] over
    /// all nodes.
    digest: u64,
}

impl NodeStatuses {
    pub(crate) fn insert(&mut self, index: usize, id: &NodeId, status: Status) {
        self.digest = self.digest.wrapping_add(status.digest_term(id));
        self.entries.insert(index, (status, false));
        *self.count_mut((status, false)) += 1;
    }

    pub(crate) fn remove(&mut self, index: usize, id: &NodeId) {
        self.set(index, id, Status::Alive);
        let entry = self.entries.remove(index);
        *self.count_mut(entry) -= 1;
    }

    pub(crate) fn set(&mut self, index: usize, id: &NodeId, status: Status) {
        let change = status
            .digest_term(id)
            .wrapping_sub(self.of(index).digest_term(id));
        self.digest = self.digest.wrapping_add(change);
        self.replace(index, (status, self.is_voter(index)));
    }

    pub(crate) fn set_voter(&mut self, index: usize, is_voter: bool) {
        self.replace(index, (self.of(index), is_voter));
    }

    fn replace(&mut self, index: usize, entry: (Status, bool)) {
        let before = core::mem::replace(&mut self.entries[index], entry);
        *self.count_mut(before) -= 1;
        *self.count_mut(entry) += 1;
    }

    fn count_mut(&mut self, (status, is_voter): (Status, bool)) -> &mut usize {
        &mut self.counts[status as usize][usize::from(is_voter)]
    }

    pub(crate) fn of(&self, index: usize) -> Status {
        self.entries[index].0
    }

    pub(crate) fn is_voter(&self, index: usize) -> bool {
        self.entries[index].1
    }

    /// Returns a hash of the sets of PFAIL and FAIL nodes.
    pub(crate) const fn digest(&self) -> u64 {
        self.digest
    }

    pub(crate) fn count(&self, status: Status) -> usize {
        self.counts[status as usize].iter().sum()
    }

    pub(crate) const fn voters(&self, status: Status) -> usize {
        self.counts[status as usize][1]
    }

    /// Returns the indices of the nodes with `status`, from `start` and wrapping around. Takes
    /// constant time if there are none.
    pub(crate) fn indices(&self, status: Status, start: usize) -> impl Iterator<Item = usize> {
        let round = (start..self.entries.len()).chain(0..start);
        let indices = round.filter(move |index| self.of(*index) == status);
        indices.take(self.count(status))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_health_hash_changes_when_any_node_becomes_pfail_or_fail() {
        let [one, other] = b"ab".map(|letter| NodeId::parse(&[letter; 40]).unwrap());
        let mut statuses = NodeStatuses::default();
        statuses.insert(0, &one, Status::Alive);
        statuses.insert(1, &other, Status::Suspected);
        let suspected = statuses.digest();
        statuses.set(1, &other, Status::Failed);
        let failed = statuses.digest();
        statuses.set(0, &one, Status::Failed);
        statuses.remove(1, &other);
        let mut all = Vec::from([0, suspected, failed, statuses.digest()]);
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), 4);
        statuses.set(0, &one, Status::Alive);
        assert_eq!(statuses.digest(), 0);
    }
}
