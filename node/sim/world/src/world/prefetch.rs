//! Memory prefetching for the next events of a large simulation.
//!
//! A thousand nodes take gigabytes, so the node that runs next is rarely in the CPU cache.
//! Overlapping the cache misses of several events loads their memory several times faster.

use bytes::Bytes;
use shoal_gossip::{Gossip, LinkId, Prefetch};
use shoal_prefetch::prefetch_all;
use shoal_simnet::{Arrival, HostId};
use shoal_slots::Instant;

use crate::node::{Node, Process};
use crate::packed::unpack;
use crate::wires::Wire;

/// The number of events that are prefetched together.
pub(super) const BATCH_SIZE: usize = 16;

/// The number of bytes prefetched per packet. The hardware prefetcher loads the rest.
const PACKED_HEADER: usize = 512;

/// Prefetches the node state that these network events will access, and decompresses their bus
/// packets.
pub(super) fn arrivals(nodes: &[Node], arrivals: &mut [Arrival<Bytes>]) {
    for arrival in &*arrivals {
        if let Arrival::Delivered { payload, .. } = arrival {
            prefetch_all(payload.get(..PACKED_HEADER).unwrap_or(payload));
        }
    }
    let mut fetches = prefetch_nodes(nodes, arrivals.iter().map(Arrival::host));
    // Look up the bus link of every event before using any of them. The lookups are independent, so
    // the CPU can overlap their cache misses.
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

/// Prefetches the state that these nodes need to handle their timeouts.
pub(super) fn wakes(nodes: &[Node], hosts: &[HostId], now: Instant) {
    finish(prefetch_nodes(nodes, hosts.iter().copied()));
    let processes = hosts.iter().filter_map(|host| process_at(nodes, *host));
    for process in processes.filter(|process| process.is_data_due(now)) {
        prefetch_all(&*process.data);
    }
}

fn prefetch_nodes(nodes: &[Node], hosts: impl Iterator<Item = HostId>) -> Vec<Prefetch<'_>> {
    let mut fetches = Vec::with_capacity(2 * BATCH_SIZE);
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
