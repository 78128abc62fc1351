//! The state of synchronous replication, as `INFO replication` reports it.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::Info;
use crate::message::NodeId;

/// The state of synchronous replication on all nodes.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct SyncReplication {
    /// The timestamp in milliseconds.
    pub at: u64,
    /// The status of each reachable node that stores data. Empty if the mode is off.
    pub nodes: BTreeMap<NodeId, SyncStatus>,
}

/// The state of synchronous replication on one node.
#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct SyncStatus {
    /// Whether the mode is `optin`, in which only some connections wait for commits.
    pub is_optin: bool,
    /// The condition of a primary, or the membership of a replica.
    pub state: SyncState,
    /// Whether the node may join a sync set as a replica (`sync-eligible`).
    pub is_eligible: bool,
    /// The sync set of the node's shard, including the primary. Empty until one is registered.
    pub members: Vec<NodeId>,
    /// The value of `min-sync-replicas`.
    pub min_replicas: usize,
    /// On a primary, the number of other members that respond.
    pub replicas: usize,
    /// The number of bytes in the replication stream that are not committed.
    pub commit_lag_bytes: u64,
    /// The age of the oldest withheld reply, in milliseconds.
    pub commit_lag_ms: u64,
    /// The number of clients whose replies are withheld.
    pub held_clients: u64,
}

/// The value of `sync_state` in `INFO replication`.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum SyncState {
    /// The node is a primary that commits writes.
    Ok,
    /// The node is a primary whose sync set is not complete yet.
    Starting,
    /// The node is a primary with fewer than `min-sync-replicas` responsive replicas.
    TooFewReplicas,
    /// The node is a restarted primary, and does not serve until the voters promote a member.
    AwaitingPromotion,
    /// The node is a replica that has all committed writes, and can be promoted.
    Member,
    /// The node is a replica outside the sync set.
    NotMember,
    /// The node reports a state that this version does not know.
    Unknown,
}

impl SyncStatus {
    /// Reads the status from a reply to `INFO`. Returns `None` if synchronous replication is off.
    ///
    /// ```
    /// use shoal_observer::{Info, SyncState, SyncStatus};
    ///
    /// let info = Info::new("sync_replication:yes\r\nsync_state:member\r\nsync_set:a,b\r\n");
    /// let status = SyncStatus::parse(&info).unwrap();
    /// assert_eq!((status.state, status.members.len()), (SyncState::Member, 2));
    /// assert_eq!(SyncStatus::parse(&Info::new("role:master\r\n")), None);
    /// ```
    #[must_use]
    pub fn parse(info: &Info) -> Option<Self> {
        let is_optin = info.get("sync_replication")? == "optin";
        let members = info.get("sync_set").unwrap_or_default();
        Some(Self {
            is_optin,
            state: match info.get("sync_state")? {
                "ok" => SyncState::Ok,
                "starting" => SyncState::Starting,
                "too-few-replicas" => SyncState::TooFewReplicas,
                "awaiting-promotion" => SyncState::AwaitingPromotion,
                "member" => SyncState::Member,
                "not-member" => SyncState::NotMember,
                _ => SyncState::Unknown,
            },
            is_eligible: info.get("sync_eligible") != Some("0"),
            members: members.split_terminator(',').map(Into::into).collect(),
            min_replicas: info.number("sync_min_replicas").unwrap_or(0),
            replicas: info.number("sync_replicas").unwrap_or(0),
            commit_lag_bytes: info.number("sync_commit_lag_bytes").unwrap_or(0),
            commit_lag_ms: info.number("sync_commit_lag_ms").unwrap_or(0),
            held_clients: info.number("sync_held_clients").unwrap_or(0),
        })
    }

    /// Returns `true` if the node is a replica that the sync set of its shard excludes, so that it
    /// cannot be promoted. A shard without a sync set fails over by the ordinary rules.
    #[must_use]
    pub fn is_excluded(&self) -> bool {
        self.state == SyncState::NotMember && !self.members.is_empty()
    }

    /// Returns `true` if the node is excluded, but will join the sync set once it has caught up.
    #[must_use]
    pub fn awaits_membership(&self) -> bool {
        self.is_excluded() && self.is_eligible
    }

    /// Returns `true` if the node is a primary that refuses commands from ordinary connections.
    #[must_use]
    pub const fn refuses_commands(&self) -> bool {
        match self.state {
            SyncState::AwaitingPromotion => true,
            SyncState::TooFewReplicas => !self.is_optin,
            _ => false,
        }
    }
}
