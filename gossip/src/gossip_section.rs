//! The body of a heartbeat: selects outgoing gossip entries, and applies the gossip entries and
//! extensions received from known nodes.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use shoal_prefetch::prefetch_all;
use shoal_slots::NodeId;

use crate::blacklist::Blacklist;
use crate::client_info::ClientInfo;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::event::Event;
use crate::handshake::role_of;
use crate::node_status::Status;
use crate::nodes::NodeTable;
use crate::notice::Notice;
use crate::peer::{Address, Liveness, Peer, is_same_name};
use crate::rosters::LARGE_CLUSTER;
use crate::slot_table::SlotTable;
use crate::wire::{Extension, GossipEntry, Header, IpText, NodeFlags};

/// The minimum number of random gossip entries in a heartbeat, if the table has enough nodes.
const ENTRIES_MIN: usize = 3;

/// A heartbeat describes 1/10 of the nodes, as in Redis.
const ENTRIES_DIVISOR: usize = 10;

/// The maximum number of random picks per wanted gossip entry. More than one is allowed because a
/// pick may hit a node that is unsuitable or already listed.
const DRAWS_PER_ENTRY: usize = 3;

/// Selects the gossip entries for a heartbeat: a random sample, plus all PFAIL nodes so that
/// failure reports spread quickly. The sample never includes this node or the receiver.
pub(crate) fn select(cluster: &mut Cluster, receiver: Option<NodeId>) -> Vec<GossipEntry> {
    let Cluster {
        cx, nodes, slots, ..
    } = cluster;
    let peer = receiver.and_then(|id| nodes.get(&id));
    // Random gossip entries let nodes discover each other. Once all nodes know the same members,
    // send a roster instead. A roster is an extension that lists when each node was last seen.
    let uses_roster = cluster.rosters.tables_agree(cx)
        && peer.is_some_and(|peer| cx.config.rosters && peer.supports_rosters);
    let total = nodes.len();
    let mut candidates = total.saturating_sub(2);
    // Send few or no random gossip entries to a peer that has not sent a packet yet. The peer may
    // support the roster extension, which replaces those entries. This saves much traffic when a
    // large cluster starts and every node pings all others.
    let is_new = peer.is_some_and(|peer| !peer.handshake && peer.data_received.is_none());
    let wanted = if uses_roster {
        // The roster extension normally replaces random gossip entries. Still send a few if:
        // - This node recently flagged a peer PFAIL. Only a gossip entry can withdraw that report.
        // - The receiver is in this shard. This keeps gossip flowing about nodes that do not
        //   support rosters.
        let needs_entries = cluster.detector.has_suspected_recently(nodes, cx)
            || peer.is_some_and(|peer| nodes.is_in_my_shard(peer));
        if needs_entries { ENTRIES_MIN } else { 0 }
    } else if is_new {
        if total >= LARGE_CLUSTER {
            0
        } else {
            ENTRIES_MIN
        }
    } else {
        ENTRIES_MIN.max(total / ENTRIES_DIVISOR)
    };
    let wanted = wanted.min(candidates);
    let mut entries = Vec::with_capacity(wanted + nodes.statuses().count(Status::Suspected));
    let mut drawn = BTreeSet::new();
    for _ in 0..wanted * DRAWS_PER_ENTRY {
        if entries.len() >= wanted || candidates == 0 {
            break;
        }
        let Some(peer) = nodes.draw(&mut cx.rng) else {
            break;
        };
        let skipped = peer.id == nodes.me().id || Some(peer.id) == receiver || peer.is_suspected();
        if skipped || drawn.contains(&peer.id) {
            continue;
        }
        candidates -= 1;
        if is_worth_gossiping(slots, peer) {
            drawn.insert(peer.id);
            entries.push(entry_about(nodes, cx, peer));
        }
    }
    // Ask the receiver for the address of one NOADDR node, by sending a gossip entry about that
    // node. This entry must precede the PFAIL entries, which may also have the NOADDR flag. Older
    // Shoal versions answer only the first entry with that flag.
    let asked = uses_roster.then(|| cluster.lost.next(nodes)).flatten();
    entries.extend(asked.map(|lost| entry_about(nodes, cx, lost)));
    add_suspected(nodes, cx, asked.map(|lost| lost.id), &mut entries);
    add_address_hint(nodes, slots, cx, receiver, &mut entries);
    entries
}

/// Appends a gossip entry for each PFAIL node except `listed`, which already has one.
///
/// At most `Limits::doubts_max` entries are appended. If more nodes are PFAIL, the selection starts
/// at a random node ID, so that successive heartbeats report different nodes.
fn add_suspected(
    nodes: &NodeTable,
    cx: &mut Context,
    listed: Option<NodeId>,
    entries: &mut Vec<GossipEntry>,
) {
    let most = cx.config.limits.doubts_max;
    let start = if nodes.statuses().count(Status::Suspected) > most {
        NodeId::random(&mut cx.rng)
    } else {
        nodes.me().id
    };
    let suspected = nodes.with_status(Status::Suspected, &start);
    suspected.take(most).for_each(prefetch_all);
    let suspected = nodes.with_status(Status::Suspected, &start);
    let named = suspected.filter(|peer| !peer.handshake && Some(peer.id) != listed);
    entries.extend(named.take(most).map(|peer| entry_about(nodes, cx, peer)));
}

/// Adds a gossip entry that gives the receiver the current address of a third node. Does so only if
/// the receiver has asked for that address or has gossiped an outdated one.
fn add_address_hint(
    nodes: &mut NodeTable,
    slots: &SlotTable,
    cx: &Context,
    receiver: Option<NodeId>,
    entries: &mut Vec<GossipEntry>,
) {
    let receiver = receiver.and_then(|id| nodes.get_mut_transient(&id));
    let missed = receiver.and_then(|peer| peer.address_hint.take());
    let missed = missed.and_then(|id| nodes.get(&id));
    if let Some(peer) = missed.filter(|peer| peer.is_alive() && is_worth_gossiping(slots, peer)) {
        entries.retain(|entry| entry.node != peer.id);
        entries.push(entry_about(nodes, cx, peer));
    }
}

fn is_worth_gossiping(slots: &SlotTable, peer: &Peer) -> bool {
    let is_idle = || peer.outbound.is_none() && !slots.has_slots(&peer.id);
    !peer.handshake && !peer.noaddr && !is_idle()
}

fn entry_about(nodes: &NodeTable, cx: &Context, peer: &Peer) -> GossipEntry {
    GossipEntry {
        node: peer.id,
        ping_sent: cx.unix_seconds(peer.ping_sent),
        pong_received: cx.unix_seconds(nodes.last_pong(peer, &cx.config)),
        ip: IpText::new(&peer.address.ip).unwrap_or(IpText::EMPTY),
        port: peer.address.port,
        cport: peer.address.bus_port,
        flags: peer.flags(),
        pport: peer.address.other_port,
    }
}

/// Handles the sender's request for the address of a third node. If this node can reach the third
/// node, the next heartbeat to the sender includes the address.
///
/// A request is a gossip entry with the NOADDR flag; see [`crate::address_requests`].
pub(crate) fn note_address_request(nodes: &mut NodeTable, sender: &NodeId, gossip: &[GossipEntry]) {
    let is_request = |entry: &&GossipEntry| entry.flags.contains(NodeFlags::NOADDR);
    let asked = gossip.iter().filter(is_request);
    let mut known = asked.filter_map(|entry| nodes.known(&entry.node));
    let found = known.find(|peer| peer.outbound.is_some() && peer.ping_sent.is_none());
    if let Some(found) = found.map(|peer| peer.id)
        && let Some(sender) = nodes.get_mut_transient(sender)
    {
        sender.address_hint = Some(found);
    }
}

/// Schedules an address correction for `sender` if it has an outdated IP address for another node.
/// The next heartbeat to `sender` then includes the current address.
///
/// The address is outdated if `entry` reports the node as failing, but the node is alive at a
/// different IP address.
pub(crate) fn note_stale_address(nodes: &mut NodeTable, sender: &NodeId, entry: &GossipEntry) {
    if !entry.flags.intersects(NodeFlags::PFAIL | NodeFlags::FAIL) {
        return;
    }
    let found = nodes.get(&entry.node);
    let elsewhere = found.is_some_and(|peer| {
        peer.is_alive() && !peer.noaddr && peer.address.ip != entry.ip.as_str()
    });
    if elsewhere && let Some(sender) = nodes.get_mut_transient(sender) {
        sender.address_hint = Some(entry.node);
    }
}

/// Copies the last-pong time from a gossip entry to the node that the entry describes. This
/// postpones the next ping to that node. Does nothing if the node may be failing.
pub(crate) fn apply_pong_time(nodes: &mut NodeTable, cx: &Context, entry: &GossipEntry) {
    let failing = entry.flags.intersects(NodeFlags::PFAIL | NodeFlags::FAIL);
    let Some(at) = cx.instant_of(entry.pong_received).filter(|_| !failing) else {
        return;
    };
    let Some(peer) = nodes.get(&entry.node) else {
        return;
    };
    // Ignore the gossiped pong time if the roster extension already supplies a more precise
    // last-seen time for this peer. `pong_received` must then count only direct pongs, because the
    // periodic random ping picks the peer with the oldest one.
    if peer.supports_rosters && cx.config.rosters {
        return;
    }
    let suspected = peer.ping_sent.is_some() || !peer.reports.is_empty();
    if !suspected && peer.pong_received.is_none_or(|pong| pong < at) {
        nodes.set_pong(&entry.node, at);
    }
}

/// Returns a node's new address if the gossip `entry` shows that the node has moved. A node has
/// moved if this node cannot reach it, but `entry` reports it as alive at a different address.
pub(crate) fn other_address(nodes: &NodeTable, entry: &GossipEntry) -> Option<Address> {
    let bad = NodeFlags::PFAIL | NodeFlags::FAIL | NodeFlags::NOADDR;
    let peer = nodes.get(&entry.node)?;
    let missed = !peer.is_alive() || peer.noaddr;
    if !missed || entry.flags.intersects(bad) {
        return None;
    }
    let (address, known) = (address_of(entry), &peer.address);
    let moved =
        known.ip != address.ip || known.port != address.port || known.bus_port != address.bus_port;
    (moved && address.is_dialable()).then_some(address)
}

/// Adds a node discovered through gossip, unless it is blacklisted or has no usable address.
pub(crate) fn add_node(
    nodes: &mut NodeTable,
    blacklist: &Blacklist,
    cx: &mut Context,
    entry: &GossipEntry,
) {
    let address = address_of(entry);
    let unusable = NodeFlags::NOADDR | NodeFlags::HANDSHAKE;
    if entry.flags.intersects(unusable)
        || !address.is_dialable()
        || blacklist.contains(&entry.node, cx.now.instant)
        || !nodes.has_room(cx)
    {
        return;
    }
    let mut peer = cx.blank_peer(entry.node);
    peer.address = address;
    peer.role = role_of(entry.flags);
    peer.nofailover = entry.flags.contains(NodeFlags::NOFAILOVER);
    peer.accepts_all_extensions = entry.flags.contains(NodeFlags::EXTENSIONS);
    peer.migrate_to = peer.is_primary() && entry.flags.contains(NodeFlags::MIGRATE_TO);
    peer.liveness = if entry.flags.contains(NodeFlags::FAIL) {
        Liveness::Failed { since: None }
    } else if entry.flags.contains(NodeFlags::PFAIL) {
        Liveness::Suspected
    } else {
        Liveness::Alive
    };
    if nodes.insert(peer) {
        cx.out.event(Event::NodeAdded(entry.node));
        cx.out.cluster_changed();
    }
}

fn address_of(entry: &GossipEntry) -> Address {
    Address {
        ip: String::from(entry.ip.as_str()),
        port: entry.port,
        other_port: entry.pport,
        bus_port: entry.cport,
    }
}

pub(crate) fn apply_extensions(cluster: &mut Cluster, header: &Header, extensions: &[Extension]) {
    let sender = &header.sender;
    for extension in extensions {
        if let Extension::ForgottenNode { node, ttl_secs } = extension {
            handle_forgotten(cluster, sender, node, *ttl_secs);
        }
    }
    let Cluster {
        cx,
        nodes,
        slots,
        rosters,
        ..
    } = cluster;
    apply_names(nodes, cx, header, extensions);
    apply_client_info(nodes, cx, header, extensions);
    for extension in extensions {
        if let Extension::Roster(roster) = extension {
            rosters.receive(nodes, slots, cx, header, roster);
        }
    }
}

/// Stores the sender's hostname, node name and shard ID from the extensions of a heartbeat. If the
/// heartbeat includes a shard ID, a name that it omits is cleared.
fn apply_names(nodes: &mut NodeTable, cx: &mut Context, header: &Header, extensions: &[Extension]) {
    let sender = &header.sender;
    let mut names: [&str; 2] = [""; 2];
    let mut announced = None;
    for extension in extensions {
        match extension {
            Extension::Hostname(name) => names[0] = name.as_str(),
            Extension::HumanNodename(name) => names[1] = name.as_str(),
            Extension::ShardId(id) => announced = Some(*id),
            _ => {}
        }
    }
    // Update only the hostname if the heartbeat has no shard ID. Such a sender omits all other
    // extensions, for example because it does not know yet which ones this node supports. A missing
    // name then does not mean that the name was cleared.
    let names = if announced.is_some() {
        &names
    } else {
        &names[..1]
    };
    let shard = announced.or_else(|| Some(nodes.get(&nodes.get(sender)?.primary?)?.shard));
    // This node's primary can announce that it has joined another shard before this node is able to
    // follow. With that shard's ID, this node would then mistake the move for a failover.
    let is_demoted_primary = nodes.me().primary == Some(*sender) && header.primary.is_some();
    let shard = shard.filter(|_| !is_demoted_primary);
    let Some(peer) = nodes.get_mut_transient(sender) else {
        return;
    };
    let mut is_changed = false;
    let fields = [&mut peer.hostname, &mut peer.human_name];
    for (field, name) in fields.into_iter().zip(names) {
        if !is_same_name(field, name) {
            *field = String::from(*name);
            is_changed = true;
            cx.out.view();
        }
    }
    let was_announced = peer.shard_announced;
    peer.shard_announced |= announced.is_some();
    if let Some(shard) = shard.filter(|shard| *shard != peer.shard) {
        peer.shard = shard;
        is_changed = true;
    }
    let (shard, primary) = (peer.shard, peer.primary);
    if is_changed {
        nodes.mark_dirty(sender);
        cx.out.save();
    }
    // If the sender's primary has not announced a shard ID, give it the sender's. That primary may
    // be down permanently and never announce one. If it announces one later, that ID replaces the
    // copy.
    let primary = primary.filter(|_| announced.is_some() && (is_changed || !was_announced));
    let primary = primary.filter(|id| nodes.get(id).is_some_and(|peer| !peer.shard_announced));
    if let Some(primary) = primary.and_then(|primary| nodes.get_mut(&primary)) {
        (primary.shard, primary.shard_announced) = (shard, true);
        cx.out.save();
    }
    // If this node is a replica of the sender, adopt the sender's shard ID.
    let me = nodes.me();
    if me.primary == Some(*sender) && me.shard != shard {
        nodes.me_mut().shard = shard;
        cx.out.save();
    }
}

/// Stores the sender's [`ClientInfo`], and clears the values that the heartbeat omits. Ignores a
/// heartbeat without a shard ID, because its sender did not send its full set of extensions.
fn apply_client_info(
    nodes: &mut NodeTable,
    cx: &mut Context,
    header: &Header,
    extensions: &[Extension],
) {
    let is_shard_id = |extension| matches!(extension, &Extension::ShardId(_));
    if !extensions.iter().any(is_shard_id) {
        return;
    }
    let info = ClientInfo::from_heartbeat(header, extensions);
    let peer = nodes.get_mut_transient(&header.sender);
    if let Some(peer) = peer.filter(|peer| !info.is_stored_in(peer)) {
        info.store_in(peer);
        nodes.mark_dirty(&header.sender);
        cx.out.save();
        cx.out.view();
    }
}

/// Handles a FORGOTTEN_NODE extension, which spreads a `CLUSTER FORGET`, by removing and
/// blacklisting `node`.
///
/// Does nothing in these cases:
///
/// - `node` is unknown.
/// - `node` is the sender, this node or this node's primary.
/// - `node` has rejoined through a handshake with this node since the `CLUSTER FORGET`. The other
///   members rediscover it once their blacklist entries expire.
fn handle_forgotten(cluster: &mut Cluster, sender: &NodeId, node: &NodeId, ttl_secs: u64) {
    let Cluster {
        cx,
        nodes,
        slots,
        blacklist,
        ..
    } = cluster;
    let me = nodes.me();
    let is_recorded = !slots.follows_gossip() && (slots.has_slots(node) || slots.is_voter(node));
    let is_protected = *node == me.id || Some(*node) == me.primary || node == sender || is_recorded;
    let Some(peer) = nodes.known(node).filter(|_| !is_protected && ttl_secs > 0) else {
        return;
    };
    let timing = &cx.config.timing;
    let ttl = Duration::from_secs(ttl_secs).min(timing.blacklist_ttl_max);
    let ago = timing.blacklist_ttl.saturating_sub(ttl);
    if peer.met.is_some_and(|met| met + ago > cx.now.instant) {
        return;
    }
    blacklist.add(*node, cx.now.instant, ttl);
    cluster.remove(node);
    cluster.cx.out.notice(Notice::ForgottenByPeer {
        node: *node,
        told_by: *sender,
    });
}

#[cfg(test)]
mod tests {
    use shoal_slots::Now;

    use super::*;
    use crate::{Config, Gossip};

    #[test]
    fn first_ping_to_a_peer_omits_gossip_about_other_nodes_in_a_large_cluster() {
        for (count, named) in [(LARGE_CLUSTER - 1, ENTRIES_MIN), (LARGE_CLUSTER, 0)] {
            let mut cluster = Gossip::new(Config::new(1, 2), 1, Now::default()).cluster;
            let mut receiver = None;
            while cluster.nodes.len() < count {
                let id = NodeId::random(&mut cluster.cx.rng);
                cluster.nodes.insert(cluster.cx.blank_peer(id));
                (cluster.links).connect(&mut cluster.nodes, &mut cluster.cx, &id);
                receiver = Some(id);
            }
            assert_eq!(select(&mut cluster, receiver).len(), named);
        }
    }
}
