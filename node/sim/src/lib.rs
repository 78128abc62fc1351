#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod check;
mod clients;
mod compat;
mod disk;
mod fault_runs;
mod log;
mod node;
mod packed;
pub mod regressions;
mod scenario;
mod trace;
mod wires;
mod world;

pub use check::Violation;
#[allow(deprecated, reason = "re-exports the old names")]
pub use compat::*;
pub use disk::{DiskFault, Loss};
pub use fault_runs::{DiskFaultRun, Fsync, MigrationOutcome, MigrationRun, OperatorRun, Outcome};
pub use log::{EventLog, Traffic};
pub use regressions::{Prevention, Regression};
pub use scenario::{
    Action, BuiltInScenario, FileError, Jump, Nodes, Report, Scenario, ScenarioEvent, Shrunk, Step,
    TimedEvent,
};
pub use shoal_simnet::{Faults, HostId};
pub use trace::{Trace, TraceEvent};
pub use world::{Connection, InjectedBug, Options, SimError, World};
