//! Tests of configuration files, and of the reference page of the options.

#![allow(clippy::unwrap_used, reason = "tests report failures by panicking")]

mod load;
mod manual;
