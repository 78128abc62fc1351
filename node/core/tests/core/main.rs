//! Integration tests that act as the driver of the data and control planes, in virtual time.
//!
//! All modules share one binary, because linking takes longer than most of the tests.

mod control_plane;
mod data_plane;
mod layers;
mod monitoring;
mod support;
