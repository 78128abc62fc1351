//! The cluster as this node knows it: the parts that hold it, and what others may ask about it.
//!
//! Each part owns its state and is changed by its own methods only, which get as arguments what they need of the others. What
//! several parts have to agree about (whether a node is there, and where) is changed here.

use alloc::string::String;
use alloc::vec::Vec;

use rand_core::Rng;
use rand_pcg::Pcg64Mcg;
use shoal_prefetch::prefetch_all;
use shoal_slots::{
    ClusterAuth, ClusterState, ClusterView, Epoch, Instant, NodeId, NodeIndex, Now, ReplOffset,
    Role, RouteOptions, ShardId, Slot, SlotSet, ViewNode,
};

use crate::blacklist::Blacklist;
use crate::config::Config;
use crate::context::Context;
use crate::epochs::Epochs;
use crate::error::{ReplicasError, SetSlotError, UnknownNode};
use crate::event::{Event, LinkId};
use crate::failure_detector::FailureDetector;
use crate::health::Health;
use crate::links::{LinkInfo, LinkTable};
use crate::lost::LostMembers;
use crate::node_status::Standing;
use crate::nodes::NodeTable;
use crate::nodes_conf::{NodeLine, NodesConf};
use crate::open_slots::SetSlot;
use crate::own_address::OwnAddress;
use crate::peer::{Address, Peer};
use crate::persist;
use crate::redial::RedialQueue;
use crate::roles::Roles;
use crate::rosters::Rosters;
use crate::saved_lines::SavedLines;
use crate::search::Seeds;
use crate::slot_table::SlotTable;
use crate::stats::Stats;
use crate::wire::{Dialect, Framer};

/// How slots are doing, for `CLUSTER INFO`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct SlotCounts {
    /// With an owner.
    pub assigned: usize,
    /// Of those, with an owner that is neither PFAIL nor FAIL.
    pub ok: usize,
    /// With an owner in PFAIL.
    pub suspected: usize,
    /// With an owner in FAIL.
    pub failed: usize,
}

/// What a node knows of its cluster. [`Gossip`](crate::Gossip) lends it by `Deref`, to be read only.
#[derive(Clone, Debug)]
pub struct Cluster {
    pub(crate) cx: Context,
    pub(crate) nodes: NodeTable,
    pub(crate) links: LinkTable,
    pub(crate) redials: RedialQueue,
    pub(crate) slots: SlotTable,
    pub(crate) epochs: Epochs,
    pub(crate) roles: Roles,
    pub(crate) health: Health,
    pub(crate) detector: FailureDetector,
    pub(crate) rosters: Rosters,
    pub(crate) blacklist: Blacklist,
    pub(crate) own_address: OwnAddress,
    pub(crate) seeds: Seeds,
    pub(crate) lost: LostMembers,
    pub(crate) stats: Stats,
}

impl Cluster {
    /// A node that is alone.
    pub(crate) fn new(config: Config, mut rng: Pcg64Mcg, me: Peer, now: Now) -> Self {
        let [first, second, ..] = rng.next_u64().to_be_bytes();
        let mut cluster = Self {
            cx: Context::new(config, rng, now),
            nodes: NodeTable::new(me),
            links: LinkTable::default(),
            redials: RedialQueue::default(),
            slots: SlotTable::new(),
            epochs: Epochs::default(),
            roles: Roles::default(),
            health: Health::default(),
            detector: FailureDetector::default(),
            rosters: Rosters::new(u16::from_be_bytes([first, second])),
            blacklist: Blacklist::default(),
            own_address: OwnAddress::default(),
            seeds: Seeds::default(),
            lost: LostMembers::default(),
            stats: Stats::default(),
        };
        cluster.refresh_myself();
        cluster
    }

    /// Takes over what the options say about us.
    pub(crate) fn refresh_myself(&mut self) {
        let (nodes, links) = (&mut self.nodes, &self.links);
        self.own_address.refresh(nodes, links, &mut self.cx);
    }

    /// Evaluates the cluster state.
    pub(crate) fn update_state(&mut self) {
        self.cx.out.take_state();
        self.health.update(&self.nodes, &self.slots, &mut self.cx);
    }

    /// Takes a node out of the table, its slots, marks, reports and connections with it.
    pub(crate) fn remove(&mut self, id: &NodeId) {
        if *id == self.nodes.me().id {
            return;
        }
        self.slots.unassign_all(&mut self.nodes, id);
        self.slots.open.forget_node(id);
        let Some(peer) = self.nodes.remove(id) else {
            return;
        };
        self.links.close_all_of(&peer, &mut self.cx);
        self.roles.forget(id);
        if !peer.handshake {
            self.cx.out.event(Event::NodeRemoved(*id));
            self.cx.out.cluster_changed();
        }
    }

    /// Stores a node's new address; the old connection is of no use any more.
    pub(crate) fn set_address(&mut self, id: &NodeId, address: Address) {
        let is_new = |peer: &Peer| peer.address != address || peer.noaddr;
        if !self.nodes.get(id).is_some_and(is_new) {
            return;
        }
        let Some(peer) = self.nodes.get_mut(id) else {
            return;
        };
        peer.address = address;
        peer.noaddr = false;
        peer.redial.reset();
        if let Some(link) = peer.outbound {
            self.links.close(&mut self.nodes, &mut self.cx, link);
        }
        self.nodes.look_at(id, self.cx.now.instant);
        if self.nodes.me().primary == Some(*id) {
            self.cx.out.event(Event::PrimaryAddressChanged);
        }
        self.cx.out.cluster_changed();
    }

    /// What holds between calls, whatever peers send.
    pub(crate) fn check(&mut self) {
        self.nodes.check();
        self.slots.check(&self.nodes);
        self.links.check(&self.nodes);
        let me = self.nodes.me();
        debug_assert!(
            !me.handshake && !me.noaddr && me.is_alive(),
            "no peer marks me in my own table"
        );
        debug_assert!(
            me.is_primary() || !self.slots.has_slots(&me.id),
            "a replica owns nothing"
        );
        let standings = self.nodes.standings();
        for (place, peer) in self.nodes.iter().enumerate() {
            debug_assert_eq!(standings.is_voter(place), self.slots.has_slots(&peer.id));
        }
        for (owner, _) in self.slots.owners() {
            debug_assert!(
                self.nodes.known(owner).is_some_and(Peer::is_primary),
                "owners are known primaries"
            );
        }
    }

    /// The options.
    #[must_use]
    pub const fn config(&self) -> &Config {
        &self.cx.config
    }

    /// This node.
    #[must_use]
    pub fn myself(&self) -> &Peer {
        self.nodes.me()
    }

    /// This node's id.
    #[must_use]
    pub fn my_id(&self) -> NodeId {
        self.nodes.me().id
    }

    /// This node's shard.
    #[must_use]
    pub fn my_shard(&self) -> ShardId {
        self.nodes.me().shard
    }

    /// This node's role.
    #[must_use]
    pub fn my_role(&self) -> Role {
        self.nodes.me().role
    }

    /// The primary that this node copies, if it is a replica of a node that it knows.
    #[must_use]
    pub fn my_primary(&self) -> Option<&Peer> {
        self.nodes.my_primary()
    }

    /// The other replicas of our primary.
    pub fn siblings(&self) -> impl Iterator<Item = &Peer> {
        let me = self.nodes.me();
        let replicas = self.my_primary().map(|primary| primary.replicas.as_slice());
        let others = replicas.unwrap_or_default().iter();
        let others = others.filter(move |id| **id != me.id);
        others.filter_map(|id| self.nodes.get(id))
    }

    /// Whether this replica has moved to another shard and has not got its data yet: what it has is of no use there. That is
    /// in nodes.conf, too, because it outlives a restart.
    #[must_use]
    pub const fn has_foreign_data(&self) -> bool {
        self.roles.has_foreign_data()
    }

    /// Whether every packet says that our clients are paused ([`Gossip::set_paused`](crate::Gossip::set_paused)).
    #[must_use]
    pub const fn is_paused(&self) -> bool {
        self.roles.is_paused()
    }

    /// A node by its id, handshakes included.
    #[must_use]
    pub fn node(&self, id: &NodeId) -> Option<&Peer> {
        self.nodes.get(id)
    }

    /// A node by its id as an operator writes it.
    #[must_use]
    pub fn find(&self, node: &str) -> Option<&Peer> {
        self.nodes.get(&node.parse().ok()?)
    }

    /// A node by its id as an operator writes it, or the error that says so.
    ///
    /// # Errors
    /// [`UnknownNode`].
    pub fn expect_node(&self, node: &str) -> Result<&Peer, UnknownNode> {
        self.find(node).ok_or_else(|| UnknownNode(node.into()))
    }

    /// All nodes in the order of their ids, this one and handshakes included.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = &Peer> {
        self.nodes.iter()
    }

    /// The nodes in PFAIL, and then those in FAIL. Where all is well this takes no time, however many nodes there are.
    pub fn unwell(&self) -> impl Iterator<Item = &Peer> {
        let nodes = |standing| self.nodes.standing(standing, &NodeId::ZERO);
        nodes(Standing::Doubted).chain(nodes(Standing::Failed))
    }

    /// The ids of the nodes in PFAIL, in their order. Where hundreds are, this and the next two are quicker than [`Self::unwell`].
    pub fn suspected_ids(&self) -> impl Iterator<Item = &NodeId> {
        self.nodes.ids_standing(Standing::Doubted).map(|(id, _)| id)
    }

    /// The same for FAIL.
    pub fn failed_ids(&self) -> impl Iterator<Item = &NodeId> {
        self.nodes.ids_standing(Standing::Failed).map(|(id, _)| id)
    }

    /// A number that two nodes of one process share if they have the same nodes in PFAIL and in FAIL, and else by chance only.
    #[must_use]
    pub const fn unwell_digest(&self) -> u64 {
        self.nodes.standings().digest()
    }

    /// The ids of the voters in PFAIL, and then of those in FAIL.
    pub fn unwell_voters(&self) -> impl Iterator<Item = &NodeId> {
        let ids = |standing| self.nodes.ids_standing(standing);
        let unwell = ids(Standing::Doubted).chain(ids(Standing::Failed));
        unwell.filter_map(|(id, is_voter)| is_voter.then_some(id))
    }

    /// The replicas of a primary, in the order in which they were learnt (`CLUSTER REPLICAS`).
    ///
    /// # Errors
    /// [`ReplicasError`] for strangers and replicas.
    pub fn replicas_of(&self, node: &str) -> Result<Vec<&Peer>, ReplicasError> {
        let peer = self.find(node);
        let peer = peer.ok_or_else(|| ReplicasError::UnknownNode(node.into()))?;
        if peer.is_replica() {
            return Err(ReplicasError::NotPrimary);
        }
        let replicas = peer.replicas.iter();
        Ok(replicas.filter_map(|id| self.nodes.get(id)).collect())
    }

    /// The replication offset that a node announced last, and when.
    #[must_use]
    pub fn offset_of(&self, id: &NodeId) -> Option<(ReplOffset, Option<Instant>)> {
        let peer = self.nodes.get(id)?;
        Some((peer.repl_offset, peer.repl_offset_at))
    }

    /// Whether a node has a vote: a primary with slots.
    #[must_use]
    pub fn is_voter(&self, id: &NodeId) -> bool {
        self.slots.has_slots(id)
    }

    /// How many votes make a majority of the voting primaries.
    #[must_use]
    pub fn quorum(&self) -> usize {
        self.slots.quorum()
    }

    /// How many primaries have slots (`cluster_size`).
    #[must_use]
    pub fn size(&self) -> usize {
        self.slots.owner_count()
    }

    /// Whether the cluster can serve, as this node sees it.
    #[must_use]
    pub const fn state(&self) -> ClusterState {
        self.health.state()
    }

    /// The highest epoch that this node has seen.
    #[must_use]
    pub const fn current_epoch(&self) -> Epoch {
        self.epochs.current()
    }

    /// The epoch in which this node voted last.
    #[must_use]
    pub const fn last_vote_epoch(&self) -> Epoch {
        self.epochs.last_vote()
    }

    /// Our configEpoch as others see it: our primary's, if we are a replica.
    #[must_use]
    pub fn config_epoch(&self) -> Epoch {
        self.my_primary().unwrap_or(self.myself()).config_epoch
    }

    /// The owner of a slot.
    #[must_use]
    pub fn slot_owner(&self, slot: Slot) -> Option<NodeId> {
        self.slots.owner(slot)
    }

    /// The slots of a node.
    #[must_use]
    pub fn slots_of(&self, id: &NodeId) -> SlotSet {
        self.slots.slots_of(id)
    }

    /// How many slots a node has.
    #[must_use]
    pub fn slot_count_of(&self, id: &NodeId) -> usize {
        self.slots.count_of(id)
    }

    /// How slots are doing.
    #[must_use]
    pub fn slot_counts(&self) -> SlotCounts {
        let mut counts = SlotCounts {
            assigned: self.slots.assigned(),
            ..SlotCounts::default()
        };
        for (id, count) in self.slots.owners() {
            match self.nodes.get(id) {
                Some(peer) if peer.is_failed() => counts.failed += count,
                Some(peer) if peer.is_suspected() => counts.suspected += count,
                _ => counts.ok += count,
            }
        }
        counts
    }

    /// A number that two nodes share if they agree about the owner of every slot, and else by chance only.
    #[must_use]
    pub const fn slots_digest(&self) -> u64 {
        self.slots.digest()
    }

    /// The same for the slots of one node.
    #[must_use]
    pub fn slots_digest_of(&self, id: &NodeId) -> u64 {
        self.slots.digest_of(id)
    }

    /// The slots whose owner has stopped claiming them: free for any node to claim, and no hindrance to a vote.
    #[must_use]
    pub const fn unclaimed_slots(&self) -> &SlotSet {
        self.slots.unclaimed()
    }

    /// Whether a candidate's claim would stand: no slot of it belongs to a node with a greater configEpoch.
    /// The last condition of a vote; returns the first slot that speaks against it.
    #[must_use]
    pub fn claim_conflict(&self, slots: &SlotSet, epoch: Epoch) -> Option<Slot> {
        let claimed = slots.difference(self.slots.unclaimed());
        claimed.iter().find(|slot| {
            let owner = self.slots.owner(*slot);
            let owner = owner.and_then(|owner| self.nodes.get(&owner));
            owner.is_some_and(|owner| owner.config_epoch > epoch)
        })
    }

    /// Slots moving away from this node, and their targets.
    pub fn migrating(&self) -> impl Iterator<Item = (Slot, NodeId)> {
        let marks = self.slots.open.migrating().iter();
        marks.map(|(slot, id)| (*slot, *id))
    }

    /// Slots coming to this node, and their sources.
    pub fn importing(&self) -> impl Iterator<Item = (Slot, NodeId)> {
        let marks = self.slots.open.importing().iter();
        marks.map(|(slot, id)| (*slot, *id))
    }

    /// Whether [`Gossip::set_slot`](crate::Gossip::set_slot) would do it.
    ///
    /// # Errors
    /// [`SetSlotError`], as there.
    pub fn may_set_slot(&self, slot: Slot, action: SetSlot<'_>) -> Result<(), SetSlotError> {
        let change = self.slots.check_change(&self.nodes, slot, action);
        change.map(|_| ())
    }

    /// Whether an import that was prepared can still be completed.
    #[must_use]
    pub fn can_import(&self, slots: &SlotSet, source: &NodeId) -> bool {
        let checked = self.slots.check_import(&self.nodes, slots, source);
        checked.is_ok()
    }

    /// The connections that have a node, outbound first for each node (`CLUSTER LINKS`).
    pub fn links(&self) -> impl Iterator<Item = LinkInfo> {
        let links = self.nodes.iter().flat_map(Peer::links);
        links.filter_map(|link| self.links.info(link))
    }

    /// How many bytes wait to be sent on all connections, as the driver said last.
    #[must_use]
    pub const fn send_buffers(&self) -> u64 {
        self.links.waiting()
    }

    /// The memory that all connections take here, in bytes, with what waits on them.
    #[must_use]
    pub fn links_memory(&self) -> u64 {
        self.links.memory()
    }

    /// How long a packet may be that comes on this connection now. Members publish messages of any size, and do so on
    /// connections that they have opened. From strangers a heartbeat is all that is needed.
    #[must_use]
    pub fn packet_max(&self, link: LinkId) -> usize {
        let peer = self.links.peer_of(link).filter(|_| link.is_inbound());
        let is_known = peer.is_some_and(|peer| self.nodes.known(&peer).is_some());
        let is_proven = || self.links.get(link).is_some_and(|link| link.is_proven());
        match is_known && (self.cx.config.auth.mode != ClusterAuth::Require || is_proven()) {
            true => Framer::DEFAULT_MAX,
            false => Framer::HEARTBEAT_MAX,
        }
    }

    /// Counters of packets.
    #[must_use]
    pub const fn stats(&self) -> &Stats {
        &self.stats
    }

    /// What nodes.conf should hold now: every node whose name is known, with this one first.
    #[must_use]
    pub fn nodes_conf(&self) -> NodesConf {
        NodesConf {
            nodes: persist::listed(self)
                .map(|peer| self.node_line(peer))
                .collect(),
            current_epoch: self.epochs.current(),
            last_vote_epoch: self.epochs.last_vote(),
            has_foreign_data: self.roles.has_foreign_data(),
        }
    }

    /// The same as the text of the file.
    #[must_use]
    pub fn nodes_conf_text(&self, dialect: Dialect) -> String {
        SavedLines::default().text(self, dialect, None).concat()
    }

    /// A node as a line of nodes.conf or CLUSTER NODES.
    #[must_use]
    pub fn node_line(&self, peer: &Peer) -> NodeLine {
        persist::line(self, peer)
    }

    /// The picture for the data plane: everything that routing and redirections need, and nothing else. Handshakes are left
    /// out: they have no name yet.
    #[must_use]
    pub fn view(&self) -> ClusterView {
        let me = self.nodes.me();
        let tls = self.cx.config.tls_cluster;
        let mut builder = ClusterView::builder(view_node(me, tls));
        builder.reserve(self.nodes.len());
        let myself = builder.myself();
        self.nodes.iter().for_each(prefetch_all);
        // In the order of the table, so that a node's place is found as fast as the node.
        let places: Vec<Option<NodeIndex>> = self
            .nodes
            .iter()
            .map(|peer| match core::ptr::eq(peer, me) {
                true => Some(myself),
                false if peer.handshake => None,
                false => builder.add(view_node(peer, tls)),
            })
            .collect();
        let place_of = |id: &NodeId| places.get(self.nodes.place(id)?).copied().flatten();
        for (peer, place) in self.nodes.iter().zip(&places) {
            let primary = peer.primary.and_then(|primary| place_of(&primary));
            if let Some(node) = place.and_then(|place| builder.node_mut(place)) {
                node.primary = primary;
            }
        }
        let table = builder.table_mut();
        let owners = self.slots.owners();
        for (id, owner) in owners.filter_map(|(id, _)| Some((id, place_of(id)?))) {
            let runs = self.slots.runs_of(id).iter();
            runs.filter_map(|&(first, last)| Some(Slot::new(first)?..=Slot::new(last)?))
                .for_each(|run| table.assign_range(run, owner));
        }
        let open = &self.slots.open;
        let mark = |(slot, id): (&Slot, &NodeId)| Some((*slot, place_of(id)?));
        let coming = open.importing().iter().chain(open.arriving());
        table.set_marks(
            open.migrating().iter().filter_map(mark),
            coming.filter_map(mark),
        );
        builder.state(self.state());
        builder.options(RouteOptions {
            require_full_coverage: self.cx.config.require_full_coverage,
            ..self.cx.config.route
        });
        builder.build()
    }
}

fn view_node(peer: &Peer, tls: bool) -> ViewNode {
    let mut node = ViewNode::new(peer.id, peer.address.ip.as_str(), peer.plain_port(tls));
    node.tls_port = peer.tls_port(tls);
    node.bus_port = peer.address.bus_port;
    node.hostname.clone_from(&peer.hostname);
    node.role = peer.role;
    node.failing = peer.is_failed();
    node.suspected = peer.is_suspected();
    node
}
