//! Members that cannot be reached may have moved, as all containers do when they are made anew. Where to is asked of the names that they
//! announced, and of the seeds that the operator named. The driver looks the names up; here it is decided when.
//!
//! The node that answers at such an address is asked who it is. A member is at home there from then on, and a stranger is left alone: names lead
//! to other clusters, too.

use alloc::string::ToString;
use core::net::IpAddr;
use core::time::Duration;

use shoal_slots::{Instant, NamedPlace, NodeId};

use crate::context::Context;
use crate::event::Event;
use crate::handshake::{self, Errand};
use crate::links::LinkTable;
use crate::nodes::NodeTable;
use crate::peer::Address;

/// How the search for one node goes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Search {
    /// When names are asked for next.
    next: Instant,
    /// The pause after that. It doubles each time: the node may be gone for good.
    pause: Duration,
}

impl Search {
    pub(crate) const fn next(&self) -> Instant {
        self.next
    }
}

/// The seeds, however many nodes are missed, are asked once in a while.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Seeds {
    /// Until when they are not asked again.
    asked_until: Option<Instant>,
}

impl Seeds {
    /// Looks for a node if it has been out of touch for a while.
    pub(crate) fn search_for(
        &mut self,
        nodes: &mut NodeTable,
        links: &LinkTable,
        cx: &mut Context,
        id: &NodeId,
    ) {
        let now = cx.now.instant;
        let first = cx.config.timing.search_delay;
        let Some(peer) = nodes.contact_mut(id).filter(|peer| !peer.handshake) else {
            return;
        };
        if peer.hostname.is_empty() && cx.config.seeds.is_empty() {
            return;
        }
        if links.connected_to(peer).is_some() && peer.ping_sent.is_none() {
            peer.search = None;
            return;
        }
        let Some(search) = peer.search else {
            peer.search = Some(Search {
                next: now + first,
                pause: first,
            });
            return;
        };
        if search.next > now {
            return;
        }
        let longest = cx.config.node_timeout.max(first);
        peer.search = Some(Search {
            next: now + search.pause,
            pause: search.pause.saturating_mul(2).min(longest),
        });
        if !peer.hostname.is_empty() {
            cx.out.event(Event::LookUp(NamedPlace {
                host: peer.hostname.clone(),
                port: peer.address.port,
                bus_port: peer.address.bus_port,
            }));
        }
        if self.asked_until.is_none_or(|until| until <= now) {
            self.asked_until = Some(now + search.pause);
            for seed in &cx.config.seeds {
                cx.out.event(Event::LookUp(seed.clone()));
            }
        }
    }
}

/// An [`Event::LookUp`] has led to this address: asks who is there, unless a node is dialled there anyway.
pub(crate) fn look_at_place(
    nodes: &mut NodeTable,
    cx: &mut Context,
    place: &NamedPlace,
    ip: &IpAddr,
) {
    let own = &cx.config.announce;
    let or_ours = |port, ours| if port == 0 { ours } else { port };
    let address = Address {
        ip: ip.to_string(),
        port: or_ours(place.port, own.port),
        other_port: 0,
        bus_port: or_ours(place.bus_port, own.bus_port),
    };
    let is_here = |known: &Address| known.ip == address.ip && known.bus_port == address.bus_port;
    if !nodes.iter().any(|peer| is_here(&peer.address)) {
        handshake::start(nodes, cx, address, Errand::Search);
    }
}
