//! Connection IDs, and the tables that they index.

/// Identifies a connection of the proxy, to a client or to a node.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct ConnectionId {
    index: u32,
    generation: u32,
}

pub(crate) type ClientId = ConnectionId;
pub(crate) type LinkId = ConnectionId;
pub(crate) type PoolId = ConnectionId;

/// The table to which an ID belongs.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Kind {
    Client,
    Link,
    Discovery,
    Pool,
}

impl ConnectionId {
    /// An ID that no table contains.
    pub(crate) const NONE: Self = Self {
        index: u32::MAX,
        generation: 0,
    };

    /// Returns a small number that a driver can use as an index. It is reused only after
    /// [`Output::Close`](crate::Output::Close) for this connection has been polled.
    #[inline]
    #[must_use]
    pub const fn index(self) -> usize {
        self.index as usize
    }

    /// Returns whether the connection is to a client, and not to a node.
    #[inline]
    #[must_use]
    pub const fn is_client(self) -> bool {
        matches!(self.kind(), Kind::Client)
    }

    #[inline]
    pub(crate) const fn kind(self) -> Kind {
        match self.index % 4 {
            0 => Kind::Client,
            1 => Kind::Link,
            2 => Kind::Discovery,
            _ => Kind::Pool,
        }
    }
}

/// A table in which the ID of a removed value never refers to a later one.
pub(crate) struct Table<T> {
    kind: Kind,
    entries: Vec<(ConnectionId, Option<T>)>,
    /// The IDs for the next values.
    free: Vec<ConnectionId>,
    len: usize,
}

impl<T> Table<T> {
    pub(crate) const fn new(kind: Kind) -> Self {
        Self {
            kind,
            entries: Vec::new(),
            free: Vec::new(),
            len: 0,
        }
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn insert_with(&mut self, create: impl FnOnce(ConnectionId) -> T) -> ConnectionId {
        let id = self.free.pop().unwrap_or(ConnectionId {
            index: self.entries.len() as u32 * 4 + self.kind as u32,
            generation: 0,
        });
        let entry = (id, Some(create(id)));
        match self.entries.get_mut(id.index() / 4) {
            Some(old) => *old = entry,
            None => self.entries.push(entry),
        }
        self.len += 1;
        id
    }

    #[inline]
    pub(crate) fn get(&self, id: ConnectionId) -> Option<&T> {
        let entry = self.entries.get(id.index() / 4)?;
        entry.1.as_ref().filter(|_| entry.0 == id)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, id: ConnectionId) -> Option<&mut T> {
        let entry = self.entries.get_mut(id.index() / 4)?;
        entry.1.as_mut().filter(|_| entry.0 == id)
    }

    /// Removes a value. Its index stays reserved until [`Self::release`].
    pub(crate) fn remove(&mut self, id: ConnectionId) -> Option<T> {
        let entry = self.entries.get_mut(id.index() / 4)?;
        let value = entry.1.take_if(|_| entry.0 == id)?;
        self.len -= 1;
        Some(value)
    }

    /// Allows the index of a removed value to be reused.
    pub(crate) fn release(&mut self, id: ConnectionId) {
        self.free.push(ConnectionId {
            generation: id.generation.wrapping_add(1),
            ..id
        });
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (ConnectionId, &T)> {
        (self.entries.iter()).filter_map(|(id, value)| Some((*id, value.as_ref()?)))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (ConnectionId, &mut T)> {
        (self.entries.iter_mut()).filter_map(|(id, value)| Some((*id, value.as_mut()?)))
    }
}
