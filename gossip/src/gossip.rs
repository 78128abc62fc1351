//! The entry point of the state machine, which dispatches each input to the components.
//!
//! The driver passes in one input, drains the outputs, waits and repeats. Each public call records
//! the time, runs the components in order, recomputes the cluster state if needed, orders the
//! outputs ([`crate::outbox`]) and checks the invariants. Operator commands are in `admin.rs`, and
//! the calls for failovers are in `failover_api.rs`.
//!
//! Each call owns the packet that it handles, and nodes and links are referenced by ID. A packet
//! can therefore remove any node or link without leaving a dangling reference.

use alloc::boxed::Box;
use alloc::string::String;
use core::net::IpAddr;
use core::ops::Deref;

use rand_core::SeedableRng;
use rand_pcg::Pcg64Mcg;
use shoal_slots::{Epoch, Instant, NodeId, Now, ShardId, SlotSet, UnresolvedAddress};

use crate::auth::AuthResult;
use crate::client_info::{self, ClientInfo};
use crate::cluster::Cluster;
use crate::config::Config;
use crate::dns_discovery;
use crate::epochs;
use crate::error::RestoreError;
use crate::event::{Event, LinkChange, LinkId, Output, VoteRequest};
use crate::failure_detector as detector;
use crate::gossip_section;
use crate::handshake::{self, Admission};
use crate::last_seen;
use crate::nodes_conf::{self, NodesConf, NodesConfText};
use crate::peer::Peer;
use crate::persist;
use crate::prefetch::Depth;
use crate::recognition;
use crate::record_api;
use crate::redial::Refusals;
use crate::roles;
use crate::saved_lines::{self, SavedLines};
use crate::sender::Sender;
use crate::stats::Stats;
use crate::tick::{self, Action};
use crate::timers::Ticker;
use crate::wire::{
    Body, Capabilities, Dialect, Extension, GossipEntry, Header, Heartbeat, LightMessage, Message,
    MessageFlags, NodeFlags, Packet, PacketError, Publication, kind,
};

/// The membership state machine of one node. It tracks nodes, failures, epochs and slot ownership.
///
/// Dereferences to [`Cluster`], which has the read-only queries.
///
/// ```
/// use shoal_gossip::{Config, Event, Gossip, Now, Output};
///
/// let now = Now::default();
/// let mut gossip = Gossip::new(Config::new(7000, 17000), 42, now);
/// gossip.meet(now, "127.0.0.1", 7001, None).unwrap();
/// gossip.handle_timeout(now);
/// let mut outputs = std::iter::from_fn(|| gossip.poll_output());
/// assert!(outputs.any(|it| matches!(it, Output::Event(Event::Connect { port: 17001, .. }))));
/// ```
#[derive(Clone, Debug)]
pub struct Gossip {
    pub(crate) cluster: Cluster,
    pub(crate) sender: Sender,
    ticker: Ticker,
    saved: SavedLines,
    /// Whether the configuration was modified since the last tick. A timeout may have changed, so
    /// the next tick checks all nodes instead of only those whose timers are due.
    pub(crate) options_dirty: bool,
    /// The type of incoming packets to drop (`DEBUG DROP-CLUSTER-PACKET-FILTER`).
    drop_filter: Option<u16>,
}

impl Deref for Gossip {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl Gossip {
    /// The packet type that makes [`Self::drop_packets`] drop packets of every type. No packet has
    /// this type.
    pub const ALL_PACKETS: u16 = u16::MAX - 1;

    /// Creates a node with a new random ID and no peers.
    #[must_use]
    pub fn new(config: Config, seed: u64, now: Now) -> Self {
        let mut rng = Pcg64Mcg::seed_from_u64(seed);
        let id = NodeId::random(&mut rng);
        let me = Peer::new(id, ShardId::random(&mut rng), now.instant);
        let mut gossip = Self::with(Cluster::new(config, rng, me, now));
        gossip.cluster.cx.out.save();
        gossip.cluster.cx.out.view();
        gossip.end();
        gossip
    }

    /// Restores a node and its view of the cluster from a parsed nodes.conf.
    ///
    /// # Errors
    /// Returns [`RestoreError`] if the file has no `myself` line or lists a node twice.
    pub fn restore(
        config: Config,
        conf: NodesConf,
        seed: u64,
        now: Now,
    ) -> Result<Self, RestoreError> {
        let mut gossip = Self::with(persist::restore(config, &conf, seed, now)?);
        gossip.cluster.cx.out.state();
        gossip.cluster.cx.out.view();
        gossip.end();
        Ok(gossip)
    }

    /// Restores the [`ClientInfo`] of the other nodes, which [`NodesConf`] has no fields for. Call
    /// this after [`Self::restore`] with the text of the same file. Invalid values are skipped.
    pub fn restore_client_info(&mut self, text: &str) {
        let Cluster { cx, nodes, .. } = &mut self.cluster;
        let me = nodes.me().id;
        // This node's own values come from the configuration.
        for (id, info) in nodes_conf::parse_client_info(text).filter(|(id, _)| *id != me) {
            if let Some(peer) = nodes.get_mut(&id) {
                info.store_in(peer);
                cx.out.view();
            }
        }
        self.end();
    }

    fn with(cluster: Cluster) -> Self {
        let phase = last_seen::digest(&cluster.my_id()) as u16;
        Self {
            ticker: Ticker::new(cluster.cx.now.instant, phase),
            cluster,
            sender: Sender::default(),
            saved: SavedLines::default(),
            options_dirty: false,
            drop_filter: None,
        }
    }

    /// Handles one complete packet (see [`Framer`](crate::wire::Framer)). Packets on unknown links
    /// are ignored, because they were in flight when the link was closed.
    ///
    /// # Errors
    /// Returns [`PacketError`] if the packet is malformed; only the counters change in that case.
    /// If [`PacketError::is_fatal`], the driver must close the connection and report
    /// [`LinkChange::Closed`]. Otherwise the packet is skipped.
    pub fn handle_packet(
        &mut self,
        now: Now,
        link: LinkId,
        packet: &[u8],
    ) -> Result<(), PacketError> {
        self.begin(now);
        let result = self.process_packet(link, packet);
        self.end();
        result
    }

    /// Handles a change in the state of a connection.
    pub fn handle_link(&mut self, now: Now, link: LinkId, change: LinkChange) {
        self.begin(now);
        let Cluster {
            cx,
            nodes,
            links,
            redials,
            ..
        } = &mut self.cluster;
        let now = cx.now.instant;
        match change {
            LinkChange::Accepted { peer_ip, local_ip } => links.accept(cx, link, peer_ip, local_ip),
            LinkChange::Connected { local_ip } => {
                let peer = links.establish(link, local_ip);
                if let Some(peer) = peer.and_then(|peer| nodes.get_mut(&peer)) {
                    redials.reached(peer);
                    peer.refusals = Refusals::default();
                    let (id, waiting) = (peer.id, peer.ping_sent);
                    self.sender.send_first_packet(&mut self.cluster, link);
                    self.sender.resend_vote_request(&mut self.cluster, link);
                    // Restore the send time of any ping that was pending before the reconnect.
                    // Otherwise each reconnect would restart the node timeout, and hide an
                    // unresponsive node.
                    if let Some(peer) = self.cluster.nodes.get_mut_transient(&id) {
                        peer.ping_sent = waiting.or(peer.ping_sent);
                    }
                }
            }
            LinkChange::ConnectFailed | LinkChange::ConnectRefused => {
                let owner = links.forget(nodes, now, link).and_then(|link| link.peer());
                if let Some(peer) = owner.and_then(|id| nodes.get_mut_transient(&id)) {
                    // Start the node timeout as if a ping had been sent. Otherwise a node that
                    // cannot be connected to would never be flagged PFAIL.
                    peer.ping_sent.get_or_insert(now);
                    if change == LinkChange::ConnectRefused {
                        peer.refusals.add(now)
                    } else {
                        peer.refusals = Refusals::default()
                    }
                    peer.redial.back_off(cx);
                }
            }
            LinkChange::Closed => {
                let ended = links.forget(nodes, now, link);
                let unmet = ended
                    .as_ref()
                    .and_then(|ended| handshake::resume_meet(nodes, cx, link, ended));
                let ended = ended.filter(|_| !link.is_inbound());
                if let Some(ended) = ended
                    && let Some(peer) = ended.peer().and_then(|peer| nodes.get_mut_transient(&peer))
                    && peer.data_received.is_none_or(|at| at < ended.created())
                {
                    // The connection closed before the peer sent anything, so delay the next
                    // attempt as after a failed connect.
                    peer.redial.back_off(cx);
                }
                if let Some(peer) = unmet {
                    self.sender
                        .heartbeat_to(&mut self.cluster, kind::MEET, &peer);
                }
            }
            LinkChange::SendBuffer { bytes } => {
                if let Some(peer) = links.set_send_buffer(link, bytes) {
                    nodes.schedule(&peer, now);
                }
            }
        }
        self.end();
    }

    /// Runs the periodic work due at [`Self::poll_timeout`]. Early or repeated calls do nothing.
    pub fn handle_timeout(&mut self, now: Now) {
        self.begin(now);
        let period = self.cluster.cx.config.timing.tick;
        if self.ticker.due(now.instant, period) {
            self.tick();
        }
        self.end();
    }

    /// Returns the time at which to call [`Self::handle_timeout`] next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let Cluster {
            cx, nodes, slots, ..
        } = &self.cluster;
        // Periodic work runs only on ticks. Return the time of the next tick that may have work to
        // do.
        let soonest = self.ticker.next();
        let needs_every_tick = self.options_dirty
            || self.cluster.health.is_failing()
            || self.cluster.roles.is_paused()
            || slots.open.is_waiting()
            || !self.cluster.redials.is_empty();
        if needs_every_tick {
            return Some(soonest);
        }
        let ping_ticks = self.cluster.rosters.ping_ticks();
        let regular = self.ticker.next_of(ping_ticks, cx.config.timing.tick);
        let due = nodes.next_check(cx.config.ping_interval());
        Some(due.map_or(regular, |due| due.min(regular)).max(soonest))
    }

    /// Returns the next packet or event. Both share one queue because their order matters; see
    /// [`Event::ConfigChanged`](crate::Event::ConfigChanged).
    #[must_use]
    pub fn poll_output(&mut self) -> Option<Output> {
        self.cluster.cx.out.poll()
    }

    /// Returns whether [`Self::poll_output`] would return an output.
    #[must_use]
    pub fn has_output(&self) -> bool {
        self.cluster.cx.out.has_output()
    }

    /// Returns the text of nodes.conf like [`Cluster::nodes_conf_text`], but caches the lines of
    /// unchanged nodes. The ping time, pong time and link state in a cached line may be stale.
    #[must_use]
    pub fn text_to_save(&mut self, dialect: Dialect) -> String {
        self.parts_to_save(dialect).concat()
    }

    /// Returns the text of nodes.conf like [`Self::text_to_save`], but as chunks that are shared
    /// with the cache instead of one copied string.
    #[must_use]
    pub fn parts_to_save(&mut self, dialect: Dialect) -> NodesConfText {
        let dirty = self.cluster.nodes.take_dirty();
        let text = self.saved.text(&self.cluster, dialect, dirty);
        debug_assert!(
            saved_lines::equal_ignoring_link_fields(&text.concat(), &self.nodes_conf_text(dialect)),
            "a cached nodes.conf line is outdated: {text:?}"
        );
        text
    }

    /// Returns a mutable reference to the configuration. Changes to this node's announced addresses
    /// and names take effect on the next tick. Other changes take effect on the next call.
    pub const fn config_mut(&mut self) -> &mut Config {
        let cx = &mut self.cluster.cx;
        cx.out.state();
        cx.out.view();
        self.options_dirty = true;
        &mut cx.config
    }

    /// Applies changes made through [`Self::config_mut`] immediately: updates this node's announced
    /// address and names, recomputes the cluster state, and emits [`Event::ViewChanged`].
    pub fn options_changed(&mut self, now: Now) {
        self.begin(now);
        let before = ClientInfo::of(self.cluster.myself());
        self.cluster.refresh_myself();
        if !before.is_stored_in(self.cluster.myself()) {
            self.sender.broadcast_pong(&mut self.cluster, false);
        }
        self.cluster.cx.out.state();
        self.cluster.cx.out.view();
        self.end();
    }

    /// Stops sending packets while `silent` is `true`. Incoming packets are still processed.
    ///
    /// Set this while the node cannot execute client commands. The cluster then fails the node
    /// over, like a hung Redis server.
    pub fn set_silent(&mut self, silent: bool) {
        if self.sender.set_silent(&mut self.cluster, silent) {
            self.end();
        }
    }

    /// Flags `node` PFAIL although it answers pings, until this is called with another value. As usual,
    /// the flag becomes FAIL if a majority of the voters report it.
    ///
    /// This has an effect only in voter mode, and only while the other voters form a majority.
    pub const fn set_quarantined(&mut self, node: Option<NodeId>) {
        self.cluster.cx.quarantined = node;
    }

    /// Forces this node's cluster state to `fail` while `down` is set, for example because the node
    /// has lost the keys of its slots. Cluster bus traffic continues.
    pub fn set_forced_down(&mut self, down: bool) {
        self.cluster.health.set_forced_down(down);
        self.cluster.cx.out.state();
        self.end();
    }

    /// Handles the result of the DNS lookup that an [`Event::LookUp`] requested. Starts a handshake
    /// with each new address, to find out whether an unreachable member has moved there.
    pub fn handle_dns_result(&mut self, now: Now, target: &UnresolvedAddress, ips: &[IpAddr]) {
        self.begin(now);
        let Cluster { cx, nodes, .. } = &mut self.cluster;
        for ip in ips {
            dns_discovery::probe_address(nodes, cx, target, ip);
        }
        self.end();
    }

    /// Drops all future incoming packets of type `kind`; `None` disables the filter
    /// (`DEBUG DROP-CLUSTER-PACKET-FILTER`). [`Self::ALL_PACKETS`] matches every type.
    pub const fn drop_packets(&mut self, kind: Option<u16>) {
        self.drop_filter = kind;
    }

    /// Sets all counters of [`Cluster::stats`] to zero (`CONFIG RESETSTAT`).
    pub fn reset_stats(&mut self) {
        self.cluster.stats = Stats::default();
    }

    pub(crate) fn begin(&mut self, now: Now) {
        self.cluster.cx.begin(now);
    }

    /// Ends a public call: updates the cluster state, queues the outputs and checks invariants.
    pub(crate) fn end(&mut self) {
        if self.cluster.cx.out.take_state() {
            self.cluster.update_state();
        }
        self.cluster.cx.out.end_call();
        if cfg!(debug_assertions) {
            self.cluster.check();
        }
    }

    /// Processes one packet. The steps run in the same order as in Redis: count the packet, reply,
    /// check the sender's identity, update its address, liveness, role, slots and epochs, and apply
    /// its gossip entries.
    fn process_packet(&mut self, link: LinkId, bytes: &[u8]) -> Result<(), PacketError> {
        let Cluster {
            cx,
            nodes,
            links,
            stats,
            ..
        } = &mut self.cluster;
        if links.get(link).is_none() {
            return Ok(());
        }
        let kind = kind_of(bytes);
        stats.count_received(kind);
        if let Some(outbound) = links.detect_loopback(nodes.me().id, link, bytes) {
            handshake::handle_loopback(&mut self.cluster, outbound);
            return Ok(());
        }
        if self.drop_filter == Some(kind) || self.drop_filter == Some(Self::ALL_PACKETS) {
            return Ok(());
        }
        match links.verify(nodes, cx, link, bytes) {
            AuthResult::Trusted => {}
            // The packet may be a replay, because its MAC does not include this node's nonce. Do
            // not apply it. Reply with a PONG that carries the nonce, so that the peer can
            // authenticate itself.
            AuthResult::ReplyOnly if matches!(kind, kind::PING | kind::MEET) => {
                self.sender.heartbeat(&mut self.cluster, kind::PONG, link);
                return Ok(());
            }
            AuthResult::ReplyOnly | AuthResult::Rejected => return Ok(()),
        }
        match Message::parse(bytes, cx.config.dialect)? {
            Message::Full(packet) => {
                let Packet { header, body } = *packet;
                self.process_message(link, &header, body);
                if self.cluster.links.take_resend(link, header.sender) {
                    self.sender.send_first_packet(&mut self.cluster, link);
                }
            }
            Message::Light(message) => {
                // A light message (Valkey's short Pub/Sub format) has no sender field, so only the
                // link identifies the sender. Close the link if it belongs to no known node.
                let owner = links.peer_of(link);
                let Some(sender) = owner.filter(|id| nodes.known(id).is_some()) else {
                    links.close(nodes, cx, link);
                    return Ok(());
                };
                nodes.record_packet(&sender, cx.now.instant);
                cx.out.event(match message {
                    LightMessage::Publish(publication) => published(publication, false),
                    LightMessage::PublishShard(publication) => published(publication, true),
                });
            }
        }
        Ok(())
    }

    fn process_message(&mut self, link: LinkId, header: &Header, body: Body) {
        let Cluster {
            cx,
            nodes,
            links,
            slots,
            epochs,
            roles,
            ..
        } = &mut self.cluster;
        // A packet that carries this node's own ID must not change any state.
        if header.sender == nodes.me().id {
            links.report_own_id(nodes, cx, link);
            return;
        }
        let sender = links.sender_of(nodes, cx, link, header);
        if let Some(sender) = &sender {
            nodes.record_packet(sender, cx.now.instant);
            record_api::apply_capabilities(nodes, header);
            let is_heartbeat = matches!(body, Body::Ping(_) | Body::Pong(_) | Body::Meet(_));
            if !epochs.apply_header(nodes, slots, cx, header, is_heartbeat) {
                return;
            }
        }
        let kind = body.kind();
        let body = match body {
            Body::Ping(heartbeat) | Body::Pong(heartbeat) | Body::Meet(heartbeat) => {
                self.process_heartbeat(kind, link, sender, header, &heartbeat);
                return;
            }
            other => other,
        };
        // Packets other than heartbeats are accepted only from known nodes.
        let Some(sender) = sender else { return };
        if matches!(body, Body::AuthRequest | Body::MfStart)
            && header.primary.is_some()
            && !epochs::is_outdated(nodes, slots, cx, header)
            && !slots.has_slots(&sender)
        {
            // The sender of this failover request may have just switched primaries, without
            // announcing that in a heartbeat yet. Take its role and primary from this header before
            // handling the request.
            roles.apply_role(nodes, slots, cx, header);
        }
        match body {
            Body::Fail(node) => detector::handle_fail(nodes, cx, &node),
            Body::Publish(publication) => cx.out.event(published(publication, false)),
            Body::PublishShard(publication) => cx.out.event(published(publication, true)),
            Body::Record(message) => cx.out.event(Event::RecordMessage {
                from: sender,
                message,
            }),
            Body::AuthRequest | Body::AuthAck | Body::Update(_) if !slots.follows_gossip() => {}
            Body::AuthRequest => {
                let request = VoteRequest {
                    from: sender,
                    current_epoch: header.current_epoch,
                    config_epoch: header.config_epoch,
                    slots: (*header.slots).clone(),
                    force: header.mflags.contains(MessageFlags::FORCE_ACK),
                };
                cx.out.event(Event::VoteRequested(Box::new(request)));
                // If the candidate used an outdated configEpoch for its primary, send the current
                // one in an UPDATE. Without it, the candidate would keep requesting votes with the
                // old epoch and always be refused.
                self.sender.send_update_if_stale(&mut self.cluster, header);
            }
            Body::AuthAck if slots.has_slots(&sender) => {
                let (from, epoch) = (sender, header.current_epoch);
                cx.out.event(Event::VoteReceived { from, epoch });
            }
            Body::Update(update) => {
                let (id, epoch) = (update.node, update.config_epoch);
                let known = nodes.known(&id).filter(|peer| epoch > peer.config_epoch);
                if known.is_none() || id == nodes.me().id || !epochs.is_plausible(epoch) {
                    return;
                }
                roles.note_claimant(nodes, &id);
                roles::set_as_primary(nodes, slots, cx, &id);
                if let Some(peer) = nodes.get_mut(&id) {
                    peer.config_epoch = epoch;
                    peer.epoch_raised_at = Some(cx.now.instant);
                }
                cx.out.save_durably();
                self.apply_claim(&id, epoch, &update.slots);
            }
            Body::MfStart => roles.handle_mfstart(nodes, &mut cx.out, &sender),
            // Ignore module messages, unknown types, and votes from nodes without slots. Their
            // headers were already applied above.
            _ => {}
        }
    }

    fn process_heartbeat(
        &mut self,
        kind: u16,
        link: LinkId,
        sender: Option<NodeId>,
        header: &Header,
        heartbeat: &Heartbeat,
    ) {
        match handshake::admit(&mut self.cluster, kind, link, header) {
            Admission::Granted => {}
            Admission::Refused => return,
            Admission::RefusedWithReply => {
                self.sender.heartbeat(&mut self.cluster, kind::PONG, link);
                return;
            }
        }
        let Cluster {
            cx,
            nodes,
            links,
            own_address,
            ..
        } = &mut self.cluster;
        let mut lacks_client_info = false;
        if let Some(peer) = sender.and_then(|sender| nodes.get_mut_transient(&sender)) {
            // Record which extensions the sender supports before replying, because that determines
            // which extensions the PONG carries.
            peer.supports_rosters = header.abilities.contains(Capabilities::ROSTER);
            peer.accepts_all_extensions = accepts_all_extensions(header, heartbeat);
            let accepts =
                peer.accepts_all_extensions && client_info::is_supported_by_sender(header);
            lacks_client_info = accepts && !peer.accepts_client_info;
            peer.accepts_client_info = accepts;
            gossip_section::note_address_request(nodes, &header.sender, &heartbeat.gossip);
        }
        if kind != kind::PONG {
            own_address.learn(nodes, links, cx, kind, link);
            if kind == kind::MEET && sender.is_none() {
                handshake::meet_back(&mut self.cluster, link, header);
            }
            // If this node knows no other node but is being pinged, it has probably run CLUSTER
            // RESET SOFT. Its former peers need to learn its new shard ID. An extension carries
            // that ID, so include all extensions in the PONG.
            let is_reset = kind == kind::PING && self.cluster.nodes.len() == 1;
            let all_extensions = is_reset && accepts_all_extensions(header, heartbeat);
            self.sender
                .heartbeat_with(&mut self.cluster, kind::PONG, link, all_extensions);
        } else if lacks_client_info && !ClientInfo::of(nodes.me()).is_empty() {
            // This node's PING omitted its client info, because the peer was not yet known to
            // support those extensions. Valkey clears the values that a heartbeat omits, so send
            // them now in an extra PONG.
            self.sender.heartbeat(&mut self.cluster, kind::PONG, link);
        }
        let is_confirmed = handshake::check_identity(&mut self.cluster, kind, link, sender, header);
        let Some(peer) = self.cluster.nodes.get_mut_transient(&header.sender) else {
            return;
        };
        if !is_confirmed {
            // Record which extensions the peer supports, in case this packet has just completed a
            // handshake. That could not be done earlier, because the peer's real ID was not yet in
            // the node table.
            peer.accepts_all_extensions = accepts_all_extensions(header, heartbeat);
            return;
        }
        let Some(sender) = sender else { return };
        let nofailover = header.flags.contains(NodeFlags::NOFAILOVER);
        let is_changed = core::mem::replace(&mut peer.nofailover, nofailover) != nofailover;
        peer.light_supported = header.flags.contains(NodeFlags::LIGHT_HEADER);
        peer.extensions_supported |= header.mflags.contains(MessageFlags::EXT_DATA);
        handshake::note_progress(peer, link, heartbeat);
        crate::sentinel_api::apply(peer, header, &heartbeat.extensions);
        let outbound = peer.outbound == Some(link);
        if is_changed {
            self.cluster.nodes.mark_dirty(&sender);
            self.cluster.cx.out.save();
        }
        recognition::handle_heartbeat(&mut self.cluster, kind, link, header, &heartbeat.extensions);
        record_api::apply_extensions(&mut self.cluster, &sender, &heartbeat.extensions);
        if kind == kind::PING && !outbound {
            handshake::update_address(&mut self.cluster, link, header);
        }
        let Cluster {
            cx,
            nodes,
            slots,
            roles,
            rosters,
            ..
        } = &mut self.cluster;
        let is_answer = kind == kind::PONG && outbound;
        if is_answer && let Some(took) = detector::handle_pong(nodes, slots, cx, &sender) {
            rosters.note_round_trip(&cx.config, took);
        }
        if epochs::is_outdated(nodes, slots, cx, header) {
            return;
        }
        roles.apply_role(nodes, slots, cx, header);
        let follows_gossip = slots.follows_gossip();
        if follows_gossip && !slots.confirm(nodes, header) {
            if nodes.get(&sender).is_some_and(Peer::is_primary) {
                self.apply_claim(&sender, header.config_epoch, &header.slots);
            }
            self.sender.send_update_if_stale(&mut self.cluster, header);
        }
        let Cluster {
            cx, nodes, epochs, ..
        } = &mut self.cluster;
        if follows_gossip {
            epochs.resolve_collision(nodes, &mut cx.out, header);
        }
        for depth in [Depth::Bucket, Depth::Ids, Depth::Entries] {
            let ids = heartbeat.gossip.iter().map(|entry| &entry.node);
            ids.for_each(|id| nodes.prefetch(id, depth));
        }
        for entry in &heartbeat.gossip {
            self.apply_entry(&sender, entry);
        }
        gossip_section::apply_extensions(&mut self.cluster, header, &heartbeat.extensions);
        if is_answer {
            tick::cancel_ping_timer(&mut self.cluster, &sender);
        } else if kind == kind::PING {
            tick::postpone_ping_timer(&mut self.cluster, &sender);
        }
    }

    fn apply_entry(&mut self, sender: &NodeId, entry: &GossipEntry) {
        let Cluster {
            cx,
            nodes,
            slots,
            blacklist,
            ..
        } = &mut self.cluster;
        // Ignore gossip about this node itself.
        if entry.node == nodes.me().id {
            return;
        }
        if nodes.known(&entry.node).is_none() {
            gossip_section::add_node(nodes, blacklist, cx, entry);
            return;
        }
        gossip_section::note_stale_address(nodes, sender, entry);
        let fail_message = Body::Fail(entry.node);
        let is_voter = entry.node != *sender && slots.is_voter(sender);
        if is_voter && detector::handle_report(nodes, slots, cx, sender, entry) {
            let (cluster, mflags) = (&mut self.cluster, MessageFlags::empty());
            self.sender
                .broadcast(cluster, mflags, fail_message.clone(), false);
        }
        let Cluster { cx, nodes, .. } = &mut self.cluster;
        if detector::has_missed_fail(nodes, cx, entry) {
            self.sender.send_to(&mut self.cluster, sender, fail_message);
        }
        let Cluster { cx, nodes, .. } = &mut self.cluster;
        gossip_section::apply_pong_time(nodes, cx, entry);
        if let Some(address) = gossip_section::other_address(nodes, entry) {
            self.cluster.set_address(&entry.node, address);
        }
    }

    /// Applies a claim that `claimant` owns exactly the slots in `claimed` at config epoch `epoch`.
    fn apply_claim(&mut self, claimant: &NodeId, epoch: Epoch, claimed: &SlotSet) {
        let Cluster {
            cx,
            nodes,
            slots,
            epochs,
            ..
        } = &mut self.cluster;
        let outcome = slots.apply_claim(nodes, cx, claimant, epoch, claimed);
        if outcome.is_outdated {
            // The other node still claims a slot that was migrated to this node. Take a greater
            // configEpoch, so that this node's claim to the slot wins on all nodes.
            epochs.outbid(nodes, &mut cx.out, epoch);
            cx.out.save_durably();
            self.sender.broadcast_pong(&mut self.cluster, false);
        }
        let Cluster {
            cx,
            nodes,
            slots,
            roles,
            ..
        } = &mut self.cluster;
        roles.react_to_claim(nodes, slots, cx, claimant, outcome);
    }

    /// Runs the periodic work of one tick, like `clusterCron` in Redis.
    fn tick(&mut self) {
        self.cluster.refresh_myself();
        let Cluster {
            cx,
            nodes,
            slots,
            redials,
            blacklist,
            rosters,
            ..
        } = &mut self.cluster;
        let now = cx.now.instant;
        slots.cache_shard_primary(&nodes.me().shard_primary());
        slots.open.expire_completed_imports(cx);
        blacklist.remove_expired(now);
        if self.sender.is_silent() {
            return;
        }
        redials.admit_next(nodes, cx);
        let mut due = nodes.take_due(now, cx.config.ping_interval());
        if core::mem::take(&mut self.options_dirty) {
            due = nodes.ids();
        }
        // Remove this node's own ID from the nodes to check, so that it never pings or dials
        // itself. The ID can be listed after a hard reset, which adds this node to the table again.
        let me = nodes.me().id;
        due.retain(|id| *id != me);
        let ping_ticks = rosters.ping_ticks();
        tick::keep_connections(&mut self.cluster, &due, self.ticker.next());
        if self.ticker.every(ping_ticks) {
            let Cluster {
                cx, nodes, slots, ..
            } = &mut self.cluster;
            let draws = cx.config.timing.random_ping_draws;
            let is_pinged = |nodes: &_, peer: &_| tick::is_watched(nodes, slots, peer);
            if let Some(link) = nodes.draw_for_ping(&mut cx.rng, draws, is_pinged) {
                self.sender.heartbeat(&mut self.cluster, kind::PING, link);
            }
        }
        let Cluster {
            cx, nodes, rosters, ..
        } = &mut self.cluster;
        rosters.update_ping_ticks(nodes, &cx.config);
        let usual = cx.config.timing.random_ping_ticks;
        if self.ticker.every(usual) {
            cx.out.reset_rate_limit();
        }
        for id in &due {
            self.cluster.nodes.focus(id);
            match tick::check_node(&mut self.cluster, id) {
                Action::Nothing | Action::StartTimeout => {}
                Action::Ping(link) => self.sender.heartbeat(&mut self.cluster, kind::PING, link),
                Action::Suspect => self.suspect(id),
                Action::CheckNoAddr => self.fail_if_noaddr(id),
                Action::SuspectRefused => {
                    self.suspect(id);
                    // The peer was flagged PFAIL for refusing connections, which all nodes notice
                    // at about the same time. Broadcast the report now, so that the quorum for FAIL
                    // does not have to wait for the next regular heartbeats.
                    self.sender.broadcast_pong(&mut self.cluster, false);
                }
            }
            tick::set_timer(&mut self.cluster, id);
        }
        self.suspect_quarantined();
        // Send new PFAIL reports now. Also repeat all reports periodically, because earlier ones
        // may have been lost.
        if self.cluster.detector.has_unreported() || self.ticker.every(usual.div_ceil(2)) {
            self.sender.report_suspects(&mut self.cluster);
        }
        // During a manual failover, send the final offset to the requesting replica on every tick.
        let Cluster { nodes, roles, .. } = &self.cluster;
        let requester = roles.requester().filter(|_| roles.is_paused());
        let requester = requester.and_then(|id| nodes.get(&id));
        let requester = requester.filter(|peer| peer.ping_sent != Some(now));
        if let Some(link) = requester.and_then(|peer| peer.outbound) {
            self.sender.heartbeat(&mut self.cluster, kind::PING, link);
        }
        let Cluster {
            cx,
            nodes,
            slots,
            epochs,
            ..
        } = &mut self.cluster;
        if slots.take_unclaimed_imports(nodes, cx) {
            epochs.bump(nodes, &mut cx.out);
            cx.out.save_durably();
            cx.out.cluster_changed();
            self.sender.broadcast_pong(&mut self.cluster, false);
        }
        if self.cluster.health.is_failing() {
            self.cluster.cx.out.state();
        }
    }

    fn suspect_quarantined(&mut self) {
        let Cluster {
            cx, nodes, slots, ..
        } = &self.cluster;
        let peer = crate::quarantine::in_effect(nodes, slots, cx).and_then(|id| nodes.get(&id));
        if let Some(id) = peer.filter(|it| it.is_alive()).map(|it| it.id) {
            self.suspect(&id);
        }
    }

    /// Flags a node PFAIL. If this node is the only voter, also flags the node FAIL and broadcasts
    /// that.
    fn suspect(&mut self, id: &NodeId) {
        let Cluster {
            cx,
            nodes,
            slots,
            detector,
            ..
        } = &mut self.cluster;
        if detector.suspect(nodes, slots, cx, id) {
            let (cluster, mflags) = (&mut self.cluster, MessageFlags::empty());
            self.sender
                .broadcast(cluster, mflags, Body::Fail(*id), false);
        }
    }

    /// Flags a node without a known address (NOADDR) as FAIL if a majority of the voters cannot
    /// locate it either, and broadcasts the FAIL message.
    fn fail_if_noaddr(&mut self, id: &NodeId) {
        let Cluster {
            cx, nodes, slots, ..
        } = &mut self.cluster;
        if detector::fail_if_noaddr(nodes, slots, cx, id) {
            let (cluster, mflags) = (&mut self.cluster, MessageFlags::empty());
            self.sender
                .broadcast(cluster, mflags, Body::Fail(*id), false);
        }
    }
}

/// Hooks for the model checker.
#[cfg(feature = "explore")]
#[doc(hidden)]
impl Gossip {
    /// Resets the RNG and the state of the roster extension to fixed values. The model checker can
    /// then treat nodes that differ only in these values as equal.
    pub fn reset_rng(&mut self) {
        self.cluster.cx.rng = Pcg64Mcg::seed_from_u64(0);
        self.cluster.rosters = crate::rosters::Rosters::new(0);
    }

    /// Flags `node` PFAIL if it is alive, as if the node timeout had elapsed.
    pub fn expire_node_timeout(&mut self, now: Now, node: &NodeId) {
        self.begin(now);
        if self.cluster.nodes.get(node).is_some_and(Peer::is_alive) {
            self.suspect(node);
            self.sender.report_suspects(&mut self.cluster);
        }
        self.end();
    }

    /// Hashes all state that affects how the node reacts to future inputs, assuming that the clock
    /// does not advance.
    pub fn digest(&self, state: &mut impl core::hash::Hasher) {
        let Self {
            cluster,
            sender,
            ticker: _,
            saved: _,
            options_dirty: _,
            drop_filter,
        } = self;
        crate::explore::digest(cluster, state);
        sender.digest(cluster.epochs.current(), state);
        core::hash::Hash::hash(drop_filter, state);
    }
}

/// Returns the type field of an unvalidated packet, which has the same offset in the full and light
/// headers. Returns an unused type if the packet is too short.
fn kind_of(packet: &[u8]) -> u16 {
    match packet.get(12..14) {
        Some(&[high, low]) => u16::from_be_bytes([high, low]),
        _ => u16::MAX,
    }
}

/// Returns whether the sender supports heartbeat extensions other than the hostname.
///
/// The EXT_DATA flag alone does not prove that. Redis 7.0 sets the flag when it sends its hostname,
/// but logs a warning for every other extension that it receives.
fn accepts_all_extensions(header: &Header, heartbeat: &Heartbeat) -> bool {
    let is_host = |extension: &Extension| matches!(extension, Extension::Hostname(_));
    let extensions = &heartbeat.extensions;
    let only_hosts = !extensions.is_empty() && extensions.iter().all(is_host);
    header.mflags.contains(MessageFlags::EXT_DATA)
        && (!only_hosts || header.abilities.contains(Capabilities::EXTENSIONS))
}

fn published(publication: Publication, shard: bool) -> Event {
    let Publication { channel, message } = publication;
    Event::Published {
        channel,
        message,
        shard,
    }
}
