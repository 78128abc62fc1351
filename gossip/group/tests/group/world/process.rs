//! The driver of one group: maps its links to simulated connections.

use std::collections::BTreeMap;

use shoal_group::{Bytes, Event, Group, Instant, LinkId, Now};
use shoal_simnet::{Arrival, ConnId, HostId, Network, Transport};

use super::history::Observer;

/// An output that does not concern the network.
pub(super) enum Output {
    Save(Bytes),
    Event(Event),
}

pub(super) struct Process {
    pub(super) group: Group,
    pub(super) observer: Observer,
    /// The input that has arrived since the process was frozen, or `None` if it is awake.
    pub(super) backlog: Option<Vec<Arrival<Bytes>>>,
    host: HostId,
    links: BTreeMap<LinkId, ConnId>,
}

impl Process {
    pub(super) fn new(host: HostId, group: Group) -> Self {
        Self {
            group,
            observer: Observer::default(),
            backlog: None,
            host,
            links: BTreeMap::new(),
        }
    }

    pub(super) fn handle_timeout(&mut self, now: Now) {
        self.group.handle_timeout(now);
        assert!(self.group.poll_timeout() > now.instant, "a busy loop");
    }

    pub(super) fn handle_arrival(&mut self, now: Now, arrival: Arrival<Bytes>) {
        if let Some(backlog) = &mut self.backlog {
            return backlog.push(arrival);
        }
        if let Arrival::Accepted { conn, .. } = arrival {
            self.links.insert(self.group.handle_accepted(now), conn);
        }
        let Some((&link, _)) = self.links.iter().find(|(_, conn)| **conn == arrival.conn()) else {
            return;
        };
        match arrival {
            Arrival::Accepted { .. } => {}
            Arrival::Connected { .. } => self.group.handle_connected(now, link),
            Arrival::Delivered { payload, .. } => {
                let (head, tail) =
                    payload.split_at(now.instant.as_micros() as usize % payload.len());
                self.group.handle_bytes(now, link, head);
                self.group.handle_bytes(now, link, tail);
            }
            Arrival::Refused { .. } | Arrival::Closed { .. } => {
                self.links.remove(&link);
                self.group.handle_closed(now, link);
            }
        }
    }

    pub(super) fn inject(&mut self, now: Now, index: usize, bytes: &[u8]) {
        let link = self.links.keys().cycle().nth(index);
        if let Some(&link) = link.filter(|_| self.backlog.is_none()) {
            self.group.handle_bytes(now, link, bytes);
        }
    }

    /// Performs the outputs for the network, and returns the next other one.
    pub(super) fn poll(&mut self, now: Instant, network: &mut Network<Bytes>) -> Option<Output> {
        loop {
            match self.group.poll_output()? {
                shoal_group::Output::Save(state) => return Some(Output::Save(state)),
                shoal_group::Output::Event(event) => return Some(Output::Event(event)),
                shoal_group::Output::Connect { link, address } => {
                    let to = HostId::from_ip(&address.ip().to_string()).expect("a simulated host");
                    let conn = network.dial(now, self.host, to, address.port(), Transport::Stream);
                    self.links.insert(link, conn);
                }
                shoal_group::Output::Send { link, bytes } => {
                    if let Some(&conn) = self.links.get(&link) {
                        network.send(now, conn, self.host, bytes);
                    }
                }
                shoal_group::Output::Close { link } => {
                    if let Some(conn) = self.links.remove(&link) {
                        network.close(now, conn, self.host);
                    }
                }
            }
        }
    }
}
