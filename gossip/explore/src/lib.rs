#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod builtin;
mod compat;
mod convergence;
mod digest;
mod invariants;
mod member;
mod nodes;
mod record;
mod scenario;
mod search;
mod state;
mod trace;
mod world;

#[doc(hidden)]
#[allow(deprecated, reason = "old names stay reachable")]
pub use compat::{Fault, Order, Who};
pub use member::Command;
pub use nodes::{A, B, C, D, E, NodeName};
pub use scenario::{Limits, Scenario};
pub use search::{Counterexample, Report};
pub use shoal_replication::ManualKind;
#[doc(hidden)]
#[allow(deprecated, reason = "old names stay reachable")]
pub use shoal_slots::{Rule, Rules};
