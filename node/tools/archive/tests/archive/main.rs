//! Runs the tasks against simulated clusters.

#![allow(clippy::unwrap_used, clippy::panic, reason = "the helpers of tests")]

mod archiver;
mod comparisons;
mod conversions;
mod damage;
mod failed_writes;
mod format;
mod gaps;
mod import;
mod latest;
mod losses;
mod outages;
mod pieces;
mod proofs;
mod rebuilds;
mod restore;
mod standby;
mod support;
mod writer;
