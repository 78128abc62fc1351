//! The answers of other nodes.

use core::fmt;
use std::collections::BTreeSet;

use shoal_slots::NodeId;

use super::ClusterId;

/// The answers to one round of questions.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct Survey {
    /// One answer per address, and one per name without an address. The founders come first, in
    /// the order of `cluster-founders`. A founder may be missing only if a member has answered.
    pub answers: Vec<Answer>,
    /// Whether every address was asked, and not only a sample of the seeds.
    pub is_complete: bool,
}

impl Survey {
    pub(super) fn reports(&self) -> impl Iterator<Item = &Report> + Clone {
        self.answers.iter().filter_map(|it| it.reply.as_ref().ok())
    }

    /// Returns the IDs of the clusters that nodes can join.
    pub(super) fn clusters(&self) -> BTreeSet<ClusterId> {
        let ids = self.reports().filter_map(|it| match it.standing {
            Standing::Established(id) => Some(id),
            _ => None,
        });
        ids.collect()
    }

    pub(super) fn members_of(&self, cluster: ClusterId) -> impl Iterator<Item = &Report> + Clone {
        (self.reports()).filter(move |it| it.standing == Standing::Established(cluster))
    }

    /// Returns the first refusal, if there is one.
    pub(super) fn refusal(&self) -> Option<Obstacle> {
        let is_refusal = |it: &&Answer| matches!(it.reply, Err(Silence::Refused(_)));
        self.answers.iter().find(is_refusal)?.report().err()
    }
}

/// The result of asking one address.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct Answer {
    /// The name or the address, for messages.
    pub source: String,
    /// The position in `cluster-founders` of the name that has this address.
    pub founder: Option<usize>,
    /// The node's report.
    pub reply: Result<Report, Silence>,
}

impl Answer {
    /// Creates an answer from its fields.
    #[must_use]
    pub const fn new(
        source: String,
        founder: Option<usize>,
        reply: Result<Report, Silence>,
    ) -> Self {
        Self {
            source,
            founder,
            reply,
        }
    }

    pub(super) fn report(&self) -> Result<&Report, Obstacle> {
        let source = &self.source;
        self.reply.as_ref().map_err(|silence| match silence {
            Silence::Unreachable(why) => Obstacle::wait(format!("{source} does not answer: {why}")),
            Silence::Refused(why) => Obstacle::fault(format!("{source} refuses this node: {why}")),
        })
    }
}

/// The reason why an address has yielded no report.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Silence {
    /// The name has no address, or the connection has failed.
    Unreachable(String),
    /// The server is not a managed node with this cluster's name and secret.
    Refused(String),
}

/// A node's description of itself.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct Report {
    /// The node ID.
    pub node: NodeId,
    /// The node's relation to a cluster.
    pub standing: Standing,
    /// Whether the node lists the asking node as a member.
    pub knows_asker: bool,
    /// Whether the node reaches a majority of the voters.
    pub has_majority: bool,
    /// Whether the node has `cluster-autopilot yes`.
    pub has_autopilot: bool,
}

impl Report {
    /// Creates a report whose other fields are `false`.
    #[must_use]
    pub const fn new(node: NodeId, standing: Standing) -> Self {
        Self {
            node,
            standing,
            knows_asker: false,
            has_majority: false,
            has_autopilot: false,
        }
    }
}

/// The relation of a node to a cluster. Displays as a word, followed by the cluster ID if it has one.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Standing {
    /// The node has no cluster ID, peer, slot or key.
    Fresh,
    /// The node is loading its data, or storing a cluster ID.
    Busy,
    /// The node has peers, slots or keys but no cluster ID, or stays out after a reset.
    Occupied,
    /// The node is one of the founders of a cluster that has no register yet.
    Founding(ClusterId),
    /// The node belongs to the cluster, but cannot admit others: it is joining, has been forgotten,
    /// or has no voters.
    Bound(ClusterId),
    /// The node is a member, and its record has the ID.
    Established(ClusterId),
    /// The node has left the cluster, or has lost its nodes.conf.
    Left(ClusterId),
}

impl Standing {
    /// Parses the displayed form.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (word, id) = text.split_once(' ').unwrap_or((text, ""));
        Some(match (text, word) {
            ("fresh", _) => Self::Fresh,
            ("busy", _) => Self::Busy,
            ("occupied", _) => Self::Occupied,
            (_, "founding") => Self::Founding(ClusterId::parse(id)?),
            (_, "bound") => Self::Bound(ClusterId::parse(id)?),
            (_, "established") => Self::Established(ClusterId::parse(id)?),
            (_, "left") => Self::Left(ClusterId::parse(id)?),
            _ => return None,
        })
    }

    /// Returns the ID of the cluster to which the node belongs now.
    #[must_use]
    pub const fn cluster(self) -> Option<ClusterId> {
        match self {
            Self::Founding(id) | Self::Bound(id) | Self::Established(id) => Some(id),
            Self::Fresh | Self::Busy | Self::Occupied | Self::Left(_) => None,
        }
    }
}

impl fmt::Display for Standing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fresh => f.write_str("fresh"),
            Self::Busy => f.write_str("busy"),
            Self::Occupied => f.write_str("occupied"),
            Self::Founding(id) => write!(f, "founding {id}"),
            Self::Bound(id) => write!(f, "bound {id}"),
            Self::Established(id) => write!(f, "established {id}"),
            Self::Left(id) => write!(f, "left {id}"),
        }
    }
}

/// The reason why a node takes no step.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Obstacle {
    /// A sentence for the operator, without a capital letter or a final period.
    pub text: String,
    /// Whether waiting is unlikely to help.
    pub needs_operator: bool,
}

impl Obstacle {
    /// Creates an obstacle that normally ends by itself.
    #[must_use]
    pub fn wait(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            needs_operator: false,
        }
    }

    /// Creates an obstacle that an operator has to remove.
    #[must_use]
    pub fn fault(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            needs_operator: true,
        }
    }
}
