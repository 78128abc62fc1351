#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod check;
mod clients;
mod days;
mod disk;
mod log;
mod node;
mod packed;
mod scenario;
mod tales;
mod trace;
mod wires;
mod world;

pub use check::Violation;
pub use days::{DiskDay, Fsync, OperatorDay, Outcome};
pub use disk::{DiskFault, Loss};
pub use log::{EventLog, Traffic};
pub use scenario::{
    Act, FileError, Happening, Jump, Moment, Nodes, Report, Scenario, Shrunk, Step, Trouble,
};
pub use shoal_simnet::{Faults, HostId};
pub use tales::{Prevention, Tale};
pub use trace::{Trace, TraceEvent};
pub use world::{Connection, Options, Sabotage, Stuck, World};
