//! The node table. It is a vector sorted by node ID, so picking a random node takes constant time.
//!
//! Only this module changes `Peer::primary` and `Peer::replicas`, which keeps the two consistent.

use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use rand_core::Rng;
use shoal_prefetch::{prefetch, prefetch_all};
use shoal_slots::{Instant, NodeId, Role};

use crate::config::Config;
use crate::context::Context;
use crate::dirty::DirtyFlags;
use crate::event::LinkId;
use crate::ids::{Ids, same};
use crate::last_seen::{LastSeen, Millis};
use crate::node_status::{NodeStatuses, Status};
use crate::node_timers::NodeTimers;
use crate::peer::{Liveness, Peer};
use crate::prefetch::Depth;

/// All known nodes, including this node and nodes in handshake.
#[derive(Clone, Debug)]
pub(crate) struct NodeTable {
    /// The sorted node IDs. `peers[i]` is the node with the ID `ids[i]`, and the per-node fields
    /// below use the same indices.
    ids: Ids,
    peers: Vec<Peer>,
    timers: NodeTimers,
    last_seen: LastSeen,
    statuses: NodeStatuses,
    dirty: DirtyFlags,
    /// The index of this node, which is always in the table.
    me: usize,
    /// A cached index of this node's primary; verified before use.
    my_primary: Option<usize>,
    /// The cached index of the node being processed, such as a packet's sender or the peer that a
    /// tick is checking. Most lookups hit this cache.
    recent: usize,
}

impl NodeTable {
    pub(crate) fn new(me: Peer) -> Self {
        let mut table = Self {
            ids: Ids::default(),
            peers: Vec::new(),
            timers: NodeTimers::default(),
            last_seen: LastSeen::default(),
            me: 0,
            my_primary: None,
            recent: 0,
            statuses: NodeStatuses::default(),
            dirty: DirtyFlags::default(),
        };
        table.ids.insert(0, me.id);
        table.timers.insert(0);
        table.last_seen.insert(0, &me.id);
        table.statuses.insert(0, &me.id, me.liveness.into());
        table.peers.push(me);
        table
    }

    pub(crate) fn me(&self) -> &Peer {
        &self.peers[self.me]
    }

    pub(crate) const fn my_index(&self) -> usize {
        self.me
    }

    pub(crate) fn me_mut(&mut self) -> &mut Peer {
        self.dirty.mark(self.me);
        &mut self.peers[self.me]
    }

    /// Returns this node's primary. Tries the cached index first, because this is a hot path.
    pub(crate) fn my_primary(&self) -> Option<&Peer> {
        let id = self.me().primary.as_ref()?;
        let before = self.my_primary.and_then(|index| self.peers.get(index));
        before
            .filter(|peer| same(&peer.id, id))
            .or_else(|| self.get(id))
    }

    pub(crate) fn len(&self) -> usize {
        self.ids.len()
    }

    pub(crate) fn get(&self, id: &NodeId) -> Option<&Peer> {
        self.peers.get(self.index_of(id)?)
    }

    pub(crate) fn get_mut(&mut self, id: &NodeId) -> Option<&mut Peer> {
        let index = self.index_of(id)?;
        self.dirty.mark(index);
        self.peers.get_mut(index)
    }

    /// Like [`Self::get_mut`], but does not mark the node's nodes.conf line dirty. Use this only to
    /// change connection state, timestamps and failure reports.
    pub(crate) fn get_mut_transient(&mut self, id: &NodeId) -> Option<&mut Peer> {
        let index = self.index_of(id)?;
        self.peers.get_mut(index)
    }

    pub(crate) fn mark_dirty(&mut self, id: &NodeId) {
        self.get_mut(id);
    }

    pub(crate) fn at(&self, index: usize) -> Option<&Peer> {
        self.peers.get(index)
    }

    pub(crate) fn prefetch(&self, id: &NodeId, depth: Depth) {
        match depth {
            Depth::Bucket => self.ids.prefetch_bucket(id),
            Depth::Ids => _ = self.ids.prefetch_ids(id),
            Depth::Entries => {
                if let Ok(index) = self.ids.find(id) {
                    prefetch_all(&self.peers[index]);
                    self.timers.prefetch(index);
                    self.last_seen.prefetch(index);
                }
            }
            Depth::Heap => {
                if let Ok(index) = self.ids.find(id) {
                    prefetch(self.peers[index].address.ip.as_ptr());
                }
            }
        }
    }

    pub(crate) fn prefetch_own(&self) {
        prefetch_all(self.me());
        let primary = self.my_primary.and_then(|index| self.peers.get(index));
        primary.into_iter().for_each(prefetch_all);
    }

    /// Caches the table index of node `id`, so that the following lookups of that node need no
    /// search.
    pub(crate) fn focus(&mut self, id: &NodeId) {
        self.recent = self.index_of(id).unwrap_or(self.recent);
    }

    pub(crate) fn contains(&self, id: &NodeId) -> bool {
        self.index_of(id).is_some()
    }

    /// Returns the index of a node in `peers` and in the other per-node vectors.
    pub(crate) fn index_of(&self, id: &NodeId) -> Option<usize> {
        let recent = self.peers.get(self.recent);
        if recent.is_some_and(|recent| same(&recent.id, id)) {
            Some(self.recent)
        } else {
            self.ids.find(id).ok()
        }
    }

    /// Returns the index of a node borrowed from this table, computed from its memory address.
    fn index_of_ref(&self, peer: &Peer) -> Option<usize> {
        let offset = core::ptr::from_ref(peer)
            .addr()
            .checked_sub(self.peers.as_ptr().addr())?;
        Some(offset / size_of::<Peer>()).filter(|index| *index < self.len())
    }

    pub(crate) fn known(&self, id: &NodeId) -> Option<&Peer> {
        self.get(id).filter(|peer| !peer.handshake)
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &Peer> + ExactSizeIterator {
        self.peers.iter()
    }

    /// Returns a copy of all IDs, for loops that modify the table.
    pub(crate) fn ids(&self) -> Vec<NodeId> {
        self.ids.as_slice().to_vec()
    }

    pub(crate) fn draw(&self, rng: &mut impl Rng) -> Option<&Peer> {
        self.peers.get(self.draw_index(rng)?)
    }

    fn draw_index(&self, rng: &mut impl Rng) -> Option<usize> {
        let len = u64::try_from(self.peers.len()).unwrap_or(u64::MAX);
        // The modulo bias is below 2^-50 for any realistic table size.
        let index = rng.next_u64().checked_rem(len)?;
        usize::try_from(index).ok()
    }

    /// Chooses the target of the periodic random ping, as Redis does: samples `draws` nodes and
    /// returns the outbound link of the one with the oldest pong. Skips nodes that are in handshake
    /// or have a pending ping.
    pub(crate) fn draw_for_ping(
        &mut self,
        rng: &mut impl Rng,
        draws: u32,
        is_pinged: impl Fn(&Self, &Peer) -> bool,
    ) -> Option<LinkId> {
        // Sort the sampled nodes by the pong times in `last_seen`, which is compact. This usually
        // avoids loading any large `Peer` struct except that of the node to ping.
        let mut drawn: Vec<(Millis, usize)> = Vec::new();
        for _ in 0..draws {
            if let Some(index) = self.draw_index(rng) {
                drawn.push((self.last_seen.pong(index), index));
            }
        }
        drawn.sort_by_key(|(pong, _)| *pong);
        drawn.into_iter().find_map(|(_, index)| {
            self.recent = index;
            let peer = self.peers.get(index);
            peer.filter(|peer| {
                peer.ping_sent.is_none() && !peer.handshake && !is_pinged(self, peer)
            })?
            .outbound
        })
    }

    pub(crate) fn reserve(&mut self, nodes: usize) {
        self.peers.reserve_exact(nodes);
    }

    /// Adds a node and schedules it for the next tick. Returns `false` if its ID already exists.
    pub(crate) fn insert(&mut self, peer: Peer) -> bool {
        let Err(index) = self.ids.find(&peer.id) else {
            return false;
        };
        self.statuses.insert(index, &peer.id, peer.liveness.into());
        self.dirty.mark_all();
        self.timers.insert(index);
        self.timers.set(index, Instant::ORIGIN);
        self.last_seen.insert(index, &peer.id);
        self.last_seen.set_pong(index, peer.pong_received);
        self.ids.insert(index, peer.id);
        self.peers.insert(index, peer);
        for own in self.cached_indices() {
            *own += usize::from(index <= *own);
        }
        true
    }

    /// Removes a node and all references to it from other nodes. Never removes this node itself.
    pub(crate) fn remove(&mut self, id: &NodeId) -> Option<Peer> {
        let index = self.index_of(id).filter(|&index| index != self.me)?;
        self.set_primary(id, None);
        let gone = self.take_out(index);
        for peer in &mut self.peers {
            peer.reports.remove(id);
            if peer.primary == Some(*id) {
                peer.primary = None;
            }
        }
        Some(gone)
    }

    /// Changes a node's ID. Returns `false` if `from` does not exist or `to` already does.
    pub(crate) fn rename(&mut self, from: &NodeId, to: NodeId) -> bool {
        let Some(index) = self.index_of(from) else {
            return false;
        };
        if self.contains(&to) {
            return false;
        }
        let mine = index == self.me;
        let mut peer = self.take_out(index);
        peer.id = to;
        for other in &mut self.peers {
            if other.primary == Some(*from) {
                other.primary = Some(to);
            }
            for replica in other.replicas.iter_mut().filter(|id| *id == from) {
                *replica = to;
            }
            if let Some(at) = other.reports.remove(from) {
                other.reports.insert(to, at);
            }
        }
        let inserted = self.insert(peer);
        if mine && let Some(index) = self.index_of(&to) {
            self.me = index;
        }
        inserted
    }

    fn take_out(&mut self, index: usize) -> Peer {
        let peer = self.peers.remove(index);
        self.statuses.remove(index, &peer.id);
        self.dirty.mark_all();
        self.timers.remove(index);
        self.last_seen.remove(index, &peer.id);
        self.ids.remove(index);
        for own in self.cached_indices() {
            *own -= usize::from(index < *own);
        }
        peer
    }

    fn cached_indices(&mut self) -> impl Iterator<Item = &mut usize> {
        self.my_primary.iter_mut().chain([&mut self.me])
    }

    /// Sets whether a node is alive, PFAIL or FAIL. All changes must use this method, which also
    /// updates the copy in `statuses`.
    pub(crate) fn set_liveness(&mut self, id: &NodeId, liveness: Liveness) {
        if let Some(index) = self.index_of(id) {
            self.peers[index].liveness = liveness;
            self.statuses.set(index, id, liveness.into());
            self.dirty.mark(index);
        }
    }

    /// Records that a node's slots changed. Its line in nodes.conf must then be formatted again.
    /// The node counts as a voter if `has_slots` is set.
    pub(crate) fn note_slots(&mut self, id: &NodeId, has_slots: bool) {
        if let Some(index) = self.index_of(id) {
            self.statuses.set_voter(index, has_slots);
            self.dirty.mark(index);
        }
    }

    pub(crate) const fn statuses(&self) -> &NodeStatuses {
        &self.statuses
    }

    /// Returns the nodes with `status` in ID order, beginning at `start` and wrapping around.
    pub(crate) fn with_status(
        &self,
        status: Status,
        start: &NodeId,
    ) -> impl Iterator<Item = &Peer> + use<'_> {
        let any = self.statuses.count(status) > 0;
        let start = any.then(|| self.ids.find(start).unwrap_or_else(|index| index));
        let indices = self.statuses.indices(status, start.unwrap_or(0));
        indices.map(|index| &self.peers[index])
    }

    /// Returns the ID of each node with `status`, and whether it is a voter (a primary with slots).
    /// This avoids loading the large `Peer` structs.
    pub(crate) fn ids_with_status(&self, status: Status) -> impl Iterator<Item = (&NodeId, bool)> {
        let indices = self.statuses.indices(status, 0);
        indices.map(|index| (&self.ids.as_slice()[index], self.statuses.is_voter(index)))
    }

    /// Returns the indices of nodes that may have changed since the last call; `None` means all.
    pub(crate) fn take_dirty(&mut self) -> Option<Vec<usize>> {
        self.dirty.take(self.len())
    }

    pub(crate) const fn last_seen(&self) -> &LastSeen {
        &self.last_seen
    }

    pub(crate) const fn last_seen_mut(&mut self) -> &mut LastSeen {
        &mut self.last_seen
    }

    /// Sets the time of a node's last pong. All changes must use this method, which also updates
    /// the copy in `last_seen`.
    pub(crate) fn set_pong(&mut self, id: &NodeId, at: Instant) {
        let Some(index) = self.index_of(id) else {
            return;
        };
        self.last_seen.set_pong(index, Some(at));
        if let Some(peer) = self.peers.get_mut(index) {
            peer.pong_received = Some(at);
        }
    }

    /// Returns when `peer` was last known to be alive. This is the time of its last pong, or a
    /// later time at which some node saw it. Such last-seen times count only for peers that this
    /// node monitors through the roster heartbeat extension.
    pub(crate) fn last_pong(&self, peer: &Peer, config: &Config) -> Option<Instant> {
        let index = self.index_of_ref(peer);
        let seen = index.filter(|_| self.is_covered_by_rosters(peer, config));
        let seen = seen.and_then(|index| self.last_seen.seen(index));
        peer.pong_received.max(seen)
    }

    /// Returns whether this node may rely on other nodes' reports of having seen `peer`, instead of
    /// pinging it ([`crate::rosters`]). Peers in this node's own shard are always pinged directly.
    pub(crate) fn is_covered_by_rosters(&self, peer: &Peer, config: &Config) -> bool {
        config.rosters && peer.supports_rosters && !self.is_in_my_shard(peer)
    }

    /// Returns whether `peer` is the primary of this node's shard or one of its replicas.
    pub(crate) fn is_in_my_shard(&self, peer: &Peer) -> bool {
        let head = self.me().shard_primary();
        peer.id == head || peer.primary == Some(head)
    }

    /// Records a packet from a node. The node is evidently up, so its reconnect backoff is reset.
    pub(crate) fn record_packet(&mut self, id: &NodeId, now: Instant) {
        let Some(index) = self.index_of(id) else {
            return;
        };
        self.recent = index;
        if let Some(peer) = self.peers.get_mut(index) {
            peer.data_received = Some(now);
            if peer.redial.reset() && index != self.me {
                self.timers.set(index, now);
            }
        }
    }

    /// Moves the check of the node to `at`, unless it is already due.
    pub(crate) fn reschedule(&mut self, id: &NodeId, at: Instant, now: Instant) {
        if let Some(index) = self.index_of(id).filter(|index| *index != self.me) {
            self.timers.cancel(index, now);
            self.timers.set(index, at);
        }
    }

    /// Schedules a check of the node no later than `at`.
    pub(crate) fn schedule(&mut self, id: &NodeId, at: Instant) {
        if let Some(index) = self.index_of(id).filter(|index| *index != self.me) {
            self.timers.set(index, at);
        }
    }

    /// Marks a node idle, so that periodic ticks skip it. The node is checked again once its
    /// last-seen time is older than the ping interval.
    pub(crate) fn set_idle(&mut self, id: &NodeId, now: Instant) {
        if let Some(index) = self.index_of(id) {
            self.timers.cancel(index, now);
            self.last_seen.set_idle(index);
        }
    }

    pub(crate) fn next_check(&self, max_age: Duration) -> Option<Instant> {
        let idle = self.last_seen.oldest_idle_time().map(|seen| seen + max_age);
        self.timers.next().into_iter().chain(idle).min()
    }

    /// Returns the nodes that this tick must check, in ID order:
    ///
    /// - Nodes whose timers have expired.
    /// - Idle nodes (those that ticks skip) that no node has seen for `max_age`.
    ///
    /// The caller must set a new timer for each returned node, or mark it idle again.
    pub(crate) fn take_due(&mut self, now: Instant, max_age: Duration) -> Vec<NodeId> {
        for index in self.last_seen.wake(now, max_age) {
            self.timers.set(index, now);
        }
        let due = self.timers.take_due(now).into_iter();
        due.inspect(|index| prefetch_all(&self.peers[*index]))
            .filter_map(|index| self.ids.as_slice().get(index).copied())
            .collect()
    }

    /// Sets or clears the primary of `id`, and updates the replica lists and MIGRATE_TO flags of
    /// the old and new primaries. Does not change the node's role.
    pub(crate) fn set_primary(&mut self, id: &NodeId, primary: Option<NodeId>) {
        let Some(old) = self.get(id).map(|peer| peer.primary) else {
            return;
        };
        if old == primary {
            return;
        }
        if let Some(old) = old.and_then(|old| self.get_mut(&old)) {
            old.replicas.retain(|replica| replica != id);
            if old.replicas.is_empty() {
                old.migrate_to = false;
            }
        }
        let target = primary.filter(|primary| primary != id && self.contains(primary));
        if let Some(new) = target.and_then(|target| self.get_mut(&target)) {
            new.replicas.push(*id);
            new.migrate_to |= new.role == Role::Primary;
        }
        if let Some(peer) = self.get_mut(id) {
            peer.primary = target;
        }
        if *id == self.me().id {
            self.my_primary = target.and_then(|it| self.index_of(&it));
        }
        self.schedule_after_shard_change(id, target);
    }

    /// Schedules an immediate check of possible new members of this node's shard, after node `id`
    /// changed its primary. Shard members must be pinged directly, whereas ticks may skip nodes of
    /// other shards.
    fn schedule_after_shard_change(&mut self, id: &NodeId, primary: Option<NodeId>) {
        let mut affected = vec![*id];
        if *id == self.me().id
            && let Some(primary) = primary.and_then(|primary| self.get(&primary))
        {
            affected.push(primary.id);
            affected.extend(&primary.replicas);
        }
        for mate in affected {
            self.schedule(&mate, Instant::ORIGIN);
        }
    }

    /// Returns whether another node fits in the table, and logs a notice if not.
    pub(crate) fn has_room(&self, cx: &mut Context) -> bool {
        let has_room = self.len() < cx.config.limits.nodes_max;
        if !has_room {
            cx.out.notice_rate_limited(crate::notice::Notice::TableFull);
        }
        has_room
    }

    pub(crate) fn check(&self) {
        debug_assert!(self.ids.as_slice().is_sorted() && self.ids.len() == self.peers.len());
        let statuses = (0..self.len()).map(|index| self.statuses.of(index));
        debug_assert!(statuses.eq(self.iter().map(|peer| peer.liveness.into())));
        for (id, peer) in self.ids.as_slice().iter().zip(&self.peers) {
            debug_assert_eq!(id, &peer.id);
            debug_assert!(
                peer.role == Role::Replica || peer.primary.is_none(),
                "a primary must not have a primary"
            );
            debug_assert!(
                peer.primary != Some(*id),
                "a node must not be its own primary"
            );
            if let Some(primary) = &peer.primary {
                debug_assert!(self.get(primary).is_some_and(|p| p.replicas.contains(id)));
            }
            for replica in &peer.replicas {
                debug_assert!(self.get(replica).is_some_and(|r| r.primary == Some(*id)));
            }
            debug_assert!(peer.reports.keys().all(|reporter| self.contains(reporter)));
        }
    }
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_is_queued_for_a_health_check_when_it_or_this_node_changes_its_primary() {
        let peer = |letter: u8| {
            let id = NodeId::parse(&[letter; 40]).unwrap();
            let shard = shoal_slots::ShardId::parse(&[letter; 40]).unwrap();
            Peer::new(id, shard, Instant::ORIGIN)
        };
        let [me, primary, sibling, unrelated] = b"abcd".map(peer);
        let ids = [me.id, primary.id, sibling.id];
        let mut table = NodeTable::new(me);
        for peer in [primary, sibling, unrelated] {
            table.insert(peer);
        }
        let (now, max_age) = (Instant::from_micros(1), Duration::from_secs(1));
        assert_eq!(table.take_due(now, max_age).len(), 3);
        let [me, primary, sibling] = ids;
        table.set_primary(&sibling, Some(primary));
        assert_eq!(table.take_due(now, max_age), [sibling]);
        table.set_primary(&me, Some(primary));
        assert_eq!(table.take_due(now, max_age), [primary, sibling]);
    }
}
