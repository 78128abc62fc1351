//! Tracks where this node's dataset comes from, for the comparison with a full resync's snapshot.

use shoal_replication::{History, Primary};
use shoal_slots::{Epoch, NodeId, ReplOffset};

use super::ancestry::Ancestry;
use super::settling::Settling;

/// The origin of this node's dataset.
#[derive(Debug, Default)]
pub(crate) struct Provenance {
    ancestry: Ancestry,
    pub(crate) settling: Settling,
    /// The offset in the latest replication ID after which the dataset has not changed.
    last_write: ReplOffset,
    /// Whether the loaded files had no exact position, as when an AOF ends in writes without one.
    /// `last_write` is then only a lower bound.
    pub(crate) has_unplaced_writes: bool,
    /// The cluster node from which the data was last replicated.
    pub(crate) source: Option<NodeId>,
    /// Whether the data lacks writes of its ancestry, because this replica has skipped them.
    pub(crate) is_incomplete: bool,
    /// Whether a comparison has found other data at the same offset, so that no snapshot
    /// supersedes this copy.
    pub(crate) is_disputed: bool,
    /// Whether the data comes from files, and may still lack writes that this node had acknowledged.
    pub(crate) is_catching_up: bool,
    /// Whether the data comes from the RDB file of a node whose AOF is missing, and so may be much
    /// older than the writes that the node had. This ends once the node serves or replicates.
    pub(crate) has_lost_aof: bool,
    /// Whether `REPLICAOF` has chosen a primary with which this node has yet to synchronize.
    pub(crate) has_consent: bool,
    /// The number of keys that only the RDB file can still have, because an unfinished full resync
    /// has emptied the dataset. The other fields then describe that file. A file that may have only
    /// function libraries counts as one key.
    pub(crate) unloaded_keys: u64,
}

/// The snapshot of a full resync.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Offer {
    /// `None` after a legacy `SYNC`.
    pub(crate) history: Option<History>,
    /// `None` if the primary is Redis, Valkey or an earlier release.
    pub(crate) ancestry: Option<Ancestry>,
    pub(crate) keys: u64,
}

impl Offer {
    /// Returns all that is known of the snapshot's ancestry.
    pub(crate) fn known_ancestry(&self) -> Ancestry {
        self.ancestry.unwrap_or_default().with(self.history)
    }
}

impl Provenance {
    /// Describes a dataset that has just been loaded.
    pub(crate) fn new(ancestry: Ancestry, source: Option<NodeId>) -> Self {
        Self {
            ancestry,
            last_write: ancestry.latest().map(|it| it.offset).unwrap_or_default(),
            source,
            ..Self::default()
        }
    }

    pub(crate) const fn latest(&self) -> Option<History> {
        self.ancestry.latest()
    }

    /// Returns whether this node has written the latest history itself, as a primary.
    pub(crate) fn has_led(&self, primary: &Primary) -> bool {
        self.latest()
            .is_some_and(|it| primary.generated_at(it.replid).is_some())
    }

    pub(crate) const fn settled(&self) -> ReplOffset {
        self.ancestry.settled
    }

    pub(crate) const fn last_write(&self) -> ReplOffset {
        self.last_write
    }

    /// Records that the data has reached `history`, and has not changed since `last_write`.
    #[inline]
    pub(crate) fn advance(&mut self, history: History, last_write: ReplOffset) {
        self.ancestry.record(history);
        self.last_write = last_write;
    }

    /// Records that the writes up to `offset` are settled. Returns `false` if they were already.
    pub(crate) fn settle(&mut self, offset: ReplOffset) -> bool {
        let is_new = offset > self.ancestry.settled;
        self.ancestry.settled = self.ancestry.settled.max(offset);
        is_new
    }

    /// Returns the ancestry to store in a snapshot, with these [`Ancestry::committed`] epochs.
    pub(crate) fn stored_ancestry(&self, committed: Option<[Epoch; 2]>) -> Ancestry {
        let mut ancestry = self.ancestry;
        ancestry.committed = committed;
        match self.is_incomplete || self.unloaded_keys > 0 {
            true => Ancestry::default(),
            false => ancestry,
        }
    }

    pub(crate) fn is_superseded_by(&self, offer: &Offer) -> bool {
        let offered = offer.known_ancestry();
        // The primary that still writes a history has all of its writes.
        let is_live = offered.latest().map(|it| it.replid) == self.latest().map(|it| it.replid);
        let last_write = match self.has_unplaced_writes && !is_live {
            true => ReplOffset(u64::MAX),
            false => self.last_write,
        };
        offered.supersedes(&self.ancestry, last_write)
    }
}
