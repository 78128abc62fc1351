//! All connections, found by their name at once: names are given in order and never again, so they are places in a list.

use std::collections::BTreeMap;

use shoal_prefetch::prefetch;

use crate::conn::{Conn, ConnId, End};
use crate::host::HostId;

/// See the module.
#[derive(Debug)]
pub(crate) struct ConnTable<P> {
    /// By name. A pointer stays of each that is gone.
    conns: Vec<Option<Box<Conn<P>>>>,
    /// Those that are gone stay until their list is full.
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

    /// Adds a connection; its name.
    pub(crate) fn add(&mut self, conn: Conn<P>) -> ConnId {
        let id = ConnId(self.conns.len() as u64);
        let hosts = [End::Dialler, End::Listener].map(|end| conn.side(end).host);
        self.conns.push(Some(Box::new(conn)));
        for host in hosts {
            let list = self.of_host.entry(host).or_default();
            if list.len() == list.capacity() {
                list.retain(|id| place(*id).is_some_and(|place| self.conns[place].is_some()));
                list.reserve(list.len());
            }
            // A host may dial itself.
            if list.last() != Some(&id) {
                list.push(id);
            }
        }
        self.count += 1;
        id
    }

    pub(crate) fn get(&self, id: ConnId) -> Option<&Conn<P>> {
        self.conns.get(place(id)?)?.as_deref()
    }

    /// Fetches the pointer to a connection.
    pub(crate) fn prefetch_place(&self, id: ConnId) {
        prefetch(self.conns.as_ptr().wrapping_add(place(id).unwrap_or(0)));
    }

    pub(crate) fn get_mut(&mut self, id: ConnId) -> Option<&mut Conn<P>> {
        self.conns.get_mut(place(id)?)?.as_deref_mut()
    }

    pub(crate) fn remove(&mut self, id: ConnId) {
        let entry = place(id).and_then(|place| self.conns.get_mut(place));
        self.count -= usize::from(entry.and_then(Option::take).is_some());
    }

    /// Those that begin or end at a host, the oldest first.
    pub(crate) fn of_host(&self, host: HostId) -> Vec<ConnId> {
        let conns = self.of_host.get(&host);
        let conns = conns.into_iter().flatten().copied();
        conns.filter(|id| self.get(*id).is_some()).collect()
    }

    pub(crate) const fn len(&self) -> usize {
        self.count
    }
}

fn place(id: ConnId) -> Option<usize> {
    usize::try_from(id.0).ok()
}
