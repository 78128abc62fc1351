//! Maps each simulated network connection to its purpose within a node: a cluster bus link, a
//! client, the replication link, or another outgoing link of the data plane or the manager.

use std::collections::BTreeSet;

use shoal_core::{ClientId, DataLinkId};
use shoal_gossip::LinkId;
use shoal_simnet::ConnId;

type HashMap<K, V> = std::collections::HashMap<K, V, foldhash::fast::FixedState>;

/// The purpose of a network connection within a node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Wire {
    Bus(LinkId),
    Client(ClientId),
    Primary,
    Data(DataLinkId),
    Manager(shoal_manager::Id),
}

/// Maps network connections to their purposes and back. The order of the hash maps is never
/// exposed, so it cannot make a run nondeterministic.
#[derive(Debug, Default)]
pub(crate) struct Wires {
    wires: HashMap<ConnId, Wire>,
    links: HashMap<LinkId, ConnId>,
    clients: HashMap<ClientId, ConnId>,
    primary: Option<ConnId>,
    data: HashMap<DataLinkId, ConnId>,
    managers: HashMap<shoal_manager::Id, ConnId>,
    accepted: u64,
    /// The bus link that last received an event, cached because the reply usually goes there.
    recent: Option<(LinkId, ConnId)>,
}

impl Wires {
    pub(crate) fn add(&mut self, conn: ConnId, wire: Wire) {
        self.wires.insert(conn, wire);
        match wire {
            Wire::Bus(link) => {
                self.links.insert(link, conn);
            }
            Wire::Client(client) => {
                self.clients.insert(client, conn);
            }
            Wire::Primary => self.primary = Some(conn),
            Wire::Data(link) => {
                self.data.insert(link, conn);
            }
            Wire::Manager(link) => {
                self.managers.insert(link, conn);
            }
        }
    }

    /// Returns the connections of all clients, in ascending order.
    pub(crate) fn client_conns(&self) -> BTreeSet<ConnId> {
        self.clients.values().copied().collect()
    }

    /// Returns all connections, in ascending order.
    pub(crate) fn conns(&self) -> BTreeSet<ConnId> {
        self.wires.keys().copied().collect()
    }

    pub(crate) fn get(&self, conn: ConnId) -> Option<Wire> {
        self.wires.get(&conn).copied()
    }

    /// Like [`Self::get`], but also caches the connection if it is a cluster bus link, which speeds
    /// up the lookup for the reply.
    pub(crate) fn receive(&mut self, conn: ConnId) -> Option<Wire> {
        let wire = self.get(conn)?;
        if let Wire::Bus(link) = wire {
            self.recent = Some((link, conn));
        }
        Some(wire)
    }

    pub(crate) fn remove(&mut self, conn: ConnId) -> Option<Wire> {
        let wire = self.wires.remove(&conn)?;
        match wire {
            Wire::Bus(link) => {
                self.links.remove(&link);
                self.recent = None;
            }
            Wire::Client(client) => {
                self.clients.remove(&client);
            }
            Wire::Primary => self.primary = self.primary.filter(|primary| *primary != conn),
            Wire::Data(link) => {
                self.data.remove(&link);
            }
            Wire::Manager(link) => {
                self.managers.remove(&link);
            }
        }
        Some(wire)
    }

    pub(crate) fn link(&self, link: LinkId) -> Option<ConnId> {
        match self.recent {
            Some((recent, conn)) if recent == link => Some(conn),
            _ => self.links.get(&link).copied(),
        }
    }

    pub(crate) fn client(&self, client: ClientId) -> Option<ConnId> {
        self.clients.get(&client).copied()
    }

    pub(crate) const fn primary(&self) -> Option<ConnId> {
        self.primary
    }

    pub(crate) fn data(&self, link: DataLinkId) -> Option<ConnId> {
        self.data.get(&link).copied()
    }

    pub(crate) fn manager(&self, link: shoal_manager::Id) -> Option<ConnId> {
        self.managers.get(&link).copied()
    }

    pub(crate) const fn inbound(&mut self) -> LinkId {
        self.accepted += 1;
        LinkId::inbound(self.accepted)
    }
}
