//! A primary and a replica, alone and as a pair.

mod support;

mod backlog;
mod captures;
mod failover;
mod hostile;
mod identity;
mod manual;
mod pair;
mod primary;
mod waking;
