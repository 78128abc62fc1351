//! The check that the voters commit one sequence of cluster records.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_core::shoal_coordinator::shoal_record::{Record, RecordId};
use shoal_simworld::{SimError, World};

/// Every committed record that a node has had, by its version.
#[derive(Default)]
pub(super) struct Records(BTreeMap<(RecordId, u64), Arc<Record>>);

impl Records {
    pub(super) fn check(&mut self, world: &World) -> Result<(), SimError> {
        for host in world.running_hosts() {
            let voters = world.control(host).and_then(|it| it.voters());
            let Some(record) = voters.and_then(|it| it.agreement().record()) else {
                continue;
            };
            let key = (record.id(), record.stamp().version);
            let first = self.0.entry(key).or_insert_with(|| Arc::clone(record));
            ensure!(
                first == record,
                "{host} has committed the record {:?}, and another node a different {:?}",
                record.stamp(),
                first.stamp()
            );
        }
        Ok(())
    }
}
