//! The next few things that happen in a large world, and the memory that they need.
//!
//! A thousand nodes are gigabytes, and whichever has its turn is not in the processor's cache. Fetched side by side, its memory
//! comes several times as fast.

use bytes::Bytes;
use shoal_gossip::{Gossip, LinkId, Prefetch};
use shoal_prefetch::prefetch_all;
use shoal_simnet::{Arrival, HostId};
use shoal_slots::Instant;

use crate::node::{Node, Process};
use crate::packed::unpack;
use crate::wires::Wire;

/// So many things are fetched together.
pub(super) const AHEAD: usize = 16;

/// So many bytes of a packet are asked for. Of a longer one the processor fetches the rest by itself.
const PACKED_HEADER: usize = 512;

/// Fetches what these arrivals need, and unpacks those of the bus.
pub(super) fn arrivals(nodes: &[Node], arrivals: &mut [Arrival<Bytes>]) {
    for arrival in &*arrivals {
        if let Arrival::Delivered { payload, .. } = arrival {
            prefetch_all(payload.get(..PACKED_HEADER).unwrap_or(payload));
        }
    }
    let mut fetches = own_parts(nodes, arrivals.iter().map(Arrival::host));
    // In a loop of their own, several of these look-ups wait for memory at a time.
    let links: Vec<_> = arrivals.iter().map(|it| link_of(nodes, it)).collect();
    for (arrival, link) in arrivals.iter_mut().zip(links) {
        let Some((gossip, link)) = link else { continue };
        let mut packet: &[u8] = &[];
        if let Arrival::Delivered { payload, .. } = arrival {
            if let Some(unpacked) = unpack(payload) {
                *payload = unpacked;
            }
            packet = payload;
        }
        fetches.push(Prefetch::link(gossip, link, packet));
    }
    finish(fetches);
}

/// Fetches what these machines need when they are woken.
pub(super) fn wakes(nodes: &[Node], hosts: &[HostId], now: Instant) {
    finish(own_parts(nodes, hosts.iter().copied()));
    let processes = hosts.iter().filter_map(|host| process_at(nodes, *host));
    for process in processes.filter(|process| process.is_data_due(now)) {
        prefetch_all(&*process.data);
    }
}

fn own_parts(nodes: &[Node], hosts: impl Iterator<Item = HostId>) -> Vec<Prefetch<'_>> {
    let mut fetches = Vec::with_capacity(2 * AHEAD);
    let mut last = None;
    let others = hosts.filter(|host| last.replace(*host) != Some(*host));
    for node in others.filter_map(|host| nodes.get(host.0 as usize)) {
        prefetch_all(node);
        let process = node.process.as_ref();
        fetches.extend(process.map(|process| Prefetch::own(process.control.gossip())));
    }
    fetches
}

fn finish(mut fetches: Vec<Prefetch<'_>>) {
    for _ in 0..Prefetch::STEPS {
        fetches.iter_mut().for_each(Prefetch::step);
    }
}

/// The link of the bus that something happens to, if its node knows it.
fn link_of<'a>(nodes: &'a [Node], arrival: &Arrival<Bytes>) -> Option<(&'a Gossip, LinkId)> {
    let process = process_at(nodes, arrival.host())?;
    match process.wires.get(arrival.conn())? {
        Wire::Bus(link) => Some((process.control.gossip(), link)),
        _ => None,
    }
}

fn process_at(nodes: &[Node], host: HostId) -> Option<&Process> {
    nodes.get(host.0 as usize)?.process.as_ref()
}
