//! The result of a run.

use core::time::Duration;

use crate::log::EventLog;
use crate::world::{SimError, World};

/// The result and statistics of a simulation run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// `Ok` if all checks passed and the cluster recovered.
    pub result: Result<(), SimError>,
    /// The event log.
    pub log: EventLog,
    /// The duration of the run, in virtual time.
    pub elapsed: Duration,
    /// The number of acknowledged client writes.
    pub acknowledged: u64,
    /// The number of acknowledged writes that `WAIT` also confirmed on a replica.
    pub confirmed: u64,
    /// The number of replicas that were promoted to primary. In a [`Scenario`](crate::Scenario), a
    /// promotion counts only if the replica held a write that `WAIT` had confirmed.
    pub promoted: u64,
    /// The number of slots that the operator migrated.
    pub moved: u64,
}

impl Default for Outcome {
    fn default() -> Self {
        Self {
            result: Ok(()),
            log: EventLog::default(),
            elapsed: Duration::ZERO,
            acknowledged: 0,
            confirmed: 0,
            promoted: 0,
            moved: 0,
        }
    }
}

impl Outcome {
    #[doc(hidden)]
    pub fn of(world: &World, result: Result<(), SimError>) -> Self {
        Self {
            result,
            log: world.log().clone(),
            elapsed: world.elapsed(),
            acknowledged: world.clients.history.acknowledged,
            confirmed: world.clients.history.confirmed,
            ..Self::default()
        }
    }
}
