//! The messages between a node and its *manager*: the state machine of `shoal-manager` that
//! implements `cluster-managed`.
//!
//! The data plane emits [`DataEvent::Manager`](crate::DataEvent::Manager), and receives
//! [`DataPlane::handle_manager`](crate::DataPlane::handle_manager). For everything else, the manager
//! is a client ([`DataPlane::connect_manager`](crate::DataPlane::connect_manager)).

use core::fmt;
use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use shoal_config::Config;
use shoal_coordinator::shoal_record::{Outcome, Position, Record, Register};
use shoal_resp::Version;
use shoal_slots::{ClusterView, NodeId, ViewNode};

use crate::data_plane::ClientId;
use crate::messages::Ticket;

#[doc(inline)]
pub use shoal_settings::managed_options::check_options;

/// A message from a node to its manager.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ToManager {
    /// The node's knowledge of its cluster has changed.
    Facts(Arc<NodeFacts>),
    /// `CONFIG SET` has changed the options.
    Options(Box<Config>),
    /// A client is blocked until the [`FromManager::Reply`] to this command.
    Command(ManagerCommand),
    /// A client that has sent a [`Self::Command`] has disconnected.
    Closed(ClientId),
    /// The [`RegisterWrite`] with this ID has ended. After an error, it has had no effect.
    Written(u64, Result<Outcome, String>),
    /// The node has been frozen, blocked or cut off, and may have missed an edit of the shared
    /// settings. It holds its clients until [`FromManager::SettingsChecked`] returns this ticket.
    CheckSettings(Ticket),
    /// Send this `CLIENT LIST` or `CLIENT KILL` to the proxies of the other members, and answer with
    /// [`FromManager::ProxyClients`].
    QueryProxies(Ticket, Vec<Bytes>),
}

/// A message from a manager to its node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum FromManager {
    /// The encoded reply to a [`ManagerCommand`].
    Reply(Ticket, Vec<u8>),
    /// Asks the voters to change a register.
    Write(RegisterWrite),
    /// Replaces the lines that the manager adds to `CLUSTER INFO`.
    Info(String),
    /// Makes the node reply `LOADING` with this reason to all clients but other nodes, or ends that
    /// for `None`. Either change closes those clients. A managed node starts out refusing them.
    Refuse(Option<String>),
    /// Makes the node report this member as failing although it answers pings, or ends that.
    Quarantine(Option<NodeId>),
    /// Makes the node answer every login but that of a node with `LOADING` and this reason, or ends
    /// that for `None`. This includes the implicit login of a `default` user without a password.
    RefuseLogins(Option<String>),
    /// Keeps the clients of a primary out of the empty databases from this number on, or ends that.
    LimitDatabases(Option<usize>),
    /// Ends [`ToManager::CheckSettings`]. The settings are current, unless the node refuses logins.
    SettingsChecked(Ticket),
    /// The result of [`ToManager::QueryProxies`].
    ProxyClients {
        /// The ticket of the query.
        ticket: Ticket,
        /// The lines of `CLIENT LIST` for the selected clients.
        lines: Vec<String>,
        /// The members that have not answered, although they are not suspected of having failed.
        silent: Vec<NodeId>,
    },
}

/// What a node knows about its cluster. The registers have reached nodes.conf.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NodeFacts {
    /// The members and the slot map.
    pub view: Arc<ClusterView>,
    /// The committed record, which may be outdated. `None` unless voter mode is on.
    pub record: Option<Arc<Record>>,
    /// The voters that are online, including this node.
    pub online_voters: Vec<NodeId>,
    /// The voters that cannot vote, because they have lost their part of nodes.conf.
    pub lost_voters: Vec<NodeId>,
    /// The number of reachable voters that do not know this node.
    pub unaware_voters: usize,
    /// Whether a majority of the voters do not know this node.
    pub is_forgotten: bool,
    /// Whether this node has stored a change of the voters that `record` lacks.
    pub is_changing_voters: bool,
    /// The members with `cluster-arbiter yes`, as of the last change of another fact.
    pub arbiters: Vec<NodeId>,
}

impl NodeFacts {
    /// Returns the facts of a node that has no address, and knows no other node.
    #[must_use]
    pub fn alone(id: NodeId) -> Self {
        Self {
            view: Arc::new(ClusterView::builder(ViewNode::new(id, "", 0)).build()),
            record: None,
            online_voters: Vec::new(),
            lost_voters: Vec::new(),
            unaware_voters: 0,
            is_forgotten: false,
            is_changing_voters: false,
            arbiters: Vec::new(),
        }
    }

    /// Returns the voters, in ascending order.
    pub fn voters(&self) -> impl Iterator<Item = NodeId> {
        let record = self.record.iter();
        record.flat_map(|record| record.voters().keys().copied())
    }

    /// Returns whether a majority of the voters are online, and know this node.
    #[must_use]
    pub fn has_majority(&self) -> bool {
        let aware = self.online_voters.len().saturating_sub(self.unaware_voters);
        !self.is_forgotten && aware * 2 > self.voters().count()
    }

    /// Returns a register of the record.
    #[must_use]
    pub fn register(&self, name: &str) -> Option<Register> {
        self.record.as_ref().map(|record| record.register(name))
    }

    /// Returns whether `token` is that of the topology lock.
    #[must_use]
    pub fn token_state(&self, token: u64) -> TokenState {
        self.register(LOCK_REGISTER)
            .map_or(TokenState::Unknown, |lock| {
                TokenState::new(token, lock.version.version, lock.value.is_some())
            })
    }
}

/// Returns the longest delay of a write that does not count against a member's health.
#[doc(hidden)]
#[must_use]
pub fn good_time(node_timeout: Duration) -> Duration {
    // A CPU quota stops a healthy container for up to 100 ms.
    (node_timeout / 32).max(Duration::from_millis(100))
}

/// Returns the name of the RDB file in `dir` that `CLUSTER MANAGER SET-ASIDE` writes on `node`.
#[must_use]
pub fn set_aside_file(node: NodeId) -> String {
    format!("forgotten-{node}.rdb")
}

/// The register of the topology lock. While it has a value, its version is the holder's *token*.
pub const LOCK_REGISTER: &str = "lock";

/// The relation of a token to the topology lock in a node's record.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum TokenState {
    /// The lock is held with this token.
    Current,
    /// The lock of this token has ended.
    Stale,
    /// The node has no record, or one from before the token.
    Unknown,
}

impl TokenState {
    /// Compares `token` with the `version` of the register, which has a value if `is_held`.
    #[must_use]
    pub const fn new(token: u64, version: u64, is_held: bool) -> Self {
        if version < token {
            Self::Unknown
        } else if version == token && is_held {
            Self::Current
        } else {
            Self::Stale
        }
    }

    /// Returns the error for `CLUSTER LOCK USE`, and for a change of the topology with this token.
    #[must_use]
    pub const fn error(self) -> Option<&'static str> {
        match self {
            Self::Current => None,
            Self::Stale => Some("STALELOCK The topology lock of this token has ended"),
            Self::Unknown => Some("NOLOCK This node knows no topology lock with this token"),
        }
    }
}

/// A command that the manager executes. The client has passed all checks.
#[derive(Clone)]
#[non_exhaustive]
pub struct ManagerCommand {
    /// Identifies the command in [`FromManager::Reply`].
    pub ticket: Ticket,
    /// The client.
    pub client: ClientId,
    /// The protocol version of the reply.
    pub version: Version,
    /// The name in the command table, such as `cluster|lock`. `rename-command` does not change it.
    pub name: &'static str,
    /// The arguments after the command and its subcommand.
    pub args: Vec<Bytes>,
    /// For an edit of the shared settings, the login that the edited version must permit. `None` for
    /// other commands, and for clients that do not depend on the shared users.
    pub login: Option<Login>,
}

/// A client's login, as the arguments of `CLUSTER MANAGER EDIT-AS`.
#[derive(Clone)]
pub struct Login {
    /// The name of the user.
    pub user: Bytes,
    /// The hash of the client's password, or a word for another kind of login.
    pub credential: Bytes,
}

impl fmt::Debug for Login {
    /// Omits the hash, from which a weak password can be recovered.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Login({})", self.user.escape_ascii())
    }
}

impl fmt::Debug for ManagerCommand {
    /// Omits the arguments, which can contain a password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ManagerCommand({:?}, {})", self.ticket, self.name)
    }
}

/// A compare-and-set of a register.
#[derive(Clone, Debug)]
pub struct RegisterWrite {
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) version: Position,
    pub(crate) value: Option<Bytes>,
}

impl RegisterWrite {
    /// Sets the register `name` to `value`, or removes it for `None`, if it still has `version`.
    /// [`ToManager::Written`] reports the outcome with `id`.
    #[must_use]
    pub fn new(id: u64, name: &str, version: Position, value: Option<Bytes>) -> Self {
        let name = name.to_owned();
        Self {
            id,
            name,
            version,
            value,
        }
    }
}
