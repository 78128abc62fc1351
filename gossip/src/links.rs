//! The connections of the bus: whose they are, what waits on them, and what was said on them.
//!
//! Nodes and links name each other by id, never by reference, and both ends of that are written here only, so whatever a
//! packet makes us forget, nothing dangles.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::hash::BuildHasher;

use bytes::Bytes;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use shoal_prefetch::prefetch;
use shoal_slots::{ClusterAuth, Instant, NodeId, Now, UnixMillis};

use crate::auth::{Acquaintance, Belief};
use crate::context::Context;
use crate::event::{Event, LinkId};
use crate::nodes::NodeTable;
use crate::notice::Notice;
use crate::peer::Peer;
use crate::wire::Header;

/// A connection as `CLUSTER LINKS` shows it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct LinkInfo {
    /// Which connection.
    pub link: LinkId,
    /// The node at the other end.
    pub node: NodeId,
    /// We opened it (`to`), or the node did (`from`).
    pub outbound: bool,
    /// Unix milliseconds.
    pub created: u64,
    /// Bytes waiting to be sent.
    pub send_buffer: u64,
}

/// Which of the two connections between this node and another one.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum LinkDirection {
    /// The one that the other node opened.
    From,
    /// The one that this node opened.
    To,
    /// Both.
    All,
}

/// One connection.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    /// Whose it is. An outbound link always has an owner; an inbound one gets it with the first packet of
    /// a known sender.
    peer: Option<NodeId>,
    /// The address of the other side (of inbound links).
    peer_ip: String,
    /// Our own address on it; empty until it is established.
    local_ip: String,
    created: Instant,
    /// The same in milliseconds since 1970, kept because the two clocks drift: it names the link to operators.
    created_unix: UnixMillis,
    connected: bool,
    /// Bytes waiting in the driver's output queue.
    send_buffer: u64,
    /// Strange things about the other side that were reported.
    reported: Reported,
    /// What both sides have proven to each other.
    acquaintance: Acquaintance,
    /// What we said first, until something is heard.
    first_word: FirstWord,
}

/// What is reported once for each connection.
#[derive(Clone, Copy, Debug, Default)]
struct Reported {
    own_id: bool,
    foreign: bool,
    unproven: bool,
}

/// By what we say first we know ourselves, if a connection that we open leads back to us.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum FirstWord {
    #[default]
    Unsaid,
    /// A digest of the packet.
    Said(u64),
    Answered,
}

impl FirstWord {
    fn of(packet: &[u8]) -> Self {
        Self::Said(foldhash::quality::FixedState::default().hash_one(packet))
    }
}

impl Link {
    fn new(peer: Option<NodeId>, now: Now) -> Self {
        Self {
            peer,
            peer_ip: String::new(),
            local_ip: String::new(),
            created: now.instant,
            created_unix: now.unix(),
            connected: false,
            send_buffer: 0,
            reported: Reported::default(),
            acquaintance: Acquaintance::default(),
            first_word: FirstWord::Unsaid,
        }
    }

    pub(crate) const fn peer(&self) -> Option<NodeId> {
        self.peer
    }

    pub(crate) fn prefetch_addresses(&self) {
        if !self.peer_ip.is_empty() {
            prefetch(self.peer_ip.as_ptr());
        }
    }

    pub(crate) const fn created(&self) -> Instant {
        self.created
    }

    pub(crate) const fn send_buffer(&self) -> u64 {
        self.send_buffer
    }

    /// Whether the other side has shown that it has the cluster's secret.
    pub(crate) const fn is_proven(&self) -> bool {
        self.acquaintance.is_proven()
    }
}

/// All connections, and the source of outbound ids.
#[derive(Clone, Debug, Default)]
pub(crate) struct LinkTable {
    /// Each packet looks its link up several times. What depends on an order goes through [`Self::ids`].
    links: HashMap<LinkId, Box<Link>, FixedState>,
    last: u64,
    inbound: usize,
    /// What waits on all of them.
    waiting: u64,
}

impl LinkTable {
    pub(crate) fn get(&self, id: LinkId) -> Option<&Link> {
        self.links.get(&id).map(|link| &**link)
    }

    /// Whether packets can be sent on it.
    pub(crate) fn is_connected(&self, id: LinkId) -> bool {
        self.get(id).is_some_and(|link| link.connected)
    }

    /// Whose it is.
    pub(crate) fn peer_of(&self, id: LinkId) -> Option<NodeId> {
        self.get(id)?.peer
    }

    /// The connection that we opened to a node, if it stands.
    pub(crate) fn connected_to(&self, peer: &Peer) -> Option<LinkId> {
        peer.outbound.filter(|link| self.is_connected(*link))
    }

    /// Asks for a connection to a node; its id was never used before.
    pub(crate) fn connect(&mut self, nodes: &mut NodeTable, cx: &mut Context, node: &NodeId) {
        let Some(peer) = nodes.contact_mut(node) else {
            return;
        };
        self.last = (self.last + 1) & !LinkId::INBOUND;
        let link = LinkId(self.last);
        let entry = Link::new(Some(*node), cx.now);
        self.links.insert(link, Box::new(entry));
        peer.outbound = Some(link);
        peer.redial.take_turn();
        let (ip, port) = (peer.address.ip.clone(), peer.address.bus_port);
        cx.out.event(Event::Connect { link, ip, port });
    }

    /// Another node has connected to us. Its connection is closed if there are too many.
    pub(crate) fn accept(
        &mut self,
        cx: &mut Context,
        id: LinkId,
        peer_ip: String,
        local_ip: String,
    ) {
        if self.links.contains_key(&id) {
            return;
        }
        if !id.is_inbound() || self.inbound >= cx.config.limits.inbound_links_max {
            cx.out.event(Event::Close { link: id });
            return;
        }
        self.inbound += 1;
        let link = Link {
            peer_ip,
            local_ip,
            connected: true,
            first_word: FirstWord::Answered,
            ..Link::new(None, cx.now)
        };
        self.links.insert(id, Box::new(link));
    }

    /// A connection that was asked for stands. The node at its other end.
    pub(crate) fn establish(&mut self, id: LinkId, local_ip: String) -> Option<NodeId> {
        let link = self.links.get_mut(&id).filter(|link| !link.connected)?;
        link.connected = true;
        link.local_ip = local_ip;
        link.peer
    }

    /// So many bytes wait in the driver's output queue of this link. The node at its other end.
    pub(crate) fn set_send_buffer(&mut self, id: LinkId, bytes: u64) -> Option<NodeId> {
        let link = self.links.get_mut(&id)?;
        self.waiting = (self.waiting - link.send_buffer).saturating_add(bytes);
        link.send_buffer = bytes;
        link.peer
    }

    /// The driver says that a link is gone, or we close it: its node does not name it any more.
    pub(crate) fn forget(
        &mut self,
        nodes: &mut NodeTable,
        now: Instant,
        id: LinkId,
    ) -> Option<Link> {
        let link = self.remove(id)?;
        if let Some(peer) = link.peer.and_then(|peer| nodes.contact_mut(&peer)) {
            let named = match id.is_inbound() {
                true => &mut peer.inbound,
                false => &mut peer.outbound,
            };
            named.take_if(|named| *named == id);
            let node = peer.id;
            nodes.look_at(&node, now);
            if link.connected && !id.is_inbound() {
                nodes.touch(&node);
            }
        }
        Some(link)
    }

    pub(crate) fn close(&mut self, nodes: &mut NodeTable, cx: &mut Context, link: LinkId) {
        if self.forget(nodes, cx.now.instant, link).is_some() {
            cx.out.event(Event::Close { link });
        }
    }

    /// Closes the connections of a node that has left the table.
    pub(crate) fn close_all_of(&mut self, gone: &Peer, cx: &mut Context) {
        for link in gone.links() {
            self.remove(link);
            cx.out.event(Event::Close { link });
        }
    }

    fn remove(&mut self, id: LinkId) -> Option<Link> {
        let link = self.links.remove(&id)?;
        self.waiting -= link.send_buffer;
        self.inbound -= usize::from(id.is_inbound());
        Some(*link)
    }

    /// The known node that a packet comes from. On an outbound link only the node that we dialled may speak (a
    /// handshake may turn out to be any); an inbound link belongs to the node that spoke last.
    pub(crate) fn sender_of(
        &mut self,
        nodes: &mut NodeTable,
        cx: &mut Context,
        link: LinkId,
        header: &Header,
    ) -> Option<NodeId> {
        let owner = self.get(link)?.peer;
        let sender = nodes.known(&header.sender)?.id;
        if link.is_inbound() {
            if owner != Some(sender) {
                self.attach(nodes, cx, link, sender);
            }
            return Some(sender);
        }
        let owner = nodes.get(&owner?)?;
        (owner.handshake || owner.id == sender).then_some(sender)
    }

    /// Makes an inbound link the one of its sender; the one it had before is closed.
    fn attach(&mut self, nodes: &mut NodeTable, cx: &mut Context, id: LinkId, sender: NodeId) {
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        let before = link.peer.replace(sender);
        if let Some(before) = before.and_then(|before| nodes.contact_mut(&before)) {
            before.inbound = None;
        }
        let peer = nodes.contact_mut(&sender);
        if let Some(old) = peer.and_then(|peer| peer.inbound.replace(id)) {
            self.remove(old);
            cx.out.event(Event::Close { link: old });
        }
    }

    /// The node at the other end of these has got its name.
    pub(crate) fn rename(&mut self, peer: &Peer) {
        for link in peer.links() {
            if let Some(link) = self.links.get_mut(&link) {
                link.peer = Some(peer.id);
            }
        }
    }

    /// The address of the other side of a link.
    pub(crate) fn address_behind(&self, nodes: &NodeTable, id: LinkId) -> String {
        let Some(link) = self.get(id) else {
            return String::new();
        };
        if id.is_inbound() {
            return link.peer_ip.clone();
        }
        let peer = link.peer.and_then(|peer| nodes.get(&peer));
        peer.map(|peer| peer.address.ip.clone()).unwrap_or_default()
    }

    /// Our own address on a link, if it is known.
    pub(crate) fn own_address_on(&self, id: LinkId) -> Option<&str> {
        let ip = self.get(id)?.local_ip.as_str();
        (!ip.is_empty()).then_some(ip)
    }

    /// Where a node of the table has reached us or, if none has, where we speak to one from. Empty without any connection.
    pub(crate) fn own_ip(&self) -> String {
        let known = |link: &Link| link.peer.is_some() && !link.local_ip.is_empty();
        // Those that others opened come last.
        let latest = self
            .links
            .iter()
            .filter(|(_, link)| known(link))
            .max_by_key(|(id, _)| **id);
        latest
            .map(|(_, link)| link.local_ip.clone())
            .unwrap_or_default()
    }

    /// A packet goes out. What is to be sent.
    pub(crate) fn seal(&mut self, cx: &mut Context, id: LinkId, packet: Bytes) -> Bytes {
        let Some(link) = self.links.get_mut(&id) else {
            return packet;
        };
        let packet = link.acquaintance.seal(cx, id, &link.local_ip, packet);
        if link.first_word == FirstWord::Unsaid {
            link.first_word = FirstWord::of(&packet);
        }
        packet
    }

    /// How far a packet is to be believed. Asked before anything of it is read.
    pub(crate) fn judge(
        &mut self,
        nodes: &NodeTable,
        cx: &mut Context,
        id: LinkId,
        packet: &[u8],
    ) -> Belief {
        let auth = &cx.config.auth;
        if auth.mode == ClusterAuth::Off {
            return Belief::Full;
        }
        let Some(link) = self.links.get_mut(&id) else {
            return Belief::None;
        };
        let known = &mut link.acquaintance;
        let belief = known.judge(&auth.secrets, nodes.me().id, id, packet);
        let is_required = auth.mode == ClusterAuth::Require;
        if belief == Belief::None && !core::mem::replace(&mut link.reported.unproven, true) {
            let ip = self.address_behind(nodes, id);
            cx.out.notice(Notice::Unproven { ip });
        }
        match is_required {
            true => belief,
            false => Belief::Full,
        }
    }

    /// Whether we have to say the first word again, now that it counts. Not before it is sure that the node which we dialled has answered:
    /// else a machine in between could take to one node what we say to another one.
    pub(crate) fn take_unheard(&mut self, id: LinkId, sender: NodeId) -> bool {
        let link = self.links.get_mut(&id);
        let link = link.filter(|link| link.peer == Some(sender));
        link.is_some_and(|link| link.acquaintance.take_unheard())
    }

    /// A packet has come. If it is what we have just said on a connection of ours, that leads back to us: which one it is. Another node
    /// that uses our id says other things.
    pub(crate) fn hear(&mut self, me: NodeId, id: LinkId, packet: &[u8]) -> Option<LinkId> {
        if !id.is_inbound() {
            self.links.get_mut(&id)?.first_word = FirstWord::Answered;
            return None;
        }
        Header::speaker(packet).filter(|(sender, _)| *sender == me)?;
        let word = FirstWord::of(packet);
        let links = self
            .links
            .iter()
            .filter(|(_, link)| link.first_word == word);
        links.map(|(id, _)| *id).min()
    }

    /// Another node uses our id: it has a copy of our nodes.conf, or forges packets.
    pub(crate) fn report_own_id(&mut self, nodes: &NodeTable, cx: &mut Context, id: LinkId) {
        let ip = self.address_behind(nodes, id);
        if let Some(link) = self.links.get_mut(&id)
            && !core::mem::replace(&mut link.reported.own_id, true)
        {
            cx.out.event(Event::OwnIdSeen { ip });
        }
    }

    /// A node of another cluster speaks.
    pub(crate) fn report_foreign(
        &mut self,
        nodes: &NodeTable,
        cx: &mut Context,
        id: LinkId,
        node: NodeId,
    ) {
        let ip = self.address_behind(nodes, id);
        if let Some(link) = self.links.get_mut(&id)
            && !core::mem::replace(&mut link.reported.foreign, true)
        {
            cx.out.notice(Notice::KeptOut { node, ip });
        }
    }

    /// How it is shown to operators, if its node is known.
    pub(crate) fn info(&self, id: LinkId) -> Option<LinkInfo> {
        let link = self.get(id)?;
        Some(LinkInfo {
            link: id,
            node: link.peer?,
            outbound: !id.is_inbound(),
            created: u64::try_from(link.created_unix.0).unwrap_or_default(),
            send_buffer: link.send_buffer,
        })
    }

    pub(crate) const fn waiting(&self) -> u64 {
        self.waiting
    }

    /// In bytes. The places of the table are small beside what they lead to.
    pub(crate) fn memory(&self) -> u64 {
        self.waiting + (self.links.len() * size_of::<Link>()) as u64
    }

    /// All ids, those of outbound links first.
    pub(crate) fn ids(&self) -> impl Iterator<Item = LinkId> {
        let mut ids: Vec<LinkId> = self.links.keys().copied().collect();
        ids.sort_unstable();
        ids.into_iter()
    }

    /// Links and nodes name each other.
    pub(crate) fn check(&self, nodes: &NodeTable) {
        for peer in nodes.iter() {
            for link in peer.links() {
                debug_assert_eq!(self.peer_of(link), Some(peer.id));
            }
        }
        for (id, link) in &self.links {
            let Some(peer) = link.peer.and_then(|peer| nodes.get(&peer)) else {
                debug_assert!(id.is_inbound() && link.peer.is_none());
                continue;
            };
            let named = match id.is_inbound() {
                true => peer.inbound,
                false => peer.outbound,
            };
            debug_assert_eq!(named, Some(*id));
        }
    }
}
