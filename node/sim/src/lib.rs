#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

// `tests/sim` has the workspace's multi-node tests in virtual time: elections, slot migration,
// shutdown, and `CLUSTER` replies compared with captures from Redis 7.2. To run the tests of one
// file, name its module: `cargo test --workspace --test sim slot_migration::`.
//
// The world and the scenarios are in `shoal-simworld`, below all modules of this crate. Each module
// imports only from the rows below it:
//
// ```text
// compat                             deprecated names
// regressions                        scripted failures of Redis and Valkey clusters
// harness                            randomized runs
// archive proxy                      the drivers of archive tasks and of proxies
// ```

mod archive;
mod compat;
mod harness;
mod proxy;
pub mod regressions;

#[doc(hidden)]
pub use archive::ArchiveProcess;
#[allow(deprecated, reason = "re-exports the old names")]
pub use compat::*;
pub use harness::{
    CombinedOutcome, CombinedRun, CommandOutcome, CommandRun, DiskFaultRun, Fsync, GrowthOutcome,
    GrowthRun, ManagedOutcome, ManagedRun, MigrationOutcome, MigrationRun, Minimize, Minimized,
    OperatorRun, ProxyOutcome, ProxyRun, RecommendedRun, SyncOutcome, SyncRun, VoterRun,
};
pub use regressions::{Prevention, Regression};
pub use shoal_simworld::{
    Action, Anomaly, BuiltInScenario, Connection, DiskFault, EventLog, FileError, InjectedBug,
    Jump, LogHistory, Loss, Nodes, Options, Outcome, Report, Scenario, ScenarioEvent, Shrunk,
    SimError, Step, TimedEvent, Trace, TraceEvent, Traffic, Violation, World,
};

// The crates that appear in the public API, and their most used types.
pub use bytes::{self, Bytes};
pub use shoal_core::{self, ControlPlane, DataPlane, Extensions, shoal_keyspace};
pub use shoal_gossip::{self, Gossip};
pub use shoal_observer;
pub use shoal_simnet::{self, Faults, HostId, Network};
pub use shoal_slots::{self, Epoch, Instant, NodeId, Now, Slot};
