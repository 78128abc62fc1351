//! What nodes say about others (gossip entries) and add about themselves (extensions): chosen for the packets that we
//! send, and read from those of known nodes.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use shoal_prefetch::prefetch_all;
use shoal_slots::NodeId;

use crate::blacklist::Blacklist;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::handshake::role_of;
use crate::node_status::Standing;
use crate::nodes::NodeTable;
use crate::notice::Notice;
use crate::peer::{Address, Liveness, Peer, is_same_name};
use crate::rosters::LONG;
use crate::slot_table::SlotTable;
use crate::wire::{Extension, GossipEntry, Header, IpText, NodeFlags};

/// A heartbeat carries news about at least this many nodes, if there are so many.
const NEWS_MIN: usize = 3;

/// ... and about this part of the table.
const NEWS_PART: usize = 10;

/// How many draws are made for each wanted entry before we make do with fewer.
const DRAWS_PER_ENTRY: usize = 3;

/// Which nodes to tell of: a random part of the table, and all that we doubt, so that reports on failing
/// nodes reach every node fast. Never us or the receiver, who know better.
pub(crate) fn select(cluster: &mut Cluster, receiver: Option<NodeId>) -> Vec<GossipEntry> {
    let Cluster {
        cx, nodes, slots, ..
    } = cluster;
    let peer = receiver.and_then(|id| nodes.get(&id));
    // A roster says the same in less room, unless there are nodes to get to know.
    let brief = cluster.rosters.tables_agree(cx)
        && peer.is_some_and(|peer| cx.config.rosters && peer.reads_rosters);
    let total = nodes.len();
    let mut fresh = total.saturating_sub(2);
    // A node that has not spoken yet may be one of us: all the rest can wait until it has answered. When a large cluster starts,
    // all ask all.
    let unheard = peer.is_some_and(|peer| !peer.handshake && peer.data_received.is_none());
    let wanted = match brief {
        false if unheard && total >= LONG => 0,
        false if unheard => NEWS_MIN,
        // Voters that have believed us in a doubt must hear when it is over.
        true if cluster.detector.has_doubted_lately(nodes, cx) => NEWS_MIN,
        // So the nodes of a shard hear a little of servers that write no rosters, too.
        true if peer.is_some_and(|peer| nodes.is_mate(peer)) => NEWS_MIN,
        true => 0,
        false => NEWS_MIN.max(total / NEWS_PART),
    };
    let wanted = wanted.min(fresh);
    let mut news = Vec::with_capacity(wanted + nodes.standings().count(Standing::Doubted));
    let mut drawn = BTreeSet::new();
    for _ in 0..wanted * DRAWS_PER_ENTRY {
        if news.len() >= wanted || fresh == 0 {
            break;
        }
        let Some(peer) = nodes.draw(&mut cx.rng) else {
            break;
        };
        let skipped = peer.id == nodes.me().id || Some(peer.id) == receiver || peer.is_suspected();
        if skipped || drawn.contains(&peer.id) {
            continue;
        }
        fresh -= 1;
        if is_newsworthy(slots, peer) {
            drawn.insert(peer.id);
            news.push(entry_about(nodes, cx, peer));
        }
    }
    // Before the suspected nodes, because older versions answer only the first NOADDR entry.
    let asked = brief.then(|| cluster.lost.next(nodes)).flatten();
    news.extend(asked.map(|lost| entry_about(nodes, cx, lost)));
    add_doubted(nodes, cx, asked.map(|lost| lost.id), &mut news);
    set_right(nodes, slots, cx, receiver, &mut news);
    news
}

/// Appends the nodes in PFAIL, except `listed`. If there are more than fit into a packet, each
/// packet starts at a random one.
fn add_doubted(
    nodes: &NodeTable,
    cx: &mut Context,
    listed: Option<NodeId>,
    news: &mut Vec<GossipEntry>,
) {
    let most = cx.config.limits.doubts_max;
    let start = match nodes.standings().count(Standing::Doubted) > most {
        true => NodeId::random(&mut cx.rng),
        false => nodes.me().id,
    };
    let doubted = nodes.standing(Standing::Doubted, &start);
    doubted.take(most).for_each(prefetch_all);
    let doubted = nodes.standing(Standing::Doubted, &start);
    let named = doubted.filter(|peer| !peer.handshake && Some(peer.id) != listed);
    news.extend(named.take(most).map(|peer| entry_about(nodes, cx, peer)));
}

/// Tells the receiver where a node is that it looks for in the wrong place, or has asked for.
fn set_right(
    nodes: &mut NodeTable,
    slots: &SlotTable,
    cx: &Context,
    receiver: Option<NodeId>,
    news: &mut Vec<GossipEntry>,
) {
    let receiver = receiver.and_then(|id| nodes.contact_mut(&id));
    let missed = receiver.and_then(|peer| peer.misled.take());
    let missed = missed.and_then(|id| nodes.get(&id));
    if let Some(peer) = missed.filter(|peer| peer.is_alive() && is_newsworthy(slots, peer)) {
        news.retain(|entry| entry.node != peer.id);
        news.push(entry_about(nodes, cx, peer));
    }
}

fn is_newsworthy(slots: &SlotTable, peer: &Peer) -> bool {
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

/// The sender asks where a member is ([`crate::lost`]). If that member answers our pings, our next packet tells its address.
pub(crate) fn note_question(nodes: &mut NodeTable, sender: &NodeId, gossip: &[GossipEntry]) {
    let is_question = |entry: &&GossipEntry| entry.flags.contains(NodeFlags::NOADDR);
    let asked = gossip.iter().filter(is_question);
    let mut known = asked.filter_map(|entry| nodes.known(&entry.node));
    let found = known.find(|peer| peer.outbound.is_some() && peer.ping_sent.is_none());
    if let Some(found) = found.map(|peer| peer.id)
        && let Some(sender) = nodes.contact_mut(sender)
    {
        sender.misled = Some(found);
    }
}

/// Another node misses one at another address than that where we reach it. Our next packet tells.
pub(crate) fn note_misled(nodes: &mut NodeTable, sender: &NodeId, entry: &GossipEntry) {
    if !entry.flags.intersects(NodeFlags::PFAIL | NodeFlags::FAIL) {
        return;
    }
    let found = nodes.get(&entry.node);
    let elsewhere = found.is_some_and(|peer| {
        peer.is_alive() && !peer.noaddr && peer.address.ip != entry.ip.as_str()
    });
    if elsewhere && let Some(sender) = nodes.contact_mut(sender) {
        sender.misled = Some(entry.node);
    }
}

/// A node that answers others needs no ping of ours: their pong counts, unless we doubt the node.
pub(crate) fn take_pong_time(nodes: &mut NodeTable, cx: &Context, entry: &GossipEntry) {
    let failing = entry.flags.intersects(NodeFlags::PFAIL | NodeFlags::FAIL);
    let Some(at) = cx.instant_of(entry.pong_received).filter(|_| !failing) else {
        return;
    };
    let Some(peer) = nodes.get(&entry.node) else {
        return;
    };
    // A roster has said so more exactly, and the node that we asked longest ago is the next that we ask.
    if peer.reads_rosters && cx.config.rosters {
        return;
    }
    let doubted = peer.ping_sent.is_some() || !peer.reports.is_empty();
    if !doubted && peer.pong_received.is_none_or(|pong| pong < at) {
        nodes.set_pong(&entry.node, at);
    }
}

/// A node that we cannot reach is reported alive elsewhere: where to try.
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

/// A node that a known peer knows, we know too, unless it was forgotten on purpose.
pub(crate) fn add_node(
    nodes: &mut NodeTable,
    blacklist: &Blacklist,
    cx: &mut Context,
    entry: &GossipEntry,
) {
    let address = address_of(entry);
    let nameless = NodeFlags::NOADDR | NodeFlags::HANDSHAKE;
    if entry.flags.intersects(nameless)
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
    peer.reads_extensions = entry.flags.contains(NodeFlags::EXTENSIONS);
    peer.migrate_to = peer.is_primary() && entry.flags.contains(NodeFlags::MIGRATE_TO);
    peer.liveness = if entry.flags.contains(NodeFlags::FAIL) {
        Liveness::Failed { since: None }
    } else if entry.flags.contains(NodeFlags::PFAIL) {
        Liveness::Suspected
    } else {
        Liveness::Alive
    };
    if nodes.insert(peer) {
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

/// Reads the extensions of a known sender.
pub(crate) fn take_extensions(cluster: &mut Cluster, header: &Header, extensions: &[Extension]) {
    let sender = &header.sender;
    for extension in extensions {
        if let Extension::ForgottenNode { node, ttl_secs } = extension {
            take_forgotten(cluster, sender, node, *ttl_secs);
        }
    }
    let Cluster {
        cx,
        nodes,
        slots,
        rosters,
        ..
    } = cluster;
    take_names(nodes, cx, sender, extensions);
    for extension in extensions {
        if let Extension::Roster(roster) = extension {
            rosters.take(nodes, slots, cx, header, roster);
        }
    }
}

/// What a node does not mention it does not have, if it told all that it could.
fn take_names(nodes: &mut NodeTable, cx: &mut Context, sender: &NodeId, extensions: &[Extension]) {
    let mut names: [&str; 4] = [""; 4];
    let mut told = None;
    for extension in extensions {
        match extension {
            Extension::Hostname(name) => names[0] = name.as_str(),
            Extension::HumanNodename(name) => names[1] = name.as_str(),
            Extension::ClientIpv4(name) => names[2] = name.as_str(),
            Extension::ClientIpv6(name) => names[3] = name.as_str(),
            Extension::ShardId(id) => told = Some(*id),
            _ => {}
        }
    }
    // A peer that does not know yet what we understand tells its host name only.
    let names = if told.is_some() { &names } else { &names[..1] };
    let shard = told.or_else(|| Some(nodes.get(&nodes.get(sender)?.primary?)?.shard));
    let Some(peer) = nodes.contact_mut(sender) else {
        return;
    };
    let mut is_changed = false;
    let fields = [
        &mut peer.hostname,
        &mut peer.human_name,
        &mut peer.client_ipv4,
        &mut peer.client_ipv6,
    ];
    for (field, name) in fields.into_iter().zip(names) {
        if !is_same_name(field, name) {
            *field = String::from(*name);
            is_changed = true;
            cx.out.view();
        }
    }
    let was_told = peer.shard_told;
    peer.shard_told |= told.is_some();
    if let Some(shard) = shard.filter(|shard| *shard != peer.shard) {
        peer.shard = shard;
        is_changed = true;
    }
    let (shard, primary) = (peer.shard, peer.primary);
    if is_changed {
        nodes.touch(sender);
        cx.out.save();
    }
    // A primary that never told its shard is of that of its replicas: it may be gone for good. The first of them counts, until it speaks
    // itself.
    let primary = primary.filter(|_| told.is_some() && (is_changed || !was_told));
    let primary = primary.filter(|id| nodes.get(id).is_some_and(|peer| !peer.shard_told));
    if let Some(primary) = primary.and_then(|primary| nodes.get_mut(&primary)) {
        (primary.shard, primary.shard_told) = (shard, true);
        cx.out.save();
    }
    // A replica is of its primary's shard, whatever it said before it became one. The same goes for us.
    let me = nodes.me();
    if me.primary == Some(*sender) && me.shard != shard {
        nodes.me_mut().shard = shard;
        cx.out.save();
    }
}

/// A peer forgot a node and tells all others. It cannot make us forget itself (it is right here), us, or
/// the primary that we replicate; a node that we do not know is not worth a note. A node that was met after it was
/// forgotten is wanted again: all others hear of it from us when the time is over.
fn take_forgotten(cluster: &mut Cluster, sender: &NodeId, node: &NodeId, ttl_secs: u64) {
    let Cluster {
        cx,
        nodes,
        blacklist,
        ..
    } = cluster;
    let me = nodes.me();
    let spared = *node == me.id || Some(*node) == me.primary || node == sender;
    let Some(peer) = nodes.known(node).filter(|_| !spared && ttl_secs > 0) else {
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
    fn a_first_ping_names_other_nodes_in_small_clusters_only() {
        for (count, named) in [(LONG - 1, NEWS_MIN), (LONG, 0)] {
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
