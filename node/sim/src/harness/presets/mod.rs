//! The public types of runs. Each draws a setup, workloads and a schedule from its seed.

mod combined;
mod commands;
mod conversions;
mod disks;
mod fuzzed;
mod growth;
mod managed;
mod migration;
mod operator;
mod proxy;
mod recommended;
mod rounds;
mod sync;
mod voters;

pub use combined::{CombinedOutcome, CombinedRun};
pub use commands::{CommandOutcome, CommandRun};
pub use disks::{DiskFaultRun, Fsync};
pub use growth::{GrowthOutcome, GrowthRun};
pub use managed::{ManagedOutcome, ManagedRun};
pub use migration::{MigrationOutcome, MigrationRun};
pub use operator::OperatorRun;
pub use proxy::{ProxyOutcome, ProxyRun};
pub use recommended::RecommendedRun;
#[cfg(test)]
pub(super) use recommended::recommended_setup;
pub use sync::{SyncOutcome, SyncRun};
pub use voters::VoterRun;

// The parts from which the presets build their plans.
use shoal_simworld::{Draw, Options, Outcome, SimError};

use super::fault::Fault::*;
use super::operation::Operation::*;
use super::plan::{Minimize, Minimized, Plan};
use super::schedule::{Incident, Mix, Procedure::*, Role, Trigger, incidents};
use super::setup::{Caution, Management, NODE_TIMEOUT, Persistence, Policy, Setup};

macro_rules! minimize {
    ($($preset:ty),*) => {$(
        impl Minimize for $preset {
            fn minimize(&self) -> Option<Minimized> {
                self.plan().minimize()
            }
        }
    )*};
}

minimize! {
    CombinedRun, CommandRun, DiskFaultRun, ManagedRun, MigrationRun, OperatorRun, ProxyRun,
    RecommendedRun, SyncRun, VoterRun
}
