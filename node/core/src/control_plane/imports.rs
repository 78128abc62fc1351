//! The two steps of an atomic slot migration that change the cluster state. The data plane runs the
//! rest of the protocol.

use shoal_coordinator::{Command, CommandError};
use shoal_migration::{Failure, MigrationId, Plan};
use shoal_slots::{Instant, Slot};

use super::ControlPlane;
use crate::data_plane::LogLevel;
use crate::messages::ToData;

/// The reason why this node does not take over the slots of an import.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
enum TakeoverError {
    /// The source no longer owns the slots, or this node is no longer a primary.
    #[error("{0}")]
    Slots(#[from] CommandError),
    #[error("Slots are being manually imported: slot {0} is in the importing state on the target")]
    Open(Slot),
    #[error("{}", Failure::GrantExpired)]
    Late,
}

impl ControlPlane {
    /// Takes ownership of the slots of an import, unless `deadline` has passed. The change is saved
    /// to disk before any other node or the data plane learns of it.
    pub(super) fn take_over_slots(&mut self, plan: &Plan, deadline: Instant) {
        let failure = self.claim(plan, deadline).err();
        self.finish_call();
        self.send_to_data(ToData::ImportEnded {
            name: plan.id.to_string(),
            failure: failure.map(|error| error.to_string()),
        });
    }

    fn claim(&mut self, plan: &Plan, deadline: Instant) -> Result<(), TakeoverError> {
        let (id, slots, source) = (plan.id, &plan.slots, plan.source);
        if deadline <= self.now.instant {
            return Err(TakeoverError::Late);
        }
        let mut open = self.gossip().importing().map(|(slot, _)| slot);
        if let Some(slot) = open.find(|slot| slots.contains(*slot)) {
            return Err(TakeoverError::Open(slot));
        }
        drop(open);
        for command in [
            Command::BeginImport { slots, source },
            Command::TakeImport { slots, source },
        ] {
            self.coordinator.execute(self.now, command)?;
        }
        let epoch = self.gossip().config_epoch();
        self.notice(format!(
            "Slot import {id} from {source} is complete. configEpoch set to {epoch}"
        ));
        Ok(())
    }

    /// Takes a config epoch that outranks any claim that the target of migration `id` has made without
    /// the rest of the cluster learning of it.
    pub(super) fn fence_target(&mut self, id: MigrationId) {
        if let Some(epoch) = self.coordinator.outbid_unseen_claim(self.now) {
            let text = format!(
                "The target of slot migration {id} may have taken over without announcing it. \
                 configEpoch set to {epoch} to outrank that claim"
            );
            self.log(LogLevel::Warning, text);
        }
        self.finish_call();
        self.send_to_data(ToData::TargetFenced(id));
    }
}
