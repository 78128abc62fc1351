//! The voters and arbiters of a Shoal cluster, as `CLUSTER VOTERS` reports them.

use serde::Serialize;
use shoal_resp::Frame;

use crate::message::NodeId;
use crate::reply::field;

/// The nodes that decide on failovers in place of the primaries, and the nodes without data.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Voters {
    /// The timestamp in milliseconds.
    pub at: u64,
    /// Whether the voters decide.
    pub mode: VoterMode,
    /// The voter that coordinated the last change of the cluster record. It may be down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<NodeId>,
    /// The voters.
    pub voters: Vec<Voter>,
    /// The members with `cluster-arbiter yes`, whether or not they are voters.
    pub arbiters: Vec<NodeId>,
}

/// The state of voter mode.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum VoterMode {
    /// The primaries decide on failovers, as in Redis.
    #[default]
    Off,
    /// The first `CLUSTER ADDVOTER` is waiting for all members to accept.
    Enabling,
    /// The voters decide.
    On,
}

/// One voter.
#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Voter {
    /// The node ID.
    pub id: NodeId,
    /// Whether the voter can vote, according to the node that replied.
    pub health: VoterHealth,
}

/// The health of a [`Voter`].
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum VoterHealth {
    /// The voter is reachable.
    Online,
    /// The voter is flagged PFAIL or FAIL.
    Unreachable,
    /// The node has lost its voting state. `CLUSTER ADDVOTER` restores its vote.
    Lost,
}

impl Voters {
    /// Parses a reply to `CLUSTER VOTERS`. Any other reply, such as the error of a server without
    /// the command, yields a cluster without voters. The timestamp is 0.
    ///
    /// ```
    /// use shoal_observer::{Frame, VoterMode, Voters};
    ///
    /// let reply = Frame::array([Frame::bulk("mode"), Frame::bulk("on")]);
    /// assert_eq!(Voters::parse(&reply).mode, VoterMode::On);
    /// assert_eq!(Voters::parse(&Frame::error("ERR unknown subcommand")), Voters::default());
    /// ```
    #[must_use]
    pub fn parse(reply: &Frame) -> Self {
        let list = |name| field(reply, name).and_then(Frame::as_items);
        let list = |name| list(name).unwrap_or_default().iter();
        let voter = |entry| {
            let id = text(field(entry, "id")?)?;
            let health = match field(entry, "health")?.as_bytes()? {
                b"online" => VoterHealth::Online,
                b"lost" => VoterHealth::Lost,
                _ => VoterHealth::Unreachable,
            };
            Some(Voter { id, health })
        };
        Self {
            at: 0,
            mode: match field(reply, "mode").and_then(Frame::as_bytes) {
                Some(b"on") => VoterMode::On,
                Some(b"enabling") => VoterMode::Enabling,
                _ => VoterMode::Off,
            },
            leader: field(reply, "leader").and_then(text),
            voters: list("voters").filter_map(voter).collect(),
            arbiters: list("arbiters").filter_map(text).collect(),
        }
    }

    /// Returns `true` if the node with this ID is a voter.
    #[must_use]
    pub fn is_voter(&self, node: &str) -> bool {
        self.voters.iter().any(|voter| voter.id == node)
    }

    /// Returns `true` if the node with this ID is an arbiter.
    #[must_use]
    pub fn is_arbiter(&self, node: &str) -> bool {
        self.arbiters.iter().any(|arbiter| arbiter == node)
    }
}

fn text(frame: &Frame) -> Option<String> {
    Some(String::from_utf8_lossy(frame.as_bytes()?).into_owned())
}
