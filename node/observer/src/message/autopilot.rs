//! The autopilot and the topology lock of a managed cluster, as `CLUSTER INFO` reports them.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::message::NodeId;

/// The state of the autopilot and of the topology lock.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Autopilot {
    /// The timestamp in milliseconds.
    pub at: u64,
    /// The state on the leader.
    pub state: AutopilotState,
    /// The node that runs the autopilot, if it responds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<NodeId>,
    /// The current goal, or the reason to wait.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// The description that the holder of the topology lock has given, while the lock is held.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lock_holder: Option<String>,
    /// The members that are being drained.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub draining: Vec<NodeId>,
    /// The first label of each member's hostname, such as a pod name, unless running members share it.
    /// For a member that announces no hostname, see
    /// [`Observer::poll_lookup`](crate::Observer::poll_lookup).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub names: BTreeMap<NodeId, String>,
}

/// The value of `cluster_autopilot` in `CLUSTER INFO`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum AutopilotState {
    /// `cluster-autopilot` is `no`.
    #[default]
    Off,
    /// The autopilot is on, but no responding node is its leader.
    Standby,
    /// The cluster has its target layout.
    Idle,
    /// The autopilot is changing the cluster.
    Working,
    /// A safety rule or a timer keeps the autopilot from changing the cluster.
    Waiting,
    /// The leader reports a state that this version does not know.
    Unknown,
}

impl AutopilotState {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Standby => "standby",
            Self::Idle => "idle",
            Self::Working => "working",
            Self::Waiting => "waiting",
            Self::Unknown => "unknown",
        }
    }
}

impl Autopilot {
    /// Returns the state and the detail, such as `waiting: REASON`.
    #[must_use]
    pub fn activity(&self) -> String {
        match (self.state, &self.detail) {
            (AutopilotState::Standby, _) => "without a leader".into(),
            (AutopilotState::Waiting, Some(detail)) if detail.starts_with("Waiting ") => {
                detail.replacen('W', "w", 1)
            }
            (state, Some(detail)) => format!("{}: {detail}", state.name()),
            (state, None) => state.name().into(),
        }
    }

    /// Returns the holder of the lock, unless that is the autopilot, which takes it for every goal.
    pub(crate) fn other_lock_holder(&self) -> Option<&str> {
        self.lock_holder.as_deref().filter(|it| *it != "autopilot")
    }
}
