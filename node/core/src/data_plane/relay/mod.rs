//! The state with which a cluster of one shard serves `proxy-port` as one server.
//!
//! The node that holds a client's socket is its *entry*, and the primary is its *host*. A client
//! whose entry is its host is *direct*. Any other client has a session on both nodes: one that only
//! forwards bytes, and one that runs the commands, which the host calls a *guest*.
//!
//! `workflows/one_server` has the reactions to frames and to changes of the role.

pub(crate) mod gathering;
pub(crate) mod host;
pub(crate) mod scope;
pub(crate) mod uplink;

use std::collections::{BTreeSet, VecDeque};

use shoal_config::Update;
use shoal_config::options::Id;
use shoal_relay::Entry;
use shoal_slots::{Instant, ReplId};

use super::base::ClientId;
use super::clients::Clients;
use gathering::Gathering;
use host::Host;
use scope::Scope;
use uplink::Uplink;

/// Both sides of relaying, of which a node uses one at a time.
#[derive(Default)]
pub(crate) struct Relays {
    pub(crate) scope: Scope,
    /// Whether this node runs the commands of the clients of `proxy-port`.
    pub(crate) is_serving: bool,
    /// Whether a step has work that no other field shows.
    pub(crate) is_due: bool,
    /// Whether every call has to check a condition, such as the readiness of a leaving client.
    pub(crate) is_waiting: bool,
    pub(crate) next_tick: Instant,

    pub(crate) entry: Entry,
    pub(crate) uplink: Uplink,
    /// The time at which the node at the other end of the link has lost its slots.
    pub(crate) replaced_at: Option<Instant>,
    /// The time since which this node has had no host for its clients.
    pub(crate) unserved_since: Option<Instant>,
    /// Whether that has lasted so long that the clients are closed.
    pub(crate) has_given_up: bool,
    /// The relayed clients whose host waits for them to read.
    pub(crate) slow_readers: BTreeSet<ClientId>,
    /// The waiting clients whose input had ended at the last tick.
    pub(crate) abandoned: BTreeSet<ClientId>,
    /// The clients that the driver has been asked to move to the proxy.
    pub(crate) moving: BTreeSet<ClientId>,
    /// The changes to the host's script cache that wait for a local script to end.
    pub(crate) script_changes: VecDeque<ScriptChange>,

    pub(crate) host: Host,
    /// The clients that leave this host one by one.
    pub(crate) leaving: Vec<(ClientId, Exit)>,
    /// The time at which a running handover closes the clients that are not ready.
    pub(crate) handover_deadline: Option<Instant>,
    /// The replication ID with which this node has stopped serving. A replica soon has another.
    pub(crate) last_history: Option<ReplId>,
    pub(crate) gathering: Gathering,
    /// The first change of each local option that clients of `proxy-port` have made on this host.
    pub(crate) local_changes: Vec<Update>,

    /// The last `CLIENT ID` that this entry has allocated.
    pub(crate) last_number: Option<u64>,
    pub(crate) stats: ProxyPortStats,
}

/// The reason for which one client leaves its host.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Exit {
    /// The client has sent `READONLY`.
    ToProxy,
    /// The client's entry is stopping.
    Dismissed,
}

pub(crate) enum ScriptChange {
    Add { is_permanent: bool, text: Vec<u8> },
    Flush,
}

/// The figures of the connections to `proxy-port` that the data plane serves or relays.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct ProxyPortStats {
    /// The number of connected clients.
    pub clients: u64,
    /// The total of accepted connections.
    pub connections: u64,
    /// The total of connections that `maxclients` has refused.
    pub refused_connections: u64,
    /// The total of commands that have failed because no primary served them in time.
    pub hold_timeouts: u64,
    /// The total of clients that were closed because their link was lost at a bad moment.
    pub unknown_outcomes: u64,
}

impl Relays {
    /// Returns whether frames or clients wait to be handled before any further command.
    #[inline]
    pub(crate) const fn has_input(&self) -> bool {
        self.host.has_input()
    }

    /// Returns whether frames may have to be sent, or clients be moved.
    #[inline]
    pub(crate) const fn has_output(&self) -> bool {
        self.is_due || self.entry.has_frames()
    }

    /// Returns whether a relayed client should not be read for now.
    pub(crate) fn is_full(&self, client: ClientId) -> bool {
        // A driver cannot move a paused connection between threads.
        self.entry.is_full(client.to_u64()) && !self.moving.contains(&client)
    }

    /// Remembers changes to undo when another node takes over, because no client could do so then.
    pub(crate) fn note_local_changes(&mut self, changes: &[Update]) {
        for change in changes {
            if self.local_changes.iter().all(|it| it.id != change.id) {
                self.local_changes.push(change.clone());
            }
        }
    }

    /// Keeps an option that an operator has set on the node's own port from being undone.
    pub(crate) fn keep_local_change(&mut self, option: Id) {
        self.local_changes.retain(|local| local.id != option);
    }

    /// Gives every entry a newly cached script.
    pub(crate) fn share_script(&mut self, text: &[u8], is_permanent: bool, clients: &Clients) {
        self.is_due |= self.host.share_script(text, is_permanent, clients);
    }

    /// Returns whether new connections to `proxy-port` belong to the data plane. After an outage has
    /// begun, the proxy takes them, because its `INFO` names the other nodes.
    pub(crate) const fn takes_clients(&self) -> bool {
        let is_down = self.has_given_up && self.scope.owner.is_some();
        !self.needs_proxy() && !is_down
    }

    /// Returns whether no host is going to serve the waiting clients.
    pub(crate) const fn needs_proxy(&self) -> bool {
        !self.scope.is_one_server || (self.uplink.is_unsupported() && !self.is_serving)
    }
}
