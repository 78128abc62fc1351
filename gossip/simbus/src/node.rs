//! The driver of one coordinator: maps its links to simulated connections and stores nodes.conf.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use shoal_coordinator::{Coordinator, Input, Options, Output};
use shoal_gossip::nodes_conf::NodesConf;
use shoal_gossip::{Gossip, LinkChange, LinkId};
use shoal_simnet::{Arrival, ConnId, HostId, Network, Transport};
use shoal_slots::{Instant, Now};

use crate::cluster::Event;

/// Minimum time between two timeouts of a node, so that virtual time advances even if a deadline
/// stays in the past.
const TIMER_RESOLUTION: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(crate) struct Node {
    host: HostId,
    pub(crate) coordinator: Coordinator,
    pub(crate) options: Options,
    pub(crate) running: bool,
    pub(crate) saved: NodesConf,
    /// The text of `saved`, which also has the cluster record. `None` without support for voters.
    pub(crate) saved_text: Option<String>,
    conns: BTreeMap<LinkId, ConnId>,
    links: BTreeMap<ConnId, LinkId>,
    accepted: u64,
    last_timeout: Instant,
}

impl Node {
    pub(crate) fn new(host: HostId, gossip: Gossip, options: Options, seed: u64, now: Now) -> Self {
        let saved = gossip.nodes_conf();
        let mut coordinator = Coordinator::new(gossip, options, seed, now);
        coordinator.watch_members();
        Self {
            host,
            coordinator,
            options,
            running: true,
            saved,
            saved_text: None,
            conns: BTreeMap::new(),
            links: BTreeMap::new(),
            accepted: 0,
            last_timeout: now.instant,
        }
    }

    /// Lets the coordinator take part in voter mode, with the record in `saved_text`, if any.
    pub(crate) fn support_voters(&mut self, saved_text: String, seed: u64) {
        self.coordinator
            .support_voters(Some(&saved_text), seed)
            .expect("a coordinator can read the record that it has saved");
        self.saved_text = Some(saved_text);
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let deadline = self.coordinator.poll_timeout().filter(|_| self.running)?;
        Some(deadline.max(self.last_timeout + TIMER_RESOLUTION))
    }

    pub(crate) fn handle(&mut self, now: Now, input: Input<'_>) {
        match &input {
            Input::Timeout => self.last_timeout = now.instant,
            Input::Options(_, options) => self.options = *options,
            _ => {}
        }
        // The network delivers whole packets, so a rejected packet does not affect the next one.
        let _ = self.coordinator.handle(now, input);
    }

    pub(crate) fn handle_arrival(&mut self, now: Now, arrival: Arrival<Bytes>) {
        let conn = arrival.conn();
        if matches!(arrival, Arrival::Accepted { .. }) {
            self.accepted += 1;
            self.bind(LinkId::inbound(self.accepted), conn);
        }
        let Some(&link) = self.links.get(&conn) else {
            return;
        };
        let change = match arrival {
            Arrival::Delivered { payload, .. } => {
                let packet = &payload;
                return self.handle(now, Input::Packet { link, packet });
            }
            Arrival::Accepted { from, .. } => LinkChange::Accepted {
                peer_ip: from.to_string(),
                local_ip: self.host.to_string(),
            },
            Arrival::Connected { .. } => LinkChange::Connected {
                local_ip: self.host.to_string(),
            },
            Arrival::Refused { .. } => {
                self.unbind(link);
                LinkChange::ConnectFailed
            }
            Arrival::Closed { .. } => {
                self.unbind(link);
                LinkChange::Closed
            }
        };
        self.handle(now, Input::Link { link, change });
    }

    /// Performs the coordinator's bus and disk outputs, and returns the next event for the service.
    pub(crate) fn poll(&mut self, now: Now, network: &mut Network<Bytes>) -> Option<Event> {
        while let Some(output) = self.coordinator.poll_output() {
            match output {
                Output::Transmit(transmit) => {
                    if let Some(&conn) = self.conns.get(&transmit.link) {
                        network.send(now.instant, conn, self.host, transmit.packet);
                    }
                }
                Output::Connect { link, ip, port } => {
                    if let Some(to) = HostId::from_ip(&ip) {
                        let stream = Transport::Stream;
                        self.bind(link, network.dial(now.instant, self.host, to, port, stream));
                    } else {
                        let change = LinkChange::ConnectFailed;
                        self.handle(now, Input::Link { link, change });
                    }
                }
                Output::Close { link } => {
                    if let Some(conn) = self.unbind(link) {
                        network.close(now.instant, conn, self.host);
                    }
                }
                Output::LookUp(ref place) => self.handle(now, Input::LookedUp { place, ips: &[] }),
                Output::Save { .. } => self.save(),
                other => return Some(Event::Output(other)),
            }
        }
        let member = self.coordinator.poll_member_event().map(Event::Member);
        member.or_else(|| self.coordinator.poll_voter_event().map(Event::Voter))
    }

    fn save(&mut self) {
        self.saved = self.coordinator.gossip().nodes_conf();
        if let Some(text) = &mut self.saved_text {
            let dialect = self.coordinator.gossip().config().dialect;
            *text = self.coordinator.text_to_save(dialect);
        }
    }

    fn bind(&mut self, link: LinkId, conn: ConnId) {
        self.conns.insert(link, conn);
        self.links.insert(conn, link);
    }

    fn unbind(&mut self, link: LinkId) -> Option<ConnId> {
        let conn = self.conns.remove(&link)?;
        self.links.remove(&conn);
        Some(conn)
    }
}
