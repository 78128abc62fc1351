//! Tracks the migrating slots that a primary has replicated with `CLUSTER SETSLOT MIGRATING`.
//!
//! A key-by-key migration usually ends when the target announces the slot on the cluster bus. That
//! announcement can reach a replica of the source before the replicated `MIGRATING` does, and the
//! slot would then stay open on the replica. The source therefore also ends each migration in the
//! replication stream, where the order of commands is fixed.

use std::collections::BTreeSet;

use bytes::Bytes;
use shoal_gossip::Gossip;
use shoal_slots::{Slot, SlotSet};

/// The slots that may be in the migrating state on this node's replicas.
#[derive(Debug, Default)]
pub(super) struct ReplicatedMigrations(BTreeSet<Slot>);

impl ReplicatedMigrations {
    /// Records whether the replicas consider `slot` to be migrating.
    pub(super) fn set(&mut self, slot: Slot, is_migrating: bool) {
        if is_migrating {
            self.0.insert(slot);
        } else {
            self.0.remove(&slot);
        }
    }

    /// Stops tracking the `lost` slots, which other nodes have taken. Returns the arguments of a
    /// `CLUSTER SETSLOT NODE` for each of them that was tracked.
    pub(super) fn finish(&mut self, lost: &SlotSet, gossip: &Gossip) -> Vec<Vec<Bytes>> {
        let finished = self.0.extract_if(.., |slot| lost.contains(*slot));
        let commands = finished.filter_map(|slot| {
            let owner = gossip.slot_owner(slot)?.to_string();
            Some(vec![slot.to_string().into(), "NODE".into(), owner.into()])
        });
        commands.collect()
    }
}
