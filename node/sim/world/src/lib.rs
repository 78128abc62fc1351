#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![expect(
    missing_debug_implementations,
    reason = "only the hidden types for the harness lack them"
)]

// Each module imports only from the rows below it:
//
// ```text
// compat                             deprecated methods
// scenario                           runs from a text file
// consistency outcome                checks of the data, and the result of a run
// contents                           the description of stored data
// world                              the event loop
// clients                            clients on the simulated network
// node check                         a machine with its driver, and the invariants
// disk log linearizability trace
// bug draw minimize packed wires
// ```

mod bug;
mod check;
mod clients;
mod compat;
mod consistency;
mod contents;
mod disk;
mod draw;
mod linearizability;
mod log;
mod minimize;
mod node;
mod outcome;
mod packed;
mod scenario;
mod trace;
mod wires;
mod world;

pub use bug::InjectedBug;
pub use check::Violation;
pub use disk::{DiskFault, Loss};
pub use linearizability::{Anomaly, LogHistory};
pub use log::{EventLog, Traffic};
pub use node::Jump;
pub use outcome::Outcome;
pub use scenario::{
    Action, BuiltInScenario, FileError, Nodes, Report, Scenario, ScenarioEvent, Shrunk, Step,
    TimedEvent,
};
pub use trace::{Trace, TraceEvent};
pub use world::{Connection, Options, SimError, World};

// Only `shoal-sim` and `shoal simulate` use these items.
#[doc(hidden)]
pub use clients::{ClientOptions, Group, Kind, LOGIN, List, Workload, slot_of};
#[doc(hidden)]
pub use consistency::{check_convergence, compare, number_in};
#[doc(hidden)]
pub use contents::{
    Contents, KeyReader, Keys, Stored, difference, first_difference, keys_by_slot, libraries,
};
#[doc(hidden)]
pub use draw::Draw;
#[doc(hidden)]
pub use log::NodeEvent;
#[doc(hidden)]
pub use minimize::drop_chunks;
#[doc(hidden)]
pub use node::config::{MANAGED, NoFiles, SECRET, config, parse};
#[doc(hidden)]
pub use node::{BUS_PORT, CLIENT_PORT, EXACT, SentCommand};
#[doc(hidden)]
pub use world::Session;
