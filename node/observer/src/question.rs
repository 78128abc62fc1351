//! What nodes are asked, and how often.

use core::time::Duration;

use shoal_resp::Frame;
use shoal_slots::NodeId;

use crate::facts::SECTIONS;

/// What to ask a node next: all of it at once, on one connection.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Question {
    /// Where the node is: `127.0.0.1:7000`, `[::1]:7000`.
    pub address: String,
    /// Which node that should be; it is not known yet which answers at the first address.
    pub(crate) node: Option<NodeId>,
    pub(crate) topics: Vec<Topic>,
}

/// What the observer should be called (`CLIENT SETNAME`), so that operators know it, and its own commands are not counted among those
/// that cost the most.
pub const CLIENT_NAME: &str = "shoal-observer";

/// What became of a question.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// A reply to each command, errors among them.
    Replies {
        /// In the order of the commands.
        frames: Vec<Frame>,
        /// How long the node took.
        took: Duration,
    },
    /// No answer, for this reason.
    Silence(String),
}

impl Question {
    /// The commands, each with its arguments.
    pub fn commands(&self) -> impl ExactSizeIterator<Item = Vec<String>> {
        self.topics.iter().map(|topic| topic.command())
    }
}

/// One thing that is worth asking.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Topic {
    /// What happened there, since the last event that is known.
    Events(u64),
    /// How it sees the cluster.
    Nodes,
    /// Whether it serves.
    State,
    /// How it is.
    Info,
    /// What it is set to.
    Settings,
    /// Commands that took long.
    Slow,
    /// Commands with large requests.
    LargeRequests,
    /// Commands with large replies.
    LargeReplies,
    /// Keys that are used much.
    HotKeys,
    /// How these slots are used, of a server that counts.
    SlotStats(u16, u16),
    /// How many keys a slot has.
    KeysInSlot(u16),
}

/// Settings that should be the same on nodes.
pub(crate) const SETTINGS: [&str; 6] = [
    "cluster-node-timeout",
    "cluster-replica-validity-factor",
    "cluster-require-full-coverage",
    "maxmemory",
    "maxmemory-policy",
    "min-replicas-to-write",
];

impl Topic {
    /// Whether a node has the answer at hand, so that the time it takes says something about the node.
    pub(crate) const fn is_light(self) -> bool {
        matches!(
            self,
            Self::Events(_) | Self::Nodes | Self::State | Self::Info
        )
    }

    /// Whether a server knows the command. An unknown one would count as an error there.
    pub(crate) fn is_known_by(self, server: &str) -> bool {
        let is = |family: &str| server.starts_with(family);
        match self {
            Self::Events(_) => is("shoal"),
            Self::LargeRequests | Self::LargeReplies | Self::HotKeys => !is("redis"),
            _ => true,
        }
    }

    fn command(self) -> Vec<String> {
        let text = match self {
            Self::Events(since) => format!("CLUSTER EVENTS {since}"),
            Self::Nodes => "CLUSTER NODES".into(),
            Self::State => "CLUSTER INFO".into(),
            Self::Info => format!("INFO {}", SECTIONS.join(" ")),
            Self::Settings => format!("CONFIG GET {}", SETTINGS.join(" ")),
            Self::Slow => "SLOWLOG GET 10".into(),
            Self::LargeRequests => "COMMANDLOG GET 10 large-request".into(),
            Self::LargeReplies => "COMMANDLOG GET 10 large-reply".into(),
            Self::HotKeys => "HOTKEYS GET".into(),
            Self::SlotStats(first, last) => {
                format!("CLUSTER SLOT-STATS SLOTSRANGE {first} {last}")
            }
            Self::KeysInSlot(slot) => format!("CLUSTER COUNTKEYSINSLOT {slot}"),
        };
        text.split(' ').map(Into::into).collect()
    }
}
