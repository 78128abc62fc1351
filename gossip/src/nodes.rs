//! The table of nodes: ordered by id, indexable (so that a random node is one draw), and the only place
//! where the two directions of "replica of" are changed, so that they always agree.

use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use rand_core::Rng;
use shoal_prefetch::{prefetch, prefetch_all};
use shoal_slots::{Instant, NodeId, Role};

use crate::config::Config;
use crate::context::Context;
use crate::dirty::Touched;
use crate::event::LinkId;
use crate::ids::{Ids, same};
use crate::last_seen::{LastHeard, Millis};
use crate::node_status::{Standing, Standings};
use crate::node_timers::NodeTimers;
use crate::peer::{Liveness, Peer};
use crate::prefetch::Depth;

/// All known nodes, this one and the handshakes included.
#[derive(Clone, Debug)]
pub(crate) struct NodeTable {
    /// `peers[i]` is the node `ids[i]`; the columns below have the same order.
    ids: Ids,
    peers: Vec<Peer>,
    timers: NodeTimers,
    last_heard: LastHeard,
    standings: Standings,
    touched: Touched,
    /// The place of this node, which is always there.
    me: usize,
    /// Where to look for its primary first.
    my_primary: Option<usize>,
    /// The place of the node that is dealt with: the sender of a packet, or the node that a tick looks at. Most look-ups are about
    /// it.
    recent: usize,
}

impl NodeTable {
    pub(crate) fn new(me: Peer) -> Self {
        let mut table = Self {
            ids: Ids::default(),
            peers: Vec::new(),
            timers: NodeTimers::default(),
            last_heard: LastHeard::default(),
            me: 0,
            my_primary: None,
            recent: 0,
            standings: Standings::default(),
            touched: Touched::default(),
        };
        table.ids.insert(0, me.id);
        table.timers.insert(0);
        table.last_heard.insert(0, &me.id);
        table.standings.insert(0, &me.id, me.liveness.into());
        table.peers.push(me);
        table
    }

    pub(crate) fn me(&self) -> &Peer {
        &self.peers[self.me]
    }

    pub(crate) const fn my_place(&self) -> usize {
        self.me
    }

    pub(crate) fn me_mut(&mut self) -> &mut Peer {
        self.touched.touch(self.me);
        &mut self.peers[self.me]
    }

    /// The primary that this node copies. Every call asks for it several times.
    pub(crate) fn my_primary(&self) -> Option<&Peer> {
        let id = self.me().primary.as_ref()?;
        let before = self.my_primary.and_then(|place| self.peers.get(place));
        before
            .filter(|peer| same(&peer.id, id))
            .or_else(|| self.get(id))
    }

    pub(crate) fn len(&self) -> usize {
        self.ids.len()
    }

    pub(crate) fn get(&self, id: &NodeId) -> Option<&Peer> {
        self.peers.get(self.place(id)?)
    }

    pub(crate) fn get_mut(&mut self, id: &NodeId) -> Option<&mut Peer> {
        let place = self.place(id)?;
        self.touched.touch(place);
        self.peers.get_mut(place)
    }

    /// The same to change only how we are in touch with it: dials, times, reports. Its line of nodes.conf is not written anew for that.
    pub(crate) fn contact_mut(&mut self, id: &NodeId) -> Option<&mut Peer> {
        let place = self.place(id)?;
        self.peers.get_mut(place)
    }

    /// More than that was changed after all.
    pub(crate) fn touch(&mut self, id: &NodeId) {
        self.get_mut(id);
    }

    pub(crate) fn at(&self, place: usize) -> Option<&Peer> {
        self.peers.get(place)
    }

    /// See [`crate::prefetch`].
    pub(crate) fn prefetch(&self, id: &NodeId, depth: Depth) {
        match depth {
            Depth::Bucket => self.ids.prefetch_bucket(id),
            Depth::Ids => _ = self.ids.prefetch_ids(id),
            Depth::Rows => {
                if let Ok(place) = self.ids.find(id) {
                    prefetch_all(&self.peers[place]);
                    self.timers.prefetch(place);
                    self.last_heard.prefetch(place);
                }
            }
            Depth::Heap => {
                if let Ok(place) = self.ids.find(id) {
                    prefetch(self.peers[place].address.ip.as_ptr());
                }
            }
        }
    }

    /// The rows of this node and its primary.
    pub(crate) fn prefetch_own(&self) {
        prefetch_all(self.me());
        let primary = self.my_primary.and_then(|place| self.peers.get(place));
        primary.into_iter().for_each(prefetch_all);
    }

    /// The next look-ups are about this node.
    pub(crate) fn focus(&mut self, id: &NodeId) {
        self.recent = self.place(id).unwrap_or(self.recent);
    }

    pub(crate) fn contains(&self, id: &NodeId) -> bool {
        self.place(id).is_some()
    }

    /// The place of a node, in all columns.
    pub(crate) fn place(&self, id: &NodeId) -> Option<usize> {
        let recent = self.peers.get(self.recent);
        match recent.is_some_and(|recent| same(&recent.id, id)) {
            true => Some(self.recent),
            false => self.ids.find(id).ok(),
        }
    }

    /// The same for a node that this table has lent, without a search.
    fn place_of(&self, peer: &Peer) -> Option<usize> {
        let offset = core::ptr::from_ref(peer)
            .addr()
            .checked_sub(self.peers.as_ptr().addr())?;
        Some(offset / size_of::<Peer>()).filter(|place| *place < self.len())
    }

    /// A node whose name is known, i.e. not a handshake.
    pub(crate) fn known(&self, id: &NodeId) -> Option<&Peer> {
        self.get(id).filter(|peer| !peer.handshake)
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &Peer> + ExactSizeIterator {
        self.peers.iter()
    }

    /// A copy of all ids, for passes during which the table changes.
    pub(crate) fn ids(&self) -> Vec<NodeId> {
        self.ids.as_slice().to_vec()
    }

    /// Any node, each with the same probability.
    pub(crate) fn draw(&self, rng: &mut impl Rng) -> Option<&Peer> {
        self.peers.get(self.draw_place(rng)?)
    }

    fn draw_place(&self, rng: &mut impl Rng) -> Option<usize> {
        let len = u64::try_from(self.peers.len()).unwrap_or(u64::MAX);
        // The modulo favours low places by less than 2^-50 for any table that exists.
        let place = rng.next_u64().checked_rem(len)?;
        usize::try_from(place).ok()
    }

    /// Draws a few nodes, and gives the connection to the one whose last pong is oldest. The next look-ups are about it.
    pub(crate) fn draw_for_ping(&mut self, rng: &mut impl Rng, draws: u32) -> Option<LinkId> {
        // Drawn are places in columns: of the nodes themselves only one is looked at, nearly always.
        let mut drawn: Vec<(Millis, usize)> = Vec::new();
        for _ in 0..draws {
            if let Some(place) = self.draw_place(rng) {
                drawn.push((self.last_heard.pong(place), place));
            }
        }
        drawn.sort_by_key(|(pong, _)| *pong);
        drawn.into_iter().find_map(|(_, place)| {
            self.recent = place;
            let peer = self.peers.get(place);
            peer.filter(|peer| peer.ping_sent.is_none() && !peer.handshake)?
                .outbound
        })
    }

    /// So many more nodes are going to be added.
    pub(crate) fn reserve(&mut self, nodes: usize) {
        self.peers.reserve_exact(nodes);
    }

    /// Adds a node, unless its id is taken. A tick looks at it soon.
    pub(crate) fn insert(&mut self, peer: Peer) -> bool {
        let Err(place) = self.ids.find(&peer.id) else {
            return false;
        };
        self.standings.insert(place, &peer.id, peer.liveness.into());
        self.touched.touch_all();
        self.timers.insert(place);
        self.timers.set(place, Instant::ORIGIN);
        self.last_heard.insert(place, &peer.id);
        self.last_heard.set_pong(place, peer.pong_received);
        self.ids.insert(place, peer.id);
        self.peers.insert(place, peer);
        for own in self.own_places() {
            *own += usize::from(place <= *own);
        }
        true
    }

    /// Takes a node out, and every mention of it in the other nodes. This node stays.
    pub(crate) fn remove(&mut self, id: &NodeId) -> Option<Peer> {
        let place = self.place(id).filter(|&place| place != self.me)?;
        self.set_primary(id, None);
        let gone = self.take_out(place);
        for peer in &mut self.peers {
            peer.reports.remove(id);
            if peer.primary == Some(*id) {
                peer.primary = None;
            }
        }
        Some(gone)
    }

    /// Gives a node another name. False if there is no such node or the name is taken.
    pub(crate) fn rename(&mut self, from: &NodeId, to: NodeId) -> bool {
        let Some(place) = self.place(from) else {
            return false;
        };
        if self.contains(&to) {
            return false;
        }
        let mine = place == self.me;
        let mut peer = self.take_out(place);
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
        if mine && let Some(place) = self.place(&to) {
            self.me = place;
        }
        inserted
    }

    fn take_out(&mut self, place: usize) -> Peer {
        let peer = self.peers.remove(place);
        self.standings.remove(place, &peer.id);
        self.touched.touch_all();
        self.timers.remove(place);
        self.last_heard.remove(place, &peer.id);
        self.ids.remove(place);
        for own in self.own_places() {
            *own -= usize::from(place < *own);
        }
        peer
    }

    fn own_places(&mut self) -> impl Iterator<Item = &mut usize> {
        self.my_primary.iter_mut().chain([&mut self.me])
    }

    /// Says how a node is. Nothing else may write that.
    pub(crate) fn set_liveness(&mut self, id: &NodeId, liveness: Liveness) {
        if let Some(place) = self.place(id) {
            self.peers[place].liveness = liveness;
            self.standings.set(place, id, liveness.into());
            self.touched.touch(place);
        }
    }

    /// The slots of a node have changed. It has a vote as long as it has any.
    pub(crate) fn note_slots(&mut self, id: &NodeId, has_slots: bool) {
        if let Some(place) = self.place(id) {
            self.standings.set_voter(place, has_slots);
            self.touched.touch(place);
        }
    }

    pub(crate) const fn standings(&self) -> &Standings {
        &self.standings
    }

    /// The nodes that stand so, once round the table from where `start` is or would be.
    pub(crate) fn standing(
        &self,
        standing: Standing,
        start: &NodeId,
    ) -> impl Iterator<Item = &Peer> + use<'_> {
        let any = self.standings.count(standing) > 0;
        let start = any.then(|| self.ids.find(start).unwrap_or_else(|place| place));
        let places = self.standings.places(standing, start.unwrap_or(0));
        places.map(|place| &self.peers[place])
    }

    /// Their ids in order, each with whether it has a vote. The nodes themselves are not looked at.
    pub(crate) fn ids_standing(&self, standing: Standing) -> impl Iterator<Item = (&NodeId, bool)> {
        let places = self.standings.places(standing, 0);
        places.map(|place| (&self.ids.as_slice()[place], self.standings.is_voter(place)))
    }

    /// The places of the nodes that may have changed since this was asked last; `None` for all.
    pub(crate) fn take_touched(&mut self) -> Option<Vec<usize>> {
        self.touched.take(self.len())
    }

    pub(crate) const fn last_heard(&self) -> &LastHeard {
        &self.last_heard
    }

    pub(crate) const fn last_heard_mut(&mut self) -> &mut LastHeard {
        &mut self.last_heard
    }

    /// A node answered us, or another one whose word counts. Nothing else may write that.
    pub(crate) fn set_pong(&mut self, id: &NodeId, at: Instant) {
        let Some(place) = self.place(id) else {
            return;
        };
        self.last_heard.set_pong(place, Some(at));
        if let Some(peer) = self.peers.get_mut(place) {
            peer.pong_received = Some(at);
        }
    }

    /// When a node of this table last answered us, or others whose word counts.
    pub(crate) fn last_pong(&self, peer: &Peer, config: &Config) -> Option<Instant> {
        let place = self.place_of(peer);
        let heard = place.filter(|_| self.is_vouched_for(peer, config));
        let heard = heard.and_then(|place| self.last_heard.heard(place));
        peer.pong_received.max(heard)
    }

    /// Whether others may answer for a node ([`crate::rosters`]).
    pub(crate) fn is_vouched_for(&self, peer: &Peer, config: &Config) -> bool {
        config.rosters && peer.reads_rosters && !self.is_mate(peer)
    }

    /// Whether a node has the same primary as we, or is it.
    pub(crate) fn is_mate(&self, peer: &Peer) -> bool {
        let head = self.me().head();
        peer.id == head || peer.primary == Some(head)
    }

    /// A packet of this node has come. It is there, so there is no reason to wait before it is dialled.
    pub(crate) fn hear(&mut self, id: &NodeId, now: Instant) {
        let Some(place) = self.place(id) else {
            return;
        };
        self.recent = place;
        if let Some(peer) = self.peers.get_mut(place) {
            peer.data_received = Some(now);
            if peer.redial.reset() && place != self.me {
                self.timers.set(place, now);
            }
        }
    }

    /// A tick looks at the node by then.
    pub(crate) fn look_at(&mut self, id: &NodeId, at: Instant) {
        if let Some(place) = self.place(id).filter(|place| *place != self.me) {
            self.timers.set(place, at);
        }
    }

    /// A tick looks at the node only when no node has heard of it for a while.
    pub(crate) fn rest(&mut self, id: &NodeId, now: Instant) {
        if let Some(place) = self.place(id) {
            self.timers.cancel(place, now);
            self.last_heard.rest(place);
        }
    }

    /// When a tick has to look at a node next.
    pub(crate) fn next_look(&self, patience: Duration) -> Option<Instant> {
        let rest = self.last_heard.rest_until().map(|heard| heard + patience);
        self.timers.next().into_iter().chain(rest).min()
    }

    /// The nodes that a tick has to look at now, in the order of ids. They need new timers, or rest. Of those that rest the
    /// ones are due which no node has heard for longer than `patience`.
    pub(crate) fn take_due(&mut self, now: Instant, patience: Duration) -> Vec<NodeId> {
        for place in self.last_heard.wake(now, patience) {
            self.timers.set(place, now);
        }
        let due = self.timers.take_due(now).into_iter();
        due.inspect(|place| prefetch_all(&self.peers[*place]))
            .filter_map(|place| self.ids.as_slice().get(place).copied())
            .collect()
    }

    /// Makes `id` a copy of `primary`, or of no node, in both directions. Its role is not touched, except
    /// that a primary copies no node. The MIGRATE_TO mark of the primaries follows.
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
            self.my_primary = target.and_then(|it| self.place(&it));
        }
        self.look_at_new_mates(id, target);
    }

    /// Others may answer for nodes of other shards only (`crate::rosters`), so a rest ends where a shard changes.
    fn look_at_new_mates(&mut self, id: &NodeId, primary: Option<NodeId>) {
        let mut mates = vec![*id];
        if *id == self.me().id
            && let Some(primary) = primary.and_then(|primary| self.get(&primary))
        {
            mates.push(primary.id);
            mates.extend(&primary.replicas);
        }
        for mate in mates {
            self.look_at(&mate, Instant::ORIGIN);
        }
    }

    /// A member's place for one more, or a complaint.
    pub(crate) fn has_room(&self, cx: &mut Context) -> bool {
        let has_room = self.len() < cx.config.limits.nodes_max;
        if !has_room {
            cx.out.complain(crate::notice::Notice::TableFull);
        }
        has_room
    }

    /// Invariants of the table itself.
    pub(crate) fn check(&self) {
        debug_assert!(self.ids.as_slice().is_sorted() && self.ids.len() == self.peers.len());
        let standings = (0..self.len()).map(|place| self.standings.of(place));
        debug_assert!(standings.eq(self.iter().map(|peer| peer.liveness.into())));
        for (id, peer) in self.ids.as_slice().iter().zip(&self.peers) {
            debug_assert_eq!(id, &peer.id);
            debug_assert!(
                peer.role == Role::Replica || peer.primary.is_none(),
                "a primary copies no node"
            );
            debug_assert!(peer.primary != Some(*id), "no node copies itself");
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
    fn a_change_of_shard_ends_the_rest_of_all_whom_it_concerns() {
        let peer = |letter: u8| {
            let id = NodeId::parse(&[letter; 40]).unwrap();
            let shard = shoal_slots::ShardId::parse(&[letter; 40]).unwrap();
            Peer::new(id, shard, Instant::ORIGIN)
        };
        let [me, primary, sibling, stranger] = [b'a', b'b', b'c', b'd'].map(peer);
        let ids = [me.id, primary.id, sibling.id];
        let mut table = NodeTable::new(me);
        for peer in [primary, sibling, stranger] {
            table.insert(peer);
        }
        let (now, patience) = (Instant::from_micros(1), Duration::from_secs(1));
        assert_eq!(table.take_due(now, patience).len(), 3);
        let [me, primary, sibling] = ids;
        table.set_primary(&sibling, Some(primary));
        assert_eq!(table.take_due(now, patience), [sibling]);
        table.set_primary(&me, Some(primary));
        assert_eq!(table.take_due(now, patience), [primary, sibling]);
    }
}
