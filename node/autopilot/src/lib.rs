#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod balance;
mod decide;
mod guard;
mod layout;
mod policy;
mod roles;
mod survey;
mod timers;

pub mod membership;

pub use decide::{Decision, Goal, decide};
pub use layout::{Health, Layout, Member, Vote};
pub use policy::{Balance, Policy};
pub use shoal_lifecycle::{self, Change};
pub use shoal_slots::{Address, Instant, NodeId};
pub use timers::Timers;
