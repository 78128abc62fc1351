//! The requests that the observer sends to nodes.

use core::time::Duration;

use shoal_resp::Frame;
use shoal_slots::NodeId;

use crate::node_info::SECTIONS;
use crate::settings::Settings;

/// A batch of commands to pipeline to one node on one connection.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Request {
    /// The node's address, such as `127.0.0.1:7000` or `[::1]:7000`.
    pub address: String,
    /// The node expected at `address`, or `None` for a seed whose ID is not yet known.
    pub(crate) node: Option<NodeId>,
    pub(crate) queries: Vec<Query>,
}

/// The name that the observer's connections should set with `CLIENT SETNAME`. Operators can
/// recognize the connections by it. The observer also uses it to omit its own commands from the
/// lists of slow and large commands.
pub const CLIENT_NAME: &str = "shoal-observer";

/// The outcome of a [`Request`].
#[derive(Clone, Debug, PartialEq)]
pub enum Response {
    /// The node replied to every command, possibly with errors.
    Replies {
        /// The replies, in the order of the commands.
        frames: Vec<Frame>,
        /// The round-trip time.
        took: Duration,
    },
    /// The node did not respond, for this reason.
    Silence(String),
}

impl Request {
    /// Returns the commands, each as a list of arguments.
    pub fn commands(&self) -> impl ExactSizeIterator<Item = Vec<String>> {
        self.queries.iter().map(|query| query.command())
    }
}

/// One kind of query that the observer sends to a node. [`Self::command`] returns its command.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Query {
    /// `CLUSTER EVENTS`, for the events that are newer than this event ID.
    Events(u64),
    Nodes,
    State,
    Info,
    Migrations,
    Voters,
    Settings,
    Users,
    Libraries,
    Slow,
    LargeRequests,
    LargeReplies,
    HotKeys,
    /// Statistics for this inclusive range of slots.
    SlotStats(u16, u16),
    /// The number of keys in this slot.
    KeysInSlot(u16),
}

/// The queries whose replies the health checks need.
pub(crate) const HEALTH_CHECKS: [Query; 8] = [
    Query::Nodes,
    Query::State,
    Query::Info,
    Query::Migrations,
    Query::Voters,
    Query::Settings,
    Query::Users,
    Query::Libraries,
];

impl Query {
    /// Returns `true` if the query takes so little server time that its round trip is a valid
    /// measurement of the node's latency.
    pub(crate) const fn is_cheap(self) -> bool {
        matches!(
            self,
            Self::Events(_)
                | Self::Nodes
                | Self::State
                | Self::Info
                | Self::Migrations
                | Self::Voters
        )
    }

    /// Returns `true` if synchronous replication withholds the reply while the shard cannot commit.
    pub(crate) const fn reads_data(self) -> bool {
        matches!(self, Self::Libraries)
    }

    pub(crate) const fn needs_cluster_mode(self) -> bool {
        matches!(
            self,
            Self::Events(_) | Self::Nodes | Self::State | Self::Migrations | Self::Voters
        )
    }

    /// Returns `true` if `server`, such as `redis 7.2.4`, supports this query. The observer avoids
    /// sending unsupported commands, because they would increase the node's error statistics.
    pub(crate) fn is_supported_by(self, server: &str) -> bool {
        let is = |family: &str| server.starts_with(family);
        match self {
            Self::Events(_) | Self::Voters => is("shoal"),
            Self::Migrations => !is("redis") && !is("valkey 7.") && !is("valkey 8."),
            Self::LargeRequests | Self::LargeReplies | Self::HotKeys => !is("redis"),
            _ => true,
        }
    }

    pub(crate) fn command(self) -> Vec<String> {
        let text = match self {
            Self::Events(since) => format!("CLUSTER EVENTS {since}"),
            Self::Nodes => "CLUSTER NODES".into(),
            Self::State => "CLUSTER INFO".into(),
            Self::Info => format!("INFO {} cluster cpu tls proxy sharding", SECTIONS.join(" ")),
            Self::Migrations => "CLUSTER GETSLOTMIGRATIONS".into(),
            Self::Voters => "CLUSTER VOTERS".into(),
            Self::Settings => format!(
                "CONFIG GET {}",
                Vec::from_iter(Settings::patterns()).join(" ")
            ),
            Self::Users => "ACL LIST".into(),
            Self::Libraries => "FUNCTION LIST WITHCODE".into(),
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
