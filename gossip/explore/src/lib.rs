#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod builtin;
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

pub use member::Order;
pub use nodes::{A, B, C, D, E, Who};
pub use scenario::{Limits, Scenario};
pub use search::{Fault, Report};
pub use shoal_replication::ManualKind;
pub use shoal_slots::{Rule, Rules};
