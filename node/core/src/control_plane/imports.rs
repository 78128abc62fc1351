//! The two steps of an atomic slot migration that change the cluster state. The data plane runs the
//! rest of the protocol.

use shoal_coordinator::{Command, RequestError, Submitted};
use shoal_gossip::Authority;
use shoal_migration::{Failure, MigrationId, Plan};
use shoal_slots::{Instant, Slot};

use super::ControlPlane;
use super::waiters::Waiter;
use crate::data_plane::LogLevel;
use crate::messages::ToData;

/// The reason why this node does not take over the slots of an import.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub(super) enum TakeoverError {
    /// The source no longer owns the slots, this node is no longer a primary, or the voters have not
    /// committed the change.
    #[error("{0}")]
    Slots(#[from] RequestError),
    #[error("Slots are being manually imported: slot {0} is in the importing state on the target")]
    Open(Slot),
    #[error("{}", Failure::GrantExpired)]
    Late,
}

impl ControlPlane {
    /// Takes ownership of the slots of an import, unless `deadline` has passed. The change is saved
    /// to disk before any other node or the data plane learns of it.
    ///
    /// With synchronous replication, `since` is the version of the record when the import began.
    pub(super) fn take_over_slots(&mut self, plan: &Plan, deadline: Instant, since: Option<u64>) {
        match self.claim(plan, deadline, since) {
            Ok(Submitted::Pending(request)) => {
                let waiter = Waiter::Import(Box::new(plan.clone()));
                self.waiters.insert(request, waiter);
            }
            result => self.end_import(plan, result.map(drop)),
        }
    }

    pub(super) fn end_import(&mut self, plan: &Plan, result: Result<(), TakeoverError>) {
        let (id, source) = (plan.id, plan.source);
        if result.is_ok() {
            let epoch = self.gossip().config_epoch();
            self.notice(format!(
                "Slot import {id} from {source} is complete. configEpoch set to {epoch}"
            ));
        }
        self.drain_coordinator();
        self.send_to_data(ToData::ImportEnded {
            name: id.to_string(),
            failure: result.err().map(|error| error.to_string()),
        });
    }

    fn claim(
        &mut self,
        plan: &Plan,
        deadline: Instant,
        since: Option<u64>,
    ) -> Result<Submitted, TakeoverError> {
        let (slots, source) = (&plan.slots, plan.source);
        if deadline <= self.now.instant {
            return Err(TakeoverError::Late);
        }
        let mut open = self.gossip().importing().map(|(slot, _)| slot);
        if let Some(slot) = open.find(|slot| slots.contains(*slot)) {
            return Err(TakeoverError::Open(slot));
        }
        drop(open);
        // With voters, clients must not reach the imported keys with ASKING before the commit.
        if *self.gossip().authority() == Authority::Gossip {
            let begin = Command::BeginImport { slots, source };
            self.coordinator.submit(self.now, begin)?;
        } else if let Some(since) = since {
            let request =
                self.coordinator
                    .take_import_since(self.now, (slots, source), since, deadline)?;
            return Ok(Submitted::Pending(request));
        }
        let take = Command::TakeImport { slots, source };
        Ok(self.coordinator.submit_until(self.now, take, deadline)?)
    }

    /// Takes a config epoch that outranks any claim that the target of migration `id` has made without
    /// the rest of the cluster learning of it. With voters, invalidates the target's proposal instead.
    pub(super) fn fence_target(&mut self, id: MigrationId) {
        if let Some(request) = self.coordinator.fence(self.now) {
            return self.waiters.insert(request, Waiter::Fence(id));
        }
        if let Some(epoch) = self.coordinator.outbid_unseen_claim(self.now) {
            let text = format!(
                "The target of slot migration {id} may have taken over without announcing it. \
                 configEpoch set to {epoch} to outrank that claim"
            );
            self.log(LogLevel::Warning, text);
        }
        self.drain_coordinator();
        self.send_to_data(ToData::TargetFenced(id));
    }
}
