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
mod regressions;
mod scenario;
mod trace;
mod wires;
mod world;

pub use check::Violation;
pub use disk::{DiskFault, Loss};
pub use fault_runs::{DiskDay, Fsync, OperatorDay, Outcome};
pub use log::{EventLog, Traffic};
pub use regressions::{Prevention, Tale};
pub use scenario::{
    Act, FileError, Happening, Jump, Moment, Nodes, Report, Scenario, Shrunk, Step, Trouble,
};
pub use shoal_simnet::{Faults, HostId};
pub use trace::{Trace, TraceEvent};
pub use world::{Connection, Options, Sabotage, Stuck, World};
