//! The tests of `shoal-group`.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

mod faults;
mod inputs;
mod random;
mod world;
