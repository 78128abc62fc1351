//! The open connections: those that the requests for a node share, and reserved ones.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use shoal_slots::{Address, Instant};

use crate::connection::{Connection, Role};
use crate::{Config, Event};

/// The identifier of a connection. A client never reuses one.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct ConnectionId(u64);

#[derive(Default)]
pub(crate) struct Pool {
    connections: BTreeMap<ConnectionId, Connection>,
    shared: HashMap<Address, ConnectionId, FixedState>,
    confirming: HashMap<Address, ConnectionId, FixedState>,
    /// The spare connections. The one that was released last is at the end.
    spare: Vec<ConnectionId>,
    /// The connections that have been given output since the driver last polled them.
    writable: Vec<ConnectionId>,
    opened: u64,
    /// The events that the driver has yet to poll.
    pub(crate) events: VecDeque<Event>,
}

impl Pool {
    /// Returns the shared connection to `address`, and opens one if there is none.
    pub(crate) fn shared(
        &mut self,
        now: Instant,
        address: &Address,
        config: &Config,
    ) -> ConnectionId {
        if let Some(&id) = self.shared.get(address) {
            return id;
        }
        self.make_room(config);
        let id = self.open(Connection::new(now, address.clone(), Role::Shared, config));
        self.shared.insert(address.clone(), id);
        id
    }

    /// Like [`Self::shared`], for confirmed requests.
    pub(crate) fn confirming(
        &mut self,
        now: Instant,
        address: &Address,
        config: &Config,
    ) -> ConnectionId {
        if let Some(&id) = self.confirming.get(address) {
            return id;
        }
        self.make_room(config);
        let role = Role::Confirming;
        let id = self.open(Connection::new(now, address.clone(), role, config));
        self.confirming.insert(address.clone(), id);
        id
    }

    /// Reserves a spare or new connection to `address`. Returns `None` at the connection limit.
    pub(crate) fn reserve(
        &mut self,
        now: Instant,
        address: &Address,
        config: &Config,
    ) -> Option<ConnectionId> {
        let role = Role::Reserved { asking: false };
        let fits = |&id: &ConnectionId| self.get(id).is_some_and(|it| it.address() == address);
        if let Some(index) = self.spare.iter().rposition(fits) {
            let id = self.spare.remove(index);
            self.get_mut(id)?.role = role;
            return Some(id);
        }
        self.has_room_for(address, config)
            .then(|| self.open(Connection::new(now, address.clone(), role, config)))
    }

    /// Opens a reserved connection with a handshake that a busy node accepts. It is used only once.
    pub(crate) fn reserve_bare(
        &mut self,
        now: Instant,
        address: &Address,
        config: &Config,
    ) -> Option<ConnectionId> {
        let mut bare = config.clone();
        (bare.database, bare.read_from_replicas) = (0, false);
        bare.announce_cluster_capability = false;
        let role = Role::Reserved { asking: false };
        let mut connection = Connection::new(now, address.clone(), role, &bare);
        connection.is_retired = true;
        self.has_room_for(address, config)
            .then(|| self.open(connection))
    }

    fn has_room_for(&mut self, address: &Address, config: &Config) -> bool {
        let to_node = || {
            self.iter()
                .filter(|(_, it)| it.address() == address)
                .count()
        };
        let is_within_share = config.limits_per_node && to_node() < config.max_connections;
        self.make_room(config) || is_within_share
    }

    /// Makes later requests avoid the connections that `is_old` selects, which close when idle.
    pub(crate) fn retire(&mut self, is_old: impl Fn(&Connection) -> bool) {
        for (id, open) in &mut self.connections {
            if !open.is_retired && is_old(open) {
                open.is_retired = true;
                match open.role {
                    Role::Shared => drop(self.shared.remove(open.address())),
                    Role::Confirming => drop(self.confirming.remove(open.address())),
                    Role::Spare => self.spare.retain(|spare| spare != id),
                    Role::Reserved { .. } => {}
                }
            }
        }
    }

    /// Makes a reserved connection a spare one. Returns `false` for any other connection.
    pub(crate) fn release(&mut self, id: ConnectionId) -> bool {
        let is_reserved = |it: &&mut Connection| matches!(it.role, Role::Reserved { .. });
        let Some(connection) = self.get_mut(id).filter(is_reserved) else {
            return false;
        };
        connection.role = Role::Spare;
        if !connection.is_retired {
            self.spare.push(id);
        }
        true
    }

    /// Closes an idle connection if the limit is reached. Returns `false` if none is idle.
    fn make_room(&mut self, config: &Config) -> bool {
        if self.connections.len() < config.max_connections {
            return true;
        }
        let connections = self.connections.iter();
        let idle = connections.filter_map(|(id, open)| Some((open.idle_since()?, *id)));
        idle.min().and_then(|(_, id)| self.close(id)).is_some()
    }

    /// Assigns an ID to a new connection, and requests the driver to open it.
    #[cold]
    fn open(&mut self, connection: Connection) -> ConnectionId {
        let id = ConnectionId(self.opened);
        self.opened += 1;
        self.events.push_back(Event::Connect {
            connection: id,
            address: connection.address().clone(),
        });
        self.connections.insert(id, connection);
        id
    }

    /// Removes a connection, and requests the driver to close it.
    pub(crate) fn close(&mut self, id: ConnectionId) -> Option<Connection> {
        let connection = self.connections.remove(&id)?;
        match connection.role {
            _ if connection.is_retired => {}
            Role::Shared => drop(self.shared.remove(connection.address())),
            Role::Confirming => drop(self.confirming.remove(connection.address())),
            Role::Spare => self.spare.retain(|&spare| spare != id),
            Role::Reserved { .. } => {}
        }
        self.writable.retain(|&writable| writable != id);
        self.events.push_back(Event::Close { connection: id });
        Some(connection)
    }

    /// Returns a connection on which the caller is about to queue a command.
    pub(crate) fn for_sending(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        let connection = self.connections.get_mut(&id)?;
        if !core::mem::replace(&mut connection.is_listed, true) {
            self.writable.push(id);
        }
        Some(connection)
    }

    pub(crate) fn poll_writable(&mut self) -> Option<ConnectionId> {
        let id = self.writable.pop()?;
        self.get_mut(id)?.is_listed = false;
        Some(id)
    }

    pub(crate) fn get(&self, id: ConnectionId) -> Option<&Connection> {
        self.connections.get(&id)
    }

    pub(crate) fn get_mut(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        self.connections.get_mut(&id)
    }

    /// Returns the number of reserved and spare connections.
    pub(crate) fn unshared(&self) -> usize {
        self.connections.len() - self.shared.len() - self.confirming.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (ConnectionId, &Connection)> {
        self.connections.iter().map(|(id, open)| (*id, open))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (ConnectionId, &mut Connection)> {
        self.connections.iter_mut().map(|(id, open)| (*id, open))
    }
}
