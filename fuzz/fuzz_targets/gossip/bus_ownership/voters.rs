//! The steps of voter mode, in which only a committed record changes the owners.

use shoal_gossip::{Authority, Epoch, Event, ShardId, SlotOwner};

use super::Run;
use super::harness::state::{ME, Mask, indices, mask_of, slot_set};
use super::model::Model;

/// An entry of a record.
#[derive(Clone, Copy)]
struct Entry {
    owner: usize,
    shard: ShardId,
    epoch: u64,
    slots: Mask,
}

impl Run {
    pub fn set_authority(&mut self, follows_gossip: bool) {
        let authority = match follows_gossip {
            true => Authority::Gossip,
            false => Authority::Record(vec![self.node.ids[ME]]),
        };
        self.node.call(|it, now| it.set_authority(now, authority));
        self.model.follows_gossip = follows_gossip;
    }

    pub fn change_authority(&mut self) {
        match self.node.draw.below(5) {
            0 => self.set_authority(false),
            1 => self.adopt_loaded_slots(self.focus.1),
            2 if self.model.follows_gossip => self.apply_missed_slots(),
            _ => self.set_authority(true),
        }
    }

    /// Commits a record that differs from the node's slot map by a few failovers and migrations.
    pub fn commit_record(&mut self) {
        let (mut owners, members) = (self.model.state.owners, self.model.state.others());
        for _ in 0..=self.node.draw.below(2) {
            let (index, other) = (self.slot(), self.node.draw.pick(&members));
            let to = self
                .node
                .draw
                .pick(&[Some(ME), Some(other), Some(other), None]);
            let head = self.model.state.head(to.unwrap_or(ME));
            let all = mask_of(|it| owners[it] == Some(head));
            let mine = mask_of(|it| owners[it] == Some(self.model.state.head(ME)));
            indices(self.node.draw.pick(&[1 << index, all, mine])).for_each(|it| owners[it] = to);
        }
        let mut entries = Vec::new();
        for owner in [ME].into_iter().chain(members) {
            let (slots, other) = (
                mask_of(|it| owners[it] == Some(owner)),
                self.model.state.get(1).shard,
            );
            let own = self.model.state.get(owner).shard;
            let (shard, epoch) = (self.node.draw.pick(&[own, own, own, other]), self.epoch());
            entries.extend((slots != 0).then_some(Entry {
                owner,
                shard,
                epoch,
                slots,
            }));
        }
        let sets = Vec::from_iter(entries.iter().map(|it| slot_set(it.slots)));
        let owner = |(it, set): (&Entry, _)| {
            SlotOwner::new(self.node.ids[it.owner], it.shard, Epoch(it.epoch), set)
        };
        let owners = Vec::from_iter(entries.iter().zip(&sets).map(owner));
        let is_promoted = self.node.call(|it, now| it.apply_owners(now, &owners));

        let (old_primary, model) = (self.model.state.get(ME).primary, &mut self.model);
        model.commit(&entries);
        assert_eq!(
            is_promoted,
            old_primary.is_some() && model.state.is_primary(ME)
        );
        if model.state.get(ME).primary != old_primary {
            model.announce();
        }
    }

    fn apply_missed_slots(&mut self) {
        let (head, epoch, gained) = (self.model.state.head(ME), self.epoch(), 1 << self.slot());
        let (slots, model) = (self.slots_near(head) | gained, &mut self.model);
        // The primary of a replica can itself be a replica for a moment.
        let gained = if model.state.is_primary(head) {
            gained
        } else {
            0
        };
        let set = slot_set(slots);
        let owner = SlotOwner::new(
            model.ids[head],
            model.state.get(head).shard,
            Epoch(epoch),
            &set,
        );
        self.node
            .call(|it, now| it.apply_missed_slots(now, &owner, &slot_set(gained)));
        if gained & model.available(epoch) != 0 {
            model.set_owners(gained, Some(head));
            model.see_epoch(epoch);
            if model.state.slots_of(head) & !slots == 0 {
                model.state.get_mut(head).epoch = epoch.max(model.state.get(head).epoch);
            }
            model.expected.is_synced = true;
            model.announce();
        }
    }
}

impl Model {
    fn commit(&mut self, entries: &[Entry]) {
        if !self.state.is_primary(ME) && entries.iter().any(|it| it.owner == ME) {
            self.promote_self();
        }
        let (old, head) = (self.state.clone(), self.state.head(ME));
        let (mut assigned, mut transfers) = (0, Vec::new());
        for &Entry {
            owner,
            shard,
            epoch,
            slots,
        } in entries
        {
            self.promote_peer(owner);
            self.see_epoch(epoch);
            let member = self.state.get_mut(owner);
            (member.shard, member.epoch) = (shard, epoch);
            if owner == head {
                self.state.get_mut(ME).shard = shard;
            }
            for index in indices(slots & !old.slots_of(owner)) {
                transfers.extend(old.owners[index].map(|from| (from, owner)));
                self.redirect_migration(index, owner);
            }
            self.set_owners(slots, Some(owner));
            assigned |= slots;
        }
        self.set_owners(!assigned, None);
        (self.unclaimed, self.expected.is_synced) = (0, true);
        transfers.retain(|(from, _)| !self.state.has_slots(*from));
        transfers.sort_by_key(|(from, to)| (self.ids[*from], self.ids[*to]));
        transfers
            .into_iter()
            .for_each(|(from, to)| self.hand_over_migrations(from, to));

        let lost = old.slots_of(head) & assigned & !self.state.slots_of(head);
        let next_primary = entries
            .iter()
            .find(|it| it.shard == old.get(ME).shard && !old.has_slots(it.owner));
        let receiver = indices(lost).next().filter(|_| self.allows_migration);
        let primary = next_primary
            .map(|it| it.owner)
            .or(receiver.and_then(|it| self.state.owners[it]));
        let follows = !self.state.has_slots(head) && primary.is_some_and(|it| self.follow(it));
        if !follows && head == ME && lost != 0 {
            self.expected
                .events
                .push(Event::SlotsLost(Box::new(slot_set(lost))));
        }
    }
}
