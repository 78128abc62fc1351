//! Who wins a slot, and whom this node follows afterwards.

use shoal_gossip::wire::{Body, Update};
use shoal_gossip::{Epoch, Event};

use super::harness::state::{ME, Mask, indices, mask_of, slot_set};
use super::model::Model;

impl Model {
    /// Returns the slots that a claim with `epoch` can take.
    pub fn available(&self, epoch: u64) -> Mask {
        let is_older = |owner| self.state.get(owner).epoch < epoch;
        self.unclaimed | mask_of(|index| self.state.owners[index].is_none_or(is_older))
    }

    /// Returns the first of `slots` that its owner claims with an epoch above `epoch`.
    pub fn first_newer(&self, slots: Mask, epoch: u64) -> Option<usize> {
        indices(slots & !self.available(epoch + 1)).next()
    }

    /// Expects an UPDATE if `who` claims a slot that has a newer owner.
    pub fn correct(&mut self, who: usize, slots: Mask, epoch: u64) {
        if let Some(index) = self.first_newer(slots & !self.state.slots_of(who), epoch) {
            let owner = self.state.owners[index].unwrap();
            let update = Update {
                config_epoch: Epoch(self.state.get(owner).epoch),
                node: self.ids[owner],
                slots: slot_set(self.state.slots_of(owner) & !self.unclaimed),
            };
            self.expected
                .messages
                .push((who, Body::Update(Box::new(update))));
        }
    }

    /// Notes that `who` knows of the imports of `slots`.
    pub fn inform(&mut self, who: usize, slots: Mask) {
        indices(slots).for_each(|index| self.imports[index].unaware.retain(|it| *it != who));
    }

    /// Applies the claim of the primary `who` to exactly `slots`.
    pub fn claim(&mut self, who: usize, slots: Mask, epoch: u64) {
        let (held, head) = (self.state.slots_of(who), self.state.head(ME));
        self.unclaimed = self.unclaimed & !held | held & !slots;
        let wanted = slots & !held & self.available(epoch);
        let predates_import = |index: usize| {
            let import = &self.imports[index];
            let is_leaving = self.state.migrating[index].is_some();
            import.unaware.contains(&who) && self.is_recent(import.at) && !is_leaving
        };
        let stale = wanted & self.state.slots_of(ME) & mask_of(predates_import);
        let lost = wanted & !stale & self.state.slots_of(head);
        for index in indices(wanted & !stale) {
            let (old, target) = (self.state.owners[index], self.state.migrating[index]);
            // Only a change of this shard's slots that no migration explains is synced.
            self.expected.is_synced |= match who == head {
                true => target.is_none() && self.state.importing[index].is_none(),
                false => old == Some(head) && target != Some(who),
            };
            self.set_owner(index, Some(who));
            self.redirect_migration(index, who);
            if let Some(old) = old.filter(|it| !self.state.has_slots(*it)) {
                self.hand_over_migrations(old, who);
            }
        }
        if stale != 0 {
            self.outbid(epoch);
        }
        let mut primaries = self.new_primaries(who, slots, lost).into_iter().flatten();
        if !primaries.any(|it| self.follow(it)) && head == ME && lost != 0 {
            self.expected
                .events
                .push(Event::SlotsLost(Box::new(slot_set(lost))));
        }
    }

    /// Returns the nodes to follow, in order of preference, after `who` has claimed `slots` and so
    /// taken `lost` from this shard.
    fn new_primaries(&self, who: usize, slots: Mask, lost: Mask) -> [Option<usize>; 3] {
        let (state, head) = (&self.state, self.state.head(ME));
        let (is_emptied, is_mate) = (
            lost != 0 && !state.has_slots(head),
            self.share_shard(who, ME),
        );
        let mates = state
            .owners()
            .into_iter()
            .filter(|it| !is_mate && self.share_shard(*it, ME));
        let next_primary = mates.min_by_key(|it| self.ids[*it]);
        let next_primary = next_primary.or(self.successor.filter(|it| state.has_slots(*it)));
        let may_move = is_mate || self.allows_migration || slots == lost;
        let is_orphan = state.get(head).is_failed && !state.has_slots(head);
        let follows = is_emptied && may_move || is_orphan && is_mate && state.has_slots(who);
        [
            next_primary.filter(|_| is_emptied),
            follows.then_some(who),
            state.get(head).primary,
        ]
    }
}
