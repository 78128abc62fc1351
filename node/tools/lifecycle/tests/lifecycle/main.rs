//! Runs the operations against simulated clusters, while a client writes.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may fail")]
#![allow(unreachable_pub, reason = "the modules of a test share helpers")]

mod apply;
mod create;
mod differences;
mod failover;
mod files;
mod goals;
mod harness;
mod interruptions;
mod lock;
mod majority;
mod memory;
mod races;
mod refusals;
mod removal;
mod sharding;
mod steer;
mod sync;
mod voters;
mod writer;
