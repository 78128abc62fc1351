//! The bus connections (links): their peers, queued bytes and authentication state.
//!
//! Nodes and links refer to each other by ID, and only this module updates both directions, so
//! removing either leaves no dangling reference.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::hash::BuildHasher;

use bytes::Bytes;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use shoal_prefetch::prefetch;
use shoal_slots::{ClusterAuth, Instant, NodeId, Now, UnixMillis};

use crate::auth::{AuthResult, LinkAuth};
use crate::context::Context;
use crate::event::{Event, LinkId};
use crate::nodes::NodeTable;
use crate::notice::Notice;
use crate::peer::Peer;
use crate::wire::Header;

/// A connection as reported by `CLUSTER LINKS`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct LinkInfo {
    /// The ID of the connection.
    pub link: LinkId,
    /// The node at the other end.
    pub node: NodeId,
    /// Whether this node opened the connection (`to`), rather than the peer (`from`).
    pub outbound: bool,
    /// The creation time in Unix milliseconds.
    pub created: u64,
    /// Bytes waiting to be sent.
    pub send_buffer: u64,
}

/// Selects among the two connections between this node and a peer.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum LinkDirection {
    /// The inbound connection, opened by the peer.
    From,
    /// The outbound connection, opened by this node.
    To,
    /// Both connections.
    All,
}

#[derive(Clone, Debug)]
pub(crate) struct Link {
    /// The node at the other end. Always set on an outbound link; set on an inbound link by the
    /// first packet from a known sender.
    peer: Option<NodeId>,
    /// The remote address; set only on inbound links.
    peer_ip: String,
    /// The local address; empty until the link is established.
    local_ip: String,
    created: Instant,
    /// The creation time as Unix time. It is stored instead of derived from `created`, so that the
    /// value in `CLUSTER LINKS` does not change when the wall clock drifts.
    created_unix: UnixMillis,
    connected: bool,
    /// Bytes waiting in the driver's output queue.
    send_buffer: u64,
    reported: Reported,
    auth: LinkAuth,
    first_packet: FirstPacket,
}

/// The problems that were already logged for a connection; each is logged only once.
#[derive(Clone, Copy, Debug, Default)]
struct Reported {
    own_id: bool,
    foreign: bool,
    unauthenticated: bool,
}

/// The first packet sent on an outbound link, remembered until a reply arrives. Receiving the same
/// packet on an inbound link shows that this node has connected to itself.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum FirstPacket {
    #[default]
    Unsent,
    /// The first packet was sent and is unanswered. Holds a hash of that packet.
    Sent(u64),
    Answered,
}

impl FirstPacket {
    fn of(packet: &[u8]) -> Self {
        Self::Sent(foldhash::quality::FixedState::default().hash_one(packet))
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
            auth: LinkAuth::default(),
            first_packet: FirstPacket::Unsent,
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

    pub(crate) const fn must_resend(&self) -> bool {
        self.auth.must_resend()
    }

    pub(crate) const fn is_authenticated(&self) -> bool {
        self.auth.is_authenticated()
    }
}

/// All connections, and the counter for outbound link IDs.
#[derive(Clone, Debug, Default)]
pub(crate) struct LinkTable {
    /// The links by ID, in a hash map because each packet needs several lookups. Iteration order is
    /// arbitrary; use [`Self::ids`] where the order matters.
    links: HashMap<LinkId, Box<Link>, FixedState>,
    last: u64,
    inbound: usize,
    /// The total bytes queued on all links.
    queued_bytes: u64,
}

impl LinkTable {
    pub(crate) fn get(&self, id: LinkId) -> Option<&Link> {
        self.links.get(&id).map(|link| &**link)
    }

    pub(crate) fn is_connected(&self, id: LinkId) -> bool {
        self.get(id).is_some_and(|link| link.connected)
    }

    pub(crate) fn peer_of(&self, id: LinkId) -> Option<NodeId> {
        self.get(id)?.peer
    }

    pub(crate) fn connected_to(&self, peer: &Peer) -> Option<LinkId> {
        peer.outbound.filter(|link| self.is_connected(*link))
    }

    pub(crate) fn connect(&mut self, nodes: &mut NodeTable, cx: &mut Context, node: &NodeId) {
        let Some(peer) = nodes.get_mut_transient(node) else {
            return;
        };
        self.last = (self.last + 1) & !LinkId::INBOUND;
        let link = LinkId(self.last);
        let entry = Link::new(Some(*node), cx.now);
        self.links.insert(link, Box::new(entry));
        peer.outbound = Some(link);
        peer.redial.mark_dialed();
        let (ip, port) = (peer.address.ip.clone(), peer.address.bus_port);
        cx.out.event(Event::Connect { link, ip, port });
    }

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
            first_packet: FirstPacket::Answered,
            ..Link::new(None, cx.now)
        };
        self.links.insert(id, Box::new(link));
    }

    /// Marks an outbound link as established and returns its peer.
    pub(crate) fn establish(&mut self, id: LinkId, local_ip: String) -> Option<NodeId> {
        let link = self.links.get_mut(&id).filter(|link| !link.connected)?;
        link.connected = true;
        link.local_ip = local_ip;
        link.peer
    }

    /// Records the size of a link's output queue and returns the link's peer.
    pub(crate) fn set_send_buffer(&mut self, id: LinkId, bytes: u64) -> Option<NodeId> {
        let link = self.links.get_mut(&id)?;
        self.queued_bytes = (self.queued_bytes - link.send_buffer).saturating_add(bytes);
        link.send_buffer = bytes;
        link.peer
    }

    /// Removes a link and its node's reference to it, without emitting [`Event::Close`].
    pub(crate) fn forget(
        &mut self,
        nodes: &mut NodeTable,
        now: Instant,
        id: LinkId,
    ) -> Option<Link> {
        let link = self.remove(id)?;
        if let Some(peer) = link.peer.and_then(|peer| nodes.get_mut_transient(&peer)) {
            let named = if id.is_inbound() {
                &mut peer.inbound
            } else {
                &mut peer.outbound
            };
            named.take_if(|named| *named == id);
            let node = peer.id;
            nodes.schedule(&node, now);
            if link.connected && !id.is_inbound() {
                nodes.mark_dirty(&node);
            }
        }
        Some(link)
    }

    pub(crate) fn close(&mut self, nodes: &mut NodeTable, cx: &mut Context, link: LinkId) {
        if self.forget(nodes, cx.now.instant, link).is_some() {
            cx.out.event(Event::Close { link });
        }
    }

    pub(crate) fn close_all_of(&mut self, gone: &Peer, cx: &mut Context) {
        for link in gone.links() {
            self.remove(link);
            cx.out.event(Event::Close { link });
        }
    }

    fn remove(&mut self, id: LinkId) -> Option<Link> {
        let link = self.links.remove(&id)?;
        self.queued_bytes -= link.send_buffer;
        self.inbound -= usize::from(id.is_inbound());
        Some(*link)
    }

    /// Returns the sender of a packet, or `None` if the sender is unknown or may not use `link`.
    ///
    /// - Any known node may use an inbound link. The link is then assigned to that node.
    /// - Only the dialed node may use an outbound link. During a handshake its ID is not known
    ///   yet, so any known node is accepted.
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

    /// Assigns an inbound link to `sender`, and closes the sender's previous inbound link.
    fn attach(&mut self, nodes: &mut NodeTable, cx: &mut Context, id: LinkId, sender: NodeId) {
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        let before = link.peer.replace(sender);
        if let Some(before) = before.and_then(|before| nodes.get_mut_transient(&before)) {
            before.inbound = None;
        }
        let peer = nodes.get_mut_transient(&sender);
        if let Some(old) = peer.and_then(|peer| peer.inbound.replace(id)) {
            self.remove(old);
            cx.out.event(Event::Close { link: old });
        }
    }

    /// Updates the links of `peer` after a handshake has changed its ID.
    pub(crate) fn rename(&mut self, peer: &Peer) {
        for link in peer.links() {
            if let Some(link) = self.links.get_mut(&link) {
                link.peer = Some(peer.id);
            }
        }
    }

    /// Returns the remote address of a link, or an empty string if it is unknown.
    pub(crate) fn remote_address(&self, nodes: &NodeTable, id: LinkId) -> String {
        let Some(link) = self.get(id) else {
            return String::new();
        };
        if id.is_inbound() {
            return link.peer_ip.clone();
        }
        let peer = link.peer.and_then(|peer| nodes.get(&peer));
        peer.map(|peer| peer.address.ip.clone()).unwrap_or_default()
    }

    pub(crate) fn own_address_on(&self, id: LinkId) -> Option<&str> {
        let ip = self.get(id)?.local_ip.as_str();
        (!ip.is_empty()).then_some(ip)
    }

    /// Returns the local address of the newest link to a known node, preferring inbound links.
    /// Returns an empty string if there is none.
    pub(crate) fn own_ip(&self) -> String {
        let known = |link: &Link| link.peer.is_some() && !link.local_ip.is_empty();
        // Pick the link with the greatest ID. This prefers inbound links, whose IDs have the top
        // bit set, and then newer links.
        let latest = self
            .links
            .iter()
            .filter(|(_, link)| known(link))
            .max_by_key(|(id, _)| **id);
        latest
            .map(|(_, link)| link.local_ip.clone())
            .unwrap_or_default()
    }

    /// Adds a MAC to an outgoing packet if `cluster-auth` is enabled. Also remembers a hash of the
    /// link's first packet, for [`Self::detect_loopback`].
    pub(crate) fn add_mac(&mut self, cx: &mut Context, id: LinkId, packet: Bytes) -> Bytes {
        let Some(link) = self.links.get_mut(&id) else {
            return packet;
        };
        let packet = link.auth.add_mac(cx, id, &link.local_ip, packet);
        if link.first_packet == FirstPacket::Unsent {
            link.first_packet = FirstPacket::of(&packet);
        }
        packet
    }

    /// Verifies an incoming packet according to `cluster-auth`. Must be called before parsing.
    pub(crate) fn verify(
        &mut self,
        nodes: &NodeTable,
        cx: &mut Context,
        id: LinkId,
        packet: &[u8],
    ) -> AuthResult {
        let auth = &cx.config.auth;
        if auth.mode == ClusterAuth::Off {
            return AuthResult::Trusted;
        }
        let Some(link) = self.links.get_mut(&id) else {
            return AuthResult::Rejected;
        };
        let known = &mut link.auth;
        let result = known.verify(&auth.secrets, nodes.me().id, id, packet);
        let is_required = auth.mode == ClusterAuth::Require;
        if result == AuthResult::Rejected
            && !core::mem::replace(&mut link.reported.unauthenticated, true)
        {
            let ip = self.remote_address(nodes, id);
            cx.out.notice(Notice::Unproven { ip });
        }
        if is_required {
            result
        } else {
            AuthResult::Trusted
        }
    }

    /// Returns whether the other side of a link cannot authenticate until this node sends a packet.
    pub(crate) fn awaits_nonce(&self, id: LinkId) -> bool {
        self.links.get(&id).is_some_and(|it| it.auth.awaits_nonce())
    }

    /// Returns whether this node must resend the link's first packet, now with a MAC that includes
    /// the peer's nonce.
    ///
    /// Returns `false` if the reply's `sender` is not the node that was dialed. Without this check,
    /// a man in the middle could forward the connection to another node and obtain a packet that is
    /// valid there.
    pub(crate) fn take_resend(&mut self, id: LinkId, sender: NodeId) -> bool {
        let link = self.links.get_mut(&id);
        let link = link.filter(|link| link.peer == Some(sender));
        link.is_some_and(|link| link.auth.take_resend())
    }

    /// Detects that this node has connected to itself, and returns the outbound link of that
    /// connection.
    ///
    /// Such a connection shows up as an inbound `packet` that is identical to the first packet sent
    /// on an outbound link. A different node that merely uses this node's ID sends different bytes.
    pub(crate) fn detect_loopback(
        &mut self,
        me: NodeId,
        id: LinkId,
        packet: &[u8],
    ) -> Option<LinkId> {
        if !id.is_inbound() {
            self.links.get_mut(&id)?.first_packet = FirstPacket::Answered;
            return None;
        }
        Header::peek_sender(packet).filter(|(sender, _)| *sender == me)?;
        let first = FirstPacket::of(packet);
        let links = self
            .links
            .iter()
            .filter(|(_, link)| link.first_packet == first);
        links.map(|(id, _)| *id).min()
    }

    /// Reports, once per link, a packet with this node's ID: a copied nodes.conf or a forgery.
    pub(crate) fn report_own_id(&mut self, nodes: &NodeTable, cx: &mut Context, id: LinkId) {
        let ip = self.remote_address(nodes, id);
        if let Some(link) = self.links.get_mut(&id)
            && !core::mem::replace(&mut link.reported.own_id, true)
        {
            cx.out.event(Event::OwnIdSeen { ip });
        }
    }

    pub(crate) fn report_foreign(
        &mut self,
        nodes: &NodeTable,
        cx: &mut Context,
        id: LinkId,
        node: NodeId,
    ) {
        let ip = self.remote_address(nodes, id);
        if let Some(link) = self.links.get_mut(&id)
            && !core::mem::replace(&mut link.reported.foreign, true)
        {
            cx.out.notice(Notice::KeptOut { node, ip });
        }
    }

    /// Returns the `CLUSTER LINKS` entry for a link, or `None` if its peer is unknown.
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

    pub(crate) const fn queued_bytes(&self) -> u64 {
        self.queued_bytes
    }

    /// Returns the memory used in bytes, ignoring the comparatively small hash table.
    pub(crate) fn memory(&self) -> u64 {
        self.queued_bytes + (self.links.len() * size_of::<Link>()) as u64
    }

    /// Returns all link IDs in ascending order, which puts outbound links first.
    pub(crate) fn ids(&self) -> impl Iterator<Item = LinkId> {
        let mut ids: Vec<LinkId> = self.links.keys().copied().collect();
        ids.sort_unstable();
        ids.into_iter()
    }

    /// Asserts that links and nodes refer to each other consistently.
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
            let named = if id.is_inbound() {
                peer.inbound
            } else {
                peer.outbound
            };
            debug_assert_eq!(named, Some(*id));
        }
    }
}
