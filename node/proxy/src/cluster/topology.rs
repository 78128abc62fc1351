//! The nodes, and the slots that they own.

use core::net::IpAddr;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use shoal_slots::{
    Address, DatabaseSet, Host, Instant, NodeId, Patch, Redirect, SLOT_COUNT, Slot, SlotMap,
};

use super::report::Report;

/// The pause between two attempts to connect to a node.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);
/// The number of consecutive slots in a *block*.
const BLOCK_LEN: usize = 128;
const DESCRIBED_NODES_MAX: usize = 16;

/// Identifies a node's address for as long as the node is listed or has links.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct NodeIndex(u16);

impl NodeIndex {
    const NONE: Self = Self(u16::MAX);

    #[inline]
    pub(crate) const fn get(self) -> usize {
        self.0 as usize
    }
}

struct Node {
    address: Address,
    id: Option<NodeId>,
    ip: Option<IpAddr>,
    /// Whether the last report lists the node, and not as failed.
    is_alive: bool,
    /// The time since which the reports list the node as failed.
    failed_at: Option<Instant>,
    /// Whether the last report lists no working node that could take over from this one.
    has_shard_failed: bool,
    /// No new link is opened before this time, because the last one failed.
    down_until: Instant,
    /// The last time at which any link has received something from the node.
    heard_at: Instant,
    /// The time of the first probe since then.
    unanswered_since: Option<Instant>,
    /// Whether the last handshake has found a Shoal node.
    is_shoal: Option<bool>,
    readers: Vec<NodeIndex>,
}

/// A working node that can be asked for the topology.
pub(super) struct Member<'a> {
    pub(super) id: Option<NodeId>,
    pub(super) address: &'a Address,
    pub(super) ip: Option<IpAddr>,
}

/// A primary that owns slots.
#[derive(Clone, Copy)]
pub(crate) struct Shard {
    pub(crate) primary: NodeIndex,
    /// A slot by which a request can follow the shard through a failover.
    pub(crate) slot: Slot,
}

pub(crate) struct Topology {
    map: SlotMap,
    nodes: BTreeMap<NodeIndex, Node>,
    indexes: BTreeMap<Address, NodeIndex>,
    /// The owner of each slot. This field and the next four are derived from `map`.
    owners: Vec<NodeIndex>,
    /// The owner of each block that has only one. Unlike `owners`, this fits in a few cache lines.
    block_owners: [NodeIndex; SLOT_COUNT as usize / BLOCK_LEN],
    shards: Vec<Shard>,
    partition: u64,
    identity: u64,
    has_changed: bool,
    pub(crate) shares_settings: bool,
    pub(crate) awaits_settings: bool,
    pub(crate) is_shoal: bool,
    /// Whether a node can make a reply on a shared link wait, instead of refusing the command.
    pub(crate) delays_replies: bool,
    pub(crate) unsharded: DatabaseSet,
}

impl Topology {
    pub(crate) fn new() -> Self {
        Self {
            map: SlotMap::new(),
            nodes: BTreeMap::new(),
            indexes: BTreeMap::new(),
            owners: vec![NodeIndex::NONE; SLOT_COUNT.into()],
            block_owners: [NodeIndex::NONE; SLOT_COUNT as usize / BLOCK_LEN],
            shards: Vec::new(),
            partition: 0,
            identity: 0,
            has_changed: false,
            shares_settings: false,
            awaits_settings: false,
            is_shoal: false,
            delays_replies: false,
            unsharded: DatabaseSet::default(),
        }
    }

    pub(crate) fn load(&mut self, report: Report, now: Instant) {
        self.delays_replies = !report.is_shoal || report.is_synchronous;
        self.awaits_settings = report.awaits_settings;
        (self.shares_settings, self.is_shoal) = (report.shares_settings, report.is_shoal);
        for node in self.nodes.values_mut() {
            let id = node.id.as_ref();
            node.is_alive = id.is_some_and(|it| report.second_primaries.contains(it));
            node.has_shard_failed = false;
        }
        // A failed node may be listed at the address of its successor.
        let (failed, alive): (Vec<_>, _) = report.nodes.into_iter().partition(|it| it.has_failed);
        for reported in failed.into_iter().chain(alive) {
            let readers = reported
                .readers
                .iter()
                .map(|it| self.index_of(it))
                .collect();
            let index = self.index_of(&reported.address);
            if let Some(node) = self.nodes.get_mut(&index) {
                (node.id, node.is_alive, node.readers) =
                    (reported.id, !reported.has_failed, readers);
                node.ip = reported.ip;
                node.has_shard_failed =
                    reported.has_shard_failed && report.second_primaries.is_empty();
            }
        }
        for node in self.nodes.values_mut() {
            let has_failed = !node.is_alive && node.id.is_some();
            node.failed_at = has_failed.then(|| node.failed_at.unwrap_or(now));
        }
        if self.map != report.map || self.unsharded != report.unsharded {
            (self.map, self.unsharded) = (report.map, report.unsharded);
            self.derive();
        }
    }

    /// Returns whether a report can be about this cluster. A node that was reset may have joined
    /// another one.
    pub(crate) fn overlaps(&self, report: &Report) -> bool {
        let known = BTreeSet::from_iter(self.nodes.values().filter_map(|it| it.id));
        let mut ids = report.nodes.iter().filter_map(|it| it.id);
        ids.any(|id| known.contains(&id))
    }

    /// Returns the node to which a redirection points.
    pub(crate) fn target_of(&mut self, redirect: &Redirect) -> Option<NodeIndex> {
        if let Host::Named(host) = &redirect.host {
            return Some(self.index_of(&Address::new(host, redirect.port)));
        }
        let mut candidates = self.indexes.iter().filter(|it| it.0.port == redirect.port);
        let first = *candidates.next()?.1;
        candidates.next().is_none().then_some(first)
    }

    /// Applies `MOVED`.
    pub(crate) fn set_owner(&mut self, slot: Slot, owner: NodeIndex) {
        if let Some(address) = self.address(owner).cloned()
            && self.map.patch(slot, address) != Patch::Unchanged
        {
            self.derive();
        }
    }

    fn derive(&mut self) {
        let mix = |hash: u64, value: u64| (hash ^ value).wrapping_mul(0x0100_0000_01b3);
        let ranges = Vec::from_iter(self.map.ranges().map(|(slots, it)| (slots, it.clone())));
        let mut numbers = BTreeMap::new();
        self.owners.fill(NodeIndex::NONE);
        self.block_owners.fill(NodeIndex::NONE);
        self.shards.clear();
        let layout = self.unsharded.iter().map(|db| db as u64).fold(1, mix);
        (self.partition, self.identity, self.has_changed) = (layout, 1, true);
        for (slots, address) in ranges {
            let (primary, (slot, last)) = (self.index_of(&address), slots.into_inner());
            self.owners[slot.index()..=last.index()].fill(primary);
            let whole_blocks = slot.index().div_ceil(BLOCK_LEN)..(last.index() + 1) / BLOCK_LEN;
            if let Some(owners) = self.block_owners.get_mut(whole_blocks) {
                owners.fill(primary);
            }
            let number = *numbers.entry(primary).or_insert_with(|| {
                self.shards.push(Shard { primary, slot });
                self.shards.len() as u64
            });
            let range = [slot.get().into(), last.get().into(), number];
            self.partition = range.into_iter().fold(self.partition, mix);
            let host = address.host.bytes().map(u64::from);
            let values = host.chain([address.port.into(), self.partition]);
            self.identity = values.fold(self.identity, mix);
        }
    }

    fn index_of(&mut self, address: &Address) -> NodeIndex {
        if let Some(index) = self.indexes.get(address) {
            return *index;
        }
        let mut unused = (0..u16::MAX).map(NodeIndex);
        let Some(index) = unused.find(|it| !self.nodes.contains_key(it)) else {
            return NodeIndex::NONE;
        };
        self.indexes.insert(address.clone(), index);
        let node = Node {
            address: address.clone(),
            id: None,
            ip: None,
            is_alive: false,
            failed_at: None,
            has_shard_failed: false,
            down_until: Instant::ORIGIN,
            heard_at: Instant::ORIGIN,
            unanswered_since: None,
            is_shoal: None,
            readers: Vec::new(),
        };
        self.nodes.insert(index, node);
        index
    }

    /// Forgets the nodes that [are gone](Self::is_gone), except those in `used`.
    pub(crate) fn remove_unused(&mut self, used: &BTreeSet<NodeIndex>) {
        let unused = self.nodes.keys().copied().filter(|it| !used.contains(it));
        for index in Vec::from_iter(unused.filter(|it| self.is_gone(*it))) {
            if let Some(node) = self.nodes.remove(&index) {
                self.indexes.remove(&node.address);
            }
        }
    }

    /// Returns whether the slot map has changed since the last call.
    #[inline]
    pub(crate) const fn take_change(&mut self) -> bool {
        core::mem::replace(&mut self.has_changed, false)
    }

    #[inline]
    pub(crate) fn owner(&self, slot: Slot) -> Option<NodeIndex> {
        match self.block_owners[slot.index() / BLOCK_LEN] {
            NodeIndex::NONE => Some(self.owners[slot.index()]).filter(|it| *it != NodeIndex::NONE),
            owner => Some(owner),
        }
    }

    /// Returns the node on which the clients with the home slot `slot` publish and subscribe.
    pub(crate) fn home(&self, slot: Slot) -> Option<NodeIndex> {
        self.owner(slot)
            .or(self.shards.first().map(|it| it.primary))
    }

    /// Returns a primary for a command that any node can answer. `choice` selects one of those that
    /// seem to work.
    pub(crate) fn any_primary(&self, choice: usize, now: Instant) -> Option<NodeIndex> {
        let primaries = self.shards.iter().map(|it| it.primary).cycle();
        let start = choice.checked_rem(self.shards.len())?;
        let mut primaries = primaries.skip(start).take(self.shards.len());
        let first = primaries.clone().next();
        let works = |it: &NodeIndex| self.is_alive(*it) && !self.is_down(*it, now);
        primaries.find(works).or(first)
    }

    /// Like [`Self::any_primary`], but includes the replicas, and only nodes that seem to work.
    pub(crate) fn any_node(&self, choice: usize, now: Instant) -> Option<NodeIndex> {
        let working = || self.alive_nodes().filter(|it| !self.is_down(it.0, now));
        Some(working().nth(choice.checked_rem(working().count())?)?.0)
    }

    /// Returns the value of `proxy_nodes` in `INFO`.
    pub(crate) fn describe_nodes(&self) -> String {
        let alive = self.nodes.values().filter(|it| it.is_alive);
        let texts = alive.filter_map(|it| Some(format!("{}@{}", it.id?, it.address)));
        Vec::from_iter(texts.take(DESCRIBED_NODES_MAX)).join(",")
    }

    /// Returns the node that should serve reads for the shard of `primary`.
    pub(crate) fn reader(&self, primary: NodeIndex, choice: usize, now: Instant) -> NodeIndex {
        let readers = self.nodes.get(&primary).map_or(&[][..], |it| &it.readers);
        let reader = choice.checked_rem(readers.len()).map(|at| readers[at]);
        reader
            .filter(|it| !self.is_down(*it, now))
            .unwrap_or(primary)
    }

    #[inline]
    pub(crate) fn shards(&self) -> &[Shard] {
        &self.shards
    }

    /// Returns the shards that can have keys of `database`, or of any database for `None`. The shard
    /// of an unsharded database comes with that database's slot.
    pub(crate) fn shards_of(&self, database: Option<usize>) -> Vec<Shard> {
        match database.and_then(|it| self.unsharded.slot_of(it)) {
            Some(slot) => Vec::from_iter(self.home(slot).map(|primary| Shard { primary, slot })),
            None => self.shards.clone(),
        }
    }

    pub(crate) fn alive_nodes(&self) -> impl Iterator<Item = (NodeIndex, &Address)> {
        let alive = self.nodes.iter().filter(|(_, node)| node.is_alive);
        alive.map(|(index, node)| (*index, &node.address))
    }

    pub(super) fn members(&self) -> impl Iterator<Item = Member<'_>> {
        let alive = self.nodes.values().filter(|node| node.is_alive);
        alive.map(|node| Member {
            id: node.id,
            address: &node.address,
            ip: node.ip,
        })
    }

    /// Returns the number of slots that a node owns.
    pub(crate) fn slot_count(&self, index: NodeIndex) -> usize {
        self.owners.iter().filter(|owner| **owner == index).count()
    }

    pub(crate) fn address(&self, index: NodeIndex) -> Option<&Address> {
        self.nodes.get(&index).map(|it| &it.address)
    }

    /// Returns the ID of the working node that the last report lists at `address`.
    pub(crate) fn id_at(&self, address: &Address) -> Option<NodeId> {
        let node = self.nodes.get(self.indexes.get(address)?)?;
        node.id.filter(|_| node.is_alive)
    }

    /// Returns a hash of the way in which the slots are divided. A failover does not change it.
    pub(crate) const fn partition(&self) -> u64 {
        self.partition
    }

    /// Returns a hash of the slot map, which is the same in every proxy.
    pub(crate) const fn identity(&self) -> u64 {
        self.identity
    }

    fn is_alive(&self, index: NodeIndex) -> bool {
        self.nodes.get(&index).is_some_and(|it| it.is_alive)
    }

    pub(crate) fn failed_at(&self, index: NodeIndex) -> Option<Instant> {
        self.nodes.get(&index)?.failed_at
    }

    /// Returns whether a primary has failed, and no failover is to be expected: it has no working
    /// replica, or none has taken over within `timeout`.
    pub(crate) fn is_lost(&self, index: NodeIndex, now: Instant, timeout: Duration) -> bool {
        let is_lost = |node: &Node| {
            (node.failed_at).is_some_and(|at| node.has_shard_failed || now >= at + timeout)
        };
        self.nodes.get(&index).is_some_and(is_lost) && !self.is_gone(index)
    }

    /// Returns whether a node has failed or left, and owns no slots.
    pub(crate) fn is_gone(&self, index: NodeIndex) -> bool {
        !self.is_alive(index) && self.shards.iter().all(|it| it.primary != index)
    }

    pub(crate) fn is_down(&self, index: NodeIndex, now: Instant) -> bool {
        self.nodes.get(&index).is_none_or(|it| now < it.down_until)
    }

    #[inline]
    pub(crate) fn note_reply(&mut self, index: NodeIndex, now: Instant) {
        if let Some(node) = self.nodes.get_mut(&index) {
            node.heard_at = now;
            node.unanswered_since = None;
        }
    }

    pub(crate) fn note_handshake(&mut self, index: NodeIndex, is_shoal: bool) {
        if let Some(node) = self.nodes.get_mut(&index) {
            node.is_shoal = Some(is_shoal);
        }
    }

    /// Returns whether a node runs Shoal. Until its first handshake, the reporting node stands for it.
    pub(crate) fn runs_shoal(&self, index: NodeIndex) -> bool {
        let known = self.nodes.get(&index).and_then(|node| node.is_shoal);
        known.unwrap_or(self.is_shoal)
    }

    /// Returns the primaries that have sent nothing for `time`, and are not flagged as failed.
    pub(crate) fn silent_primaries(&self, now: Instant, time: Duration) -> Vec<NodeIndex> {
        let is_silent = |node: &Node| node.failed_at.is_none() && now >= node.heard_at + time;
        let primaries = self.shards.iter().map(|shard| shard.primary);
        Vec::from_iter(primaries.filter(|index| self.nodes.get(index).is_some_and(is_silent)))
    }

    /// Returns whether a node has sent nothing since a probe, or since a link could not be opened.
    pub(crate) fn awaits_reply(&self, index: NodeIndex) -> bool {
        (self.nodes.get(&index)).is_some_and(|node| {
            node.unanswered_since.is_some() || node.down_until > node.heard_at + RECONNECT_DELAY
        })
    }

    /// Records that the nodes `probed`, and no others, owe the reply to a probe.
    pub(crate) fn set_unanswered(&mut self, probed: &[NodeIndex], now: Instant) {
        for (index, node) in &mut self.nodes {
            let since = node.unanswered_since.unwrap_or(now);
            node.unanswered_since = probed.contains(index).then_some(since);
        }
    }

    pub(crate) fn unanswered_since(&self, index: NodeIndex) -> Option<Instant> {
        let node = self.nodes.get(&index)?;
        node.unanswered_since.filter(|_| node.failed_at.is_none())
    }

    /// Records that a link to the node could not be opened.
    pub(crate) fn mark_down(&mut self, index: NodeIndex, now: Instant) {
        if let Some(node) = self.nodes.get_mut(&index) {
            node.down_until = now + RECONNECT_DELAY;
        }
    }
}
