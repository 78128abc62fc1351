//! Integration tests of replication and failover.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may fail")]

mod support;

mod aborted;
mod backlog;
mod captures;
mod failover;
mod hostile;
mod identity;
mod manual;
mod pair;
mod primary;
mod sync_link;
mod sync_set;
mod wakeups;
