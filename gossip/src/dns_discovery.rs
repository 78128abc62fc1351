//! DNS-based discovery of unreachable members, which may have moved as recreated containers do.
//!
//! This module schedules lookups of the members' announced hostnames and of `cluster-seeds`; the
//! driver resolves them. A handshake identifies the node at each resulting address. A known member
//! gets the new address. An unknown node is ignored, because a name may also resolve to other
//! clusters.

use alloc::string::ToString;
use core::net::IpAddr;
use core::time::Duration;

use shoal_slots::{Instant, NodeId, UnresolvedAddress};

use crate::context::Context;
use crate::event::Event;
use crate::handshake::{self, HandshakeReason};
use crate::links::LinkTable;
use crate::nodes::NodeTable;
use crate::peer::Address;

/// The DNS lookup schedule for one unreachable node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LookupSchedule {
    /// The time of the next DNS lookup.
    next: Instant,
    /// The delay between the next DNS lookup and the one after it. It doubles after each lookup,
    /// because the unreachable node may never return.
    delay: Duration,
}

impl LookupSchedule {
    pub(crate) const fn next(&self) -> Instant {
        self.next
    }
}

/// A rate limit on DNS lookups of the names in `cluster-seeds`, shared by all unreachable nodes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SeedLookups {
    /// The earliest time at which the names in `cluster-seeds` may be resolved again.
    not_before: Option<Instant>,
}

impl SeedLookups {
    /// Requests DNS lookups to find the new address of node `id`. The lookups start once the node
    /// has been unreachable for `search_delay`. They resolve the node's announced hostname and the
    /// names in `cluster-seeds`.
    pub(crate) fn request_lookups(
        &mut self,
        nodes: &mut NodeTable,
        links: &LinkTable,
        cx: &mut Context,
        id: &NodeId,
    ) {
        let now = cx.now.instant;
        let first = cx.config.timing.search_delay;
        let Some(peer) = nodes.get_mut_transient(id).filter(|peer| !peer.handshake) else {
            return;
        };
        if peer.hostname.is_empty() && cx.config.seeds.is_empty() {
            return;
        }
        if links.connected_to(peer).is_some() && peer.ping_sent.is_none() {
            peer.lookups = None;
            return;
        }
        let Some(schedule) = peer.lookups else {
            peer.lookups = Some(LookupSchedule {
                next: now + first,
                delay: first,
            });
            return;
        };
        if schedule.next > now {
            return;
        }
        let longest = cx.config.node_timeout.max(first);
        peer.lookups = Some(LookupSchedule {
            next: now + schedule.delay,
            delay: schedule.delay.saturating_mul(2).min(longest),
        });
        if !peer.hostname.is_empty() {
            cx.out.event(Event::LookUp(UnresolvedAddress {
                host: peer.hostname.clone(),
                port: peer.address.port,
                bus_port: peer.address.bus_port,
            }));
        }
        if self.not_before.is_none_or(|until| until <= now) {
            self.not_before = Some(now + schedule.delay);
            for seed in &cx.config.seeds {
                cx.out.event(Event::LookUp(seed.clone()));
            }
        }
    }
}

/// Starts a handshake with an address returned by DNS, to check whether an unreachable member has
/// moved there. Does nothing if a node in the table already has that address.
pub(crate) fn probe_address(
    nodes: &mut NodeTable,
    cx: &mut Context,
    target: &UnresolvedAddress,
    ip: &IpAddr,
) {
    let own = &cx.config.announce;
    let or_ours = |port, ours| if port == 0 { ours } else { port };
    let address = Address {
        ip: ip.to_string(),
        port: or_ours(target.port, own.port),
        other_port: 0,
        bus_port: or_ours(target.bus_port, own.bus_port),
    };
    let is_here = |known: &Address| known.ip == address.ip && known.bus_port == address.bus_port;
    if !nodes.iter().any(|peer| is_here(&peer.address)) {
        handshake::start(nodes, cx, address, HandshakeReason::DnsLookup);
    }
}
