//! The open connections, at most one per address.

use alloc::collections::{BTreeMap, VecDeque};

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use shoal_slots::{Address, Instant};

use crate::connection::Connection;
use crate::{Config, Event};

/// The identifier of a connection. A client never reuses one.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct ConnectionId(u64);

#[derive(Default)]
pub(crate) struct Pool {
    connections: BTreeMap<ConnectionId, Connection>,
    by_address: HashMap<Address, ConnectionId, FixedState>,
    opened: u64,
    /// The events that the driver has yet to poll.
    pub(crate) events: VecDeque<Event>,
}

impl Pool {
    /// Returns the connection to `address`, and opens one if there is none.
    pub(crate) fn connect(
        &mut self,
        now: Instant,
        address: &Address,
        config: &Config,
    ) -> (ConnectionId, &mut Connection) {
        let id = match self.by_address.get(address) {
            Some(&id) => id,
            None => self.register(address, config),
        };
        let open = || Connection::new(now, address.clone(), config);
        (id, self.connections.entry(id).or_insert_with(open))
    }

    /// Assigns an ID to a new connection, and requests the driver to open it.
    #[cold]
    fn register(&mut self, address: &Address, config: &Config) -> ConnectionId {
        if self.connections.len() >= config.max_connections {
            let connections = self.connections.iter();
            let idle = connections.filter_map(|(id, open)| Some((open.idle_since()?, *id)));
            if let Some((_, id)) = idle.min() {
                self.close(id);
            }
        }
        let connection = ConnectionId(self.opened);
        self.opened += 1;
        self.by_address.insert(address.clone(), connection);
        self.events.push_back(Event::Connect {
            connection,
            address: address.clone(),
        });
        connection
    }

    /// Removes a connection, and requests the driver to close it.
    pub(crate) fn close(&mut self, id: ConnectionId) -> Option<Connection> {
        let connection = self.connections.remove(&id)?;
        self.by_address.remove(connection.address());
        self.events.push_back(Event::Close { connection: id });
        Some(connection)
    }

    pub(crate) fn get(&self, id: ConnectionId) -> Option<&Connection> {
        self.connections.get(&id)
    }

    pub(crate) fn get_mut(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        self.connections.get_mut(&id)
    }

    /// Returns the time at which each busy connection times out.
    pub(crate) fn deadlines(
        &self,
        config: &Config,
    ) -> impl Iterator<Item = (Instant, ConnectionId)> {
        let connections = self.connections.iter();
        connections.filter_map(|(id, connection)| Some((connection.deadline(config)?, *id)))
    }
}
