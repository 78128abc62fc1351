//! The model's state, and the transitions that several kinds of input share.

use std::time::Duration;

use shoal_gossip::wire::Body;
use shoal_gossip::{Bump, Epoch, Event, Instant, NodeId, Role};

use super::harness::Node;
use super::harness::state::{BySlot, ME, Mask, SLOTS, State, indices};

/// The outputs that the current step must have.
#[derive(Default)]
pub struct Expected {
    pub events: Vec<Event>,
    /// Whether nodes.conf is synced.
    pub is_synced: bool,
    /// The receivers of unsolicited PONGs.
    pub announced_to: Vec<usize>,
    /// The packets other than heartbeats, and their receivers.
    pub messages: Vec<(usize, Body)>,
}

/// A finished import, and the nodes that may still claim its slot out of ignorance.
#[derive(Clone, Default)]
pub struct Import {
    pub at: Instant,
    pub unaware: Vec<usize>,
}

pub struct Model {
    pub state: State,
    pub expected: Expected,
    pub ids: Vec<NodeId>,
    pub now: Instant,
    pub timeout: Duration,
    pub allows_migration: bool,
    pub follows_gossip: bool,
    pub is_paused: bool,
    /// The replica that has requested a manual failover.
    pub requester: Option<usize>,
    /// The slots that their owner no longer claims.
    pub unclaimed: Mask,
    /// The slots that this node's primary is about to announce.
    pub promised: Mask,
    /// The sources of atomic imports.
    pub atomic: BySlot,
    pub imports: [Import; SLOTS.len()],
    /// When each node was last promoted, or took a greater epoch.
    pub advanced_at: Vec<Instant>,
    /// The replica of this shard that was last seen to take over.
    pub successor: Option<usize>,
}

impl Model {
    pub fn new(node: &Node) -> Self {
        Self {
            state: node.state.clone(),
            expected: Expected::default(),
            ids: node.ids.clone(),
            now: node.now.instant,
            timeout: node.timeout(),
            allows_migration: node.gossip.config().allow_replica_migration,
            follows_gossip: true,
            is_paused: false,
            requester: None,
            unclaimed: 0,
            promised: 0,
            atomic: BySlot::default(),
            imports: Default::default(),
            advanced_at: vec![Instant::ORIGIN; node.ids.len()],
            successor: None,
        }
    }

    pub fn is_recent(&self, at: Instant) -> bool {
        self.now.since(at) < self.timeout
    }

    pub fn announce(&mut self) {
        self.expected.announced_to = self.state.others();
    }

    pub fn set_owner(&mut self, index: usize, owner: Option<usize>) {
        if owner.is_none() || self.state.owners[index] != owner {
            self.state.owners[index] = owner;
            self.unclaimed &= !(1 << index);
            self.drop_history(index);
        }
    }

    pub fn set_owners(&mut self, slots: Mask, owner: Option<usize>) {
        indices(slots).for_each(|index| self.set_owner(index, owner));
    }

    pub fn drop_history(&mut self, index: usize) {
        self.promised &= !(1 << index);
        self.imports[index] = Import::default();
    }

    pub fn close_slot(&mut self, index: usize) {
        (self.state.migrating[index], self.state.importing[index]) = (None, None);
        self.drop_history(index);
    }

    pub fn close_all_slots(&mut self) {
        indices(!0).for_each(|index| self.close_slot(index));
        self.atomic = BySlot::default();
    }

    pub fn share_shard(&self, one: usize, other: usize) -> bool {
        self.state.get(one).shard == self.state.get(other).shard
    }

    /// Continues the migrations from and to `old` with `new`, if that is a failover.
    pub fn hand_over_migrations(&mut self, old: usize, new: usize) {
        if self.share_shard(old, new) {
            let partners = self
                .state
                .migrating
                .iter_mut()
                .chain(&mut self.state.importing);
            partners
                .flatten()
                .filter(|it| **it == old)
                .for_each(|it| *it = new);
        }
    }

    /// Updates the migration of a slot that `owner` has taken.
    pub fn redirect_migration(&mut self, index: usize, owner: usize) {
        if self.share_shard(owner, ME) {
            self.state.importing[index] = None;
        } else {
            self.state.migrating[index] = None;
            self.state.importing[index] = self.state.importing[index].map(|_| owner);
        }
    }

    /// Makes this node a replica of `primary`, if it can be one.
    pub fn follow(&mut self, primary: usize) -> bool {
        if primary == ME || !self.state.knows(primary) || self.state.has_slots(ME) {
            return false;
        }
        if !self.share_shard(primary, ME) {
            self.close_all_slots();
            self.state.has_foreign_data = true;
        }
        let shard = self.state.get(primary).shard;
        let me = self.state.get_mut(ME);
        (me.role, me.primary, me.shard) = (Role::Replica, Some(primary), shard);
        (self.atomic, self.successor) = Default::default();
        (self.is_paused, self.requester) = (false, None);
        let primary = self.ids[primary];
        self.expected
            .events
            .push(Event::BecomeReplicaOf { primary });
        self.expected.is_synced = true;
        true
    }

    /// Makes this replica the owner of its primary's slots.
    pub fn promote_self(&mut self) {
        let inherited = self.state.slots_of(self.state.head(ME));
        let me = self.state.get_mut(ME);
        (me.role, me.primary) = (Role::Primary, None);
        (self.state.has_foreign_data, self.successor) = (false, None);
        self.set_owners(inherited, Some(ME));
        for index in indices(std::mem::take(&mut self.promised)) {
            self.state.importing[index] = None;
            self.set_owner(index, Some(ME));
        }
        indices(!self.state.slots_of(ME)).for_each(|index| self.state.migrating[index] = None);
    }

    pub fn promote_peer(&mut self, who: usize) {
        if !self.state.is_primary(who) {
            let member = self.state.get_mut(who);
            (member.role, member.primary, member.is_failed) = (Role::Primary, None, false);
            self.advanced_at[who] = self.now;
        }
    }

    pub fn see_epoch(&mut self, epoch: u64) {
        self.state.current_epoch = self.state.current_epoch.max(epoch);
    }

    pub fn raise_epoch(&mut self) -> u64 {
        self.state.current_epoch += 1;
        self.expected.is_synced = true;
        self.state.current_epoch
    }

    pub fn take_new_epoch(&mut self) -> Epoch {
        self.state.get_mut(ME).epoch = self.raise_epoch();
        Epoch(self.state.current_epoch)
    }

    /// Gives this node the greatest epoch, unless it has it.
    pub fn bump(&mut self) -> Bump {
        let (mine, members) = (self.state.get(ME).epoch, self.state.iter());
        let greatest = members.fold(self.state.current_epoch, |max, (_, it)| max.max(it.epoch));
        if mine == greatest && mine > 0 {
            return Bump::Still(Epoch(mine));
        }
        self.see_epoch(greatest);
        Bump::Bumped(self.take_new_epoch())
    }

    /// Takes an epoch that also beats `rival`, and announces it.
    pub fn outbid(&mut self, rival: u64) -> Epoch {
        let (Bump::Still(epoch) | Bump::Bumped(epoch)) = self.bump();
        self.expected.is_synced = true;
        self.announce();
        if epoch.0 > rival {
            epoch
        } else {
            self.take_new_epoch()
        }
    }
}
