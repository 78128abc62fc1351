//! Builds outgoing packets and chooses the link on which each is sent.
//!
//! - A reply uses the link on which the request arrived.
//! - A vote, UPDATE or MFSTART uses the outbound link, or the inbound link as a fallback.
//! - A broadcast uses only established outbound links.
//!
//! As in Redis, a node without such a link misses the broadcast. This is safe, because heartbeats
//! repeat all essential state.

use alloc::vec::Vec;

use bytes::Bytes;
use shoal_slots::{ClusterAuth, Epoch, Instant, NodeId};

use crate::client_info::ClientInfo;
use crate::cluster::Cluster;
use crate::event::LinkId;
use crate::gossip_section;
use crate::peer::Peer;
use crate::record_api;
use crate::sentinel_api;
use crate::wire::{
    Body, Capabilities, Extension, Header, Heartbeat, IpText, MessageFlags, Name, NodeFlags,
    Packet, kind,
};

/// This node's most recent vote request.
#[derive(Clone, Copy, Debug)]
struct SentVoteRequest {
    at: Instant,
    epoch: Epoch,
    mflags: MessageFlags,
}

/// Sends packets, each built from the cluster state at the time of sending.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sender {
    /// Whether all outgoing packets are suppressed. This makes peers consider this node down while
    /// it cannot execute client commands.
    silent: bool,
    request: Option<SentVoteRequest>,
}

impl Sender {
    pub(crate) const fn is_silent(&self) -> bool {
        self.silent
    }

    /// Stops sending packets if `silent` is `true`, and resumes sending if it is `false`. Returns
    /// whether this call resumed sending.
    ///
    /// On resuming, this node sends a PONG on each peer's inbound link. A peer may have sent a PING
    /// during the silence, and would not ping again until that PING is answered. For the same
    /// reason, it repeats each of its own pending PINGs, which may never have been sent.
    pub(crate) fn set_silent(&mut self, cluster: &mut Cluster, silent: bool) -> bool {
        let was_silent = core::mem::replace(&mut self.silent, silent);
        if !was_silent || silent {
            return false;
        }
        let links = cluster.links.ids().filter(|link| link.is_inbound());
        let waiting = links.filter(|link| {
            cluster.links.peer_of(*link).is_some() || cluster.links.awaits_nonce(*link)
        });
        for link in waiting.collect::<Vec<_>>() {
            self.heartbeat(cluster, kind::PONG, link);
        }
        let pending = cluster.links.ids().filter(|link| !link.is_inbound());
        let pending = pending.filter_map(|link| {
            let peer = cluster.nodes.known(&cluster.links.peer_of(link)?)?;
            Some((link, peer.id, peer.ping_sent?))
        });
        for (link, id, since) in pending.collect::<Vec<_>>() {
            self.heartbeat(cluster, kind::PING, link);
            if let Some(peer) = cluster.nodes.get_mut_transient(&id) {
                peer.ping_sent = Some(since);
            }
        }
        true
    }

    /// Sends a PING, PONG or MEET. For a PING on an outbound link, also records the send time, from
    /// which the peer's node timeout counts.
    pub(crate) fn heartbeat(&self, cluster: &mut Cluster, kind: u16, link: LinkId) {
        self.heartbeat_with(cluster, kind, link, false);
    }

    /// Sends a PING, PONG or MEET, like [`Self::heartbeat`].
    ///
    /// Normally, extensions such as the shard ID go only to peers that are known to support them.
    /// `all_extensions` includes them regardless, for a receiver that is not in the node table.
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
        let accepts_all_extensions =
            all_extensions || peer.is_some_and(|peer| peer.accepts_all_extensions);
        let supports_rosters = peer.is_some_and(|peer| peer.supports_rosters);
        let accepts_client_info = peer.is_some_and(|peer| peer.accepts_client_info);
        // Keep sending MEET instead of PING until the peer opens its own connection to this node.
        // Until then the peer may not have added this node, for example because it restarted during
        // the handshake.
        let is_unmet = !link.is_inbound() && peer.is_some_and(|peer| peer.send_meet);
        let mut mflags = MessageFlags::empty();
        mflags.set(
            MessageFlags::EXT_DATA,
            cluster.cx.config.dialect.always_flags_extensions(),
        );
        let header = header(cluster, mflags);
        let mut extensions = own_extensions(cluster, accepts_all_extensions, accepts_client_info);
        if peer.is_some_and(|peer| peer.supports_voters) {
            record_api::add_extensions(cluster, &mut extensions);
        }
        extensions.extend(peer.and_then(|it| sentinel_api::extension_for(cluster.myself(), it)));
        if cluster.cx.config.rosters && supports_rosters {
            let (nodes, slots) = (&mut cluster.nodes, &cluster.slots);
            let rosters = &mut cluster.rosters;
            rosters.add(nodes, slots, &cluster.cx, &header, &mut extensions);
        }
        let heartbeat = Heartbeat {
            gossip: gossip_section::select(cluster, receiver),
            extensions,
            ..Heartbeat::default()
        };
        let body = match kind {
            kind::PING if is_unmet => Body::Meet(heartbeat),
            kind::PING => Body::Ping(heartbeat),
            kind::MEET => Body::Meet(heartbeat),
            _ => Body::Pong(heartbeat),
        };
        if kind == kind::PING
            && !link.is_inbound()
            && let Some(peer) =
                receiver.and_then(|receiver| cluster.nodes.get_mut_transient(&receiver))
        {
            let now = cluster.cx.now.instant;
            peer.ping_sent = Some(now);
            let id = peer.id;
            let half = cluster.cx.config.node_timeout / 2;
            cluster.nodes.schedule(&id, now + half);
        }
        transmit(cluster, link, body.kind(), Packet { header, body }.encode());
    }

    pub(crate) fn send_first_packet(&self, cluster: &mut Cluster, link: LinkId) {
        let peer = cluster.links.peer_of(link);
        let Some(peer) = peer.and_then(|peer| cluster.nodes.get(&peer)) else {
            return;
        };
        let first = if peer.send_meet && peer.handshake {
            kind::MEET
        } else {
            kind::PING
        };
        self.heartbeat(cluster, first, link);
    }

    pub(crate) fn heartbeat_to(&self, cluster: &mut Cluster, kind: u16, node: &NodeId) {
        if let Some(link) = cluster.nodes.known(node).and_then(|peer| peer.outbound) {
            self.heartbeat(cluster, kind, link);
        }
    }

    /// Broadcasts a PONG to announce a change immediately; only within this shard if `shard_only`.
    pub(crate) fn broadcast_pong(&self, cluster: &mut Cluster, shard_only: bool) {
        let is_wanted = |peer: &Peer| !shard_only || cluster.nodes.is_in_my_shard(peer);
        for link in links_to(cluster, is_wanted) {
            self.heartbeat(cluster, kind::PONG, link);
        }
    }

    /// Reaches the peers that a broadcast misses, if they have opened a link of their own. A node
    /// that has just restarted could otherwise learn of a demotion before the promotion, and find
    /// slots without an owner. On such a link, a PONG would pass for an answer.
    pub(crate) fn ping_unconnected(&self, cluster: &mut Cluster) {
        let is_missed =
            |peer: &&Peer| !peer.handshake && cluster.links.connected_to(peer).is_none();
        let missed = cluster.nodes.iter().filter(is_missed);
        for link in Vec::from_iter(missed.filter_map(|peer| peer.inbound)) {
            self.heartbeat(cluster, kind::PING, link);
        }
    }

    fn send(&self, cluster: &mut Cluster, link: LinkId, mflags: MessageFlags, body: Body) {
        if !self.silent && cluster.links.is_connected(link) {
            let (kind, header) = (body.kind(), header(cluster, mflags));
            transmit(cluster, link, kind, Packet { header, body }.encode());
        }
    }

    /// Sends a packet to `node`, preferably on the outbound link.
    ///
    /// If no outbound link is established, the inbound link is used. A primary can thus send its
    /// vote to a replica that has just restarted, without first reconnecting to that replica.
    pub(crate) fn send_to(&self, cluster: &mut Cluster, node: &NodeId, body: Body) {
        let links = cluster.nodes.known(node).map(|peer| peer.links());
        let mut links = links.into_iter().flatten();
        if let Some(link) = links.find(|link| cluster.links.is_connected(*link)) {
            self.send(cluster, link, MessageFlags::empty(), body);
        }
    }

    /// Sends an UPDATE if `header` claims slots whose owner has a greater configEpoch.
    pub(crate) fn send_update_if_stale(&self, cluster: &mut Cluster, header: &Header) {
        if let Some(update) = cluster.slots.correction(&cluster.nodes, header) {
            let body = Body::Update(update.into());
            self.send_to(cluster, &header.sender, body);
        }
    }

    /// Immediately sends this node's PFAIL reports to a few primaries, so that they can reach the
    /// quorum for FAIL sooner.
    pub(crate) fn report_suspects(&self, cluster: &mut Cluster) {
        let (nodes, slots) = (&cluster.nodes, &cluster.slots);
        for link in cluster.detector.take_report_links(nodes, slots) {
            self.heartbeat(cluster, kind::PONG, link);
        }
    }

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
        // After a failover, the other nodes of the shard still appear to follow the old primary.
        let (nodes, shard) = (&cluster.nodes, cluster.myself().shard);
        let links = links_to(cluster, |peer| {
            !shard_only || peer.shard == shard || nodes.is_in_my_shard(peer)
        });
        if links.is_empty() {
            return;
        }
        let (kind, header) = (body.kind(), header(cluster, mflags));
        let packet = Packet { header, body }.encode();
        for link in links {
            transmit(cluster, link, kind, packet.clone());
        }
    }

    /// Broadcasts a vote request, and remembers it for peers that connect later.
    pub(crate) fn request_votes(&mut self, cluster: &mut Cluster, epoch: Epoch, force: bool) {
        let mut mflags = MessageFlags::empty();
        mflags.set(MessageFlags::FORCE_ACK, force);
        self.broadcast(cluster, mflags, Body::AuthRequest, false);
        let at = cluster.cx.now.instant;
        self.request = Some(SentVoteRequest { at, epoch, mflags });
    }

    /// Sends this node's vote request again on a newly established link, if the election is still
    /// running.
    ///
    /// A restarted replica may start an election before it is connected to all voters, so some of
    /// them miss the original request. Repeating the request is safe, because no voter votes twice
    /// in an epoch.
    pub(crate) fn resend_vote_request(&self, cluster: &mut Cluster, link: LinkId) {
        let is_replica = cluster.nodes.me().is_replica();
        let current = cluster.epochs.current();
        if let Some(request) = self.request
            && is_replica
            && request.epoch == current
            && cluster.cx.since(request.at) <= cluster.cx.config.node_timeout
        {
            self.send(cluster, link, request.mflags, Body::AuthRequest);
        }
    }

    #[cfg(feature = "explore")]
    pub(crate) fn digest(&self, current: Epoch, state: &mut impl core::hash::Hasher) {
        use core::hash::Hash;
        let Self { silent, request } = self;
        silent.hash(state);
        // Hash the vote request only if it belongs to the current epoch. An older request is never
        // sent again, so it cannot affect future behavior.
        let request = request.map(|request| request.epoch);
        request.filter(|epoch| *epoch == current).hash(state);
    }
}

/// Returns the established outbound links, except those of nodes in handshake.
fn links_to(cluster: &Cluster, is_wanted: impl Fn(&Peer) -> bool) -> Vec<LinkId> {
    let peers = cluster.nodes.iter().filter(|peer| !peer.handshake);
    let wanted = peers.filter(|peer| is_wanted(peer));
    let links = wanted.filter_map(|peer| cluster.links.connected_to(peer));
    links.collect()
}

fn transmit(cluster: &mut Cluster, link: LinkId, kind: u16, packet: Bytes) {
    cluster.stats.count_sent(kind);
    let packet = cluster.links.add_mac(&mut cluster.cx, link, packet);
    cluster.cx.out.transmit(link, packet);
}

/// Builds the header of an outgoing packet. A replica fills in the slots and configEpoch of its
/// primary, because voters check these values in an election.
fn header(cluster: &Cluster, mut mflags: MessageFlags) -> Header {
    let config = &cluster.cx.config;
    let me = cluster.myself();
    let shown = cluster.my_primary().unwrap_or(me);
    let paused = cluster.roles.is_paused() && me.is_primary();
    mflags.set(MessageFlags::PAUSED, paused);
    mflags.set(MessageFlags::READ_LEASES, cluster.record.supports_leases());
    mflags.set(
        MessageFlags::UNSHARDED_DATABASES | MessageFlags::UNSHARDED_DATABASE_ZERO,
        cluster.record.supports_leases(),
    );
    let mut abilities = Capabilities::empty();
    abilities.set(Capabilities::ROSTER, config.rosters);
    let all = config.dialect.always_flags_extensions();
    abilities.set(Capabilities::EXTENSIONS, all);
    let has_macs = config.auth.mode != ClusterAuth::Off;
    abilities.set(Capabilities::RECEIVER_ID_IN_MAC, has_macs);
    abilities.insert(cluster.record.supported());
    abilities.set(Capabilities::ARBITER, config.arbiter);
    abilities.set(Capabilities::SENTINEL, me.sentinel.is_some());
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
        cluster: config.cluster.with_id(config.cluster_id),
        abilities,
    }
}

/// Returns the extensions for an outgoing heartbeat, in the order in which they are sent. As in
/// Redis 7.2, the shard ID comes last.
///
/// If `all` is `false`, only the hostname is included, because some receivers understand no other
/// extension. The [`ClientInfo`] is included only if `with_client_info` is also `true`.
fn own_extensions(cluster: &Cluster, all: bool, with_client_info: bool) -> Vec<Extension> {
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
    if with_client_info {
        ClientInfo::of(cluster.myself()).add_extensions(&mut list);
    }
    let forgotten = cluster.blacklist.remaining(cluster.cx.now.instant);
    let forgotten = forgotten.take(config.limits.forgotten_notes_max);
    list.extend(forgotten.map(|(node, ttl_secs)| Extension::ForgottenNode { node, ttl_secs }));
    list.push(Extension::ShardId(cluster.my_shard()));
    list
}
