//! The stream that describes a cluster. Times are in milliseconds: since 1970, or since a simulation began.
//! What is not known is left out.

use core::fmt;

use serde::Serialize;
use shoal_slots::SLOT_COUNT;

/// The id of a node, as `CLUSTER MYID` tells it. In a simulation, its address.
pub type NodeId = String;

/// One message of the stream. A reader keeps the last of each kind; of nodes the last of each id, and all events.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Message {
    /// The cluster as a whole.
    Cluster(Cluster),
    /// Nodes that are new, or of which something changed.
    Nodes(Nodes),
    /// Something happened.
    Event(Event),
    /// How slots are used.
    Heat(Heat),
    /// All that is wrong now.
    Findings(Findings),
    /// Commands and keys that cost the most.
    Commands(Commands),
}

/// The cluster as a whole.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Cluster {
    /// When.
    pub at: u64,
    /// How a person would call it.
    pub name: String,
    /// Whether it is real.
    pub simulated: bool,
    /// How many slots have a primary that serves them.
    pub served: usize,
    /// How many writes a second clients got acknowledged, in a simulation where some write.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub writes: Option<f64>,
}

/// Nodes that are new, or of which something changed.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Nodes {
    /// When.
    pub at: u64,
    /// Each as a whole.
    pub nodes: Vec<Node>,
    /// Those that are members no more.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub gone: Vec<NodeId>,
}

/// One node.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Node {
    /// Its id.
    pub id: NodeId,
    /// Where clients reach it: `127.0.0.1:7000`.
    pub address: String,
    /// What it does.
    pub role: Role,
    /// Whose data a replica copies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub primary: Option<NodeId>,
    /// What the others and the observer think of it.
    pub health: Health,
    /// Whether clients get answers from it, where its health does not say so: a suspected node may serve or not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answers: Option<bool>,
    /// The slots that it owns, as ranges with both ends.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub slots: Vec<(u16, u16)>,
    /// Slots that are on their way to another node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub moving: Vec<Move>,
    /// Whether a replica is connected to its primary.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connected: Option<bool>,
    /// How many bytes a replica is behind its primary.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag: Option<u64>,
    /// Bytes in use.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory: Option<u64>,
    /// `maxmemory`, if there is a limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_max: Option<u64>,
    /// Keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<u64>,
    /// Clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clients: Option<u64>,
    /// Commands a second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<f64>,
    /// Bytes a second from clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub input: Option<f64>,
    /// Bytes a second to clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub output: Option<f64>,
    /// How many microseconds the observer waited for the last answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latency: Option<u64>,
    /// What runs there: `shoal 0.1.0`, `redis 7.2.4`, `valkey 9.1.2`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
}

impl Node {
    /// A primary without slots of which nothing else is known.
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

/// A slot that is on its way to another node.
#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
pub struct Move {
    /// Which.
    pub slot: u16,
    /// Who gets it.
    pub to: NodeId,
}

/// What a node does.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// It serves slots, or could.
    Primary,
    /// It copies a primary.
    Replica,
}

/// What the others and the observer think of a node.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Health {
    /// It answers.
    Well,
    /// It answers that it is still loading its data.
    Loading,
    /// The observer gets no answer; the other nodes have not said anything yet.
    Silent,
    /// Some node misses it (PFAIL).
    Suspected,
    /// A majority has said that it failed (FAIL).
    Failed,
}

/// Something happened.
#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
pub struct Event {
    /// When.
    pub at: u64,
    /// What.
    pub kind: Kind,
    /// To whom, or who says so.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<NodeId>,
    /// Who misses them, of [`Kind::Suspected`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub by: Vec<NodeId>,
    /// What else there is to say.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub text: String,
}

impl Event {
    /// Creates an event with an empty [`by`](Self::by).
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
            Kind::Refused => write!(f, "{nodes} refuses: {text}"),
            Kind::Noted => write!(f, "{nodes}: {text}"),
            Kind::Suspected if self.by.is_empty() => write!(f, "suspected by some: {nodes}"),
            Kind::Suspected => write!(f, "suspected by {}: {nodes}", self.by.join(", ")),
            Kind::Failed => write!(f, "failed, says a majority: {nodes}"),
            Kind::Recovered => write!(f, "reachable again: {nodes}"),
            Kind::Stands => write!(f, "{nodes} asks for votes"),
            Kind::Voted => write!(f, "{first} votes for {others}"),
            Kind::Promoted => write!(f, "primary now: {nodes}"),
            Kind::Replaced => write!(f, "no primary any more: {nodes}"),
            Kind::Unserved => write!(f, "{text} of {SLOT_COUNT} slots are served"),
            Kind::Served => {
                let time = text.parse().unwrap_or(0.0) / 1000.0;
                write!(
                    f,
                    "all slots are served again; some were away for {time:.1} s"
                )
            }
            Kind::Moved => write!(f, "slots {text} moved from {first} to {others}"),
            Kind::Well => f.write_str("all is well: the nodes agree, and replicas are connected"),
        }
    }
}

/// What happened.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Kind {
    /// A person, or the scenario of a simulation, did something: the text says what.
    Done,
    /// A node refused it: the text says why.
    Refused,
    /// A node wrote this into its log.
    Noted,
    /// Some node misses these (PFAIL).
    Suspected,
    /// A majority has said that these failed (FAIL).
    Failed,
    /// These are trusted again.
    Recovered,
    /// The first node, a replica, asks for votes.
    Stands,
    /// The first node votes for the second.
    Voted,
    /// These became primaries with slots.
    Promoted,
    /// These own no slot any more.
    Replaced,
    /// Some slots are not served. The text says how many of all still are.
    Unserved,
    /// All slots are served again. The text says how long some were not, in milliseconds.
    Served,
    /// Slots moved from the first node to the second: the text names them.
    Moved,
    /// All nodes agree, and every replica is connected.
    Well,
}

/// How slots are used, in equal groups of neighbours: 256 groups of 64 slots.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Heat {
    /// When.
    pub at: u64,
    /// Keys in each group.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<u64>,
    /// Commands a second, or microseconds of CPU a second, in each group.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub load: Vec<f64>,
}

/// All that is wrong now.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize)]
pub struct Findings {
    /// When.
    pub at: u64,
    /// The worst first.
    pub findings: Vec<Finding>,
}

/// Something that is wrong, and what to do about it.
#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
pub struct Finding {
    /// How bad it is.
    pub level: Level,
    /// What is wrong, in one line.
    pub title: String,
    /// What to do about it.
    pub advice: String,
    /// Where.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<NodeId>,
}

/// How bad a finding is.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    /// Clients feel it, or data is in danger.
    Error,
    /// The next fault will hurt.
    Warning,
    /// Worth knowing.
    Note,
}

/// Commands and keys that cost the most, in the last minutes.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Commands {
    /// When.
    pub at: u64,
    /// Slow ones, the newest first.
    pub slow: Vec<Command>,
    /// Those with large requests or replies, the newest first.
    pub large: Vec<Command>,
    /// The keys that are used the most.
    pub hot_keys: Vec<HotKey>,
}

/// One command that cost much.
#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
pub struct Command {
    /// When it ran.
    pub at: u64,
    /// Where.
    pub node: NodeId,
    /// Microseconds, or bytes.
    pub cost: u64,
    /// Its beginning.
    pub text: String,
}

/// A key that is used much.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct HotKey {
    /// Where it is.
    pub node: NodeId,
    /// The key; bytes that are no text are escaped as `\x00`.
    pub key: String,
    /// Uses a second.
    pub rate: f64,
}
