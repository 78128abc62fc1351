//! How packets are written and to whom they go.
//!
//! Broadcasts, votes, UPDATE and MFSTART use the connections that we opened; answers use the connection of the
//! question, and so do votes and UPDATE where we have none. A broadcast to a node without an established connection is
//! dropped, as the reference servers drop it: whatever matters is repeated by heartbeats.

use alloc::vec::Vec;

use bytes::Bytes;
use shoal_slots::{ClusterAuth, Epoch, Instant, NodeId};

use crate::cluster::Cluster;
use crate::event::LinkId;
use crate::gossip_section;
use crate::wire::{
    Abilities, Body, Extension, Header, Heartbeat, IpText, MessageFlags, Name, NodeFlags, Packet,
    kind,
};

/// When we last asked for votes.
#[derive(Clone, Copy, Debug)]
struct Asked {
    at: Instant,
    epoch: Epoch,
    mflags: MessageFlags,
}

/// Says what this node has to say, which is all that it knows: each packet shows the cluster as it is at that moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sender {
    /// Nothing is sent: the data plane is stuck, and a node that cannot serve should look dead.
    silent: bool,
    asked: Option<Asked>,
}

impl Sender {
    pub(crate) const fn is_silent(&self) -> bool {
        self.silent
    }

    /// When the silence ends, the PINGs that were swallowed are answered: the nodes that sent them wait for their PONGs on these
    /// connections and send no others before. Whether it has ended.
    pub(crate) fn set_silent(&mut self, cluster: &mut Cluster, silent: bool) -> bool {
        let was_silent = core::mem::replace(&mut self.silent, silent);
        if !was_silent || silent {
            return false;
        }
        let links = cluster.links.ids().filter(|link| link.is_inbound());
        let heard = links.filter(|link| cluster.links.peer_of(*link).is_some());
        for link in heard.collect::<Vec<_>>() {
            self.heartbeat(cluster, kind::PONG, link);
        }
        true
    }

    /// Sends a PING, PONG or MEET. A PING on a link that we opened starts the wait for its pong.
    pub(crate) fn heartbeat(&self, cluster: &mut Cluster, kind: u16, link: LinkId) {
        self.heartbeat_with(cluster, kind, link, false);
    }

    /// Like [`Self::heartbeat`]. With `all_extensions`, the packet carries every extension even if
    /// the receiver is not in the node table.
    pub(crate) fn heartbeat_with(
        &self,
        cluster: &mut Cluster,
        kind: u16,
        link: LinkId,
        all_extensions: bool,
    ) {
        if self.silent || !cluster.links.is_connected(link) {
            return;
        }
        let receiver = cluster.links.peer_of(link);
        let peer = receiver.and_then(|receiver| cluster.nodes.get(&receiver));
        let reads_extensions = all_extensions || peer.is_some_and(|peer| peer.reads_extensions);
        let reads_rosters = peer.is_some_and(|peer| peer.reads_rosters);
        // A node that has not come to us by itself may not know us: it ended, or could not reach us, before it did.
        let is_unmet = !link.is_inbound() && peer.is_some_and(|peer| peer.send_meet);
        let mut mflags = MessageFlags::empty();
        mflags.set(
            MessageFlags::EXT_DATA,
            cluster.cx.config.dialect.always_flags_extensions(),
        );
        let header = header(cluster, mflags);
        let mut extensions = own_extensions(cluster, reads_extensions);
        if cluster.cx.config.rosters && reads_rosters {
            let (nodes, slots) = (&mut cluster.nodes, &cluster.slots);
            let rosters = &mut cluster.rosters;
            rosters.add(nodes, slots, &cluster.cx, &header, &mut extensions);
        }
        let news = Heartbeat {
            gossip: gossip_section::select(cluster, receiver),
            extensions,
            ..Heartbeat::default()
        };
        let body = match kind {
            kind::PING if is_unmet => Body::Meet(news),
            kind::PING => Body::Ping(news),
            kind::MEET => Body::Meet(news),
            _ => Body::Pong(news),
        };
        if kind == kind::PING
            && !link.is_inbound()
            && let Some(peer) = receiver.and_then(|receiver| cluster.nodes.contact_mut(&receiver))
        {
            let now = cluster.cx.now.instant;
            peer.ping_sent = Some(now);
            let id = peer.id;
            let half = cluster.cx.config.node_timeout / 2;
            cluster.nodes.look_at(&id, now + half);
        }
        transmit(cluster, link, kind, Packet { header, body }.encode());
    }

    /// The first word on a connection that we opened, MEET or PING.
    pub(crate) fn speak_first(&self, cluster: &mut Cluster, link: LinkId) {
        let peer = cluster.links.peer_of(link);
        let Some(peer) = peer.and_then(|peer| cluster.nodes.get(&peer)) else {
            return;
        };
        let first = match peer.send_meet && peer.handshake {
            true => kind::MEET,
            false => kind::PING,
        };
        self.heartbeat(cluster, first, link);
    }

    /// Sends a heartbeat to a node, on the connection that we opened to it.
    pub(crate) fn heartbeat_to(&self, cluster: &mut Cluster, kind: u16, node: &NodeId) {
        if let Some(link) = cluster.nodes.known(node).and_then(|peer| peer.outbound) {
            self.heartbeat(cluster, kind, link);
        }
    }

    /// Unsolicited PONGs: news that should not wait for the next heartbeat. With `shard_only`, to the nodes
    /// of our own shard.
    pub(crate) fn pongs(&self, cluster: &mut Cluster, shard_only: bool) {
        for link in links_to(cluster, shard_only) {
            self.heartbeat(cluster, kind::PONG, link);
        }
    }

    fn send(&self, cluster: &mut Cluster, link: LinkId, mflags: MessageFlags, body: Body) {
        if !self.silent && cluster.links.is_connected(link) {
            let (kind, header) = (body.kind(), header(cluster, mflags));
            transmit(cluster, link, kind, Packet { header, body }.encode());
        }
    }

    /// Sends a packet to a node: on the connection that we opened to it or, as long as that does not stand, on the one that
    /// it opened. A node that has just started asks for votes before any other has dialled it again.
    pub(crate) fn send_to(&self, cluster: &mut Cluster, node: &NodeId, body: Body) {
        let links = cluster.nodes.known(node).map(|peer| peer.links());
        let mut links = links.into_iter().flatten();
        if let Some(link) = links.find(|link| cluster.links.is_connected(*link)) {
            self.send(cluster, link, MessageFlags::empty(), body);
        }
    }

    /// Tells a node whose claims are older than those of others what it has missed.
    pub(crate) fn correct(&self, cluster: &mut Cluster, header: &Header) {
        if let Some(update) = cluster.slots.correction(&cluster.nodes, header) {
            let body = Body::Update(update.into());
            self.send_to(cluster, &header.sender, body);
        }
    }

    /// Tells a few voters at once which nodes we doubt.
    pub(crate) fn tell_doubts(&self, cluster: &mut Cluster) {
        let (nodes, slots) = (&cluster.nodes, &cluster.slots);
        for link in cluster.detector.take_witnesses(nodes, slots) {
            self.heartbeat(cluster, kind::PONG, link);
        }
    }

    /// Sends one packet to all nodes, or to those of our own shard.
    pub(crate) fn broadcast(
        &self,
        cluster: &mut Cluster,
        mflags: MessageFlags,
        body: Body,
        shard_only: bool,
    ) {
        if self.silent {
            return;
        }
        let links = links_to(cluster, shard_only);
        if links.is_empty() {
            return;
        }
        let (kind, header) = (body.kind(), header(cluster, mflags));
        let packet = Packet { header, body }.encode();
        for link in links {
            transmit(cluster, link, kind, packet.clone());
        }
    }

    /// Asks all nodes for a vote.
    pub(crate) fn request_votes(&mut self, cluster: &mut Cluster, epoch: Epoch, force: bool) {
        let mut mflags = MessageFlags::empty();
        mflags.set(MessageFlags::FORCE_ACK, force);
        self.broadcast(cluster, mflags, Body::AuthRequest, false);
        let at = cluster.cx.now.instant;
        self.asked = Some(Asked { at, epoch, mflags });
    }

    /// A node that could not be reached when we asked for votes is asked as soon as it is: no voter votes twice, and a node that has
    /// just started may stand before it has found the others.
    pub(crate) fn request_late(&self, cluster: &mut Cluster, link: LinkId) {
        let stands = cluster.nodes.me().is_replica();
        let current = cluster.epochs.current();
        if let Some(asked) = self.asked
            && stands
            && asked.epoch == current
            && cluster.cx.since(asked.at) <= cluster.cx.config.node_timeout
        {
            self.send(cluster, link, asked.mflags, Body::AuthRequest);
        }
    }

    #[cfg(feature = "explore")]
    pub(crate) fn digest(&self, current: Epoch, state: &mut impl core::hash::Hasher) {
        use core::hash::Hash;
        let Self { silent, asked } = self;
        silent.hash(state);
        // An older question is not asked again.
        let asked = asked.map(|asked| asked.epoch);
        asked.filter(|epoch| *epoch == current).hash(state);
    }
}

/// The established connections that we opened to nodes whose name we know.
fn links_to(cluster: &Cluster, shard_only: bool) -> Vec<LinkId> {
    let peers = cluster.nodes.iter().filter(|peer| !peer.handshake);
    let wanted = peers.filter(|peer| !shard_only || cluster.nodes.is_mate(peer));
    let links = wanted.filter_map(|peer| cluster.links.connected_to(peer));
    links.collect()
}

fn transmit(cluster: &mut Cluster, link: LinkId, kind: u16, packet: Bytes) {
    cluster.stats.count_sent(kind);
    let packet = cluster.links.seal(&mut cluster.cx, link, packet);
    cluster.cx.out.transmit(link, packet);
}

/// What every packet says about us. A replica shows the slots and the configEpoch of its primary: that is
/// what is voted on.
fn header(cluster: &Cluster, mut mflags: MessageFlags) -> Header {
    let config = &cluster.cx.config;
    let me = cluster.myself();
    let shown = cluster.my_primary().unwrap_or(me);
    let paused = cluster.roles.is_paused() && me.is_primary();
    mflags.set(MessageFlags::PAUSED, paused);
    let mut abilities = Abilities::empty();
    abilities.set(Abilities::ROSTER, config.rosters);
    let all = config.dialect.always_flags_extensions();
    abilities.set(Abilities::EXTENSIONS, all);
    let seals = config.auth.mode != ClusterAuth::Off;
    abilities.set(Abilities::NAMED_SEALS, seals);
    let ip = config.announce.ip.as_deref().and_then(IpText::new);
    Header {
        port: me.address.port,
        pport: me.address.other_port,
        cport: me.address.bus_port,
        current_epoch: cluster.epochs.current(),
        config_epoch: shown.config_epoch,
        offset: me.repl_offset,
        sender: me.id,
        slots: cluster.slots.boxed_slots_of(&shown.id),
        primary: me.primary,
        ip: ip.unwrap_or(IpText::EMPTY),
        flags: me.flags() | NodeFlags::MYSELF,
        state: cluster.health.state(),
        mflags,
        cluster: config.cluster,
        abilities,
    }
}

/// What we add about ourselves, in wire order. The shard comes last, as from Redis 7.2. A peer that has not shown that it
/// understands all of it gets the host name, which every server with extensions knows.
fn own_extensions(cluster: &Cluster, all: bool) -> Vec<Extension> {
    let config = &cluster.cx.config;
    let is_set = |name: &Name| !name.as_str().is_empty();
    let mut list = Vec::new();
    let hostname = Name::host(&config.announce.hostname).filter(is_set);
    list.extend(hostname.map(Extension::Hostname));
    if !all || !config.dialect.always_flags_extensions() {
        return list;
    }
    let human_name = Name::human(&config.announce.human_name).filter(is_set);
    list.extend(human_name.map(Extension::HumanNodename));
    let forgotten = cluster.blacklist.remaining(cluster.cx.now.instant);
    let forgotten = forgotten.take(config.limits.forgotten_notes_max);
    list.extend(forgotten.map(|(node, ttl_secs)| Extension::ForgottenNode { node, ttl_secs }));
    list.push(Extension::ShardId(cluster.my_shard()));
    list
}
