//! The results of the health checks that a display shows beside its main figures.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::message::{Level, NodeId};

/// The comparisons of the copies, and the nodes that are short of memory or refuse clients.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Overview {
    /// The timestamp in milliseconds.
    pub at: u64,
    /// Whether the cluster is a standby, which refuses writes.
    pub is_standby: bool,
    /// The status of each responsive primary that compares its data with its replicas'.
    pub comparisons: BTreeMap<NodeId, Comparison>,
    /// The level of the finding about each node that is near its memory limit and cannot evict keys.
    pub memory_problems: BTreeMap<NodeId, Level>,
    /// The managed nodes that are running, but refuse clients. Unless the observer has logged in as
    /// a node, it is refused too, and their [`Health`](crate::Health) is that of a stopped node.
    pub refusing: BTreeSet<NodeId>,
}

/// The comparisons of one shard's copies.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Comparison {
    /// The age of the last comparison that found the copies equal, if there was one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seconds_ago: Option<u64>,
    /// The number of copies in that comparison.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copies: Option<u64>,
    /// The level of the finding about a difference, until the copies are found equal again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<Level>,
}
