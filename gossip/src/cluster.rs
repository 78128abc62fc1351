//! This node's view of the cluster: the components that store it and the read-only queries.
//!
//! Each component owns its state and borrows the other components as method arguments. Changes that
//! span several components, such as removing a node or changing its address, are made here.

use alloc::string::String;
use alloc::vec::Vec;

use rand_core::Rng;
use rand_pcg::Pcg64Mcg;
use shoal_prefetch::prefetch_all;
use shoal_slots::{
    ClusterAuth, ClusterState, ClusterView, DatabaseLayout, Epoch, Instant, NodeId, NodeIndex, Now,
    ReplOffset, Role, RouteOptions, ShardId, Slot, SlotSet, ViewNode,
};

use crate::address_requests::AddressRequests;
use crate::authority::Authority;
use crate::blacklist::Blacklist;
use crate::config::Config;
use crate::context::Context;
use crate::dns_discovery::SeedLookups;
use crate::epochs::Epochs;
use crate::error::{ReplicasError, SetSlotError, UnknownNode};
use crate::event::{Event, LinkId};
use crate::failure_detector::FailureDetector;
use crate::health::{Health, reaches_majority};
use crate::links::{LinkInfo, LinkTable};
use crate::node_status::Status;
use crate::nodes::NodeTable;
use crate::nodes_conf::{NodeLine, NodesConf};
use crate::open_slots::SetSlot;
use crate::own_address::OwnAddress;
use crate::peer::{Address, Peer};
use crate::persist;
use crate::quarantine;
use crate::record_api::RecordSupport;
use crate::redial::RedialQueue;
use crate::roles::Roles;
use crate::rosters::Rosters;
use crate::saved_lines::SavedLines;
use crate::slot_table::SlotTable;
use crate::stats::Stats;
use crate::wire::{Dialect, Framer};

/// Slot counts by the state of their owner, as reported by `CLUSTER INFO`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct SlotCounts {
    /// Slots that have an owner.
    pub assigned: usize,
    /// Slots whose owner is neither PFAIL nor FAIL.
    pub ok: usize,
    /// Slots whose owner is PFAIL.
    pub suspected: usize,
    /// Slots whose owner is FAIL.
    pub failed: usize,
}

/// A node's read-only view of its cluster. [`Gossip`](crate::Gossip) dereferences to this type.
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
    pub(crate) seeds: SeedLookups,
    pub(crate) lost: AddressRequests,
    pub(crate) stats: Stats,
    pub(crate) record: RecordSupport,
    pub(crate) databases: DatabaseLayout,
}

impl Cluster {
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
            seeds: SeedLookups::default(),
            lost: AddressRequests::default(),
            stats: Stats::default(),
            record: RecordSupport::default(),
            databases: DatabaseLayout::default(),
        };
        cluster.refresh_myself();
        cluster
    }

    pub(crate) fn refresh_myself(&mut self) {
        let (nodes, links) = (&mut self.nodes, &self.links);
        self.own_address.refresh(nodes, links, &mut self.cx);
    }

    pub(crate) fn update_state(&mut self) {
        self.cx.out.take_state();
        quarantine::lift_if_needed(&mut self.nodes, &self.slots, &mut self.cx);
        self.health.update(&self.nodes, &self.slots, &mut self.cx);
    }

    /// Removes a node along with its slots, its failure reports, its connections, and any slot
    /// migration from or to it.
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
        self.health.recognition.remove(id);
        if !peer.handshake {
            self.cx.out.event(Event::NodeRemoved(*id));
            self.cx.out.cluster_changed();
        }
    }

    /// Stores a node's new address and closes the outbound connection to the old one.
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
        self.nodes.schedule(id, self.cx.now.instant);
        if self.nodes.me().primary == Some(*id) {
            self.cx.out.event(Event::PrimaryAddressChanged);
        }
        self.cx.out.cluster_changed();
    }

    /// Asserts that the node, slot and link tables are consistent. This must hold after every call,
    /// whatever the peers have sent.
    pub(crate) fn check(&mut self) {
        self.nodes.check();
        self.slots.check(&self.nodes);
        self.links.check(&self.nodes);
        let me = self.nodes.me();
        debug_assert!(
            !me.handshake && !me.noaddr && me.is_alive(),
            "this node must not be flagged handshake, noaddr, PFAIL or FAIL"
        );
        debug_assert!(
            me.is_primary() || !self.slots.has_slots(&me.id),
            "a replica must not own slots"
        );
        let statuses = self.nodes.statuses();
        for (index, peer) in self.nodes.iter().enumerate() {
            debug_assert_eq!(statuses.is_voter(index), self.slots.has_slots(&peer.id));
        }
        for (owner, _) in self.slots.owners() {
            debug_assert!(
                self.nodes.known(owner).is_some_and(Peer::is_primary),
                "every slot owner must be a known primary"
            );
        }
    }

    /// Returns the configuration.
    #[must_use]
    pub const fn config(&self) -> &Config {
        &self.cx.config
    }

    /// Returns this node's entry in the node table.
    #[must_use]
    pub fn myself(&self) -> &Peer {
        self.nodes.me()
    }

    /// Returns this node's ID.
    #[must_use]
    pub fn my_id(&self) -> NodeId {
        self.nodes.me().id
    }

    /// Returns this node's shard ID.
    #[must_use]
    pub fn my_shard(&self) -> ShardId {
        self.nodes.me().shard
    }

    /// Returns this node's role.
    #[must_use]
    pub fn my_role(&self) -> Role {
        self.nodes.me().role
    }

    /// Returns this node's primary, if this node is a replica and the primary is known.
    #[must_use]
    pub fn my_primary(&self) -> Option<&Peer> {
        self.nodes.my_primary()
    }

    /// Returns the other replicas of this node's primary.
    pub fn siblings(&self) -> impl Iterator<Item = &Peer> {
        let me = self.nodes.me();
        let replicas = self.my_primary().map(|primary| primary.replicas.as_slice());
        let others = replicas.unwrap_or_default().iter();
        let others = others.filter(move |id| **id != me.id);
        others.filter_map(|id| self.nodes.get(id))
    }

    /// Returns whether this replica has moved to another shard and still holds the old shard's
    /// data. The flag is saved in nodes.conf, so it survives a restart.
    #[must_use]
    pub const fn has_foreign_data(&self) -> bool {
        self.roles.has_foreign_data()
    }

    /// Returns whether clients are paused ([`Gossip::set_paused`](crate::Gossip::set_paused)).
    #[must_use]
    pub const fn is_paused(&self) -> bool {
        self.roles.is_paused()
    }

    /// Returns the node with this ID, including a node in handshake.
    #[must_use]
    pub fn node(&self, id: &NodeId) -> Option<&Peer> {
        self.nodes.get(id)
    }

    /// Parses `node` as an ID and returns that node, if it exists.
    #[must_use]
    pub fn find(&self, node: &str) -> Option<&Peer> {
        self.nodes.get(&node.parse().ok()?)
    }

    /// Parses `node` as an ID and returns that node.
    ///
    /// # Errors
    /// Returns [`UnknownNode`] if the ID is malformed or not in the node table.
    pub fn expect_node(&self, node: &str) -> Result<&Peer, UnknownNode> {
        self.find(node).ok_or_else(|| UnknownNode(node.into()))
    }

    /// Returns all nodes in ID order, including this node and nodes in handshake.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = &Peer> {
        self.nodes.iter()
    }

    /// Returns the PFAIL nodes followed by the FAIL nodes. Takes constant time if there are none.
    pub fn suspected_or_failed(&self) -> impl Iterator<Item = &Peer> {
        let nodes = |status| self.nodes.with_status(status, &NodeId::ZERO);
        nodes(Status::Suspected).chain(nodes(Status::Failed))
    }

    /// Returns the IDs of the PFAIL nodes in order. Faster than [`Self::suspected_or_failed`] for
    /// many nodes.
    #[doc(hidden)]
    pub fn suspected_ids(&self) -> impl Iterator<Item = &NodeId> {
        self.nodes
            .ids_with_status(Status::Suspected)
            .map(|(id, _)| id)
    }

    /// Returns the IDs of the FAIL nodes in order. Faster than [`Self::suspected_or_failed`] for
    /// many nodes.
    #[doc(hidden)]
    pub fn failed_ids(&self) -> impl Iterator<Item = &NodeId> {
        self.nodes.ids_with_status(Status::Failed).map(|(id, _)| id)
    }

    /// Returns a hash of which nodes are PFAIL and which are FAIL. Hashes are comparable only
    /// within one process.
    #[doc(hidden)]
    #[must_use]
    pub const fn failure_digest(&self) -> u64 {
        self.nodes.statuses().digest()
    }

    /// Returns the IDs of the primaries with slots that are PFAIL, followed by those that are FAIL.
    pub fn suspected_or_failed_voters(&self) -> impl Iterator<Item = &NodeId> {
        let ids = |status| self.nodes.ids_with_status(status);
        let suspected_or_failed = ids(Status::Suspected).chain(ids(Status::Failed));
        suspected_or_failed.filter_map(|(id, is_voter)| is_voter.then_some(id))
    }

    /// Returns the replicas of a primary in the order of their discovery (`CLUSTER REPLICAS`).
    ///
    /// # Errors
    /// Returns [`ReplicasError`] if the node is unknown or is a replica.
    pub fn replicas_of(&self, node: &str) -> Result<Vec<&Peer>, ReplicasError> {
        let peer = self.find(node);
        let peer = peer.ok_or_else(|| ReplicasError::UnknownNode(node.into()))?;
        if peer.is_replica() {
            return Err(ReplicasError::NotPrimary);
        }
        let replicas = peer.replicas.iter();
        Ok(replicas.filter_map(|id| self.nodes.get(id)).collect())
    }

    /// Returns the replication offset that a node last announced, and when it was received.
    #[must_use]
    pub fn offset_of(&self, id: &NodeId) -> Option<(ReplOffset, Option<Instant>)> {
        let peer = self.nodes.get(id)?;
        Some((peer.repl_offset, peer.repl_offset_at))
    }

    /// Returns what determines the slot owners and the voters.
    #[must_use]
    pub const fn authority(&self) -> &Authority {
        &self.slots.authority
    }

    /// Returns whether a node is a voter: one of [`Authority::Record`], or else a primary that owns
    /// at least one slot.
    #[must_use]
    pub fn is_voter(&self, id: &NodeId) -> bool {
        self.slots.is_voter(id)
    }

    /// Returns whether a majority of the voters are neither PFAIL nor FAIL.
    #[must_use]
    pub fn reaches_majority(&self) -> bool {
        reaches_majority(&self.nodes, &self.slots)
    }

    /// Returns whether so many voters do not know this node that the others are no majority, as after
    /// `CLUSTER FORGET`. The cluster state is then `fail`.
    #[must_use]
    pub fn is_forgotten(&self) -> bool {
        self.health.recognition.is_forgotten(&self.slots)
    }

    /// Returns the number of reachable voters that do not know this node.
    #[must_use]
    pub fn unaware_voters(&self) -> usize {
        (self.health.recognition).unaware_voters(&self.nodes, &self.slots)
    }

    /// Returns the number of votes that make a majority of the voters.
    #[must_use]
    pub fn quorum(&self) -> usize {
        self.slots.quorum()
    }

    /// Returns the number of primaries that own slots (`cluster_size`).
    #[must_use]
    pub fn size(&self) -> usize {
        self.slots.owner_count()
    }

    /// Returns the cluster state (`ok` or `fail`) as seen by this node.
    #[must_use]
    pub const fn state(&self) -> ClusterState {
        self.health.state()
    }

    /// Returns currentEpoch, the highest epoch that this node has seen.
    #[must_use]
    pub const fn current_epoch(&self) -> Epoch {
        self.epochs.current()
    }

    /// Returns the epoch in which this node last voted.
    #[must_use]
    pub const fn last_vote_epoch(&self) -> Epoch {
        self.epochs.last_vote()
    }

    /// Returns the configEpoch that this node announces. A replica announces its primary's.
    #[must_use]
    pub fn config_epoch(&self) -> Epoch {
        self.my_primary().unwrap_or(self.myself()).config_epoch
    }

    /// Returns the owner of a slot.
    #[must_use]
    pub fn slot_owner(&self, slot: Slot) -> Option<NodeId> {
        self.slots.owner(slot)
    }

    /// Returns the slots that a node owns.
    #[must_use]
    pub fn slots_of(&self, id: &NodeId) -> SlotSet {
        self.slots.slots_of(id)
    }

    /// Returns the number of slots that a node owns.
    #[must_use]
    pub fn slot_count_of(&self, id: &NodeId) -> usize {
        self.slots.count_of(id)
    }

    /// Counts the assigned slots by the state of their owner.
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

    /// Returns a hash of the slot map. Nodes that agree on every slot's owner have the same hash.
    #[must_use]
    pub const fn slots_digest(&self) -> u64 {
        self.slots.digest()
    }

    /// Returns a hash of the slots that one node owns.
    #[must_use]
    pub fn slots_digest_of(&self, id: &NodeId) -> u64 {
        self.slots.digest_of(id)
    }

    /// Returns the slots that their owner has stopped listing in its heartbeats, but that are still
    /// assigned to it. Any node may take these slots. A failover candidate that claims one is not
    /// denied a vote for that reason.
    #[must_use]
    pub const fn unclaimed_slots(&self) -> &SlotSet {
        self.slots.unclaimed()
    }

    /// Returns the first of a candidate's `slots` whose owner has a configEpoch greater than
    /// `epoch`. A vote must be denied if there is such a slot.
    #[must_use]
    pub fn claim_conflict(&self, slots: &SlotSet, epoch: Epoch) -> Option<Slot> {
        let claimed = slots.difference(self.slots.unclaimed());
        claimed.iter().find(|slot| {
            let owner = self.slots.owner(*slot);
            let owner = owner.and_then(|owner| self.nodes.get(&owner));
            owner.is_some_and(|owner| owner.config_epoch > epoch)
        })
    }

    /// Returns the slots that are migrating from this node, with their targets.
    pub fn migrating(&self) -> impl Iterator<Item = (Slot, NodeId)> {
        let slots = self.slots.open.migrating().iter();
        slots.map(|(slot, id)| (*slot, *id))
    }

    /// Returns the slots that this node is importing, with their sources.
    pub fn importing(&self) -> impl Iterator<Item = (Slot, NodeId)> {
        let slots = self.slots.open.importing().iter();
        slots.map(|(slot, id)| (*slot, *id))
    }

    /// Checks whether [`Gossip::set_slot`](crate::Gossip::set_slot) would succeed.
    ///
    /// # Errors
    /// Returns the [`SetSlotError`] that the call would return.
    pub fn may_set_slot(&self, slot: Slot, action: SetSlot<'_>) -> Result<(), SetSlotError> {
        let change = self.slots.check_change(&self.nodes, slot, action);
        change.map(|_| ())
    }

    /// Returns whether an atomic import of `slots` from `source` can still be completed.
    #[must_use]
    pub fn can_import(&self, slots: &SlotSet, source: &NodeId) -> bool {
        let checked = self.slots.check_import(&self.nodes, slots, source);
        checked.is_ok()
    }

    /// Returns the connections of all nodes, outbound first for each node (`CLUSTER LINKS`).
    pub fn links(&self) -> impl Iterator<Item = LinkInfo> {
        let links = self.nodes.iter().flat_map(Peer::links);
        links.filter_map(|link| self.links.info(link))
    }

    /// Returns whether the outbound link to `peer` is established.
    #[must_use]
    pub fn is_connected_to(&self, peer: &Peer) -> bool {
        self.links.connected_to(peer).is_some()
    }

    /// Returns the total bytes queued on all connections, as last reported by the driver.
    #[must_use]
    pub const fn send_buffers(&self) -> u64 {
        self.links.queued_bytes()
    }

    /// Returns the memory used by all connections in bytes, including their queued output.
    #[must_use]
    pub fn links_memory(&self) -> u64 {
        self.links.memory()
    }

    /// Returns the size limit in bytes for the next packet on `link`.
    ///
    /// Inbound links from known nodes get a high limit, because they may carry large Pub/Sub
    /// messages. With `cluster-auth require`, such a link must authenticate first. All other links
    /// are limited to the maximum heartbeat size.
    #[must_use]
    pub fn packet_max(&self, link: LinkId) -> usize {
        let peer = self.links.peer_of(link).filter(|_| link.is_inbound());
        let is_known = peer.is_some_and(|peer| self.nodes.known(&peer).is_some());
        let is_authenticated = || {
            self.links
                .get(link)
                .is_some_and(|link| link.is_authenticated())
        };
        if is_known && (self.cx.config.auth.mode != ClusterAuth::Require || is_authenticated()) {
            Framer::DEFAULT_MAX
        } else {
            Framer::HEARTBEAT_MAX
        }
    }

    /// Returns the packet counters.
    #[must_use]
    pub const fn stats(&self) -> &Stats {
        &self.stats
    }

    /// Returns the current contents of nodes.conf: this node first, and no nodes in handshake.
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

    /// Returns [`Self::nodes_conf`] as text, together with each node's
    /// [`ClientInfo`](crate::ClientInfo).
    #[must_use]
    pub fn nodes_conf_text(&self, dialect: Dialect) -> String {
        SavedLines::default().text(self, dialect, None).concat()
    }

    /// Returns a node's line for nodes.conf or `CLUSTER NODES`.
    #[must_use]
    pub fn node_line(&self, peer: &Peer) -> NodeLine {
        persist::line(self, peer)
    }

    /// Builds a snapshot of the nodes and slot owners, for routing client commands and building
    /// redirections. Nodes in handshake are omitted, because their IDs are not known yet.
    #[must_use]
    pub fn view(&self) -> ClusterView {
        let me = self.nodes.me();
        let tls = self.cx.config.tls_cluster;
        let mut builder = ClusterView::builder(view_node(me, tls));
        builder.reserve(self.nodes.len());
        let myself = builder.myself();
        self.nodes.iter().for_each(prefetch_all);
        // Map each index in the node table to that node's index in the `ClusterView`.
        let indices: Vec<Option<NodeIndex>> = self
            .nodes
            .iter()
            .map(|peer| {
                if core::ptr::eq(peer, me) {
                    Some(myself)
                } else if peer.handshake {
                    None
                } else {
                    builder.add(view_node(peer, tls))
                }
            })
            .collect();
        let index_of = |id: &NodeId| indices.get(self.nodes.index_of(id)?).copied().flatten();
        for (peer, index) in self.nodes.iter().zip(&indices) {
            let primary = peer.primary.and_then(|primary| index_of(&primary));
            if let Some(node) = index.and_then(|index| builder.node_mut(index)) {
                node.primary = primary;
            }
        }
        for peer in self.nodes.iter() {
            if let Some(address) = peer.client_address(tls) {
                builder.client_address(peer.id, address);
            }
        }
        let table = builder.table_mut();
        let owners = self.slots.owners();
        for (id, owner) in owners.filter_map(|(id, _)| Some((id, index_of(id)?))) {
            let runs = self.slots.runs_of(id).iter();
            runs.filter_map(|&(first, last)| Some(Slot::new(first)?..=Slot::new(last)?))
                .for_each(|run| table.assign_range(run, owner));
        }
        let open = &self.slots.open;
        let with_index = |(slot, id): (&Slot, &NodeId)| Some((*slot, index_of(id)?));
        let importing = open.importing().iter().chain(open.atomic_imports());
        table.set_migration_states(
            open.migrating().iter().filter_map(with_index),
            importing.filter_map(with_index),
        );
        builder.state(self.state()).databases(self.databases);
        let (route, is_member) = (self.cx.config.route, !self.is_forgotten());
        builder.options(RouteOptions {
            allow_reads_when_down: route.allow_reads_when_down && is_member,
            allow_pubsubshard_when_down: route.allow_pubsubshard_when_down && is_member,
            require_full_coverage: self.cx.config.require_full_coverage,
            ..route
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
