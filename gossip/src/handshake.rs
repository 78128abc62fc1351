//! MEET until the name is known, who may join, and what addresses turn out to be.
//!
//! A handshake is a node of the table under a random name. It is dialled like any other node; the first
//! PING, PONG or MEET that comes back on that connection tells the real name. If that name is known
//! already, the handshake has only confirmed an address.
//!
//! Two clusters become one when an operator sends MEET to a wrong address, or when an address is given to
//! another machine; afterwards each loses the slots that the other has a greater epoch for. So a node that is not in the table
//! is kept out when it says another `cluster-name` than ours. Nodes that we know are not asked: a name may change while the
//! cluster runs. Slots say nothing: a node of our own cluster that joined and was promoted while we were cut off claims what
//! another node owns in our table, and we would never hear of it.

use alloc::format;
use alloc::string::String;

use shoal_slots::{ClusterAuth, NodeId, Role};

use crate::cluster::Cluster;
use crate::context::Context;
use crate::event::LinkId;
use crate::nodes::NodeTable;
use crate::notice::Notice;
use crate::peer::Address;
use crate::wire::{Abilities, Header, NodeFlags, kind};

/// Why a node without a name is dialled.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Errand {
    /// The operator wants it here.
    Meet,
    /// It wants us, and has sent MEET.
    MeetBack,
    /// A member may be there.
    Search,
}

/// Adds a node under a random name to be dialled. Nothing happens if a handshake with this address is
/// running, so repeated requests cost nothing; the answer to the operator is OK in any case.
pub(crate) fn start(nodes: &mut NodeTable, cx: &mut Context, address: Address, errand: Errand) {
    let (mut count, mut known) = (0, false);
    for peer in nodes.iter().filter(|peer| peer.handshake) {
        count += 1;
        known |= peer.address.ip == address.ip
            && peer.address.port == address.port
            && peer.address.bus_port == address.bus_port;
    }
    if known {
        return;
    }
    if count >= cx.config.limits.handshakes_max {
        cx.out.complain(Notice::TableFull);
        return;
    }
    if !nodes.has_room(cx) {
        return;
    }
    let name = NodeId::random(&mut cx.rng);
    let mut peer = cx.blank_peer(name);
    peer.address = address;
    peer.handshake = true;
    peer.send_meet = errand == Errand::Meet;
    peer.sought = errand == Errand::Search;
    nodes.insert(peer);
}

/// A stranger sent MEET: dial back, with PING.
pub(crate) fn meet_back(cluster: &mut Cluster, link: LinkId, header: &Header) {
    let address = address_in(cluster, link, header);
    if address.is_dialable() {
        start(
            &mut cluster.nodes,
            &mut cluster.cx,
            address,
            Errand::MeetBack,
        );
    }
}

/// A handshake that was not answered within its lifetime ends.
pub(crate) fn expire(cluster: &mut Cluster, id: &NodeId) {
    if let Some(peer) = cluster.nodes.get(id) {
        let address = format!("{}:{}", peer.address.ip, peer.address.bus_port);
        cluster.cx.out.notice(Notice::HandshakeTimedOut { address });
    }
    cluster.remove(id);
}

/// Whether the sender of a heartbeat may speak to us.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Admission {
    Granted,
    Refused,
    /// It is refused, and answered: it compares names as we do, and so can tell its operator why nothing came of MEET.
    Explained,
}

/// A heartbeat is ignored if its sender is not in the table and belongs elsewhere.
pub(crate) fn admit(cluster: &mut Cluster, kind: u16, link: LinkId, header: &Header) -> Admission {
    let Cluster {
        cx, nodes, links, ..
    } = cluster;
    let (ours, theirs) = (cx.config.cluster, header.cluster);
    let same = ours == theirs || !ours.is_named() || !theirs.is_named();
    if same || nodes.known(&header.sender).is_some() {
        return Admission::Granted;
    }
    links.report_foreign(nodes, cx, link, header.sender);
    let dialled = links.peer_of(link).filter(|_| !link.is_inbound());
    match dialled.and_then(|id| nodes.get(&id)) {
        // We asked it to join.
        Some(peer) if peer.handshake => {
            let id = peer.id;
            cluster.remove(&id);
            Admission::Refused
        }
        // It has the address of a node of ours, which is to lose it.
        Some(_) => Admission::Granted,
        None if kind == kind::PONG => Admission::Refused,
        None => Admission::Explained,
    }
}

/// Compares the node that answers on a connection that we opened with the one that we dialled. False if the packet has
/// nothing more to say.
pub(crate) fn settle_identity(
    cluster: &mut Cluster,
    kind: u16,
    link: LinkId,
    sender: Option<NodeId>,
    header: &Header,
) -> bool {
    if link.is_inbound() {
        return true;
    }
    let owner = cluster.links.peer_of(link);
    let Some(peer) = owner.and_then(|owner| cluster.nodes.get(&owner)) else {
        return false;
    };
    let (id, sought) = (peer.id, peer.sought);
    if peer.handshake {
        match sender {
            Some(_) => {
                if kind != kind::MEET {
                    update_address(cluster, link, header);
                }
                cluster.remove(&id);
            }
            None if sought => cluster.remove(&id),
            None => finish(cluster, &id, header),
        }
        return false;
    }
    if id != header.sender {
        find_by_chance(cluster, link, header);
        lose_address(cluster, &id, header.sender);
        return false;
    }
    true
}

/// The handshake node gets its real name and role. Everything else comes with its next packets.
fn finish(cluster: &mut Cluster, handshake: &NodeId, header: &Header) {
    let id = header.sender;
    if !cluster.nodes.rename(handshake, id) {
        return;
    }
    let now = cluster.cx.now.instant;
    let Some(peer) = cluster.nodes.get_mut(&id) else {
        return;
    };
    peer.handshake = false;
    peer.met = Some(now);
    peer.role = role_of(header.flags);
    peer.ping_sent = None;
    peer.data_received = Some(now);
    cluster.links.rename(peer);
    cluster.nodes.set_pong(&id, now);
    cluster.blacklist.remove(&id);
    cluster.cx.out.cluster_changed();
}

/// A node that answers in the place of another one is at home there, if we have missed it: members change places when they all get new
/// addresses.
fn find_by_chance(cluster: &mut Cluster, link: LinkId, header: &Header) {
    let found = cluster.nodes.known(&header.sender);
    if found.is_some_and(|found| cluster.links.connected_to(found).is_none()) {
        update_address(cluster, link, header);
    }
}

/// Another node answers at a node's address (it was reset, or the address was given away): we do not
/// know where the node is until another one tells.
fn lose_address(cluster: &mut Cluster, id: &NodeId, seen: NodeId) {
    let Cluster {
        cx, nodes, links, ..
    } = cluster;
    let Some(peer) = nodes.get_mut(id) else {
        return;
    };
    peer.lose_address(cx.now.instant);
    if let Some(link) = peer.outbound {
        links.close(nodes, cx, link);
    }
    let expected = *id;
    cx.out.notice(Notice::WrongId { expected, seen });
    cx.out.save();
    cx.out.view();
}

/// A connection that we opened leads back to us.
pub(crate) fn reach_myself(cluster: &mut Cluster, link: LinkId) {
    let peer = cluster.links.peer_of(link);
    let Some(peer) = peer.and_then(|peer| cluster.nodes.get(&peer)) else {
        return;
    };
    let (id, handshake) = (peer.id, peer.handshake);
    // A name may stand for all members.
    if !peer.sought {
        let address = format!("{}:{}", peer.address.ip, peer.address.bus_port);
        let node = (!handshake).then_some(id);
        let notice = Notice::ReachedMyself { address, node };
        cluster.cx.out.notice(notice);
    }
    if handshake {
        cluster.remove(&id);
    }
}

/// A known node speaks: it is where it says it is, or where its packet comes from.
pub(crate) fn update_address(cluster: &mut Cluster, link: LinkId, header: &Header) {
    let address = address_in(cluster, link, header);
    if address.is_dialable() {
        cluster.set_address(&header.sender, address);
    }
}

/// Where the sender of a packet says it is, or where the packet came from. A sender that seals packets says it always, so
/// with `cluster-auth` a machine that passes packets on does not become the sender's address.
fn address_in(cluster: &Cluster, link: LinkId, header: &Header) -> Address {
    let is_sealed = header.abilities.contains(Abilities::NAMED_SEALS);
    let is_required = cluster.cx.config.auth.mode == ClusterAuth::Require;
    let ip = match header.ip.is_empty() && !(is_sealed && is_required) {
        true => cluster.links.address_behind(&cluster.nodes, link),
        false => String::from(header.ip.as_str()),
    };
    Address {
        ip,
        port: header.port,
        other_port: header.pport,
        bus_port: header.cport,
    }
}

/// The role that flags from the wire claim. Contradictory ones make a replica, which has fewer rights.
pub(crate) fn role_of(flags: NodeFlags) -> Role {
    match flags.contains(NodeFlags::REPLICA) {
        true => Role::Replica,
        false => Role::Primary,
    }
}
