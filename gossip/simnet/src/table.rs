//! The connection table. IDs are sequential and never reused, so they index a vector.

use std::collections::BTreeMap;

use shoal_prefetch::prefetch;

use crate::conn::{Conn, ConnId, End};
use crate::host::HostId;

#[derive(Debug)]
pub(crate) struct ConnTable<P> {
    /// The connections, indexed by ID. They are boxed, so that the `None` left by a closed
    /// connection takes only the size of a pointer.
    conns: Vec<Option<Box<Conn<P>>>>,
    /// The connections of each host. The IDs of closed connections are removed lazily, when a list
    /// would otherwise have to grow.
    of_host: BTreeMap<HostId, Vec<ConnId>>,
    count: usize,
}

impl<P> ConnTable<P> {
    pub(crate) const fn new() -> Self {
        Self {
            conns: Vec::new(),
            of_host: BTreeMap::new(),
            count: 0,
        }
    }

    pub(crate) fn add(&mut self, conn: Conn<P>) -> ConnId {
        let id = ConnId(self.conns.len() as u64);
        let hosts = [End::Dialer, End::Listener].map(|end| conn.side(end).host);
        self.conns.push(Some(Box::new(conn)));
        for host in hosts {
            let list = self.of_host.entry(host).or_default();
            if list.len() == list.capacity() {
                list.retain(|id| index(*id).is_some_and(|index| self.conns[index].is_some()));
                list.reserve(list.len());
            }
            // If a host connects to itself, list the connection only once.
            if list.last() != Some(&id) {
                list.push(id);
            }
        }
        self.count += 1;
        id
    }

    pub(crate) fn get(&self, id: ConnId) -> Option<&Conn<P>> {
        self.conns.get(index(id)?)?.as_deref()
    }

    /// Prefetches the table entry that points to a connection.
    pub(crate) fn prefetch_entry(&self, id: ConnId) {
        prefetch(self.conns.as_ptr().wrapping_add(index(id).unwrap_or(0)));
    }

    pub(crate) fn get_mut(&mut self, id: ConnId) -> Option<&mut Conn<P>> {
        self.conns.get_mut(index(id)?)?.as_deref_mut()
    }

    pub(crate) fn remove(&mut self, id: ConnId) {
        let entry = index(id).and_then(|index| self.conns.get_mut(index));
        self.count -= usize::from(entry.and_then(Option::take).is_some());
    }

    /// Returns the connections with an endpoint at `host`, oldest first.
    pub(crate) fn of_host(&self, host: HostId) -> Vec<ConnId> {
        let conns = self.of_host.get(&host);
        let conns = conns.into_iter().flatten().copied();
        conns.filter(|id| self.get(*id).is_some()).collect()
    }

    pub(crate) const fn len(&self) -> usize {
        self.count
    }
}

fn index(id: ConnId) -> Option<usize> {
    usize::try_from(id.0).ok()
}
