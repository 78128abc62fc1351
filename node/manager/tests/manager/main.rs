//! Exhaustive searches of the manager's state machines, which the crate does not export.

#[path = "../../src/lock/grantor.rs"]
#[allow(dead_code, reason = "the search keeps the IDs of its nodes")]
mod grantor;
mod lock_search;
