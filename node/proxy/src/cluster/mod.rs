//! The proxy's knowledge of the cluster.

mod discovery;
mod query;
mod report;
mod topology;

pub(crate) use discovery::Discovery;
pub(crate) use topology::{NodeIndex, Shard, Topology};
