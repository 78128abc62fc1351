//! Tests of the client against scripted nodes and against a randomized model of a cluster.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may fail")]

mod cancellation;
mod confirmation;
mod connections;
mod exclusive;
mod frozen;
mod harness;
mod membership;
mod model;
mod routing;
mod scripts;
mod simulation;
mod waiting;
