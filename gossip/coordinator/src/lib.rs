#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![no_std]
extern crate alloc;

mod coordinator;
#[cfg(feature = "explore")]
mod explore;
mod failover_context;
mod input;
mod output;

pub use coordinator::Coordinator;
pub use input::{Answer, DataStatus, Input, Options, Order, Refusal};
pub use output::{Notice, Output};
