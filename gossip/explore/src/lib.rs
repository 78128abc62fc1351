#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod nodes;
mod digest;
mod convergence;
mod member;
mod builtin;
mod record;
mod scenario;
mod search;
mod state;
mod trace;
mod invariants;
mod world;

pub use nodes::{A, B, C, D, E, Who};
pub use member::Order;
pub use scenario::{Limits, Scenario};
pub use search::{Fault, Report};
pub use shoal_replication::ManualKind;
pub use shoal_slots::{Rule, Rules};
