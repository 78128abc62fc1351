//! The messages that describe a cluster. Timestamps are in milliseconds since the Unix epoch, or
//! since the start of a simulation. Unknown values are omitted when serialized.

pub(crate) mod autopilot;
pub(crate) mod inferred;
pub(crate) mod overview;
pub(crate) mod sync;
pub(crate) mod voters;

use core::fmt;

use serde::Serialize;
use shoal_slots::SLOT_COUNT;

use crate::migration::Migrations;
use autopilot::Autopilot;
use inferred::Inferred;
use overview::Overview;
use sync::SyncReplication;
use voters::Voters;

/// A node ID as returned by `CLUSTER MYID`, or the node's address in a simulation.
pub type NodeId = String;

/// A message in the observer's output stream.
///
/// To reconstruct the state of the cluster, a consumer keeps:
///
/// - the latest state of each node, from `Nodes` messages;
/// - every `Event`, with the `Inferred` message that may precede it;
/// - the latest message of each other variant.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Message {
    /// A summary of the cluster.
    Cluster(Cluster),
    /// New, changed or removed nodes.
    Nodes(Nodes),
    /// An event, such as a failure or a promotion.
    Event(Event),
    /// Key counts and load by slot.
    Heat(Heat),
    /// All current problems.
    Findings(Findings),
    /// Slow commands, large commands and hot keys.
    Commands(Commands),
    /// All running and recently failed atomic slot migrations.
    Migrations(Migrations),
    /// The nodes are not in cluster mode.
    Standalone(Standalone),
    /// The voters and arbiters. Sent only for a cluster that has some, or has had some.
    Voters(Voters),
    /// The sync sets and the commit lag. Sent only if synchronous replication is on, or has been.
    SyncReplication(SyncReplication),
    /// The time or the duration of the next `Event` is not exact.
    Inferred(Inferred),
    /// The autopilot and the topology lock. Sent only for a managed cluster.
    Autopilot(Autopilot),
    /// The comparisons of the copies, and verdicts by node. Not sent until it has any content.
    Overview(Overview),
}

/// A notice that the nodes are a standalone server and its replicas.
///
/// All other messages describe them as a cluster of one shard: the primary owns all slots, and each
/// node has an ID that is derived from its address. There are no [`Heat`] messages.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Standalone {
    /// The timestamp in milliseconds.
    pub at: u64,
}

/// A summary of the cluster.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Cluster {
    /// The timestamp in milliseconds.
    pub at: u64,
    /// The name under which the cluster is displayed. For a real cluster, the first seed address.
    pub name: String,
    /// Whether the cluster is simulated.
    pub simulated: bool,
    /// The number of hash slots that are available to clients, out of 16384.
    pub served: usize,
    /// Acknowledged writes per second, in a simulation with writing clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub writes: Option<f64>,
}

/// An update that lists new, changed and removed nodes.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Nodes {
    /// The timestamp in milliseconds.
    pub at: u64,
    /// The complete state of each new or changed node.
    pub nodes: Vec<Node>,
    /// The nodes that left the cluster.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub gone: Vec<NodeId>,
}

/// The state of one node.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Node {
    /// The node ID.
    pub id: NodeId,
    /// The client address, such as `127.0.0.1:7000`.
    pub address: String,
    /// Whether the node is a primary or a replica.
    pub role: Role,
    /// A replica's primary.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub primary: Option<NodeId>,
    /// The node's health, according to its peers and the observer.
    pub health: Health,
    /// Whether an unhealthy node is still reachable and not loading. For example, a node that its
    /// peers flag PFAIL or FAIL may still respond to clients. `None` if the node is healthy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answers: Option<bool>,
    /// The slots that the node owns, as inclusive ranges.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub slots: Vec<(u16, u16)>,
    /// The slots that are migrating to another node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub moving: Vec<Move>,
    /// Whether a replica is connected to its primary.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connected: Option<bool>,
    /// A replica's replication lag in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag: Option<u64>,
    /// Used memory in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory: Option<u64>,
    /// The limit of `memory` that is in force, from `maxmemory` or `maxmemory-rss`, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_max: Option<u64>,
    /// The number of keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<u64>,
    /// The number of connected clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clients: Option<u64>,
    /// Commands per second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<f64>,
    /// Bytes per second received from clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub input: Option<f64>,
    /// Bytes per second sent to clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub output: Option<f64>,
    /// The round-trip time of the observer's last request, in microseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latency: Option<u64>,
    /// The server's name and version, such as `shoal 0.1.0`, `redis 7.2.4` or `valkey 9.1.2`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
}

impl Node {
    /// Creates a healthy primary with no slots and no statistics.
    #[must_use]
    pub fn new(id: impl Into<NodeId>, address: impl Into<String>) -> Self {
        Self {
            id: id.into(),
            address: address.into(),
            role: Role::Primary,
            primary: None,
            health: Health::Well,
            answers: None,
            slots: Vec::new(),
            moving: Vec::new(),
            connected: None,
            lag: None,
            memory: None,
            memory_max: None,
            keys: None,
            clients: None,
            rate: None,
            input: None,
            output: None,
            latency: None,
            server: None,
        }
    }
}

/// A slot that is migrating to another node.
#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
pub struct Move {
    /// The slot number.
    pub slot: u16,
    /// The target node.
    pub to: NodeId,
}

/// The replication role of a node.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// A primary, with or without slots.
    Primary,
    /// A replica of a primary.
    Replica,
}

/// The health of a node, according to its peers and the observer.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Health {
    /// The node is healthy: it responds, and is flagged neither PFAIL nor FAIL.
    Well,
    /// The node responds but is still loading its dataset.
    Loading,
    /// The observer cannot reach the node, but the cluster has not flagged it PFAIL or FAIL.
    Silent,
    /// The node is suspected down: a peer has flagged it PFAIL.
    Suspected,
    /// The node is flagged FAIL: a majority of the primaries agreed that it is down.
    Failed,
}

/// An event in the cluster.
#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
pub struct Event {
    /// The timestamp in milliseconds. See [`Inferred`] for events whose time is not exact.
    pub at: u64,
    /// The kind of event.
    pub kind: Kind,
    /// The nodes that the event is about. Each variant of [`Kind`] documents their roles.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<NodeId>,
    /// For [`Kind::Suspected`], the peers that flagged the nodes PFAIL.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub by: Vec<NodeId>,
    /// Additional data, such as a log line or a slot count. Each variant of [`Kind`] documents the
    /// content.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub text: String,
}

impl Event {
    /// Creates an event. Its list of reporting peers, [`by`](Self::by), is empty.
    pub fn new(
        at: u64,
        kind: Kind,
        nodes: impl IntoIterator<Item: ToString>,
        text: impl Into<String>,
    ) -> Self {
        Self {
            at,
            kind,
            nodes: nodes.into_iter().map(|node| node.to_string()).collect(),
            by: Vec::new(),
            text: text.into(),
        }
    }
}

impl fmt::Display for Event {
    /// Describes the event without its time, as `shoal local`, `simulate` and `top` print it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (nodes, text) = (self.nodes.join(", "), &self.text);
        let (first, others) = nodes.split_once(", ").unwrap_or((&nodes, ""));
        match self.kind {
            Kind::Done => write!(f, "> {text}"),
            Kind::Refused => write!(f, "action failed on {nodes}: {text}"),
            Kind::Noted => write!(f, "{nodes}: {text}"),
            Kind::Suspected if self.by.is_empty() => write!(f, "suspected down: {nodes}"),
            Kind::Suspected => write!(f, "suspected down by {}: {nodes}", self.by.join(", ")),
            Kind::Failed => write!(f, "marked as failed: {nodes}"),
            Kind::Recovered => write!(f, "reachable again: {nodes}"),
            Kind::Stands => write!(f, "{nodes} started an election"),
            Kind::Voted => write!(f, "{first} voted for {others}"),
            Kind::Promoted => write!(f, "promoted to primary: {nodes}"),
            Kind::Replaced => write!(f, "no longer owns slots: {nodes}"),
            Kind::Unserved => write!(f, "{text} of {SLOT_COUNT} slots are served"),
            Kind::Served => {
                let time = text.parse().unwrap_or(0.0) / 1000.0;
                write!(
                    f,
                    "all slots are served again after an outage of {time:.1} s"
                )
            }
            Kind::Moved => write!(f, "slots {text} moved from {first} to {others}"),
            Kind::Well => {
                f.write_str("cluster is healthy: all nodes agree, and all replicas are connected")
            }
            Kind::Autopilot => write!(f, "the autopilot is {text}"),
            Kind::Lock if text.is_empty() => f.write_str("the topology lock was released"),
            Kind::Lock => write!(f, "the topology lock was taken by {text}"),
        }
    }
}

/// The kind of an [`Event`], which determines the meaning of its `nodes` and `text`.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Kind {
    /// An operator or a simulation scenario performed the action in `text`.
    Done,
    /// An action failed on the event's nodes. The event's `text` is the error message.
    Refused,
    /// A node wrote a line to its server log. The event's `text` is that line.
    Noted,
    /// The event's nodes are suspected down (flagged PFAIL).
    Suspected,
    /// The event's nodes were marked as failed (flagged FAIL).
    Failed,
    /// The nodes' PFAIL and FAIL flags were cleared.
    Recovered,
    /// A replica started a failover election by requesting votes. The replica is the event's first
    /// node.
    Stands,
    /// A primary granted its vote in a failover election. The event's first node is the voter, and
    /// the second is the candidate.
    Voted,
    /// The event's nodes were promoted: they owned no slots before, and now own some.
    Promoted,
    /// The event's nodes lost all their slots, typically to a promoted replica.
    Replaced,
    /// Some slots are not served. `text` is the number of slots that still are.
    Unserved,
    /// All slots are served again. `text` is the length of the outage in milliseconds.
    Served,
    /// The slots listed in `text` moved from the first node to the second.
    Moved,
    /// The cluster is healthy again: all nodes agree, and every replica is connected.
    Well,
    /// The autopilot has changed its state, its goal or its reason to wait. `text` is a phrase such as
    /// `working: GOAL`, and the event's node is the leader, if there is one.
    Autopilot,
    /// A holder other than the autopilot has taken or released the topology lock. `text` describes
    /// the new holder, and is empty after a release.
    Lock,
}

/// A heat map of the slots, in 256 groups of 64 consecutive slots.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Heat {
    /// The timestamp in milliseconds.
    pub at: u64,
    /// The number of keys in each group of 64 slots.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<u64>,
    /// The load of each group of 64 slots, in commands per second or CPU microseconds per second.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub load: Vec<f64>,
}

/// All current problems in the cluster.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize)]
pub struct Findings {
    /// The timestamp in milliseconds.
    pub at: u64,
    /// The findings, most severe first.
    pub findings: Vec<Finding>,
}

/// A problem found by a health check, with advice on fixing it.
#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
pub struct Finding {
    /// The severity.
    pub level: Level,
    /// A one-line description of the problem.
    pub title: String,
    /// The recommended action.
    pub advice: String,
    /// The affected nodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<NodeId>,
}

/// The severity of a finding.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    /// Clients are affected, or data is at risk.
    Error,
    /// Clients and data are not affected yet, but one more failure could affect them.
    Warning,
    /// Information that does not indicate a fault.
    Note,
}

/// The recent slow commands, large commands and hot keys of all nodes.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Commands {
    /// The timestamp in milliseconds.
    pub at: u64,
    /// Slow commands, newest first.
    pub slow: Vec<Command>,
    /// Commands with large requests or replies, newest first.
    pub large: Vec<Command>,
    /// The most frequently accessed keys.
    pub hot_keys: Vec<HotKey>,
}

/// An entry from a node's slow log or command log.
#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
pub struct Command {
    /// The time of execution in milliseconds.
    pub at: u64,
    /// The node that executed the command.
    pub node: NodeId,
    /// The duration in microseconds for a slow command, or the size in bytes for a large one.
    pub cost: u64,
    /// The command and its arguments, possibly truncated.
    pub text: String,
}

/// A frequently accessed key.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct HotKey {
    /// The node that stores the key.
    pub node: NodeId,
    /// The key, with control characters and invalid UTF-8 escaped as `\xNN`.
    pub key: String,
    /// Accesses per second.
    pub rate: f64,
}
