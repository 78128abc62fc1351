//! The unsharded databases of a run, and the steps at which a fault can interrupt a conversion.

use core::time::Duration;

use shoal_simnet::HostId;
use shoal_simworld::World;
use shoal_slots::{DatabaseLayout, DatabaseSet, Slot};

/// The time after which the nodes reopen the databases of an abandoned conversion.
pub(super) const CLOSED_MAX: Duration = Duration::from_secs(10);

/// The keys that share a slot in every layout: those of one database whose names have the same slot.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Place {
    pub(super) db: usize,
    /// The slot while the database is sharded.
    pub(super) hashed: Slot,
}

impl Place {
    pub(super) fn of(db: usize, key: &str) -> Self {
        Self {
            db,
            hashed: Slot::of_key(key.as_bytes()),
        }
    }

    /// Returns a place in database 0.
    pub(super) const fn of_slot(hashed: Slot) -> Self {
        Self { db: 0, hashed }
    }

    pub(super) fn slot(self, unsharded: &DatabaseSet) -> Slot {
        unsharded.slot_of(self.db).unwrap_or(self.hashed)
    }
}

/// The progress of a conversion, derived from the states of the running nodes.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Stage {
    Checking,
    /// Only some nodes have closed the databases.
    Closing,
    Closed,
    /// Only some nodes have the new layout.
    Committed,
    /// A node is moving keys to their new slots.
    Placing,
    Finished,
}

impl Stage {
    pub(super) const ALL: [Self; 6] = [
        Self::Checking,
        Self::Closing,
        Self::Closed,
        Self::Committed,
        Self::Placing,
        Self::Finished,
    ];

    /// Returns how far `hosts` have got with the `newest` layout. That is never [`Self::Checking`].
    pub(super) fn of(world: &World, hosts: &[HostId], newest: &DatabaseLayout) -> Self {
        let nodes = || hosts.iter().filter_map(|it| world.data(*it));
        let is_known = nodes().all(|it| it.view().databases() == newest);
        match (newest.closed.is_empty(), is_known) {
            (false, false) => Self::Closing,
            (false, true) => Self::Closed,
            _ if nodes().any(|it| it.keyspace().is_placing_keys()) => Self::Placing,
            (true, false) => Self::Committed,
            (true, true) => Self::Finished,
        }
    }
}
