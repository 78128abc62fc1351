//! The face: what a driver calls, and which part handles it.
//!
//! The contract is *one call in, drain every poll, wait, repeat*. Each public call notes the time, lets the
//! parts work one after the other, evaluates the cluster state if something relevant changed, orders the outputs
//! ([`crate::outbox`]) and checks the invariants. The operator's commands are in `admin.rs`, those of the machines that
//! decide about failovers in `failover_api.rs`.
//!
//! A packet is owned by the call that handles it, and nodes and links are named by id, so a packet may make
//! us forget any node or link without anything dangling.

use alloc::boxed::Box;
use alloc::string::String;
use core::net::IpAddr;
use core::ops::Deref;

use rand_core::SeedableRng;
use rand_pcg::Pcg64Mcg;
use shoal_slots::{Epoch, Instant, NamedPlace, NodeId, Now, ShardId, SlotSet};

use crate::auth::Belief;
use crate::cluster::Cluster;
use crate::config::Config;
use crate::epochs;
use crate::error::RestoreError;
use crate::event::{Event, LinkChange, LinkId, Output, VoteRequest};
use crate::failure_detector as detector;
use crate::gossip_section;
use crate::handshake::{self, Admission};
use crate::last_seen;
use crate::nodes_conf::{NodesConf, NodesConfText};
use crate::peer::Peer;
use crate::persist;
use crate::prefetch::Depth;
use crate::redial::Refusals;
use crate::roles;
use crate::saved_lines::{self, SavedLines};
use crate::search;
use crate::sender::Sender;
use crate::tick::{self, Care};
use crate::timers::Beat;
use crate::wire::{
    Abilities, Body, Dialect, Extension, GossipEntry, Header, Heartbeat, LightMessage, Message,
    MessageFlags, NodeFlags, Packet, PacketError, Publication, kind,
};

/// One node's membership machine: who is here, who is down, whose epoch wins, who owns which slot.
///
/// Everything that can be asked is in [`Cluster`].
#[derive(Clone, Debug)]
pub struct Gossip {
    pub(crate) cluster: Cluster,
    pub(crate) sender: Sender,
    beat: Beat,
    saved: SavedLines,
    /// The next tick looks at all nodes: a duration may have changed.
    options_touched: bool,
    /// Packets of this kind are dropped.
    deaf_to: Option<u16>,
}

impl Deref for Gossip {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl Gossip {
    /// A node that no other knows, with a new id.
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

    /// The node that a nodes.conf describes, with the cluster that it remembers.
    ///
    /// # Errors
    /// [`RestoreError`] if the file names no node as its own, or one twice.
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

    fn with(cluster: Cluster) -> Self {
        let phase = last_seen::digest(&cluster.my_id()) as u16;
        Self {
            beat: Beat::new(cluster.cx.now.instant, phase),
            cluster,
            sender: Sender::default(),
            saved: SavedLines::default(),
            options_touched: false,
            deaf_to: None,
        }
    }

    /// A packet arrived, whole (see [`Framer`](crate::wire::Framer)). Packets of unknown links are ignored:
    /// they were on their way when the link was closed.
    ///
    /// # Errors
    /// [`PacketError`] if the bytes are not a packet. Nothing has changed then (except the counters); if
    /// [`PacketError::is_fatal`] the driver closes the connection and reports that it did, otherwise the
    /// packet is skipped.
    pub fn handle_packet(
        &mut self,
        now: Now,
        link: LinkId,
        packet: &[u8],
    ) -> Result<(), PacketError> {
        self.begin(now);
        let result = self.take_packet(link, packet);
        self.end();
        result
    }

    /// Something happened to a connection.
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
                    // The first message goes out at once, MEET or PING.
                    self.sender.speak_first(&mut self.cluster, link);
                    self.sender.request_late(&mut self.cluster, link);
                    // If a ping was outstanding before the reconnection its old time counts, so that reconnecting does not
                    // hide a silent node.
                    if let Some(peer) = self.cluster.nodes.contact_mut(&id) {
                        peer.ping_sent = waiting.or(peer.ping_sent);
                    }
                }
            }
            LinkChange::ConnectFailed | LinkChange::ConnectRefused => {
                let owner = links.forget(nodes, now, link).and_then(|link| link.peer());
                if let Some(peer) = owner.and_then(|id| nodes.contact_mut(&id)) {
                    // Without an outstanding ping the failure would go unnoticed, so the attempt counts as one.
                    peer.ping_sent.get_or_insert(now);
                    match change == LinkChange::ConnectRefused {
                        true => peer.refusals.add(now),
                        false => peer.refusals = Refusals::default(),
                    }
                    peer.redial.put_off(cx);
                }
            }
            LinkChange::Closed => {
                let ended = links.forget(nodes, now, link);
                let ended = ended.filter(|_| !link.is_inbound());
                if let Some(ended) = ended
                    && let Some(peer) = ended.peer().and_then(|peer| nodes.contact_mut(&peer))
                    && peer.data_received.is_none_or(|at| at < ended.created())
                {
                    // A connection on which nothing ever came was no better than none.
                    peer.redial.put_off(cx);
                }
            }
            LinkChange::SendBuffer { bytes } => {
                if let Some(peer) = links.set_send_buffer(link, bytes) {
                    nodes.look_at(&peer, now);
                }
            }
        }
        self.end();
    }

    /// The time of [`Self::poll_timeout`] has come. Early or repeated calls change nothing.
    pub fn handle_timeout(&mut self, now: Now) {
        self.begin(now);
        let period = self.cluster.cx.config.timing.tick;
        if self.beat.due(now.instant, period) {
            self.tick();
        }
        self.end();
    }

    /// When to call [`Self::handle_timeout`] next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let Cluster {
            cx, nodes, slots, ..
        } = &self.cluster;
        // Not before the next beat, and often much later.
        let soonest = self.beat.next();
        let is_restless = self.options_touched
            || self.cluster.health.is_failing()
            || self.cluster.roles.is_paused()
            || slots.open.is_waiting()
            || !self.cluster.redials.is_empty();
        if is_restless {
            return Some(soonest);
        }
        let ping_ticks = self.cluster.rosters.ping_ticks();
        let regular = self.beat.next_of(ping_ticks, cx.config.timing.tick);
        let care = nodes.next_look(cx.config.ping_interval());
        Some(care.map_or(regular, |care| care.min(regular)).max(soonest))
    }

    /// The next thing to do. One queue for packets and events, because their order matters: see
    /// [`Event::ConfigChanged`](crate::Event::ConfigChanged).
    #[must_use]
    pub fn poll_output(&mut self) -> Option<Output> {
        self.cluster.cx.out.poll()
    }

    /// As [`Cluster::nodes_conf_text`], and much quicker from the second time on: the line of a node that has not changed is kept,
    /// with its last pong, and a dial that was under way, as they were then.
    #[must_use]
    pub fn text_to_save(&mut self, dialect: Dialect) -> String {
        self.parts_to_save(dialect).concat()
    }

    /// The same without a copy of the lines that are kept.
    #[must_use]
    pub fn parts_to_save(&mut self, dialect: Dialect) -> NodesConfText {
        let touched = self.cluster.nodes.take_touched();
        let text = self.saved.text(&self.cluster, dialect, touched);
        debug_assert!(
            saved_lines::say_the_same(&text.concat(), &self.nodes_conf_text(dialect)),
            "a line is outdated: {text:?}"
        );
        text
    }

    /// The options, to change while running. What is announced changes with the next tick, the rest with the
    /// next call.
    pub const fn config_mut(&mut self) -> &mut Config {
        let cx = &mut self.cluster.cx;
        cx.out.state();
        cx.out.view();
        self.options_touched = true;
        &mut cx.config
    }

    /// Options were changed through [`Self::config_mut`]: what depends on them is looked at again.
    pub fn options_changed(&mut self, now: Now) {
        self.begin(now);
        self.cluster.refresh_myself();
        self.cluster.cx.out.state();
        self.cluster.cx.out.view();
        self.end();
    }

    /// The data plane is stuck (or turns again): a silent node sends nothing, so that it is failed over as a
    /// stuck reference server would be. It goes on listening.
    pub fn set_silent(&mut self, silent: bool) {
        if self.sender.set_silent(&mut self.cluster, silent) {
            self.end();
        }
    }

    /// This node cannot serve its slots, though it can speak: the cluster is down for its clients until that is over.
    pub fn set_withheld(&mut self, withheld: bool) {
        self.cluster.health.set_withheld(withheld);
        self.cluster.cx.out.state();
        self.end();
    }

    /// An [`Event::LookUp`] has led to these addresses.
    pub fn looked_up(&mut self, now: Now, place: &NamedPlace, ips: &[IpAddr]) {
        self.begin(now);
        let Cluster { cx, nodes, .. } = &mut self.cluster;
        for ip in ips {
            search::look_at_place(nodes, cx, place, ip);
        }
        self.end();
    }

    /// Drops every packet of this kind that arrives from now on; `None`: nothing any more
    /// (`DEBUG DROP-CLUSTER-PACKET-FILTER`).
    pub const fn drop_packets(&mut self, kind: Option<u16>) {
        self.deaf_to = kind;
    }

    /// Starts a call.
    pub(crate) fn begin(&mut self, now: Now) {
        self.cluster.cx.begin(now);
    }

    /// Ends a call.
    pub(crate) fn end(&mut self) {
        if self.cluster.cx.out.take_state() {
            self.cluster.update_state();
        }
        self.cluster.cx.out.end_round();
        if cfg!(debug_assertions) {
            self.cluster.check();
        }
    }

    /// What a packet does, step by step, in the order of the reference servers: counters, answer, identity,
    /// address, liveness, role, slots, epochs, news.
    fn take_packet(&mut self, link: LinkId, bytes: &[u8]) -> Result<(), PacketError> {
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
        if let Some(outbound) = links.hear(nodes.me().id, link, bytes) {
            handshake::reach_myself(&mut self.cluster, outbound);
            return Ok(());
        }
        if self.deaf_to == Some(kind) {
            return Ok(());
        }
        match links.judge(nodes, cx, link, bytes) {
            Belief::Full => {}
            // An answer changes nothing here, and its seal lets the other side prove itself.
            Belief::Answer if matches!(kind, kind::PING | kind::MEET) => {
                self.sender.heartbeat(&mut self.cluster, kind::PONG, link);
                return Ok(());
            }
            Belief::Answer | Belief::None => return Ok(()),
        }
        match Message::parse(bytes, cx.config.dialect)? {
            Message::Full(packet) => {
                let Packet { header, body } = *packet;
                self.take_message(link, &header, body);
                if self.cluster.links.take_unheard(link, header.sender) {
                    self.sender.speak_first(&mut self.cluster, link);
                }
            }
            Message::Light(message) => {
                // It does not say who sends it: the link has to belong to a node that we know.
                let owner = links.peer_of(link);
                let Some(sender) = owner.filter(|id| nodes.known(id).is_some()) else {
                    links.close(nodes, cx, link);
                    return Ok(());
                };
                nodes.hear(&sender, cx.now.instant);
                cx.out.event(match message {
                    LightMessage::Publish(publication) => published(publication, false),
                    LightMessage::PublishShard(publication) => published(publication, true),
                });
            }
        }
        Ok(())
    }

    /// A packet with the full header.
    fn take_message(&mut self, link: LinkId, header: &Header, body: Body) {
        let Cluster {
            cx,
            nodes,
            links,
            slots,
            epochs,
            roles,
            ..
        } = &mut self.cluster;
        // Our id belongs to us: such a packet changes nothing.
        if header.sender == nodes.me().id {
            links.report_own_id(nodes, cx, link);
            return;
        }
        let sender = links.sender_of(nodes, cx, link, header);
        if let Some(sender) = &sender {
            nodes.hear(sender, cx.now.instant);
            let is_heartbeat = matches!(body, Body::Ping(_) | Body::Pong(_) | Body::Meet(_));
            if !epochs.take_header(nodes, slots, cx, header, is_heartbeat) {
                return;
            }
        }
        let kind = body.kind();
        let body = match body {
            Body::Ping(news) | Body::Pong(news) | Body::Meet(news) => {
                self.take_heartbeat(kind, link, sender, header, &news);
                return;
            }
            other => other,
        };
        // Everything else counts only from nodes that we know.
        let Some(sender) = sender else { return };
        if matches!(body, Body::AuthRequest | Body::MfStart)
            && header.primary.is_some()
            && !epochs::is_outdated(nodes, slots, cx, header)
            && !slots.has_slots(&sender)
        {
            // It may have become a replica a moment ago, and not have said so to all.
            roles.take_role(nodes, slots, cx, header);
        }
        match body {
            Body::Fail(node) => detector::take_fail(nodes, cx, &node),
            Body::Publish(publication) => cx.out.event(published(publication, false)),
            Body::PublishShard(publication) => cx.out.event(published(publication, true)),
            Body::AuthRequest => {
                let request = VoteRequest {
                    from: sender,
                    current_epoch: header.current_epoch,
                    config_epoch: header.config_epoch,
                    slots: (*header.slots).clone(),
                    force: header.mflags.contains(MessageFlags::FORCE_ACK),
                };
                cx.out.event(Event::VoteRequested(Box::new(request)));
                // A candidate that missed an epoch of its own primary would be refused for ever.
                self.sender.correct(&mut self.cluster, header);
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
                roles::set_as_primary(nodes, slots, cx, &id);
                if let Some(peer) = nodes.get_mut(&id) {
                    peer.config_epoch = epoch;
                    peer.renewed = Some(cx.now.instant);
                }
                cx.out.save_durably();
                self.take_claim(&id, epoch, &update.slots);
            }
            Body::MfStart => roles.take_request(nodes, &mut cx.out, &sender),
            // We have no modules, and of a type we do not know only the header counts.
            _ => {}
        }
    }

    fn take_heartbeat(
        &mut self,
        kind: u16,
        link: LinkId,
        sender: Option<NodeId>,
        header: &Header,
        news: &Heartbeat,
    ) {
        match handshake::admit(&mut self.cluster, kind, link, header) {
            Admission::Granted => {}
            Admission::Refused => return,
            Admission::Explained => {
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
        if let Some(peer) = sender.and_then(|sender| nodes.contact_mut(&sender)) {
            // Before the answer, which depends on it.
            peer.reads_rosters = header.abilities.contains(Abilities::ROSTER);
            peer.reads_extensions = reads_extensions(header, news);
            gossip_section::note_question(nodes, &header.sender, &news.gossip);
        }
        if kind != kind::PONG {
            own_address.learn(nodes, links, cx, kind, link);
            if kind == kind::MEET && sender.is_none() {
                handshake::meet_back(&mut self.cluster, link, header);
            }
            // After CLUSTER RESET SOFT the former peers keep pinging, and need our new shard ID.
            let is_reset = kind == kind::PING && self.cluster.nodes.len() == 1;
            let all_extensions = is_reset && reads_extensions(header, news);
            self.sender
                .heartbeat_with(&mut self.cluster, kind::PONG, link, all_extensions);
        }
        let goes_on = handshake::settle_identity(&mut self.cluster, kind, link, sender, header);
        let Some(peer) = self.cluster.nodes.contact_mut(&header.sender) else {
            return;
        };
        if !goes_on {
            // It may have got its name just now.
            peer.reads_extensions = reads_extensions(header, news);
            return;
        }
        let Some(sender) = sender else { return };
        let nofailover = header.flags.contains(NodeFlags::NOFAILOVER);
        let is_changed = core::mem::replace(&mut peer.nofailover, nofailover) != nofailover;
        peer.light_supported = header.flags.contains(NodeFlags::LIGHT_HEADER);
        peer.extensions_supported |= header.mflags.contains(MessageFlags::EXT_DATA);
        peer.send_meet &= !link.is_inbound();
        let outbound = peer.outbound == Some(link);
        if is_changed {
            self.cluster.nodes.touch(&sender);
            self.cluster.cx.out.save();
        }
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
        if is_answer && let Some(took) = detector::take_pong(nodes, slots, cx, &sender) {
            rosters.note_round_trip(&cx.config, took);
        }
        if epochs::is_outdated(nodes, slots, cx, header) {
            return;
        }
        roles.take_role(nodes, slots, cx, header);
        if !slots.confirm(nodes, header) {
            if nodes.get(&sender).is_some_and(Peer::is_primary) {
                self.take_claim(&sender, header.config_epoch, &header.slots);
            }
            self.sender.correct(&mut self.cluster, header);
        }
        let Cluster {
            cx, nodes, epochs, ..
        } = &mut self.cluster;
        epochs.resolve_collision(nodes, &mut cx.out, header);
        for depth in [Depth::Bucket, Depth::Ids, Depth::Rows] {
            let ids = news.gossip.iter().map(|entry| &entry.node);
            ids.for_each(|id| nodes.prefetch(id, depth));
        }
        for entry in &news.gossip {
            self.take_entry(&sender, entry);
        }
        gossip_section::take_extensions(&mut self.cluster, header, &news.extensions);
        if is_answer {
            tick::end_wait(&mut self.cluster, &sender);
        }
    }

    /// What a known node says about another one.
    fn take_entry(&mut self, sender: &NodeId, entry: &GossipEntry) {
        let Cluster {
            cx,
            nodes,
            slots,
            blacklist,
            ..
        } = &mut self.cluster;
        // No peer knows better than we how we are.
        if entry.node == nodes.me().id {
            return;
        }
        if nodes.known(&entry.node).is_none() {
            gossip_section::add_node(nodes, blacklist, cx, entry);
            return;
        }
        gossip_section::note_misled(nodes, sender, entry);
        let verdict = Body::Fail(entry.node);
        let is_voter = entry.node != *sender && slots.has_slots(sender);
        if is_voter && detector::take_report(nodes, slots, cx, sender, entry) {
            let (cluster, mflags) = (&mut self.cluster, MessageFlags::empty());
            self.sender
                .broadcast(cluster, mflags, verdict.clone(), false);
        }
        let Cluster { cx, nodes, .. } = &mut self.cluster;
        if detector::has_missed_verdict(nodes, cx, entry) {
            self.sender.send_to(&mut self.cluster, sender, verdict);
        }
        let Cluster { cx, nodes, .. } = &mut self.cluster;
        gossip_section::take_pong_time(nodes, cx, entry);
        if let Some(address) = gossip_section::other_address(nodes, entry) {
            self.cluster.set_address(&entry.node, address);
        }
    }

    /// A node says, with this configEpoch, that exactly these slots are its own.
    fn take_claim(&mut self, claimant: &NodeId, epoch: Epoch, claimed: &SlotSet) {
        let Cluster {
            cx,
            nodes,
            slots,
            epochs,
            ..
        } = &mut self.cluster;
        let taken = slots.take_claim(nodes, cx, claimant, epoch, claimed);
        if taken.is_outdated {
            // Our epoch becomes greater still, and all others hear of it.
            epochs.outbid(nodes, &mut cx.out, epoch);
            cx.out.save_durably();
            self.sender.pongs(&mut self.cluster, false);
        }
        let Cluster {
            cx,
            nodes,
            slots,
            roles,
            ..
        } = &mut self.cluster;
        roles.settle_claim(nodes, slots, cx, claimant, taken);
    }

    /// One beat of the cron.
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
        slots.note_ours(&nodes.me().head());
        slots.open.expire_arrivals(cx);
        blacklist.remove_expired(now);
        if self.sender.is_silent() {
            return;
        }
        redials.call_next(nodes, cx);
        let mut due = nodes.take_due(now, cx.config.ping_interval());
        if core::mem::take(&mut self.options_touched) {
            due = nodes.ids();
        }
        // After a reset we are in the table under a new name, which looks like a new node.
        let me = nodes.me().id;
        due.retain(|id| *id != me);
        let ping_ticks = rosters.ping_ticks();
        tick::keep_connections(&mut self.cluster, &due, self.beat.next());
        if self.beat.every(ping_ticks) {
            let Cluster { cx, nodes, .. } = &mut self.cluster;
            let draws = cx.config.timing.random_ping_draws;
            if let Some(link) = nodes.draw_for_ping(&mut cx.rng, draws) {
                self.sender.heartbeat(&mut self.cluster, kind::PING, link);
            }
        }
        let Cluster {
            cx, nodes, rosters, ..
        } = &mut self.cluster;
        rosters.update_ping_ticks(nodes, &cx.config);
        let usual = cx.config.timing.random_ping_ticks;
        if self.beat.every(usual) {
            cx.out.forget_complaints();
        }
        for id in &due {
            self.cluster.nodes.focus(id);
            match tick::care_for(&mut self.cluster, id) {
                Care::Nothing | Care::Await => {}
                Care::Ping(link) => self.sender.heartbeat(&mut self.cluster, kind::PING, link),
                Care::Doubt => self.suspect(id),
                Care::CheckLost => self.fail_if_lost(id),
                Care::DoubtGone => {
                    self.suspect(id);
                    // The others find out in the same moments, and none should wait for the next ping to learn that a
                    // majority has.
                    self.sender.pongs(&mut self.cluster, false);
                }
            }
            tick::set_timer(&mut self.cluster, id);
        }
        // What was told may have been lost.
        if self.cluster.detector.has_news() || self.beat.every(usual.div_ceil(2)) {
            self.sender.tell_doubts(&mut self.cluster);
        }
        // The node that takes over from us waits for our offset: it is told with every tick.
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
        if slots.take_released(nodes, cx) {
            epochs.bump(nodes, &mut cx.out);
            cx.out.save_durably();
            cx.out.cluster_changed();
            self.sender.pongs(&mut self.cluster, false);
        }
        if self.cluster.health.is_failing() {
            self.cluster.cx.out.state();
        }
    }

    /// We have waited too long for this node.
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

    /// Marks a node without an address as FAIL once no voter can locate it, and broadcasts that.
    fn fail_if_lost(&mut self, id: &NodeId) {
        let Cluster {
            cx, nodes, slots, ..
        } = &mut self.cluster;
        if detector::fail_if_lost(nodes, slots, cx, id) {
            let (cluster, mflags) = (&mut self.cluster, MessageFlags::empty());
            self.sender
                .broadcast(cluster, mflags, Body::Fail(*id), false);
        }
    }
}

/// What an exhaustive search needs beside the public face. Not part of the API.
#[cfg(feature = "explore")]
impl Gossip {
    /// Sets the source of randomness back to its beginning.
    pub fn forget_chance(&mut self) {
        self.cluster.cx.rng = Pcg64Mcg::seed_from_u64(0);
        self.cluster.rosters = crate::rosters::Rosters::new(0);
    }

    /// The wait for a sign of life of this node is over, as if a node timeout had passed.
    pub fn wait_is_over(&mut self, now: Now, node: &NodeId) {
        self.begin(now);
        if self.cluster.nodes.get(node).is_some_and(Peer::is_alive) {
            self.suspect(node);
            self.sender.tell_doubts(&mut self.cluster);
        }
        self.end();
    }

    /// Everything on which the future depends while time stands still.
    pub fn digest(&self, state: &mut impl core::hash::Hasher) {
        let Self {
            cluster,
            sender,
            beat: _,
            saved: _,
            options_touched: _,
            deaf_to,
        } = self;
        crate::explore::digest(cluster, state);
        sender.digest(cluster.epochs.current(), state);
        core::hash::Hash::hash(deaf_to, state);
    }
}

/// The type of a packet, which stands in the same place in both kinds of header; read before anything is checked, for the
/// statistics. What is too short to have one has a type that no packet has.
fn kind_of(packet: &[u8]) -> u16 {
    match packet.get(12..14) {
        Some(&[high, low]) => u16::from_be_bytes([high, low]),
        _ => u16::MAX,
    }
}

/// Whether the sender knows more extensions than host names. Redis 7.0 does not, and logs each other one that it gets; it has
/// the flag when it tells its own name.
fn reads_extensions(header: &Header, news: &Heartbeat) -> bool {
    let is_host = |extension: &Extension| matches!(extension, Extension::Hostname(_));
    let told = &news.extensions;
    let only_hosts = !told.is_empty() && told.iter().all(is_host);
    header.mflags.contains(MessageFlags::EXT_DATA)
        && (!only_hosts || header.abilities.contains(Abilities::EXTENSIONS))
}

fn published(publication: Publication, shard: bool) -> Event {
    let Publication { channel, message } = publication;
    Event::Published {
        channel,
        message,
        shard,
    }
}
