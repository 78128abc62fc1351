//! Commands on sets.

mod change;
mod combine;
mod get;
mod random;
mod scan;
mod store;

pub(crate) use change::{sadd, smove, srem};
pub(crate) use combine::{sdiff, sinter, sintercard, sunion};
pub(crate) use get::{scard, sismember, smembers, smismember};
pub(crate) use random::{spop, srandmember};
pub(crate) use scan::sscan;
pub(crate) use store::{sdiffstore, sinterstore, sunionstore};
