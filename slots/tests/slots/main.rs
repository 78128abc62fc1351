//! Tests of slot sets, of routing, and of the views that clients have of a cluster.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "tests report failures by panicking"
)]

mod client;
mod features;
mod redirects;
mod set;
mod topology_replies;
