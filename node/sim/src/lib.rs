#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

// `tests/sim` has the workspace's multi-node tests in virtual time: elections, slot migration,
// shutdown, and `CLUSTER` replies compared with captures from Redis 7.2. To run the tests of one
// file, name its module: `cargo test --workspace --test sim slot_migration::`.
//
// Each module imports only from the rows below it:
//
// ```text
// compat                             deprecated names
// regressions                        scripted failures of Redis and Valkey clusters
// scenario                           runs from a text file
// harness                            randomized runs
// archive proxy                      the drivers of archive tasks and of proxies
// consistency outcome                checks of the data, and the result of a run
// contents                           the description of stored data
// world                              the event loop
// clients                            clients on the simulated network
// node check                         a machine with its driver, and the invariants
// disk log linearizability trace
// bug draw minimize packed wires
// ```

mod archive;
mod bug;
mod check;
mod clients;
mod compat;
mod consistency;
mod contents;
mod disk;
mod draw;
mod harness;
mod linearizability;
mod log;
mod minimize;
mod node;
mod outcome;
mod packed;
mod proxy;
pub mod regressions;
mod scenario;
mod trace;
mod wires;
mod world;

#[doc(hidden)]
pub use archive::ArchiveProcess;
pub use bug::InjectedBug;
pub use check::Violation;
#[allow(deprecated, reason = "re-exports the old names")]
pub use compat::*;
pub use disk::{DiskFault, Loss};
pub use harness::{
    CombinedOutcome, CombinedRun, CommandOutcome, CommandRun, DiskFaultRun, Fsync, GrowthOutcome,
    GrowthRun, ManagedOutcome, ManagedRun, MigrationOutcome, MigrationRun, Minimize, Minimized,
    OperatorRun, ProxyOutcome, ProxyRun, RecommendedRun, SyncOutcome, SyncRun, VoterRun,
};
pub use linearizability::{Anomaly, LogHistory};
pub use log::{EventLog, Traffic};
pub use node::Jump;
pub use outcome::Outcome;
pub use regressions::{Prevention, Regression};
pub use scenario::{
    Action, BuiltInScenario, FileError, Nodes, Report, Scenario, ScenarioEvent, Shrunk, Step,
    TimedEvent,
};
pub use trace::{Trace, TraceEvent};
pub use world::{Connection, Options, SimError, World};

// The crates that appear in the public API, and their most used types.
pub use bytes::{self, Bytes};
pub use shoal_core::{self, ControlPlane, DataPlane, Extensions, shoal_keyspace};
pub use shoal_gossip::{self, Gossip};
pub use shoal_observer;
pub use shoal_simnet::{self, Faults, HostId, Network};
pub use shoal_slots::{self, Epoch, Instant, NodeId, Now, Slot};
