//! Runs the tasks against simulated clusters.

#![allow(clippy::unwrap_used, clippy::panic, reason = "the helpers of tests")]

mod archiver;
mod conversions;
mod format;
mod outages;
mod restore;
mod standby;
mod support;
